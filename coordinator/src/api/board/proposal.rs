//! The page of one proposal, and the account of a decision that it shares with the log's page.

use askama::{Template, filters::HtmlSafe};
use axum::extract::{Path, State};
use quorate_attest::{leaf::Leaf, shell};
use quorate_proto::names::{last, short};
use quorate_proto::{pb::v1 as pb, wkt::Timestamp};

use super::{
    Board,
    cards::{self, DecisionRow, ProposalCard},
    error::{Page, PageError, render},
    frame::Frame,
    timeline::Timeline,
    widgets::{Command, Facts, lasts, word},
};

#[derive(Template)]
#[template(path = "proposal.html")]
struct ProposalPage {
    frame: Frame,
    card: ProposalCard,
    facts: Facts,
    evidence: Option<Command>,
    decision: Option<DecisionAccount>,
    timeline: Timeline,
}

pub(super) async fn one(State(board): State<Board>, Path(id): Path<String>) -> Page {
    let frame = Frame::read(&board, format!("Proposal {}", short(&id))).await?;
    let proposal = read(&board, &id).await?;
    let (mut timeline, mut decision) = (Timeline::default(), None);
    if proposal.decision_number == 0 {
        timeline.proposal(&proposal, ended(&board, &proposal).await?, &frame);
    } else {
        let found = read_decision(&board, &proposal.cluster, proposal.decision_number).await?;
        decision = Some(DecisionAccount::new(found, &frame));
    }
    let params = proposal.params.iter().map(|it| format!("{} {}", it.key, it.values.join(" ")));
    let facts = Facts::default()
        .text("Id", proposal.id.as_str())
        .text("Class", word(proposal.class().as_str_name()))
        .text("Executors", lasts(&proposal.executors))
        .text("Parameters", params.collect::<Vec<_>>().join("\n"))
        .text("Evidence", proposal.evidence.join("\n"))
        .text("Plan", proposal.plan.as_str())
        .text("Charter epoch", proposal.epoch.to_string());
    // Coordinators store the evidence of bans only.
    let is_stored = proposal.kind == "ban-peer" && !proposal.evidence.is_empty();
    let name = format!("{}/{}", proposal.cluster, proposal.decision_number);
    let evidence = (is_stored && decision.is_some()).then(|| {
        Command::new(
            "Read the evidence",
            shell::quorate("decision show").argument(name).flag("--evidence"),
        )
    });
    let card = ProposalCard::new(proposal, &frame, &board.options);
    render(&ProposalPage { frame, card, facts, evidence, decision, timeline })
}

/// Reads a proposal by its id, with or without `sha256:`.
pub(super) async fn read(board: &Board, id: &str) -> Result<pb::Proposal, PageError> {
    let id = format!("sha256:{}", id.trim_start_matches("sha256:"));
    // Only the full view has the preflights, on which the cost rests.
    let request = pb::GetProposalRequest { id, view: pb::View::Full.into(), ..Default::default() };
    Ok(board.source.get_proposal(request).await?.proposal.unwrap_or_default())
}

/// Returns the time of the leaf that ended a proposal.
pub(super) async fn ended(
    board: &Board,
    proposal: &pb::Proposal,
) -> Result<Option<Timestamp>, PageError> {
    let Some(index) = proposal.leaf_index else { return Ok(None) };
    let request = pb::GetLeafRequest { index, ..Default::default() };
    Ok(board.source.get_leaf(request).await?.leaf.and_then(|leaf| leaf.time))
}

pub(super) async fn read_decision(
    board: &Board,
    cluster: &str,
    number: u64,
) -> Result<pb::Decision, PageError> {
    let decision = Some(pb::DecisionRef { cluster: cluster.to_owned(), number });
    let request = pb::GetDecisionRequest { decision, ..Default::default() };
    Ok(board.source.get_decision(request).await?.decision.unwrap_or_default())
}

/// A decision with its votes, executors and timeline.
#[derive(Template)]
#[template(path = "parts/account.html")]
pub(super) struct DecisionAccount {
    row: DecisionRow,
    facts: Facts,
    votes: Vec<Vote>,
    timeline: Timeline,
    acknowledge: Option<Command>,
}

impl HtmlSafe for DecisionAccount {}

struct Vote {
    name: String,
    key_id: String,
}

impl DecisionAccount {
    pub(super) fn new(decision: pb::Decision, frame: &Frame) -> Self {
        let (mut votes, mut reason) = (Vec::new(), String::new());
        if let Ok(Leaf::Decision(signed)) = Leaf::parse(&decision.leaf) {
            reason = signed.proposal.reason.to_text();
            votes.extend(signed.votes.lines.into_iter().map(|line| Vote {
                name: last(&line.name).to_owned(),
                key_id: line.key_id.to_string(),
            }));
        }
        let facts = Facts::default()
            .text("Reason", reason)
            .text("Executors", cards::executions(&decision).join("\n"))
            .text("Refused by", lasts(&decision.refused_by))
            .time("May start from", decision.not_before, frame.now_ms)
            .time("May start until", decision.expires, frame.now_ms);
        let mut timeline = Timeline::default();
        timeline.decision(&decision, frame);
        let acknowledge = cards::acknowledge(&decision);
        Self { row: DecisionRow::new(decision, frame), facts, votes, timeline, acknowledge }
    }
}
