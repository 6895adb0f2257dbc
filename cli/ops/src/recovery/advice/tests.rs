use MemberState::{Dead, Down, Unreachable, Up};
use quorate_attest::log_time::LogTime;
use quorate_attest::reading::{IDLE_FACT, Reading, ReadingNote, Source};
use quorate_attest::start::DISK_PENDING;
use quorate_node::action::{DATA_GONE, DISK_UNREADABLE};
use quorate_proto::pb::v1::{self as pb, Tally, Voter};

use super::*;

/// Builds a cluster from each member's health, whether its agent is live, and its revision.
fn cluster(members: &[(MemberState, bool, u64)]) -> ClusterStatus {
    let member =
        |(n, (health, is_live, position)): (u32, &(MemberState, bool, u64))| MemberStatus {
            member: format!("n{n}"),
            agent: format!("q.org/agent/n{n}"),
            health: (*health).into(),
            agent_state: if *is_live { AgentState::Live } else { AgentState::Silent }.into(),
            position: Some(*position),
            tombstoned_by: if *health == Dead { "1.1" } else { "" }.to_owned(),
            ..Default::default()
        };
    let has_dead = members.iter().any(|one| one.0 == Dead);
    ClusterStatus {
        name: "kv".to_owned(),
        adapter: "etcd".to_owned(),
        members: (1..).zip(members).map(member).collect(),
        survivor: if has_dead { "n1" } else { "" }.to_owned(),
        ..Default::default()
    }
}

fn situation(cluster: &ClusterStatus) -> Situation<'_> {
    Situation {
        cluster,
        verdict: None,
        facts: Vec::new(),
        readings: ClusterReadings::new([], LogTime::MIN),
        proposals: Vec::new(),
        declaration: None,
        earlier: Vec::new(),
        has_second_choice: true,
        charter: None,
        enforcers: BTreeSet::new(),
        returning: BTreeSet::new(),
        new_hosts: BTreeSet::new(),
        restricted: BTreeSet::new(),
        incarnation: None,
        contexts: &[],
        context: None,
        names_cluster: false,
    }
}

/// Returns current readings of the members, in their order.
fn readings(cluster: &ClusterStatus, all: impl IntoIterator<Item = Reading>) -> ClusterReadings {
    let ids = || cluster.members.iter().map(|one| one.member.parse().unwrap());
    let mut readings = ClusterReadings::new(ids(), LogTime::MIN);
    for ((id, one), reading) in ids().zip(&cluster.members).zip(all) {
        let origin = "q.org/kv/1-0f0e0d0c0b0a09080706050403020100".parse().unwrap();
        let names = (origin, "kv".parse().unwrap(), one.agent.parse().unwrap());
        readings.insert(&id, ReadingNote::new(names, LogTime::MIN, reading));
    }
    readings
}

fn recovery(word: &str) -> Fact {
    Fact { key: "recovery".to_owned(), values: vec![word.to_owned()], ..Default::default() }
}

/// Returns a system that needs first and cold starts, whose members refuse writes.
fn down_at(cluster: &ClusterStatus, positions: [u64; 3]) -> Situation<'_> {
    let all = positions.map(|position| {
        let mut reading = Reading::at(Some(position));
        reading.serving = Some(false);
        reading
    });
    let facts = ["first", "cold"].map(recovery).to_vec();
    Situation { readings: readings(cluster, all), facts, ..situation(cluster) }
}

#[test]
fn a_cluster_that_is_down_is_advised_to_start_even_if_every_member_answers() {
    let (stopped, idle) = (cluster(&[(Down, true, 0); 3]), cluster(&[(Up, true, 7); 3]));
    assert_eq!(outline(&down_at(&stopped, [0; 3])), (false, "Start -".to_owned()));
    assert_eq!(outline(&down_at(&idle, [7; 3])), (true, "Start -".to_owned()));
    assert_eq!(first_command(&down_at(&idle, [7; 3])), "quorate system start");
}

#[test]
fn enforcers_neither_keep_the_quorum_nor_become_the_survivor() {
    let (up, lost) = ((Up, true, 9), (Unreachable, false, 7));
    let cluster = cluster(&[(Up, true, 7), lost, lost, up, up]);
    assert!(!advise(&situation(&cluster)).expect("advice").quorum_lost);
    let enforcers = ["n4", "n5"].map(|it| it.parse::<MemberId>().unwrap()).into();
    let advice = advise(&Situation { enforcers, ..situation(&cluster) }).expect("advice");
    let survivors: Vec<&str> = advice.survivors.iter().map(|it| it.member.as_str()).collect();
    assert!(advice.quorum_lost);
    assert_eq!(survivors, ["n1", "n2", "n3"]);
}

#[test]
fn a_cold_start_attests_an_absent_member_and_a_first_start_awaits_it() {
    let cluster = cluster(&[(Down, true, 7), (Down, true, 7), (Unreachable, false, 7)]);
    assert_eq!(outline(&down_at(&cluster, [0; 3])).1, "RunAgent n3");
    let last = advise(&down_at(&cluster, [7; 3])).expect("advice").next.remove(1);
    assert_eq!(last.command, "quorate system start --dead n3=attest:powered-off");
}

#[test]
fn a_system_without_a_profile_declares_by_its_agents_word_and_readmits() {
    let members = [(Up, true, 7), (Dead, true, 7), (Dead, true, 7)];
    let own = ClusterStatus { adapter: "exec".to_owned(), ..cluster(&members) };
    assert!(!declares(&own, &[]) && declares(&own, &[recovery("declare")]));
    assert!(
        first_command(&situation(&own)).starts_with("quorate proposal create readmit member:n2")
    );
}

fn decision(kind: &str, target: &str, state: DecisionState) -> Option<Decision> {
    let (cluster, kind, target) = ("kv".to_owned(), kind.to_owned(), target.to_owned());
    Some(Decision { cluster, number: 1, kind, target, state: state.into(), ..Default::default() })
}

fn stop(member: &str) -> Fact {
    Fact {
        agent: format!("q.org/agent/{member}"),
        key: "stopped".to_owned(),
        values: vec![member.to_owned(), "sha256:00".to_owned()],
        fresh: true,
        ..Default::default()
    }
}

/// Returns whether the quorum is lost, and each step's action and member.
fn outline(situation: &Situation<'_>) -> (bool, String) {
    let advice = advise(situation).expect("advice");
    let step = |step: &Step| format!("{:?} {}", step.action, step.member.as_deref().unwrap_or("-"));
    (advice.quorum_lost, advice.next.iter().map(step).collect::<Vec<_>>().join(", "))
}

fn first_command(situation: &Situation<'_>) -> String {
    advise(situation).expect("advice").next.remove(0).command
}

#[test]
fn a_healthy_cluster_gets_no_advice() {
    let healthy = cluster(&[(Up, true, 7); 3]);
    assert!(!is_damaged(&healthy) && advise(&situation(&healthy)).is_none());
}

#[test]
fn two_lost_hosts_lead_to_an_attested_declaration() {
    let lost = cluster(&[(Unreachable, false, 7), (Up, true, 7), (Unreachable, false, 6)]);
    assert_eq!(
        first_command(&situation(&lost)),
        "quorate proposal create declare-dead --survivor n2 --dead n1=attest:powered-off \
         --dead n3=attest:powered-off --reason 'quorum lost' --approve"
    );
}

#[test]
fn a_fresh_proof_replaces_the_attestation_and_the_hold() {
    let proof = |of: &str| Fact {
        agent: "q.org/agent/n1".to_owned(),
        key: "fenced".to_owned(),
        ..stop(of)
    };
    // The agent of n2 has not been missed yet, and n2 was ahead.
    let lost = cluster(&[(Up, true, 7), (Unreachable, true, 9), (Unreachable, false, 7)]);
    let with = |facts| Situation { facts, ..situation(&lost) };
    let command = first_command(&with(vec![proof("n2")]));
    assert!(command.contains("n1 --dead n2=proof --dead n3=attest:powered-off"), "{command}");
    let both = advise(&with(vec![proof("n2"), proof("n3")])).expect("advice").next.remove(0);
    assert!(both.command.contains("n3=proof") && !both.why.contains("Make sure"), "{both:?}");
    let stale = with(vec![Fact { fresh: false, ..proof("n2") }]);
    assert!(outline(&stale).1.contains("Hold"));
}

#[test]
fn a_reseat_does_not_offer_that_hosts_stay_off() {
    let mut lost = cluster(&[(Up, true, 7), (Unreachable, false, 7), (Unreachable, false, 7)]);
    lost.adapter = "inferadb-ledger".to_owned();
    let mut world = quorate_world::World::new();
    world.amend_to(quorate_attest::charter::Version::V3);
    let charter = Some(world.history.charter().clone());
    let step = advise(&Situation { charter, ..situation(&lost) }).expect("advice").next.remove(0);
    assert!(step.why.contains("Make sure") && !step.why.contains("stays-off"), "{}", step.why);
}

#[test]
fn only_rules_version_3_offer_that_hosts_stay_off_and_never_in_the_command() {
    use quorate_attest::charter::Version;
    let lost = cluster(&[(Up, true, 7), (Unreachable, false, 7), (Unreachable, false, 7)]);
    for (version, is_offered) in [(Version::V2, false), (Version::V3, true)] {
        let mut world = quorate_world::World::new();
        world.amend_to(version);
        let charter = Some(world.history.charter().clone());
        let step =
            advise(&Situation { charter, ..situation(&lost) }).expect("advice").next.remove(0);
        assert_eq!(step.why.contains("attest:stays-off"), is_offered, "{}", step.why);
        assert!(!step.command.contains("stays-off"), "{}", step.command);
    }
}

#[test]
fn a_lagging_survivor_is_named_with_its_loss() {
    let lost = cluster(&[(Down, true, 7), (Unreachable, false, 47), (Unreachable, false, 40)]);
    let step = advise(&situation(&lost)).expect("advice").next.remove(0);
    assert!(step.why.contains("n1 is at least 40 revisions behind"), "{}", step.why);
    assert!(step.why.contains("`quorate data list`"), "it is down, and may have lost its data");
}

#[test]
fn members_that_can_be_started_come_before_a_declaration() {
    let down = cluster(&[(Up, true, 7), (Down, true, 7), (Down, true, 7)]);
    let expected = "StartMember n2, StartMember n3, Hold n2, Hold n3";
    assert_eq!(outline(&situation(&down)), (true, expected.to_owned()));
    let held = Situation { facts: vec![stop("n2"), stop("n3")], ..situation(&down) };
    assert!(first_command(&held).contains("--survivor n1 --dead n2=stop --dead n3=stop"));
}

#[test]
fn of_two_living_members_the_newer_survives_and_the_other_is_held() {
    let gone = (Unreachable, false, 5);
    let five = cluster(&[(Up, true, 7), (Up, true, 9), gone, gone, gone]);
    assert_eq!(outline(&situation(&five)), (true, "Hold n1".to_owned()));
}

#[test]
fn a_higher_position_in_another_or_an_abandoned_history_is_not_the_best() {
    let reading = |history: &str, forks: &[&str], position| {
        let mut reading = Reading::at(Some(position));
        reading.history = history.parse().ok();
        reading.forks = forks.iter().map(|fork| fork.parse().expect("a fork")).collect();
        reading
    };
    let lost = cluster(&[(Down, true, 900), (Down, true, 60), (Unreachable, false, 61)]);
    for first in ["foreign", "old"] {
        let all = [
            reading(first, &[], 900),
            reading("new", &["old 50"], 60),
            reading("new", &["old 50"], 61),
        ];
        let situation = Situation { readings: readings(&lost, all), ..situation(&lost) };
        assert_eq!(recommended(&situation).as_deref(), Some("n2"), "{first}");
        assert_eq!(situation.behind(&lost.members[1]), 1, "{first}");
    }
}

#[test]
fn an_open_declaration_asks_for_the_missing_votes() {
    let lost = cluster(&[(Up, true, 7), (Unreachable, false, 7), (Unreachable, false, 7)]);
    let voter = |name: &str| Voter {
        name: format!("q.org/operator/{name}"),
        role: ValidatorRole::Operator.into(),
        ..Default::default()
    };
    let proposal = Proposal {
        id: format!("sha256:{}", "ab".repeat(32)),
        kind: "declare-dead".to_owned(),
        tally: Some(Tally { missing: vec![voter("ben"), voter("chen")], ..Default::default() }),
        ..Default::default()
    };
    let contexts = ["ben".to_owned()];
    let open = Situation { proposals: vec![proposal], contexts: &contexts, ..situation(&lost) };
    assert_eq!(first_command(&open), "quorate vote approve abababababab --context ben --wait");
}

#[test]
fn only_an_effective_declaration_leads_to_rejoining() {
    let alone = cluster(&[(Up, true, 7), (Dead, true, 7), (Dead, false, 7)]);
    for (state, expected) in [
        (DecisionState::Certified, (true, "Wait -")),
        (DecisionState::Ineffective, (true, "Hold n2")),
        (DecisionState::Effective, (false, "Rejoin n2, Enrol n3, RunAgent n3, Join n3, Rejoin n3")),
    ] {
        let declaration = decision("declare-dead", "cluster:kv", state);
        let (is_lost, steps) = outline(&Situation { declaration, ..situation(&alone) });
        assert_eq!((is_lost, steps.as_str()), expected, "{state:?}");
    }
}

#[test]
fn a_joining_member_does_not_count_against_the_quorum() {
    let mut growing = cluster(&[(Up, true, 7), (Down, true, 0), (Dead, true, 0)]);
    let decision = decision("readmit", "member:n2", DecisionState::Executing);
    growing.action = Some(pb::Action { decision, ..Default::default() });
    assert_eq!(outline(&situation(&growing)), (false, "Wait n2, Rejoin n3".to_owned()));
}

#[test]
fn nothing_is_proposed_to_coordinators_without_a_quorum() {
    let lost = cluster(&[
        (MemberState::Up, true, 5),
        (MemberState::Down, false, 5),
        (MemberState::Down, false, 5),
    ]);
    let next = super::without_coordinators(super::advise(&situation(&lost)).expect("advice")).next;
    let commands: Vec<&str> = next.iter().map(|step| step.command.as_str()).collect();
    assert_eq!(commands, ["quorate recover collect --out survivor.collection"]);
}

#[test]
fn a_member_that_is_being_restarted_is_left_to_that_decision() {
    let mut damaged = cluster(&[
        (MemberState::Up, true, 5),
        (MemberState::Down, true, 5),
        (MemberState::Up, true, 5),
    ]);
    damaged.action.get_or_insert_default().decision =
        decision("restart", "member:n2", DecisionState::Executing);
    let next = super::advise(&situation(&damaged)).expect("advice").next;
    assert_eq!(next.iter().map(|step| step.action).collect::<Vec<_>>(), [Action::Wait]);
}

#[test]
fn one_lost_host_is_replaced() {
    let lost = cluster(&[(Up, true, 7), (Up, true, 7), (Unreachable, false, 7)]);
    assert_eq!(
        outline(&situation(&lost)),
        (false, "Enrol n3, RunAgent n3, Join n3, Rejoin n3".to_owned())
    );
    assert_eq!(
        advise(&situation(&lost)).expect("advice").next[2].command,
        "quorate join request /etc/quorate --network q.org --agent n3=HOST:PORT"
    );
}

#[test]
fn a_member_that_may_hang_is_restarted_unless_that_is_proposed() {
    let down = cluster(&[(Up, true, 7), (Down, true, 7), (Up, true, 7)]);
    assert_eq!(outline(&situation(&down)).1, "StartMember n2, Restart n2, Rejoin n2");
    let (kind, target) = ("restart".to_owned(), "member:n2".to_owned());
    let proposals = vec![Proposal { kind, target, ..Default::default() }];
    let held_up = Situation { proposals, ..situation(&down) };
    assert_eq!(outline(&held_up).1, "StartMember n2, Wait n2, Rejoin n2");
}

#[test]
fn a_stuck_action_of_a_lost_host_is_abandoned_first() {
    let mut lost = cluster(&[(Up, true, 7), (Unreachable, false, 7), (Unreachable, false, 7)]);
    lost.action = Some(pb::Action {
        decision: decision("restart", "member:n2", DecisionState::Executing),
        stuck: true,
        awaited: vec!["q.org/agent/n2".to_owned()],
        command: "quorate action reissue kv/1".to_owned(),
        ..Default::default()
    });
    assert_eq!(outline(&situation(&lost)), (true, "Abandon n2, Declare n1".to_owned()));
}

#[test]
fn after_a_cancelled_declaration_a_tombstoned_member_may_survive() {
    let lost = cluster(&[(Unreachable, false, 7), (Dead, true, 7), (Dead, false, 7)]);
    let declaration = decision("declare-dead", "cluster:kv", DecisionState::Voided);
    let cancelled = Situation { declaration, ..situation(&lost) };
    assert_eq!(outline(&cancelled), (true, "RunAgent n1, Declare n2".to_owned()));
}

#[test]
fn after_a_declined_declaration_a_dead_member_whose_agent_is_back_is_held() {
    let lost = cluster(&[(Up, true, 7), (Dead, true, 7), (Dead, false, 7)]);
    let declaration = decision("declare-dead", "cluster:kv", DecisionState::None);
    let mut declined = Situation { declaration, ..situation(&lost) };
    assert_eq!(outline(&declined), (true, "Hold n2".to_owned()));
    declined.facts = vec![stop("n2")];
    assert!(first_command(&declined).contains("--survivor n1 --dead n2=stop --dead n3=attest"));
}

fn recommended(situation: &Situation<'_>) -> Option<String> {
    let survivors = advise(situation).expect("advice").survivors;
    survivors.into_iter().find(|one| one.recommended).map(|one| one.member)
}

#[test]
fn a_survivor_that_failed_is_held_and_the_next_one_is_named() {
    let failed = cluster(&[(Down, true, 9), (Dead, true, 7), (Dead, false, 8)]);
    let declaration = decision("declare-dead", "cluster:kv", DecisionState::Ineffective);
    let mut situation = Situation { declaration, ..situation(&failed) };
    assert_eq!(outline(&situation), (true, "Hold n1".to_owned()));
    assert_eq!(recommended(&situation).as_deref(), Some("n2"));
    situation.facts = vec![stop("n1"), stop("n2")];
    assert!(first_command(&situation).contains("--survivor n2 --dead n1=stop --dead n3=attest"));
    situation.has_second_choice = false;
    assert_eq!(outline(&situation), (true, "Upgrade -".to_owned()));
    assert_eq!(recommended(&situation), None);
}

#[test]
fn a_survivor_that_failed_is_not_recommended_while_no_other_agent_runs() {
    let failed = cluster(&[(Down, true, 9), (Dead, false, 7), (Dead, false, 8)]);
    let declaration = decision("declare-dead", "cluster:kv", DecisionState::Ineffective);
    let situation = Situation { declaration, ..situation(&failed) };
    assert_eq!(outline(&situation), (true, "RunAgent -, Declare n1".to_owned()));
    assert_eq!(recommended(&situation), None);
}

#[test]
fn a_dead_member_whose_agent_is_back_is_held_before_the_next_declaration() {
    let regrown = cluster(&[(Up, true, 9), (Down, false, 9), (Dead, true, 7)]);
    let declaration = decision("declare-dead", "cluster:kv", DecisionState::Effective);
    let situation = Situation { declaration, ..situation(&regrown) };
    assert_eq!(outline(&situation), (true, "Hold n3".to_owned()));
    let held = Situation { facts: vec![stop("n3")], ..situation };
    assert_eq!(outline(&held), (true, "Declare n1".to_owned()));
}

#[test]
fn advice_skips_every_survivor_that_already_failed() {
    let failed = cluster(&[(Down, true, 8), (Dead, true, 9), (Dead, true, 7)]);
    let declaration = decision("declare-dead", "cluster:kv", DecisionState::Ineffective);
    let mut first = declaration.clone().expect("a decision");
    first
        .executions
        .push(pb::Execution { agent: "q.org/agent/n2".to_owned(), ..Default::default() });
    let situation = Situation { declaration, earlier: vec![first], ..situation(&failed) };
    assert_eq!(recommended(&situation).as_deref(), Some("n3"));
}

/// Returns a cluster whose members read as `participating`, and whose agents report `idle` ones.
fn taking_part<'a>(
    cluster: &'a ClusterStatus,
    participating: [bool; 3],
    idle: &[&str],
) -> Situation<'a> {
    let all = cluster.members.iter().zip(participating).map(|(one, is)| {
        let mut reading = Reading::at(one.position);
        (reading.participating, reading.serving) = (Some(is), Some(is));
        reading
    });
    let fact = |member: &&str| Fact {
        key: IDLE_FACT.to_owned(),
        values: vec![(*member).to_owned()],
        ..stop(member)
    };
    let facts = idle.iter().map(fact).collect();
    Situation { readings: readings(cluster, all), facts, ..situation(cluster) }
}

#[test]
fn members_that_answer_without_participating_have_lost_their_quorum() {
    for (second, expected) in [
        ((Unreachable, false, 9), "RunAgent n2, Wait -, Hold n3"),
        ((Down, true, 9), "StartMember n2, Wait -, Hold n2, Hold n3"),
        ((Up, true, 9), "Wait -, Hold n2, Hold n3"),
    ] {
        let cluster = cluster(&[(Up, true, 9), second, (Up, true, 7)]);
        let stalled = taking_part(&cluster, [false; 3], &["n1", "n3"]);
        assert_eq!(outline(&stalled), (true, expected.to_owned()));
        assert!(advise(&stalled).expect("advice").summary.contains("none participates"));
    }
    let held = cluster(&[(Up, true, 9), (Unreachable, false, 9), (Down, true, 7)]);
    let mut held = taking_part(&held, [false; 3], &["n1"]);
    held.facts.push(stop("n3"));
    assert!(
        first_command(&held).contains("--survivor n1 --dead n2=attest:powered-off --dead n3=stop")
    );
}

#[test]
fn the_advice_follows_the_verdict_where_the_probes_alone_would_mislead() {
    let verdict = |cause: &str| ClusterVerdict { cause: cause.to_owned(), ..Default::default() };
    let (new, lost, electing) =
        (verdict("not-started"), verdict("quorum-lost"), verdict("electing"));
    let stopped = cluster(&[(Down, true, 0); 3]);
    let unstarted = Situation { verdict: Some(&new), ..situation(&stopped) };
    let starts = "StartMember n1, StartMember n2, StartMember n3";
    assert_eq!(outline(&unstarted), (false, starts.to_owned()));
    let down = cluster(&[(Up, true, 9), (Down, true, 9), (Up, true, 9)]);
    let idle = |verdict, facts| Situation { verdict, ..taking_part(&down, [false; 3], facts) };
    assert!(outline(&idle(Some(&lost), &[])).0);
    assert!(!outline(&idle(Some(&electing), &["n1", "n3"])).0);
}

#[test]
fn a_system_with_its_own_first_start_gets_no_plain_starts() {
    for (adapter, position, count, expected) in [
        ("etcd", 0, 3, "On the host of n1"),
        ("inferadb-ledger", 0, 1, "--single"),
        ("inferadb-ledger", 7, 1, "start empties a node of version A"),
        ("qfs", 0, 1, "Start the engine"),
        ("qfs", 7, 1, "Start the engine"),
    ] {
        let stopped = cluster(&[(Down, true, position); 3]);
        let steps = start_members(&ClusterStatus { adapter: adapter.to_owned(), ..stopped });
        assert_eq!(steps.len(), count, "{adapter} at {position}");
        assert!(steps[0].why.contains(expected), "{}", steps[0].why);
    }
}

#[test]
fn members_that_wait_to_be_added_are_neither_stopped_nor_declared_dead() {
    let cluster = cluster(&[(Up, true, 0); 3]);
    let problem = format!("{}; run add-member", quorate_node::action::NOT_ADDED);
    let all = [true, false, false].map(|is_founder| {
        let mut reading = Reading::at(Some(0));
        (reading.participating, reading.serving) = (Some(is_founder), Some(is_founder));
        reading.problem = (!is_founder).then(|| problem.clone());
        reading
    });
    let idle = taking_part(&cluster, [true, false, false], &["n2", "n3"]);
    let waiting = Situation { readings: readings(&cluster, all), ..idle };
    assert_eq!(outline(&waiting), (false, "Wait n2, Wait n3".to_owned()));
    assert!(advise(&waiting).expect("advice").next.iter().all(|it| it.why.contains(&problem)));
}

#[test]
fn a_member_that_is_slow_at_its_first_start_gets_neither_a_restart_nor_a_rejoin() {
    let late = cluster(&[(Up, true, 9), (Up, true, 9), (Down, true, 0)]);
    assert_eq!(outline(&situation(&late)).1, "StartMember n3, Restart n3, Rejoin n3");
    let verdict = ClusterVerdict {
        cause: "member-missing".to_owned(),
        unstarted: vec!["n3".to_owned()],
        ..Default::default()
    };
    let first = |facts| Situation { verdict: Some(&verdict), facts, ..situation(&late) };
    assert_eq!(outline(&first(Vec::new())).1, "StartMember n3");
    let starting = Fact { key: "starting".to_owned(), values: vec!["n3".to_owned()], ..stop("n3") };
    assert_eq!(outline(&first(vec![starting])).1, "Wait n3");
}

#[test]
fn an_election_leads_neither_to_a_declaration_nor_to_a_rejoin() {
    let down = cluster(&[(Up, true, 9), (Down, true, 9), (Up, true, 9)]);
    let electing = taking_part(&down, [false; 3], &[]);
    assert_eq!(outline(&electing), (false, "StartMember n2, Restart n2, Wait -".to_owned()));
    let one_idle = taking_part(&down, [true, false, false], &["n3"]);
    let expected = "StartMember n2, Restart n2, Rejoin n2, Wait n3";
    assert_eq!(outline(&one_idle), (false, expected.to_owned()));
}

#[test]
fn a_member_that_participates_before_the_probes_see_it_keeps_its_data() {
    let down = cluster(&[(Up, true, 9), (Down, true, 9), (Up, true, 9)]);
    let rejoined = taking_part(&down, [true; 3], &[]);
    assert_eq!(outline(&rejoined), (false, "StartMember n2, Restart n2, Wait -".to_owned()));
}

#[test]
fn an_open_rejoin_does_not_hide_the_replacement_of_a_lost_host() {
    let (kind, target) = ("readmit".to_owned(), "member:n2".to_owned());
    let open = Proposal { kind, target, ..Default::default() };
    for (is_live, expected) in
        [(true, "Wait n2"), (false, "Enrol n2, RunAgent n2, Join n2, Wait n2")]
    {
        let lost = cluster(&[(Up, true, 9), (Unreachable, is_live, 9), (Up, true, 9)]);
        let waiting = Situation { proposals: vec![open.clone()], ..situation(&lost) };
        assert_eq!(outline(&waiting), (false, expected.to_owned()));
    }
}

/// Returns a cluster in which the agent of n2 only remembers its position, because of `problem`.
fn unread<'a>(cluster: &'a ClusterStatus, problem: &str) -> Situation<'a> {
    let mut all = readings(cluster, cluster.members.iter().map(|one| Reading::at(one.position)));
    let id = "n2".parse().unwrap();
    let mut note = all.of(&id).unwrap().clone();
    (note.source, note.reading.problem) = (Source::Memory, Some(problem.to_owned()));
    all.insert(&id, note);
    Situation { readings: all, ..situation(cluster) }
}

#[test]
fn an_unreadable_member_is_repaired_first_and_the_readable_one_is_offered_with_its_loss() {
    const LOSS: &str = "n1 is at least 33 revisions behind";
    let lost = cluster(&[(Up, true, 20), (Down, true, 53), (Unreachable, false, 53)]);
    for problem in [format!("{DISK_UNREADABLE}: no node id"), DATA_GONE.to_owned()] {
        let mut situation = unread(&lost, &problem);
        assert_eq!(outline(&situation).1, "StartMember n2, Hold n2");
        assert_eq!(recommended(&situation).as_deref(), Some("n1"));
        let next = advise(&situation).expect("advice").next;
        assert!(next[0].why.contains("n2 was ahead of n1") && next[0].why.contains(&problem));
        assert!(next[1].why.contains(LOSS));
        situation.facts = vec![stop("n2")];
        assert!(first_command(&situation).contains("--survivor n1 --dead n2=stop"));
        situation.facts = vec![stop("n1")];
        assert_eq!(outline(&situation).1, "StartMember n2, StartMember n1, Declare n2");
        assert!(advise(&situation).expect("advice").next[1].why.contains(LOSS));
        assert_eq!(recommended(&situation), None);
    }
    let pending = advise(&unread(&lost, DISK_PENDING)).expect("advice");
    assert!(pending.next[1].why.contains("n2 is still being read"));
}

#[test]
fn a_survivor_that_cannot_be_read_is_no_alternative_to_its_own_repair() {
    let lost = cluster(&[(Down, true, 53), (Down, true, 53), (Down, true, 53)]);
    let mut situation = unread(&lost, DATA_GONE);
    let note = situation.readings.of(&"n2".parse().unwrap()).unwrap().clone();
    for member in ["n1", "n3"] {
        situation.readings.insert(&member.parse().unwrap(), note.clone());
    }
    let next = advise(&situation).expect("advice").next;
    assert!(next[0].why.starts_with("n1 cannot be the survivor now"), "{}", next[0].why);
    let hold = next.iter().find(|step| step.action == Action::Hold).expect("a hold");
    assert!(hold.why.starts_with("After the repair, to continue with n1"), "{}", hold.why);
}

#[test]
fn the_operator_moves_old_data_aside_only_if_the_agent_does_not() {
    let members = [(Up, true, 7), (Dead, true, 7), (Dead, true, 7)];
    for (adapter, is_asked) in [("etcd", true), (systems::file::NAME, false)] {
        let alone = ClusterStatus { adapter: adapter.to_owned(), ..cluster(&members) };
        let step = advise(&situation(&alone)).expect("advice").next.remove(0);
        assert_eq!((step.action, step.why.contains("aside")), (Action::Rejoin, is_asked));
    }
}

#[test]
fn no_disk_is_emptied_unless_a_majority_answers() {
    let unknown = MemberState::Unspecified;
    for (first, expected) in [
        ((unknown, false, 9), "RunAgent n1, Declare n2"),
        ((Down, true, 9), "StartMember n1, Hold n1"),
        ((unknown, true, 9), "Wait -, Enrol n3, RunAgent n3, Join n3, Wait -"),
    ] {
        let lost = cluster(&[first, (Dead, true, 7), (Dead, false, 7)]);
        let declaration = decision("declare-dead", "cluster:kv", DecisionState::Effective);
        assert_eq!(outline(&Situation { declaration, ..situation(&lost) }).1, expected);
    }
}

#[test]
fn a_lost_executors_decision_of_an_earlier_incarnation_is_abandoned_at_once() {
    let mut lost =
        cluster(&[(MemberState::Unspecified, false, 7), (Dead, true, 7), (Dead, false, 7)]);
    let mut decision = decision("declare-dead", "cluster:kv", DecisionState::Certified);
    decision.iter_mut().for_each(|it| it.token = "1.1".to_owned());
    let awaited = vec!["q.org/agent/n1".to_owned()];
    lost.action = Some(pb::Action { decision, awaited, ..Default::default() });
    for (incarnation, expected) in [(1, "Wait -"), (2, "Abandon n1, Wait -")] {
        let incarnation = Incarnation::new(incarnation).ok();
        assert_eq!(outline(&Situation { incarnation, ..situation(&lost) }).1, expected);
    }
}

#[test]
fn a_removed_member_is_not_missing_and_does_not_count_towards_the_quorum() {
    let without_last = |members: &[(MemberState, bool, u64)], removed: usize| {
        let mut cluster = cluster(members);
        cluster.members.iter_mut().rev().take(removed).for_each(|one| one.removed = true);
        cluster
    };
    let (up, gone) = ((Up, true, 7), (Unreachable, false, 7));
    for whole in [without_last(&[up, up, gone], 1), without_last(&[up, up, gone, gone], 2)] {
        assert!(!is_damaged(&whole) && advise(&situation(&whole)).is_none());
    }
    let one_lost = without_last(&[up, up, gone, gone], 1);
    let advice = advise(&situation(&one_lost)).expect("advice");
    assert!(!advice.quorum_lost);
    assert_eq!(advice.summary, "Cluster kv runs with 2 of 3 members; missing: n3");
    // The removed member still answers, and is no candidate for the survivor.
    let lost = without_last(&[up, gone, (Up, true, 9)], 1);
    let advice = advise(&situation(&lost)).expect("advice");
    assert_eq!(advice.summary, "Cluster kv has lost quorum: 1 of 2 members answer");
    assert_eq!(advice.survivors.len(), 2);
}

#[test]
fn a_cluster_with_one_primary_is_advised_to_fail_over_and_to_copy_standbys() {
    use quorate_attest::reading::Role::{Follower, Writer};
    let (up, down, gone) = ((Up, true, 9), (Down, true, 9), (Unreachable, false, 9));
    let (first, second) = (Some(Writer), Some(Follower));
    for (members, roles, isolated, expected) in [
        ([up, up, up], [first, second, second], "", None),
        ([up, up, down], [None; 3], "", None),
        ([gone, up, up], [first, second, second], "", Some((true, "RunAgent n1, Failover n1"))),
        (
            [down, up, up],
            [None, second, second],
            "",
            Some((true, "StartMember n1, Restart n1, Failover n1")),
        ),
        ([down, up, up], [first, second, second], "n1", Some((true, "Failover n1"))),
        (
            [gone, gone, up],
            [first, second, second],
            "",
            Some((true, "RunAgent n1, RunAgent n2, Isolate n2")),
        ),
        ([gone, up, up], [first, first, second], "n1", Some((false, "RunAgent n1, Join n1"))),
        ([down, up, up], [first, first, second], "n1", Some((false, "Copy n1"))),
        ([down, gone, up], [first, first, second], "n1", Some((true, "RunAgent n2, Failover n2"))),
        (
            [up, up, down],
            [first, second, None],
            "",
            Some((false, "StartMember n3, Restart n3, Copy n3")),
        ),
    ] {
        let cluster = cluster(&members);
        let all = roles.map(|role| {
            let mut reading = Reading::at(Some(9));
            reading.role = role;
            reading
        });
        let situation = Situation { readings: readings(&cluster, all), ..situation(&cluster) };
        let advice = failover::advise(&situation, &[format!("member:{isolated}")]).map(|advice| {
            let step =
                |it: &Step| format!("{:?} {}", it.action, it.member.as_deref().unwrap_or("-"));
            (advice.quorum_lost, advice.next.iter().map(step).collect::<Vec<_>>().join(", "))
        });
        assert_eq!(advice, expected.map(|(is_lost, steps)| (is_lost, steps.to_owned())));
    }
}

/// Returns a cluster that serves, beside n3, which answers without participating.
fn beside_idle(cluster: &ClusterStatus) -> Situation<'_> {
    taking_part(cluster, [true, true, false], &["n3"])
}

/// Moves the clock to `now`, and repeats every reading at that time.
fn read_at(situation: &mut Situation<'_>, now: LogTime) {
    let ids = situation.readings.iter().map(|(id, _)| id.clone());
    let mut later = ClusterReadings::new(ids, now);
    for (id, note) in situation.readings.iter() {
        let mut note = note.unwrap().clone();
        (note.observed, note.measured) = (now, now);
        later.insert(id, note);
    }
    situation.readings = later;
}

/// Changes the last reading of `member`.
fn reread(situation: &mut Situation<'_>, member: &str, change: impl FnOnce(&mut ReadingNote)) {
    let id: MemberId = member.parse().unwrap();
    let mut note = situation.readings.of(&id).unwrap().clone();
    change(&mut note);
    situation.readings.insert(&id, note);
}

#[test]
fn an_idle_member_gets_time_to_catch_up_and_is_then_stopped_and_rejoined() {
    let up = cluster(&[(Up, true, 9), (Up, true, 9), (Up, true, 0)]);
    let idle = beside_idle(&up);
    assert!(has_idle(&idle.readings));
    assert_eq!(outline(&idle), (false, "Wait n3, Hold n3".to_owned()));
    let advice = advise(&idle).expect("advice");
    assert_eq!(advice.summary, "Cluster kv runs with 2 of 3 members; not participating: n3");
    // The scripted operator of `system test` waits for a minute because of this word.
    assert!(advice.next[0].why.contains("election"));

    let down = cluster(&[(Up, true, 9), (Up, true, 9), (Down, true, 0)]);
    let held = Situation { facts: vec![stop("n3")], ..beside_idle(&down) };
    assert_eq!(outline(&held), (false, "StartMember n3, Rejoin n3".to_owned()));
    assert!(advise(&held).expect("advice").next[0].why.contains("`quorate agent release --wait`"));
}

#[test]
fn an_open_rejoin_of_an_idle_member_asks_for_its_stop_and_the_missing_votes() {
    let up = cluster(&[(Up, true, 9), (Up, true, 9), (Up, true, 0)]);
    let ben = Voter {
        name: "q.org/operator/ben".to_owned(),
        role: ValidatorRole::Operator.into(),
        ..Default::default()
    };
    let open = Proposal {
        kind: "readmit".to_owned(),
        target: "member:n3".to_owned(),
        tally: Some(Tally { missing: vec![ben], ..Default::default() }),
        ..Default::default()
    };
    let waiting = Situation { proposals: vec![open], ..beside_idle(&up) };
    assert_eq!(outline(&waiting), (false, "Hold n3, Vote n3".to_owned()));
}

#[test]
fn a_member_that_is_idle_for_a_moment_or_by_a_decision_gets_no_advice() {
    let up = cluster(&[(Up, true, 9); 3]);
    assert!(!has_idle(&taking_part(&up, [true; 3], &[]).readings));
    assert!(advise(&taking_part(&up, [true, true, false], &[])).is_none());
    let restricted = ["member:n3".to_owned()].into();
    assert!(advise(&Situation { restricted, ..beside_idle(&up) }).is_none());
    let enforcers = ["n3".parse::<MemberId>().unwrap()].into();
    assert!(advise(&Situation { enforcers, ..beside_idle(&up) }).is_none());
}

#[test]
fn an_idle_member_is_not_stopped_during_an_action_or_if_the_quorum_may_need_it() {
    let mut busy = cluster(&[(Up, true, 9); 3]);
    busy.action.get_or_insert_default().decision =
        decision("restart", "member:n3", DecisionState::Executing);
    assert_eq!(first_command(&beside_idle(&busy)), "quorate decision show kv/1 --wait");
    assert_eq!(outline(&beside_idle(&busy)).1, "Wait n3");
    let up = cluster(&[(Up, true, 9); 3]);
    let needed = taking_part(&up, [true, false, false], &["n2", "n3"]);
    assert_eq!(outline(&needed).1, "Wait n2, Wait n3");
}

#[test]
fn an_idle_member_of_a_system_without_a_rejoin_is_restarted() {
    let own = ClusterStatus { adapter: "exec".to_owned(), ..cluster(&[(Up, true, 9); 3]) };
    assert_eq!(outline(&beside_idle(&own)).1, "Wait n3, Restart n3");
    let members = cluster(&[(Up, true, 9), (Up, true, 9), (Up, true, 12)]);
    let ahead = ClusterStatus { adapter: "exec".to_owned(), ..members };
    assert_eq!(outline(&beside_idle(&ahead)).1, "Wait n3, Restart n3");
}

#[test]
fn a_member_with_the_data_of_another_cluster_is_not_started_even_before_its_disk_is_read() {
    let cluster = cluster(&[(Up, true, 9), (Up, true, 9), (Down, true, 3)]);
    let mut situation = Situation { facts: vec![stop("n3")], ..beside_idle(&cluster) };
    for (member, history) in [("n1", "ours"), ("n2", "ours"), ("n3", "foreign")] {
        reread(&mut situation, member, |note| note.reading.history = history.parse().ok());
    }
    for (source, problem, expected) in [
        (Source::Disk, None, "Wait n3"),
        (Source::Memory, Some(DISK_PENDING), "Wait n3"),
        (Source::Memory, Some(DATA_GONE), "StartMember n3, Rejoin n3"),
    ] {
        reread(&mut situation, "n3", |note| {
            (note.source, note.reading.problem) = (source, problem.map(str::to_owned));
        });
        assert_eq!(outline(&situation).1, expected, "{problem:?}");
        let why = advise(&situation).expect("advice").next.remove(0).why;
        assert_eq!(why.contains("another cluster, so do not start it"), expected == "Wait n3");
    }
}

#[test]
fn foreign_data_is_not_started_to_regain_a_quorum() {
    let holds = "Hold n2, Hold n3";
    let (up, down, lost) = ((Up, true, 9), (Down, true, 9), (Unreachable, false, 9));
    for ([n1, n2], (history, fork), expected) in [
        ([up, down], ("foreign", None), format!("StartMember n2, {holds}")),
        ([up, lost], ("foreign", None), "Hold n3".to_owned()),
        ([up, up], ("foreign", None), format!("Wait -, {holds}")),
        ([lost, lost], ("foreign", None), "RunAgent -".to_owned()),
        ([up, down], ("ours", None), format!("StartMember n2, StartMember n3, {holds}")),
        (
            [up, down],
            ("anew", Some("ours-before-1 9")),
            format!("StartMember n2, StartMember n3, {holds}"),
        ),
    ] {
        let cluster = cluster(&[n1, n2, down]);
        let mut situation = taking_part(&cluster, [false; 3], &["n1", "n2"]);
        for (member, history) in [("n1", "ours"), ("n2", "ours"), ("n3", history)] {
            reread(&mut situation, member, |note| note.reading.history = history.parse().ok());
        }
        reread(&mut situation, "n3", |note| {
            note.reading.forks.extend(fork.map(|it| it.parse().unwrap()));
        });
        assert_eq!(outline(&situation), (true, expected), "{history}");
        let why = advise(&situation).expect("advice").next.remove(0).why;
        assert_eq!(why.contains("n3 holds the data of another cluster"), history == "foreign");
    }

    let cluster = cluster(&[up, up, lost]);
    let mut situation = taking_part(&cluster, [false; 3], &["n1", "n2"]);
    for (member, history) in [("n1", "ours"), ("n2", "ours"), ("n3", "foreign")] {
        reread(&mut situation, member, |note| note.reading.history = history.parse().ok());
    }
    assert_eq!(outline(&situation).1, "Wait -, Hold n2", "its host is not to be started");
}

#[test]
fn members_that_answer_but_cannot_be_read_get_advice_only_if_the_verdict_is_unknown() {
    let up = cluster(&[(Up, true, 9); 3]);
    let situation = unread(&up, "it did not answer in time");
    assert!(advise(&situation).is_none());
    let verdict = ClusterVerdict { cause: Cause::NoReports.to_string(), ..Default::default() };
    let advice = advise(&Situation { verdict: Some(&verdict), ..situation }).expect("advice");
    assert_eq!(advice.summary, "Cluster kv is not known to serve; cannot be read: n2");
    assert!(
        !advice.quorum_lost && advice.next[0].why.contains("stop n2 with `quorate agent hold`")
    );
}

#[test]
fn unread_members_come_before_a_missing_one_and_are_not_stopped_if_that_may_lose_data() {
    let verdict = ClusterVerdict { cause: Cause::NoReports.to_string(), ..Default::default() };
    for (adapter, is_stopped) in [("etcd", true), ("inferadb-ledger", false)] {
        let members = cluster(&[(Up, true, 9), (Up, true, 9), (Down, true, 9)]);
        let cluster = ClusterStatus { adapter: adapter.to_owned(), ..members };
        let situation = Situation { verdict: Some(&verdict), ..unread(&cluster, "no answer") };
        assert_eq!(outline(&situation).1, "Wait n2");
        let why = advise(&situation).expect("advice").next.remove(0).why;
        assert_eq!(why.contains("agent hold"), is_stopped, "{why}");
    }
}

#[test]
fn no_rejoin_is_advised_for_data_that_the_serving_members_lack() {
    for (health, history, position, expected) in [
        (Up, "new", 12, "Wait n3"),
        (Up, "foreign", 3, "Wait n3"),
        (Up, "old", 12, "Wait n3, Hold n3"),
        (Up, "new", 9, "Wait n3, Hold n3"),
        (Down, "new", 12, "StartMember n3, Restart n3, Wait n3"),
        (Down, "foreign", 3, "Wait n3"),
        (Down, "kv", 3, "StartMember n3, Restart n3, Wait n3"),
        (Down, "first", 3, "StartMember n3, Restart n3, Wait n3"),
        (Down, "new", 9, "StartMember n3, Restart n3, Rejoin n3"),
    ] {
        let cluster = cluster(&[(Up, true, 9), (Up, true, 9), (health, true, position)]);
        let mut situation = beside_idle(&cluster);
        for serving in ["n1", "n2"] {
            reread(&mut situation, serving, |note| {
                note.reading.history = "new".parse().ok();
                note.reading.forks =
                    ["old 5", "first-before-1 4"].map(|it| it.parse().unwrap()).into();
            });
        }
        reread(&mut situation, "n3", |note| note.reading.history = history.parse().ok());
        assert_eq!(outline(&situation).1, expected, "{health:?} {history} {position}");
    }
}

#[test]
fn a_recent_start_is_awaited_only_for_a_member_that_its_agent_will_start() {
    let missing = "StartMember n3, Restart n3, Rejoin n3";
    for (health, returns, is_new, is_held, age, expected) in [
        (Down, true, false, false, 299, "Wait n3"),
        (Down, true, false, false, 300, missing),
        (Down, true, false, true, 59, "Wait n3"),
        (Down, true, false, true, 60, "StartMember n3, Rejoin n3"),
        (Down, true, true, false, 0, missing),
        // It was declared dead, has rejoined, and has failed again.
        (Down, false, false, false, 0, missing),
        (Up, true, false, false, 0, "Wait n3, Hold n3"),
    ] {
        let cluster = cluster(&[(Up, true, 9), (Up, true, 9), (health, true, 0)]);
        let mut situation = beside_idle(&cluster);
        situation.facts.push(recovery("first"));
        situation.facts.extend(is_held.then(|| stop("n3")));
        situation.declaration = decision("declare-dead", "cluster:kv", DecisionState::Effective);
        let began = situation.readings.now().get();
        read_at(&mut situation, LogTime::new(began + age * 1_000).unwrap());
        let seconds = i64::try_from(began / 1_000).unwrap();
        let finished = Some(quorate_proto::wkt::Timestamp { seconds, nanos: 0 });
        let execution = pb::Execution { finished, ..Default::default() };
        situation.declaration.as_mut().expect("a decision").executions.push(execution);
        let n3 = || "n3".parse::<MemberId>().unwrap();
        situation.returning.extend(returns.then(n3));
        situation.new_hosts.extend(is_new.then(n3));
        let case = (health, returns, is_new, is_held, age);
        assert_eq!(outline(&situation).1, expected, "{case:?}");
    }
}

#[test]
fn an_idle_standby_is_restarted_or_copied_unless_it_is_ahead_of_its_primary() {
    use quorate_attest::reading::Role::{Follower, Writer};
    for (position, remedy) in [(7, "needs a new copy"), (12, "keep its data directory")] {
        let cluster = cluster(&[(Up, true, 9), (Up, true, 9), (Up, true, position)]);
        let mut situation = beside_idle(&cluster);
        for (member, role) in [("n1", Writer), ("n2", Follower), ("n3", Follower)] {
            reread(&mut situation, member, |note| note.reading.role = Some(role));
        }
        let next = failover::advise(&situation, &[]).expect("advice").next;
        let actions: Vec<Action> = next.iter().map(|step| step.action).collect();
        assert_eq!(actions, [Action::Wait, Action::Restart]);
        assert!(next[1].why.contains(remedy), "{}", next[1].why);
    }
}

#[test]
fn a_chains_stopped_validator_is_started_before_one_that_may_sign_is_restarted() {
    let neo = |members: &[(MemberState, bool, u64)]| ClusterStatus {
        adapter: "neo".to_owned(),
        ..cluster(members)
    };
    let (up, down) = ((Up, true, 9), (Down, true, 7));
    assert!(chain::advise(&situation(&neo(&[up; 4]))).is_none());
    let cluster = neo(&[down, (Unreachable, false, 7), down, up]);
    assert!(chain::is_chain(&cluster));
    let readings = readings(&cluster, [7, 7, 7, 9].map(|height| Reading::at(Some(height))));
    let mut situation = Situation { readings, ..situation(&cluster) };
    reread(&mut situation, "n1", |note| note.source = Source::Memory);
    reread(&mut situation, "n3", |note| {
        (note.source, note.reading.participating) = (Source::Disk, Some(false));
    });
    let advice = chain::advise(&situation).expect("advice");
    let steps = Vec::from_iter(advice.next.iter().map(|it| (it.action, it.member.as_deref())));
    let expected = [(Action::StartMember, "n3"), (Action::RunAgent, "n2"), (Action::Restart, "n1")];
    assert_eq!(steps, expected.map(|(action, member)| (action, Some(member))));
    assert!(advice.next[2].why.starts_with("n1 may still sign"), "{}", advice.next[2].why);
    assert!(!advice.quorum_lost && advice.survivors.is_empty());
}
