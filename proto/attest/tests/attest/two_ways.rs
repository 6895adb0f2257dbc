//! The tally of one team, against a plain statement of its rule.

use std::collections::BTreeSet;

use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use proptest::sample::select;
use quorate_attest::charter::{AgentLine, AgentMode, Charter, MemberLine, OperatorLine, Version};
use quorate_attest::history::LeafRefused;
use quorate_attest::id::KeyName;
use quorate_attest::leaf::Leaf;
use quorate_attest::proposal::Proposal;
use quorate_attest::quorum::{Electorate, Silenced, TallyResult};
use quorate_attest::remediation::{Class, Kind};
use quorate_attest::vote::VoteChoice;

use crate::fixture::{OPERATORS, World, charter, key_name, signer};

/// The votes of a deployment's keys, where `None` is silence. The first agent is the target's.
#[derive(Debug, Clone)]
struct Poll {
    full: Vec<Option<VoteChoice>>,
    vote_only: Vec<Option<VoteChoice>>,
    agents: Vec<Option<VoteChoice>>,
}

impl Poll {
    fn charter(&self) -> Charter {
        let mut charter = Charter { operator: vec![], member: vec![], agent: vec![], ..charter() };
        charter.set_version(Version::LATEST);
        for line in charter.class.iter_mut() {
            let (numerator, denominator) = fraction(line.class);
            (line.policy.numerator, line.policy.denominator) = (numerator, denominator);
            line.policy.min = 2;
            line.policy.operators = if line.class == Class::Irreversible { 2 } else { 0 };
        }
        let cluster = charter.cluster[0].name.clone();
        for (name, _) in self.named() {
            let key = signer(&name).vkey().clone();
            if let Some(member) = name.strip_prefix("agent/") {
                let (cluster, member) = (cluster.clone(), member.parse().unwrap());
                let line = AgentLine { cluster, member, mode: AgentMode::Observer, key };
                let (cluster, member) = (line.cluster.clone(), line.member.clone());
                charter.member.push(MemberLine { cluster, member, domain: None });
                charter.agent.push(line);
                continue;
            }
            let line = OperatorLine { domain: None, key };
            if name.starts_with("operator/v") {
                charter.set_only_votes(&line).unwrap();
            }
            charter.operator.push(line);
        }
        charter
    }

    /// Lists the votes by the keys' short names, in their sorted order.
    fn named(&self) -> Vec<(String, Option<VoteChoice>)> {
        let groups = [
            ("agent/m", &self.agents),
            ("operator/o", &self.full),
            ("operator/v", &self.vote_only),
        ];
        let name = |(prefix, votes): (&str, &Vec<Option<VoteChoice>>)| -> Vec<_> {
            votes.iter().enumerate().map(|(at, vote)| (format!("{prefix}{at}"), *vote)).collect()
        };
        groups.into_iter().flat_map(name).collect()
    }

    fn who(&self, verdict: VoteChoice) -> BTreeSet<KeyName> {
        let voters = self.named().into_iter().filter(|(_, vote)| *vote == Some(verdict));
        voters.map(|(name, _)| key_name(&name)).collect()
    }

    /// The rule in plain words, for the class `cluster` and above.
    fn result(&self, kind: Kind, has_loss: bool) -> TallyResult {
        let keys = [self.full.clone(), self.vote_only.clone()].concat();
        let is_approved = |counts: &dyn Fn(&Option<VoteChoice>) -> bool| {
            let some =
                |votes: &[Option<VoteChoice>]| votes.iter().filter(|vote| counts(vote)).count();
            let (numerator, denominator) = fraction(kind.class());
            let others = self.agents.len() - 1;
            let by_measurement = kind.has_probe()
                && others > 0
                && some(&self.agents) >= 2
                && some(&self.agents) * denominator as usize > others * numerator as usize;
            let by_people = some(&keys) >= 2 && some(&keys) * 2 > keys.len();
            let is_grave = has_loss || kind.class() == Class::Irreversible;
            (by_measurement || by_people) && (!is_grave || some(&self.full) * 2 > self.full.len())
        };
        let rejections = keys.iter().filter(|vote| **vote == Some(VoteChoice::Reject)).count();
        if rejections * 2 >= keys.len() || !is_approved(&|vote| *vote != Some(VoteChoice::Reject)) {
            TallyResult::Lost
        } else if is_approved(&|vote| *vote == Some(VoteChoice::Approve)) {
            TallyResult::Won
        } else {
            TallyResult::Pending
        }
    }
}

/// Returns the fraction that `init` writes for a class.
fn fraction(class: Class) -> (u32, u32) {
    if class == Class::Cluster { (2, 3) } else { (1, 2) }
}

fn some_poll() -> impl Strategy<Value = Poll> {
    let verdicts = [VoteChoice::Approve, VoteChoice::Approve, VoteChoice::Reject];
    let vote = || option::weighted(0.7, select(verdicts.to_vec()));
    (vec(vote(), 2..10), vec(vote(), 0..5), vec(vote(), 1..10))
        .prop_map(|(full, vote_only, agents)| Poll { full, vote_only, agents })
}

fn some_kind() -> impl Strategy<Value = Kind> {
    let is_counted = |kind: &Kind| matches!(kind.class(), Class::Cluster | Class::Irreversible);
    select(Kind::ALL.iter().copied().filter(is_counted).collect::<Vec<_>>())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1_000))]

    #[test]
    fn the_tally_follows_the_plain_rule_however_the_target_is_spelled(
        poll in some_poll(),
        kind in some_kind(),
        loss in select(vec![None, Some("0"), Some("40"), Some("unknown"), Some("any")]),
        target in select(vec!["member:m0", "peer:m0", "key:quorate.example/testnet/agent/m0"]),
    ) {
        let param = loss.iter().map(|it| format!("accept-loss {it}").parse().unwrap()).collect();
        let proposal =
            Proposal { target: target.parse().unwrap(), param, ..World::new().proposal(kind) };
        let electorate =
            Electorate::of_proposal(&poll.charter(), &proposal, Silenced::NOBODY).unwrap();
        let (approvers, rejecters) = (poll.who(VoteChoice::Approve), poll.who(VoteChoice::Reject));
        let tally = electorate.tally(&approvers, &rejecters, &BTreeSet::new());
        prop_assert_eq!(tally.result, poll.result(kind, loss.is_some_and(|it| it != "0")));
        prop_assert!(!tally.is_won() || tally.have >= tally.need);

        let cast = poll.named().into_iter().filter_map(|(name, it)| Some((key_name(&name), it?)));
        let (called, silent) = electorate.roll_call(&cast.collect::<Vec<_>>(), &BTreeSet::new());
        prop_assert_eq!(called, tally);
        let absent = poll.named().into_iter().filter(|(_, vote)| vote.is_none());
        let absent = absent.map(|(name, _)| key_name(&name)).filter(|name| electorate.has(name));
        prop_assert_eq!(BTreeSet::from_iter(silent), absent.collect::<BTreeSet<_>>());
    }
}

#[test]
fn the_log_refuses_a_mixture_that_is_smaller_than_both_ways() {
    let mut charter = charter();
    charter.set_version(Version::LATEST);
    let mut world = World::with(charter);
    let proposal = world.proposal(Kind::AdvanceEpoch);
    let mixture = world.decision(&proposal, &["agent/neo-1", "agent/neo-2", OPERATORS[0]]);
    let refused = world.refuse(&Leaf::Decision(mixture));
    assert!(matches!(refused, LeafRefused::TooFewApprovals { have: 1, need: 2, .. }), "{refused}");
    world.append(&Leaf::Decision(world.decision(&proposal, &OPERATORS[..2]))).unwrap();
}

#[test]
fn a_minority_of_the_operators_decides_a_local_action_only_beside_an_agent() {
    let approving = |count: usize, of: usize| -> Vec<_> {
        (0..of).map(|at| (at < count).then_some(VoteChoice::Approve)).collect()
    };
    for (operators, agents, is_won) in [(3, 0, false), (4, 0, true), (1, 1, true), (0, 1, false)] {
        let poll =
            Poll { full: approving(operators, 7), vote_only: vec![], agents: approving(agents, 3) };
        let (proposal, none) = (World::new().proposal(Kind::CleanDisk), BTreeSet::new());
        let electorate = Electorate::of_proposal(&poll.charter(), &proposal, Silenced::NOBODY);
        let tally = electorate.unwrap().tally(&poll.who(VoteChoice::Approve), &none, &none);
        assert_eq!(tally.is_won(), is_won, "{operators} operators and {agents} agents");
    }
}
