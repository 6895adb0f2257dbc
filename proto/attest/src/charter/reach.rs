//! Checks that each class can be approved, and finds those that need every voter.
//!
//! A tally cannot distinguish two members whose voices have equally many observers, so one member
//! of each [`Group`] stands for the whole group.

use std::collections::{BTreeMap, BTreeSet};

use super::electorate::Electorate;
use super::{Charter, CharterError, ClusterLine, MemberLine};
use crate::id::{ClusterId, Domain, KeyName, MemberId};
use crate::operator_statement::Scope;
use crate::remediation::{Class, Kind};

/// One kind for each electorate that a charter gives: of each class, with a probe and without.
const KINDS: [Kind; 6] =
    [Kind::Restart, Kind::RemoveMember, Kind::Halt, Kind::Resync, Kind::RevokeKey, Kind::Abandon];

/// A voter whose loss would block a class.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
pub enum Missing {
    /// A member and its observer.
    #[display("member {_0}")]
    Member(MemberId),
    /// One operator.
    #[display("operator {_0}")]
    Operator(KeyName),
}

/// A warning that the loss of one member or operator would block some decisions.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
#[allow(missing_docs, reason = "a comment would only repeat the name")]
pub enum CharterWarning {
    /// Remediations of that class in that cluster.
    #[display(
        "{cluster}: without {missing} no remediation of class {class} (such as {kind}) can be \
         approved"
    )]
    ClassFragile {
        cluster: ClusterId,
        class: Class,
        /// A kind of that class: with a probe, or without.
        kind: Kind,
        missing: Missing,
    },
    /// Changes of the charter.
    #[display("without operator {missing} the charter can never be changed")]
    CharterFragile { missing: KeyName },
}

impl Charter {
    /// Rejects a charter in which a class cannot be approved even by all voters.
    ///
    /// That also keeps every undo within the operators' reach under rules version 3: only they vote on a
    /// halt, so they are enough for the minimum of its class.
    pub(super) fn check_reach(&self) -> Result<(), CharterError> {
        if let Some(tally) = Electorate::of_charter(self).map(|electorate| electorate.everybody())
            && !tally.is_won()
        {
            return Err(CharterError::CharterUnreachable { have: tally.have, need: tally.need });
        }
        for line in &self.cluster {
            let part = self.narrowed(line);
            let groups = part.groups(&line.name);
            for (kind, target, electorate) in part.electorates(&line.name, &groups) {
                let tally = electorate.everybody();
                if !tally.is_won() {
                    return Err(CharterError::Unreachable {
                        cluster: line.name.clone(),
                        class: kind.class(),
                        kind,
                        target: target.map(|seat| seat.member.clone()),
                        have: tally.have,
                        need: tally.need,
                        operators_have: tally.operators_have,
                        operators_need: tally.operators_need,
                    });
                }
            }
        }
        Ok(())
    }

    /// Lists the classes that the loss of one member or operator would block.
    pub fn warnings(&self) -> BTreeSet<CharterWarning> {
        let mut warnings = BTreeSet::new();
        let operators = || self.full_operators().cloned();
        let needs_every_operator = |electorate: &Electorate| {
            electorate.operators.first().is_some_and(|one| !without(electorate, one))
        };
        if Electorate::of_charter(self).is_some_and(|it| needs_every_operator(&it)) {
            warnings.extend(operators().map(|missing| CharterWarning::CharterFragile { missing }));
        }
        for line in &self.cluster {
            let cluster = &line.name;
            let part = self.narrowed(line);
            let groups = part.groups(cluster);
            for (kind, target, electorate) in part.electorates(cluster, &groups) {
                let mut fragile = Vec::new();
                if needs_every_operator(&electorate) {
                    fragile.extend(operators().map(Missing::Operator));
                }
                for group in groups.iter().filter(|group| group.is_needed(&electorate, target)) {
                    fragile.extend(group.0.iter().map(|seat| Missing::Member(seat.member.clone())));
                }
                warnings.extend(fragile.into_iter().map(|missing| CharterWarning::ClassFragile {
                    cluster: cluster.clone(),
                    class: kind.class(),
                    kind,
                    missing,
                }));
            }
        }
        warnings
    }

    /// Returns the lines that determine the electorates of one cluster, so that building them does not
    /// scan the whole fleet each time.
    fn narrowed(&self, line: &ClusterLine) -> Self {
        let own = Scope::Cluster(line.name.clone());
        let applies = |scope: &Scope| *scope == Scope::All || *scope == own;
        Self {
            origin: self.origin.clone(),
            coordinator: Vec::new(),
            log: Vec::new(),
            operator: self.operator.clone(),
            cluster: vec![line.clone()],
            member: self.members(&line.name).cloned().collect(),
            agent: self.agents(&line.name).cloned().collect(),
            class: self.class.iter().filter(|line| applies(&line.scope)).cloned().collect(),
            budget: Vec::new(),
            rule: self.rule.iter().filter(|line| applies(&line.scope)).cloned().collect(),
            playbook: Vec::new(),
            ..*self
        }
    }

    /// Groups the members of a cluster by the number of observers in their voice, in the order of
    /// each group's first member.
    fn groups<'a>(&'a self, cluster: &'a ClusterId) -> Vec<Group<'a>> {
        let observers: BTreeMap<_, _> =
            self.observers(cluster).map(|line| (&line.member, line.key.name())).collect();
        let seat = |line: &'a MemberLine| Seat {
            member: &line.member,
            domain: line.domain.as_ref(),
            observer: observers.get(&line.member).copied(),
        };
        let seats: Vec<Seat<'a>> = self.members(cluster).map(seat).collect();
        let mut sizes: BTreeMap<&Domain, usize> = BTreeMap::new();
        for domain in seats.iter().filter_map(|seat| seat.observer.and(seat.domain)) {
            *sizes.entry(domain).or_default() += 1;
        }
        let mut groups: Vec<(usize, Group<'a>)> = Vec::new();
        for seat in seats {
            let of_domain = seat.domain.and_then(|domain| sizes.get(domain).copied());
            let size = seat.observer.map_or(0, |_| of_domain.unwrap_or(1));
            match groups.iter_mut().find(|(known, _)| *known == size) {
                Some((_, group)) => group.0.push(seat),
                None => groups.push((size, Group(vec![seat]))),
            }
        }
        groups.into_iter().map(|(_, group)| group).collect()
    }

    /// Lists the distinct electorates of a cluster: without a target, and with each group's first
    /// member as the target.
    fn electorates<'a>(
        &'a self,
        cluster: &'a ClusterId,
        groups: &'a [Group<'a>],
    ) -> impl Iterator<Item = (Kind, Option<&'a Seat<'a>>, Electorate)> {
        KINDS.into_iter().flat_map(move |kind| {
            // Only observers are ever targets, and a local action leaves them their voices.
            let has_targets = kind.has_probe() && kind.class() != Class::Local;
            let firsts = groups.iter().filter(move |_| has_targets).map(|group| group.0.first());
            std::iter::once(None).chain(firsts).filter_map(move |target| {
                let member = target.map(|seat| seat.member);
                let electorate = Electorate::of(self, cluster, kind, member, &BTreeSet::new())?;
                Some((kind, target, electorate))
            })
        })
    }
}

/// A member and its place in an electorate.
struct Seat<'a> {
    member: &'a MemberId,
    domain: Option<&'a Domain>,
    observer: Option<&'a KeyName>,
}

/// The members whose voices have one number of observers, or all members without an observer.
struct Group<'a>(Vec<Seat<'a>>);

impl Group<'_> {
    /// Returns whether the loss of one member other than the target can lose the vote. The target's
    /// own domain has one observer fewer, so it is tried separately.
    fn is_needed(&self, electorate: &Electorate, target: Option<&Seat<'_>>) -> bool {
        let domain = target.and_then(|target| target.domain);
        [true, false].into_iter().any(|beside_target| {
            let mut others = self.0.iter().filter(|seat| {
                target.is_none_or(|target| target.member != seat.member)
                    && beside_target == (domain.is_some() && seat.domain == domain)
            });
            let key = others.next().and_then(|seat| seat.observer);
            key.is_some_and(|key| electorate.has(key) && !without(electorate, key))
        })
    }
}

/// Returns whether the electorate can still win when that key never votes.
fn without(electorate: &Electorate, missing: &KeyName) -> bool {
    let mut all = electorate.operators.clone();
    all.extend(electorate.observers.values().flatten().cloned());
    all.remove(missing);
    electorate.tally(&all, &BTreeSet::new(), &BTreeSet::new()).is_won()
}
