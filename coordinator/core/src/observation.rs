//! What agents saw: signed facts, the latest of each agent.
//!
//! A fact is a belief with a time, never a truth. The words are `fact member <id> <state>` with the
//! states `up`, `down` (the process is known to be gone) and `unreachable` (no answer: it may be
//! alive behind a cut), and free ones that single rules read, such as `fact view <n>`.
//! *Unreachable is not dead* (*floor*): only an own agent's `down` says that a member is gone.
//!
//! `fact stopped <id> <digest>` is an own agent's word that it stopped its member and keeps it
//! stopped, under the hold of that digest; `fact fenced <id> <digest>` that a fencing device answered
//! so. They stand for as long as the agent's newest observation says them.

use std::collections::BTreeMap;

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::agent_statement::{Fact, Observe};
use quorate_attest::charter::Charter;
use quorate_attest::id::{ClusterId, Digest, KeyName, MemberId};
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::shared::Shared;
use quorate_attest::signed::Signed;

use crate::message::outcome::Novelty;
use crate::message::rejection::Rejection;

/// What an agent says of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Seen {
    /// It answered and works.
    Up,
    /// Its process is gone.
    Down,
    /// It did not answer.
    Unreachable,
}

impl Seen {
    fn read(word: &str) -> Option<Self> {
        match word {
            "up" => Some(Self::Up),
            "down" => Some(Self::Down),
            "unreachable" => Some(Self::Unreachable),
            _ => None,
        }
    }

    /// The word of the fact.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Up => "up",
            Self::Down => "down",
            Self::Unreachable => "unreachable",
        }
    }
}

/// What is believed of a member, from all fresh facts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Health {
    /// Its own agent says `up`; or more than half of all the others do.
    Healthy,
    /// Its own agent says `down`.
    Down,
    /// Nobody saw it alive, and somebody got no answer.
    Unreachable,
    /// No fresh fact, or too few that agree.
    Unknown,
}

impl Health {
    /// The word shown in refusals.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Down => "down",
            Self::Unreachable => "unreachable",
            Self::Unknown => "unknown",
        }
    }
}

/// The newest observation of every agent, and what follows from older ones.
#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Observations {
    latest: Shared<BTreeMap<KeyName, Signed<Observe>>>,
    /// When a member was last seen alive, or when watching it began.
    alive: Shared<BTreeMap<(ClusterId, MemberId), LogTime>>,
    /// Until when some agent said that a member is up, by the log's time alone.
    up_until: Shared<BTreeMap<(ClusterId, MemberId), LogTime>>,
    /// When a cluster was last seen in a storm.
    stormy: Shared<BTreeMap<ClusterId, LogTime>>,
}

impl Observations {
    /// Takes an observation of an agent that the charter names for its cluster.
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
        // Agents number by the certified time in milliseconds where that is above their counter. A
        // number that nobody signed can stand no further ahead than a moment, and then the agent's
        // next one is above it again: no liar locks an agent out for longer than it leads.
        if observe.sequence.get() > ahead.get() {
            return Err(Rejection::Malformed {
                field: "sequence".to_owned(),
                why: "an agent's numbers do not run ahead of the time in milliseconds".to_owned(),
            });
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
        // A report may come late, after an election say: whom it saw alive then need not be alive now.
        let seen_at = signed_at(&observe).max(observe.observed.saturating_add(skew)).min(now);
        self.note_signs_of_life(&observe, seen_at);
        // But silence counts from when that was heard, by no agent's clock (*floor*).
        for (member, _) in members(&observe).filter(|(_, seen)| *seen == Seen::Up) {
            self.was_up(&observe.cluster, member, now);
        }
        let before = self.latest.insert(observe.agent.clone(), signed);
        if let Some(before) = before {
            self.note_lost(&before.statement, Some(&observe), now);
        }
        Ok(Novelty::New)
    }

    /// Watching a roster begins: silence counts from here for who was never seen.
    pub(crate) fn watch(&mut self, charter: &Charter, now: LogTime) {
        for line in &charter.member {
            self.alive.entry((line.cluster.clone(), line.member.clone())).or_insert(now);
        }
        let known =
            |cluster: &ClusterId, member: &MemberId| charter.member(cluster, member).is_some();
        self.alive.keep(|(cluster, member), _| known(cluster, member));
        self.up_until.keep(|(cluster, member), _| known(cluster, member));
        let gone: Vec<KeyName> =
            self.latest.keys().filter(|agent| charter.agent(agent).is_none()).cloned().collect();
        for agent in gone {
            self.forget(&agent, now);
        }
        self.stormy.keep(|cluster, _| charter.cluster(cluster).is_some());
    }

    /// Whom it says to be up was alive at `when`.
    pub(crate) fn note_signs_of_life(&mut self, observe: &Observe, when: LogTime) {
        for (member, _) in members(observe).filter(|(_, seen)| *seen == Seen::Up) {
            if let Some(last) = self.alive.get_mut(&(observe.cluster.clone(), member)) {
                *last = (*last).max(when);
            }
        }
    }

    /// An agent speaks only of changes while nothing is asked: its last `up` stands, however old,
    /// until it says otherwise, or is not heard any more itself.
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
            let since = self.up_until.entry(key).or_insert(now);
            *since = (*since).max(now);
        }
    }

    /// The agent's counter begins anew: an operator enrolled its new journal.
    pub(crate) fn forget(&mut self, agent: &KeyName, now: LogTime) {
        if let Some(before) = self.latest.remove(agent) {
            self.note_lost(&before.statement, None, now);
        }
    }

    /// Drops observations that are dated or numbered after `now`, to which the log's time was set
    /// back. Silence counts anew from there: nothing is known of the time in between (*floor*).
    pub(crate) fn reset_time(&mut self, now: LogTime) {
        self.latest.keep(|_, signed| signed_at(&signed.statement) <= now);
        self.alive.values_mut().for_each(|since| *since = now);
        for time in self.up_until.values_mut().chain(self.stormy.values_mut()) {
            *time = now.min(*time);
        }
    }

    /// Notes that `cluster` is in a storm now.
    pub(crate) fn note_storm(&mut self, cluster: &ClusterId, now: LogTime) {
        self.stormy.insert(cluster.clone(), now);
    }

    /// When `cluster` was last seen in a storm.
    #[must_use]
    pub fn last_storm(&self, cluster: &ClusterId) -> Option<LogTime> {
        self.stormy.get(cluster).copied()
    }

    /// Since when its silence counts: nobody has reported it alive since, and no report that it is
    /// has been taken back since. A cut that is seconds old after an hour without any report is
    /// silence of seconds (*floor*, *dead-stays-dead*).
    #[must_use]
    pub fn counts_silent_since(&self, cluster: &ClusterId, member: &MemberId) -> Option<LogTime> {
        let up_until = self.up_until.get(&(cluster.clone(), member.clone())).copied();
        self.silent_since(cluster, member).max(up_until)
    }

    /// Since when nobody has seen the member alive.
    #[must_use]
    pub fn silent_since(&self, cluster: &ClusterId, member: &MemberId) -> Option<LogTime> {
        self.alive.get(&(cluster.clone(), member.clone())).copied()
    }

    /// The newest observation of an agent, fresh or not.
    #[must_use]
    pub fn latest(&self, agent: &KeyName) -> Option<&Observe> {
        self.latest.get(agent).map(|signed| &signed.statement)
    }

    /// The newest observation of every agent, as it was signed. `apply` verified none of them.
    pub fn signed(&self) -> impl Iterator<Item = &Signed<Observe>> {
        self.latest.values()
    }

    /// Drops what agents are said to have signed and did not.
    pub(crate) fn keep(&mut self, genuine: impl Fn(&Signed<Observe>) -> bool) {
        self.latest.keep(|_, signed| genuine(signed));
    }

    /// What is known of one cluster.
    #[must_use]
    pub(crate) fn of(&self, cluster: &ClusterId) -> Self {
        let mut known = self.clone();
        known.latest.keep(|_, signed| signed.statement.cluster == *cluster);
        known.alive.keep(|(of, _), _| of == cluster);
        known.up_until.keep(|(of, _), _| of == cluster);
        known.stormy.keep(|of, _| of == cluster);
        known
    }

    /// The newest observations about a cluster that are not older than `window`.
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

    /// Replaces one agent's observation: what would be believed if `fresher` were known.
    #[must_use]
    pub(crate) fn with(&self, fresher: &Observe) -> Self {
        let (mut believed, when) = (self.clone(), signed_at(fresher));
        believed.note_signs_of_life(fresher, when);
        let hypothetical = Signed::new(fresher.clone(), Vec::new());
        match believed.latest.insert(fresher.agent.clone(), hypothetical) {
            Some(before) => {
                believed.note_lost(&before.statement, Some(fresher), when);
            }
            // What it said before is unknown, or was made up: nobody vouches for older silence.
            None => {
                for (member, _) in members(fresher).filter(|(_, seen)| *seen != Seen::Up) {
                    believed.was_up(&fresher.cluster, member, when);
                }
            }
        }
        believed
    }
}

/// When its agent signed it, at the earliest: by its own clock, or by its number where that is later. An
/// agent numbers from the newest certified time it knows, so a slow clock hides no sign of life
/// (*dead-stays-dead*).
pub(crate) fn signed_at(observe: &Observe) -> LogTime {
    let certified = LogTime::new(observe.sequence.get()).unwrap_or(LogTime::MIN);
    observe.observed.max(certified)
}

/// The members an observation speaks of.
fn members(observe: &Observe) -> impl Iterator<Item = (MemberId, Seen)> {
    observe.fact.iter().filter_map(member_fact)
}

fn member_fact(fact: &Fact) -> Option<(MemberId, Seen)> {
    if fact.key.as_str() != "member" {
        return None;
    }
    let member = fact.value.as_str().parse().ok()?;
    Some((member, Seen::read(fact.extra.as_ref()?.as_str())?))
}

/// What one observation says of one member.
#[must_use]
pub fn seen(observe: &Observe, member: &MemberId) -> Option<Seen> {
    about(observe, "member", member).find_map(|fact| Seen::read(fact.extra.as_ref()?.as_str()))
}

/// Returns the facts with this key about a member.
fn about<'a>(
    observe: &'a Observe,
    key: &'static str,
    member: &'a MemberId,
) -> impl Iterator<Item = &'a Fact> + use<'a> {
    /// Up to this many facts are scanned. More are searched: a parsed observation is sorted.
    const SCANNED: usize = 32;
    let wanted = (key, member.as_str());
    let order = move |fact: &Fact| (fact.key.as_str(), fact.value.as_str()).cmp(&wanted);
    let mut facts = observe.fact.as_slice();
    if facts.len() > SCANNED {
        facts = &facts[facts.partition_point(|fact| order(fact).is_lt())..];
        facts = &facts[..facts.iter().take_while(|fact| order(fact).is_eq()).count()];
    }
    facts.iter().filter(move |fact| order(fact).is_eq())
}

/// Under which hold an observation of the member's own agent says that it keeps it stopped. One that
/// says in the same breath that the member runs does not.
#[must_use]
pub(crate) fn stopped(observe: &Observe, member: &MemberId) -> Option<Digest> {
    if seen(observe, member) == Some(Seen::Up) {
        return None;
    }
    digests(observe, "stopped", member).next()
}

/// The fencing devices' answers that an observation brings of a member.
pub(crate) fn fenced<'a>(
    observe: &'a Observe,
    member: &'a MemberId,
) -> impl Iterator<Item = Digest> + use<'a> {
    digests(observe, "fenced", member)
}

/// Returns whether an observation says that the member's process is still starting.
pub(crate) fn is_starting(observe: &Observe, member: &MemberId) -> bool {
    about(observe, "starting", member).next().is_some()
}

fn digests<'a>(
    observe: &'a Observe,
    key: &'static str,
    member: &'a MemberId,
) -> impl Iterator<Item = Digest> + use<'a> {
    about(observe, key, member).filter_map(|fact| fact.extra.as_ref()?.as_str().parse().ok())
}

/// Who could say something of a member: the agent beside it, and how many others.
#[derive(Debug, Clone, Copy)]
pub struct Observers<'a> {
    /// The agent beside the member, if it has one.
    pub own: Option<&'a KeyName>,
    /// The other agents of the cluster that are expected to report.
    pub others: usize,
}

/// What is believed of a member, given the fresh observations.
///
/// The share is taken of the agents that *should* report, not of those that did: the one voice that
/// is left in a cut is no majority.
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
