//! Verifies new leaves, and refuses decisions that a held veto or observation contradicts.

use std::{collections::BTreeSet, time::Duration};

use metrics::counter;
use quorate_attest::{
    charter::Charter,
    head::HeadPolicy,
    history::Refusers,
    refusal::{Cause, Refusal},
    signed::Signed,
};
use quorate_core::{Body, InputsMissing};
use quorate_platform::blocking;
use quorate_store::{LeavesView, SignRefused};
use tokio::time::Instant;

use super::{
    sign::own_root,
    task::{Task, head_policy},
    verify::{SnapshotMismatch, Uncertified, Verifier, VerifyError},
    window::Windows,
};
use crate::replica::handle::Submission;

/// The leader proposes the same refusals again only after this time.
const PROPOSE_AGAIN: Duration = Duration::from_secs(2);
/// The time to wait, after verifying a long log, for the news that others have certified it.
const CERTIFIED_WITHIN: Duration = Duration::from_secs(10);

impl Task {
    /// Verifies the next leaves on a blocking thread.
    pub(super) async fn verify_next(&mut self, view: LeavesView) -> (Option<LeavesView>, bool) {
        let Some(mut verifier) = self.verifier.take() else { return (Some(view), false) };
        if verifier.size() == view.size().get() || self.stopped.is_some() {
            self.verifier = Some(verifier);
            return (Some(view), false);
        }
        let judged = blocking::run(move || {
            let result = verifier.step(&view);
            (verifier, view, result)
        });
        let Ok((mut verifier, view, result)) = judged.await else {
            self.stop("the leaf verifier panicked".to_owned());
            return (None, false);
        };
        for (index, charter) in verifier.take_charters() {
            self.charter_in_force(index, charter);
        }
        self.refused.sift(verifier.size(), |leaf| verifier.suspect(leaf));
        self.verifier = Some(verifier);
        match result {
            Ok(more) => (Some(view), more),
            Err(VerifyError::Leaves(error)) => {
                tracing::debug!(%error, "leaves cannot be read");
                (None, false)
            }
            Err(VerifyError::SnapshotMismatch(differs)) => {
                self.differs(&differs).await;
                (Some(view), false)
            }
            Err(VerifyError::InvalidLeaf(lie)) => {
                counter!("quorate_cosign_refusals_total", "cause" => "votes").increment(1);
                self.evidence(&format!("leaf-{}", lie.index), &lie.leaf);
                self.stop(lie.to_string());
                (Some(view), false)
            }
        }
    }

    /// Has a restored state machine's ledger compared with the leaves. The state is read before the
    /// leaves, so they reach at least as far.
    pub(super) async fn expect_ledger(&mut self) {
        let restored = *self.restored.borrow();
        if restored == self.compared {
            return;
        }
        let said = self.handle.machine(|machine| {
            let ledger = machine.state().ledger()?;
            Some((ledger.history().size().get(), ledger.hash()))
        });
        let Ok(said) = said else { return };
        if let (Some((size, hash)), Some(verifier)) = (said, &mut self.verifier)
            && let Err(differs) = verifier.expect(size, hash)
        {
            self.differs(&differs).await;
        }
        self.compared = restored;
        // If f ≥ 1, a peer's snapshot is not trusted for decisions' inputs or approval times.
        if restored > self.installed && self.charter.faults > 0 {
            self.unverified = said.map_or(0, |(size, _)| size);
            self.windows = Windows::default();
        }
        self.installed = restored.max(self.installed);
    }

    async fn differs(&mut self, differs: &SnapshotMismatch) {
        if let Ok(state) = self.handle.machine(quorate_core::Machine::snapshot) {
            self.evidence(&format!("state-{}", differs.size), &state);
        }
        self.stop(differs.to_string());
    }

    fn charter_in_force(&mut self, index: u64, charter: Charter) {
        match head_policy(&charter) {
            Ok(policy) => self.policy_from(index, policy),
            Err(error) => return self.stop(format!("the charter at leaf {index}: {error}")),
        }
        // When the log is verified again, the newest charter stays in force.
        if charter.epoch >= self.charter.epoch {
            self.charter = charter;
        }
    }

    /// Switches certificates to the keys and threshold of the charter at leaf `index`.
    pub(super) fn policy_from(&mut self, index: u64, policy: HeadPolicy) {
        self.tracker.policy_from(if index == 0 { 0 } else { index + 1 }, policy);
    }

    /// Returns whether every decision that was dropped unexamined is certified. If others do not
    /// certify it, the log is verified again without dropping any.
    pub(super) fn has_examined(&mut self, more: bool) -> bool {
        let Some(verifier) = &self.verifier else { return false };
        if self.tracker.certified_size() >= verifier.forgotten() {
            self.unexamined_since = None;
            return true;
        }
        // With too few peers in reach, we cannot know what they certified.
        if more || self.stopped.is_some() || !self.is_accepted(self.handle.clock().now()) {
            self.unexamined_since = None;
            return false;
        }
        if self.unexamined_since.get_or_insert_with(Instant::now).elapsed() > CERTIFIED_WITHIN {
            tracing::warn!("a long log is not certified by others; verifying all of it again");
            self.verifier.iter_mut().for_each(|verifier| verifier.begin_again(self.signed));
            // Its ledger has to be compared with the machine's again, too.
            self.compared = 0;
            self.unexamined_since = None;
        }
        false
    }

    /// Refuses every decision that a held statement contradicts. Returns whether all were checked
    /// and all needed refusals signed.
    pub(super) async fn refuse_suspects(&mut self) -> bool {
        let from = self.signed.max(self.tracker.certified_size());
        let Some(verifier) = &self.verifier else { return false };
        let suspects: Vec<Uncertified> = verifier
            .suspects_from(from)
            .filter(|suspect| suspect.abandoned.is_none())
            // A void with too few refusals hides no veto.
            .filter(|suspect| suspect.voided.is_none() || !self.enough_refuse(verifier, suspect))
            .filter(|suspect| !self.has_refused(suspect.index))
            .cloned()
            .collect();
        self.unjudged.clear();
        let mut settled = true;
        for suspect in suspects {
            settled &= match self.cause_against(&suspect).await {
                Ok(None) => true,
                Ok(Some(cause)) => self.refuse(&suspect, cause).await,
                Err(InputsMissing) => {
                    self.unjudged.insert(suspect.index);
                    false
                }
            };
        }
        settled
    }

    pub(super) fn has_refused(&self, leaf: u64) -> bool {
        self.refused.has_own(leaf)
    }

    /// Returns the cause for refusing a decision. If that cannot be determined, the decision is not
    /// signed alone until the log shows how it ended, or others vouch for it.
    async fn cause_against(&self, suspect: &Uncertified) -> Result<Option<Cause>, InputsMissing> {
        let decision = &suspect.decision;
        let now = self.handle.clock().now();
        // The state machine has applied at least the verified leaves.
        let term = self.handle.machine(|machine| machine.state().applied().term);
        let term = term.map_err(|_| InputsMissing)?;
        if self.liveness.refuses_time_of(decision, suspect.index, term, now) {
            return Ok(Some(Cause::Clock));
        }
        // A veto is too late for a continuation, and would only block the rollback of a harmful
        // effect.
        let history = self.verifier.as_ref().and_then(Verifier::history).ok_or(InputsMissing)?;
        if decision.continues.is_none() && self.held.vetoes_against(history, decision) {
            return Ok(Some(Cause::Vetoed));
        }
        if suspect.voided.is_some() {
            // The void has too few refusals and the decision's state is gone, so our refusal makes
            // the void valid.
            return Ok(Some(Cause::Contradicted));
        }
        if !decision.proposal.kind.takes_slot() {
            return Ok(None);
        }
        // An agent may have been removed, or moved to another cluster, since it was heard.
        let charter = super::held::charter_of(history, decision);
        let agents: BTreeSet<_> =
            charter.agents(&decision.cluster).map(|line| line.key.name()).collect();
        let observations: Vec<_> = self
            .held
            .observations_if(|newest| agents.contains(&newest.agent))
            .map(|observe| &observe.statement)
            .filter(|observe| observe.cluster == decision.cluster)
            .cloned()
            .collect();
        let (cluster, number) = (decision.cluster.clone(), decision.number);
        let contradicted = self.handle.machine(move |machine| {
            let found = machine.contradiction(now, &cluster, number, &observations)?;
            Ok(found.map(|_| Cause::Contradicted))
        });
        let is_unverified = suspect.index < self.unverified && decision.continues.is_none();
        match contradicted.unwrap_or(Err(InputsMissing)) {
            Ok(None) if is_unverified && !self.is_vouched_for(suspect) => Err(InputsMissing),
            Err(InputsMissing) if self.is_vouched_for(suspect) => Ok(None),
            found => found,
        }
    }

    /// Returns whether more than f others, so at least one correct coordinator, signed a head with
    /// the decision unresolved.
    fn is_vouched_for(&self, suspect: &Uncertified) -> bool {
        let Ok(view) = self.handle.leaves().view() else { return false };
        let sizes = suspect.index + 1..=self.judged();
        let signers = self.tracker.signers_of(sizes, &self.own, |size| own_root(&view, size));
        signers as u64 > u64::from(self.charter.faults)
    }

    /// Signs a refusal. Returns whether it is signed, or can never be.
    async fn refuse(&mut self, suspect: &Uncertified, cause: Cause) -> bool {
        let Some(leaf) = suspect.leaf() else { return false };
        let refusal = Refusal {
            // Use the decision's origin and epoch, regardless of later charters.
            origin: suspect.decision.origin.clone(),
            epoch: suspect.decision.epoch,
            cluster: suspect.decision.cluster.clone(),
            number: suspect.decision.number,
            leaf,
            cause,
        };
        match self.sign_once.refuse(refusal, self.handle.clock().cosign_time()).await {
            Ok(signed) => {
                let cause = signed.statement.cause.to_string();
                counter!("quorate_cosign_refusals_total", "cause" => cause).increment(1);
                tracing::warn!(
                    cluster = %suspect.decision.cluster,
                    decision = %suspect.decision.token(),
                    cause = %signed.statement.cause,
                    "this coordinator refuses to cosign a decision"
                );
                self.open_refusals.insert(leaf);
                self.refused.keep_own(signed);
                self.send_out();
                true
            }
            Err(SignRefused::AlreadyCosigned { .. }) => true,
            Err(error) => {
                tracing::warn!(%error, "a refusal could not be signed");
                false
            }
        }
    }

    /// Returns the leader proposes refusals once enough coordinators have signed one for a leaf.
    pub(super) fn propose_refusals(&mut self) {
        if !self.handle.leads() {
            return;
        }
        let judged = self.judged();
        let Some(verifier) = &self.verifier else { return };
        for suspect in verifier.suspects_from(0).filter(|suspect| suspect.is_bare_in(judged)) {
            let leaf = suspect.index;
            let Some(refusers) = refusers(verifier, suspect) else { continue };
            let refusals = countable(&refusers, self.refused.of(suspect));
            let recent = self.proposed.get(&leaf).is_some_and(|(count, at)| {
                *count == refusals.len() && at.elapsed() < PROPOSE_AGAIN
            });
            if !self.enough_of(&refusers, suspect) || recent {
                continue;
            }
            self.proposed.insert(leaf, (refusals.len(), Instant::now()));
            let handle = self.handle.clone();
            let asked = Submission::internally(Body::Refuse(refusals));
            quorate_platform::task::spawn(async move {
                match handle.propose(asked).await.map(|written| written.outcome) {
                    Ok(Ok(_)) => {}
                    Ok(Err(rejection)) => tracing::warn!(%rejection, "refusals were rejected"),
                    Err(error) => tracing::warn!(%error, "refusals could not be proposed"),
                }
            });
        }
        self.proposed.retain(|leaf, _| verifier.suspect(*leaf).is_some());
    }

    /// Returns whether so many refuse a decision that it can never be certified alone, under the
    /// charter it was made in or the one in force.
    pub(super) fn enough_refuse(&self, verifier: &Verifier, suspect: &Uncertified) -> bool {
        refusers(verifier, suspect).is_some_and(|refusers| self.enough_of(&refusers, suspect))
    }

    fn enough_of(&self, refusers: &Refusers, suspect: &Uncertified) -> bool {
        refusers.tally(|name| self.refused.has(suspect, name)).is_enough()
    }
}

/// Returns the coordinators whose refusals of a decision count.
fn refusers(verifier: &Verifier, suspect: &Uncertified) -> Option<Refusers> {
    verifier.history()?.refusers(suspect.decision.epoch)
}

/// Drops refusals by coordinators of neither charter, which would get the whole command rejected.
fn countable(refusers: &Refusers, mut refusals: Vec<Signed<Refusal>>) -> Vec<Signed<Refusal>> {
    refusals.retain(|refusal| refusal.lines.iter().all(|line| refusers.of_line(line).is_some()));
    refusals
}
