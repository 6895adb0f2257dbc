//! Version 1 of `reading.state`, which has only the member's highest position in place of a mark.
//!
//! A gate that meets such a file before the agent has started finds no memory, and holds no start back.

use std::io;
use std::path::Path;

use quorate_attest::log_time::LogTime;
use quorate_attest::reading::Reading;
use quorate_attest::reading::data::{Era, Mark, Replication};

use crate::reading::MemberMemory;

pub(super) fn migrate(data_dir: &Path) -> io::Result<()> {
    let old = super::text_of(&MemberMemory::path(data_dir)).and_then(|text| parse(&text));
    old.map_or(Ok(()), |memory| memory.save(data_dir))
}

fn parse(text: &str) -> Option<MemberMemory> {
    let (mut memory, mut reader) =
        MemberMemory::parse_common(text.strip_prefix("quorate-reading-state/v1\n")?)?;
    let pair = |line: &str| {
        let (position, time) = line.split_once(' ')?;
        position.parse().ok().zip(time.parse().ok())
    };
    let peak = reader.value_with("peak", |line| Some(pair(line))).ok()?;
    memory.known.mark = peak.and_then(|peak| mark_at(&memory, peak));
    // The file does not say what kind of system this is, so no start waits until the agent has run.
    memory.known.replication = Replication::Unguarded;
    reader.finish().ok().map(|()| memory)
}

/// Turns the peak into a mark. Nothing says that it was flushed.
fn mark_at(memory: &MemberMemory, (position, time): (u64, u64)) -> Option<Mark> {
    let (mut data, mut era) = (Reading::at(Some(position)), Era::default());
    if let Some(note) = memory.note() {
        // The last reading of a stopped member may be that of a foreign disk.
        if note.reading.participating != Some(false) {
            (data.history, data.forks) = (note.reading.history.clone(), note.reading.forks.clone());
        }
        let completed = memory.data_decision().saturating_sub(memory.may_fall.into());
        era = Era(note.origin.incarnation.get(), completed.min(note.decided));
    }
    Some(Mark { data, era, read: Some(LogTime::new(time).ok()?), ..Mark::default() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_frozen_file_keeps_its_peak_as_a_mark() {
        let frozen = include_str!("../../../tests/fixtures/reading-state-1/reading.state");
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(MemberMemory::path(folder.path()), frozen).unwrap();
        for _start in 0..2 {
            migrate(folder.path()).unwrap();
            let memory = MemberMemory::load(folder.path());
            assert_eq!(Some(&memory), parse(frozen).as_ref());
            let position = memory.note().unwrap().reading.position;
            assert_eq!((memory.data_decision(), position), (4, Some(800)));
            let Mark { data, era, .. } = memory.known.mark.unwrap();
            assert_eq!((data.position, data.flushed, era), (Some(900), None, Era(1, 4)));
        }
    }
}
