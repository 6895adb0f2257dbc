//! The checks and steps of a failover that take several of a group's primitives.

use std::time::Duration;

use quorate_attest::id::MemberId;
use quorate_attest::preflight::Loss;
use quorate_attest::reading::Reading;
use quorate_member::copies::Copies;
use quorate_member::primitive::DiskRead;
use quorate_member::replication::{Demotion, Group, Pace, Standby, Status};

use super::survey::ReplicationSurvey;
use crate::action::Order;

/// The time limit of one request, and of a reading of the disk.
const ASK: Duration = Duration::from_secs(10);

/// Checks that this agent's stopped member has data to start on. A disk that cannot be read may hold some.
pub(super) async fn can_start(group: &Group) -> Result<(), String> {
    let Some(why) = &group.if_empty else { return Ok(()) };
    let is_empty = group
        .driver
        .read_disk(DiskRead::Whole, ASK)
        .await
        .is_ok_and(|disk| disk.position == Some(0));
    if is_empty { Err(why.clone()) } else { Ok(()) }
}

/// Checks that a demotion can work, given the member that answers as the primary.
pub(super) fn can_demote(group: &Group, primary: Option<&MemberId>) -> Result<(), String> {
    match (group.demotion, primary) {
        (Demotion::Always, _) | (Demotion::BehindPrimary, Some(_)) => Ok(()),
        (Demotion::BehindPrimary, None) => {
            Err("no member answers as the primary; complete the failover first".to_owned())
        }
        (Demotion::Never(why), _) => Err(why.to_owned()),
    }
}

/// Returns the copies of this agent's stopped member, unless it is known that following `primary`
/// discards none of its data. Only a reading of its disk can show that.
pub(super) async fn at_risk(
    group: &Group,
    primary: Option<&Reading>,
) -> Result<Option<Copies>, String> {
    let Some(data) = group.discardable.clone() else { return Ok(None) };
    if group.reads_disks() {
        let own = group.driver.read_disk(DiskRead::Whole, ASK).await?;
        if primary.is_some_and(|primary| own.ahead_of(primary) == Loss::NONE) {
            return Ok(None);
        }
    }
    data.copies().await
}

/// Returns what operators should know before `next` is promoted, given the primary if it works.
pub(super) async fn warnings(
    group: &Group,
    survey: &ReplicationSurvey,
    (primary, next): (Option<&MemberId>, &MemberId),
    deadline: Duration,
) -> Vec<String> {
    let Some(warn) = group.warnings else { return Vec::new() };
    let answer = match primary {
        Some(primary) => Some((primary, group.driver.status(primary, deadline).await)),
        None => None,
    };
    let (mut answers, mut found) = (Vec::from_iter(survey.answers()), Vec::new());
    match &answer {
        Some((primary, Ok(status))) => answers.push((*primary, status)),
        Some((_, Err(why))) => found.push(format!("cannot read the settings of {why}")),
        None => {}
    }
    [found, warn(&Vec::from_iter(group.members.iter().cloned()), &answers, next)].concat()
}

/// Lets as many delayed `standbys` catch up as the commits of the new `primary` need, and says which.
pub(super) async fn unblock(
    group: &Group,
    survey: &ReplicationSurvey,
    (primary, standbys): (&MemberId, &[&MemberId]),
    order: &Order,
) -> Result<Vec<String>, String> {
    let is_delayed = |it: &&MemberId| survey.status(it).is_some_and(|it| it.delay.is_some());
    let mut delayed = Vec::from_iter(standbys.iter().copied().filter(is_delayed));
    if delayed.is_empty() {
        return Ok(Vec::new());
    }
    let leading = group.driver.status(primary, ASK).await?;
    delayed.retain(|standby| leading.lacks(standby));
    delayed.truncate(leading.awaited.saturating_sub(standbys.len() - delayed.len()));
    let mut done = Vec::new();
    for standby in delayed {
        let hastened = Standby::Running { member: standby, primary, pace: Pace::AtOnce };
        group.driver.follow(hastened, &order.step()).await?;
        done.push(format!(
            "{standby} replayed its delayed WAL at once, because commits wait for it"
        ));
    }
    Ok(done)
}

/// Checks, beyond their roles, that `standbys` replicate from `primary`, and that it commits.
pub(super) async fn serves(
    group: &Group,
    (primary, leading): (&MemberId, &Status),
    standbys: &[&MemberId],
    deadline: Duration,
) -> Result<(), String> {
    for standby in standbys.iter().filter(|standby| leading.lacks(standby)) {
        // A delayed standby connects when it has applied the log that it has.
        let status = group.driver.status(standby, ASK).await?;
        if status.delay.is_none() || status.reading.position <= status.applied {
            return Err(format!("{standby} does not stream from {primary}; read its log"));
        }
    }
    group.driver.commit(primary, deadline).await
}
