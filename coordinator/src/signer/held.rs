//! Vetoes and observations that this coordinator received directly. They are checked before
//! cosigning, in case the leader withheld them.
//!
//! Operators and agents send them to every coordinator. They are verified on arrival and kept in
//! bounded memory.

use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    sync::Arc,
};

use quorate_attest::{
    agent_statement::Observe,
    charter::Charter,
    history::{History, effect_of_vetoes},
    id::{KeyName, MemberId, ProposalId},
    leaf::Decision,
    log_time::{LogTime, Span},
    signed::Signed,
    vote::Veto,
};
use quorate_core::{Seen, seen};

/// The most vetoes kept per operator; the oldest is dropped first. A veto may arrive before its
/// proposal, which a leader could withhold, so only their number is bounded.
pub(crate) const OF_OPERATOR_MAX: usize = 256;
/// Vetoes kept of one agent: those of its own proposals, of which 8 may be open.
pub(crate) const OF_AGENT_MAX: usize = 16;
/// The time after a withdrawn stop in which heads are renewed every second.
const RELEASE_SPAN: Span = Span::from_secs(10);

/// The held vetoes and observations.
#[derive(Debug, Default)]
pub(crate) struct ReceivedStatements {
    /// One line of one signer each, with the order in which they came.
    vetoes: BTreeMap<(ProposalId, KeyName), (u64, Signed<Veto>)>,
    came: u64,
    observations: BTreeMap<KeyName, Arc<Signed<Observe>>>,
    /// Each agent's newest report of each member as up. A later report does not erase that sign of
    /// life (*floor*). One observation is shared by all its members.
    alive: BTreeMap<KeyName, BTreeMap<MemberId, Arc<Signed<Observe>>>>,
    /// The time of the newest observation that withdraws a stop.
    released: Option<LogTime>,
}

impl ReceivedStatements {
    /// Stores each verified signature of a veto separately, so that one that does not count cannot
    /// hide one that does. Returns whether any is new.
    pub(crate) fn veto(&mut self, veto: &Signed<Veto>, charter: &Charter) -> bool {
        let mut is_new = false;
        for line in &veto.lines {
            let Ok(signer) = line.name.parse::<KeyName>() else { continue };
            let max = if charter.operator(&signer).is_some() {
                OF_OPERATOR_MAX
            } else if charter.agent(&signer).is_some() {
                OF_AGENT_MAX
            } else {
                continue;
            };
            let key = (veto.statement.proposal, signer.clone());
            let Entry::Vacant(place) = self.vetoes.entry(key) else { continue };
            self.came += 1;
            place.insert((self.came, Signed::new(veto.statement.clone(), vec![line.clone()])));
            self.crowd_out(&signer, max);
            is_new = true;
        }
        is_new
    }

    fn crowd_out(&mut self, signer: &KeyName, max: usize) {
        let of_signer = || self.vetoes.iter().filter(|((_, name), _)| name == signer);
        if of_signer().count() > max
            && let Some(oldest) = of_signer().min_by_key(|(_, (came, _))| *came)
        {
            let oldest = oldest.0.clone();
            self.vetoes.remove(&oldest);
        }
    }

    /// Forgets vetoes of proposals for which `is_over` holds: nothing can be refused for them.
    pub(crate) fn forget(&mut self, is_over: impl Fn(&ProposalId) -> bool) {
        self.vetoes.retain(|(proposal, _), _| !is_over(proposal));
    }

    /// Keeps an agent's newest observation, and its newest sign of life of each member of the
    /// charter; returns whether it is newer than what was held.
    pub(crate) fn observe(&mut self, observe: Signed<Observe>, charter: &Charter) -> bool {
        let agent = observe.statement.agent.clone();
        let observe = Arc::new(observe);
        // Only a new agent makes the map grow.
        if !self.alive.contains_key(&agent) {
            self.alive.retain(|agent, _| charter.agent(agent).is_some());
        }
        let alive = self.alive.entry(agent.clone()).or_default();
        for line in charter.members(&observe.statement.cluster) {
            if seen(&observe.statement, &line.member) != Some(Seen::Up) {
                continue;
            }
            let known = alive.get(&line.member).map(|held| held.statement.sequence);
            if known.is_none_or(|known| known < observe.statement.sequence) {
                alive.insert(line.member.clone(), Arc::clone(&observe));
            }
        }
        let newer = self
            .observations
            .get(&agent)
            .is_none_or(|held| held.statement.sequence < observe.statement.sequence);
        if newer {
            if observe.statement.withdraws_stop() {
                self.released = Some(observe.statement.observed);
            }
            self.observations.insert(agent, observe);
        }
        newer
    }

    /// Returns whether an agent may be waiting for a newer head to end its member's hold.
    pub(super) fn awaits_head(&self, now: LogTime) -> bool {
        self.released.is_some_and(|released| released.distance(now) <= RELEASE_SPAN)
    }

    /// Forgets an agent's observations that are numbered beyond `latest`, if its `next` one is not.
    /// Agents number by the certified time, so these were made while the clocks were ahead.
    pub(super) fn forget_numbered_ahead(&mut self, next: &Observe, latest: LogTime) {
        let is_ahead = |observe: &Observe| observe.sequence.get() > latest.get();
        let newest = self.observations.get(&next.agent);
        if !is_ahead(next) && newest.is_some_and(|held| is_ahead(&held.statement)) {
            self.observations.remove(&next.agent);
            if let Some(alive) = self.alive.get_mut(&next.agent) {
                alive.retain(|_, held| !is_ahead(&held.statement));
            }
        }
    }

    /// Returns whether a held veto or withdrawal counts against this decision, by the charter of
    /// its epoch. With parties it takes the vetoes of f + 1 of them, whatever their reasons.
    ///
    /// None counts against an abandon: it takes no slot, so no void could resolve a refusal, and
    /// certification would stop. The state machine accepts its withdrawal until it is decided.
    pub(crate) fn vetoes_against(&self, history: &History, decision: &Decision) -> bool {
        let proposal = &decision.proposal;
        let (charter, id) = (charter_of(history, decision), proposal.id());
        let held = self.vetoes.keys().filter(|(vetoed, _)| *vetoed == id);
        let signers: BTreeSet<KeyName> = held.map(|(_, signer)| signer.clone()).collect();
        if signers.is_empty() || !proposal.kind.takes_slot() {
            return false;
        }
        let approvers = decision.votes.lines.iter().filter_map(|line| line.name.parse().ok());
        effect_of_vetoes(charter, proposal, &signers, &approvers.collect()).is_some()
    }

    /// Returns every held veto, newest first.
    pub(crate) fn vetoes(&self) -> impl Iterator<Item = &Signed<Veto>> {
        let mut vetoes: Vec<_> = self.vetoes.values().collect();
        vetoes.sort_unstable_by_key(|(came, _)| std::cmp::Reverse(*came));
        vetoes.into_iter().map(|(_, veto)| veto)
    }

    /// Returns each agent's newest observation, preceded by older ones with signs of life that it
    /// lacks.
    pub(crate) fn observations(&self) -> impl Iterator<Item = &Signed<Observe>> {
        self.observations_if(|_| true).map(|held| &**held)
    }

    /// Returns those of the agents whose newest observation `is_wanted`. They are cheap to hand out.
    pub(super) fn observations_if(
        &self,
        is_wanted: impl Fn(&Observe) -> bool,
    ) -> impl Iterator<Item = &Arc<Signed<Observe>>> {
        let wanted = self.observations.iter().filter(move |(_, it)| is_wanted(&it.statement));
        wanted.flat_map(|(agent, newest)| {
            let older = self.alive.get(agent).into_iter().flat_map(BTreeMap::values);
            let mut all = vec![newest];
            all.extend(older.filter(|held| !Arc::ptr_eq(held, newest)));
            all.sort_by_key(|held| held.statement.sequence);
            all.dedup_by_key(|held| held.statement.sequence);
            all
        })
    }
}

/// Returns the charter of a decision's epoch. If that is gone, the decision can no longer start,
/// and the current one is used.
pub(super) fn charter_of<'a>(history: &'a History, decision: &Decision) -> &'a Charter {
    history.charter_of_epoch(decision.epoch).unwrap_or(history.charter())
}

#[cfg(test)]
mod tests {
    use quorate_attest::{number::Sequence, proposal::Proposal, remediation::Kind};

    use super::{
        super::fixture::{
            agent, amended, charter, cluster, decision, history, operator, proposal, veto,
        },
        *,
    };

    fn is_against(held: &ReceivedStatements, proposal: &Proposal) -> bool {
        held.vetoes_against(&history(), &decision(proposal, 1))
    }

    #[test]
    fn an_ineligible_veto_does_not_mask_an_eligible_one() {
        let (charter, proposal) = (charter(), proposal(&operator("ana"), 1));
        let mut held = ReceivedStatements::default();
        assert!(held.veto(&veto(&proposal, &[&agent("n1")]), &charter));
        assert!(!is_against(&held, &proposal), "an agent's, of somebody else's proposal");
        assert!(held.veto(&veto(&proposal, &[&operator("bob")]), &charter));
        assert!(is_against(&held, &proposal));
        assert!(!held.veto(&veto(&proposal, &[&operator("bob")]), &charter), "known");
    }

    #[test]
    fn a_proposers_own_veto_counts_and_an_unknown_signers_is_ignored() {
        let (charter, own) = (charter(), proposal(&agent("n1"), 1));
        let mut held = ReceivedStatements::default();
        assert!(!held.veto(&veto(&own, &[&operator("zoe")]), &charter), "of nobody");
        assert!(held.veto(&veto(&own, &[&agent("n1")]), &charter));
        assert!(is_against(&held, &own));
        assert!(!is_against(&held, &proposal(&agent("n1"), 2)), "another proposal");
    }

    #[test]
    fn vetoes_do_not_count_against_an_abandon() {
        let charter = charter();
        let abandon = Proposal {
            kind: Kind::Abandon,
            target: "decision:1".parse().unwrap(),
            executor: Vec::new(),
            ..proposal(&operator("ana"), 1)
        };
        let mut held = ReceivedStatements::default();
        assert!(held.veto(&veto(&abandon, &[&operator("bob")]), &charter));
        assert!(!is_against(&held, &abandon), "an abandon ignores vetoes");
        assert!(held.veto(&veto(&abandon, &[&operator("ana")]), &charter));
        assert!(!is_against(&held, &abandon), "its own proposer comes too late");
    }

    #[test]
    fn an_agent_can_withdraw_its_proposal_about_its_own_member() {
        let (charter, own) = (charter(), proposal(&agent("n3"), 1));
        let mut held = ReceivedStatements::default();
        assert!(held.veto(&veto(&own, &[&agent("n3")]), &charter));
        assert!(is_against(&held, &own));
    }

    #[test]
    fn stored_vetoes_are_bounded_per_signer() {
        let charter = charter();
        let first = proposal(&operator("ana"), 0);
        let mut held = ReceivedStatements::default();
        held.veto(&veto(&first, &[&operator("bob")]), &charter);
        for nonce in 0..100 {
            held.veto(&veto(&proposal(&operator("ana"), nonce), &[&agent("n2")]), &charter);
        }
        assert_eq!(held.vetoes().count(), OF_AGENT_MAX + 1);
        assert!(is_against(&held, &first), "the operator's is still there");
        let newest = proposal(&operator("ana"), 99).id();
        assert_eq!(held.vetoes().next().map(|veto| veto.statement.proposal), Some(newest));
        held.forget(|proposal| *proposal == first.id());
        assert!(!is_against(&held, &first), "it is over");
    }

    #[test]
    fn a_later_observation_keeps_earlier_signs_of_life_and_ignores_unknown_members() {
        let charter = charter();
        let say = |sequence: u64, facts: &[&str]| {
            let signer = agent("n1");
            signer.signed(Observe {
                origin: charter.origin.clone(),
                epoch: charter.epoch,
                cluster: cluster(),
                agent: signer.vkey().name().clone(),
                sequence: Sequence::new(sequence).unwrap(),
                observed: LogTime::new(1_800_000_000_000 + sequence).unwrap(),
                fact: facts.iter().map(|fact| fact.parse().unwrap()).collect(),
            })
        };
        let numbers = |held: &ReceivedStatements| -> Vec<u64> {
            held.observations().map(|held| held.statement.sequence.get()).collect()
        };
        let mut held = ReceivedStatements::default();
        assert!(held.observe(say(1, &["member n1 up", "member n2 up"]), &charter));
        assert!(held.observe(say(2, &["member n1 up", "member n9 up"]), &charter));
        assert!(held.observe(say(3, &["member n1 up", "member n2 unreachable"]), &charter));
        assert_eq!(numbers(&held), [1, 3], "n2 was up, and n9 is nobody");
        assert!(!held.observe(say(2, &["member n2 up"]), &charter), "it comes late");
        assert_eq!(numbers(&held), [2, 3]);
    }

    #[test]
    fn a_veto_is_checked_against_the_charter_of_its_decision() {
        let decided = decision(&proposal(&operator("ana"), 1), 1);
        let mut held = ReceivedStatements::default();
        assert!(held.veto(&veto(&decided.proposal, &[&operator("cyd")]), &charter()));
        let after = amended(|charter| {
            charter
                .operator
                .retain(|line| line.key.name().as_str() != "quorate.test/net/operator/cyd")
        });
        assert!(after.charter().operator(operator("cyd").vkey().name()).is_none());
        assert!(held.vetoes_against(&after, &decided));
    }
}
