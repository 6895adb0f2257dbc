//! Well-formed requests of one agent about the first cluster, one for each method that agents write with.

use prost::Message as _;
use quorate_attest::agent_statement::{Answer, Claim, Effect, Observe, Report};
use quorate_attest::id::{Digest, JournalInstance, Nonce};
use quorate_attest::log_time::LogTime;
use quorate_attest::number::{DecisionNumber, FencingToken, Sequence};
use quorate_attest::offline_start::StartRequest;
use quorate_attest::position::Position;
use quorate_attest::preflight::{Preflight, Purpose};
use quorate_attest::proposal::Proposal;
use quorate_attest::reading::{Reading, ReadingNote};
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signed;
use quorate_attest::text::Statement as _;
use quorate_attest::vote::VoteChoice;
use quorate_proto::pb::v1 as pb;
use quorate_proto::record::{Format, Record};
use quorate_tests::client::{Draft, Party, now, vote_note};
use quorate_tests::statements;

use crate::bad_input::site::Site;

pub(crate) struct RequestInputs<'a> {
    pub(crate) site: &'a Site,
    pub(crate) agent: Party,
    /// An open proposal of the first cluster.
    pub(crate) open: &'a Proposal,
}

pub(crate) fn observe(RequestInputs { agent, open, .. }: &RequestInputs<'_>) -> Vec<u8> {
    let observe = Observe {
        origin: open.origin.clone(),
        epoch: open.epoch,
        cluster: open.cluster.clone(),
        agent: agent.name.clone(),
        sequence: Sequence::new(now().get()).expect("a sequence"),
        observed: now(),
        fact: vec!["member n2 up".parse().expect("a fact")],
    };
    pb::ObserveRequest { note: agent.signer().signed(observe).to_bytes() }.encode_to_vec()
}

pub(crate) fn claim(RequestInputs { agent, open, .. }: &RequestInputs<'_>) -> Vec<u8> {
    let claim = Claim {
        origin: open.origin.clone(),
        epoch: open.epoch,
        cluster: open.cluster.clone(),
        number: DecisionNumber::MIN,
        agent: agent.name.clone(),
        instance: JournalInstance::from_bytes([1; 16]),
        sequence: Sequence::new(1).expect("a sequence"),
        nonce: Nonce::from_bytes([2; 16]),
    };
    let note = agent.signer().signed(claim).to_bytes();
    pb::ClaimRequest { note, ..Default::default() }.encode_to_vec()
}

pub(crate) fn report(RequestInputs { agent, open, .. }: &RequestInputs<'_>) -> Vec<u8> {
    let time = now();
    let report = Report {
        origin: open.origin.clone(),
        epoch: open.epoch,
        cluster: open.cluster.clone(),
        number: DecisionNumber::MIN,
        proposal: open.id(),
        agent: agent.name.clone(),
        answer: Answer::Applied,
        effect: Effect::Effective,
        witness: Digest::of(b"before"),
        evidence: Vec::new(),
        started: Some(time),
        finished: time,
    };
    let note = agent.signer().signed(report).to_bytes();
    pb::ReportRequest { note, ..Default::default() }.encode_to_vec()
}

pub(crate) fn record(RequestInputs { agent, open, .. }: &RequestInputs<'_>) -> Vec<u8> {
    let (time, witness) = (now(), "quorate-witness/v1\npid absent\n".to_owned());
    let record = Record {
        format: Format,
        cluster: open.cluster.clone(),
        token: FencingToken { incarnation: open.origin.incarnation, number: DecisionNumber::MIN },
        kind: open.kind,
        target: open.target.clone(),
        proposal: open.id(),
        incident: open.incident.clone(),
        rung: None,
        agent: agent.name.clone(),
        executors: vec![agent.name.clone()],
        voters: Vec::new(),
        certificate: "nothing was decided\n".to_owned(),
        witness_before: witness.clone(),
        witness_after: Some(witness),
        answer: Answer::Applied,
        effect: Effect::Effective,
        decided: time,
        started: Some(time),
        finished: time,
        rto: None,
        notes: Vec::new(),
    };
    pb::PutRecordRequest { record: record.to_bytes().expect("a record") }.encode_to_vec()
}

pub(crate) fn evidence(RequestInputs { open, .. }: &RequestInputs<'_>) -> Vec<u8> {
    let request = pb::SubmitEvidenceRequest {
        cluster: open.cluster.to_string(),
        target: "peer:192.0.2.9".to_owned(),
        evidence: b"an accusation".to_vec(),
        ..Default::default()
    };
    request.encode_to_vec()
}

pub(crate) fn check_in(RequestInputs { agent, open, .. }: &RequestInputs<'_>) -> Vec<u8> {
    let position = Position {
        origin: open.origin.clone(),
        cluster: open.cluster.clone(),
        agent: agent.name.clone(),
        observed: now(),
        position: 7,
    };
    let position = agent.signer().signed(position).to_bytes();
    let check_in = Some(pb::CheckInRequest { position, ..Default::default() });
    let names = (open.origin.clone(), open.cluster.clone(), agent.name.clone());
    let note = ReadingNote::new(names, now(), Reading::at(Some(7)));
    let reading = agent.signer().signed(note).to_bytes();
    pb::StreamCheckInsRequest { check_in, reading, ..Default::default() }.encode_to_vec()
}

pub(crate) fn inspection(_: &RequestInputs<'_>) -> Vec<u8> {
    pb::SubmitInspectionRequest::default().encode_to_vec()
}

pub(crate) fn preflight(RequestInputs { agent, open, .. }: &RequestInputs<'_>) -> Vec<u8> {
    let preflight = Preflight::of(open, agent.name.clone(), Purpose::DryRun, now());
    let preflight = agent.signer().signed(preflight).to_bytes();
    pb::SubmitPreflightRequest { preflight }.encode_to_vec()
}

pub(crate) fn proposal(RequestInputs { site, agent, open }: &RequestInputs<'_>) -> Vec<u8> {
    let executors = [site.agent_name("n2")];
    let draft = Draft { kind: Kind::Restart, target: "member:n2", executors: &executors };
    let text = agent.draft(site.charter(), &open.cluster, &draft).text().into_bytes();
    pb::OpenProposalRequest { text, ..Default::default() }.encode_to_vec()
}

/// Carries an operator's valid vote, so that only the caller can be the reason for a refusal.
pub(crate) fn vote(RequestInputs { site, open, .. }: &RequestInputs<'_>) -> Vec<u8> {
    let note = vote_note(&site.operators[0], open, VoteChoice::Approve).to_bytes();
    pb::SubmitVoteRequest { note, ..Default::default() }.encode_to_vec()
}

/// Carries an operator's valid veto.
pub(crate) fn veto(RequestInputs { site, open, .. }: &RequestInputs<'_>) -> Vec<u8> {
    let note = statements::veto(site.operators[1].signer(), open, "planned maintenance").to_bytes();
    pb::VetoProposalRequest { note, ..Default::default() }.encode_to_vec()
}

/// Carries two operators' emergency permit.
pub(crate) fn permit(RequestInputs { site, open, .. }: &RequestInputs<'_>) -> Vec<u8> {
    let request = StartRequest {
        origin: open.origin.clone(),
        epoch: open.epoch,
        cluster: open.cluster.clone(),
        member: "n1".parse().expect("a member"),
        decision: None,
        time: LogTime::MIN,
        ended: Vec::new(),
        nonce: Nonce::from_bytes([3; 16]),
    };
    let permit = request.permit();
    let lines = site.operators[..2].iter().map(|party| party.signer().sign(&permit)).collect();
    let note = Signed::new(permit, lines).to_bytes();
    pb::SubmitOverrideRequest { note, ..Default::default() }.encode_to_vec()
}
