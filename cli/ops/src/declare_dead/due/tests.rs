use super::*;
use crate::recovery::Survivor;

const AGENT: &str = "example.org/prod/agent";

fn member(name: &str, health: MemberState, agent: AgentState) -> MemberStatus {
    MemberStatus {
        member: name.to_owned(),
        agent: format!("{AGENT}/{name}"),
        health: health.into(),
        agent_state: agent.into(),
        tombstoned_by: if health == MemberState::Dead { "1.1".to_owned() } else { String::new() },
        ..MemberStatus::default()
    }
}

/// Returns a cluster in which n1 answers, with the advice `next` and n1 as its best survivor.
fn sight(others: [(MemberState, AgentState); 2], is_lost: bool, next: &[(Action, &str)]) -> Sight {
    let mut members = vec![member("n1", MemberState::Up, AgentState::Live)];
    members.extend(["n2", "n3"].into_iter().zip(others).map(|(name, it)| member(name, it.0, it.1)));
    let step = |(action, member): &(Action, &str)| Step {
        action: *action,
        member: Some((*member).to_owned()),
        why: "n1 is behind.\nRun:".to_owned(),
        command: String::new(),
        arguments: Vec::new(),
    };
    let best = Survivor {
        member: "n1".to_owned(),
        health: "up",
        agent_live: true,
        position: None,
        position_observed: None,
        recommended: true,
    };
    let advice = Recovery {
        cluster: "kv".to_owned(),
        quorum_lost: is_lost,
        summary: String::new(),
        survivors: vec![best],
        next: next.iter().map(step).collect(),
    };
    let cluster = ClusterStatus { name: "kv".to_owned(), members, ..ClusterStatus::default() };
    Sight { cluster, advice: Some(advice), ..Sight::default() }
}

/// Returns `seen` with the evidence in `words` in the command of its last step.
fn declaring(mut seen: Sight, words: &str) -> Sight {
    let step = seen.advice.as_mut().unwrap().next.last_mut().unwrap();
    step.arguments = words.split(' ').map(str::to_owned).collect();
    seen
}

fn proposed(id: &str, kind: Kind, target: &str, state: ProposalState) -> Proposal {
    Proposal {
        id: id.to_owned(),
        kind: kind.to_string(),
        target: target.to_owned(),
        state: state.into(),
        ..Proposal::default()
    }
}

fn ids(due: &Due) -> Vec<&str> {
    due.proposals.iter().map(|it| it.id.as_str()).collect()
}

const OFF: (MemberState, AgentState) = (MemberState::Unreachable, AgentState::Silent);
const DOWN: (MemberState, AgentState) = (MemberState::Down, AgentState::Live);
const UP: (MemberState, AgentState) = (MemberState::Up, AgentState::Live);
const GONE: (MemberState, AgentState) = (MemberState::Dead, AgentState::Silent);
const BACK: (MemberState, AgentState) = (MemberState::Dead, AgentState::Live);

#[test]
fn a_cluster_in_an_unknown_state_is_not_said_to_serve_before_a_declaration() {
    for (others, serves) in [([UP, UP], false), ([UP, DOWN], false), ([BACK, BACK], true)] {
        let verdict = ClusterVerdict { state: ServiceState::Unknown.into(), ..Default::default() };
        let due = Due::of(Sight { verdict: Some(verdict), ..sight(others, false, &[]) });
        assert_eq!(due.serves, serves, "{others:?}");
    }
}

#[test]
fn a_declaration_attests_only_what_no_agent_proves() {
    let seen = sight([DOWN, OFF], true, &[(Action::Declare, "n1")]);
    let due = Due::of(declaring(seen, "--survivor n1 --dead n2=stop --dead n3=attest:powered-off"));
    assert_eq!((due.serves, due.answering, due.steps.len()), (false, 1, 0));
    let choice = due.choice.unwrap();
    assert_eq!([&choice.attested, &choice.running], [&["n3"], &["n1"]]);
    assert_eq!(choice.cautions, ["n1 is behind.", "Run:"]);
    for (stays_off, word) in [(false, "powered-off"), (true, "stays-off")] {
        let expected = format!("--survivor=n1 --dead=n2=stop --dead=n3=attest:{word}");
        assert_eq!(choice.options(stays_off).join(" "), expected);
    }
}

#[test]
fn a_reseat_is_known_before_the_seat_has_an_agent() {
    for (adapter, reseats) in [("etcd", false), ("inferadb-ledger", true)] {
        let mut seen = sight([OFF, OFF], true, &[(Action::Declare, "n1")]);
        seen.cluster.adapter = adapter.to_owned();
        assert_eq!(Due::of(seen).choice.unwrap().reseats, reseats, "{adapter}");
    }
}

#[test]
fn a_live_member_is_held_first_unless_a_proof_fences_it() {
    let due = Due::of(sight([UP, OFF], true, &[(Action::Hold, "n2")]));
    assert_eq!((due.choice, due.steps[0].action), (None, Action::Hold));
    let seen = sight([UP, OFF], true, &[(Action::Declare, "n1")]);
    let choice = Due::of(declaring(seen, "--fenced n2=proof --dead n3=proof")).choice.unwrap();
    assert!(choice.attested.is_empty());
    assert_eq!(choice.options(true), ["--survivor=n1", "--dead=n3=proof", "--fenced=n2=proof"]);
}

#[test]
fn a_cold_start_and_a_stuck_action_are_left_to_the_advice() {
    for next in [&[(Action::Start, "n1")][..], &[(Action::Abandon, "n2"), (Action::Declare, "n1")]]
    {
        let due = Due::of(sight([OFF, OFF], true, next));
        assert_eq!((due.choice, due.steps.len()), (None, next.len()));
    }
}

#[test]
fn nobody_votes_on_a_start_that_the_advice_wants_repeated() {
    let proposals = vec![proposed("start", Kind::DeclareDead, "cluster:kv", ProposalState::Open)];
    let due = Due::of(Sight { proposals, ..sight([DOWN, DOWN], true, &[(Action::Start, "n1")]) });
    assert!(due.proposals.is_empty() && due.choice.is_none());
    assert_eq!(due.steps[0].action, Action::Start);
}

#[test]
fn a_dead_member_can_be_the_second_choice_of_survivor() {
    let mut seen = sight([BACK, GONE], true, &[(Action::Declare, "n2")]);
    seen.cluster.members[0] = member("n1", MemberState::Unreachable, AgentState::Silent);
    let due = Due::of(declaring(seen, "--dead n1=attest:powered-off --dead n3=attest:powered-off"));
    assert!(!due.serves && due.returned.is_empty() && due.lost.is_empty());
    let choice = due.choice.unwrap();
    assert_eq!(choice.survivor, "n2");
    assert_eq!(choice.attested, ["n1", "n3"]);
}

#[test]
fn all_operators_vote_on_the_oldest_declaration_and_none_once_the_cluster_serves() {
    let open = |id| proposed(id, Kind::DeclareDead, "cluster:kv", ProposalState::Open);
    let restart = proposed("restart", Kind::Restart, "member:n2", ProposalState::Open);
    let proposals = vec![restart, open("old"), open("new")];
    let lost = sight([OFF, OFF], true, &[(Action::Declare, "n1")]);
    let due = Due::of(Sight { proposals: proposals.clone(), ..lost });
    assert_eq!((ids(&due), &due.choice), (vec!["old"], &None));
    let due = Due::of(Sight { proposals, ..sight([UP, UP], false, &[]) });
    assert!(due.serves && due.proposals.is_empty());
}

#[test]
fn a_member_that_was_not_declared_dead_is_never_rejoined() {
    let due = Due::of(sight([UP, DOWN], false, &[(Action::Rejoin, "n3")]));
    assert!(due.serves && due.returned.is_empty() && due.lost.is_empty());
}

#[test]
fn dead_members_are_sorted_by_what_they_need() {
    let replaced = BTreeSet::from(["n3".to_owned()]);
    let due = Due::of(Sight { replaced, ..sight([GONE, GONE], false, &[]) });
    assert_eq!([due.lost, due.joined], [["n2"], ["n3"]]);

    let next = [(Action::Rejoin, "n2"), (Action::Rejoin, "n3")];
    let proposals = vec![proposed("n2", Kind::Readmit, "member:n2", ProposalState::Open)];
    let due = Due::of(Sight { proposals, ..sight([BACK, BACK], false, &next) });
    assert_eq!(ids(&due), ["n2"]);
    assert_eq!(due.returned, ["n3"]);
}

#[test]
fn nothing_is_rejoined_while_the_verdict_says_that_the_cluster_does_not_serve() {
    for (state, cause) in
        [(ServiceState::NotServing, "no-writes"), (ServiceState::Degraded, ELECTING)]
    {
        let mut verdict = ClusterVerdict::default();
        (verdict.state, verdict.cause) = (state.into(), cause.to_owned());
        let seen = sight([BACK, GONE], false, &[(Action::Rejoin, "n2")]);
        let due = Due::of(Sight { verdict: Some(verdict), ..seen });
        assert!(!due.serves && due.returned.is_empty() && due.lost.is_empty());
    }
}
