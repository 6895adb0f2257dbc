//! Keeps the memory of the member's data on this host's disk and at the coordinators.

use std::path::Path;
use std::time::Duration;

use quorate_attest::history::History;
use quorate_attest::id::CharterId;
use quorate_attest::key::NoteSigner;
use quorate_attest::log_time::Span;
use quorate_attest::reading::ClusterReadings;
use quorate_attest::reading::data::{DataNote, Replication};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::reading::{Memory, Readings};

/// A position that only moves is saved after this time.
const SAVE_AFTER: Span = Span::from_secs(5);
/// A mark that only moves, or that a coordinator lacks, is sent after this time.
const SEND_AFTER: Duration = Duration::from_secs(5);
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Saves `memory` whenever it has changed. Runs for ever.
pub(super) async fn save(memory: &watch::Sender<Memory>, data_dir: &Path) {
    let mut changes = memory.subscribe();
    let mut saved = changes.borrow().clone();
    let mut has_failed = false;
    while changes.changed().await.is_ok() {
        let new = changes.borrow_and_update().clone();
        if !has_failed && !needs_saving(&new, &saved) {
            continue;
        }
        saved = new.clone();
        let folder = data_dir.to_owned();
        let result = quorate_proto::blocking::run(move || new.save(&folder)).await;
        // A gate may be waiting for the file, so a failed save is repeated, and is logged once.
        if let (Ok(Err(why)), false) = (&result, has_failed) {
            tracing::warn!(%why, "cannot save the member's last reading");
        }
        has_failed = !matches!(result, Ok(Ok(())));
        memory.send_if_modified(|it| it.set_saved(&saved));
    }
}

/// A position that only moves is saved every few seconds, and an idle member's never.
fn needs_saving(memory: &Memory, saved: &Memory) -> bool {
    let has_moved = memory.note().zip(saved.note()).is_some_and(|(new, old)| {
        (new.reading.position != old.reading.position || memory.marked() != saved.marked())
            && new.observed.distance(old.observed) >= SAVE_AFTER
    });
    has_moved || !memory.is_like(saved)
}

/// Exchanges `memory` with the coordinators, and looks for the evidence that clears a finding. Runs for ever.
pub(super) async fn share(
    memory: &watch::Sender<Memory>,
    readings: &Readings,
    signer: &NoteSigner,
) {
    let mut sent: Option<Sent> = None;
    loop {
        let (view, own) = (readings.view.borrow().clone(), memory.borrow().clone());
        if let Some(history) = view.history() {
            let charter = history.charter_id();
            if sent.as_ref().is_none_or(|last| last.charter != charter || last.is_outdated_by(&own))
                && let Some(is_kept) = exchange(memory, (readings, history), signer).await
            {
                sent = Some(Sent { memory: own, charter, at: Instant::now(), is_kept });
            }
            clear(memory, readings, history).await;
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// The last exchange. An idle agent makes no further one.
struct Sent {
    memory: Memory,
    charter: CharterId,
    at: Instant,
    /// Whether every coordinator has kept the note.
    is_kept: bool,
}

impl Sent {
    fn is_outdated_by(&self, own: &Memory) -> bool {
        let known = own.known();
        let needs_others = known.finding.is_some()
            || known.mark.is_none() && known.replication != Replication::Unguarded;
        let is_open = !self.is_kept || needs_others || own.marked() != self.memory.marked();
        !own.is_like(&self.memory) || is_open && self.at.elapsed() >= SEND_AFTER
    }
}

/// Sends this agent's memory and takes in the coordinators'. Returns whether all of them have kept it,
/// or `None` if none has answered.
async fn exchange(
    memory: &watch::Sender<Memory>,
    (readings, history): (&Readings, &History),
    signer: &NoteSigner,
) -> Option<bool> {
    let Readings { name, cluster, quorum, clock, .. } = readings;
    let charter = history.charter();
    let line = charter.agent(name)?;
    // An agent that may have lost its memory listens first, and a key that the charter lacks is refused.
    let may_send = readings.has_heard() && line.key.id() == signer.vkey().id();
    let own = may_send.then(|| {
        signer.signed(DataNote {
            origin: charter.origin.clone(),
            cluster: cluster.clone(),
            agent: name.clone(),
            observed: clock.now(),
            known: readings.known_data(),
            later: Vec::new(),
        })
    });
    let notes = quorum.data_notes(cluster, own.as_ref()).await.ok()?;
    let members = charter.members(cluster).map(|it| it.member.clone());
    let mut all = ClusterReadings::new(members, clock.now());
    all.add_data((charter, cluster), &notes);
    let size = all.iter().count();
    all.retain(|it| *it == line.member || !history.is_given_up(cluster, it));
    memory.send_modify(|it| it.hear(&all, &line.member, size));
    let kept = notes.iter().filter(|note| Some(*note) == own.as_ref()).count();
    Some(kept >= charter.coordinator.len())
}

/// Clears the finding if the cluster has served without the member since it.
async fn clear(memory: &watch::Sender<Memory>, readings: &Readings, history: &History) {
    let (known, charter) = (readings.known_data(), history.charter());
    let Some(finding) = known.finding.filter(|it| it.awaits_evidence()) else { return };
    let Some(line) = charter.agent(&readings.name) else { return };
    let Ok(mut all) = readings.fetch(history).await else { return };
    all.retain(|it| *it == line.member || !history.is_given_up(&readings.cluster, it));
    // The others date their readings by their own clocks.
    let since = finding.since.saturating_add(charter.skew);
    if all.serves_without(&line.member, since, known.replication) {
        memory.send_modify(|it| it.clear(finding.since));
    }
}
