//! The roles and positions of a group's members, and the choice of the next primary.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_attest::id::MemberId;
use quorate_attest::preflight::Loss;
use quorate_attest::reading::Reading;
use quorate_member::host::join::join_all;
use quorate_member::primitive::{Measure, Witness};
use quorate_member::replication::{Group, Status};
use quorate_platform::wait::Wait;

use super::fence::{Fence, POLL};

/// How long a primary must have sent nothing to any standby, to count as lost.
pub(super) const SILENCE: Duration = Duration::from_secs(3);
/// How long a standby within `max_lag` may take to reach the most advanced one.
const CATCH_UP: Duration = Duration::from_secs(5);

/// The answers of all members that are neither fenced nor about to be.
#[derive(Debug)]
pub(super) struct ReplicationSurvey(BTreeMap<MemberId, Result<Status, String>>);

impl ReplicationSurvey {
    pub(super) async fn take(
        (group, fence): (&Group, &Fence),
        except: &[MemberId],
        deadline: Duration,
    ) -> Self {
        let mut asked = Vec::new();
        for member in &group.members {
            if !except.contains(member) && !fence.is_fenced(member) {
                asked.push(member);
            }
        }
        let mut calls = Vec::new();
        for member in &asked {
            calls.push(group.driver.status(member, deadline));
        }
        let answers = join_all(calls).await;
        Self(asked.into_iter().cloned().zip(answers).collect())
    }

    /// Gives a standby that is behind a moment to reach the others, as one that follows a chain does.
    pub(super) async fn catch_up(&mut self, group: &Group, standby: &MemberId) {
        let (wait, goal) = (Wait::at_most(CATCH_UP, POLL), self.furthest());
        while self.status(standby).is_some_and(|it| it.reading.position < goal)
            && wait.again().await
        {
            if let Ok(status) = group.driver.status(standby, CATCH_UP).await {
                self.0.insert(standby.clone(), Ok(status));
            }
        }
    }

    pub(super) fn answers(&self) -> impl Iterator<Item = (&MemberId, &Status)> {
        self.0.iter().filter_map(|(member, status)| Some((member, status.as_ref().ok()?)))
    }

    pub(super) fn status(&self, member: &MemberId) -> Option<&Status> {
        self.0.get(member)?.as_ref().ok()
    }

    pub(super) fn readings(&self) -> BTreeMap<MemberId, Reading> {
        self.answers().map(|(member, status)| (member.clone(), status.reading.clone())).collect()
    }

    pub(super) fn standbys(&self) -> Vec<&MemberId> {
        self.answers()
            .filter(|(_, status)| !status.is_primary())
            .map(|(member, _)| member)
            .collect()
    }

    /// Returns the member that answers as the primary; an error if several do.
    pub(super) fn primary(&self) -> Result<Option<&MemberId>, String> {
        let mut primaries = self.answers().filter(|(_, status)| status.is_primary());
        match (primaries.next(), primaries.next()) {
            (Some((one, _)), Some((other, _))) => {
                Err(format!("{one} and {other} are both primaries; isolate one of them"))
            }
            (first, _) => Ok(first.map(|(member, _)| member)),
        }
    }

    /// Checks that every member answered. A silent one may be a primary, or hold the newest data.
    pub(super) fn is_complete(&self) -> Result<(), String> {
        let silent = self.0.iter().find_map(|(member, it)| Some((member, it.as_ref().err()?)));
        match silent {
            Some((member, why)) => Err(format!(
                "{member} does not answer; start it, or fence it with an isolate-member ({why})"
            )),
            None => Ok(()),
        }
    }

    /// Checks that no standby that `counts` still hears from a primary. One that `accepts` connections may
    /// only be slow and have nothing to send, so it must also have missed its heartbeat.
    pub(super) fn is_silent(
        &self,
        accepts: bool,
        counts: impl Fn(&MemberId) -> bool,
    ) -> Result<(), String> {
        let hears = |status: &Status| {
            let heartbeat = if accepts { status.heartbeat } else { Duration::ZERO };
            status.silence.is_some_and(|it| it < SILENCE.saturating_add(heartbeat))
        };
        match self.answers().find(|(member, status)| counts(member) && hears(status)) {
            Some((member, _)) => Err(format!(
                "{member} still receives the primary's log; to replace a primary that works, \
                 isolate it first"
            )),
            None => Ok(()),
        }
    }

    pub(super) fn furthest(&self) -> Option<u64> {
        self.answers().filter_map(|(_, status)| status.reading.position).max()
    }

    /// Returns the most advanced standby, or `wanted` if that is at most `max_lag` behind it. Among
    /// equals it prefers one that can be promoted, one without a delay, and then the one that has applied the most.
    pub(super) fn successor(
        &self,
        wanted: Option<&str>,
        max_lag: u64,
    ) -> Result<&MemberId, String> {
        let standbys = || self.answers().filter(|(_, status)| !status.is_primary());
        let best = standbys().max_by_key(|(_, it)| {
            (it.reading.position, it.obstacle.is_none(), it.delay.is_none(), it.applied)
        });
        let (best, furthest) = best.ok_or("no standby is left")?;
        // A standby whose position is unknown, or on another branch, may hold the newest data.
        let lead = |status: &Status| status.reading.ahead_of(&furthest.reading);
        if let Some((other, _)) = standbys().find(|(_, status)| lead(status) != Loss::NONE) {
            return Err(format!(
                "{other} may hold data that {best} lacks, because a position is unknown or their \
                 histories differ; repair it, or give one up with an isolate-member"
            ));
        }
        let wanted = wanted.unwrap_or(best.as_str());
        let found = standbys().find(|(member, _)| member.as_str() == wanted);
        let (member, status) =
            found.ok_or_else(|| format!("{wanted} is not a standby that answers"))?;
        if let Some(why) = &status.obstacle {
            return Err(format!("{wanted} cannot be promoted: {why}"));
        }
        match furthest.reading.ahead_of(&status.reading).known {
            lag if lag > max_lag => Err(format!("{wanted} is {lag} behind {best}; promote {best}")),
            _ => Ok(member),
        }
    }

    pub(super) fn witness(&self) -> Witness {
        let measure = |status: &Result<Status, String>| {
            status.as_ref().map_or(Measure::Unreachable, |it| Measure::Value(it.to_string()))
        };
        self.0
            .iter()
            .map(|(member, status)| (format!("status.{member}"), measure(status)))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn survey(statuses: &[&str]) -> ReplicationSurvey {
        let names = (1..).map(|at| format!("n{at}").parse::<MemberId>().unwrap());
        ReplicationSurvey(names.zip(statuses.iter().map(|text| Status::parse(text))).collect())
    }

    #[test]
    fn only_the_most_advanced_standby_succeeds() {
        let three = survey(&["standby 9", "standby 10", "standby 10"]);
        assert_eq!(three.successor(None, 0).unwrap().as_str(), "n3");
        assert_eq!(three.successor(Some("n2"), 0).unwrap().as_str(), "n2");
        assert!(three.successor(Some("n1"), 0).unwrap_err().contains("1 behind n3"));
        assert_eq!(three.successor(Some("n1"), 1).unwrap().as_str(), "n1");
        assert!(survey(&["primary 1"]).successor(None, 0).is_err());
    }

    fn second(survey: &mut ReplicationSurvey) -> &mut Status {
        survey.0.values_mut().nth(1).unwrap().as_mut().unwrap()
    }

    #[test]
    fn a_delayed_standby_loses_a_tie_and_an_unknown_position_is_never_passed_over() {
        let mut two = survey(&["standby 10", "standby 10"]);
        second(&mut two).delay = Some("1h".to_owned());
        assert_eq!(two.successor(None, 0).unwrap().as_str(), "n1");
        second(&mut two).reading.position = Some(11);
        assert_eq!(two.successor(None, 0).unwrap().as_str(), "n2");
        second(&mut two).reading.position = None;
        for wanted in [None, Some("n1"), Some("n2")] {
            assert!(two.successor(wanted, 99).unwrap_err().contains("n2 may hold data"));
        }
    }

    #[test]
    fn a_standby_that_cannot_be_promoted_loses_a_tie_and_is_never_passed_over() {
        let mut two = survey(&["standby 10", "standby 10"]);
        second(&mut two).obstacle = Some("it has a target".to_owned());
        assert_eq!(two.successor(None, 0).unwrap().as_str(), "n1");
        assert!(two.successor(Some("n2"), 0).unwrap_err().contains("it has a target"));
        second(&mut two).reading.position = Some(11);
        assert!(two.successor(None, 0).unwrap_err().contains("n2 cannot be promoted"));
    }

    #[test]
    fn a_primary_that_accepts_connections_is_silent_only_after_its_heartbeat() {
        let mut two = survey(&["standby 10", "standby 10"]);
        second(&mut two).heartbeat = Duration::from_secs(30);
        for (seconds, accepts, is_silent) in
            [(2, false, false), (4, false, true), (32, true, false), (34, true, true)]
        {
            second(&mut two).silence = Some(Duration::from_secs(seconds));
            assert_eq!(two.is_silent(accepts, |_| true).is_ok(), is_silent, "{seconds}");
        }
    }

    #[test]
    fn an_unreadable_answer_and_a_second_primary_are_errors() {
        for text in ["", "standby", "leader 1", "standby -1", "standby 1 2"] {
            assert!(survey(&["standby 1", text]).is_complete().is_err(), "{text:?}");
        }
        assert!(survey(&["primary 1", "primary 2"]).primary().is_err());
    }
}
