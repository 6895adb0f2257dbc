//! Applies the first charter and amendments.
//!
//! An amendment ends all open proposals. A running action goes on and can report, but can no longer
//! be re-issued, only abandoned.

use quorate_attest::charter::Charter;
use quorate_attest::history::LeafRefused;
use quorate_attest::id::ProposalId;
use quorate_attest::leaf::{CanonicalLeaf, Leaf, VoidCause};
use quorate_attest::log_time::LogTime;
use quorate_attest::number::LeafIndex;
use quorate_attest::signed::{Signatures, Signed};
use quorate_attest::text::Statement;

use crate::ledger::Ledger;
use crate::message::outcome::Outcome;
use crate::message::rejection::Rejection;
use crate::state::request::Requests;
use crate::step::{Step, entries, refused};

impl Step<'_> {
    /// Starts the log.
    pub(crate) fn found(&mut self, charter: Signed<Charter>) -> Result<Outcome, Rejection> {
        if self.state.ledger.is_some() {
            return Err(Rejection::AlreadyFounded);
        }
        let leaf =
            CanonicalLeaf::of(&Leaf::Charter(canonical(charter)?)).map_err(LeafRefused::from)?;
        let ledger = Ledger::found(&leaf, Signatures::Trust).map_err(refused)?;
        let epoch = ledger.history().epoch();
        self.state.observations.watch(ledger.charter(), self.state.time);
        self.state.versions.follow(ledger.charter());
        self.state.ledger = Some(ledger);
        let index = LeafIndex::new(leaf.entries().len() as u64 - 1).unwrap_or(LeafIndex::MIN);
        self.effects.extend(entries(&leaf, index));
        Ok(Outcome::Chartered { epoch, index })
    }

    /// Puts the next charter into force, and ends what was open under the old one.
    pub(crate) fn amend(&mut self, charter: Signed<Charter>) -> Result<Outcome, Rejection> {
        let charter = canonical(charter)?;
        let have = charter.statement.epoch;
        self.check_origin(&charter.statement.origin)?;
        let in_force = self.charter()?;
        if in_force.epoch.next() != Some(have) {
            let want = in_force.epoch.next().unwrap_or(in_force.epoch);
            return Err(Rejection::EpochMismatch { have, want });
        }
        let reset = charter.statement.resets_time_after(in_force);
        self.check_upgrade(&charter.statement)?;
        let index = self.append(&Leaf::Charter(charter))?;
        if let Some(to) = reset.map(|to| to.max(self.stamp)).filter(|to| *to < self.now()) {
            self.reset_time(to);
        }
        let open: Vec<ProposalId> = self.state.open.keys().copied().collect();
        for id in open {
            let ended = self.end(id, VoidCause::Epoch, "-", None);
            debug_assert!(ended.is_ok(), "{ended:?}");
            // Even if its void failed, it cannot stay open under another charter.
            self.state.open.remove(&id);
        }
        let state = &mut *self.state;
        if let Some(ledger) = &state.ledger {
            let charter = ledger.charter();
            state.observations.watch(charter, state.time);
            state.claims.retain(charter);
            state.v2.former_ages.note(ledger.history(), index, state.time);
            state.versions.follow(charter);
        }
        Ok(Outcome::Chartered { epoch: have, index })
    }

    /// Sets the time back (R21), and drops what was recorded after `to` outside the ledger.
    fn reset_time(&mut self, to: LogTime) {
        let state = &mut *self.state;
        state.v2.former_ages.set_back(state.time.since(to));
        state.time = to;
        state.observations.reset_time(to);
        state.set_times_back(to);
        state.requests = Requests::default();
        state.v2.preflights.positions.keep(|_, position| position.statement.observed <= to);
    }
}

/// Normalizes a charter by parsing its text, since one built in code may have unsorted lists.
fn canonical(signed: Signed<Charter>) -> Result<Signed<Charter>, Rejection> {
    let statement = Charter::parse(&signed.statement.text())
        .map_err(|error| Rejection::malformed("charter", error))?;
    Ok(Signed::new(statement, signed.lines))
}
