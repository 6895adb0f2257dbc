//! Fitting a proposal and its votes into one leaf (rules version 2).
//!
//! A proposal opens only if it fits together with the approvals that it needs. More votes may arrive
//! than that, so a large leaf leaves out those that its result does not rest on.

use std::collections::BTreeSet;

use quorate_attest::charter::{Charter, Version};
use quorate_attest::id::KeyName;
use quorate_attest::leaf::VoidCause;
use quorate_attest::proposal::Proposal;
use quorate_attest::quorum::{Electorate, Silenced};
use quorate_attest::signed::Signed;
use quorate_attest::start::StartKind;
use quorate_attest::text::Statement;
use quorate_attest::vote::{Veto, Vote, VoteChoice};

use crate::ledger::Ledger;
use crate::message::rejection::Rejection;
use crate::proposal::OpenProposal;

/// An upper bound for a leaf's header and its two vote texts. A decision's votes are repeated under
/// the longer header of a void that cancels it.
const FRAME_BYTES: usize = 2_048;
/// Surplus votes are left out above this size, beyond which some readers of tlog-proof files fail.
const PREFERRED_BYTES: usize = Version::V1.limits().leaf_bytes;

type Votes = Option<Signed<Vote>>;

/// Returns the length of a key's signature line: dash, name, 68 bytes in base64, and separators.
fn line_bytes(name: &KeyName) -> usize {
    name.as_str().len() + 98
}

/// Refuses a proposal that is larger than the charter's version allows, or whose decision might not fit
/// in a leaf.
pub(crate) fn check(charter: &Charter, proposal: &Proposal) -> Result<(), Rejection> {
    let version = charter.version();
    let remedy = "shorten the reason, the attestations or the other parameters";
    let too_large = |why: String| {
        Rejection::malformed(
            "proposal",
            format!("{why}, the limit of rules version {version}; {remedy}"),
        )
    };
    proposal.check_size(&version.limits()).map_err(|error| too_large(error.to_string()))?;
    if !charter.is_v2() {
        return Ok(());
    }
    let electorate = Electorate::of_proposal(charter, proposal, Silenced::NOBODY);
    let length = FRAME_BYTES + proposal.text().len() + electorate.as_ref().map_or(0, winning_bytes);
    let max = version.limits().leaf_bytes;
    if length > max {
        return Err(too_large(format!("with its votes it takes {length} bytes, more than {max}")));
    }
    Ok(())
}

/// Returns an upper bound for the lines of all operators and of just enough observers.
fn winning_bytes(electorate: &Electorate) -> usize {
    let majority = |names: &BTreeSet<KeyName>| {
        (names.len() / 2 + 1) * names.iter().map(line_bytes).max().unwrap_or(0)
    };
    let mut voices: Vec<usize> = electorate.observers.values().map(majority).collect();
    voices.sort_unstable();
    let observers: usize = voices.into_iter().rev().take(electorate.voices_to_win() as usize).sum();
    observers + electorate.operators.iter().map(line_bytes).sum::<usize>()
}

/// Returns the approve note of a decision. It keeps every operator, and the tally stays won.
pub(crate) fn approvals(ledger: &Ledger, open: &OpenProposal) -> Votes {
    // A first start rests on the approval of every agent.
    let is_first = StartKind::of(ledger.charter(), open.proposal()) == Some(StartKind::First);
    let mut excess = if is_first { 0 } else { excess(ledger, open, 0) };
    let Some(electorate) = open.electorate(ledger) else { return open.note(VoteChoice::Approve) };
    let nobody = BTreeSet::new();
    note_within(open, VoteChoice::Approve, &mut excess, |dropped, kept| {
        !electorate.operators.contains(dropped) && electorate.tally(kept, &nobody, &nobody).is_won()
    })
}

/// Returns the approve and reject notes of a void. The tally of a rejected proposal stays lost.
pub(crate) fn void_notes(
    ledger: &Ledger,
    open: &OpenProposal,
    cause: VoidCause,
    veto: Option<&Signed<Veto>>,
) -> (Votes, Votes) {
    let mut excess = excess(ledger, open, veto.map_or(0, |veto| veto.to_bytes().len()));
    let approve = note_within(open, VoteChoice::Approve, &mut excess, |_, _| true);
    let is_lost = |rejecters: &BTreeSet<KeyName>| {
        let equivocators = ledger.history().equivocators(&open.id());
        let nobody = BTreeSet::new();
        open.electorate(ledger)
            .is_some_and(|it| it.tally(&nobody, rejecters, &equivocators).is_lost())
    };
    let reject = note_within(open, VoteChoice::Reject, &mut excess, |_, kept| {
        cause != VoidCause::Rejected || is_lost(kept)
    });
    (approve, reject)
}

/// Returns by how much a leaf with all votes and `more` bytes would exceed the preferred size.
fn excess(ledger: &Ledger, open: &OpenProposal, more: usize) -> usize {
    if !ledger.is_v2() {
        return 0;
    }
    let votes: usize = open.votes().said().iter().map(|(name, _)| line_bytes(name)).sum();
    (FRAME_BYTES + open.proposal().text().len() + votes + more).saturating_sub(PREFERRED_BYTES)
}

/// Returns the note of one verdict, less lines worth `excess` bytes as far as `may_drop` agrees.
/// `may_drop` receives the key to drop and the keys that would remain.
fn note_within(
    open: &OpenProposal,
    verdict: VoteChoice,
    excess: &mut usize,
    may_drop: impl Fn(&KeyName, &BTreeSet<KeyName>) -> bool,
) -> Votes {
    let mut note = open.note(verdict)?;
    if *excess == 0 {
        return Some(note);
    }
    let mut kept = open.voters(verdict);
    let mut candidates: Vec<KeyName> = kept.iter().cloned().collect();
    // Executors go last: a re-issued declaration counts the survivor, but no longer the fenced.
    candidates.sort_by_cached_key(|name| open.proposal().executor.contains(name));
    for name in candidates {
        kept.remove(&name);
        if *excess > 0 && may_drop(&name, &kept) {
            *excess = excess.saturating_sub(line_bytes(&name));
        } else {
            kept.insert(name);
        }
    }
    note.lines.retain(|line| kept.contains(line.name.as_str()));
    (!note.lines.is_empty()).then_some(note)
}
