use quorate_attest::agent_statement::Effect;
use quorate_attest::charter::Version;
use quorate_attest::key::NoteSigner;
use quorate_attest::reading::Reading;
use quorate_world::{CLUSTER, World, agent_secret, note_signer};

use super::*;

const MEMBERS: [&str; 4] = ["n1", "n2", "n3", "n4"];

fn world() -> World {
    let mut world = World::new();
    world.amend_to(Version::V3);
    world
}

fn agent(member: &str) -> KeyName {
    note_signer("agent", member).vkey().name().clone()
}

fn past(world: &World) -> Past {
    let (cluster, history) = (CLUSTER.parse().unwrap(), world.history.clone());
    Past { cluster, history, declared: LeafIndex::MIN, failed: BTreeSet::new() }
}

/// Returns held members whose disks were read at `positions`. The agents of any further ones are silent.
fn survey(world: &World, positions: &[u64]) -> Survey {
    let mut survey = Survey {
        status: ClusterStatus::default(),
        facts: Vec::new(),
        readings: ClusterReadings::new(MEMBERS.map(|it| it.parse().unwrap()), world.now),
        open: Vec::new(),
    };
    for (at, member) in MEMBERS.into_iter().enumerate() {
        let state = if at < positions.len() { AgentState::Live } else { AgentState::Silent };
        survey.status.members.push(MemberStatus {
            member: member.to_owned(),
            agent: agent(member).to_string(),
            agent_state: state.into(),
            ..Default::default()
        });
    }
    for (member, position) in MEMBERS.into_iter().zip(positions) {
        survey.facts.push(Fact {
            agent: agent(member).to_string(),
            key: STOPPED_FACT.to_owned(),
            values: vec![member.to_owned(), Digest::of(member.as_bytes()).to_string()],
            ..Default::default()
        });
        let mut reading = Reading::at(Some(*position));
        (reading.participating, reading.serving) = (Some(false), Some(false));
        let names = (world.origin(), CLUSTER.parse().unwrap(), agent(member));
        let mut note = ReadingNote::new(names, world.now, reading);
        note.source = Source::Disk;
        survey.readings.insert(&member.parse().unwrap(), note);
    }
    survey
}

fn cold(world: &World, positions: &[u64], choices: &Choices) -> Result<Plan, Failure> {
    survey(world, positions).plan(&past(world), StartKind::Cold, choices)
}

/// Returns each member's part, and the loss.
fn outline(plan: &Plan) -> String {
    let parts = Vec::from_iter(plan.members.iter().map(|it| it.part));
    format!("{}; {}", parts.join(" "), plan.loss)
}

/// Puts `plan` into the log, which must accept it.
fn decide(world: &mut World, plan: &Plan) -> LeafIndex {
    let params = Vec::from_iter(plan.params().unwrap().iter().map(ToString::to_string));
    let params = Vec::from_iter(params.iter().map(String::as_str));
    world.declare_as(&[plan.survivor.as_str()], &params)
}

#[test]
fn the_first_of_the_newest_disks_starts_alone_and_nothing_is_lost() {
    let mut world = world();
    let plan = cold(&world, &[7, 9, 9, 8], &Choices::default()).unwrap();
    assert_eq!(outline(&plan), "joins starts-alone joins joins; 0");
    assert!(plan.is_lossless() && plan.pending.is_empty());
    decide(&mut world, &plan);
    let start = world.history.newest_start(&CLUSTER.parse().unwrap()).unwrap();
    assert_eq!((start.kind, start.returning.len()), (StartKind::Cold, 3));
}

#[test]
fn a_plan_is_pending_until_every_member_has_a_signed_stop() {
    let world = world();
    let mut survey = survey(&world, &[7; 4]);
    survey.facts.truncate(3);
    let plan = survey.plan(&past(&world), StartKind::Cold, &Choices::default()).unwrap();
    assert_eq!(plan.pending, ["n4 (stopping)"]);
}

#[test]
fn a_member_that_is_ahead_of_the_named_one_stays_out_and_counts_as_loss() {
    let choices = Choices { member: "n1".parse().ok(), dead: Vec::new() };
    let plan = cold(&world(), &[7, 9, 7, 6], &choices).unwrap();
    assert_eq!(outline(&plan), "starts-alone stays-out joins joins; 2");
    assert_eq!(plan.members[1].why.as_deref(), Some("it is ahead of n1 by 2"));
    assert!(!plan.is_lossless());
}

#[test]
fn a_survivor_that_has_failed_is_passed_over() {
    let world = world();
    let past = Past { failed: [agent("n2").to_string()].into(), ..past(&world) };
    let plan = survey(&world, &[7, 9, 8, 7]).plan(&past, StartKind::Cold, &Choices::default());
    assert_eq!(outline(&plan.unwrap()), "joins stays-out starts-alone joins; 1");
}

#[test]
fn a_silent_member_needs_the_attestation_that_the_refusal_prints() {
    let (world, dead) = (world(), "n4=attest:powered-off");
    let help = cold(&world, &[7; 3], &Choices::default()).unwrap_err().help.clone().unwrap();
    assert!(help.ends_with(&format!("quorate system start --dead {dead}")), "{help}");
    let choices = Choices { member: None, dead: vec![dead.to_owned()] };
    let plan = cold(&world, &[7; 3], &choices).unwrap();
    assert_eq!(outline(&plan), "starts-alone joins joins stays-out; unknown");
    let first = survey(&world, &[0; 3]).plan(&past(&world), StartKind::First, &choices);
    assert!(first.unwrap_err().message.contains("that it holds no data"));
}

#[test]
fn data_that_a_declaration_gave_up_neither_starts_nor_joins() {
    let mut world = world();
    world.declare_dead("n1");
    world.finish("n1", Effect::Effective);
    let plan = cold(&world, &[5, 9, 5, 5], &Choices::default()).unwrap();
    assert_eq!(plan.survivor.as_str(), "n1");
    for other in &plan.members[1..] {
        assert_eq!(other.why.as_deref(), Some("a decision has parted it from n1"));
    }
}

#[test]
fn empty_disks_get_a_first_start_only_in_a_cluster_that_has_never_run() {
    let mut world = world();
    let first = |world: &World| {
        survey(world, &[0; 4]).plan(&past(world), StartKind::First, &Choices::default())
    };
    let plan = first(&world).unwrap();
    assert_eq!(outline(&plan), "starts-alone joins joins joins; 0");
    decide(&mut world, &plan);
    world.finish("n1", Effect::Effective);
    for refused in [first(&world), cold(&world, &[0; 4], &Choices::default())] {
        assert!(refused.unwrap_err().message.contains("no second first start"));
    }
}

#[test]
fn a_host_that_replaced_another_after_the_start_is_not_awaited() {
    let mut world = world();
    let plan = cold(&world, &[7; 4], &Choices::default()).unwrap();
    let declared = decide(&mut world, &plan);
    world.finish("n1", Effect::Effective);
    let mut next = world.next_charter();
    next.agent[2].key = NoteSigner::new(agent("n3"), agent_secret("new host")).vkey().clone();
    world.enact(next, &["ana", "ben"].map(|id| note_signer("operator", id)));
    let past = Past { declared, ..past(&world) };
    assert_eq!(survey(&world, &[7; 4]).joining(&past), ["n2", "n4"]);
}
