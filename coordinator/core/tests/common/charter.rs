//! The charter of the test world: lines that a script replaces or adds to.

use quorate_attest::charter::Version;

use super::{OPERATORS, coordinator, origin, signer};

/// The charter's lines; a script replaces or adds some. The rules are the newest.
const CHARTER: &[&str] = &[
    "faults 1",
    "threshold 3",
    "skew 2000",
    "max-age 60000",
    "cluster c process closed",
    "cluster d process closed",
    "class * charter 1/2 2 2 0 0",
    "class * cluster 2/3 2 0 0 600000",
    "class * irreversible 2/3 2 2 300000 600000",
    "class * local 1/3 2 0 0 600000",
    "budget * cluster 10 1000 0",
    "budget * global 10 1000 0",
    "budget * irreversible 10 1000 0",
    "budget * local 10 1000 0",
    "budget * target 10 1000 0",
];

/// Members of the two clusters, each in a failure domain of its own.
const MEMBERS: [(&str, &str); 7] =
    [("c", "a"), ("c", "b"), ("c", "c"), ("c", "d"), ("d", "x"), ("d", "y"), ("d", "z")];

fn one_team() -> Vec<String> {
    let mut lines = Vec::new();
    for id in ["1", "2", "3", "4"] {
        lines.push(format!("coordinator {}", coordinator(id).vkey()));
    }
    for id in OPERATORS {
        lines.push(format!("operator - {}", signer(id).vkey()));
    }
    for (cluster, member) in MEMBERS {
        lines.push(format!("member {cluster} {member} -"));
        lines.push(format!("agent {cluster} {member} observer {}", signer(member).vkey()));
    }
    lines
}

/// Gives each of `members` a party `org-X` with the operator `op-X`, in a BFT cluster `c`.
fn of_parties(members: &str) -> Vec<String> {
    let members: Vec<&str> = members.split(' ').collect();
    let fixed = ["rule * parties on", "rule c quorum bft"];
    let mut lines: Vec<String> = fixed.map(String::from).into();
    for (id, owner) in ["1", "2", "3", "4"].into_iter().zip(members.iter().cycle()) {
        lines.push(format!("coordinator {}", coordinator(id).vkey()));
        lines.push(format!("rule * party-{id} org-{owner}"));
    }
    for member in &members {
        lines.push(format!("operator org-{member} {}", signer(&format!("op-{member}")).vkey()));
        lines.push(format!("member c {member} org-{member}"));
        lines.push(format!("agent c {member} observer {}", signer(member).vkey()));
    }
    lines.push(format!("member d x org-{}", members[0]));
    lines
}

/// The text of a charter: the lines above, with `changes` replacing those of the same key.
///
/// The change `parties a b c d` replaces the keys and members, and `key PARTY ID` adds an operator.
pub(crate) fn charter_text(epoch: u64, previous: &str, changes: &[String]) -> String {
    let mut lines: Vec<String> = CHARTER.iter().map(ToString::to_string).collect();
    lines.push(format!("rule * version {}", Version::LATEST.number()));
    let parties = changes.iter().rev().find_map(|change| change.strip_prefix("parties "));
    lines.extend(parties.map_or_else(one_team, of_parties));
    for change in changes.iter().filter(|change| !change.starts_with("parties ")) {
        if let Some((party, id)) = change.strip_prefix("key ").and_then(|it| it.split_once(' ')) {
            lines.push(format!("operator {party} {}", signer(id).vkey()));
            continue;
        }
        let same = |line: &str| key_of(line) == key_of(change);
        lines.retain(|line| !same(line));
        if !change.ends_with(" remove") {
            lines.push(change.clone());
        }
    }
    let mut text =
        format!("quorate-charter/v1\norigin {}\nepoch {epoch}\nprevious {previous}\n", origin());
    for key in [
        "faults",
        "threshold",
        "skew",
        "max-age",
        "coordinator",
        "log",
        "operator",
        "cluster",
        "member",
        "agent",
        "class",
        "budget",
        "rule",
        "playbook",
    ] {
        let mut of_key: Vec<_> =
            lines.iter().filter(|line| line.split(' ').next() == Some(key)).collect();
        of_key.sort();
        of_key.iter().for_each(|line| text.push_str(&format!("{line}\n")));
    }
    text
}

/// What makes two charter lines speak of the same thing.
fn key_of(line: &str) -> Vec<&str> {
    let words: Vec<&str> = line.split(' ').collect();
    let len = match words[0] {
        "class" | "budget" | "rule" | "member" | "agent" => 3,
        "cluster" => 2,
        "coordinator" | "operator" => words.len(),
        _ => 1,
    };
    words[..len.min(words.len())].to_vec()
}
