//! Observations: the latest signed facts of each agent.
//!
//! `fact member <id> <state>` has the states `up`, `down` (the process is known to be gone) and
//! `unreachable` (no answer; it may be alive behind a partition). Only the member's own agent can
//! report `down` (*floor*). Single rules read other facts, such as `fact view <n>`.
//!
//! `fact stopped <id> <digest>` means that the member's own agent keeps it stopped under the hold
//! with that digest. `fact fenced <id> <digest>` is the answer of a fencing device. Both hold while
//! the agent's newest observation contains them.
//!
//! `fact idle <id>` means that the agent's own member answers, but does not participate.
//! `fact unstarted <id>` means that it has never run on that host.

use std::collections::{BTreeMap, BTreeSet};

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::agent_statement::{Fact, FactKind, Observe};
use quorate_attest::charter::Charter;
use quorate_attest::id::{ClusterId, Digest, KeyName, MemberId};
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::number::Incarnation;
use quorate_attest::shared::{Shared, SharedMap};
use quorate_attest::signed::Signed;
use quorate_attest::watch::HostMode;
use quorate_attest::words;

use crate::message::outcome::Novelty;
use crate::message::rejection::Rejection;

words! {
    /// A member's state as one agent reports it.
    pub enum Seen {
        /// It answered and works.
        Up => "up",
        /// Its process is gone.
        Down => "down",
        /// It did not answer.
        Unreachable => "unreachable",
    }
}

words! {
    /// A member's health, derived from all fresh facts.
    pub enum Health {
        /// Its own agent says `up`; or more than half of all the others do.
        Healthy => "healthy",
        /// Its own agent says `down`.
        Down => "down",
        /// No agent saw it alive, and at least one got no answer.
        Unreachable => "unreachable",
        /// No fresh fact, or too few that agree.
        Unknown => "unknown",
    }
}

/// A time for each member.
type MemberTimes = SharedMap<(ClusterId, MemberId), LogTime>;

/// The newest observation of every agent, and what follows from older ones. Readers share the state,
/// so the maps are of a kind in which one agent's report does not copy a whole fleet's.
#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Observations {
    latest: SharedMap<KeyName, Shared<Signed<Observe>>>,
    /// The last time each member was seen alive, or else the start of its monitoring.
    alive: MemberTimes,
    /// The log time until which some agent reported each member as up.
    up_until: MemberTimes,
    /// The last time each cluster was in a storm.
    #[borsh(deserialize_with = "crate::encoding::read_shared_map")]
    stormy: Shared<BTreeMap<ClusterId, LogTime>>,
}

impl Observations {
    /// Records an observation by one of the cluster's agents.
    pub(crate) fn take(
        &mut self,
        signed: Signed<Observe>,
        window: Span,
        skew: Span,
        now: LogTime,
    ) -> Result<Novelty, Rejection> {
        let observe = signed.statement.clone();
        if let Some(known) = self.latest(&observe.agent) {
            if *known == observe {
                return Ok(Novelty::Repeated);
            }
            // An agent whose counter went back reports from an old disk.
            if observe.sequence <= known.sequence {
                return Err(Rejection::StaleObservation {
                    agent: observe.agent,
                    have: observe.sequence,
                    newest: known.sequence,
                });
            }
        }
        let ahead = now.saturating_add(skew);
        // Agents use the certified time in milliseconds as their sequence if it exceeds their
        // counter. Bounding the sequence by the time lets an agent overtake a forged one at once,
        // so a Byzantine leader cannot lock it out beyond its term.
        if observe.sequence.get() > ahead.get() {
            return Err(Rejection::malformed(
                "sequence",
                "an agent's numbers do not run ahead of the time in milliseconds",
            ));
        }
        if observe.observed > ahead {
            return Err(Rejection::OutsideWindow {
                now,
                not_before: now.saturating_sub(window),
                expires: ahead,
            });
        }
        let age = now.since(observe.observed);
        if age > window {
            return Err(Rejection::StaleEvidence { age, window });
        }
        // A report may arrive late, as after an election, so it proves life only at its own time.
        let seen_at = signed_at(&observe).max(observe.observed.saturating_add(skew)).min(now);
        self.note_signs_of_life(&observe, seen_at);
        // Silence, however, counts from the arrival, independent of agents' clocks (*floor*).
        for (member, _) in members(&observe).filter(|(_, seen)| *seen == Seen::Up) {
            self.was_up(&observe.cluster, member, now);
        }
        let before = self.latest.insert(observe.agent.clone(), signed.into());
        if let Some(before) = before {
            self.note_lost(&before.statement, Some(&observe), now);
        }
        Ok(Novelty::New)
    }

    /// Starts counting silence for members that were never seen.
    pub(crate) fn watch(&mut self, charter: &Charter, now: LogTime) {
        for line in &charter.member {
            let key = (line.cluster.clone(), line.member.clone());
            if !self.alive.contains_key(&key) {
                self.alive.insert(key, now);
            }
        }
        let known =
            |cluster: &ClusterId, member: &MemberId| charter.member(cluster, member).is_some();
        self.alive.keep(|(cluster, member), _| known(cluster, member));
        self.up_until.keep(|(cluster, member), _| known(cluster, member));
        // A stop covers only the host of the key that signed it (*one-writer*).
        let binds_keys = charter.version() >= quorate_attest::charter::Version::V3
            && !quorate_attest::mutant::is("stop-outlives-its-key");
        let is_gone = |signed: &&Signed<Observe>| {
            charter.agent(&signed.statement.agent).is_none()
                || binds_keys && signed.lines.iter().any(|it| charter.agent_of_line(it).is_none())
        };
        let gone: Vec<KeyName> =
            self.signed().filter(is_gone).map(|signed| signed.statement.agent.clone()).collect();
        for agent in gone {
            self.forget(&agent, now);
        }
        self.stormy.keep(|cluster, _| charter.cluster(cluster).is_some());
    }

    /// Records the members reported as up as alive at `when`.
    pub(crate) fn note_signs_of_life(&mut self, observe: &Observe, when: LogTime) {
        for (member, _) in members(observe).filter(|(_, seen)| *seen == Seen::Up) {
            if let Some(last) = self.alive.get_mut(&(observe.cluster.clone(), member)) {
                *last = (*last).max(when);
            }
        }
    }

    /// Ends the `up` reports that `next` no longer makes. Idle agents report only changes, so an
    /// `up` holds until the agent withdraws it or falls silent.
    fn note_lost(&mut self, before: &Observe, next: Option<&Observe>, now: LogTime) {
        for (member, said) in members(before) {
            let says = next.and_then(|next| seen(next, &member));
            if said == Seen::Up && says != Some(Seen::Up) {
                self.was_up(&before.cluster, member, now);
            }
        }
    }

    fn was_up(&mut self, cluster: &ClusterId, member: MemberId, now: LogTime) {
        let key = (cluster.clone(), member);
        if self.alive.contains_key(&key) {
            let until = self.up_until.get(&key).map_or(now, |before| now.max(*before));
            self.up_until.insert(key, until);
        }
    }

    /// Resets the agent's sequence after an operator enrolled its new journal.
    pub(crate) fn forget(&mut self, agent: &KeyName, now: LogTime) {
        if let Some(before) = self.latest.remove(agent) {
            self.note_lost(&before.statement, None, now);
        }
    }

    /// Drops observations that are dated or numbered after `now`, to which the log's time was set
    /// back. Silence counts anew from there: nothing is known of the time in between (*floor*).
    pub(crate) fn reset_time(&mut self, now: LogTime) {
        self.latest.keep(|_, signed| signed_at(&signed.statement) <= now);
        self.alive = self.alive.keys().map(|key| (key.clone(), now)).collect();
        self.up_until = self.up_until.iter().map(|(key, at)| (key.clone(), now.min(*at))).collect();
        self.stormy.values_mut().for_each(|time| *time = now.min(*time));
    }

    pub(crate) fn note_storm(&mut self, cluster: &ClusterId, now: LogTime) {
        self.stormy.insert(cluster.clone(), now);
    }

    /// Returns when `cluster` was last in a storm.
    pub(crate) fn last_storm(&self, cluster: &ClusterId) -> Option<LogTime> {
        self.stormy.get(cluster).copied()
    }

    /// Returns the start of the member's silence: the last report of it alive, or the last
    /// withdrawal of one. A partition that follows an idle hour thus counts from its own start
    /// (*floor*, *dead-stays-dead*).
    #[must_use]
    pub fn counts_silent_since(&self, cluster: &ClusterId, member: &MemberId) -> Option<LogTime> {
        self.silent_since(cluster, member).max(self.up_until(cluster, member))
    }

    /// Returns when a report that the member is up last arrived or was withdrawn; `None` if it has never
    /// been up.
    #[must_use]
    pub fn up_until(&self, cluster: &ClusterId, member: &MemberId) -> Option<LogTime> {
        self.up_until.get(&(cluster.clone(), member.clone())).copied()
    }

    /// Returns when the member was last seen alive.
    pub(crate) fn silent_since(&self, cluster: &ClusterId, member: &MemberId) -> Option<LogTime> {
        self.alive.get(&(cluster.clone(), member.clone())).copied()
    }

    /// Returns the members that have never run: nobody has seen them up, and their own agent says so or
    /// has not reported. A recovered log does not know whom its agents saw before.
    #[must_use]
    pub fn unstarted(&self, charter: &Charter, cluster: &ClusterId) -> BTreeSet<MemberId> {
        let knows_all = charter.origin.incarnation == Incarnation::MIN;
        let lines = charter.agents(cluster).filter(|line| match self.latest(line.key.name()) {
            Some(own) => about(own, FactKind::Unstarted, &line.member).next().is_some(),
            None => knows_all,
        });
        let members = lines.map(|line| &line.member);
        members.filter(|member| self.up_until(cluster, member).is_none()).cloned().collect()
    }

    /// Returns the newest observation of an agent, fresh or not.
    #[must_use]
    pub fn latest(&self, agent: &KeyName) -> Option<&Observe> {
        self.latest.get(agent).map(|signed| &signed.statement)
    }

    /// Returns the newest observation of every agent, as it was signed. `apply` verified none of
    /// them.
    pub fn signed(&self) -> impl Iterator<Item = &Signed<Observe>> {
        self.latest.values().map(|signed| &**signed)
    }

    /// Drops observations that are not `genuine`.
    pub(crate) fn keep(&mut self, genuine: impl Fn(&Signed<Observe>) -> bool) {
        self.latest.keep(|_, signed| genuine(signed));
    }

    /// Returns a copy restricted to one cluster.
    #[must_use]
    pub(crate) fn of(&self, cluster: &ClusterId) -> Self {
        let times = |all: &MemberTimes| {
            let own = all.iter().filter(|((of, _), _)| of == cluster);
            own.map(|(key, time)| (key.clone(), *time)).collect()
        };
        let own = self.latest.iter().filter(|(_, signed)| signed.statement.cluster == *cluster);
        let latest = own.map(|(agent, signed)| (agent.clone(), signed.clone())).collect();
        let mut stormy = self.stormy.clone();
        stormy.keep(|of, _| of == cluster);
        Self { latest, alive: times(&self.alive), up_until: times(&self.up_until), stormy }
    }

    /// Returns the newest observations about a cluster that are not older than `window`.
    pub fn fresh<'a>(
        &'a self,
        cluster: &'a ClusterId,
        window: Span,
        now: LogTime,
    ) -> impl Iterator<Item = &'a Observe> {
        self.latest
            .values()
            .map(|signed| &signed.statement)
            .filter(move |seen| seen.cluster == *cluster && now.since(seen.observed) <= window)
    }

    /// Returns a copy in which `fresher` replaces its agent's observation.
    #[must_use]
    pub(crate) fn with(&self, fresher: &Observe) -> Self {
        let (mut believed, when) = (self.clone(), signed_at(fresher));
        believed.note_signs_of_life(fresher, when);
        let hypothetical = Signed::new(fresher.clone(), Vec::new());
        match believed.latest.insert(fresher.agent.clone(), hypothetical.into()) {
            Some(before) => {
                believed.note_lost(&before.statement, Some(fresher), when);
            }
            // Its earlier report is unknown or forged, so older silence is unproven.
            None => {
                for (member, _) in members(fresher).filter(|(_, seen)| *seen != Seen::Up) {
                    believed.was_up(&fresher.cluster, member, when);
                }
            }
        }
        believed
    }
}

/// Returns the earliest time at which the agent can have signed: its clock, or its sequence if
/// later. The sequence follows the certified time, so a slow clock hides no sign of life
/// (*dead-stays-dead*).
pub(crate) fn signed_at(observe: &Observe) -> LogTime {
    let certified = LogTime::new(observe.sequence.get()).unwrap_or(LogTime::MIN);
    observe.observed.max(certified)
}

/// Returns the members that an observation reports on.
fn members(observe: &Observe) -> impl Iterator<Item = (MemberId, Seen)> {
    observe.fact.iter().filter_map(member_fact)
}

fn member_fact(fact: &Fact) -> Option<(MemberId, Seen)> {
    if fact.key != FactKind::Member {
        return None;
    }
    let member = fact.value.as_str().parse().ok()?;
    Some((member, fact.extra.as_ref()?.as_str().parse().ok()?))
}

/// Returns a member's state in one observation.
#[must_use]
pub fn seen(observe: &Observe, member: &MemberId) -> Option<Seen> {
    about(observe, FactKind::Member, member)
        .find_map(|fact| fact.extra.as_ref()?.as_str().parse::<Seen>().ok())
}

/// Returns the facts with this key about a member.
fn about<'a>(
    observe: &'a Observe,
    key: FactKind,
    member: &'a MemberId,
) -> impl Iterator<Item = &'a Fact> + use<'a> {
    /// Up to this many facts are scanned. More are searched: a parsed observation is sorted.
    const SCANNED: usize = 32;
    let wanted = (key.as_str(), member.as_str());
    let order = move |fact: &Fact| (fact.key.as_str(), fact.value.as_str()).cmp(&wanted);
    let mut facts = observe.fact.as_slice();
    if facts.len() > SCANNED {
        facts = &facts[facts.partition_point(|fact| order(fact).is_lt())..];
        facts = &facts[..facts.iter().take_while(|fact| order(fact).is_eq()).count()];
    }
    facts.iter().filter(move |fact| order(fact).is_eq())
}

/// Returns the hold under which the member's own agent keeps it stopped, unless the same
/// observation reports it as running.
#[must_use]
pub(crate) fn stopped(observe: &Observe, member: &MemberId) -> Option<Digest> {
    if seen(observe, member) == Some(Seen::Up) {
        return None;
    }
    digests(observe, FactKind::Stopped, member).next()
}

/// Returns the fencing devices' answers for a member.
pub(crate) fn fenced<'a>(
    observe: &'a Observe,
    member: &'a MemberId,
) -> impl Iterator<Item = Digest> + use<'a> {
    digests(observe, FactKind::Fenced, member)
}

/// Returns whether an observation says that the member's process is still starting.
pub(crate) fn is_starting(observe: &Observe, member: &MemberId) -> bool {
    about(observe, FactKind::Starting, member).next().is_some()
}

/// Returns whether an observation says that the member is neither crashed nor hung.
pub(crate) fn needs_no_restart(observe: &Observe, member: &MemberId) -> bool {
    about(observe, FactKind::NoRestart, member).next().is_some()
}

/// Returns whether an observation says that the member does not participate.
pub(crate) fn is_idle(observe: &Observe, member: &MemberId) -> bool {
    about(observe, FactKind::Idle, member).next().is_some()
}

/// Returns the mode that an observation gives the member's host.
pub(crate) fn host_mode(observe: &Observe, member: &MemberId) -> Option<HostMode> {
    about(observe, FactKind::Host, member).next()?.extra.as_ref()?.as_str().parse().ok()
}

fn digests<'a>(
    observe: &'a Observe,
    key: FactKind,
    member: &'a MemberId,
) -> impl Iterator<Item = Digest> + use<'a> {
    about(observe, key, member).filter_map(|fact| fact.extra.as_ref()?.as_str().parse().ok())
}

/// The agents that can report on a member.
#[derive(Debug, Clone, Copy)]
pub struct Observers<'a> {
    /// The member's own agent, if it has one.
    pub own: Option<&'a KeyName>,
    /// The other agents of the cluster that are expected to report.
    pub others: usize,
}

/// Derives a member's health from the fresh observations.
///
/// A majority is counted among the agents that *should* report, so the last agent on one side of a
/// partition is not one.
#[must_use]
pub fn health<'a>(
    fresh: impl Iterator<Item = &'a Observe>,
    observers: Observers<'_>,
    member: &MemberId,
) -> Health {
    let (mut up, mut unreachable) = (0_usize, 0_usize);
    for observe in fresh {
        let Some(seen) = seen(observe, member) else { continue };
        if Some(&observe.agent) == observers.own {
            match seen {
                Seen::Up => return Health::Healthy,
                Seen::Down => return Health::Down,
                Seen::Unreachable => continue,
            }
        }
        match seen {
            Seen::Up => up += 1,
            // A peer cannot know that a process is gone: it only got no answer.
            Seen::Down | Seen::Unreachable => unreachable += 1,
        }
    }
    if up * 2 > observers.others {
        Health::Healthy
    } else if up == 0 && unreachable > 0 {
        Health::Unreachable
    } else {
        Health::Unknown
    }
}
