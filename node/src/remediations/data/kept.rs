//! The role and position with which a member starts on its new data, and the check that this start
//! harms no other member (*one-writer*, *last-copy*).
//!
//! The preflight can only forecast them. They are read again from the staged data, which alone shows
//! what a repair has cut, or whether a backup starts as the writer.

use std::path::Path;
use std::time::Duration;

use quorate_attest::id::MemberId;
use quorate_attest::preflight::{ACCEPT_LOSS_PARAM, AcceptedLoss, Loss};
use quorate_attest::reading::{ClusterReadings, Reading, Role};
use quorate_attest::remediation::Kind;
use quorate_member::primitive::Action;

use super::request::Request;
use super::stage::Job;
use super::{Backup, Data};
use crate::reading::other_writer;

/// The time limit for reading staged data.
const READ: Duration = Duration::from_secs(60);

impl Data {
    /// Returns the agent's newest reading of its member, however old.
    pub(super) fn last_reading(&self) -> Reading {
        let note = self.system.guarded.agent.readings().and_then(|readings| readings.own());
        note.map(|note| note.reading).unwrap_or_default()
    }

    /// Returns the newest reading of another member.
    pub(super) async fn reading_of(&self, member: &str) -> Option<Reading> {
        let readings = self.system.guarded.agent.cluster_readings().await.ok()?;
        Some(readings.of(&member.parse().ok()?)?.reading.clone())
    }

    /// Returns whether the member gets no data, and must fetch it from the others.
    pub(super) fn is_emptied_by(&self, request: &Request) -> bool {
        *request == Request::Wipe
            || matches!(request, Request::Resync { .. }) && !self.system.has("resync")
    }

    /// Forecasts the role in which the member starts on data that had the role `recorded`.
    pub(super) async fn forecast_role(
        &self,
        request: &Request,
        recorded: Option<Role>,
    ) -> Option<Role> {
        if let Some(role) = self.system.configured_role(READ).await {
            return Some(role);
        }
        match request {
            Request::Wipe | Request::Resync { .. } => Some(Role::Follower),
            Request::Repair => self.last_reading().role,
            // Rolling forward may end with a promotion.
            Request::RollBack { .. } if self.system.has("roll_forward") => {
                recorded.filter(|role| *role != Role::Follower)
            }
            // The command may give this host another role than the backup's member had.
            Request::Restore { .. } | Request::RollBack { .. } if self.system.has("role") => {
                recorded.filter(|role| *role != Role::Writer)
            }
            Request::Restore { .. } | Request::RollBack { .. } => recorded,
            Request::Replay { .. } | Request::Promote { .. } => None,
        }
    }

    /// Forecasts the role in which the member starts after a restore of `backup`.
    pub(crate) async fn role_on(&self, backup: &Backup) -> Option<Role> {
        let request = Request::Restore { backup: backup.digest, height: None };
        self.forecast_role(&request, backup.reading().role).await
    }

    /// Checks that the member may start on the data in `folder`, of which `known` is known so far.
    pub(super) async fn check_staged(
        &self,
        job: &Job<'_>,
        folder: &Path,
        known: &Reading,
    ) -> Result<(), String> {
        let (mut kept, is_empty) = (known.clone(), self.is_emptied_by(&job.request));
        if let Some(role) = self.system.commanded_role(Some(folder), READ).await {
            kept.role = Some(role?);
        } else if !is_empty && let Some(copy) = self.system.read_copy(folder, READ).await {
            let role = self.system.configured_role(READ).await.or(copy.role).or(kept.role);
            if kept.position.is_none() && !self.system.has("position") {
                kept = copy;
            }
            kept.role = role;
        }
        if is_empty {
            return check_empty_start(&self.member, kept.role).map(drop);
        }
        let agent = &self.system.guarded.agent;
        let (Some(_), Ok(member)) = (agent.readings(), self.member.parse()) else { return Ok(()) };
        let readings = agent.cluster_readings().await.map_err(|why| {
            format!("cannot read the other members: {why}; propose it again when they answer")
        })?;
        let start = Start { readings: &readings, member: &member, kept: &kept };
        start.check_one_writer(job.prepared.action.kind)?;
        start.check_loss(&job.prepared.action, job.request == Request::Repair)
    }
}

/// Checks that a member without data does not start as the writer, which the others would follow.
pub(super) fn check_empty_start(member: &str, role: Option<Role>) -> Result<String, String> {
    if role != Some(Role::Writer) {
        return Ok("it does not start as the writer".to_owned());
    }
    Err(format!(
        "{member} would start empty as the writer, and its followers would drop their data; promote \
         another member, and configure {member} and the rest to follow that one"
    ))
}

/// A member's start on new data.
struct Start<'a> {
    readings: &'a ClusterReadings,
    member: &'a MemberId,
    kept: &'a Reading,
}

impl Start<'_> {
    const fn may_lead(&self) -> bool {
        matches!(self.kept.role, Some(Role::Writer) | None)
    }

    /// Refuses a possible writer beside another one. No accepted loss allows that.
    fn check_one_writer(&self, kind: Kind) -> Result<(), String> {
        let Self { readings, member, kept } = *self;
        let may_return = kept.role.is_some() && kind != Kind::DeclareDead;
        let writer = other_writer(readings, member, may_return);
        let Some(writer) = writer.filter(|_| self.may_lead()) else { return Ok(()) };
        let next = format!("use a follower's data or settings, or propose a resync of {member}");
        Err(match kept.role {
            Some(_) => format!("{member} would start as a second writer beside {writer}; {next}"),
            None => format!(
                "{writer} is the writer, and the role of {member} on the new data is unknown; set \
                 [adapter.data] role, or propose a resync of {member}"
            ),
        })
    }

    /// Refuses a loss beyond the accepted one. Nobody has seen the loss of a repair before the vote, so
    /// one that cannot be measured must be accepted in so many words.
    fn check_loss(&self, action: &Action, is_repair: bool) -> Result<(), String> {
        let Self { readings, member, kept } = *self;
        let accepted = AcceptedLoss::among(&action.params);
        let loss = readings.loss_of_replacing(member, kept);
        // `loss_of_replacing` expects an empty member to follow.
        let loss = if kept.role == Some(Role::Writer) { readings.loss(kept, None) } else { loss };
        let keep = if self.may_lead() {
            format!("to keep it, promote a follower and resync {member}")
        } else {
            "to keep it, restore a backup or start a member that holds it".to_owned()
        };
        let accept = |loss| format!("propose this again with --param {ACCEPT_LOSS_PARAM}={loss}");
        if !accepted.covers(Loss { has_unknown: false, ..loss }) {
            let position = kept.position.unwrap_or_default();
            return Err(format!(
                "{member} would start at position {position}, with a data loss of {loss}; {keep}; \
                 to give it up, {}",
                accept(loss)
            ));
        }
        let is_named = action.param(ACCEPT_LOSS_PARAM).is_some() && accepted.covers(Loss::UNKNOWN);
        let is_at_risk = is_repair && self.may_lead() && !is_named;
        let Some(holder) = self.incomparable().filter(|_| is_at_risk) else { return Ok(()) };
        Err(format!(
            "the repaired data has no comparable position, and {holder} may hold more data, which is lost if \
             {member} starts as the writer; {keep}; to give it up, {}",
            accept(Loss::UNKNOWN)
        ))
    }

    /// Returns another member that holds data which does not compare with the new data. In a system
    /// without roles, only a known position shows that a member holds any.
    fn incomparable(&self) -> Option<&MemberId> {
        let mut others = self.readings.iter().filter(|(other, _)| *other != self.member);
        let holder = others.find(|(_, note)| {
            let reading = note.map(|note| &note.reading);
            match reading.filter(|it| it.position.is_some()) {
                Some(reading) => reading.ahead_of(self.kept).has_unknown,
                None => self.kept.role.is_some(),
            }
        });
        holder.map(|(other, _)| other)
    }
}

#[cfg(test)]
mod tests {
    use quorate_attest::log_time::LogTime;
    use quorate_attest::reading::ReadingNote;
    use quorate_world::{World, note_signer};

    use super::*;

    fn reading(role: Option<Role>, position: Option<u64>) -> Reading {
        let mut reading = Reading::at(position);
        (reading.role, reading.serving) = (role, Some(role == Some(Role::Writer)));
        reading
    }

    /// Checks a repair of n1 that leaves `kept`, beside n2 with the reading `other`.
    fn repair(kept: &Reading, other: Reading, accepted: Option<&str>) -> Result<(), String> {
        let (now, [n1, n2]) = (LogTime::MIN, ["n1", "n2"].map(|it| it.parse().unwrap()));
        let mut readings = ClusterReadings::new([MemberId::clone(&n1), n2.clone()], now);
        let names = (
            World::new().origin(),
            "kv".parse().unwrap(),
            note_signer("agent", "n2").vkey().name().clone(),
        );
        readings.insert(&n2, ReadingNote::new(names, now, other));
        let params = accepted.map(|it| format!("accept-loss {it}").parse().unwrap());
        let (target, params) = ("member:n1".parse().unwrap(), Vec::from_iter(params));
        let start = Start { readings: &readings, member: &n1, kept };
        start.check_one_writer(Kind::RepairData)?;
        start.check_loss(&Action { kind: Kind::RepairData, target, params }, true)
    }

    #[test]
    fn new_data_never_starts_as_a_second_writer_or_below_its_followers_unless_accepted() {
        let (writer, follower) = (Some(Role::Writer), Some(Role::Follower));
        for (kept, other, accepted, refusal) in [
            ((writer, Some(9)), (follower, Some(9)), None, None),
            ((writer, Some(5)), (follower, Some(9)), None, Some("data loss of 4")),
            ((writer, Some(0)), (follower, Some(9)), None, Some("data loss of 9")),
            ((writer, Some(5)), (follower, Some(9)), Some("3"), Some("data loss of 4")),
            ((writer, Some(5)), (follower, Some(9)), Some("4"), None),
            ((writer, None), (follower, Some(9)), None, Some("n2 may hold more")),
            ((writer, None), (follower, Some(9)), Some("4"), Some("n2 may hold more")),
            ((writer, None), (follower, None), None, Some("n2 may hold more")),
            ((writer, None), (follower, Some(9)), Some("unknown"), None),
            ((writer, None), (follower, Some(0)), None, None),
            ((None, None), (None, Some(9)), None, Some("n2 may hold more")),
            ((None, None), (None, None), None, None),
            ((follower, None), (writer, Some(9)), None, None),
            ((writer, Some(9)), (writer, Some(9)), Some("any"), Some("second writer")),
            ((None, Some(9)), (writer, Some(9)), Some("any"), Some("is unknown")),
        ] {
            let checked = repair(&reading(kept.0, kept.1), reading(other.0, other.1), accepted);
            let is_right = match (&checked, refusal) {
                (Err(why), Some(part)) => why.contains(part),
                (checked, refusal) => checked.is_ok() && refusal.is_none(),
            };
            assert!(is_right, "{kept:?} {other:?} {accepted:?}: {checked:?}");
        }
    }
}
