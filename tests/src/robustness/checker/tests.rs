//! Each rule finds the violation that was written for it, and none in a valid history.

use quorate_attest::id::Digest;
use quorate_attest::merkle::leaf_hash;

use super::*;

const A: u8 = 1;
const B: u8 = 2;

fn id(of: u8) -> ProposalId {
    ProposalId(Digest::of(&[of]))
}

fn voter(label: &str) -> KeyName {
    format!("test.example/t/operator/{label}").parse().expect("a key name")
}

fn leaves(count: u8) -> Vec<Hash> {
    (0..count).map(|leaf| leaf_hash(&[leaf])).collect()
}

fn at(begun: u64, ended: u64, what: Call, answer: Answer) -> Operation {
    let ms = Duration::from_millis;
    Operation { begun: ms(begun), ended: ms(ended), what, answer }
}

fn act(begun: u64, ended: u64, act: Act, answer: Answer) -> Operation {
    at(begun, ended, Call::Act(act), answer)
}

fn vote(of: u8, label: &str) -> Act {
    Act::Vote { proposal: id(of), voter: voter(label), verdict: VoteChoice::Approve }
}

fn decided(of: u8, number: u64, leaf: u64) -> LoggedDecision {
    let voters = BTreeSet::from([voter("o1"), voter("o2")]);
    LoggedDecision { proposal: id(of), number, leaf, continues: false, voters }
}

/// A was decided at leaf 1, B at leaf 3; each has an outcome after it.
fn truth() -> Truth {
    let replica = Replica { leaves: leaves(5), state: "s".to_owned() };
    Truth {
        replicas: BTreeMap::from([(1, replica.clone()), (2, replica.clone()), (3, replica)]),
        decisions: vec![decided(A, 1, 1), decided(B, 2, 3)],
        outcomes: BTreeSet::from([1, 2]),
        undecided: BTreeMap::from([(id(3), None), (id(4), Some(BTreeSet::from([voter("o1")])))]),
        started: BTreeMap::from([(id(A), 1), (id(B), 1)]),
        effects: BTreeMap::from([(id(A), 1), (id(B), 1)]),
    }
}

fn told() -> Vec<Operation> {
    let decide = |of, number, leaf| Act::Decide { proposal: id(of), number, leaf };
    vec![
        act(0, 10, Act::Open(id(A)), Answer::Ok),
        act(10, 20, vote(A, "o1"), Answer::Unknown),
        act(10, 25, vote(A, "o2"), Answer::Ok),
        act(25, 40, decide(A, 1, 1), Answer::Ok),
        act(41, 50, Act::Outcome { number: 1 }, Answer::Ok),
        at(41, 45, Call::Read(leaves(3)), Answer::Ok),
        act(50, 60, Act::Open(id(B)), Answer::Unknown),
        act(60, 70, decide(B, 2, 3), Answer::Ok),
        act(60, 70, Act::Open(id(3)), Answer::Ok),
        act(70, 75, Act::Veto(id(3)), Answer::Ok),
        act(70, 75, vote(4, "o1"), Answer::Ok),
        act(70, 75, vote(4, "o3"), Answer::Fail),
        at(0, 80, Call::Watch((0..).zip(leaves(4)).collect()), Answer::Ok),
    ]
}

/// Exactly this rule is broken.
#[track_caller]
fn broken(rule: &str, told: &[Operation], truth: &Truth) {
    let found = check(told, truth);
    assert!(!found.is_empty(), "{rule} finds nothing");
    assert!(found.iter().all(|violation| violation.rule == rule), "{rule}: {found:#?}");
}

#[test]
fn a_good_history_breaks_no_rule() {
    assert_eq!(check(&told(), &truth()), Vec::new());
}

#[test]
fn a_violation_of_real_time_order_is_found() {
    let mut told = told();
    told.push(act(71, 72, Act::Open(id(A)), Answer::Ok));
    told.retain(|operation| operation.begun.as_millis() >= 50);
    broken("real-time-order", &told, &truth());
}

#[test]
fn a_proposal_is_not_decided_twice() {
    let mut truth = truth();
    truth.decisions.push(decided(A, 3, 4));
    broken("one-decision", &told(), &truth);
    // The same action under another number is no second decision.
    truth.decisions[2].continues = true;
    assert_eq!(check(&told(), &truth), Vec::new());
}

#[test]
fn a_read_of_another_log_is_found() {
    let mut told = told();
    let mut other = leaves(4);
    other[3] = leaf_hash(b"another");
    told.push(at(80, 90, Call::Read(other), Answer::Ok));
    broken("reads-are-prefixes", &told, &truth());
}

#[test]
fn a_stale_read_is_found() {
    let mut told = told();
    told.push(at(71, 72, Call::Read(leaves(3)), Answer::Ok));
    broken("reads-are-current", &told, &truth());
    // A read may miss a write that was acknowledged while it ran.
    told.last_mut().expect("the read").begun = Duration::from_millis(70);
    assert_eq!(check(&told, &truth()), Vec::new());
}

#[test]
fn a_gap_a_repetition_and_a_swap_in_a_watch_are_found() {
    let whole: Vec<(u64, Hash)> = (0..).zip(leaves(4)).collect();
    let (mut gap, mut twice, mut swap) = (whole.clone(), whole.clone(), whole);
    gap.remove(1);
    twice.insert(2, twice[1]);
    swap.swap(1, 2);
    for events in [gap, twice, swap] {
        let mut told = told();
        told.push(at(0, 90, Call::Watch(events), Answer::Ok));
        broken("watches-are-gapless", &told, &truth());
    }
}

#[test]
fn an_always_refused_operation_that_took_effect_is_found() {
    let mut told = told();
    told.retain(|operation| operation.what != Call::Act(vote(A, "o1")));
    told.push(act(10, 20, vote(A, "o1"), Answer::Fail));
    broken("refused-is-undone", &told, &truth());
    // One of its attempts may have counted.
    told.push(act(10, 20, vote(A, "o1"), Answer::Unknown));
    assert_eq!(check(&told, &truth()), Vec::new());
    told.push(act(0, 1, Act::Open(id(A)), Answer::Fail));
    assert_eq!(check(&told, &truth()), Vec::new());
}

#[test]
fn any_lost_acknowledged_operation_is_found() {
    let decide = Act::Decide { proposal: id(A), number: 1, leaf: 2 };
    for lost in [
        Act::Open(id(9)),
        vote(9, "o1"),
        vote(A, "o3"),
        vote(4, "o2"),
        Act::Veto(id(B)),
        decide,
        Act::Outcome { number: 7 },
    ] {
        let mut told = told();
        told.push(act(0, 90, lost, Answer::Ok));
        broken("acknowledged-is-kept", &told, &truth());
        told.last_mut().expect("it").answer = Answer::Unknown;
        assert_eq!(check(&told, &truth()), Vec::new());
    }
}

#[test]
fn a_second_effect_and_one_without_a_decision_are_found() {
    for (of, count) in [(A, 2), (9, 1)] {
        let mut truth = truth();
        truth.effects.insert(id(of), count);
        broken("one-effect", &told(), &truth);
        let effects = std::mem::take(&mut truth.effects);
        truth.started = effects;
        broken("one-effect", &told(), &truth);
    }
}

#[test]
fn a_replica_with_another_leaf_or_state_is_found() {
    let mut truth = truth();
    truth.replicas.get_mut(&2).expect("it").state = "t".to_owned();
    broken("replicas-are-equal", &told(), &truth);
    truth.replicas.get_mut(&2).expect("it").state = "s".to_owned();
    truth.replicas.get_mut(&3).expect("it").leaves.pop();
    broken("replicas-are-equal", &told(), &truth);
}
