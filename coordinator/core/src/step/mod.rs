//! The steps of `Machine::apply`, one file per command.
//!
//! Every step validates before it changes the state, so a rejection leaves nothing behind. The
//! exception is equivocation, which is rejected *and* leaves evidence.

mod agents;
mod amend;
mod ballot;
mod cancel;
mod close;
mod decide;
mod notify;
mod open;
mod operators;
mod preflight;
mod refuse;
mod report;
mod upgrade;
mod veto;

use std::collections::BTreeMap;

use quorate_attest::charter::Charter;
use quorate_attest::history::{End, LeafRefused};
use quorate_attest::id::{ClusterId, IncidentId, KeyName, Origin, ProposalId};
use quorate_attest::ladder::Severity;
use quorate_attest::leaf::{CanonicalLeaf, Leaf, VoidCause};
use quorate_attest::log_time::LogTime;
use quorate_attest::note::SignatureLine;
use quorate_attest::number::{DecisionNumber, Epoch, LeafIndex};
use quorate_attest::signed::{Signatures, Signed};

use crate::ledger::{Ledger, LedgerRefused, Running};
use crate::message::command::{MachineVersion, Request};
use crate::message::effect::{Alarm, Effect};
use crate::message::outcome::{Ending, Outcome};
use crate::message::rejection::Rejection;
use crate::state::State;

/// The entry being applied.
pub(crate) struct Step<'a> {
    pub(crate) state: &'a mut State,
    pub(crate) effects: Vec<Effect>,
    /// The leader's clock at this entry. It is behind the log's time if that ran ahead.
    stamp: LogTime,
}

impl<'a> Step<'a> {
    pub(crate) fn new(state: &'a mut State, stamp: LogTime) -> Self {
        Self { state, effects: Vec::new(), stamp }
    }

    pub(crate) fn check_version(&self, have: MachineVersion) -> Result<(), Rejection> {
        let want = self.state.versions.in_force();
        // An entry stamped just before an upgrade still applies: newer versions only add commands.
        if (MachineVersion::FIRST..=want).contains(&have) {
            Ok(())
        } else {
            Err(Rejection::VersionNotInForce { have, want })
        }
    }

    /// Returns the answer this request got before, if it is remembered.
    pub(crate) fn remembered(&mut self, request: &Request) -> Result<Option<Outcome>, Rejection> {
        self.state.requests.forget(self.state.time);
        Ok(self.state.requests.answer(request)?.cloned())
    }

    /// Caches a successful answer to a request.
    pub(crate) fn remember(
        &mut self,
        request: Option<Request>,
        outcome: Result<Outcome, Rejection>,
    ) -> Result<Outcome, Rejection> {
        let outcome = outcome?;
        if let Some(request) = request {
            self.state.requests.remember(request, outcome.clone(), self.state.time);
        }
        Ok(outcome)
    }

    fn now(&self) -> LogTime {
        self.state.time
    }

    fn ledger(&self) -> Result<&Ledger, Rejection> {
        self.state.ledger.as_ref().ok_or(Rejection::NotFounded)
    }

    fn charter(&self) -> Result<&Charter, Rejection> {
        self.ledger().map(Ledger::charter)
    }

    /// Returns the action that holds the cluster's slot.
    fn running(&self, cluster: &ClusterId) -> Result<&Running, Rejection> {
        let running = self.ledger()?.running(cluster);
        running.ok_or_else(|| Rejection::SlotFree { cluster: cluster.clone() })
    }

    /// Returns that action if `number` is its newest decision.
    fn newest(&self, cluster: &ClusterId, number: DecisionNumber) -> Result<&Running, Rejection> {
        let running = self.running(cluster)?;
        if running.newest() != number {
            return Err(decide::stale(self.ledger()?, running, cluster, number));
        }
        Ok(running)
    }

    /// Checks that a statement is for this log.
    fn check_origin(&self, origin: &Origin) -> Result<(), Rejection> {
        let charter = self.charter()?;
        if *origin == charter.origin {
            return Ok(());
        }
        let (have, want) = (origin.clone(), charter.origin.clone());
        Err(Rejection::WrongOrigin { have, want })
    }

    /// Checks that a statement is for this log and the current epoch.
    fn check_in_force(&self, origin: &Origin, epoch: Epoch) -> Result<(), Rejection> {
        self.check_origin(origin)?;
        let charter = self.charter()?;
        if epoch != charter.epoch {
            return Err(Rejection::EpochMismatch { have: epoch, want: charter.epoch });
        }
        Ok(())
    }

    /// Validates and appends a leaf, and emits it as an effect.
    fn append(&mut self, leaf: &Leaf) -> Result<LeafIndex, Rejection> {
        let leaf = CanonicalLeaf::of(leaf).map_err(LeafRefused::from)?;
        let ledger = self.state.ledger.as_mut().ok_or(Rejection::NotFounded)?;
        let (before, known) = (escalated(ledger), unverified(ledger));
        let index = ledger.append(&leaf, Signatures::Trust).map_err(refused)?;
        self.effects.extend(entries(&leaf, index));
        for ((cluster, incident), severity) in escalated(ledger) {
            if !before.contains_key(&(cluster.clone(), incident.clone())) {
                let alarm = Alarm::Escalated { cluster, incident, severity };
                self.effects.push(Effect::Raise(alarm));
            }
        }
        for ((cluster, incident), number) in unverified(ledger) {
            if !known.contains_key(&(cluster.clone(), incident.clone())) {
                let alarm = Alarm::Unverified { cluster, incident, number };
                self.effects.push(Effect::Raise(alarm));
            }
        }
        self.tidy();
        Ok(index)
    }

    /// Drops the state of decisions that no longer hold a slot.
    fn tidy(&mut self) {
        let Some(ledger) = &self.state.ledger else { return };
        let holds = |cluster: &ClusterId, number| {
            ledger.running(cluster).is_some_and(|running| running.has(number))
        };
        self.state.claims.retain_held(holds);
        self.state.stuck.retain(|(cluster, number)| holds(cluster, *number));
        self.state.decided_on.keep(|cluster, grounds| holds(cluster, grounds.number()));
        self.state.refusals.retain(|leaf| {
            ledger
                .all_running()
                .any(|(cluster, _)| ledger.slot(cluster).is_some_and(|slot| slot.leaf == leaf))
        });
        self.state.forget_times();
    }

    /// Returns the rejection for a proposal that is not open.
    fn closed(&self, proposal: ProposalId) -> Rejection {
        let ended = self.state.ledger.as_ref().and_then(|ledger| ledger.history().ended(&proposal));
        match ended {
            Some(ended) => Rejection::ProposalClosed { proposal, ending: ending(ended.end) },
            None => Rejection::UnknownProposal { proposal },
        }
    }

    fn unknown_validator(&self, name: &str) -> Rejection {
        match self.charter() {
            Ok(charter) => {
                Rejection::UnknownValidator { name: name.to_owned(), epoch: charter.epoch }
            }
            Err(rejection) => rejection,
        }
    }

    /// Checks that the only signer is the named agent, and that it belongs to the cluster.
    fn agent_signed<S>(
        &self,
        signed: &Signed<S>,
        agent: &KeyName,
        cluster: &ClusterId,
    ) -> Result<(), Rejection> {
        let charter = self.charter()?;
        let line = one_line(&signed.lines)?;
        let key = charter.agent_of_line(line).ok_or_else(|| self.unknown_validator(&line.name))?;
        if key.name() != agent {
            let (name, owner) = (key.name().to_string(), agent.to_string());
            return Err(Rejection::NotYours { name, owner });
        }
        match charter.agent(agent) {
            Some(line) if line.cluster == *cluster => Ok(()),
            Some(line) => Err(Rejection::NotYours {
                name: agent.to_string(),
                owner: line.cluster.to_string(),
            }),
            None => Err(self.unknown_validator(agent.as_str())),
        }
    }
}

fn escalated(ledger: &Ledger) -> BTreeMap<(ClusterId, IncidentId), Severity> {
    let incidents = ledger.history().incidents();
    incidents
        .filter_map(|(cluster, id, incident)| {
            Some(((cluster.clone(), id.clone()), incident.escalated?.severity))
        })
        .collect()
}

/// Returns the incidents whose evidence is missing, with the first decision that lacks it.
fn unverified(ledger: &Ledger) -> BTreeMap<(ClusterId, IncidentId), DecisionNumber> {
    let incidents = ledger.history().incidents();
    incidents
        .filter_map(|(cluster, id, incident)| {
            Some(((cluster.clone(), id.clone()), incident.unverified?.number))
        })
        .collect()
}

/// Lists the effects that store `leaf`, whose last entry has the index `last`.
fn entries(leaf: &CanonicalLeaf, last: LeafIndex) -> impl Iterator<Item = Effect> {
    let first = last.get() + 1 - leaf.entries().len() as u64;
    let indexes = (first..=last.get()).filter_map(|index| LeafIndex::new(index).ok());
    indexes.zip(leaf.entries()).map(|(index, entry)| Effect::Leaf { index, bytes: entry.to_vec() })
}

fn one_line(lines: &[SignatureLine]) -> Result<&SignatureLine, Rejection> {
    match lines {
        [line] => Ok(line),
        lines => Err(Rejection::malformed(
            "signature",
            format!("it has {} lines, it must have one", lines.len()),
        )),
    }
}

fn ending(end: End) -> Ending {
    match end {
        End::Decided(_) => Ending::Decided,
        End::Void(cause) => ending_of(cause),
    }
}

fn ending_of(cause: VoidCause) -> Ending {
    match cause {
        VoidCause::Rejected => Ending::Rejected,
        VoidCause::Vetoed => Ending::Vetoed,
        VoidCause::Withdrawn => Ending::Withdrawn,
        VoidCause::Expired => Ending::Expired,
        VoidCause::Superseded => Ending::Superseded,
        VoidCause::Epoch => Ending::Epoch,
    }
}

/// Converts the ledger's error to a rejection.
fn refused(refused: LedgerRefused) -> Rejection {
    match refused {
        LedgerRefused::Leaf(refused) => refused.into(),
        LedgerRefused::Held(mut held) => match held.pop() {
            Some(rejection) => rejection,
            None => Rejection::LeafRefused { rule: "budget".to_owned(), why: String::new() },
        },
        LedgerRefused::Number(refused) => Rejection::malformed("charter", refused),
    }
}
