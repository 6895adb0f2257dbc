//! Cosigns the next head, and certifies heads with enough cosignatures.

use std::{collections::BTreeSet, time::Duration};

use metrics::counter;
use quorate_attest::{
    checkpoint::Checkpoint,
    failpoint::Failpoint,
    head::CosignedHead,
    history::History,
    id::ProposalId,
    log_time::{CosignTime, LogTime, Span},
    merkle::{Hash, Head, root_at},
    number::{LeafIndex, TreeSize},
};
use quorate_store::{HeadRequest, LeavesView, SignRefused};
use tokio::time::Instant;

use super::{
    cosign::{Situation, next_size},
    task::Task,
    verify::{Uncertified, Verifier},
};
use crate::runtime::clock::SKEW_MS_MAX;

impl Task {
    pub(super) async fn certify(&mut self, view: &LeavesView) {
        let judged = self.judged();
        let latest = self.latest();
        let root = |size: u64| if size <= judged { own_root(view, size) } else { None };
        let news = self.tracker.certify(latest, root);
        if let Some(verifier) = &mut self.verifier {
            verifier.settle_below(self.tracker.certified_size());
        }
        if let Some(certified) = news {
            // k coordinators certified them: no void can name them any more.
            self.refused.forget_below(certified.size);
            self.forget_vetoes();
            let history = self.verifier.as_ref().and_then(Verifier::history);
            let may_rely = history.is_some_and(History::relies_on_served_heads);
            match self.floor.admit(&certified.head, may_rely).await {
                Ok(true) => drop(self.certified.send_replace(Some(certified))),
                Ok(false) => {}
                Err(error) => tracing::error!(
                    %error,
                    "cannot save a head with a declaration, so it is not served; check the disk"
                ),
            }
            Failpoint::HeadCertified.reach();
        }
        self.check_against_certified(view);
        let trails = judged > self.tracker.certified_size();
        self.uncertified_since = match (trails, self.uncertified_since) {
            (true, None) => Some(Instant::now()),
            (true, since) => since,
            (false, _) => None,
        };
    }

    /// Stops signing if our log contradicts a head that k coordinators certified.
    fn check_against_certified(&mut self, view: &LeavesView) {
        if self.stopped.is_some() {
            return;
        }
        if let Some(foreign) = self.tracker.foreign() {
            let size = foreign.checkpoint.size;
            self.evidence(&format!("head-{size}-certified"), &foreign.to_bytes());
            let root = foreign.checkpoint.root;
            self.stop(format!(
                "enough coordinators cosigned the root {root} at size {size}, which differs \
                     from ours"
            ));
            return;
        }
        let certified = self.tracker.certified_size();
        let voids = self.verifier.iter().flat_map(Verifier::voids);
        // An agent may have started a certified decision, so no refusal can void it.
        let taken_back =
            voids.into_iter().find(|(void, decision)| *decision < certified && certified <= *void);
        if let Some((void, decision)) = taken_back {
            if let Ok(Some(leaf)) = view.get(void) {
                self.evidence(&format!("leaf-{void}"), &leaf);
            }
            self.stop(format!(
                "leaf {void} voids the decision at leaf {decision}, which is certified"
            ));
        }
    }

    /// Drops the vetoes of proposals whose end is certified.
    fn forget_vetoes(&mut self) {
        let Some((verifier, history)) =
            self.verifier.as_ref().and_then(|verifier| Some((verifier, verifier.history()?)))
        else {
            return;
        };
        let uncertified: BTreeSet<ProposalId> =
            verifier.suspects_from(0).map(|suspect| suspect.decision.proposal.id()).collect();
        self.held.forget(|proposal| {
            history.ended(proposal).is_some() && !uncertified.contains(proposal)
        });
    }

    /// Returns the latest acceptable cosignature time: now plus the skew.
    pub(super) fn latest(&self) -> CosignTime {
        self.handle.clock().now().saturating_add(Span::from_millis(SKEW_MS_MAX)).to_cosign_time()
    }

    pub(super) fn judged(&self) -> u64 {
        self.verifier.as_ref().map_or(0, Verifier::size)
    }

    /// Returns the largest size that may be signed: nothing refused in it, no time ahead of our
    /// clock.
    fn signable(&self) -> u64 {
        let judged = self.judged();
        let Some(verifier) = &self.verifier else { return 0 };
        let Some(history) = verifier.history() else { return 0 };
        if verifier.newest_time().is_some_and(|time| self.handle.clock().is_ahead(time)) {
            return self.signed;
        }
        let now = Instant::now();
        let is_barred = |suspect: &&Uncertified| {
            // A decision cosigned before a restart has already had its veto window.
            let is_new = suspect.index >= self.signed;
            suspect.is_bare_in(judged)
                && (self.has_refused(suspect.index)
                    || self.unjudged.contains(&suspect.index)
                    || is_new && self.windows.is_open(history, &suspect.decision, now))
        };
        let decisions = verifier.suspects_from(0).filter(is_barred).map(|suspect| suspect.index);
        // The state machine counts the names on refusals, but a cosigner counts signatures. After a
        // possibly forged void the state no longer shows what contradicted the decision, so that is
        // not signed either.
        let is_refused = |decision: u64| {
            let suspect = verifier.suspect(decision);
            suspect.is_some_and(|suspect| self.enough_refuse(verifier, suspect))
        };
        let voids = verifier.voids().filter(|(_, decision)| !is_refused(*decision));
        let voids =
            voids.map(|(void, decision)| if decision < self.signed { void } else { decision });
        let certified = self.tracker.certified_size();
        let cancels = verifier.cancels().filter(|cancel| !self.claims.allow(cancel, certified));
        let barred = decisions.chain(voids).chain(cancels.map(|cancel| cancel.index)).min();
        barred.map_or(judged, |index| index.min(judged))
    }

    pub(super) async fn cosign(&mut self, view: LeavesView) {
        let signable = self.signable();
        // One reading: the clock may be set between two, and the date that is signed must be the one checked.
        let reading = self.handle.clock().now();
        let now = reading.to_cosign_time();
        let stale_after =
            if self.held.awaits_head(reading) { 1 } else { self.charter.max_age.get() / 3 / 1_000 };
        let age = self.signed_time.borrow().map_or(0, |time| now.get().saturating_sub(time.get()));
        let situation = Situation {
            signed: self.signed,
            signable,
            certified: self.tracker.certified_size(),
            wanted: self.wanted(&view, signable),
            leads: self.handle.leads(),
            uncertified: self.uncertified_since.map_or(Duration::ZERO, |since| since.elapsed()),
            stale: age >= stale_after.max(1) || self.may_sign_earlier(now),
        };
        let Some(size) = next_size(&situation) else { return };
        // Sign only what is on this disk, so that a certificate means k durable copies.
        if !self.handle.is_flushed() || !self.is_accepted(reading) {
            return;
        }
        self.sign(size, now, view).await;
    }

    /// Returns whether enough peers would accept a signature dated `date`.
    pub(super) fn is_accepted(&self, date: LogTime) -> bool {
        let acceptors = self.acceptors(date.get());
        let needed = usize::try_from(self.charter.threshold).unwrap_or(usize::MAX);
        if acceptors + 1 >= needed {
            return true;
        }
        tracing::debug!(
            acceptors,
            needed,
            "too few peers would accept this clock; nothing is cosigned"
        );
        false
    }

    /// Returns the sizes that others signed over our roots, except those with an unresolved
    /// decision that we refused.
    fn wanted(&self, view: &LeavesView, signable: u64) -> Vec<u64> {
        let above = self.signed.max(self.tracker.certified_size());
        let wanted = self.tracker.wanted_above(above, &self.own);
        let suspects = self.verifier.iter().flat_map(|verifier| verifier.suspects_from(0));
        let refused: Vec<&Uncertified> =
            suspects.filter(|suspect| self.has_refused(suspect.index)).collect();
        wanted
            .into_iter()
            .filter(|(size, _)| !refused.iter().any(|suspect| suspect.is_bare_in(*size)))
            .filter(|(size, roots)| match own_root(view, *size) {
                Some(own) if *size <= signable => roots.contains(&own),
                // Not applied here yet, so it stays pending.
                Some(_) | None => true,
            })
            .map(|(size, _)| size)
            .collect()
    }

    async fn sign(&mut self, size: u64, time: CosignTime, view: LeavesView) {
        let (Ok(tree_size), Some(root)) = (TreeSize::new(size), own_root(&view, size)) else {
            return;
        };
        let head = Head { size: tree_size, root };
        let checkpoint = Checkpoint::new(self.charter.origin.clone(), head);
        let request =
            HeadRequest { checkpoint: checkpoint.clone(), time, resolved: self.resolved(size) };
        let signed = if self.may_sign_earlier(time) {
            tracing::warn!(now = %time.utc(), "the last cosignature is dated ahead: signing anew");
            self.sign_once.cosign_earlier(request, view).await
        } else {
            self.sign_once.cosign(request, view).await
        };
        match signed {
            Ok(cosignature) => {
                counter!("quorate_cosignatures_total").increment(1);
                self.signed = size;
                self.signed_time.send_replace(Some(cosignature.time));
                self.signed_at = Instant::now();
                let own = CosignedHead { checkpoint, lines: vec![cosignature.to_line()] };
                self.take(&own, Some(root));
                self.send_out();
                Failpoint::HeadReleased.reach();
                if let Ok(view) = self.handle.leaves().view() {
                    self.certify(&view).await;
                }
            }
            Err(SignRefused::Diverged { size, signed, own }) => {
                counter!("quorate_log_divergence_total").increment(1);
                let what = format!(
                    "this coordinator signed {signed} at size {size}, its tree now has {own}"
                );
                self.stop(what);
            }
            Err(SignRefused::Fork { size, signed, requested }) => {
                counter!("quorate_log_divergence_total").increment(1);
                self.stop(format!(
                    "two roots at size {size}: {signed} is signed, {requested} is requested"
                ));
            }
            // Wait: for the clock, for the tree to be as large as it was, for a void.
            Err(
                waiting @ (SignRefused::ClockFellBack { .. }
                | SignRefused::NotOwnTree { .. }
                | SignRefused::Behind { .. }
                | SignRefused::RefusedDecision { .. }
                | SignRefused::AlreadyCosigned { .. }
                | SignRefused::ForeignOrigin
                | SignRefused::Fault(_)
                | SignRefused::Closed),
            ) => tracing::debug!(reason = %waiting, size, "nothing was cosigned"),
        }
    }

    /// Refused decisions that a head of `size` may hold: voided or abandoned in it, or certified by
    /// others.
    fn resolved(&self, size: u64) -> BTreeSet<LeafIndex> {
        let Some(verifier) = &self.verifier else { return BTreeSet::new() };
        let certified = self.tracker.certified_size();
        let resolved = verifier
            .suspects_from(0)
            .filter(|suspect| suspect.is_resolved_in(size))
            .filter_map(Uncertified::leaf);
        let others = self.open_refusals.iter().filter(|leaf| leaf.get() < certified).copied();
        resolved.chain(others).collect()
    }
}

pub(super) fn own_root(view: &LeavesView, size: u64) -> Option<Hash> {
    root_at(view, TreeSize::new(size).ok()?).ok()
}
