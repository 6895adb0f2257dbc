//! Reads the final state of a run from the coordinators, the agents' journals and the targets.

use std::collections::{BTreeMap, BTreeSet};

use quorate_attest::export::Root;
use quorate_attest::head::CosignedHead;
use quorate_attest::id::{KeyName, ProposalId};
use quorate_attest::log_time::CosignTime;
use quorate_attest::merkle::leaf_hash;
use quorate_attest::note::Note;
use quorate_coordinator::storage::replay::Replay;
use quorate_proto::pb::v1::ProposalState;

use super::checker::{LoggedDecision, Replica, Truth, Violation};
use super::executions::{self, Execution};
use super::plan::Plan;
use super::record::{Call, Operation, heads};
use super::stage::Stage;
use crate::client::{Party, now};
use crate::deployment::LEADER_WITHIN;
use crate::history::{Act, Answer};
use crate::invariants::text::Leaf;
use crate::invariants::{Action, Event, Invariants, State};
use crate::log::WholeLog;
use crate::{effects, journals, wait};

/// The final state and its log.
#[derive(Debug)]
pub struct FinalState {
    /// For the checker.
    pub truth: Truth,
    log: WholeLog,
    /// The newest head of each coordinator.
    heads: Vec<Vec<u8>>,
    states: BTreeMap<u64, State>,
    executions: Vec<Execution>,
}

/// Waits until all coordinators have the same log, then reads the state. It kills the agents to read their journals.
pub async fn find(stage: &mut Stage, told: &[Operation]) -> FinalState {
    let states = level(stage).await;
    let mut replicas = BTreeMap::new();
    let mut logs = Vec::new();
    for (id, state) in &states {
        let log = WholeLog::read(&stage.deployment.reader_of(*id)).await;
        let leaves = log.leaves.iter().map(|leaf| leaf_hash(leaf)).collect();
        replicas
            .insert(*id, Replica { leaves, state: format!("{} {}", state.machine, state.ledger) });
        logs.push(log);
    }
    let heads = logs.iter().map(|log| log.head.clone()).collect();
    let log = logs.into_iter().next().expect("a coordinator");
    drop(log.verify(&stage.deployment.charter.statement));
    let decisions = decisions(&log);
    let outcomes = log.outcomes().iter().map(|outcome| outcome.number.get()).collect();
    let asker = stage.deployment.operator(&stage.deployment.operators[0]);
    let undecided = undecided(&asker, told, &decisions).await;
    let mut truth = Truth { replicas, decisions, outcomes, undecided, ..Truth::default() };
    let mut executions = Vec::new();
    for (id, agent) in &mut stage.deployment.agents {
        agent.process.kill();
        let entries = journals::entries(&agent.folder, &agent.name, &stage.deployment.cluster);
        executions.extend(entries.iter().filter_map(|entry| Execution::read(id, entry)));
    }
    for execution in &executions {
        *truth.started.entry(execution.proposal).or_default() += 1;
    }
    for effect in effects::all(&stage.deployment.root) {
        let id = effect.proposal.parse().expect("the id of a proposal");
        *truth.effects.entry(id).or_default() += 1;
    }
    FinalState { truth, log, heads, states, executions }
}

/// The states of all coordinators, once all have applied and certified the same.
async fn level(stage: &Stage) -> BTreeMap<u64, State> {
    let deployment = &stage.deployment;
    let client = deployment.operator(&deployment.operators[0]).client;
    let found = wait::until_or(LEADER_WITHIN, async || {
        let (mut states, mut places) = (BTreeMap::new(), BTreeSet::new());
        for id in deployment.coordinators.keys() {
            let status = client.status_of(*id, true).await.ok()?;
            let certified = status.head.as_ref().map_or(0, |head| head.size);
            places.insert((status.read?.applied_index, status.log_size, certified));
            let state = State {
                size: status.log_size,
                machine: status.state_hash,
                ledger: status.ledger_hash,
                replayed: String::new(),
            };
            states.insert(*id, state);
        }
        let is_level = places.len() == 1 && places.iter().all(|(_, size, head)| size == head);
        is_level.then_some(states)
    });
    let found = found.await;
    found.unwrap_or_else(|| panic!("the coordinators do not become level\n{}", deployment.logs()))
}

fn decisions(log: &WholeLog) -> Vec<LoggedDecision> {
    let found = log.decisions().into_iter().map(|(leaf, decision)| LoggedDecision {
        proposal: decision.proposal.id(),
        number: decision.number.get(),
        leaf,
        continues: decision.continues.is_some(),
        voters: names(&decision.votes.note()),
    });
    found.collect()
}

fn names(note: &Note) -> BTreeSet<KeyName> {
    note.lines.iter().filter_map(|line| line.name.parse().ok()).collect()
}

/// Reads the state of each undecided proposal that clients used.
async fn undecided(
    asker: &Party,
    told: &[Operation],
    decisions: &[LoggedDecision],
) -> BTreeMap<ProposalId, Option<BTreeSet<KeyName>>> {
    let asked = told.iter().filter_map(|operation| match (&operation.what, operation.answer) {
        (Call::Act(Act::Open(id) | Act::Vote { proposal: id, .. }), Answer::Ok) => Some(*id),
        _ => None,
    });
    let asked: BTreeSet<ProposalId> = asked.collect();
    let mut known = BTreeMap::new();
    for id in asked {
        if decisions.iter().any(|decided| decided.proposal == id) {
            continue;
        }
        if let Some(found) = asker.proposal(&id).await.expect("an answer") {
            let is_alive = [ProposalState::Open, ProposalState::Approved].contains(&found.state());
            let votes = Note::parse(&found.approve_note).map(|note| names(&note));
            known.insert(id, is_alive.then(|| votes.unwrap_or_default()));
        }
    }
    known
}

impl FinalState {
    /// Checks the log, all heads seen, the agents' actions and the states against the thirteen guarantees. These runs
    /// have no declarations, bans or member failures, so only the simulation checks *floor*, *dead-stays-dead* and
    /// *one-survivor* beyond the leaves.
    #[must_use]
    pub fn broken(&self, stage: &Stage, told: &[Operation], plan: &Plan) -> Vec<Violation> {
        let (mut invariants, mut found) = (Invariants::default(), Vec::new());
        let mut see = |event: &Event<'_>| found.extend(invariants.see(event));
        for (bytes, index) in self.log.leaves.iter().zip(0..) {
            for coordinator in self.states.keys().copied() {
                see(&Event::Applied { coordinator, index, bytes });
            }
            see(&Event::Leaf(&Leaf::read(index, bytes)));
        }
        for operation in told.iter().filter(|operation| operation.answer == Answer::Ok) {
            if let Call::Act(act) = &operation.what {
                see(&Event::Acknowledged(act));
            }
        }
        let mut signed: BTreeMap<u64, u64> = BTreeMap::new();
        for (coordinator, size, root) in self.signatures(stage, told) {
            let largest = signed.entry(coordinator).or_default();
            *largest = size.max(*largest);
            see(&Event::Signed { coordinator, size, root });
        }
        if plan.agents_know_the_time() {
            executions::tell(&self.executions, &signed, &mut see);
        }
        for effect in effects::all(&stage.deployment.root) {
            let number = effect.token.rsplit_once('.').and_then(|(_, number)| number.parse().ok());
            let action = Action {
                agent: effect.member,
                number: number.unwrap_or_default(),
                proposal: effect.proposal,
                at_ms: 0,
                signed: BTreeMap::new(),
            };
            see(&Event::Effect(&action));
        }
        let replayed = self.replayed(stage);
        let mut states = self.states.clone();
        states.values_mut().for_each(|state| state.replayed.clone_from(&replayed));
        see(&Event::States(&states));
        found.into_iter().map(|(rule, what)| Violation { rule, what }).collect()
    }

    /// Every signature under a head that clients were shown, or that was there in the end: coordinator, size, root.
    fn signatures(&self, stage: &Stage, told: &[Operation]) -> BTreeSet<(u64, u64, String)> {
        let charter = &stage.deployment.charter.statement;
        let policy = charter.head_policy().expect("a charter that judges heads");
        let mut found = BTreeSet::new();
        for note in heads(told).chain(&self.heads) {
            let head = CosignedHead::parse(note).expect("a head");
            // Whatever the time: some of these clocks were wrong.
            let head =
                head.verify(&policy, CosignTime::MAX).expect("only certified heads are shown");
            let (size, root) = (head.checkpoint().size.get(), head.checkpoint().root.to_string());
            let ids = head.cosigned().keys().filter_map(|name| charter.node_id(name));
            found.extend(ids.map(|id| (id, size, root.clone())));
        }
        found
    }

    fn replayed(&self, stage: &Stage) -> String {
        let mut replay = Replay::new(Root::Pinned(stage.deployment.charter.statement.id()));
        let replayed = replay
            .push(&self.log.export(), |_, _| {})
            .and_then(|()| replay.finish(now().to_cosign_time()));
        match replayed {
            Ok(replayed) => replayed.ledger_hash.to_string(),
            Err(refused) => format!("refused: {refused}"),
        }
    }
}
