//! A charter's electorates and their tallies, which its validation needs too.

mod parties;

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use borsh::{BorshDeserialize, BorshSerialize};

use super::{Charter, ClassPolicy};
use crate::id::{ClusterId, Domain, KeyName, MemberId};
use crate::mutant;
use crate::remediation::{Class, Kind};
use crate::vote::Verdict;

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

/// The voters of one proposal, and the number of approvals needed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Electorate {
    /// The proposal's class.
    pub class: Class,
    /// That class's policy.
    pub policy: ClassPolicy,
    /// The observers' voices, each with its observers. Under version 2 this includes the voices of
    /// targeted members, which may approve but are not counted in `voices`. With parties,
    /// each voice is a party with all its keys. Otherwise a key that may only vote is a voice here.
    pub observers: BTreeMap<Voice, BTreeSet<KeyName>>,
    /// The operators with full rights. Without parties, each is a voice of its own.
    pub operators: BTreeSet<KeyName>,
    /// n: the number of voices that the fraction applies to.
    pub voices: u32,
    /// The approvals needed.
    pub need: u32,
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
        Self::of_targets(charter, cluster, kind, &target.cloned().into_iter().collect(), out)
    }

    pub(crate) fn of_targets(
        charter: &Charter,
        cluster: &ClusterId,
        kind: Kind,
        targets: &BTreeSet<MemberId>,
        out: &BTreeSet<MemberId>,
    ) -> Option<Self> {
        charter.cluster(cluster)?;
        let class = kind.class();
        let policy = charter.policy(cluster, class)?;
        let mut observers: BTreeMap<Voice, BTreeSet<KeyName>> = BTreeMap::new();
        let mut targeted = observers.clone();
        let lines = charter.observers(cluster).filter(|_| kind.has_probe());
        let lines = lines.filter(|line| !out.contains(&line.member));
        if charter.has_parties() {
            let operators = charter.operator.iter().map(|line| line.key.name());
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
        let electorate = Self::new(class, policy, observers, operators(charter));
        let electorate =
            if charter.is_v2() { electorate.with_v2_rules(targeted) } else { electorate };
        Some(electorate.with_rights(charter))
    }

    /// Lets a key that may only vote keep an operator's voice, without counting as an operator.
    fn with_rights(mut self, charter: &Charter) -> Self {
        let limited: Vec<KeyName> =
            self.operators.iter().filter(|name| !charter.has_full_rights(name)).cloned().collect();
        for name in limited {
            self.operators.remove(&name);
            self.observers.insert(Voice::Operator(name.clone()), BTreeSet::from([name]));
        }
        self
    }

    /// Applies the rules of version 2: a majority of the operators decides where no observer is in
    /// n, and elsewhere the `targeted` voices may approve without being counted in n.
    fn with_v2_rules(mut self, targeted: BTreeMap<Voice, BTreeSet<KeyName>>) -> Self {
        if !self.observers.is_empty() {
            for (voice, names) in targeted {
                // A domain stays one voice: if it is in n, its other observers speak for it.
                self.observers.entry(voice).or_insert(names);
            }
        } else if self.class != Class::Abandon {
            self.need = self.majority_of(self.voices);
            if mutant::is("one-operator-decides-alone") {
                (self.need, self.policy.operators) = (1, 0);
            }
        }
        self
    }

    /// Returns the electorate of a charter or an incarnation: the operators.
    pub fn of_charter(charter: &Charter) -> Option<Self> {
        let policy = charter.charter_policy()?;
        Some(if charter.has_parties() {
            Self::of_parties(charter, (Class::Charter, policy), charter.full_operators())
        } else {
            let operators = charter.full_operators().cloned().collect();
            Self::new(Class::Charter, policy, BTreeMap::new(), operators)
        })
    }

    fn new(
        class: Class,
        policy: ClassPolicy,
        observers: BTreeMap<Voice, BTreeSet<KeyName>>,
        operators: BTreeSet<KeyName>,
    ) -> Self {
        let mut voices = observers.len();
        // Operators' approvals always count. Operators are in n only if required, or the only
        // voters.
        match class {
            Class::Irreversible | Class::Charter | Class::Abandon => voices += operators.len(),
            Class::Cluster | Class::Local if observers.is_empty() => voices = operators.len(),
            Class::Cluster | Class::Local => {}
        }
        let voices = u32::try_from(voices).unwrap_or(u32::MAX);
        let need = policy.need(voices);
        Self { class, policy, observers, operators, voices, need }
    }

    /// Returns how many operators win `kind` without any observer, if `charter` lets them (rules version 3).
    ///
    /// Observers abstain from whatever their adapters cannot judge, and the log cannot tell when. So the
    /// operators' majority lifts a restriction, and all of them reach any other reversible kind. The
    /// policy's minimum holds for both, even if it exceeds their number.
    fn operators_alone(&self, charter: &Charter, kind: Kind) -> Option<u32> {
        let is_reversible = matches!(self.class, Class::Local | Class::Cluster)
            || mutant::is("operators-alone-do-anything");
        if !is_reversible || !charter.is_v3() || mutant::is("operators-need-observers") {
            return None;
        }
        let all = self.operator_count();
        let is_undo = kind.lifts_a_restriction() && !mutant::is("undo-needs-every-operator");
        Some(if is_undo || mutant::is("majority-does-anything-reversible") {
            self.majority_of(all)
        } else if mutant::is("operators-undercut-minimum") {
            all
        } else {
            self.majority_of(all).max(all)
        })
    }

    /// Returns more than half of `voices`, and at least the policy's minimum and 2.
    fn majority_of(&self, voices: u32) -> u32 {
        let min = self.policy.min.max(2);
        ClassPolicy { numerator: 1, denominator: 2, min, ..self.policy }.need(voices)
    }

    fn operator_count(&self) -> u32 {
        u32::try_from(self.operators.len()).unwrap_or(u32::MAX)
    }

    /// Counts the votes against the class's threshold alone, ignoring those of `equivocators`. A
    /// proposal is decided by [`Electorate::tally_under`].
    pub fn tally(
        &self,
        approvers: &BTreeSet<KeyName>,
        rejecters: &BTreeSet<KeyName>,
        equivocators: &BTreeSet<KeyName>,
    ) -> Tally {
        self.tally_of(None, &Votes { approvers, rejecters, equivocators })
    }

    /// Counts like [`Electorate::tally`], and also lets the operators win `kind` alone where `charter`
    /// does.
    pub fn tally_under(
        &self,
        charter: &Charter,
        kind: Kind,
        approvers: &BTreeSet<KeyName>,
        rejecters: &BTreeSet<KeyName>,
        equivocators: &BTreeSet<KeyName>,
    ) -> Tally {
        let votes = Votes { approvers, rejecters, equivocators };
        self.tally_of(self.operators_alone(charter, kind), &votes)
    }

    fn tally_of(&self, alone: Option<u32>, votes: &Votes<'_>) -> Tally {
        if self.has_parties() {
            return self.tally_of_parties(&|name| votes.of_key(name));
        }
        self.tally_by(alone, |names| votes.of_keys(names))
    }

    /// Counts `votes`, which must be strictly sorted by name, in one pass. Also returns those who
    /// have not voted: the operators, then the observers by voice.
    pub fn roll_call(
        &self,
        votes: &[(KeyName, Verdict)],
        equivocators: &BTreeSet<KeyName>,
    ) -> (Tally, Vec<KeyName>) {
        self.roll_call_by(None, votes, equivocators)
    }

    /// Counts like [`Electorate::roll_call`], with the result of [`Electorate::tally_under`].
    pub fn roll_call_under(
        &self,
        charter: &Charter,
        kind: Kind,
        votes: &[(KeyName, Verdict)],
        equivocators: &BTreeSet<KeyName>,
    ) -> (Tally, Vec<KeyName>) {
        self.roll_call_by(self.operators_alone(charter, kind), votes, equivocators)
    }

    fn roll_call_by(
        &self,
        alone: Option<u32>,
        votes: &[(KeyName, Verdict)],
        equivocators: &BTreeSet<KeyName>,
    ) -> (Tally, Vec<KeyName>) {
        if self.has_parties() {
            let vote = |name: &KeyName| {
                let at = votes.binary_search_by(|(voter, _)| voter.cmp(name)).ok();
                match at.and_then(|at| votes.get(at)) {
                    _ if equivocators.contains(name) => VoteStatus::Against,
                    Some((_, Verdict::Approve)) => VoteStatus::For,
                    Some((_, Verdict::Reject)) => VoteStatus::Against,
                    None => VoteStatus::Open,
                }
            };
            return (self.tally_of_parties(&vote), self.missing_of_parties(&vote));
        }
        let mut silent = Vec::with_capacity(self.operators.len().saturating_sub(votes.len()));
        let tally = self.tally_by(alone, |names| {
            let from = votes.partition_point(|(voter, _)| Some(voter) < names.first());
            let mut rest = votes.get(from..).unwrap_or_default();
            VoteCount::of(names.iter().map(|name| match advance_to(&mut rest, name) {
                _ if equivocators.contains(name) => VoteStatus::Against,
                Some(Verdict::Approve) => VoteStatus::For,
                Some(Verdict::Reject) => VoteStatus::Against,
                None => {
                    silent.push(name.clone());
                    VoteStatus::Open
                }
            }))
        });
        (tally, silent)
    }

    /// Calls `said` for the operators, then for the observers of each voice. `alone` operators win by
    /// themselves.
    fn tally_by(
        &self,
        alone: Option<u32>,
        mut said: impl FnMut(&BTreeSet<KeyName>) -> VoteCount,
    ) -> Tally {
        let operators = said(&self.operators);
        let voices = self.observers.values();
        let observers = VoteCount::of(voices.map(|members| said(members).as_voice(members.len())));
        let mut have = observers.approving + operators.approving;
        if mutant::is("vote-counted-twice") {
            have += operators.approving;
        }
        let operators_need =
            if mutant::is("operators-not-needed") { 0 } else { self.policy.operators };
        let result = if have >= self.need && operators.approving >= operators_need {
            TallyResult::Won
        } else if have + observers.open + operators.open < self.need
            || operators.approving + operators.open < self.policy.operators
        {
            TallyResult::Lost
        } else {
            TallyResult::Pending
        };
        let tally = Tally {
            result,
            have,
            need: self.need,
            voices: self.voices,
            operators_have: operators.approving,
            operators_need: self.policy.operators,
        };
        let Some(need) = alone.filter(|_| !tally.is_won()) else { return tally };
        let required = need.max(operators_need);
        // While only operators approve, their own count says how many votes are really missing.
        let is_nearer = operators.approving > 0 && observers.approving == 0 && need < self.need;
        let result = if operators.approving >= required {
            TallyResult::Won
        } else if operators.approving + operators.open >= required && (is_nearer || tally.is_lost())
        {
            TallyResult::Pending
        } else {
            return tally;
        };
        Tally { result, have: operators.approving, need, voices: self.operator_count(), ..tally }
    }

    /// Returns the tally if all voters approved. A class is reachable if that tally is won.
    pub fn everybody(&self) -> Tally {
        if self.has_parties() {
            return self.tally_of_parties(&|_| VoteStatus::For);
        }
        self.tally_by(None, |names| VoteCount {
            approving: u32::try_from(names.len()).unwrap_or(u32::MAX),
            open: 0,
        })
    }

    /// Returns whether a key has a voice here, alone or in its domain.
    pub fn has(&self, name: &KeyName) -> bool {
        self.operators.contains(name) || self.observers.values().any(|voice| voice.contains(name))
    }
}

fn operators(charter: &Charter) -> BTreeSet<KeyName> {
    charter.operator.iter().map(|line| line.key.name().clone()).collect()
}

/// Returns the vote of `name`, and advances the sorted `votes` past it.
fn advance_to(votes: &mut &[(KeyName, Verdict)], name: &KeyName) -> Option<Verdict> {
    loop {
        let ((voter, verdict), rest) = votes.split_first()?;
        match voter.cmp(name) {
            Ordering::Less => *votes = rest,
            Ordering::Equal => {
                *votes = rest;
                return Some(*verdict);
            }
            Ordering::Greater => return None,
        }
    }
}

/// The vote of one voice so far.
#[derive(Clone, Copy, PartialEq, Eq)]
enum VoteStatus {
    For,
    Open,
    Against,
}

struct Votes<'a> {
    approvers: &'a BTreeSet<KeyName>,
    rejecters: &'a BTreeSet<KeyName>,
    equivocators: &'a BTreeSet<KeyName>,
}

impl Votes<'_> {
    fn of_keys(&self, names: &BTreeSet<KeyName>) -> VoteCount {
        VoteCount::of(names.iter().map(|name| self.of_key(name)))
    }

    fn of_key(&self, name: &KeyName) -> VoteStatus {
        if self.equivocators.contains(name) || self.rejecters.contains(name) {
            // Both at once is equivocation too, proven or not: it never counts as an approval.
            return VoteStatus::Against;
        }
        if self.approvers.contains(name) { VoteStatus::For } else { VoteStatus::Open }
    }
}

/// The number of voters that approve or still may. A charter's size keeps both within `u32`.
#[derive(Default)]
struct VoteCount {
    approving: u32,
    open: u32,
}

impl VoteCount {
    fn of(votes: impl Iterator<Item = VoteStatus>) -> Self {
        votes.fold(Self::default(), |mut said, vote| {
            match vote {
                VoteStatus::For => said.approving += 1,
                VoteStatus::Open => said.open += 1,
                VoteStatus::Against => {}
            }
            said
        })
    }

    /// Returns a domain's vote, which needs more than half of its observers.
    fn as_voice(&self, members: usize) -> VoteStatus {
        let is_most = |some: u32| some as usize * 2 > members;
        if is_most(self.approving) {
            VoteStatus::For
        } else if is_most(self.approving + self.open) {
            VoteStatus::Open
        } else {
            VoteStatus::Against
        }
    }
}

/// The status of a tally.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum TallyResult {
    /// More votes can decide it.
    Pending,
    /// Enough approvals, operators among them.
    Won,
    /// The remaining votes cannot win it.
    Lost,
}

/// The votes on one proposal, counted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Tally {
    /// Pending, won or lost.
    pub result: TallyResult,
    /// Voices that approve.
    pub have: u32,
    /// Approvals needed.
    pub need: u32,
    /// n: the number of voices that the fraction applies to.
    pub voices: u32,
    /// Operators that approve.
    pub operators_have: u32,
    /// Operators needed among the approvals.
    pub operators_need: u32,
}

impl Tally {
    /// Returns whether enough approve.
    pub fn is_won(&self) -> bool {
        self.result == TallyResult::Won
    }

    /// Returns whether it can no longer be won.
    pub fn is_lost(&self) -> bool {
        self.result == TallyResult::Lost
    }
}
