//! All clocks are an hour or a year ahead for a while, and are corrected.
//!
//! Besides the guarantees, these scenes check that nothing expires early, that a gate accepts no head from the future,
//! and that decisions are executed again afterwards.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_attest::agent_statement::Answer;
use quorate_attest::charter::Charter;
use quorate_attest::leaf::Leaf;
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signed;
use quorate_attest::vote::VoteChoice;
use quorate_member::host::clock::Clock;
use quorate_node::gate::{Gate, Means};
use quorate_platform::identity::Role;
use quorate_proto::pb::v1::{self as pb, ProposalState};
use tokio::time::sleep;

use super::coordinators::Coordinators;
use crate::seed::Seed;
use crate::sim::agent::AgentMachine;
use crate::sim::audit::found;
use crate::sim::environment::EPOCH;
use crate::sim::gates::configure;
use crate::sim::genesis::{Genesis, MEMBERS, OPERATORS, host};
use crate::sim::party::Party;
use crate::sim::stage::{Phase, Stage, log_time};

const HOUR: Span = Span::from_secs(3_600);
const YEAR: Span = Span::from_secs(365 * 86_400);
/// The time for which the clocks stay wrong. Heads are signed anew within it.
const WRONG_FOR: Duration = Duration::from_secs(6);
/// The time of the reset, after the start of the scene and before its submission.
const RESET_AT: Duration = Duration::from_secs(8);
/// The interval between two looks.
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// The wall clocks step while all processes run. Operators with wrong clocks keep proposing.
pub(super) fn step(mut chance: Seed) -> Vec<String> {
    let by = [HOUR, YEAR][usize::from(chance.below(2) == 0)];
    let mut coordinators = Coordinators::new(chance.number());
    let stage = Rc::clone(&coordinators.stage);
    let mut clocks: Vec<_> =
        coordinators.machines.iter().map(|it| Arc::clone(&it.step_ms)).collect();
    let agent = AgentMachine::new(&stage, MEMBERS[0], Seed::fixed(chance.number()));
    agent.plug_in(&mut coordinators.sim, &stage);
    clocks.push(agent.ahead_ms);
    coordinators.sim.client("people", async move {
        let people = operators(&stage, &mut chance).await;
        let set = |ms| clocks.iter().for_each(|clock| clock.store(ms, Ordering::Relaxed));
        let mut waiting = people[0].draft(Kind::Halt, "service:s2", &MEMBERS[..1], &[]);
        waiting.expires = log_time().saturating_add(Span::from_secs(600));
        let is_open = people[0].open(waiting.clone()).await;
        // The agent does not learn of it, so it gets no votes.
        stage.board.borrow_mut().clear();
        set(by.get());
        let end = stage.now() + WRONG_FOR;
        while stage.now() < end {
            approve(&people, &halt(&people[1], by)).await;
            people[0].rest(500, 1_500).await;
        }
        set(0);
        let state = found(&people[0], &waiting.id()).await.map(|found| found.state());
        if !is_open || state != Some(ProposalState::Open) {
            stage.violated("progress", format_args!("a proposal with time left is {state:?}"));
        } else {
            carried_out(&people).await;
        }
        stage.enter(Phase::Over);
        Ok(())
    });
    coordinators.play(|_, _| {})
}

/// The clocks are wrong without a detectable step, as after a boot. Heads and leaves are dated ahead, one follower
/// misses them, and the operators reset the log's time.
pub(super) fn reset(mut chance: Seed) -> Vec<String> {
    let by = [HOUR, YEAR][usize::from(chance.below(2) == 0)];
    let mut genesis = Genesis::new(3, 0, None);
    let amendment = amendment(&genesis);
    genesis.successor = Some(amendment.clone());
    let mut coordinators = Coordinators::of(chance.number(), genesis);
    let stage = Rc::clone(&coordinators.stage);
    let shifts: Vec<_> = coordinators.machines.iter().map(|it| Arc::clone(&it.shift_ms)).collect();
    let agent = AgentMachine::new(&stage, MEMBERS[0], Seed::fixed(chance.number()));
    agent.plug_in(&mut coordinators.sim, &stage);
    coordinators.sim.client("people", async move {
        let people = operators(&stage, &mut chance).await;
        let set = |ms: u64| {
            agent.ahead_ms.store(ms, Ordering::Relaxed);
            shifts.iter().for_each(|shift| shift.store(ms.cast_signed(), Ordering::Relaxed));
        };
        let vetoed = halt(&people[1], Span::from_secs(600));
        end_by_veto(&people, &vetoed).await;
        let follower = |id: &u64| !stage.live.borrow()[id].handle.leads();
        let absent = stage.genesis.ids().find(follower).expect("a follower");
        let others = || stage.genesis.ids().filter(|id| *id != absent);
        others().for_each(|id| turmoil::partition(host(id), host(absent)));
        set(by.get());
        // This leaf makes the log forget the veto, which has expired by the wrong time.
        end_by_veto(&people, &halt(&people[1], by)).await;
        sleep(WRONG_FOR).await;
        set(0);
        let corrected = stage.now();
        others().for_each(|id| turmoil::repair(host(id), host(absent)));
        if gate_opens(&stage) {
            stage.violated("dead-stays-dead", "a gate opens on a head from the future");
        }
        while stage.charter().statement.epoch != amendment.statement.epoch {
            let (note, request_id) = (amendment.to_bytes(), people[0].request_id());
            let request = pb::AmendCharterRequest { note, request_id, ..Default::default() };
            drop(people[0].client.amend_charter(request).await);
            sleep(LOOK_EVERY).await;
        }
        approve(&people, &vetoed).await;
        let size = |id: u64| stage.live.borrow()[&id].handle.leaves().size();
        while !gate_opens(&stage) {
            sleep(LOOK_EVERY).await;
        }
        // A head with the wrong date was signed shortly before the correction.
        let waited = stage.now().saturating_sub(corrected);
        if waited < Duration::from_millis(amendment.statement.max_age.get()) {
            stage.violated("one-survivor", format_args!("an earlier date after only {waited:?}"));
        }
        while !gate_opens(&stage) || others().any(|id| size(id) != size(absent)) {
            sleep(LOOK_EVERY).await;
        }
        carried_out(&people).await;
        stage.enter(Phase::Over);
        Ok(())
    });
    coordinators.play(|_, _| {})
}

/// Returns the signed amendment that resets the log's time.
fn amendment(genesis: &Genesis) -> Signed<Charter> {
    let time = LogTime::new((EPOCH + RESET_AT).as_secs() * 1_000).expect("a time");
    genesis.amendment(|next| next.set_reset_time(time))
}

/// Returns the operators once the coordinators have a leader.
async fn operators(stage: &Rc<Stage>, chance: &mut Seed) -> [Party; 3] {
    while stage.phase() == Phase::Start {
        sleep(LOOK_EVERY).await;
    }
    OPERATORS.map(|label| Party::new(stage, Role::Operator, label, Seed::fixed(chance.number())))
}

/// Drafts a halt that expires `later` than usual.
fn halt(proposer: &Party, later: Span) -> Proposal {
    let mut halt = proposer.draft(Kind::Halt, "service:s1", &MEMBERS[..1], &[]);
    halt.expires = halt.expires.saturating_add(later);
    halt
}

/// Opens a proposal of the second operator, and has all of them approve it.
async fn approve(people: &[Party; 3], proposal: &Proposal) {
    if people[1].open(proposal.clone()).await {
        for person in people {
            person.vote(proposal, VoteChoice::Approve).await;
        }
    }
}

/// Opens a proposal of the second operator and vetoes it.
async fn end_by_veto(people: &[Party; 3], proposal: &Proposal) {
    while !people[1].open(proposal.clone()).await {
        sleep(LOOK_EVERY).await;
    }
    people[0].veto(proposal).await;
}

/// Proposes until a new decision has been executed.
async fn carried_out(people: &[Party; 3]) {
    let view = || people[0].stage.live.borrow()[&1].handle.leaves().view().expect("leaves");
    let from = view().size().get();
    loop {
        approve(people, &halt(&people[1], Span::ZERO)).await;
        sleep(10 * LOOK_EVERY).await;
        let view = view();
        let leaves = view.range(from..view.size().get(), usize::MAX).expect("leaves");
        let leaves = leaves.iter().map(|(_, bytes)| Leaf::parse(bytes).expect("a leaf"));
        let was_applied = |leaf: Leaf| matches!(leaf, Leaf::Outcome(it) if it.report.statement.answer == Answer::Applied);
        if leaves.skip_while(|leaf| !matches!(leaf, Leaf::Decision(_))).any(was_applied) {
            return;
        }
    }
}

/// Asks the first member's gate, on a clock that is right.
fn gate_opens(stage: &Stage) -> bool {
    let config = configure(&stage.genesis, MEMBERS[0]);
    let now = log_time();
    let gate = Gate::of(&config, Clock::new(move || now)).expect("a gate");
    // A gate blocks, which a simulated host must not do. On another thread it finds no agent.
    std::thread::spawn(move || gate.decide(Means::Ordinary).is_ok()).join().expect("a decision")
}
