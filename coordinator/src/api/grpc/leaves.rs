//! Converts leaves to messages, and finds leaves by bounded scans.

use quorate_attest::{
    id::ProposalId,
    leaf::{CharterPart, Leaf, LeafKind as Kind},
    merkle::{leaf_hash, prove_inclusion},
    number::{LeafIndex, TreeSize},
    proof::TlogProof,
    proposal::Proposal,
};
use quorate_proto::{
    error_code::ErrorCode,
    pb::v1::{self as pb, LeafKind, ProposalState},
    problem::Problem,
};
use quorate_store::LeavesView;
use tonic::Status;

use super::{Context, show};
use crate::signer::Certified;
use crate::storage::catalog::field;

/// The most leaves scanned for one answer.
pub(crate) const SCAN_MAX: u64 = 20_000;
/// Leaves and bytes read in one go.
const STEP: u64 = 512;
const STEP_BYTES: usize = 4 << 20;

pub(crate) fn kind(kind: Kind) -> LeafKind {
    match kind {
        Kind::Charter => LeafKind::Charter,
        Kind::Decision => LeafKind::Decision,
        Kind::Void => LeafKind::Void,
        Kind::Outcome => LeafKind::Outcome,
        Kind::Evidence => LeafKind::Evidence,
        Kind::Override => LeafKind::Override,
        Kind::Pause => LeafKind::Pause,
        Kind::Act => LeafKind::Act,
        Kind::Incarnation => LeafKind::Incarnation,
    }
}

/// Converts a leaf to the detail that `view` requests.
pub(crate) fn leaf(index: u64, bytes: &[u8], view: pb::View, certified: u64) -> pb::Leaf {
    parsed_leaf(index, (bytes, Leaf::parse(bytes).ok().as_ref()), view, certified)
}

/// Like [`leaf`], for a caller that has parsed the bytes. A part of a charter does not parse.
pub(super) fn parsed_leaf(
    index: u64,
    (bytes, parsed): (&[u8], Option<&Leaf>),
    view: pb::View,
    certified: u64,
) -> pb::Leaf {
    let full = matches!(view, pb::View::Full | pb::View::WithProof);
    let of_part = |CharterPart { epoch, number, count, .. }| {
        format!("charter of epoch {epoch}, part {number} of {count}")
    };
    let summary = parsed.map(summary).or_else(|| CharterPart::of(bytes).map(of_part));
    pb::Leaf {
        index,
        kind: Kind::of_entry(bytes).map_or(LeafKind::Unspecified, kind).into(),
        cluster: parsed.and_then(cluster).unwrap_or_default(),
        time: parsed.and_then(Leaf::time).map(Into::into),
        hash: leaf_hash(bytes).as_bytes().to_vec(),
        summary: summary.unwrap_or_default(),
        certified: index < certified,
        content: if full { bytes.to_vec() } else { Vec::new() },
        proof: Vec::new(),
    }
}

fn cluster(leaf: &Leaf) -> Option<String> {
    leaf.cluster().map(ToString::to_string)
}

/// Returns a one-line summary of a leaf.
pub fn summary(leaf: &Leaf) -> String {
    match leaf {
        Leaf::Charter(charter) => format!("charter of epoch {}", charter.statement.epoch),
        Leaf::Decision(decision) => {
            let proposal = &decision.proposal;
            format!("decision {}: {} {}", decision.token(), proposal.kind, proposal.target)
        }
        Leaf::Void(void) => {
            let Proposal { kind, target, .. } = &void.proposal;
            match void.cancelled() {
                Some((number, _)) if void.is_release() => {
                    format!("decision {number} ({kind} {target}) ended without its unclaimed hosts")
                }
                Some((number, cause)) => {
                    format!("decision {number} ({kind} {target}) cancelled: {cause}")
                }
                None => format!("{kind} {target} ended: {}", void.cause),
            }
        }
        Leaf::Outcome(outcome) => {
            let effect = outcome.report.statement.effect;
            format!("outcome of decision {} by {}: {effect}", outcome.number, outcome.agent)
        }
        Leaf::Evidence(_) => "evidence: two conflicting signed statements".to_owned(),
        Leaf::Override(signed) if quorate_attest::offline_start::is_permit(&signed.statement) => {
            format!("emergency permit: {}", signed.statement.reason)
        }
        Leaf::Override(signed) => {
            format!("override of {} for {}", signed.statement.rule, signed.statement.scope)
        }
        Leaf::Pause(signed) => format!("automation {}", signed.statement.automation),
        Leaf::Act(signed) => format!("{} {}", signed.statement.act, signed.statement.subject),
        Leaf::Incarnation(signed) => format!("incarnation {}", signed.statement.origin),
    }
}

/// Returns the certificate of a leaf: entry, path and the certified head.
pub(crate) fn certificate(
    view: &LeavesView,
    index: u64,
    entry: Vec<u8>,
    certified: &Certified,
) -> Result<Vec<u8>, Status> {
    let failed = |error: &dyn std::fmt::Display| Status::internal(error.to_string());
    let leaf = LeafIndex::new(index).map_err(|error| failed(&error))?;
    let size = TreeSize::new(certified.size).map_err(|error| failed(&error))?;
    let path = prove_inclusion(view, leaf, size).map_err(|error| failed(&error))?;
    let proof = TlogProof::new(entry, leaf, path, certified.head.clone());
    proof.map(|proof| proof.to_bytes()).map_err(|error| failed(&error))
}

/// Adds the certificate to a full leaf, if `certified` includes it.
pub(super) fn add_proof(
    view: &LeavesView,
    leaf: &mut pb::Leaf,
    certified: Option<&Certified>,
) -> Result<(), Status> {
    if let Some(certified) = certified.filter(|certified| leaf.index < certified.size) {
        leaf.proof = certificate(view, leaf.index, leaf.content.clone(), certified)?;
    }
    Ok(())
}

/// Returns the error for a leaf that has fewer than k cosignatures.
pub(crate) fn not_certified(context: &Context, index: u64) -> Status {
    let need = context.handle.in_force().map_or(0, |known| known.charter.threshold);
    let state = context.signer.state().borrow().clone();
    let have = state.cosigned.values().filter(|size| **size > index).count();
    let what = format!("leaf {index} is applied, and {have} of {need} coordinators cosigned it");
    Problem::new(ErrorCode::NotCertifiedYet, what)
        .with("have", have)
        .with("need", need)
        .retry_after(std::time::Duration::from_millis(100))
        .into()
}

/// Returns the size of the next read after `looked` leaves. It starts small, since matches are
/// usually near and every leaf read is hashed.
fn step(looked: u64) -> u64 {
    looked.clamp(4, STEP)
}

/// Reads leaves backwards from `before` until `look` answers, at most `max` of them.
pub(crate) fn backwards<T>(
    view: &LeavesView,
    before: u64,
    max: u64,
    mut look: impl FnMut(u64, &[u8]) -> Option<T>,
) -> Option<T> {
    let floor = before.saturating_sub(max);
    let before = before.min(view.size().get());
    let mut end = before;
    while end > floor {
        let start = end.saturating_sub(step(before - end)).max(floor);
        let leaves = whole(view, start, end)?;
        for (index, bytes) in leaves.iter().rev() {
            if let Some(found) = look(*index, bytes) {
                return Some(found);
            }
        }
        end = start;
    }
    None
}

/// Reads leaves forwards from `from` until `look` answers, at most `max` of them.
pub(crate) fn forwards<T>(
    view: &LeavesView,
    from: u64,
    max: u64,
    mut look: impl FnMut(u64, &[u8]) -> Option<T>,
) -> Option<T> {
    let end = view.size().get().min(from.saturating_add(max));
    let mut start = from;
    while start < end {
        let leaves = view.range(start..end.min(start + step(start - from)), STEP_BYTES).ok()?;
        for (index, bytes) in &leaves {
            if let Some(found) = look(*index, bytes) {
                return Some(found);
            }
            start = index + 1;
        }
        if leaves.is_empty() {
            return None;
        }
    }
    None
}

/// All leaves of a short range, however many reads it takes.
fn whole(view: &LeavesView, start: u64, end: u64) -> Option<Vec<(u64, Vec<u8>)>> {
    let mut leaves = Vec::new();
    let mut next = start;
    while next < end {
        let part = view.range(next..end, STEP_BYTES).ok()?;
        next = part.last()?.0 + 1;
        leaves.extend(part);
    }
    Some(leaves)
}

/// An ended proposal, from the leaf that ended it.
pub(crate) fn ended_proposal(index: u64, bytes: &[u8], full: bool) -> Option<pb::Proposal> {
    let (mut end_detail, mut approved) = (String::new(), None);
    let (proposal, state, token, number, notes) = match Leaf::parse(bytes).ok()? {
        // A continuation is the same proposal again.
        Leaf::Decision(decision) if decision.continues.is_none() => {
            let (token, number) = (decision.token().to_string(), decision.number.get());
            let votes = decision.votes.to_bytes();
            approved = Some(decision.approved.into());
            (decision.proposal, ProposalState::Decided, token, number, (votes, Vec::new()))
        }
        Leaf::Void(void) if void.decision().is_none() => {
            let note = |note: Option<quorate_attest::signed::Signed<_>>| {
                note.map(|note| note.to_bytes()).unwrap_or_default()
            };
            let state = void_state(void.cause);
            if void.detail != quorate_attest::id::Sentence::none() {
                end_detail = void.detail.to_string();
            }
            (void.proposal, state, String::new(), 0, (note(void.approve), note(void.reject)))
        }
        Leaf::Decision(_)
        | Leaf::Void(_)
        | Leaf::Charter(_)
        | Leaf::Outcome(_)
        | Leaf::Evidence(_)
        | Leaf::Override(_)
        | Leaf::Pause(_)
        | Leaf::Act(_)
        | Leaf::Incarnation(_) => return None,
    };
    let mut shown = show::proposal_text(&proposal, full);
    shown.state = state.into();
    shown.end_detail = end_detail;
    shown.approved = approved;
    shown.token = token;
    shown.decision_number = number;
    shown.leaf_index = Some(index);
    if full {
        (shown.approve_note, shown.reject_note) = notes;
    }
    Some(shown)
}

fn void_state(cause: quorate_attest::leaf::VoidCause) -> ProposalState {
    use quorate_attest::leaf::VoidCause;
    match cause {
        VoidCause::Rejected => ProposalState::Rejected,
        VoidCause::Vetoed => ProposalState::Vetoed,
        VoidCause::Withdrawn => ProposalState::Withdrawn,
        VoidCause::Expired => ProposalState::Expired,
        VoidCause::Superseded => ProposalState::Superseded,
        VoidCause::Epoch => ProposalState::EpochEnded,
    }
}

/// Returns the leaf that ended a proposal, looking back from the newest.
pub(crate) fn find_ended(view: &LeavesView, id: &ProposalId, full: bool) -> Option<pb::Proposal> {
    let text = id.to_string();
    backwards(view, view.size().get(), SCAN_MAX, |index, bytes| match Kind::of_entry(bytes) {
        Some(Kind::Decision | Kind::Void) => {
            ended_proposal(index, bytes, full).filter(|shown| shown.id == text)
        }
        Some(_) | None => None,
    })
}

/// Returns whether a proposal matches a list's filter.
pub(crate) fn matches(proposal: &Proposal, cluster: &str, kind: &str, target: &str) -> bool {
    let same = |filter: &str, value: &dyn std::fmt::Display| {
        filter.is_empty() || filter == value.to_string()
    };
    same(cluster, &proposal.cluster) && same(kind, &proposal.kind) && same(target, &proposal.target)
}

/// Like [`matches`], for the proposal in a leaf. It only compares lines, because a list may pass over
/// thousands of leaves.
pub(super) fn leaf_matches(leaf: &[u8], cluster: &str, kind: &str, target: &str) -> bool {
    let text = str::from_utf8(leaf).unwrap_or_default();
    let same = |key, filter: &str| filter.is_empty() || field(text, key) == Some(filter);
    same("cluster", cluster) && same("kind", kind) && same("target", target)
}
