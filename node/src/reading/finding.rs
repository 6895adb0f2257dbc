//! The classification of a disk before a start, and the file `finding.state` that tells the agent of it.
//!
//! Only the agent writes its memory. A gate may run while the agent is down, so it leaves a changed
//! finding in a file of its own, numbered after the last one that the agent has taken up.

use std::path::Path;

use quorate_attest::id::ClusterId;
use quorate_attest::log_time::LogTime;
use quorate_attest::reading::Reading;
use quorate_attest::reading::data::{DiskClass, KnownData, Start};
use quorate_platform::file;

use super::memory::MemberMemory;
use crate::host::durable;

const FILE: &str = "finding.state";
const HEADER: &str = "quorate-finding-state/v1\n";

/// The class of a disk, and what follows from it for a normal start.
#[derive(Debug, Clone)]
pub(crate) struct DiskCheck {
    pub(crate) class: DiskClass,
    pub(crate) start: Start,
    pub(crate) known: KnownData,
}

/// Reads the number and class of the last finding at the gate. This call blocks.
pub(crate) fn gate_finding(data_dir: &Path) -> Option<(u64, DiskClass)> {
    let bytes = file::read_optional(data_dir.join(FILE), file::TEXT_BYTES_MAX).ok()??;
    let line = std::str::from_utf8(&bytes).ok()?.strip_prefix(HEADER)?.strip_suffix('\n')?;
    let (number, class) = line.split_once(' ')?;
    number.parse().ok().zip(class.parse().ok())
}

/// Classifies `disk`, which is `None` if it cannot be read, and stores a new or ended finding. This call blocks.
pub(crate) fn check_disk(
    data_dir: &Path,
    cluster: &ClusterId,
    disk: Option<&Reading>,
) -> DiskCheck {
    let mut memory = MemberMemory::load(data_dir).unwrap_or_default();
    let number = memory.next_finding();
    // The agent dates a finding when it takes it up.
    memory.take_finding(gate_finding(data_dir), LogTime::MAX);
    let mut known = memory.known().clone();
    let class = known.classify(cluster, disk);
    known.record_class(class, LogTime::MAX);
    // The member may have been stopped and wiped again since the agent's last reading.
    if disk.is_some() && memory.was_running() && known.start() == Start::Joins {
        known.renew_finding(LogTime::MAX);
    }
    if disk.is_some() && known.finding != memory.known().finding {
        let text = format!("{HEADER}{number} {class}\n");
        if let Err(why) = durable::replace(&data_dir.join(FILE), text.as_bytes()) {
            tracing::warn!(%why, "cannot store the finding on the member's disk");
        }
    }
    DiskCheck { class, start: known.start(), known }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gates_finding_outlasts_a_failed_reading_and_reaches_the_agent_once() {
        let folder = tempfile::tempdir().unwrap();
        let (folder, cluster) = (folder.path(), "demo".parse().unwrap());
        let start = |at| check_disk(folder, &cluster, Some(&Reading::at(at))).start;
        assert_eq!(start(Some(0)), Start::Allowed, "the cluster has never run");
        let frozen = include_str!("../../../tests/fixtures/reading-state-2/reading.state");
        std::fs::write(folder.join("reading.state"), frozen).unwrap();
        let starts =
            [None, Some(0), None, Some(900), None, Some(10)].map(|at| start(at) == Start::Allowed);
        assert_eq!(starts, [true, false, false, true, true, false]);
        let frozen = include_str!("../../../tests/fixtures/reading-state-2/finding.state");
        assert_eq!(std::fs::read_to_string(folder.join(FILE)).unwrap(), frozen);

        let mut memory = MemberMemory::load(folder).unwrap();
        let taken = [(); 2].map(|()| memory.take_finding(gate_finding(folder), LogTime::MIN));
        assert_eq!((taken, memory.known().start()), ([true, false], Start::Waits));

        memory.clear(LogTime::MIN);
        memory.save(folder).unwrap();
        assert_eq!(start(Some(10)), Start::Waits, "it was last read running");
        memory.take_finding(gate_finding(folder), LogTime::MIN);
        assert_eq!(memory.known().start(), Start::Waits);
    }
}
