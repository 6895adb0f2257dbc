//! *budget*, as every agent computes it: which attempt is due follows from the pinned playbook and
//! the verified log, and an observer approves that one and nothing beside it.

use quorate_attest::agent_statement::Effect;
use quorate_attest::history::{AttemptEnd, History};
use quorate_attest::id::{ClusterId, KeyName, MemberId, Word};
use quorate_attest::ladder::{OnFailure, Rung};
use quorate_attest::leaf::Leaf;
use quorate_attest::log_time::Span;
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signatures;
use quorate_member::probe::Reading;
use quorate_member::probe::detect::{Agreement, Liveness, PeerFact, Settings, Suspicion};
use quorate_node::playbook::{Due, Lookup, Playbook, Registry};
use quorate_node::voter::vote::{Abstains, Ballot, VoteContext};

use crate::common::world::{CLUSTER, World};
use crate::common::{name, time};

const SHIPPED: &str = include_str!("../../../deploy/playbooks/s35-node-crash.toml");
const FRESHNESS: Span = Span::from_secs(15);

fn playbook() -> Playbook {
    Playbook::parse(SHIPPED).expect("it ships")
}

fn place() -> (ClusterId, Word) {
    (CLUSTER.parse().expect("a name"), "member:n4".parse().expect("a word"))
}

fn due<'p>(playbook: &'p Playbook, world: &World) -> Due<'p> {
    let (cluster, target) = place();
    playbook.due(&world.history, (&cluster, &target), world.now).1
}

/// What an agent opens for this rung.
fn asked(world: &mut World, rung: &Rung, incident: &str) -> Proposal {
    let lines: Vec<String> = playbook().place_of(rung).iter().map(ToString::to_string).collect();
    let lines: Vec<&str> = lines.iter().map(String::as_str).collect();
    let mut proposal = world.proposal(Kind::Restart, "member:n4", &["n4"], &lines);
    proposal.proposer = name("n2");
    proposal.incident = incident.parse().expect("a label");
    proposal
}

/// Decides an attempt, and its executor reports that it changed nothing.
fn fail(world: &mut World, rung: &Rung, incident: &str) {
    let proposal = asked(world, rung, incident);
    world.decide(&proposal, None);
    world.advance(Span::from_secs(3));
    world.finish("n4", Effect::Ineffective);
}

#[test]
fn a_restart_is_tried_three_times_thirty_seconds_apart_and_then_escalated() {
    let playbook = playbook();
    let mut world = World::following(&[&playbook]);
    for attempt in 1..=3 {
        let Due::Attempt { step, rung } = due(&playbook, &world) else {
            panic!("attempt {attempt} is due: {:?}", due(&playbook, &world));
        };
        assert_eq!((step.kind, rung.step, rung.attempt), (Kind::Restart, 1, attempt));
        let then = if attempt < 3 { OnFailure::Retry } else { OnFailure::Escalate };
        assert_eq!(rung.on_failure, then);
        fail(&mut world, &rung, "s35-n4-1");
        if attempt < 3 {
            let until = world.now.saturating_add(Span::from_secs(30));
            assert_eq!(due(&playbook, &world), Due::Wait { until });
            world.advance(Span::from_secs(29));
            assert_eq!(due(&playbook, &world), Due::Wait { until });
            world.advance(Span::from_secs(1));
        }
    }
    world.advance(Span::from_secs(1_000_000));
    assert_eq!(due(&playbook, &world), Due::People);
    let (_, _, incident) = world.history.incidents().next().expect("one incident");
    assert!(incident.escalated.is_some());
    assert!(matches!(incident.last.ended, Some((_, AttemptEnd::Ineffective))));
    // Whoever restarts and reads the log again knows the same.
    let first = Leaf::parse(&world.leaves[0]).expect("a leaf");
    let (mut again, _) = History::found(&first, Signatures::Verify).expect("a charter");
    for leaf in &world.leaves[1..] {
        again.append_bytes(leaf, Signatures::Verify).expect("a leaf");
    }
    let (cluster, target) = place();
    assert_eq!(playbook.due(&again, (&cluster, &target), world.now).1, Due::People);
}

#[test]
fn a_running_attempt_is_waited_for() {
    let playbook = playbook();
    let mut world = World::following(&[&playbook]);
    let Due::Attempt { rung, .. } = due(&playbook, &world) else { panic!("the first is due") };
    let proposal = asked(&mut world, &rung, "s35-n4-1");
    world.decide(&proposal, None);
    world.advance(Span::from_secs(1_000));
    assert_eq!(due(&playbook, &world), Due::Running);
}

/// What observer n1 votes, when it and `others` see n4 down.
fn vote(
    world: &World,
    shelf: &Registry,
    others: &[&str],
    proposal: &Proposal,
) -> Result<Ballot, Abstains> {
    let mut liveness = Liveness::new(Settings { failures: 3, freshness: FRESHNESS });
    let member: MemberId = "n4".parse().expect("a member");
    for _ in 0..3 {
        liveness.observe(&member, Reading::Down, world.now);
    }
    let mut agreement = Agreement::default();
    for other in others {
        let (agent, member) = (name(other), member.clone());
        agreement.take(PeerFact { agent, member, reading: Reading::Down, observed: world.now });
    }
    let (cluster, _) = place();
    let own: KeyName = name("n1");
    let bench = VoteContext {
        history: &world.history,
        name: &own,
        cluster: &cluster,
        liveness: &liveness,
        agreement: &agreement,
        freshness: FRESHNESS,
        shelf,
        now: world.now,
    };
    bench.judge(proposal)
}

#[test]
fn an_observer_approves_the_attempt_that_is_due_and_nothing_beside_it() {
    let playbook = playbook();
    let mut world = World::following(&[&playbook]);
    let shelf = Registry::new(vec![playbook.clone()]);
    let Due::Attempt { rung, .. } = due(&playbook, &world) else { panic!("the first is due") };
    let good = asked(&mut world, &rung, "s35-n4-1");
    assert_eq!(vote(&world, &shelf, &["n2"], &good), Ok(Ballot::Approve));
    let not_due = |answer: Result<Ballot, Abstains>, why: &str| {
        assert!(matches!(answer, Err(Abstains::NotDue { .. })), "{why}: {answer:?}");
    };
    not_due(vote(&world, &shelf, &[], &good), "nobody else sees it, the playbook wants two");
    not_due(vote(&world, &Registry::default(), &["n2"], &good), "this agent has no such file");
    for (why, wrong) in [
        ("another attempt", Rung { attempt: 2, ..rung.clone() }),
        ("more attempts", Rung { attempts: 10, ..rung.clone() }),
        ("no pause", Rung { pause: Span::ZERO, ..rung.clone() }),
        (
            "another severity",
            Rung { severity: quorate_attest::ladder::Severity::P4, ..rung.clone() },
        ),
    ] {
        let proposal = asked(&mut world, &wrong, "s35-n4-1");
        not_due(vote(&world, &shelf, &["n2"], &proposal), why);
    }
    // Automation has no restart beside the playbook; a person may.
    let mut beside = world.proposal(Kind::Restart, "member:n4", &["n4"], &[]);
    assert_eq!(vote(&world, &shelf, &["n2"], &beside), Ok(Ballot::Approve), "ana's");
    beside.proposer = name("n2");
    not_due(vote(&world, &shelf, &["n2"], &beside), "an agent's, outside the playbook");

    fail(&mut world, &rung, "s35-n4-1");
    world.advance(Span::from_secs(30));
    let Due::Attempt { rung: second, .. } = due(&playbook, &world) else { panic!("the second") };
    let renamed = asked(&mut world, &second, "s35-n4-2");
    not_due(vote(&world, &shelf, &["n2"], &renamed), "the incident has its name");
    let next = asked(&mut world, &second, "s35-n4-1");
    assert_eq!(vote(&world, &shelf, &["n2"], &next), Ok(Ballot::Approve));
}

fn suspicion() -> Suspicion {
    let member = "n4".parse().expect("a member");
    Suspicion { member, reading: Reading::Down, since: time(0), failures: 3 }
}

fn looked_up<'s>(shelf: &'s Registry, world: &World) -> Lookup<'s> {
    let cluster: ClusterId = CLUSTER.parse().expect("a name");
    shelf.for_member(world.history.charter(), &cluster, &suspicion())
}

#[test]
fn an_unpinned_playbook_is_ignored() {
    let shelf = Registry::new(vec![playbook()]);
    assert!(matches!(looked_up(&shelf, &World::new()), Lookup::Unanswered));
}

#[test]
fn a_missing_pinned_playbook_blocks_agents_proposals_but_not_operators() {
    let pinned = playbook();
    let mut world = World::following(&[&pinned]);
    let empty = Registry::default();
    assert!(matches!(looked_up(&empty, &world), Lookup::Unknown(id) if id == pinned.id));
    let mut plain = world.proposal(Kind::Restart, "member:n4", &["n4"], &[]);
    assert_eq!(vote(&world, &empty, &["n2"], &plain), Ok(Ballot::Approve), "ana's");
    plain.proposer = name("n2");
    let answer = vote(&world, &empty, &["n2"], &plain);
    assert!(matches!(answer, Err(Abstains::NotDue { .. })), "an agent's: {answer:?}");
}

#[test]
fn an_automatic_playbook_takes_precedence_over_a_manual_one() {
    let text = include_str!("../../../deploy/playbooks/s35-node-crash.toml");
    let people =
        text.replace("\"s35\"", "\"s13\"").replace("automatic = true", "automatic = false");
    let (people, own) = (Playbook::parse(&people).expect("it reads"), playbook());
    let both = Registry::new(vec![people.clone(), own.clone()]);
    let answer = |world: &World| match looked_up(&both, world) {
        Lookup::Answered(answer) => Some(answer.playbook.id.to_string()),
        Lookup::Unanswered | Lookup::Unknown(_) => None,
    };
    assert_eq!(answer(&World::following(&[&people, &own])).as_deref(), Some("s35"));
    assert_eq!(answer(&World::following(&[&people])).as_deref(), Some("s13"), "nothing beside it");
}

#[test]
fn an_observer_approves_an_operators_step_only_in_turn_and_as_pinned() {
    let text = include_str!("../../../deploy/playbooks/s35-node-crash.toml");
    let text = text.replace("automatic = true", "automatic = false\nneeds = [\"ticket\"]");
    let playbook = Playbook::parse(&text).expect("it reads");
    let mut world = World::following(&[&playbook]);
    let shelf = Registry::new(vec![playbook.clone()]);
    let rung = playbook.open_for_person(0, None).expect("the first step");
    let mut ask = |rung: &Rung, more: &[&str]| {
        let said = playbook.place_of(rung);
        let lines: Vec<String> = said.iter().map(ToString::to_string).collect();
        let lines: Vec<&str> =
            lines.iter().map(String::as_str).chain(more.iter().copied()).collect();
        let mut proposal = world.proposal(Kind::Restart, "member:n4", &["n4"], &lines);
        proposal.incident = "s35-1".parse().expect("a label");
        proposal
    };
    let good = ask(&rung, &["ticket 7"]);
    let unsaid = ask(&rung, &[]);
    let later = ask(&Rung { attempt: 2, ..rung.clone() }, &["ticket 7"]);
    let milder = Rung { severity: quorate_attest::ladder::Severity::P4, ..rung.clone() };
    let milder = ask(&milder, &["ticket 7"]);
    let mut nobody = good.clone();
    nobody.param.retain(|param| param.key.as_str() != "people");
    nobody.param.push("people 1 somebody-else".parse().expect("a parameter"));
    assert!(world.history.charter().agent(&good.proposer).is_none(), "a person opens it");
    assert_eq!(vote(&world, &shelf, &["n2"], &good), Ok(Ballot::Approve));
    for (why, wrong) in
        [("unsaid", unsaid), ("later", later), ("milder", milder), ("other people", nobody)]
    {
        let answer = vote(&world, &shelf, &["n2"], &wrong);
        assert!(matches!(answer, Err(Abstains::NotDue { .. })), "{why}: {answer:?}");
    }
    let without = vote(&world, &Registry::default(), &["n2"], &good);
    assert!(matches!(without, Err(Abstains::NotDue { .. })), "an agent without the file abstains");
}
