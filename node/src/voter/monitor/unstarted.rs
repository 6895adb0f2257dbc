//! Members that have never run. Automation leaves their start to a person.

use std::collections::{BTreeMap, BTreeSet};

use quorate_attest::id::{KeyName, MemberId};
use quorate_attest::log_time::{LogTime, Span};
use quorate_member::probe::detect::Suspicion;

/// Reports are fetched only for a suspect, which may have started just then. The probes get this time
/// to notice that.
const NOTICE_WITHIN: Span = Span::from_secs(2);

/// This agent's record of the members' first starts.
#[derive(Debug, Default)]
pub(super) struct Unstarted {
    /// The last time at which each member's own agent said that it has never run.
    reported: BTreeMap<MemberId, LogTime>,
    /// The agents that the coordinators have an observation of, if that is known.
    reporters: Option<BTreeSet<KeyName>>,
    /// The time at which this process first fetched the reports.
    first_fetched: Option<LogTime>,
    /// The members that have answered this process.
    answered: BTreeSet<MemberId>,
}

impl Unstarted {
    pub(super) fn take(
        &mut self,
        members: BTreeSet<MemberId>,
        reporters: Option<BTreeSet<KeyName>>,
        now: LogTime,
    ) {
        self.reported.extend(members.into_iter().map(|member| (member, now)));
        self.reporters = reporters;
        self.first_fetched.get_or_insert(now);
    }

    pub(super) fn note_answer(&mut self, member: &MemberId) {
        if !self.answered.contains(member) {
            self.answered.insert(member.clone());
        }
    }

    /// Returns whether `suspicion` is only of a member that has yet to start. `agent` is that
    /// member's, if it is bound to report. After the start, the other agents' probes get `freshness`
    /// to notice it.
    pub(super) fn explains(
        &self,
        suspicion: &Suspicion,
        agent: Option<&KeyName>,
        (now, freshness): (LogTime, Span),
    ) -> bool {
        let reported = self.reported.get(&suspicion.member);
        let is_absent =
            agent.zip(self.reporters.as_ref()).is_some_and(|(it, all)| !all.contains(it));
        let is_early = self.first_fetched.is_some_and(|at| now.since(at) < NOTICE_WITHIN);
        reported.is_some_and(|at| suspicion.since <= *at && now.since(*at) <= freshness)
            || (is_absent || is_early) && !self.answered.contains(&suspicion.member)
    }

    /// Returns every recorded time, to be moved when the clock steps.
    pub(super) fn times_mut(&mut self) -> impl Iterator<Item = &mut LogTime> {
        self.reported.values_mut().chain(&mut self.first_fetched)
    }
}

#[cfg(test)]
mod tests {
    use quorate_member::probe::Reading;

    use super::*;

    fn at(seconds: u64) -> LogTime {
        LogTime::new(1_790_000_000_000 + seconds * 1_000).unwrap()
    }

    fn explains(known: &Unstarted, since: u64, now: u64) -> bool {
        let (member, reading) = ("n3".parse().unwrap(), Reading::Down);
        let suspicion = Suspicion { member, reading, since: at(since), failures: 3 };
        let agent = "example.org/prod/agent/n3".parse().unwrap();
        known.explains(&suspicion, Some(&agent), (at(now), Span::from_secs(15)))
    }

    #[test]
    fn only_a_failure_from_before_the_first_start_is_explained_and_not_for_long() {
        let mut known = Unstarted::default();
        assert!(!explains(&known, 0, 5));
        known.take(BTreeSet::from(["n3".parse().unwrap()]), None, at(600));
        assert!(explains(&known, 0, 601));
        assert!(!explains(&known, 602, 605), "it has answered in between");
        assert!(!explains(&known, 0, 616), "its agent no longer says so");
    }

    #[test]
    fn a_member_that_starts_just_before_the_reports_are_fetched_has_not_failed() {
        let mut known = Unstarted::default();
        known.take(BTreeSet::new(), None, at(3));
        assert!(explains(&known, 0, 4));
        known.take(BTreeSet::new(), None, at(5));
        assert!(!explains(&known, 0, 5), "it still does not answer");
        known.note_answer(&"n3".parse().unwrap());
        assert!(!explains(&known, 0, 4));
    }

    #[test]
    fn a_member_without_an_agent_has_failed_only_if_it_has_answered() {
        let mut known = Unstarted::default();
        known.take(BTreeSet::new(), Some(BTreeSet::new()), at(5));
        assert!(explains(&known, 0, 5));
        known.note_answer(&"n3".parse().unwrap());
        assert!(!explains(&known, 10, 15));
    }
}
