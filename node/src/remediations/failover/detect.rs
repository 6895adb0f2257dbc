//! The signal `primary-lost`, on which agents fail over without an operator.

use std::time::Duration;

use quorate_attest::id::MemberId;
use quorate_attest::log_time::LogTime;
use quorate_attest::mutant;
use quorate_attest::reading::health::MemberCondition;
use quorate_attest::remediation::Kind;
use quorate_member::host::join::join_all;
use quorate_member::primitive::Finding;
use quorate_member::primitive::cluster::Detector;
use tokio::time::Instant;

use super::promote::Promote;
use super::survey::SILENCE;

const PRIMARY_LOST: &str = "primary-lost";
/// The time limit of the survey for the primary's role.
const ROLES: Duration = Duration::from_secs(2);

/// The time limit of the request for the health of a primary that fails its probe.
const HEALTH: Duration = Duration::from_secs(1);

/// Returns how long a primary that fails its probe may take to return, and why it is expected to. A
/// failover powers its host off, and only an operator brings it back.
const fn patience(
    condition: Option<MemberCondition>,
    is_shut_down: bool,
) -> (Duration, &'static str) {
    match condition {
        Some(MemberCondition::Stopped) => (Duration::MAX, "a person has stopped it"),
        _ if is_shut_down => {
            (Duration::from_secs(300), "it was shut down in order, as for a reboot")
        }
        Some(MemberCondition::Crashed | MemberCondition::CannotStart) => {
            (Duration::from_secs(20), "its agent may start it")
        }
        Some(_) => (Duration::from_secs(60), "its agent sees it running"),
        None => (Duration::ZERO, "its agent is silent"),
    }
}

/// The detector's state between two checks.
#[derive(Debug, Default)]
pub(super) struct Watch {
    /// The member that answered as the primary while another one was fenced.
    primary: Option<MemberId>,
    /// The reason why the member that fails its probe is not reported, as it was last logged.
    obstacle: Option<String>,
    failing: Option<Failing>,
}

/// The only member that fails its probe.
#[derive(Debug, Clone)]
struct Failing {
    member: MemberId,
    start: Instant,
    /// The same time, for a comparison with signed readings.
    since: Option<LogTime>,
    /// Its condition, if its agent has reported since then and still does.
    condition: Option<MemberCondition>,
}

impl Promote {
    /// Returns those of `unfenced` that may be the primary. A fenced member may have been it, so then
    /// only one that has answered as the primary since counts.
    async fn possible_primaries(&self, unfenced: Vec<MemberId>) -> Vec<MemberId> {
        let seen = &mut self.watch.lock().await.primary;
        if unfenced.len() == self.group.members.len() {
            *seen = None;
            return unfenced;
        }
        if seen.as_ref().is_none_or(|member| !unfenced.contains(member)) {
            *seen = self.survey(&[], ROLES).await.primary().ok().flatten().cloned();
        }
        seen.iter().cloned().collect()
    }

    /// Fetches the condition. Slow coordinators must not pass for a silent agent, so a failure keeps the last one.
    async fn update(&self, failing: &mut Failing) {
        let fetched = tokio::time::timeout(HEALTH, Box::pin(self.fence.agent.cluster_readings()));
        let Ok(Ok(all)) = fetched.await else { return };
        let note = all.renewed(&failing.member).filter(|note| Some(note.observed) > failing.since);
        failing.condition =
            note.and(all.last_health(&failing.member)).map(|health| health.condition);
    }

    /// Finds the primary by elimination: one member fails its probe, all others are standbys, and this
    /// agent's hears nothing from it. The error says why a member that fails its probe may not be replaced.
    async fn lost_primary(&self, deadline: Duration) -> Result<Option<MemberId>, String> {
        let began = Instant::now();
        let (mut members, mut probes) = (Vec::new(), Vec::new());
        for member in &self.group.members {
            if !self.fence.is_fenced(member) {
                members.push(member.clone());
                // Each probe costs some servers a process.
                probes.push(async move {
                    self.fence.agent.passes_now(member).await
                        || self.fence.works(member, SILENCE).await
                });
            }
        }
        let (works, possible) =
            tokio::join!(join_all(probes), self.possible_primaries(members.clone()));
        let mut works = works.into_iter();
        members.retain(|_| works.next() == Some(false));
        let earlier = self.watch.lock().await.failing.clone();
        let [lost] = members.as_slice() else {
            self.watch.lock().await.failing = None;
            return Ok(None);
        };
        if !possible.contains(lost) {
            return Ok(None);
        }
        let since = self.fence.agent.readings().map(|readings| readings.clock.now());
        let new = Failing { member: lost.clone(), start: began, since, condition: None };
        let mut failing = earlier.filter(|earlier| earlier.member == *lost).unwrap_or(new);
        let left = deadline.saturating_sub(began.elapsed());
        let (survey, accepts, ()) = tokio::join!(
            self.survey(&members, left * 19 / 20),
            self.fence.any_accepts(&members),
            self.update(&mut failing)
        );
        let Failing { start, condition, .. } = failing;
        self.watch.lock().await.failing = Some(failing);
        if survey.primary()?.is_some() {
            return Ok(None);
        }
        survey.is_complete()?;
        let next = survey.successor(None, 0)?;
        // This agent reports what its own member sees. Each voter asks every standby.
        let own = &self.fence.own;
        survey.is_silent(accepts, |standby| standby == own || survey.status(own).is_none())?;
        let is_shut_down = survey.status(next).is_some_and(|status| status.has_seen_shutdown);
        let (time, reason) = patience(condition, is_shut_down);
        if start.elapsed() < time && !mutant::is("failover-waits-for-nobody") {
            return Err(format!("{lost} may return, because {reason}"));
        }
        Ok(Some(lost.clone()))
    }
}

#[quorate_macros::async_impl]
impl Detector for Promote {
    async fn find(&self, kind: Kind, deadline: Duration) -> Vec<Finding> {
        if kind != Kind::Failover {
            return Vec::new();
        }
        let found = self.lost_primary(deadline).await;
        let (obstacle, logged) = (found.clone().err(), &mut self.watch.lock().await.obstacle);
        if let Some(why) = obstacle.as_ref().filter(|_| obstacle != *logged) {
            tracing::warn!(why, "a member fails its probe, but no failover is proposed");
        }
        *logged = obstacle;
        let finding = |lost| {
            Some(Finding {
                signal: PRIMARY_LOST.to_owned(),
                target: format!("member:{lost}").parse().ok()?,
                params: Vec::new(),
                evidence: Vec::new(),
                takes_part: false,
            })
        };
        found.ok().flatten().and_then(finding).into_iter().collect()
    }
}
