//! Compares a settlement with the members' readings (*one-writer*).
//!
//! The signers attest that only one member can write afterwards. Readings can contradict that, but cannot
//! prove it: a silent host has none, and neither has an agent of an older release before a
//! coordinator runs.

use std::collections::BTreeMap;

use quorate_attest::charter::{Charter, Settlement};
use quorate_attest::id::{ClusterId, MemberId};
use quorate_attest::memory::{Subject, Topic};
use quorate_attest::mutant;
use quorate_attest::reading::declared::beyond;
use quorate_attest::reading::{ClusterReadings, ReadingNote, Role, Source};
use quorate_attest::signed::Signed;
use quorate_node::log::trust::Replay;
use quorate_proto::client::Route;
use quorate_proto::pb::v1::{
    ClusterReading, ListReadingsRequest, MemberReading, MemberRole, ReadingSource,
};

use super::AgentSurvey;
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
        let (staying, ending) = fates(replay, (next, &settlement), charter, &cluster);
        let writer = only_writer(&read, &staying)?;
        if !ending.is_empty() {
            let notes = notes(session, charter, &cluster).await?;
            sentences.extend(ending.iter().map(|member| end_of(&cluster, member, writer, &notes)));
        }
    }
    Ok(sentences)
}

/// Like [`review`], with the readings that the agents gave in `survey`. These need no coordinator, and
/// include those of agents whose keys the log lacks. Members without a reading get no sentence.
///
/// # Errors
/// The settlement leaves two writers.
pub fn review_heard(
    survey: &AgentSurvey,
    replay: &Replay,
    next: &Charter,
) -> Result<Vec<String>, Failure> {
    let Some(settlement) = next.settlement() else { return Ok(Vec::new()) };
    let mut sentences = Vec::new();
    for cluster in next.cluster.iter().map(|line| &line.name) {
        let mut notes = BTreeMap::new();
        for note in survey.readings.iter().filter(|note| note.cluster == *cluster) {
            if let Some(line) = next.agent(&note.agent).filter(|line| line.cluster == *cluster) {
                notes.insert(line.member.to_string(), note.clone());
            }
        }
        let (mut staying, mut ending) = fates(replay, (next, &settlement), next, cluster);
        let enforcers = next.enforcers(cluster);
        staying.retain(|member| enforcers.iter().all(|enforcer| enforcer.as_str() != *member));
        let writer = only_heard_writer(cluster, &notes, &staying)?;
        ending.retain(|member| notes.contains_key(*member));
        sentences.extend(ending.iter().map(|member| end_of(cluster, member, writer, &notes)));
    }
    Ok(sentences)
}

/// Returns the members with an agent in `listed` that may run under `next`, and those that its
/// settlement ends.
fn fates<'a>(
    replay: &Replay,
    (next, settlement): (&Charter, &Settlement),
    listed: &'a Charter,
    cluster: &'a ClusterId,
) -> (Vec<&'a str>, Vec<&'a str>) {
    let (mut staying, mut ending) = (Vec::new(), Vec::new());
    for line in listed.agents(cluster) {
        let is_dead =
            replay.history().is_some_and(|log| log.tombstoned(cluster).contains(&line.member));
        let is_isolated = replay.is_isolated(cluster, &line.member);
        let is_out = |topic| keeps_out(settlement, topic, cluster, &line.member);
        let stays = next.agents(cluster).any(|it| it.key == line.key)
            && !is_out(Topic::Life).unwrap_or(is_dead)
            && !is_out(Topic::Gate).unwrap_or(is_isolated);
        if stays {
            staying.push(line.member.as_str());
        } else if is_out(Topic::Life) == Some(true) || is_out(Topic::Gate) == Some(true) {
            ending.push(line.member.as_str());
        }
    }
    (staying, ending)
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
    at_most_one(&read.cluster, &writers)
}

/// Like [`only_writer`], with the `notes` that the members' agents gave.
///
/// # Errors
/// There are several.
pub fn only_heard_writer<'a>(
    cluster: &ClusterId,
    notes: &BTreeMap<String, ReadingNote>,
    staying: &[&'a str],
) -> Result<Option<&'a str>, Failure> {
    // Each agent has judged the age of its own note, so none is too old here.
    let Some(oldest) = notes.values().map(|note| note.observed).min() else { return Ok(None) };
    let members: Vec<MemberId> = staying.iter().filter_map(|name| name.parse().ok()).collect();
    let mut all = ClusterReadings::new(members.clone(), oldest);
    for member in &members {
        if let Some(note) = notes.get(member.as_str()) {
            all.insert(member, note.clone());
        }
    }
    let running = all.writers();
    let would_write = |note: &ReadingNote| {
        note.source == Source::Disk
            && note.reading.role == Some(Role::Writer)
            && !mutant::is("plan-overlooks-stopped-writer")
    };
    let mut writers = staying.to_vec();
    writers.retain(|name| {
        running.iter().any(|member| member.as_str() == *name)
            || notes.get(*name).is_some_and(would_write)
    });
    at_most_one(cluster.as_str(), &writers).map_err(|refusal| {
        refusal.help(
            "keep one. If --keep drops another one's isolation or tombstone, leave that option \
             out; if the settlement lifts one, add --keep gate:CLUSTER/MEMBER or \
             life:CLUSTER/MEMBER. Otherwise stop that member and its agent, repeat this command, \
             and keep both stopped until you have isolated the member with gate=closed or declared \
             it dead",
        )
    })
}

fn at_most_one<'a>(cluster: &str, writers: &[&'a str]) -> Result<Option<&'a str>, Failure> {
    if writers.len() < 2 || mutant::is("settlement-leaves-two-writers") {
        return Ok(writers.first().copied());
    }
    let writers = writers.join(" and ");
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

fn end_of(
    cluster: &ClusterId,
    member: &str,
    writer: Option<&str>,
    notes: &BTreeMap<String, ReadingNote>,
) -> String {
    format!("The settlement ends {cluster}/{member}. {}", data_of(member, writer, notes))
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
