//! Verifies that a follower on new data follows its writer again. It may answer queries and still never
//! catch up: the writer may have discarded the log that it needs, or the data may hold wrong settings.

use quorate_attest::agent_statement::Effect;
use quorate_attest::id::MemberId;
use quorate_attest::reading::{Reading, Role};
use tokio::time::Instant;

use super::Data;
use super::replace::{ASK, POLL, STABLE};
use super::request::Request;
use crate::reading::other_writer;

impl Data {
    /// Returns another member that runs as the writer, and its position.
    async fn writer(&self) -> Result<Option<(MemberId, Option<u64>)>, String> {
        let agent = &self.system.guarded.agent;
        let Some(own) = self.member.parse::<MemberId>().ok().filter(|_| agent.readings().is_some())
        else {
            return Ok(None);
        };
        let readings = agent.cluster_readings().await?;
        let writer = other_writer(&readings, &own, false);
        Ok(writer.and_then(|it| Some((it.clone(), readings.of(it)?.reading.position))))
    }

    /// Returns whether the member is known to be of a system with a writer and followers.
    fn has_roles(&self) -> bool {
        let last = self.system.guarded.agent.readings().and_then(|readings| readings.own());
        self.system.has("role")
            || last.is_some_and(|it| matches!(it.reading.role, Some(Role::Writer | Role::Follower)))
    }

    /// Waits until `end` for the member to follow, if it is a follower beside a running writer.
    pub(super) async fn await_following(
        &self,
        request: Option<&Request>,
        end: Instant,
    ) -> Result<(), (Effect, String)> {
        // These change one member after the other, so the writer may still have the old history.
        if matches!(request, Some(Request::RollBack { .. } | Request::Promote { .. })) {
            return Ok(());
        }
        let (mut now, (writer, target)) = loop {
            let now = self.system.read(ASK).await.unwrap_or_default();
            let why = match now.role {
                Some(Role::Follower) => match self.writer().await {
                    Ok(Some(writer)) => break (now, writer),
                    Ok(None) => return Ok(()),
                    Err(why) => format!("its writer is unknown: {why}"),
                },
                None if self.has_roles() => "its role cannot be read".to_owned(),
                Some(_) | None => return Ok(()),
            };
            if Instant::now() >= end {
                let why = format!("the member runs on the new data, but {why}");
                return Err((Effect::Inconclusive, why));
            }
            tokio::time::sleep(POLL).await;
        };
        // The replay of the new data's own log is no progress, so only the second half of the time counts.
        let halfway = end - end.saturating_duration_since(Instant::now()) / 2;
        let (mut since, mut earlier) = (None, None);
        loop {
            // A connection that the writer is about to refuse may look good for a moment.
            since = follows(&now, target).then(|| since.unwrap_or_else(Instant::now));
            match since {
                Some(since) if since.elapsed() >= STABLE => return Ok(()),
                None if Instant::now() >= end => break,
                Some(_) | None => {}
            }
            earlier = earlier.or(now.position.filter(|_| Instant::now() >= halfway));
            tokio::time::sleep(POLL).await;
            now = self.system.read(ASK).await.unwrap_or_default();
        }
        if earlier.is_some() && now.position > earlier {
            return Err((Effect::Inconclusive, format!("it is catching up with {writer}")));
        }
        let cause = now.problem.unwrap_or_else(|| "its position does not advance".to_owned());
        let why = format!(
            "the member runs on the new data, but does not follow {writer} ({cause}); correct its \
             settings, or, if {writer} no longer has the log that it needs, propose a resync"
        );
        Err((Effect::Ineffective, why))
    }
}

/// Returns whether a follower says that it participates, or else has reached its writer's `target`.
fn follows(now: &Reading, target: Option<u64>) -> bool {
    now.participating.unwrap_or_else(|| now.role.is_some() && now.position >= target)
}
