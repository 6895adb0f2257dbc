//! A charter's electorates and their tallies, which its validation needs too.
//!
//! Every verifier counts a vote through [`Electorate::tally`] or [`Electorate::roll_call`], which share
//! one implementation. The charter selects how: [`two_ways`] for one team, [`parties`] for several
//! organisations, and [`pooled`] for amendments and for the decisions in old logs.
//!
//! * The count is a function of the charter, the proposal, the members that are out and the votes. If two verifiers
//!   counted differently, the state machine could write a decision that the cosigners refuse.
//! * Agents have a voice only on an action whose ground they can measure. On any other, their approval would say
//!   nothing.
//! * A failure domain is one voice, because its observers may share a partition or a fault.
//! * A key that has signed two different votes counts as a rejection, because nobody can tell which one was meant.

mod parties;
mod pooled;
mod tally;
mod two_ways;

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

pub use self::tally::{Tally, TallyResult};
use self::tally::{VoteCount, VoteStatus};
use super::{Charter, ClassPolicy, Party};
use crate::id::{ClusterId, Domain, KeyName, MemberId};
use crate::proposal::Proposal;
use crate::remediation::{Class, Kind};
use crate::vote::VoteChoice;

/// Returns k = ⌊(n + f) / 2⌋ + 1, so that any two sets of k coordinators share more than f.
pub const fn coordinator_threshold(coordinators: u32, faults: u32) -> u32 {
    (coordinators + faults) / 2 + 1
}

/// One voice of an electorate.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Voice {
    /// All observers of one failure domain.
    Domain(Domain),
    /// One observer whose member has no domain.
    Observer(KeyName),
    /// One operator.
    Operator(KeyName),
}

/// The way in which an electorate's votes are counted.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Counting {
    /// The agents' threshold, or a majority of the operators' `keys`.
    TwoWays { keys: u32 },
    /// A quorum of parties. Fewer suffice with the `owner` of a local action.
    Parties { owner: Option<Party> },
    /// All approvals add up. Under rules versions 3 and 4, `alone` operators also win by themselves.
    Pooled { alone: Option<u32> },
}

/// The voters of one proposal, and the number of approvals needed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Electorate {
    /// The proposal's class.
    pub class: Class,
    /// The policy that applies to the proposal.
    pub policy: ClassPolicy,
    /// The observers' voices, each with its observers. This includes the voices of targeted members,
    /// which may approve but are not counted in `voices`. With parties, each voice is a party with all
    /// its keys. Otherwise a key that may only vote is a voice here.
    pub observers: BTreeMap<Voice, BTreeSet<KeyName>>,
    /// The operators with full rights. Without parties, each is a voice of its own.
    pub operators: BTreeSet<KeyName>,
    /// n: the number of voices that the policy's fraction applies to.
    pub voices: u32,
    /// The approvals that the fraction asks for.
    pub need: u32,
    counting: Counting,
}

impl Electorate {
    /// Returns the electorate of a kind of remediation on `target`, without the observers of `out`.
    pub fn of(
        charter: &Charter,
        cluster: &ClusterId,
        kind: Kind,
        target: Option<&MemberId>,
        out: &BTreeSet<MemberId>,
    ) -> Option<Self> {
        let targets = target.cloned().into_iter().collect();
        Self::of_targets(charter, cluster, (kind, kind.has_probe()), &targets, out)
    }

    /// Agents have a voice only if the action `is_measured`.
    pub(crate) fn of_targets(
        charter: &Charter,
        cluster: &ClusterId,
        (kind, is_measured): (Kind, bool),
        targets: &BTreeSet<MemberId>,
        out: &BTreeSet<MemberId>,
    ) -> Option<Self> {
        charter.cluster(cluster)?;
        let class = kind.class();
        let policy = charter.policy(cluster, class)?;
        let mut observers: BTreeMap<Voice, BTreeSet<KeyName>> = BTreeMap::new();
        let mut targeted = observers.clone();
        // Without observers, the operators are the only voters. That is how `run` is left to people.
        let agents_vote =
            is_measured || kind == Kind::Run && crate::mutant::is("agents-approve-a-run");
        let lines = charter.observers(cluster).filter(|_| agents_vote);
        let lines = lines.filter(|line| !out.contains(&line.member));
        let operators = charter.operator.iter().map(|line| line.key.name());
        if charter.has_parties() {
            let voters = operators.chain(lines.map(|line| line.key.name()));
            return Some(Self::of_parties(charter, (class, policy), voters));
        }
        for line in lines {
            let name = line.key.name().clone();
            let domain = charter.member(cluster, &line.member).and_then(|line| line.domain.clone());
            let voice = domain.map_or_else(|| Voice::Observer(name.clone()), Voice::Domain);
            // A target's observer is part of n only where the action can do it no lasting harm.
            let is_targeted = class != Class::Local && targets.contains(&line.member);
            let voices = if is_targeted { &mut targeted } else { &mut observers };
            voices.entry(voice).or_default().insert(name);
        }
        let mut electorate = if charter.is_v5() {
            Self::of_two_ways(charter, (class, policy), observers)
        } else {
            Self::of_old_rules(charter, (kind, policy), observers)
        };
        if charter.is_v2() && !electorate.observers.is_empty() {
            for (voice, names) in targeted {
                // A domain stays one voice: if it is in n, its other observers speak for it.
                electorate.observers.entry(voice).or_insert(names);
            }
        }
        // These keys may only vote. Kept apart from `operators`, they never meet a policy's demand for operators
        // with full rights.
        for name in operators.filter(|name| !electorate.operators.contains(*name)) {
            let voice = Voice::Operator(name.clone());
            electorate.observers.insert(voice, BTreeSet::from([name.clone()]));
        }
        Some(electorate)
    }

    /// Returns the electorate of a member's return. The vote on its declaration is its authority, so one
    /// signature on the place is enough. Operators may add theirs, which a host's consent can require.
    pub(crate) fn of_return(charter: &Charter, proposal: &Proposal) -> Option<Self> {
        let (rules, agent) =
            ((proposal.kind.class(), charter.policy_of(proposal)?), &proposal.proposer);
        let observers = [(Voice::Observer(agent.clone()), [agent.clone()].into())].into();
        let counting = Counting::Pooled { alone: None };
        Some(Self { need: 1, ..Self::new(charter, rules, observers, 1, counting) })
    }

    /// Returns the electorate of a charter or an incarnation: the operators with full rights.
    pub fn of_charter(charter: &Charter) -> Option<Self> {
        let policy = charter.charter_policy()?;
        Some(if charter.has_parties() {
            Self::of_parties(charter, (Class::Charter, policy), charter.full_operators())
        } else {
            let (voices, counting) =
                (charter.full_operators().count(), Counting::Pooled { alone: None });
            Self::new(charter, (Class::Charter, policy), BTreeMap::new(), voices, counting)
        })
    }

    fn new(
        charter: &Charter,
        (class, policy): (Class, ClassPolicy),
        observers: BTreeMap<Voice, BTreeSet<KeyName>>,
        voices: usize,
        counting: Counting,
    ) -> Self {
        let (operators, voices) = (charter.full_operators().cloned().collect(), count(voices));
        Self { class, policy, observers, operators, voices, need: policy.need(voices), counting }
    }

    /// Returns more than half of `voices`, and at least the policy's minimum and 2.
    fn majority_of(&self, voices: u32) -> u32 {
        let min = self.policy.min.max(2);
        ClassPolicy { numerator: 1, denominator: 2, min, ..self.policy }.need(voices)
    }

    /// Returns the most voices, beside the operators with full rights, on which a won tally rests.
    pub fn voices_to_win(&self) -> u32 {
        match self.counting {
            Counting::TwoWays { keys } => self.need.max(self.majority_of(keys)),
            Counting::Parties { .. } | Counting::Pooled { .. } => self.need,
        }
    }

    /// Counts the votes. Each of the `equivocators` counts as a rejection.
    pub fn tally(
        &self,
        approvers: &BTreeSet<KeyName>,
        rejecters: &BTreeSet<KeyName>,
        equivocators: &BTreeSet<KeyName>,
    ) -> Tally {
        self.count(&mut |name| {
            if equivocators.contains(name) || rejecters.contains(name) {
                VoteStatus::Against
            } else if approvers.contains(name) {
                VoteStatus::For
            } else {
                VoteStatus::Open
            }
        })
    }

    /// Counts `votes`, which must be strictly sorted by name. Also returns those who have not voted:
    /// the operators, then the observers by voice.
    pub fn roll_call(
        &self,
        votes: &[(KeyName, VoteChoice)],
        equivocators: &BTreeSet<KeyName>,
    ) -> (Tally, Vec<KeyName>) {
        let mut cursor = Cursor { votes, at: 0 };
        let mut vote = |name: &KeyName| match cursor.find(name) {
            _ if equivocators.contains(name) => VoteStatus::Against,
            Some(VoteChoice::Approve) => VoteStatus::For,
            Some(VoteChoice::Reject) => VoteStatus::Against,
            None => VoteStatus::Open,
        };
        if self.has_parties() {
            return (self.count(&mut vote), self.missing_of_parties(&mut vote));
        }
        let mut silent = Vec::with_capacity(self.operators.len().saturating_sub(votes.len()));
        let tally = self.count(&mut |name| {
            let status = vote(name);
            silent.extend((status == VoteStatus::Open).then(|| name.clone()));
            status
        });
        (tally, silent)
    }

    /// Returns the tally if all voters approved. A class is reachable if that tally is won.
    pub fn everybody(&self) -> Tally {
        self.count(&mut |_| VoteStatus::For)
    }

    /// Counts the votes, given that of each key. Without parties it asks once for each: the operators
    /// first, then the observers by voice.
    fn count(&self, vote: &mut dyn FnMut(&KeyName) -> VoteStatus) -> Tally {
        match &self.counting {
            Counting::TwoWays { keys } => self.tally_of_two_ways(*keys, self.turnout(vote)),
            Counting::Parties { owner } => self.tally_of_parties(owner.as_ref(), vote),
            Counting::Pooled { alone } => self.tally_of_pool(*alone, self.turnout(vote)),
        }
    }

    fn turnout(&self, vote: &mut dyn FnMut(&KeyName) -> VoteStatus) -> Turnout {
        let operators = VoteCount::of(self.operators.iter().map(&mut *vote));
        let mut turnout = Turnout { operators, ..Turnout::default() };
        for (voice, keys) in &self.observers {
            let group = match voice {
                Voice::Operator(_) => &mut turnout.voters,
                Voice::Domain(_) | Voice::Observer(_) => &mut turnout.agents,
            };
            group.record(VoteCount::of(keys.iter().map(&mut *vote)).as_voice(keys.len()));
        }
        turnout
    }

    /// Returns whether a key has a voice here, alone or in its domain.
    pub fn has(&self, name: &KeyName) -> bool {
        self.operators.contains(name) || self.observers.values().any(|voice| voice.contains(name))
    }
}

/// The votes of an electorate without parties, by the kind of voice.
#[derive(Clone, Copy, Default)]
struct Turnout {
    /// The operators with full rights.
    operators: VoteCount,
    /// The operators' keys that may only vote.
    voters: VoteCount,
    agents: VoteCount,
}

fn count(items: usize) -> u32 {
    u32::try_from(items).unwrap_or(u32::MAX)
}

/// Looks keys up in sorted votes. Each vote is counted against all keys, which mostly come in order,
/// so the next position is tried before a search.
struct Cursor<'a> {
    votes: &'a [(KeyName, VoteChoice)],
    /// All votes before this position sort before the key that was looked up last, or are its own.
    at: usize,
}

impl Cursor<'_> {
    fn find(&mut self, name: &KeyName) -> Option<VoteChoice> {
        let order = |at: usize| self.votes.get(at).map(|(voter, _)| voter.cmp(name));
        let is_past = || self.at.checked_sub(1).and_then(order).is_none_or(Ordering::is_lt);
        let found = match order(self.at) {
            Some(Ordering::Equal) => Ok(self.at),
            Some(Ordering::Greater) | None if is_past() => Err(self.at),
            Some(_) | None => self.votes.binary_search_by(|(voter, _)| voter.cmp(name)),
        };
        self.at = found.map_or_else(|next| next, |at| at + 1);
        self.votes.get(found.ok()?).map(|(_, verdict)| *verdict)
    }
}
