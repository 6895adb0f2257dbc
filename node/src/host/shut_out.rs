//! `member.shut-out`: the decision that has shut the member out, and whether the member has run since.
//!
//! A disk beyond the fork alone shows no second writer, because a lost host may hold writes that no reading
//! saw. So the agent records the position at which it first finds the member stopped.

use std::io;
use std::path::Path;

use quorate_attest::id::Word;
use quorate_attest::number::DecisionNumber;
use quorate_attest::reading::Reading;
use quorate_attest::text::{TextReader, TextWriter};
use quorate_platform::file;

use super::durable;

const FILE: &str = "member.shut-out";
const FIRST_LINE: &str = "quorate-shut-out/v1";

/// The contents of the file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ShutOut {
    pub(crate) decision: DecisionNumber,
    pub(crate) has_run: bool,
    history: Option<Word>,
    position: Option<u64>,
}

impl ShutOut {
    pub(crate) const fn new(decision: DecisionNumber, has_run: bool) -> Self {
        Self { decision, has_run, history: None, position: None }
    }

    /// Takes in a reading of the stopped member's disk. Another history is data that a person has put
    /// there, or a copy of the cluster's, so it is measured anew.
    pub(crate) fn follow(&mut self, disk: &Reading) {
        if self.position.is_some_and(|first| first > 0) && self.history == disk.history {
            self.has_run |= disk.position > self.position;
        } else {
            (self.history, self.position) = (disk.history.clone(), disk.position);
        }
    }

    /// Reads the file. A damaged one counts as none.
    pub(crate) fn read(data_dir: &Path) -> Option<Self> {
        let text = file::read_text(data_dir.join(FILE), file::TEXT_BYTES_MAX).ok()?;
        let mut reader = TextReader::start(&text, FIRST_LINE).ok()?;
        let read = Self {
            decision: reader.value("decision").ok()?,
            has_run: reader.value("has-run").ok()?,
            history: reader.optional_with("history", |word| word.parse().ok()).ok()?,
            position: reader.optional_with("position", |word| word.parse().ok()).ok()?,
        };
        reader.finish().ok().map(|()| read)
    }

    pub(crate) fn write(&self, data_dir: &Path) -> io::Result<()> {
        let mut writer = TextWriter::start(FIRST_LINE);
        writer
            .line("decision", self.decision)
            .line("has-run", self.has_run)
            .lines("history", &self.history)
            .lines("position", self.position);
        durable::replace(&data_dir.join(FILE), writer.finish().as_bytes())
    }

    pub(crate) fn remove(data_dir: &Path) -> io::Result<()> {
        durable::remove(&data_dir.join(FILE))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_frozen_file_is_written_back_unchanged() {
        let directory = tempfile::tempdir().unwrap();
        let (path, frozen) =
            (directory.path().join(FILE), include_bytes!("../../tests/fixtures/shut-out-v1"));
        std::fs::write(&path, frozen).unwrap();
        ShutOut::read(directory.path()).unwrap().write(directory.path()).unwrap();
        assert_eq!(std::fs::read(&path).unwrap(), frozen);
    }

    #[test]
    fn only_growth_within_one_history_shows_a_run() {
        for (disks, has_run) in [
            (&[("a", 40), ("a", 40)][..], false),
            (&[("a", 40), ("a", 41)], true),
            (&[("a", 40), ("b", 90)], false),
            (&[("a", 40), ("b", 90), ("b", 91)], true),
            (&[("a", 0), ("a", 90)], false),
        ] {
            let mut record = ShutOut::new(DecisionNumber::MIN, false);
            for (history, position) in disks {
                let history = history.parse().ok();
                record.follow(&Reading { history, ..Reading::at(Some(*position)) });
            }
            assert_eq!(record.has_run, has_run, "{disks:?}");
        }
    }
}
