//! Compares a settlement with the members' readings (*one-writer*).
//!
//! The signers attest that only one member can write afterwards. Readings can contradict that, but cannot
//! prove it: a silent host has none, and neither has an agent whose key the restored log lacks.

use std::collections::BTreeMap;

use quorate_attest::charter::{Charter, Settlement};
use quorate_attest::id::{ClusterId, MemberId};
use quorate_attest::memory::{Subject, Topic};
use quorate_attest::mutant;
use quorate_attest::reading::ReadingNote;
use quorate_attest::reading::declared::beyond;
use quorate_attest::signed::Signed;
use quorate_node::log::trust::Replay;
use quorate_proto::client::Route;
use quorate_proto::pb::v1::{
    ClusterReading, ListReadingsRequest, MemberReading, MemberRole, ReadingSource,
};

use crate::failure::{Failure, LocalReason};
use crate::session::Session;

/// Checks the settlement in `next` against the readings. Returns a sentence on the data of each member that
/// it ends.
///
/// # Errors
/// It leaves two writers, or no coordinator answers.
pub async fn review(
    session: &Session,
    replay: &Replay,
    next: &Charter,
) -> Result<Vec<String>, Failure> {
    let (Some(history), Some(settlement)) = (replay.history(), next.settlement()) else {
        return Ok(Vec::new());
    };
    let (charter, mut sentences) = (history.charter(), Vec::new());
    for read in session.client.cluster_readings().await? {
        let Ok(cluster) = read.cluster.parse::<ClusterId>() else { continue };
        let (mut staying, mut ending) = (Vec::new(), Vec::new());
        for line in charter.agents(&cluster) {
            let is_dead = history.tombstoned(&cluster).contains(&line.member);
            let is_isolated = replay.is_isolated(&cluster, &line.member);
            let is_out = |topic| keeps_out(&settlement, topic, &cluster, &line.member);
            let stays = next.agents(&cluster).any(|it| it.key == line.key)
                && !is_out(Topic::Life).unwrap_or(is_dead)
                && !is_out(Topic::Gate).unwrap_or(is_isolated);
            if stays {
                staying.push(line.member.as_str());
            } else if is_out(Topic::Life) == Some(true) || is_out(Topic::Gate) == Some(true) {
                ending.push(line.member.as_str());
            }
        }
        let writer = only_writer(&read, &staying)?;
        if !ending.is_empty() {
            let notes = notes(session, charter, &cluster).await?;
            sentences.extend(ending.iter().map(|member| {
                format!(
                    "The settlement ends {cluster}/{member}. {}",
                    data_of(member, writer, &notes)
                )
            }));
        }
    }
    Ok(sentences)
}

/// Returns whether the settled register keeps `member` from starting; `None` if the log's value stays.
fn keeps_out(
    settlement: &Settlement,
    topic: Topic,
    cluster: &ClusterId,
    member: &MemberId,
) -> Option<bool> {
    let entry = settlement.entries.get(&Subject::of(topic, cluster, member))?;
    Some(matches!(entry.words().first(), Some(&("dead" | "closed"))))
}

/// Returns the member among those `staying` that takes writes, or whose disk would start as a writer.
///
/// # Errors
/// There are several.
pub fn only_writer<'a>(
    read: &'a ClusterReading,
    staying: &[&str],
) -> Result<Option<&'a str>, Failure> {
    let can_write = |it: &&MemberReading| {
        read.writers.contains(&it.member)
            || (it.current && it.source() == ReadingSource::Disk && it.role() == MemberRole::Writer)
    };
    let writers = read.members.iter().filter(can_write).map(|it| it.member.as_str());
    let writers: Vec<&str> = writers.filter(|it| staying.contains(it)).collect();
    if writers.len() < 2 || mutant::is("settlement-leaves-two-writers") {
        return Ok(writers.first().copied());
    }
    let (cluster, writers) = (&read.cluster, writers.join(" and "));
    let message =
        format!("after this settlement, {writers} could each take the writes of {cluster}");
    Err(Failure::local(LocalReason::RecoveryRefused, message).help(
        "compare them in `quorate status`, and keep one. Stop each other one, and isolate it with \
         gate=closed or declare it dead; then repeat `quorate recover settle`. If the settlement \
         lifts that member's isolation or tombstone, add --keep SUBJECT instead",
    ))
}

/// Returns each member's last reading, unverified like those in the status.
async fn notes(
    session: &Session,
    charter: &Charter,
    cluster: &ClusterId,
) -> Result<BTreeMap<String, ReadingNote>, Failure> {
    let request = ListReadingsRequest { cluster: cluster.to_string() };
    let listed = session.client.list_readings(Route::Any, request).await?;
    let notes = listed.readings.iter().filter_map(|bytes| {
        let note = Signed::<ReadingNote>::parse(bytes).ok()?.statement;
        Some((charter.agent(&note.agent)?.member.to_string(), note))
    });
    Ok(notes.collect())
}

/// Describes the data that `member` has beyond that of `writer`. It is a lower bound, because a restored log
/// uses the lost decisions' numbers again, which can hide a fork.
fn data_of(member: &str, writer: Option<&str>, notes: &BTreeMap<String, ReadingNote>) -> String {
    let Some((own, position)) = notes.get(member).and_then(|it| Some((it, it.reading.position?)))
    else {
        return "Its data has not been read.".to_owned();
    };
    let more = writer.and_then(|it| Some((it, beyond(own, &notes.get(it)?.reading)?)));
    let comparison = match more {
        Some((writer, 0)) => format!("which shows nothing beyond the data of {writer}"),
        Some((writer, more)) => format!("at least {more} beyond what it shares with {writer}"),
        None => "which cannot be compared with a remaining writer's".to_owned(),
    };
    format!("At {} it was at position {position}, {comparison}.", own.measured.utc())
}
