//! The lines by which a charter pins the commands of a new host.
//!
//! ```text
//! rule * settings-<key id> <digest of that daemon's files>
//! rule * sinks-<key id> <digest of that coordinator's exec sinks>
//! ```
//!
//! One operator writes a grant and one coordinator sends the sinks, but several operators sign a
//! charter. So a host that fetches its commands takes only pinned ones without asking its owner.

use std::collections::BTreeMap;

use quorate_attest::charter::{Charter, RuleLine};
use quorate_attest::id::Digest;
use quorate_attest::key::VerifierKey;
use quorate_attest::operator_statement::Scope;
use quorate_attest::signed::Signed;
use serde::{Deserialize, Serialize};

use super::grant::{Grant, Part, displayed};
use crate::amendment;
use crate::failure::{Failure, chain};

const SETTINGS: &str = "settings";
const SINKS: &str = "sinks";
/// The keys of a daemon's main file that list the coordinators. They hold no command, and may change
/// between the amendment and the grant.
const ADDRESSES: [(&str, &[&str]); 2] =
    [("agent.toml", &["endpoints"]), ("coordinator.toml", &["peers", "clients"])];

/// The texts that one line pins, by their names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Pinned(BTreeMap<String, String>);

impl Pinned {
    fn of_part(part: &Part) -> Self {
        let mut files = part.files.clone();
        for (name, keys) in ADDRESSES {
            if let Some(text) = files.get_mut(name)
                && let Ok(mut table) = text.parse::<toml::Table>()
            {
                for key in keys {
                    table.remove(*key);
                }
                *text = table.to_string();
            }
        }
        Self(files)
    }

    fn of_sinks(commands: &[String]) -> Self {
        Self(BTreeMap::from([("exec sinks".to_owned(), commands.join("\n"))]))
    }

    fn digest(&self) -> Digest {
        // A map of strings always serialises.
        Digest::of(&serde_json::to_vec(&self.0).unwrap_or_default())
    }

    /// Returns the name and the settings of each text, as a signer of `charter` reads them.
    pub(crate) fn displayed(&self, charter: &Charter) -> Vec<(String, String)> {
        let shown = |(name, text): (&String, &String)| {
            Some((name.clone(), displayed(name, text, charter)?))
        };
        self.0.iter().filter_map(shown).collect()
    }

    /// Returns whether these are the texts that `line` pins.
    pub(crate) fn belongs_to(&self, line: &RuleLine) -> bool {
        line.value.as_str() == self.digest().to_string()
    }

    fn line(&self, rule: &str, key: &str) -> Option<RuleLine> {
        let rule = format!("{rule}-{}", key.parse::<VerifierKey>().ok()?.id()).parse().ok()?;
        Some(RuleLine { scope: Scope::All, rule, value: self.digest().to_string().parse().ok()? })
    }
}

/// Returns the id of the key whose commands `line` pins.
pub(crate) fn pinned_key(line: &RuleLine) -> Option<&str> {
    let (rule, id) = line.rule.as_str().split_once('-')?;
    (line.scope == Scope::All && [SETTINGS, SINKS].contains(&rule)).then_some(id)
}

/// Returns the key of the agent or coordinator of `charter` that has this `id`.
pub(crate) fn daemon_key<'a>(charter: &'a Charter, id: &str) -> Option<&'a VerifierKey> {
    let mut keys = charter.agent.iter().map(|line| &line.key).chain(&charter.coordinator);
    keys.find(|key| key.id().to_string() == id)
}

/// Pins the files of `grants`, and `sinks` for their coordinators, and drops the pins of removed keys.
/// Also returns the pinned texts, which the other signers need.
pub(crate) fn pin(
    draft: &Charter,
    grants: &[Grant],
    sinks: &[String],
) -> Result<(Charter, Vec<Pinned>), Failure> {
    let (mut charter, mut texts) = (draft.clone(), Vec::new());
    charter.rule.retain(|line| pinned_key(line).is_none_or(|id| daemon_key(draft, id).is_some()));
    for part in grants.iter().flat_map(|grant| &grant.roles) {
        let has_sinks = part.is_coordinator() && !sinks.is_empty();
        let sinks = has_sinks.then(|| (SINKS, Pinned::of_sinks(sinks)));
        for (rule, pinned) in [(SETTINGS, Pinned::of_part(part))].into_iter().chain(sinks) {
            charter.rule.extend(pinned.line(rule, &part.key));
            texts.push(pinned);
        }
    }
    charter.rule.sort_by_cached_key(ToString::to_string);
    Ok((amendment::finish(&charter)?, texts))
}

/// Parses the texts that a draft's author has passed on. Only a digest in a charter vouches for them.
pub(crate) fn parse(bytes: &[u8]) -> Vec<Pinned> {
    serde_json::from_slice(bytes).unwrap_or_default()
}

/// Encodes `texts` for [`parse`].
pub(crate) fn encode(texts: &[Pinned]) -> Result<Vec<u8>, Failure> {
    serde_json::to_vec(texts).map_err(|why| Failure::usage(chain(&why)))
}

impl Grant {
    /// Returns whether its charter pins all of its files. The charter's signatures are not verified.
    pub(crate) fn is_pinned(&self) -> bool {
        self.roles.iter().all(|part| self.has(Pinned::of_part(part).line(SETTINGS, &part.key)))
    }

    /// Returns whether its charter pins `commands` as the exec sinks of its coordinator.
    pub(crate) fn pins_sinks(&self, commands: &[String]) -> bool {
        let coordinator = self.roles.iter().find(|part| part.is_coordinator());
        self.has(coordinator.and_then(|part| Pinned::of_sinks(commands).line(SINKS, &part.key)))
    }

    fn has(&self, line: Option<RuleLine>) -> bool {
        let charter = Signed::<Charter>::parse(self.charter.as_bytes()).ok();
        charter.zip(line).is_some_and(|(charter, line)| charter.statement.rule.contains(&line))
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    /// Returns the frozen grant of a coordinator and an agent, with a charter that pins it and `sinks`.
    fn pinned_grant(sinks: &[String]) -> Grant {
        let frozen = "../../tests/fixtures/signed-grant-1/join.signed-grant";
        let mut grant = Grant::read(&Path::new(env!("CARGO_MANIFEST_DIR")).join(frozen)).unwrap();
        assert!(!grant.is_pinned(), "its release wrote no pins");
        let signed = Signed::<Charter>::parse(grant.charter.as_bytes()).unwrap();
        let (charter, texts) = pin(&signed.statement, std::slice::from_ref(&grant), sinks).unwrap();
        let passed = parse(&encode(&texts).unwrap());
        let mut lines = charter.rule.iter().filter(|line| pinned_key(line).is_some());
        assert!(lines.all(|line| passed.iter().any(|text| text.belongs_to(line))));
        grant.charter = String::from_utf8(Signed::new(charter, signed.lines).to_bytes()).unwrap();
        grant
    }

    #[test]
    fn any_change_of_a_file_ends_its_pin_except_for_the_addresses_of_the_coordinators() {
        let grant = pinned_grant(&[]);
        let with = |role: usize, name: &str, change: &dyn Fn(&str) -> String| {
            let mut changed = grant.clone();
            let text = changed.roles[role].files.entry(name.to_owned()).or_default();
            *text = change(text);
            changed.is_pinned()
        };
        assert!(grant.is_pinned());
        assert!(with(0, "coordinator.toml", &|text| text.replace("[peers]", "[peers]\n9 = 'a:1'")));
        let command = |text: &str| format!("{text}\n[notify.sinks.x]\ncommand = ['/bin/true']\n");
        for (role, name) in [(0, "coordinator.toml"), (1, "agent.toml"), (1, "other.toml")] {
            assert!(!with(role, name, &command), "{name}");
        }
    }

    #[test]
    fn only_the_sinks_that_the_operators_saw_are_pinned() {
        let (seen, other) = (["[\"page\"]".to_owned()], ["[\"other\"]".to_owned()]);
        assert!(pinned_grant(&seen).pins_sinks(&seen));
        assert!(!pinned_grant(&seen).pins_sinks(&other));
        assert!(!pinned_grant(&[]).pins_sinks(&seen));
    }

    #[test]
    fn the_frozen_pins_are_those_of_the_frozen_grant_and_name_the_frozen_texts() {
        let frozen = include_str!("../../../../tests/fixtures/pins-1/rules");
        let texts = parse(include_bytes!("../../../../tests/fixtures/pins-1/join.settings"));
        let grant = pinned_grant(&[r#"["/bin/cat"]"#.to_owned(), r#"["page","-v"]"#.to_owned()]);
        let charter = Signed::<Charter>::parse(grant.charter.as_bytes()).unwrap().statement;
        let pins = Vec::from_iter(charter.rule.iter().filter(|line| pinned_key(line).is_some()));
        let written = Vec::from_iter(pins.iter().map(|line| format!("rule {line}")));
        assert_eq!(written, Vec::from_iter(frozen.lines()));
        assert!(pins.iter().all(|line| texts.iter().any(|text| text.belongs_to(line))));
    }
}
