//! The first step, with which `status`, pages and the board all begin.
//!
//! It has two forms. `next` is the plan's first step for a person to read. `command` runs on an operator's
//! machine and is safe to repeat later: a guided command that plans again before it acts, or `status`.
//! A guided command is named only if the plan has nothing less harmful to try before it (*least-harm*).

use quorate_attest::id::ClusterId;
use quorate_attest::mutant;
use quorate_attest::reading::Cause;
use quorate_attest::shell::quorate;
use quorate_attest::words;

use super::member::Member;
use super::plan::plan;
use super::reason::Reason;
use super::render::{Renderer, SETTLE, adopting, in_context};
use super::state::{ClusterState, Strategy};
use super::step::{Operation, PlannedStep, When};
use crate::pb::v1::{ClusterVerdict, ServiceState};

words! {
    /// The first thing to run on an operator's machine.
    pub enum FirstStep {
        /// Read the plan in `status`.
        Status => "status",
        /// Look for the cause with `doctor`.
        Doctor => "doctor",
        /// Let `declare-dead` lead through the declaration and the regrowth.
        DeclareDead => "declare-dead",
        /// Let `declare-dead` adopt data that was restored with the system's own tools.
        Adopt => "adopt",
        /// Give the cluster its first start, or a cold start.
        Start => "start",
        /// End a stall by a view change.
        ViewChange => "view-change",
        /// Give a member whose disk is lost a new copy of the data.
        Rejoin => "rejoin",
        /// Let shared hosts go on without a missing one.
        PermitHosts => "permit-hosts",
    }
}

impl FirstStep {
    /// Returns the command line for `cluster`. That of a rejoin names a member, which only the plan knows.
    pub fn command(self, cluster: &ClusterId) -> String {
        String::from(match self {
            Self::Status | Self::Rejoin => quorate("status"),
            Self::Doctor => quorate("doctor"),
            Self::DeclareDead => quorate("declare-dead").argument(cluster),
            Self::Adopt => adopting(cluster),
            Self::Start => quorate("system start").option("--cluster", cluster),
            Self::ViewChange => quorate("view-change").option("--cluster", cluster),
            Self::PermitHosts => quorate("hosts permit"),
        })
    }
}

/// The end of a halt is the only command without a step.
fn ends_halt(verdict: &ClusterVerdict) -> bool {
    verdict.step.is_empty() && !verdict.command.is_empty()
}

const fn prepares_declaration(step: &PlannedStep) -> bool {
    matches!(step.operation, Operation::Declare(_) | Operation::Hold(..) | Operation::Release(_))
}

impl ClusterState {
    /// Returns the verdict to show, with its first step. That is the coordinator's verdict, unless it is
    /// greener than the members.
    pub fn advised(&self, renderer: &Renderer) -> ClusterVerdict {
        let given = self.answers.verdict.as_ref().filter(|it| it.state() != ServiceState::Serving);
        let mut verdict = given.unwrap_or(&self.verdict).clone();
        let steps = plan(self).map(|plan| plan.steps).unwrap_or_default();
        // Whoever finds no quorum of coordinators is told about their recovery there.
        let first = steps.iter().find(|step| step.operation != Operation::Collect);
        if let Some(step) = self.first_step(&verdict, first) {
            (verdict.step, verdict.command) = (step.as_str().to_owned(), step.command(&self.id));
            if let Some(first) = first.filter(|_| step == FirstStep::Rejoin) {
                verdict.command = Renderer::new(self).command(&first.operation);
            }
        } else if !ends_halt(&verdict) {
            verdict.step.clear();
            verdict.command.clear();
        }
        let context = renderer.context.as_deref();
        verdict.next = match first {
            _ if verdict.first_step() != Some(FirstStep::Status) => {
                renderer.guided(&verdict, first)
            }
            // A coordinator that may be cut off does not know what the others need.
            _ if verdict.cause == Cause::Unreachable.as_str() => String::new(),
            Some(step) if step.operation == Operation::Upgrade => renderer.command(&step.operation),
            Some(step) => renderer.line(step),
            None if self.is_unsettled() => in_context(SETTLE, context),
            None => in_context(&FirstStep::Doctor.command(&self.id), context),
        };
        verdict
    }

    /// Chooses the command for a plan that begins with `first`. A cluster that serves or is halted by a
    /// decision may need none.
    #[expect(clippy::wildcard_enum_match_arm, reason = "`status` is safe for any cause")]
    fn first_step(
        &self,
        verdict: &ClusterVerdict,
        first: Option<&PlannedStep>,
    ) -> Option<FirstStep> {
        if verdict.first_step() == Some(FirstStep::PermitHosts) {
            return Some(FirstStep::PermitHosts);
        }
        if first
            .is_some_and(|it| matches!(it.operation, Operation::Replace(_)) && it.when == When::Now)
        {
            return Some(FirstStep::Rejoin);
        }
        let Ok(cause) = verdict.cause.parse() else { return first.map(|_| FirstStep::Status) };
        // Without a leader, the guided command is also the way to recover the coordinators.
        let comes_before = self.answers.has_leader
            && first.is_some_and(|step| {
                matches!(step.reason, Reason::Cure { .. } | Reason::UpgradePending)
            });
        let declares = self.strategy() == Some(Strategy::Declaration) && !self.is_unsettled();
        let any = |holds: fn(&Member) -> bool| self.members.iter().any(holds);
        let is_starting = self.declaration_in_slot().is_some();
        Some(match cause {
            Cause::QuorumLost if mutant::is("living-declared-dead") => FirstStep::DeclareDead,
            _ if comes_before => FirstStep::Status,
            Cause::QuorumLost if declares && self.answers.has_leader && self.awaits_adoption() => {
                FirstStep::Adopt
            }
            Cause::QuorumLost if declares && self.needs_declaration() => FirstStep::DeclareDead,
            Cause::MemberMissing if declares && any(Member::is_dead) => FirstStep::DeclareDead,
            Cause::NotStarted if !is_starting => FirstStep::Start,
            Cause::ColdStart if self.can_start_at_once() => FirstStep::Start,
            Cause::Stalled if any(|it| it.is_voter() && it.is_candidate) => FirstStep::ViewChange,
            Cause::Halted if first.is_none() || ends_halt(verdict) => return None,
            // No plan knows a cure for these.
            Cause::AgentsSilent => FirstStep::Doctor,
            Cause::NoReports if !any(|it| it.is_voter() && it.trouble().is_some()) => {
                FirstStep::Doctor
            }
            Cause::TwoWriters if verdict.state() == ServiceState::NotServing => FirstStep::Doctor,
            Cause::WrongData if self.report().strays().is_empty() => FirstStep::Doctor,
            _ => FirstStep::Status,
        })
    }

    /// Returns whether a declaration is under way, or is the only way on unless silent hosts return.
    fn needs_declaration(&self) -> bool {
        if self.declaring().is_some() {
            return true;
        }
        let steps = self.outage().map(|plan| plan.steps).unwrap_or_default();
        let only_waits = |step: &PlannedStep| {
            matches!(step.operation, Operation::RunAgent(_) | Operation::Follow { .. })
                || step.reason == Reason::MayBeElecting
        };
        // Members on reachable hosts can be cured there, whether or not their cause is known.
        !self.report().has_reachable_quorum()
            && steps.iter().any(prepares_declaration)
            && steps.iter().all(|step| prepares_declaration(step) || only_waits(step))
    }

    /// Returns whether a start is due, and nothing has to be repaired or attested first.
    fn can_start_at_once(&self) -> bool {
        let steps = self.start_due().map(|plan| plan.steps).unwrap_or_default();
        steps.first().is_some_and(|step| matches!(step.operation, Operation::Start { .. }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_words_and_commands_of_a_verdict_are_frozen() {
        for (word, command) in [
            ("status", "quorate status"),
            ("doctor", "quorate doctor"),
            ("declare-dead", "quorate declare-dead kv"),
            ("adopt", "quorate declare-dead kv --accept-loss unrelated"),
            ("start", "quorate system start --cluster kv"),
            ("view-change", "quorate view-change --cluster kv"),
            ("permit-hosts", "quorate hosts permit"),
        ] {
            assert_eq!(word.parse::<FirstStep>().unwrap().command(&"kv".parse().unwrap()), command);
        }
    }
}
