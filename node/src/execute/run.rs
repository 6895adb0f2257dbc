//! The executor's waits that only a `run` has: for the host's turn, and for its script after a crash.

use quorate_attest::history::{History, Turn};
use quorate_attest::mutant;
use quorate_attest::remediation::Kind;
use quorate_attest::run::Run;
use quorate_member::host::clock::span;
use quorate_member::host::orphan::{has_orphans, kill_orphans};

use super::judge::StartCheck;
use super::{Executor, Settled, VerifiedDecision};
use crate::journal::Entry;

impl Executor {
    /// Returns why this host does not start now, if the verified log shows that it is not its turn.
    pub(super) fn out_of_turn(
        &self,
        history: &History,
        order: &VerifiedDecision,
    ) -> Option<StartCheck> {
        let run = Run::of(&order.decision().proposal)?;
        match history.cluster(&self.cluster)?.slot()?.turn_of(&run, &self.name) {
            Turn::Now => None,
            Turn::After(host) => {
                Some(StartCheck::NotNow(Settled::Waits(format!("its turn comes after {host}"))))
            }
            Turn::Ended(host) => {
                Some(StartCheck::Never(format!("the sequence has ended: {host} did not succeed")))
            }
        }
    }

    /// Says why a run that was `begun` cannot be verified yet: processes of its script remain.
    ///
    /// The script keeps its time limit, because killing it with its agent would leave its work half done.
    pub(super) fn script_may_act(&self, order: &VerifiedDecision, begun: &Entry) -> Option<String> {
        let is_left = order.action.kind == Kind::Run && has_orphans(&begun.proposal);
        if !is_left || mutant::is("script-is-not-awaited") {
            return None;
        }
        let (limit, now) = (span(self.deadlines.execute), self.clock.now());
        // The distance, because the clock may have been set back.
        if begun.started.is_some_and(|started| now.distance(started) < limit) {
            return Some(
                "its script has outlived the agent; it is verified once it ends".to_owned(),
            );
        }
        kill_orphans(&begun.proposal);
        Some("its script has outlived the agent and its time limit, and is being killed".to_owned())
    }
}
