//! The inputs of a decision: the signed observations and the outages at the time it was made.
//!
//! `apply` verifies no signature, and a leader may deliver withheld observations after a decision,
//! so the current state does not show how it was made. The inputs are kept while the decision runs,
//! and cosigners check their signatures (*floor*).

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::agent_statement::Observe;
use quorate_attest::charter::Charter;
use quorate_attest::history::History;
use quorate_attest::id::ClusterId;
use quorate_attest::log_time::LogTime;
use quorate_attest::note::SignatureLine;
use quorate_attest::number::DecisionNumber;
use quorate_attest::signed::{Signatures, Signed};

use crate::ledger::{Ledger, Outages, Setbacks};
use crate::observation::{Observations, signed_at};
use crate::rule::ActionPurpose;

/// The inputs of one decision.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct DecisionInputs {
    number: DecisionNumber,
    time: LogTime,
    need: ActionPurpose,
    observations: Observations,
    outages: Outages,
    setbacks: Setbacks,
}

/// The decision no longer runs, or its inputs are unknown, so it cannot be checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("this coordinator does not have the decision's inputs")]
pub struct InputsMissing;

impl DecisionInputs {
    /// Captures a cluster's state before the decision's leaf changes it.
    pub(crate) fn take(
        (cluster, number, time): (&ClusterId, DecisionNumber, LogTime),
        ledger: &Ledger,
        observations: &Observations,
        need: ActionPurpose,
    ) -> Self {
        let observations = observations.of(cluster);
        // By the time of a later leaf the ledger may have forgotten them (*floor*).
        let (outages, setbacks) = (ledger.outages().only(cluster), ledger.setbacks().only(cluster));
        Self { number, time, need, observations, outages, setbacks }
    }

    /// Returns the decision's number. Its continuations have the same inputs.
    #[must_use]
    pub fn number(&self) -> DecisionNumber {
        self.number
    }

    /// Returns the time of the decision, at which its facts are evaluated.
    pub(crate) fn time(&self) -> LogTime {
        self.time
    }

    /// Returns the newest observation of every agent of the cluster, with its signature, which
    /// `apply` did not verify.
    pub fn facts(&self) -> impl Iterator<Item = &Signed<Observe>> {
        self.observations.signed()
    }

    /// Returns the purpose, as known at opening.
    pub(crate) fn need(&self) -> ActionPurpose {
        self.need
    }

    /// Returns the observations as the Raft log has them, unverified.
    pub(crate) fn observations(&self) -> &Observations {
        &self.observations
    }

    pub(crate) fn outages(&self) -> &Outages {
        &self.outages
    }

    pub(crate) fn setbacks(&self) -> &Setbacks {
        &self.setbacks
    }

    /// Returns the observations with valid signatures, updated by those in `held` that are newer by
    /// the agent's clock. Sequences are ignored, because a forged fact may have raised them. An
    /// older observation still contributes its signs of life, since the leader may have omitted it.
    /// Observations dated after `latest` are ignored.
    pub(crate) fn verified(
        &self,
        history: &History,
        held: &[Observe],
        latest: LogTime,
    ) -> Observations {
        let mut verified = self.observations.clone();
        verified.keep(|signed| is_genuine(history, signed));
        for observe in held {
            if signed_at(observe) > latest || observe.origin != *history.origin() {
                continue;
            }
            let newer = verified.latest(&observe.agent).is_none_or(|known| {
                (known.observed, known.sequence) < (observe.observed, observe.sequence)
            });
            if newer {
                verified = verified.with(observe);
            } else {
                verified.note_signs_of_life(observe, signed_at(observe));
            }
        }
        verified
    }
}

/// Returns whether the named agent signed it with its key of the current or previous charter.
fn is_genuine(history: &History, signed: &Signed<Observe>) -> bool {
    let by = |charter: &Charter| {
        let own = |line: &SignatureLine| {
            charter.agent_of_line(line).filter(|key| *key.name() == signed.statement.agent)
        };
        signed.verify_strict(Signatures::Verify, own).is_ok()
    };
    signed.statement.origin == *history.origin()
        && (by(history.charter()) || history.previous_charter().is_some_and(by))
}
