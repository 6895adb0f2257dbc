//! The checks after all faults are healed: progress, equal states and no lost write.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use quorate_attest::id::{KeyName, ProposalId};
use quorate_attest::note::Note;
use quorate_attest::remediation::Kind;
use quorate_attest::vote::{Vote, VoteChoice};
use quorate_coordinator::storage::replay::Replay;
use quorate_platform::identity::Role;
use quorate_proto::error_code::ErrorCode;
use quorate_proto::pb::v1::{self as pb, ProposalState, View};

use super::genesis::{MEMBERS, OPERATORS};
use super::party::Party;
use super::stage::{Phase, Stage, log_time};
use crate::client::reason;
use crate::history::{Act, History};
use crate::invariants::{Event, State};
use crate::seed::Seed;

/// A proposal that is still unknown after this time was refused.
const REFUSED_AFTER: Duration = Duration::from_secs(5);

/// Opens a proposal, has all voters approve it, and waits for its certificate.
pub async fn progress(stage: Rc<Stage>, chance: Seed) -> turmoil::Result {
    let auditor = Party::new(&stage, Role::Operator, OPERATORS[0], chance);
    // The agent of a dead member executes nothing.
    for executor in MEMBERS.iter().cycle() {
        let proposal = auditor.draft(Kind::Halt, "service:audit", &[executor], &[]);
        auditor.open(proposal.clone()).await;
        let opened = tokio::time::Instant::now();
        while proposal.expires > log_time() {
            for label in stage.genesis.operators() {
                let signer = &auditor.stage.genesis.signers[label];
                let note = signer.signed(Vote::on(&proposal, VoteChoice::Approve)).to_bytes();
                let request_id = auditor.request_id();
                let request = pb::SubmitVoteRequest { note, request_id, ..Default::default() };
                drop(auditor.client.submit_vote(request).await);
            }
            let found = found(&auditor, &proposal.id()).await;
            if found.is_none() && opened.elapsed() > REFUSED_AFTER {
                break;
            }
            if let Some(found) = found.filter(|found| found.state() == ProposalState::Decided) {
                let number = found.decision_number;
                certified(&auditor, number).await;
                auditor.stage.note("auditor", format_args!("decision {number} is certified"));
                auditor.stage.enter(Phase::Over);
                return Ok(());
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }
    Ok(())
}

async fn certified(auditor: &Party, number: u64) {
    let decision = pb::DecisionRef { cluster: super::genesis::CLUSTER.to_owned(), number };
    let of = Some(pb::get_certificate_request::Of::Decision(decision));
    let request = pb::GetCertificateRequest { of, ..Default::default() };
    while auditor.client.get_certificate(request.clone()).await.is_err() {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Reads a proposal, or returns `None` if the log does not know it. Byzantine coordinators are stopped by now, so a
/// failed call to one means nothing.
pub(crate) async fn found(auditor: &Party, id: &ProposalId) -> Option<pb::Proposal> {
    let request = pb::GetProposalRequest {
        id: id.to_string(),
        view: View::Full.into(),
        ..Default::default()
    };
    loop {
        match auditor.client.get_proposal(request.clone()).await {
            Ok(answer) => return answer.proposal,
            Err(error) if reason(&error) == Some(ErrorCode::UnknownProposal) => return None,
            Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
}

/// Waits until all coordinators have the same log, then compares them and looks for the acknowledged writes.
pub async fn level(stage: Rc<Stage>, chance: Seed) -> turmoil::Result {
    let auditor = Party::new(&stage, Role::Operator, OPERATORS[0], chance);
    let states = loop {
        match states(&auditor).await {
            Some(states) => break states,
            None => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    };
    auditor.stage.see(&Event::States(&states));
    for act in lost(&auditor).await {
        auditor.stage.violated("acknowledged-never-lost", format_args!("{act:?}"));
    }
    auditor.stage.enter(Phase::Audited);
    Ok(())
}

/// Returns every coordinator's state once all have applied the same entry.
async fn states(auditor: &Party) -> Option<BTreeMap<u64, State>> {
    let mut states = BTreeMap::new();
    let mut applied = BTreeSet::new();
    for id in auditor.stage.coordinators() {
        let status = auditor.client.status_of(id, true).await.ok()?;
        applied.insert(status.read?.applied_index);
        let state = State {
            size: status.log_size,
            machine: status.state_hash,
            ledger: status.ledger_hash,
            replayed: String::new(),
        };
        states.insert(id, state);
    }
    if applied.len() > 1 {
        return None;
    }
    let replayed = replayed(auditor)?;
    states.values_mut().for_each(|state| state.replayed.clone_from(&replayed));
    Some(states)
}

/// The hash that a replay of the exported log gives, once its last leaf is certified.
fn replayed(auditor: &Party) -> Option<String> {
    use quorate_attest::export::{HEADER, Root, export_leaf};
    use quorate_attest::number::LeafIndex;

    let [any, ..] = auditor.stage.coordinators()[..] else { return None };
    let live = auditor.stage.live.borrow().get(&any)?.clone();
    let certified = live.signer.certified().borrow().clone()?;
    let view = live.handle.leaves().view().ok()?;
    let size = view.size().get();
    if certified.head.checkpoint.size.get() != size {
        return None;
    }
    let mut export = format!("{HEADER}\n").into_bytes();
    for (index, leaf) in view.range(0..size, usize::MAX).ok()? {
        export.extend(export_leaf(LeafIndex::new(index).ok()?, &leaf).as_bytes());
    }
    export.extend(certified.head.to_bytes());
    let charter = &auditor.stage.genesis.charter.statement;
    let mut replay = Replay::new(Root::Pinned(charter.id()));
    let replayed =
        replay.push(&export, |_, _| {}).and_then(|()| replay.finish(log_time().to_cosign_time()));
    match replayed {
        Ok(replayed) => Some(replayed.ledger_hash.to_string()),
        Err(refused) => Some(format!("refused: {refused}")),
    }
}

/// Returns the acknowledged proposals and votes that are neither in a leaf nor in the state.
pub(crate) async fn lost(auditor: &Party) -> Vec<Act> {
    let mut lost = Vec::new();
    let acknowledged: Vec<Act> = auditor.stage.history.borrow().acknowledged().cloned().collect();
    let mut known = BTreeMap::new();
    for act in acknowledged {
        let id = match &act {
            Act::Open(id) | Act::Vote { proposal: id, .. } => *id,
            Act::Veto(_) | Act::Decide { .. } | Act::Outcome { .. } => continue,
        };
        if let Entry::Vacant(unknown) = known.entry(id) {
            let found = found(auditor, &id).await;
            // After the read, because a vote that was sent by now may be part of its answer.
            unknown.insert((found, equivocators(&auditor.stage.history.borrow(), &id)));
        }
        let (found, equivocated) = &known[&id];
        let is_there = match (found, &act) {
            (None, _) => false,
            (Some(found), Act::Vote { voter, verdict, .. }) => {
                holds(found, voter, *verdict) || equivocated.contains(voter)
            }
            (Some(_), _) => true,
        };
        if !is_there {
            lost.push(act);
        }
    }
    auditor.stage.note("auditor", format_args!("looked for {} proposals", known.len()));
    lost
}

/// Returns the voters that have sent both verdicts on a proposal: neither counts any more.
fn equivocators(history: &History, id: &ProposalId) -> BTreeSet<KeyName> {
    let mut first = BTreeMap::new();
    let mut both = BTreeSet::new();
    for act in history.asked() {
        if let Act::Vote { proposal, voter, verdict } = act
            && proposal == id
            && *first.entry(voter).or_insert(verdict) != verdict
        {
            both.insert(voter.clone());
        }
    }
    both
}

/// Whether a vote is still there. A proposal that came to nothing need not keep those on it, and a
/// decision carries those for it alone.
fn holds(found: &pb::Proposal, voter: &KeyName, verdict: VoteChoice) -> bool {
    let needs = match found.state() {
        ProposalState::Open | ProposalState::Approved => true,
        ProposalState::Decided => verdict == VoteChoice::Approve,
        ProposalState::Unspecified
        | ProposalState::Rejected
        | ProposalState::Vetoed
        | ProposalState::Withdrawn
        | ProposalState::Expired
        | ProposalState::Superseded
        | ProposalState::EpochEnded => false,
    };
    if !needs {
        return true;
    }
    let note = match verdict {
        VoteChoice::Approve => &found.approve_note,
        VoteChoice::Reject => &found.reject_note,
    };
    Note::parse(note).is_ok_and(|note| note.lines.iter().any(|line| line.name == voter.as_str()))
}
