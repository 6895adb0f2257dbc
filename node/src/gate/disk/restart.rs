//! Keeps restarts away from a disk that the gate would refuse (*known-data*, *no-harm*).

use quorate_attest::id::MemberId;
use quorate_attest::mutant;
use quorate_attest::reading::data::{DiskClass, KnownData, Replication, Start};
use quorate_attest::reading::{ClusterReadings, ReadingProblem};
use quorate_attest::remediation::Kind;

use super::read::read;
use super::report::fault;
use crate::action::{Action, Precondition};
use crate::adapters::Adapters;

const NAME: &str = "known-data";

/// Returns a failed condition if `action` is a restart, and the member could not start on its disk.
pub(crate) async fn restart_condition(
    adapters: &Adapters,
    action: &Action,
) -> Option<Precondition> {
    let readings = adapters.agent().readings().filter(|_| action.kind == Kind::Restart)?;
    let known = readings.known_data();
    if action.adopts_data() {
        // The other members would have to be stopped, or they would go on as a second cluster.
        let why = "only a declare-dead adopts data in this system; see `quorate status`";
        let has_quorum = known.replication == Replication::Quorum;
        return has_quorum.then(|| Precondition::check(NAME, false, why));
    }
    if !is_checked(&known) {
        return None;
    }
    let disk = read(adapters).await.ok();
    let class = known.classify(&readings.cluster, disk.as_ref());
    let is_sound = matches!(class, DiskClass::Intact | DiskClass::Unread);
    let is_refused =
        !is_sound && refuses_restart(&known, class, adapters.remains.is_member_stopped().await);
    is_refused.then(|| {
        let fault = fault(class, &known, disk.as_ref());
        let why = format!("{fault}; put its own data back, or follow `quorate status`");
        Precondition::of(NAME, Err(why))
    })
}

fn is_checked(known: &KnownData) -> bool {
    known.has_run()
        && !known.admits(DiskClass::Unread)
        && known.replication != Replication::Unguarded
}

/// Returns whether a member with this memory must not be restarted on a disk of this `class`.
#[must_use]
pub fn refuses_restart(known: &KnownData, class: DiskClass, is_stopped: bool) -> bool {
    if !is_checked(known) || known.admits(class) || mutant::is("restart-ignores-data") {
        return false;
    }
    match (class, known.start()) {
        (DiskClass::Foreign, _) => true,
        (DiskClass::Intact | DiskClass::Unread, _) | (_, Start::Joins | Start::Decided) => false,
        (_, Start::Waits | Start::Refused) => true,
        // No finding stands yet, and the files of a running member may lag behind it.
        (_, Start::Allowed) => is_stopped,
    }
}

/// Returns whether the agent of `member` would decline a restart because of its data.
pub(crate) fn is_restart_futile(all: &ClusterReadings, member: &MemberId) -> bool {
    let Some((note, known)) = all.renewed(member).zip(all.known_data(member)) else { return false };
    // Its files have changed since the finding, and only a start has them read again.
    if note.reading.known_problem() == Some(ReadingProblem::Pending) {
        return false;
    }
    match known.start() {
        Start::Allowed | Start::Decided => false,
        // Automation leaves it to a person whether the data is lost or only unmounted.
        Start::Joins => all.class(member) == DiskClass::Emptied && known.mark.is_some(),
        Start::Waits | Start::Refused => true,
    }
}
