//! Validation of amendments and incarnations, which need the operator threshold of both charters.

use std::collections::BTreeSet;

use super::{Change, History, LeafRefused};
use crate::charter::{Charter, CharterError};
use crate::id::{CharterId, Origin};
use crate::key::VerifierKey;
use crate::leaf::LeafError;
use crate::mutant;
use crate::note::SignatureLine;
use crate::operator_statement::IncarnationStatement;
use crate::quorum::Electorate;
use crate::signed::{Signatures, Signed};
use crate::text::{Statement, TextError};

/// Validates the first charter against its own operator threshold.
pub(super) fn validate_founding(
    signed: &Signed<Charter>,
    signatures: Signatures,
) -> Result<Charter, LeafRefused> {
    let charter = &signed.statement;
    if charter.previous.is_some() || charter.coordinators() < 3 {
        return Err(LeafRefused::NotFounding { found: crate::leaf::LeafKind::Charter });
    }
    let signers = signers(signed, &[charter], signatures)?;
    check_threshold("new", charter, &signers)?;
    Ok(charter.clone())
}

/// Verifies that `signed` is the successor of `old` in the same log, signed by the operators'
/// threshold of both. It does not show that the amendment was put in force.
///
/// # Errors
/// The origin, epoch or predecessor differs, a signature is invalid, or too few operators signed.
pub fn verify_amendment(old: &Charter, signed: &Signed<Charter>) -> Result<(), LeafRefused> {
    let new = &signed.statement;
    check_succession(old, old.id(), &old.origin, new)?;
    check_both_thresholds(old, signed, Signatures::Verify)
}

fn check_succession(
    old: &Charter,
    old_id: CharterId,
    origin: &Origin,
    new: &Charter,
) -> Result<(), LeafRefused> {
    if new.origin != *origin {
        let (expected, found) = (origin.clone(), new.origin.clone());
        return Err(LeafRefused::OtherOrigin { expected, found });
    }
    match old.epoch.next() {
        Some(expected) if expected == new.epoch => {}
        Some(expected) => {
            return Err(LeafRefused::OtherEpoch { expected, found: new.epoch });
        }
        None => return Err(LeafRefused::OtherEpoch { expected: old.epoch, found: new.epoch }),
    }
    if new.previous != Some(old_id) {
        return Err(LeafRefused::PreviousCharter { expected: old_id, found: new.previous });
    }
    if new.version() < old.version() {
        return Err(LeafRefused::VersionLowered { in_force: old.version() });
    }
    // Only an incarnation may reduce the coordinators to fewer than three.
    let coordinators = new.coordinators();
    if new.origin == old.origin && coordinators < old.coordinators().min(3) {
        let too_few = TextError::from(CharterError::Coordinators { coordinators });
        return Err(LeafError::from(too_few).into());
    }
    Ok(())
}

fn check_both_thresholds(
    old: &Charter,
    signed: &Signed<Charter>,
    signatures: Signatures,
) -> Result<(), LeafRefused> {
    let new = &signed.statement;
    let approvers = signers(signed, &[old, new], signatures)?;
    check_threshold("old", old, &approvers)?;
    check_threshold("new", new, &approvers)?;
    // A recovery is exempt: it replaces lost keys, and an absent party must not block it.
    let is_amendment = new.origin == old.origin;
    let applies = new.is_v5() && is_amendment && !mutant::is("quorum-adds-keys-to-a-party");
    match applies.then(|| old.unconsented_parties(new, &approvers).pop_first()).flatten() {
        Some(party) => Err(LeafRefused::PartyNotAsked { party }),
        None => Ok(()),
    }
}

impl History {
    pub(super) fn validate_charter(
        &self,
        signed: &Signed<Charter>,
        signatures: Signatures,
    ) -> Result<Change, LeafRefused> {
        let (old, new) = (&self.charter, &signed.statement);
        let origin = match &self.incarnation {
            Some(incarnation) => &incarnation.statement.origin,
            None => &old.origin,
        };
        check_succession(old, self.charter_id, origin, new)?;
        self.check_gates(new)?;
        check_both_thresholds(old, signed, signatures)?;
        if let Some(incarnation) = &self.incarnation {
            let found = new.id();
            let expected = incarnation.statement.charter;
            if found != expected {
                return Err(LeafRefused::IncarnationCharter { expected, found });
            }
            let skips = old.origin.incarnation.next() != Some(new.origin.incarnation);
            if skips && !new.is_v3() {
                let (old, found) = (old.origin.clone(), new.origin.clone());
                return Err(LeafRefused::IncarnationOrigin { old, found });
            }
            // The incarnation's signers must also satisfy the new charter, which is known only now.
            let approvers = signers(incarnation, &[old, new], signatures)?;
            check_threshold("new", new, &approvers)?;
        }
        Ok(Change::Charter(new.clone()))
    }

    /// Requires closed gates for a cluster with dead members or disks (*dead-stays-dead*). The
    /// cluster may be removed instead: no gate starts a member that the charter does not name.
    fn check_gates(&self, new: &Charter) -> Result<(), LeafRefused> {
        let mut open = new.cluster.iter().filter(|line| !new.fails_closed(&line.name));
        let over_dead = open.find(|line| {
            let standing = self.cluster(&line.name).map(|cluster| &cluster.standing);
            standing.is_some_and(|standing| standing.has_dead() || standing.survivor.is_some())
        });
        match over_dead {
            Some(line) => Err(LeafRefused::OpensOverDead { cluster: line.name.clone() }),
            None => Ok(()),
        }
    }

    pub(super) fn validate_incarnation(
        &self,
        signed: &Signed<IncarnationStatement>,
        signatures: Signatures,
    ) -> Result<Change, LeafRefused> {
        let (statement, old) = (&signed.statement, &self.charter.origin);
        if statement.old_origin != *old {
            let (expected, found) = (old.clone(), statement.old_origin.clone());
            return Err(LeafRefused::OtherOrigin { expected, found });
        }
        let new = &statement.origin;
        let may_skip = self.charter.is_v3() || statement.raises_version();
        let follows = new.continues(old)
            && (may_skip || old.incarnation.next() == Some(new.incarnation))
            && new.salt != old.salt;
        if !follows {
            let (old, found) = (old.clone(), new.clone());
            return Err(LeafRefused::IncarnationOrigin { old, found });
        }
        if self.charter.epoch.next() != Some(statement.epoch) {
            let (expected, found) = (self.charter.epoch, statement.epoch);
            return Err(LeafRefused::OtherEpoch { expected, found });
        }
        let own = self.head();
        if statement.size != own.size || statement.root != own.root {
            return Err(LeafRefused::IncarnationHead {
                size: statement.size,
                root: statement.root,
                own_size: own.size,
                own_root: own.root,
            });
        }
        // The new charter's own operators may have signed too: they are checked with that charter.
        let lines: Vec<SignatureLine> = signed
            .lines
            .iter()
            .filter(|line| self.charter.operator_of_line(line).is_some())
            .cloned()
            .collect();
        let known = Signed { statement: statement.clone(), lines };
        let approvers = signers(&known, &[&self.charter], signatures)?;
        check_threshold("old", &self.charter, &approvers)?;
        Ok(Change::Incarnation(signed.clone()))
    }

    /// Applies the reset that `next` orders, if any. Call it before `next` takes effect.
    /// The log's time goes back, and every pending wait keeps its remaining length (R21).
    pub(super) fn reset_time(&mut self, next: &Charter) {
        let Some(to) = next.resets_time_after(&self.charter) else { return };
        let by = self.time.since(to);
        self.time = self.time.min(to);
        self.incidents.set_back(by);
        for cluster in self.clusters.values_mut() {
            let before = cluster.refusable.as_mut().map(|refusable| &mut *refusable.before);
            let standings = before.into_iter().chain([&mut cluster.standing]);
            for slot in standings.filter_map(|standing| standing.slot.as_mut()) {
                slot.expires = slot.expires.saturating_sub(by);
            }
        }
    }
}

/// Returns the signers, each of which must be an operator of one of the charters.
fn signers<'k, S: Statement>(
    signed: &Signed<S>,
    charters: &[&'k Charter],
    signatures: Signatures,
) -> Result<Vec<&'k VerifierKey>, LeafRefused> {
    signed
        .verify_strict(signatures, |line| {
            charters.iter().find_map(|charter| charter.operator_of_line(line))
        })
        .map_err(|source| LeafRefused::Lines { what: "charter class", source })
}

/// Checks that enough of a charter's operators signed. Operators are compared by key, because two
/// charters may give one name to different keys.
fn check_threshold(
    which: &'static str,
    charter: &Charter,
    signers: &[&VerifierKey],
) -> Result<(), LeafRefused> {
    let approvers: BTreeSet<_> = charter
        .operator
        .iter()
        .filter(|line| signers.iter().any(|key| **key == line.key))
        .map(|line| line.key.name().clone())
        .collect();
    let tally = Electorate::of_charter(charter)
        .map(|electorate| electorate.tally(&approvers, &BTreeSet::new(), &BTreeSet::new()));
    let which = match which {
        "old" if charter.has_parties() => "old multi-party",
        "new" if charter.has_parties() => "new multi-party",
        other => other,
    };
    match tally {
        Some(tally) if tally.is_won() => Ok(()),
        Some(tally) => {
            Err(LeafRefused::CharterThreshold { which, have: tally.have, need: tally.need })
        }
        None => Err(LeafRefused::CharterThreshold { which, have: 0, need: u32::MAX }),
    }
}
