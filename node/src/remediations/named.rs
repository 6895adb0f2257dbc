//! Selects among a capability's named tables, and checks that a target is this agent's.

use quorate_attest::proposal::Param;
use quorate_attest::remediation::Kind;
use quorate_attest::run::{NAME_BYTES_MAX, is_name};
use quorate_member::primitive::{Action, PrepareRefused};
use quorate_member::table::{AdapterConfigError, Table};

use crate::remediations::site::AgentSite;

/// Checks that `name` can be part of a proposal and of a file name.
pub(crate) fn check_name(table: &Table, name: &str) -> Result<(), AdapterConfigError> {
    if is_name(name) {
        return Ok(());
    }
    let why = format!("use up to {NAME_BYTES_MAX} lower-case letters, digits, - and _");
    Err(table.refuse("name", name, why))
}

/// Returns the entry that the parameter `key` names, or the only one.
pub(crate) fn choose<'a, T>(
    entries: impl Iterator<Item = (&'a String, &'a T)>,
    (kind, params): (Kind, &[Param]),
    key: &str,
) -> Result<(&'a String, &'a T), PrepareRefused> {
    let entries: Vec<_> = entries.collect();
    let named = params.iter().find(|param| param.key.as_str() == key).map(|it| it.value.as_str());
    let found = match named {
        Some(named) => entries.iter().find(|(name, _)| name.as_str() == named),
        None => entries.first().filter(|_| entries.len() == 1),
    };
    found.copied().ok_or_else(|| {
        let names: Vec<&str> = entries.iter().map(|(name, _)| name.as_str()).collect();
        let problem = named.map_or("name one".to_owned(), |it| format!("{it} is not configured"));
        let why = format!("{problem}; this agent has {}", names.join(", "));
        PrepareRefused::ParamRefused { kind, key: key.to_owned(), why }
    })
}

/// The names of this agent's member and cluster.
#[derive(Debug)]
pub(crate) struct OwnTargets {
    member: String,
    cluster: String,
}

impl OwnTargets {
    pub(crate) fn of(site: &AgentSite<'_>) -> Self {
        Self { member: site.member.to_string(), cluster: site.cluster.to_string() }
    }

    /// Checks that the target has one of `prefixes`, and is no other member or cluster.
    pub(crate) fn check(&self, action: &Action, prefixes: &[&str]) -> Result<(), PrepareRefused> {
        let own = |prefix: &str| match prefix {
            "member" => Some(self.member.as_str()),
            "cluster" => Some(self.cluster.as_str()),
            _ => None,
        };
        let (prefix, name) = action.target.as_str().split_once(':').unwrap_or_default();
        if prefixes.contains(&prefix) && own(prefix).is_none_or(|own| own == name) {
            return Ok(());
        }
        let shown = |prefix: &&str| format!("{prefix}:{}", own(prefix).unwrap_or("NAME"));
        let targets: Vec<String> = prefixes.iter().map(shown).collect();
        let why = format!("{} here takes {}", action.kind, targets.join(" or "));
        Err(action.refuse_target(why))
    }
}
