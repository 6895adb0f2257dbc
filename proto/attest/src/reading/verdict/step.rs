//! The command that a verdict names. It is the least harmful one that may help (*least-harm*).

use crate::id::ClusterId;
use crate::mutant;
use crate::reading::health::cause;
use crate::reading::report::{ClusterReport, Condition, MemberReport, Seat, votes};
use crate::shell;
use crate::text::words;

/// The first thing for an operator to run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FirstStep {
    /// Read the plan in `status`.
    Status,
    /// Look for the cause with `doctor`.
    Doctor,
    /// Let `declare-dead` lead through the declaration and the regrowth.
    DeclareDead,
    /// Give the cluster its first start, or a cold start.
    Start,
    /// End a stall by a view change.
    ViewChange,
    /// Let shared hosts go on without a missing one.
    PermitHosts,
}

words!(FirstStep {
    Status => "status",
    Doctor => "doctor",
    DeclareDead => "declare-dead",
    Start => "start",
    ViewChange => "view-change",
    PermitHosts => "permit-hosts",
});

impl FirstStep {
    /// Returns the command line for `cluster`.
    pub fn command(self, cluster: &ClusterId) -> String {
        String::from(match self {
            Self::Status => shell::quorate("status"),
            Self::Doctor => shell::quorate("doctor"),
            Self::DeclareDead => shell::quorate("declare-dead").argument(cluster),
            Self::Start => shell::quorate("system start").option("--cluster", cluster),
            Self::ViewChange => shell::quorate("view-change").option("--cluster", cluster),
            Self::PermitHosts => shell::quorate("hosts permit"),
        })
    }
}

impl ClusterReport {
    /// Returns the command that leads through a declaration and the regrowth, or else shows the plan.
    pub(super) const fn recover(&self) -> FirstStep {
        if self.declares { FirstStep::DeclareDead } else { FirstStep::Status }
    }

    fn has_damage(&self) -> bool {
        self.members.iter().any(|one| one.live_damage(self.now).is_some())
    }

    /// Returns the command for a lost quorum. Wherever a start or a mounted volume may lose less than a
    /// declaration, the choice is left to the plan.
    pub(super) fn regain_quorum(&self) -> FirstStep {
        let is_gone = |one: &MemberReport| one.condition(self.now) == Condition::Gone;
        let is_left = |one: &&MemberReport| {
            let is_stopped =
                one.participates(self.now) == Some(false) || one.start_command.is_some();
            one.seat == Seat::Voter && (!is_gone(one) || is_stopped || one.live_health().is_some())
        };
        let left = Vec::from_iter(self.members.iter().filter(is_left));
        // Members on reachable hosts can be cured there, whether or not their cause is known.
        let reachable = votes(left.iter().copied().filter(|one| !one.is_unheard(self.now)));
        let may_cure = reachable.saturating_add(self.outside.votes) >= self.needed()
            && !mutant::is("living-declared-dead");
        // A member that has outlived a declaration holds newer data than a second choice would.
        let has_newest =
            !self.awaits_survivor && self.members.iter().any(|it| it.seat == Seat::Dead);
        let may_start =
            (has_newest || left.len() >= self.needed().min(2)) && left.into_iter().any(is_gone);
        if may_cure || may_start || self.has_damage() { FirstStep::Status } else { self.recover() }
    }

    /// Returns the command for a cold start, unless something has to be repaired or attested first.
    pub(super) fn cold_start(&self) -> FirstStep {
        let is_ready = |one: &MemberReport| {
            one.has_agent == Some(true)
                && (one.trouble().is_none()
                    || one.has_cause(&[cause::GATE_CLOSED, cause::NO_PEERS]))
        };
        if self.members.iter().all(is_ready) && !self.has_damage() {
            FirstStep::Start
        } else {
            FirstStep::Status
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_commands_of_a_verdict_are_frozen() {
        for (step, command) in [
            (FirstStep::Status, "quorate status"),
            (FirstStep::Doctor, "quorate doctor"),
            (FirstStep::DeclareDead, "quorate declare-dead kv"),
            (FirstStep::Start, "quorate system start --cluster kv"),
            (FirstStep::ViewChange, "quorate view-change --cluster kv"),
            (FirstStep::PermitHosts, "quorate hosts permit"),
        ] {
            assert_eq!(step.command(&"kv".parse().unwrap()), command);
        }
    }
}
