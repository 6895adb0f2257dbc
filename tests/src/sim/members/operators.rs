//! The operators of a run with members. They start the cluster as the planner advises, now and then propose a
//! start by mistake, and isolate a member when the story says so.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use quorate_attest::id::Digest;
use quorate_attest::remediation::Kind;
use quorate_attest::start::StartKind;
use quorate_attest::vote::VoteChoice;
use quorate_proto::planner::{ClusterState, StartEvidence, StartNeed, StartPlan};

use crate::seed::Seed;
use crate::sim::advice;
use crate::sim::duty::Duty;
use crate::sim::genesis::{CLUSTER, OPERATORS};
use crate::sim::party::Party;
use crate::sim::stage::{Phase, Stage};

/// The silence after which the operators give a host up.
const LOST_AFTER: Duration = Duration::from_secs(20);

/// The way in which one member leaves the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Exit {
    /// Its host is off, and a cold start goes on without it.
    Lost,
    /// A cold start leaves it out, on its agent's signed stop.
    LeftOut,
    /// A decision closes its gate.
    Isolated,
}

/// The member that the operators are to shut out.
pub(super) type Outcast = Rc<RefCell<Option<(&'static str, Exit)>>>;

/// Works until the run is over. The story sets `errs` to ask for one mistaken start.
pub(super) async fn work(
    stage: Rc<Stage>,
    outcast: Outcast,
    errs: Rc<Cell<bool>>,
    chance: Seed,
) -> turmoil::Result {
    let mut duty = Duty::new(&stage, &OPERATORS, chance);
    let mut has_isolated = false;
    while stage.phase() < Phase::Over {
        let Some(state) = duty.look().await else { continue };
        duty.follow(&state, &state.free_slot()).await;
        let outcast = *outcast.borrow();
        if let Some((member, Exit::Isolated)) = outcast.filter(|_| !has_isolated) {
            let (target, person) = (format!("member:{member}"), &duty.people[0]);
            let proposal = person.draft(Kind::IsolateMember, &target, &[member], &["gate closed"]);
            has_isolated = person.open(proposal.clone()).await;
            for person in &duty.people {
                person.vote(&proposal, VoteChoice::Approve).await;
            }
        } else if !state.is_started() && state.declaration_in_slot().is_none() {
            Box::pin(start(&duty, &state, outcast)).await;
        } else if errs.get()
            || stage.phase() == Phase::Storm && outcast.is_none() && duty.people[0].below(6) == 0
        {
            start_by_mistake(&duty.people[0]).await;
            errs.set(false);
        }
    }
    Ok(())
}

/// Takes one step of `quorate system start`: opens the start, corrects it once the disks are read, or approves it.
async fn start(duty: &Duty, state: &ClusterState, outcast: Option<(&str, Exit)>) {
    let silent = duty.people[0].stage.down_for(LOST_AFTER);
    if outcast.is_some_and(|(member, exit)| exit == Exit::Lost && !silent.contains(member)) {
        return;
    }
    let Some(log) = advice::log(&duty.session).await else { return };
    let StartNeed::Alone(kind) = state.start_need(&log) else { return };
    let dead = outcast.map(|(member, exit)| {
        let off = StartEvidence::Given("attest:power-off".to_owned());
        let evidence = if exit == Exit::Lost { off } else { StartEvidence::Stop(None) };
        (member.parse().expect("a member"), evidence)
    });
    let person = &duty.people[0];
    let plan = match state.plan_start(&log, kind, None, Vec::from_iter(dead)) {
        Ok(plan) => plan,
        Err(why) => return person.stage.note("planner", format_args!("no start: {why:?}")),
    };
    // A lost host costs data, and a silent agent comes back. These operators wait for it.
    let is_left_out = |member: &str| outcast.is_some_and(|(it, _)| it == member);
    if plan.parts.iter().any(|it| it.exclusion.is_some() && !is_left_out(it.member.as_str())) {
        return;
    }
    let is_ready = plan.parts.iter().all(|part| part.pending.is_none());
    let params = params(&plan, kind, || Digest::of(&person.nonce()));
    let open = state.open_starts();
    let has = |text: &[_], it: &String| text.contains(&it.parse().expect("a parameter"));
    match open.iter().find(|(text, _)| params.iter().all(|it| has(&text.param, it))) {
        None if is_ready || open.is_empty() => {
            let target = format!("cluster:{CLUSTER}");
            duty.propose(Kind::DeclareDead, &target, &[plan.survivor.as_str()], &params).await;
            for (earlier, _) in &open {
                person.veto(earlier).await;
            }
        }
        Some((text, shown)) if is_ready => match shown.preflights.first() {
            Some(preflight) if preflight.passed => {
                for person in &duty.people {
                    person.vote(text, VoteChoice::Approve).await;
                }
            }
            Some(preflight) => person.stage.note("preflight", &preflight.failure),
            None => {}
        },
        Some(_) | None => {}
    }
}

/// Opens a cold start of a cluster that serves, and withdraws it. No agent may stop its member for that.
async fn start_by_mistake(person: &Party) {
    let mut params = ["start cold", "survivor n1", "accept-loss 0"].map(str::to_owned).to_vec();
    for member in ["n2", "n3"] {
        params.push(format!("fenced {member} stop:{}", Digest::of(&person.nonce())));
        params.push(format!("identity {member} -"));
    }
    let params = Vec::from_iter(params.iter().map(String::as_str));
    let start = person.draft(Kind::DeclareDead, &format!("cluster:{CLUSTER}"), &["n1"], &params);
    if person.open(start.clone()).await {
        person.rest(2_000, 5_000).await;
        person.veto(&start).await;
    }
}

fn params(plan: &StartPlan, kind: StartKind, draw: impl Fn() -> Digest) -> Vec<String> {
    let mut params = vec![
        format!("start {kind}"),
        format!("survivor {}", plan.survivor),
        format!("accept-loss {}", plan.loss),
    ];
    for part in plan.parts.iter().filter(|part| part.member != plan.survivor) {
        let key = if part.exclusion.is_some() { "dead" } else { "fenced" };
        let evidence = match &part.evidence {
            StartEvidence::Stop(None) => &StartEvidence::Stop(Some(draw())),
            given @ (StartEvidence::Stop(Some(_)) | StartEvidence::Given(_)) => given,
        };
        params.push(format!("{key} {} {evidence}", part.member));
        params.push(format!("identity {} -", part.member));
    }
    params
}
