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
use quorate_platform::state_file::{Body, Forget, Format, Header};

const FILE: Format<ShutOut, Forget> = Format::new(
    "member.shut-out",
    Header::Checked("quorate-shut-out", 1..=1),
    Body::Text(ShutOut::text, ShutOut::parse),
    "an earlier run of the member while it was shut out may go unnoticed",
);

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

    pub(crate) fn read(data_dir: &Path) -> Option<Self> {
        FILE.inside(data_dir).read()
    }

    pub(crate) fn write(&self, data_dir: &Path) -> io::Result<()> {
        FILE.inside(data_dir).write(self)
    }

    pub(crate) fn remove(data_dir: &Path) -> io::Result<()> {
        FILE.inside(data_dir).remove()
    }

    fn parse(text: &str) -> Option<Self> {
        let mut reader = TextReader::without_first_line(text).ok()?;
        let read = Self {
            decision: reader.value("decision").ok()?,
            has_run: reader.value("has-run").ok()?,
            history: reader.optional_with("history", |word| word.parse().ok()).ok()?,
            position: reader.optional_with("position", |word| word.parse().ok()).ok()?,
        };
        reader.finish().ok().map(|()| read)
    }

    fn text(&self) -> String {
        let mut writer = TextWriter::default();
        writer
            .line("decision", self.decision)
            .line("has-run", self.has_run)
            .lines("history", &self.history)
            .lines("position", self.position);
        writer.finish()
    }
}

#[cfg(test)]
mod tests {
    use quorate_world::state_file::assert_frozen;

    use super::*;

    #[test]
    fn the_frozen_file_is_written_back_unchanged() {
        assert_frozen(&FILE, include_bytes!("../../tests/fixtures/state-files/shut-out-v1"));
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
