//! Keeps actions away from a start that the gate would refuse (*known-data*, *no-harm*).

use std::time::Duration;

use quorate_attest::id::MemberId;
use quorate_attest::mutant;
use quorate_attest::reading::data::{DiskClass, KnownData, Replication, Start};
use quorate_attest::reading::{ClusterReadings, Reading, ReadingProblem};
use quorate_attest::remediation::Kind;
use quorate_member::primitive::{Action, DiskError, Precondition};

use super::read::read;
use super::report::{DiskReport, Sight, fault};
use crate::adapters::Adapters;
use crate::gate::forecast::{Planned, forecast_in_agent};
use crate::reading::{DiskCheck, Readings};
use crate::state::held;

const NAME: &str = "known-data";
/// The name of the condition that the gate would open.
const GATE: &str = "gate-opens";
/// The longest delay of a preflight by a reading.
const READ_MAX: Duration = Duration::from_secs(3);

/// Returns a failed condition if `action` starts this agent's member, and its gate would refuse that.
pub(crate) async fn restart_condition(
    adapters: &Adapters,
    action: &Action,
) -> Option<Precondition> {
    let readings = adapters.agent().readings()?;
    let planned = Planned::by(action, readings)?;
    // A member without a gate stays halted too.
    if adapters.agent().data_dir().is_ok_and(held::is_halted) {
        return Some(Precondition::check(GATE, false, held::HALTED));
    }
    let known = readings.known_data();
    if action.adopts_data() && known.replication == Replication::Quorum {
        // The other members would have to be stopped, or they would go on as a second cluster.
        let why = "only a declare-dead adopts data in this system; see `quorate status`";
        return Some(Precondition::check(NAME, false, why));
    }
    let mut report = None;
    if action.kind == Kind::Restart && !action.adopts_data() {
        let disk = if is_checked(&known) { read(adapters, READ_MAX).await } else { None };
        let disk = disk.unwrap_or(Err(DiskError::Pending));
        match judge_data(adapters, readings, &disk).await {
            Ok(found) => report = found,
            Err(why) => return Some(Precondition::of(NAME, Err(why))),
        }
    }
    let refused = Box::pin(forecast_in_agent(adapters, planned, report)).await.err()?;
    Some(Precondition::of(GATE, Err(refused)))
}

/// Refuses wrong data. Otherwise returns the report that the gate will get, if that is known now.
async fn judge_data(
    adapters: &Adapters,
    readings: &Readings,
    disk: &Result<Reading, DiskError>,
) -> Result<Option<DiskReport>, String> {
    let known = readings.known_data();
    let class = known.classify(&readings.cluster, disk.as_ref().ok());
    let is_stopped = adapters.remains.is_member_stopped().await;
    if refuses_restart(&known, class, is_stopped) {
        let fault = fault(class, &known, disk.as_ref().ok());
        return Err(format!("{fault}; put its own data back, or follow `quorate status`"));
    }
    let mut report = DiskReport::of(&DiskCheck { class, start: known.start(), known }, disk);
    // The files of a running member may lag behind it.
    report.is_current |= !is_stopped && report.start == Start::Allowed;
    let is_open = report.sight == Sight::Pending || matches!(disk, Err(DiskError::InUse(_)));
    Ok((!is_open).then_some(report))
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
