//! Views of proposals, dry runs and votes.

use quorate_attest::proposal::Param;
use quorate_attest::remediation::Kind;
use quorate_attest::run::Run;
use quorate_proto::pb::v1::{
    ActionClass, Assessment, Budget, GetProposalResponse, ListProposalsResponse,
    OpenProposalResponse, Override, Proposal, ProposalState, Refusal, SubmitEvidenceResponse,
    SubmitVoteResponse, VetoProposalResponse,
};
use serde::Serialize;

use super::{
    act_words, at, last, lasts, listed_act, ms, progress, read_line, short, tally_lines, word,
};
use crate::output::{Paper, Tone, View, items};

fn state(paper: &Paper, raw: i32) -> String {
    let text = match ProposalState::try_from(raw) {
        Ok(ProposalState::Unspecified) => "not opened".to_owned(),
        Ok(_) | Err(_) => word!(ProposalState, raw, "PROPOSAL_STATE_"),
    };
    let tone = match ProposalState::try_from(raw) {
        Ok(ProposalState::Decided | ProposalState::Superseded) => Tone::Good,
        Ok(ProposalState::Open | ProposalState::Approved) => Tone::Warn,
        Ok(
            ProposalState::Rejected
            | ProposalState::Vetoed
            | ProposalState::Withdrawn
            | ProposalState::Expired
            | ProposalState::EpochEnded
            | ProposalState::Unspecified,
        )
        | Err(_) => Tone::Dim,
    };
    paper.tone(tone, text)
}

/// Draws what an approved proposal waits for: the reason, message, retry time and command.
pub(crate) fn waiting(paper: &mut Paper, refusals: &[Refusal]) {
    for refusal in refusals {
        let mut line = obstacle(refusal);
        if let Some(next) = ms(refusal.next_allowed.as_ref()) {
            line += &format!(" — next allowed {}", paper.time(next));
        }
        let line = paper.tone(Tone::Warn, line);
        paper.line(format_args!("  {line}"));
        if !refusal.command.is_empty() {
            paper.line(format_args!("    {}", refusal.command));
        }
    }
}

/// Describes a refusal. A normal wait is shown without an error code.
pub(crate) fn obstacle(refusal: &Refusal) -> String {
    if let Some(idle) = refusal.metadata.get(Refusal::REFRESHING) {
        return format!(
            "{}: this normally passes within seconds, once the idle agents of {} have refreshed \
             their facts",
            refusal.rule,
            idle.replace(',', ", ")
        );
    }
    match refusal.rule.as_str() {
        "veto-window" => refusal.message.clone(),
        _ => format!("{}: {}", refusal.reason, refusal.message),
    }
}

/// Returns the action, values and hosts of a `run` as its voters should read them.
fn facts_of_run(proposal: &Proposal, params: &[String]) -> Option<Vec<(&'static str, String)>> {
    let params: Vec<Param> = params.iter().map(|line| line.parse().ok()).collect::<Option<_>>()?;
    let run = Run::read(&proposal.target.parse().ok()?, &params).ok();
    let run = run.filter(|_| proposal.kind == Kind::Run.as_str())?;
    Some(run.describe(&params, proposal.executors.iter().map(|agent| last(agent))))
}

fn draw(paper: &mut Paper, proposal: &Proposal) {
    let params: Vec<String> = proposal
        .params
        .iter()
        .map(|param| format!("{} {}", param.key, param.values.join(" ")))
        .collect();
    let token = match proposal.token.as_str() {
        "" => String::new(),
        token => format!("{token} ({}/{})", proposal.cluster, proposal.decision_number),
    };
    let class = word!(ActionClass, proposal.class, "ACTION_CLASS_");
    let mut facts = vec![
        ("proposal", proposal.id.clone()),
        ("state", state(paper, proposal.state)),
        ("cause", proposal.end_detail.clone()),
        ("act", format!("{} {} in {}", proposal.kind, proposal.target, proposal.cluster)),
        ("class", class),
        ("incident", proposal.incident.clone()),
        ("reason", proposal.reason.clone()),
        ("proposer", last(&proposal.proposer).to_owned()),
        ("executors", lasts(&proposal.executors)),
        ("params", params.join("; ")),
        ("plan", proposal.plan.clone()),
        ("evidence", proposal.evidence.join(" ")),
        ("opened", at(paper, proposal.opened.as_ref())),
        ("approved", at(paper, proposal.approved.as_ref())),
        ("veto until", at(paper, proposal.veto_until.as_ref())),
        ("expires", at(paper, proposal.expires.as_ref())),
        ("token", token),
        ("leaf", proposal.leaf_index.map(|index| index.to_string()).unwrap_or_default()),
    ];
    if let Some(of_run) = facts_of_run(proposal, &params) {
        facts.retain(|(label, _)| !["act", "class", "executors", "params", "plan"].contains(label));
        let at = facts.iter().position(|(label, _)| *label == "incident").unwrap_or_default();
        facts.splice(at..at, of_run);
    }
    paper.facts_with_prose(&facts, "reason");
    if let Some(tally) = &proposal.tally {
        tally_lines(paper, tally);
    }
    if !proposal.waiting_for.is_empty() {
        paper.line("waiting for");
        waiting(paper, &proposal.waiting_for);
    }
    for preflight in &proposal.preflights {
        super::draw_preflight(paper, preflight);
    }
}

impl View for Proposal {
    fn draw(&self, paper: &mut Paper) {
        draw(paper, self);
    }
}

/// A proposal, and the overrides that lift a rule for it.
#[derive(Serialize)]
pub(crate) struct ProposalPage<'a> {
    #[serde(flatten)]
    pub answer: &'a GetProposalResponse,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub overrides: Vec<Override>,
}

impl View for ProposalPage<'_> {
    fn draw(&self, paper: &mut Paper) {
        self.answer.draw(paper);
        super::automation::draw_overrides(paper, &self.overrides);
    }
}

impl View for GetProposalResponse {
    fn draw(&self, paper: &mut Paper) {
        read_line(paper, self.read.as_ref());
        if let Some(proposal) = &self.proposal {
            draw(paper, proposal);
        }
    }
}

impl View for ListProposalsResponse {
    fn draw(&self, paper: &mut Paper) {
        read_line(paper, self.read.as_ref());
        let rows = self
            .proposals
            .iter()
            .map(|one| {
                vec![
                    short(&one.id).to_owned(),
                    state(paper, one.state),
                    one.cluster.clone(),
                    listed_act(&one.kind, act_words(&one.kind, &one.target, &one.values)),
                    one.tally.as_ref().map(progress).unwrap_or_default(),
                    at(paper, one.expires.as_ref()),
                ]
            })
            .collect();
        paper.table(&["proposal", "state", "cluster", "act", "votes", "expires"], rows);
    }

    fn items(&self) -> Option<Vec<serde_json::Value>> {
        items(&self.proposals)
    }
}

fn budget_line(paper: &Paper, budget: &Budget) -> String {
    let mut text = format!("{} {}/{}", budget.key, budget.used, budget.limit);
    if let Some(next) = ms(budget.next_allowed.as_ref()) {
        text += &format!(", next allowed {}", paper.time(next));
    }
    text
}

fn draw_assessment(
    paper: &mut Paper,
    assessment: &Assessment,
    would_be_declined: bool,
    is_run: bool,
) {
    paper.heading("Impact");
    if let Some(tally) = &assessment.tally {
        tally_lines(paper, tally);
    }
    let budgets: Vec<String> =
        assessment.budgets.iter().map(|budget| budget_line(paper, budget)).collect();
    let answering = format!("{} of {} members", assessment.answering, assessment.members);
    paper.facts(&[
        ("next token", assessment.next_token.clone()),
        ("would fence", assessment.fenced.join(" ")),
        ("answering", if is_run { String::new() } else { answering }),
        ("veto until", at(paper, assessment.veto_until.as_ref())),
        ("budgets", if is_run { String::new() } else { budgets.join("; ") }),
    ]);
    if assessment.blocks.is_empty() && would_be_declined {
        paper.toned(Tone::Warn, "● it could be decided, but its preflight fails now");
    } else if assessment.blocks.is_empty() {
        paper.toned(Tone::Good, "✔ it needs only votes");
    } else {
        paper.line("blocked by");
        waiting(paper, &assessment.blocks);
    }
}

impl View for OpenProposalResponse {
    fn draw(&self, paper: &mut Paper) {
        if self.existed {
            paper.toned(Tone::Warn, "an identical proposal is already open; it is shown here");
        }
        if let Some(proposal) = &self.proposal {
            draw(paper, proposal);
        }
        if let Some(assessment) = &self.assessment {
            let mut preflights = self.proposal.iter().flat_map(|proposal| &proposal.preflights);
            // A run that lacks ready hosts says so among its blocks.
            let is_run = self.proposal.as_ref().is_some_and(|it| it.kind == Kind::Run.as_str());
            let would_be_declined = !is_run && preflights.any(|preflight| !preflight.passed);
            draw_assessment(paper, assessment, would_be_declined, is_run);
        }
    }
}

impl View for SubmitEvidenceResponse {
    fn draw(&self, paper: &mut Paper) {
        let Self { proposal, assessment, existed, .. } = self.clone();
        OpenProposalResponse { proposal, assessment, existed, applied_index: 0 }.draw(paper);
    }
}

impl View for VetoProposalResponse {
    fn draw(&self, paper: &mut Paper) {
        if let Some(proposal) = &self.proposal {
            draw(paper, proposal);
        } else if self.held {
            paper.line("received: this coordinator will not cosign a decision against it");
        }
    }
}

impl View for SubmitVoteResponse {
    fn draw(&self, paper: &mut Paper) {
        paper.facts(&[
            ("proposal", self.proposal_id.clone()),
            ("state", state(paper, self.state)),
            ("already counted", lasts(&self.already_counted)),
        ]);
        if let Some(tally) = &self.tally {
            tally_lines(paper, tally);
        }
        if !self.waiting_for.is_empty() {
            paper.line("waiting for");
            waiting(paper, &self.waiting_for);
        }
        if let Some(decision) = &self.decision {
            paper.heading("Decision");
            decision.draw(paper);
        }
    }
}
