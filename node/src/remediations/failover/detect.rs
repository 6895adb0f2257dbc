//! The signal `primary-lost`, on which agents fail over without an operator.

use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::id::MemberId;
use quorate_attest::remediation::Kind;

use super::promote::Promote;
use super::survey::SILENCE;
use crate::action::Finding;
use crate::action::role::Detector;
use crate::host::join::join_all;

const PRIMARY_LOST: &str = "primary-lost";
/// The time limit of the survey for the primary's role.
const ROLES: Duration = Duration::from_secs(2);

/// The detector's state between two checks.
#[derive(Debug, Default)]
pub(super) struct Watch {
    /// The member that answered as the primary while another one was fenced.
    primary: Option<MemberId>,
    /// The reason why the member that fails its probe is not reported, as it was last logged.
    obstacle: Option<String>,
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

    /// Finds the primary by elimination: one member fails its probe, all others are standbys, and this
    /// agent's hears nothing from it. The error says why a member that fails its probe may not be replaced.
    async fn lost_primary(&self, deadline: Duration) -> Result<Option<MemberId>, String> {
        let began = tokio::time::Instant::now();
        let (mut members, mut probes) = (Vec::new(), Vec::new());
        for member in &self.group.members {
            if !self.fence.is_fenced(member) {
                members.push(member.clone());
                probes.push(self.fence.works(member, SILENCE));
            }
        }
        let (works, possible) =
            tokio::join!(join_all(probes), self.possible_primaries(members.clone()));
        let mut works = works.into_iter();
        members.retain(|_| works.next() == Some(false));
        let [lost] = members.as_slice() else { return Ok(None) };
        if !possible.contains(lost) {
            return Ok(None);
        }
        let left = deadline.saturating_sub(began.elapsed());
        let (survey, accepts) =
            tokio::join!(self.survey(&members, left * 19 / 20), self.fence.any_accepts(&members));
        if survey.primary()?.is_some() {
            return Ok(None);
        }
        survey.is_complete()?;
        survey.successor(None, 0)?;
        // This agent reports what its own member sees. Each voter asks every standby.
        let own = &self.fence.own;
        survey.is_silent(accepts, |standby| standby == own || survey.status(own).is_none())?;
        Ok(Some(lost.clone()))
    }
}

#[async_trait]
#[quorate_macros::cache_send_proofs]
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
            })
        };
        found.ok().flatten().and_then(finding).into_iter().collect()
    }
}
