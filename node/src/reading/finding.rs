//! The classification of a disk before a start, and the file `finding.state` that tells the agent of it.
//!
//! Only the agent writes its memory. A gate may run while the agent is down, so it leaves a changed
//! finding in a file of its own, numbered after the last one that the agent has taken up.

use std::path::Path;

use quorate_attest::id::ClusterId;
use quorate_attest::log_time::LogTime;
use quorate_attest::reading::Reading;
use quorate_attest::reading::data::{DiskClass, KnownData, Start};
use quorate_platform::state_file::{Body, Forget, Format, Header};

use super::memory::MemberMemory;

const FILE: Format<(u64, DiskClass), Forget> = Format::new(
    "finding.state",
    Header::Checked("quorate-finding-state", 2..=2),
    Body::Text(|(number, class)| format!("{number} {class}\n"), parse),
    "the next reading of the disk takes its place",
);

fn parse(text: &str) -> Option<(u64, DiskClass)> {
    let (number, class) = text.strip_suffix('\n')?.split_once(' ')?;
    number.parse().ok().zip(class.parse().ok())
}

/// The class of a disk, and what follows from it for a normal start.
#[derive(Debug, Clone)]
pub(crate) struct DiskCheck {
    pub(crate) class: DiskClass,
    pub(crate) start: Start,
    pub(crate) known: KnownData,
}

/// Reads the number and class of the last finding at the gate. This call blocks.
pub(crate) fn gate_finding(data_dir: &Path) -> Option<(u64, DiskClass)> {
    FILE.inside(data_dir).read()
}

/// Classifies `disk`, which is `None` if it cannot be read, and stores a new or ended finding. This call blocks.
pub(crate) fn check_disk(
    data_dir: &Path,
    cluster: &ClusterId,
    disk: Option<&Reading>,
) -> DiskCheck {
    let mut memory = MemberMemory::load(data_dir);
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
    if disk.is_some()
        && known.finding != memory.known().finding
        && let Err(why) = FILE.inside(data_dir).write(&(number, class))
    {
        tracing::warn!(%why, "cannot store the finding on the member's disk");
    }
    DiskCheck { class, start: known.start(), known }
}

#[cfg(test)]
mod tests {
    use quorate_world::state_file::{assert_frozen, assert_upgrades};

    use super::*;

    #[test]
    fn the_frozen_files_open() {
        let frozen = include_bytes!("../../tests/fixtures/state-files/finding-state-v2");
        assert_frozen(&FILE, frozen);
        assert_upgrades(
            &FILE,
            include_bytes!("../../../tests/fixtures/reading-state-2/finding.state"),
            frozen,
        );
    }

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
        assert_eq!(gate_finding(folder), Some((1, DiskClass::RolledBack)));

        let mut memory = MemberMemory::load(folder);
        let taken = [(); 2].map(|()| memory.take_finding(gate_finding(folder), LogTime::MIN));
        assert_eq!((taken, memory.known().start()), ([true, false], Start::Waits));

        memory.clear(LogTime::MIN);
        memory.save(folder).unwrap();
        assert_eq!(start(Some(10)), Start::Waits, "it was last read running");
        memory.take_finding(gate_finding(folder), LogTime::MIN);
        assert_eq!(memory.known().start(), Start::Waits);
    }
}
