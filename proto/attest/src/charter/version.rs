//! The version of the log's rules, selected by the charter line `rule * version <n>`.

use super::{Charter, CharterError, RuleLine, Version};
use crate::mutant;
use crate::operator_statement::Scope;
use crate::proposal::{CRASHED_PARAM, Proposal};
use crate::remediation::Kind;

/// The name of the rule that selects the version.
pub const VERSION_RULE: &str = "version";
/// The name of the rule that lists the lost coordinators for which an upgrade does not wait.
const WITHOUT_RULE: &str = "upgrade-without";

impl Charter {
    /// Returns the version of the rules under this charter.
    pub fn version(&self) -> Version {
        self.rule.iter().filter(is_version).find_map(version_of).unwrap_or(Version::V1)
    }

    /// Returns whether the rules of version 2 apply.
    pub fn is_v2(&self) -> bool {
        self.version() >= Version::V2
    }

    /// Returns whether the rules of version 3 apply.
    pub fn is_v3(&self) -> bool {
        self.version() >= Version::V3
    }

    /// Returns whether the rules of version 4 apply.
    pub fn is_v4(&self) -> bool {
        self.version() >= Version::V4
    }

    /// Returns whether the rules of version 5 apply.
    pub fn is_v5(&self) -> bool {
        self.version() >= Version::V5
    }

    /// Returns whether the rules are too old to decide anything new. The deployment then only
    /// finishes what it has started, until the operators run `quorate upgrade`.
    pub fn is_upgrade_pending(&self) -> bool {
        self.version() < Version::OLDEST_DECIDING
    }

    /// Returns whether `proposal` only starts a crashed member (rules version 4). No other agent than
    /// the member's own can know that its process is gone.
    pub fn starts_crashed(&self, proposal: &Proposal) -> bool {
        let is_marked = proposal.single(CRASHED_PARAM).is_some_and(|it| it.value.as_str() == "yes");
        is_marked
            && proposal.kind == Kind::Restart
            && !proposal.is_planned_restart()
            && self.is_v4()
            && self.agent(&proposal.proposer).is_some_and(|line| {
                proposal.target_member().as_ref() == Some(&line.member)
                    || mutant::is("any-agent-calls-a-member-crashed")
            })
    }

    /// Returns whether one report of harm makes the rollback of a `kind` due (rules version 3). Each
    /// executor of a ban changes only its own host, so a silent or undecided one need not keep the
    /// cluster stopped. With parties, it takes the reports of f + 1 of them.
    pub fn rolls_back_at_first_harm(&self, kind: Kind) -> bool {
        kind == Kind::BanPeer && self.is_v3() && !mutant::is("harmful-ban-waits-for-all")
    }

    /// Sets the `version` line, keeping the `rule` lines in canonical order.
    pub fn set_version(&mut self, version: Version) {
        self.rule.retain(|line| !is_version(&line));
        self.set_valid(Scope::All, VERSION_RULE, version);
    }

    /// Lists the lost coordinators for which the amendment to this charter does not wait (rules
    /// version 5).
    pub fn upgrades_without(&self) -> impl Iterator<Item = u64> {
        let lines = self.rule.iter().filter(|line| self.is_v5() && is_without(line));
        lines.flat_map(|line| line.value.as_str().split(',')).filter_map(crate::text::decimal)
    }

    /// Sets the list of [`Self::upgrades_without`]. An empty one removes the line.
    pub fn set_upgrade_without(&mut self, coordinators: &[u64]) {
        self.rule.retain(|line| !is_without(line));
        let ids = Vec::from_iter(coordinators.iter().map(u64::to_string)).join(",");
        if !ids.is_empty() {
            self.rule.extend(RuleLine::read(&format!("* {WITHOUT_RULE} {ids}")));
            self.rule.sort_by_cached_key(ToString::to_string);
        }
    }

    /// Refuses a `version` line for a single cluster, or of a version that this build lacks.
    pub(super) fn check_version(&self) -> Result<(), CharterError> {
        match self.rule.iter().filter(is_version).find(|line| version_of(line).is_none()) {
            Some(line) => Err(CharterError::Version { line: line.to_string() }),
            None => Ok(()),
        }
    }
}

fn is_version(line: &&RuleLine) -> bool {
    line.rule.as_str() == VERSION_RULE
}

fn is_without(line: &RuleLine) -> bool {
    line.scope == Scope::All && line.rule.as_str() == WITHOUT_RULE
}

fn version_of(line: &RuleLine) -> Option<Version> {
    let number = crate::text::decimal(line.value.as_str()).filter(|_| line.scope == Scope::All)?;
    Version::from_number(u32::try_from(number).ok()?)
}
