//! Replays others' signed statements: late, repeatedly and to any coordinator.
//!
//! A replay must have no effect beyond that of the original.

use std::rc::Rc;

use quorate_attest::agent_statement::{Answer, Effect, Report};
use quorate_attest::leaf::Leaf;
use quorate_attest::signed::Signed;
use quorate_platform::identity::Role;
use quorate_proto::client::CallError;
use quorate_proto::pb::v1 as pb;

use super::genesis::{MEMBERS, OPERATORS};
use super::party::{Party, told};
use super::stage::{Phase, Stage};
use crate::seed::Seed;

/// The name of its machine.
pub const HOST: &str = "echo";

/// A signed statement and its signer.
#[derive(Debug, Clone)]
pub enum SignedStatement {
    /// A vote.
    Vote(Vec<u8>),
    /// A veto.
    Veto(Vec<u8>),
}

/// Repeats until the run is over.
pub async fn work(stage: Rc<Stage>, mut chance: Seed) -> turmoil::Result {
    let operator = Party::new(&stage, Role::Operator, OPERATORS[2], Seed::fixed(chance.number()));
    let agent = |label| Party::new(&stage, Role::Agent, label, Seed::fixed(chance.number()));
    let agents: Vec<Party> = MEMBERS.into_iter().map(agent).collect();
    while stage.phase() < Phase::Over {
        operator.rest(300, 3_000).await;
        if stage.phase() != Phase::Storm {
            continue;
        }
        if operator.below(2) == 0 {
            repeat(&operator).await;
        } else {
            report_again(&operator, &agents).await;
        }
    }
    Ok(())
}

/// A vote or a veto, as a new request: no coordinator can tell it by its id.
async fn repeat(operator: &Party) {
    let said = operator.stage.said.borrow().clone();
    if said.is_empty() {
        return;
    }
    let request_id = operator.request_id();
    let answered = match operator.pick(&said).clone() {
        SignedStatement::Vote(note) => {
            let request = pb::SubmitVoteRequest { note, request_id, ..Default::default() };
            answer(operator.client.submit_vote(request).await)
        }
        SignedStatement::Veto(note) => {
            let request = pb::VetoProposalRequest { note, request_id, ..Default::default() };
            answer(operator.client.veto_proposal(request).await)
        }
    };
    operator.stage.note(HOST, format_args!("repeats a vote: {answered}"));
}

/// The report of an action that has ended; or another one by the same agent, who has changed its mind.
async fn report_again(chance: &Party, agents: &[Party]) {
    let mut reports = outcomes(&chance.stage);
    if reports.is_empty() {
        return;
    }
    let at = usize::try_from(chance.below(reports.len() as u64)).expect("few");
    let mut report = reports.swap_remove(at);
    let by = |agent: &&Party| *agent.signer().vkey().name() == report.statement.agent;
    let agent = agents.iter().find(by).expect("an agent of the charter");
    let is_other = chance.below(2) == 0;
    if is_other {
        report.statement.answer = Answer::Failed;
        report.statement.effect = Effect::Ineffective;
        report = agent.signer().signed(report.statement);
    }
    let request = pb::ReportRequest { note: report.to_bytes(), request_id: chance.request_id() };
    let answered = answer(agent.client.report(request).await);
    let what = if is_other { "contradicts" } else { "repeats" };
    agent.stage.note(HOST, format_args!("{what} a report of {}: {answered}", agent.label));
}

/// Returns every report in any coordinator's log.
fn outcomes(stage: &Stage) -> Vec<Signed<Report>> {
    let live = stage.live.borrow();
    let Some(view) = live.values().next().and_then(|live| live.handle.leaves().view().ok()) else {
        return Vec::new();
    };
    let leaves = view.range(0..view.size().get(), usize::MAX).unwrap_or_default();
    let report = |(_, bytes): (u64, Vec<u8>)| {
        let Ok(Leaf::Outcome(outcome)) = Leaf::parse(&bytes) else { return None };
        Some(outcome.report)
    };
    leaves.into_iter().filter_map(report).collect()
}

fn answer<T>(answered: Result<T, CallError>) -> String {
    match answered {
        Ok(_) => "ok".to_owned(),
        Err(error) => told(&error),
    }
}
