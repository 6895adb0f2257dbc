//! The options of a declaration: `--survivor`, `--dead`, `--fenced` and `--disk` (R12).

use quorate_attest::charter::Charter;
use quorate_attest::id::MemberId;
use quorate_attest::proposal::Param;
use quorate_attest::remediation::Kind;
use quorate_proto::error_code::ErrorCode;
use quorate_proto::pb::v1::Fact;
use quorate_systems as systems;

use crate::failure::Failure;
use crate::proposal::Draft;

/// The survivor, the dead members and the fenced ones. Together they must cover the whole cluster.
#[derive(Debug, Clone, Default)]
pub struct DeclareOptions {
    /// The member that will restart as a single-node cluster.
    pub survivor: Option<MemberId>,
    /// The dead members, each as `MEMBER=HOW`.
    pub dead: Vec<String>,
    /// The live members other than the survivor, each as `MEMBER=HOW`.
    pub fenced: Vec<String>,
    /// The known disk identities, each as `MEMBER=DIGEST`.
    pub disk: Vec<String>,
}

impl DeclareOptions {
    /// Returns whether `=stop` or `=proof` needs the agents' current facts.
    pub(crate) fn needs_facts(&self) -> bool {
        let typed = self.dead.iter().chain(&self.fenced);
        typed.filter_map(|word| word.split_once('=')).any(|(_, how)| key_of(how).is_some())
    }

    /// Replaces `=stop` and `=proof` with the digests that the agents currently sign.
    pub(crate) fn looked_up(&self, facts: &[Fact]) -> Result<Self, Failure> {
        let fill = |typed: &[String]| {
            typed.iter().map(|word| filled(word, facts)).collect::<Result<Vec<_>, _>>()
        };
        Ok(Self { dead: fill(&self.dead)?, fenced: fill(&self.fenced)?, ..self.clone() })
    }

    /// Builds the parameters, which are empty without a survivor. An unknown identity is `-`.
    pub fn params(&self) -> Result<Vec<Param>, Failure> {
        let Some(survivor) = &self.survivor else { return Ok(Vec::new()) };
        let identities = pairs("--disk", &self.disk)?;
        let mut lines = vec![format!("survivor {survivor}")];
        for (key, flag, typed) in
            [("dead", "--dead", &self.dead), ("fenced", "--fenced", &self.fenced)]
        {
            for (member, how) in pairs(flag, typed)? {
                let known = identities.iter().find(|(of, _)| *of == member);
                let identity = known.map_or("-", |(_, identity)| *identity);
                lines.push(format!("{key} {member} {how}"));
                lines.push(format!("identity {member} {identity}"));
            }
        }
        let param =
            |line: String| line.parse().map_err(|error| Failure::usage(format!("{line}: {error}")));
        lines.into_iter().map(param).collect()
    }
}

/// Adds the adapter's default `method` to a declaration that has none.
pub(crate) fn add_default_method(draft: &mut Draft, charter: &Charter) {
    let line = charter.cluster(&draft.cluster);
    let Some(system) = line.and_then(|line| systems::declaration(line.adapter.as_str())) else {
        return;
    };
    let has_backup = draft.params.iter().any(|param| param.key.as_str() == "backup");
    let method = system.backup_method.as_ref().filter(|_| has_backup).unwrap_or(&system.method);
    let has_method = draft.params.iter().any(|param| param.key.as_str() == "method");
    if draft.kind == Kind::DeclareDead && !has_method {
        draft.params.extend(format!("method {method}").parse::<Param>());
    }
}

/// Returns the key of the fact that a bare `stop` or `proof` refers to.
fn key_of(how: &str) -> Option<&'static str> {
    match how {
        "stop" => Some("stopped"),
        "proof" => Some("fenced"),
        _ => None,
    }
}

fn filled(word: &str, facts: &[Fact]) -> Result<String, Failure> {
    let Some((member, how)) = word.split_once('=') else { return Ok(word.to_owned()) };
    let Some(key) = key_of(how) else { return Ok(word.to_owned()) };
    let said = facts.iter().filter(|fact| fact.key == key).find_map(|fact| {
        let [of, digest] = fact.values.as_slice() else { return None };
        (of == member).then_some(digest)
    });
    if let Some(digest) = said {
        return Ok(format!("{member}={how}:{digest}"));
    }
    let (missing, help) = match how {
        "stop" => (
            "its agent has not signed a stop",
            format!("on the host of {member}: quorate agent hold --reason '…' --wait"),
        ),
        _ => (
            "no agent's fencing probe reports it as off",
            format!(
                "if {member} has a fence device, the agents' logs show its answer; otherwise \
                 attest: {member}=attest:HOW"
            ),
        ),
    };
    Err(Failure::known(ErrorCode::RuleRefused, format!("{member}: {missing}"))
        .with("rule", "stop-proven")
        .with("member", member)
        .with("missing", how)
        .help(help))
}

fn pairs<'a>(flag: &str, typed: &'a [String]) -> Result<Vec<(&'a str, &'a str)>, Failure> {
    let pair = |word: &'a String| {
        word.split_once('=')
            .ok_or_else(|| Failure::usage(format!("{flag} {word}: write it as MEMBER=VALUE")))
    };
    typed.iter().map(pair).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn args(dead: &[&str], disk: &[&str]) -> DeclareOptions {
        let words = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect();
        DeclareOptions {
            survivor: Some("n1".parse().unwrap()),
            dead: words(dead),
            fenced: vec!["n3=attest:power-off".to_owned()],
            disk: words(disk),
        }
    }

    #[test]
    fn each_dead_or_fenced_member_has_its_identity_line() {
        let params = args(&["n2=attest:burnt"], &[]).params().unwrap();
        let lines: Vec<String> = params.iter().map(ToString::to_string).collect();
        assert_eq!(
            lines,
            [
                "survivor n1",
                "dead n2 attest:burnt",
                "identity n2 -",
                "fenced n3 attest:power-off",
                "identity n3 -"
            ]
        );
        let known = args(&["n2=attest:burnt"], &["n3=sha256:00"]).params().unwrap();
        assert_eq!(known[4].to_string(), "identity n3 sha256:00");
        let refused = args(&["n2"], &[]).params().unwrap_err();
        assert_eq!(refused.message, "--dead n2: write it as MEMBER=VALUE");
        assert!(DeclareOptions::default().params().unwrap().is_empty());
    }

    #[test]
    fn a_stop_without_a_digest_is_resolved_from_the_agents_current_facts() {
        let fact = |key: &str, values: &[&str]| Fact {
            key: key.to_owned(),
            values: values.iter().map(|word| (*word).to_owned()).collect(),
            ..Fact::default()
        };
        let facts = [
            fact("member", &["n2", "down"]),
            fact("stopped", &["n2"]),
            fact("fenced", &["n2", "sha256:aa"]),
            fact("stopped", &["n2", "sha256:bb"]),
        ];
        let looked_up = |how: &str| {
            let args = args(&[&format!("n2={how}")], &[]);
            assert_eq!(args.needs_facts(), !how.contains(':'));
            args.looked_up(&facts).map(|args| args.dead[0].clone())
        };
        assert_eq!(looked_up("stop").unwrap(), "n2=stop:sha256:bb");
        assert_eq!(looked_up("proof").unwrap(), "n2=proof:sha256:aa");
        assert_eq!(looked_up("stop:sha256:cc").unwrap(), "n2=stop:sha256:cc");
        assert_eq!(looked_up("attest:burnt").unwrap(), "n2=attest:burnt");
        let refused = args(&["n3=stop"], &[]).looked_up(&facts).unwrap_err();
        assert_eq!(refused.message, "n3: its agent has not signed a stop");
    }
}
