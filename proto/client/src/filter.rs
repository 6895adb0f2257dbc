//! Filters of proposals and decisions, and the detection of mistakes in them.
//!
//! A coordinator refuses an unknown kind or cluster. This check also knows targets, and suggests a
//! correction.

use std::collections::{BTreeMap, BTreeSet};

use quorate_attest::redact;
use quorate_attest::remediation::Kind;
use quorate_proto::pb::v1 as pb;

use crate::error::{Error, ErrorKind};

/// The most names that a message lists.
const LISTED_MAX: usize = 40;

/// Selects proposals or decisions. An empty field selects everything.
///
/// A filter that names an unknown cluster, kind or member fails with [`ErrorKind::Filter`], and the
/// message suggests a correction.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Filter {
    /// The guarded cluster.
    pub cluster: String,
    /// The kind of remediation, such as `ban-peer`.
    pub kind: String,
    /// The target, such as `member:n4`.
    pub target: String,
}

impl Filter {
    /// Returns the filter that selects everything.
    pub fn new() -> Self {
        Self::default()
    }

    /// Selects one cluster.
    #[must_use]
    pub fn cluster(self, cluster: impl Into<String>) -> Self {
        Self { cluster: cluster.into(), ..self }
    }

    /// Selects one kind of remediation, such as `ban-peer`.
    #[must_use]
    pub fn kind(self, kind: impl Into<String>) -> Self {
        Self { kind: kind.into(), ..self }
    }

    /// Selects one target, such as `member:n4`.
    #[must_use]
    pub fn target(self, target: impl Into<String>) -> Self {
        Self { target: target.into(), ..self }
    }

    pub(crate) fn selects(&self, cluster: &str, kind: &str, target: &str) -> bool {
        [(&self.cluster, cluster), (&self.kind, kind), (&self.target, target)]
            .iter()
            .all(|(wanted, found)| wanted.is_empty() || wanted == found)
    }

    /// Checks the filter against every charter of the log. A cluster or member that was removed
    /// still has its decisions, so it is no mistake.
    pub(crate) fn check(&self, charters: &[pb::Charter]) -> Result<(), Error> {
        let mut clusters: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
        for cluster in charters.iter().flat_map(|charter| &charter.clusters) {
            let members = cluster.members.iter().map(String::as_str);
            clusters.entry(&cluster.name).or_default().extend(members);
        }
        if !self.cluster.is_empty() {
            if !clusters.contains_key(self.cluster.as_str()) {
                let names: Vec<&str> = clusters.keys().copied().collect();
                let suggested = nearest(&self.cluster, &names);
                return Err(mistake("cluster", &self.cluster, suggested, &names));
            }
            clusters.retain(|name, _| *name == self.cluster);
        }
        let kind = self.kind.parse::<Kind>().ok();
        if kind.is_none() && !self.kind.is_empty() {
            let mut names: Vec<&str> = Kind::ALL.iter().map(|kind| kind.as_str()).collect();
            names.sort_unstable();
            return Err(mistake("kind", &self.kind, nearest(&self.kind, &names), &names));
        }
        let members = clusters.values().flatten().map(|member| format!("member:{member}"));
        let whole = clusters.keys().map(|cluster| format!("cluster:{cluster}"));
        let targets: BTreeSet<String> = members.chain(whole).collect();
        check_target(&self.target, kind, &Vec::from_iter(targets.iter().map(String::as_str)))
    }
}

/// Adapters define targets of their own, such as `peer:10.0.0.4`. So a target that is not `known`
/// is a mistake only if it must be, or evidently is meant to be, a member or a cluster.
fn check_target(typed: &str, kind: Option<Kind>, known: &[&str]) -> Result<(), Error> {
    let is_newcomer = kind == Some(Kind::AddMember) && typed.starts_with("member:");
    if typed.is_empty() || known.contains(&typed) || is_newcomer {
        return Ok(());
    }
    let (prefix, name) = typed.split_once([':', '/', '=', ' ']).unwrap_or(("", typed));
    let names: Vec<&str> = known.iter().filter_map(|it| Some(it.split_once(':')?.1)).collect();
    let is_meant = if prefix.is_empty() {
        names.iter().any(|known| is_typo(name, known)) || known.iter().any(|it| is_typo(typed, it))
    } else {
        // People also call a member its agent, node or host.
        let is_agent = matches!(prefix, "agent" | "node" | "host") && names.contains(&name);
        is_agent || ["member", "cluster"].iter().any(|known| is_typo(prefix, known))
    };
    if !is_meant && !kind.is_some_and(Kind::acts_on_a_member) {
        return Ok(());
    }
    // The prefixes are alike, so the names decide.
    let by_name = nearest(name, &names).and_then(|name| names.iter().position(|it| *it == name));
    let suggested = by_name.and_then(|at| known.get(at).copied());
    Err(mistake("target", typed, suggested.or_else(|| nearest(typed, known)), known))
}

fn distance(typed: &str, known: &str) -> usize {
    strsim::damerau_levenshtein(&typed.trim().to_lowercase(), &known.to_lowercase())
}

fn is_typo(typed: &str, known: &str) -> bool {
    distance(typed, known) <= known.len().div_ceil(4)
}

/// Returns the name that `typed` most likely means, unless several are equally likely.
fn nearest<'a>(typed: &str, known: &[&'a str]) -> Option<&'a str> {
    let lower = typed.trim().to_lowercase();
    // A typo comes first, then an abbreviation: `ban` means `ban-peer` rather than `unban-peer`.
    let rank = |name: &str| {
        let ways = [is_typo(typed, name), name.starts_with(&lower), name.contains(&lower)];
        Some((ways.iter().position(|matches| *matches)?, distance(typed, name)))
    };
    let mut ranked: Vec<_> = known.iter().filter_map(|name| Some((rank(name)?, *name))).collect();
    ranked.sort_unstable();
    match ranked.as_slice() {
        [(first, _), (second, _), ..] if first == second => None,
        [(_, name), ..] => Some(name),
        [] => None,
    }
}

fn mistake(field: &str, typed: &str, suggested: Option<&str>, known: &[&str]) -> Error {
    let advice = match suggested {
        Some(name) => format!("did you mean `{name}`?"),
        None if known.len() > LISTED_MAX => "`quorate charter show` lists the names".to_owned(),
        None => format!("choose from {}", known.join(", ")),
    };
    let typed = redact::value(typed);
    Error::new(
        ErrorKind::Filter,
        format!("the filter names an unknown {field} {typed:?}; {advice}"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(cluster: &str, kind: &str, target: &str) -> Result<(), String> {
        let charter = |name: &str, members: &[&str]| {
            let members = members.iter().map(ToString::to_string).collect();
            let cluster = pb::CharterCluster { name: name.into(), members, ..Default::default() };
            pb::Charter { clusters: vec![cluster], ..Default::default() }
        };
        let charters = [
            charter("ledger", &["alpha"]),
            charter("chain", &["n1", "n4"]),
            charter("chain", &["n1", "n2"]),
        ];
        let filter = Filter::new().cluster(cluster).kind(kind).target(target);
        filter.check(&charters).map_err(|error| error.to_string())
    }

    #[test]
    fn a_mistake_is_named_with_its_likely_correction() {
        for (cluster, kind, target, expected) in [
            ("chian", "", "", "cluster \"chian\"; did you mean `chain`?"),
            ("shop", "", "", "cluster \"shop\"; choose from chain, ledger"),
            ("", "ban", "", "kind \"ban\"; did you mean `ban-peer`?"),
            ("", "unban", "", "`unban-peer`?"),
            ("", "BAN_PEER", "", "`ban-peer`?"),
            ("", "restrat", "", "`restart`?"),
            ("", "view-change", "", "`force-view-change`?"),
            ("", "explode", "", "choose from abandon, activate-region"),
            ("", "", "n4", "target \"n4\"; did you mean `member:n4`?"),
            ("", "", "N4", "`member:n4`?"),
            ("", "", "member/n4", "`member:n4`?"),
            ("", "", "membern4", "`member:n4`?"),
            ("", "", "membr:n4", "`member:n4`?"),
            ("", "", "node:n4", "`member:n4`?"),
            ("", "", "member:alhpa", "`member:alpha`?"),
            ("", "", "chain", "`cluster:chain`?"),
            ("", "", "cluster:chian", "`cluster:chain`?"),
            ("", "", "n9", "choose from cluster:chain, cluster:ledger, member:alpha"),
            ("chain", "", "member:alpha", "choose from cluster:chain, member:n1, member:n2"),
            ("", "restart", "peer:10.0.0.4", "target \"peer:10.0.0.4\"; choose from"),
        ] {
            let message = check(cluster, kind, target).expect_err(expected);
            assert!(message.contains(expected), "{message}");
        }
    }

    #[test]
    fn removed_names_and_the_targets_of_adapters_are_no_mistake() {
        for (cluster, kind, target) in [
            ("", "", ""),
            ("ledger", "", ""),
            ("chain", "restart", "member:n4"),
            ("", "ban-peer", "peer:10.0.0.4"),
            ("", "", "dependency:chain"),
            ("", "", "decision:4"),
            ("", "", "archive"),
            ("", "add-member", "member:n5"),
        ] {
            assert_eq!(check(cluster, kind, target), Ok(()));
        }
    }
}
