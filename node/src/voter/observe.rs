//! Observations: this agent's signed readings, sent to *every* coordinator.
//!
//! They are sent on every change, and every half freshness window while a proposal of the cluster
//! is open or a member is suspected. A missing or stale fact blocks a decision, a coordinator with
//! a fresher contradicting fact does not cosign, and agreement needs fresh facts. An idle agent
//! sends nothing.

use std::collections::BTreeMap;

use quorate_attest::agent_statement::{Fact, FactKind, UNVERSIONED_FACTS_MAX};
use quorate_attest::charter::Version;
use quorate_attest::id::{Digest, MemberId, Word};
use quorate_attest::log_time::{LogTime, Span};
use quorate_member::probe::Reading;

use crate::state::hold::Standstill;

/// An upper bound for an observation's header and its facts `version` and `omitted`.
const HEADER_BYTES: usize = 700;

/// Whether anything depends on fresh facts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Attention {
    /// Nothing does: only changes are sent.
    Idle,
    /// A proposal is open, or a member is suspected: facts are kept fresh.
    Open,
}

/// The facts of this agent and when they were sent last.
#[derive(Debug)]
pub(crate) struct Observer {
    freshness: Span,
    sent: Option<(Vec<Fact>, LogTime)>,
}

impl Observer {
    /// Creates an observer that has sent nothing.
    #[must_use]
    pub(crate) fn new(freshness: Span) -> Self {
        Self { freshness, sent: None }
    }

    /// Returns whether `facts` are to be sent now.
    #[must_use]
    pub(crate) fn is_due(&self, facts: &[Fact], attention: Attention, now: LogTime) -> bool {
        let Some((sent, at)) = &self.sent else { return !facts.is_empty() };
        let half = Span::from_millis(self.freshness.get() / 2);
        let refresh = attention == Attention::Open && now.since(*at) >= half;
        !facts.is_empty() && (facts != sent.as_slice() || refresh)
    }

    /// Records that a coordinator has received `facts`.
    pub(crate) fn sent(&mut self, facts: Vec<Fact>, now: LogTime) {
        self.sent = Some((facts, now));
    }
}

/// Returns the facts of fresh readings, in the order of the grammar.
pub(crate) fn facts<'a>(
    readings: impl IntoIterator<Item = (&'a MemberId, Reading)>,
    (own, standstill): (&MemberId, Standstill),
    fenced: &BTreeMap<MemberId, Digest>,
) -> Vec<Fact> {
    let seen = readings.into_iter().filter_map(|(member, reading)| {
        FactKind::Member.fact(format!("{member} {}", reading.word()))
    });
    let stands = match standstill {
        Standstill::Free => None,
        Standstill::Stopped(None) => FactKind::Stopped.fact(own),
        Standstill::Stopped(Some(hold)) => FactKind::Stopped.fact(format!("{own} {hold}")),
        Standstill::Releasing(since) => FactKind::Released.fact(format!("{own} {}", since.get())),
    };
    // Bytewise by line, as the grammar wants repeated lines.
    let cut_off = fenced
        .iter()
        .filter_map(|(member, digest)| FactKind::Fenced.fact(format!("{member} {digest}")));
    let said = stands.into_iter().chain(cut_off).chain(seen);
    let mut facts: Vec<Fact> = said.collect();
    facts.sort_by_key(ToString::to_string);
    facts.dedup();
    facts
}

/// Adds the fact `place`.
pub(crate) fn add_place(facts: &mut Vec<Fact>, (host, directory): &(Word, Word)) {
    facts.extend(FactKind::Place.fact(format!("{host} {directory}")));
}

/// Returns the facts of one observation under the rules of `version`, in the order of the grammar.
///
/// Under version 2 all `facts` of the largest cluster fit. If they do not, those about the `own` member
/// and signs of life stay, and `omitted <count>` says that the rest is missing. The `optional` ones take
/// the room that is left.
pub(crate) fn fit(
    mut facts: Vec<Fact>,
    optional: impl IntoIterator<Item = Fact>,
    own: &MemberId,
    version: Version,
) -> Vec<Fact> {
    let mut room = version.limits().observation_bytes - HEADER_BYTES;
    let mut fits = |fact: &Fact| {
        let line = "fact \n".len() + fact.to_string().len();
        room.checked_sub(line).map(|left| room = left).is_some()
    };
    facts.sort_by_key(|fact| {
        let of_other = (fact.key == FactKind::Member || fact.key == FactKind::Fenced)
            && fact.value.as_str() != own.as_str();
        let is_up = fact.extra.as_ref().is_some_and(|word| word.as_str() == Reading::Up.word());
        (of_other, !is_up)
    });
    let all = facts.len();
    facts.retain(&mut fits);
    if facts.len() < all {
        facts.extend(FactKind::Omitted.fact(all - facts.len()));
    }
    facts.extend(optional.into_iter().filter(fits));
    // An amendment to a higher version needs this fact from every agent. It also tells a complete
    // observation from one that an older agent has cut.
    let may_upgrade = version < Version::LATEST && !facts.is_empty();
    if may_upgrade || facts.len() >= UNVERSIONED_FACTS_MAX {
        facts.extend(FactKind::Version.fact(Version::LATEST));
    }
    facts.sort_unstable();
    facts
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> LogTime {
        LogTime::new(1_790_000_000_000 + ms).expect("a time")
    }

    fn seen(reading: Reading) -> Vec<Fact> {
        let n4 = "n4".parse().expect("a member");
        facts([(&n4, reading)], (&n4, Standstill::Free), &BTreeMap::new())
    }

    #[test]
    fn an_idle_observer_sends_facts_only_when_they_change() {
        let mut observer = Observer::new(Span::from_millis(15_000));
        assert!(observer.is_due(&seen(Reading::Up), Attention::Idle, at(0)));
        observer.sent(seen(Reading::Up), at(0));
        assert!(!observer.is_due(&seen(Reading::Up), Attention::Idle, at(3_600_000)));
        assert!(observer.is_due(&seen(Reading::Down), Attention::Idle, at(1)));
        assert!(!observer.is_due(&[], Attention::Open, at(60_000)), "nothing fresh, nothing said");
    }

    #[test]
    fn an_open_proposal_keeps_facts_fresh_every_half_window() {
        let mut observer = Observer::new(Span::from_millis(15_000));
        observer.sent(seen(Reading::Up), at(0));
        assert!(!observer.is_due(&seen(Reading::Up), Attention::Open, at(7_499)));
        assert!(observer.is_due(&seen(Reading::Up), Attention::Open, at(7_500)));
    }

    #[test]
    fn facts_come_in_the_order_of_their_lines() {
        let (n10, n2) = ("n10".parse().expect("a member"), "n2".parse().expect("a member"));
        let readings = [(&n2, Reading::Up), (&n10, Reading::Down)];
        let facts = facts(readings, (&n2, Standstill::Stopped(None)), &BTreeMap::new());
        let lines: Vec<String> = facts.iter().map(ToString::to_string).collect();
        assert_eq!(lines, ["member n10 down", "member n2 up", "stopped n2"]);
    }

    /// Returns the lines that the last of 200 members with long names reports; the 150th is up.
    fn of_a_large_cluster(version: Version) -> Vec<String> {
        let members: Vec<MemberId> =
            (1..=200).map(|n| format!("m{n:062}").parse().expect("a member")).collect();
        let reading = |member| if member == &members[149] { Reading::Up } else { Reading::Down };
        let fenced = members[..149].iter().map(|it| (it.clone(), Digest::of(b"off"))).collect();
        let readings = members.iter().map(|member| (member, reading(member)));
        let all = facts(readings, (&members[199], Standstill::Stopped(None)), &fenced);
        fit(all, [], &members[199], version).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn every_fact_of_the_largest_cluster_fits_under_version_2() {
        let lines = of_a_large_cluster(Version::V2);
        assert_eq!(lines.len(), 200 + 149 + 2);
        assert!(lines.is_sorted());
        assert_eq!(lines.last(), Some(&format!("version {}", Version::LATEST)));
    }

    #[test]
    fn version_1_keeps_the_signs_of_life_and_counts_what_does_not_fit() {
        let lines = of_a_large_cluster(Version::V1);
        let omitted = format!("omitted {}", 200 + 149 + 1 - (lines.len() - 2));
        let (up, own) = (format!("member m{:062} up", 150), format!("stopped m{:062}", 200));
        for line in [omitted, up, own, format!("version {}", Version::LATEST)] {
            assert!(lines.contains(&line), "{line}");
        }
        let bytes: usize = lines.iter().map(|line| line.len() + 6).sum();
        assert!(bytes < 8_192 - 600, "{bytes}");
    }

    /// An agent that observes no member still withdraws its stop.
    #[test]
    fn a_release_is_reported_even_without_other_facts() {
        let n2 = "n2".parse().expect("a member");
        let facts = facts([], (&n2, Standstill::Releasing(at(0))), &BTreeMap::new());
        let lines: Vec<String> = facts.iter().map(ToString::to_string).collect();
        assert_eq!(lines, ["released n2 1790000000000"]);
    }
}
