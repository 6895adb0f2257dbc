//! The signed statement of an agent's memory.

use super::known::{Finding, KnownData};
use super::log_start::LogStart;
use super::mark::{Era, Mark};
use crate::charter::Charter;
use crate::id::{ClusterId, KeyName, MemberId, Origin};
use crate::log_time::LogTime;
use crate::reading::health::Health;
use crate::reading::{FORKS_MAX, Reading};
use crate::signed::Signed;
use crate::text::{Repeat, Statement, TextError, TextReader, TextWriter, or_word, unless};

const NONE: &str = "-";
const LATER: &str = "later";
const LATER_MAX: usize = 128;
const MARK: [&str; 4] = ["mark", "mark-history", "mark-fork", "mark-log"];
const OTHERS: [&str; 4] = ["others", "others-history", "others-fork", "others-log"];
const FLOOR: [&str; 4] = ["floor", "floor-history", "floor-fork", "floor-log"];
/// A note sorts its `later` lines, so these keys must ascend.
const LOST: [&str; 4] = ["lost", "lost-data", "lost-fork", "lost-log"];

/// `quorate-reading/v2`: an agent's memory of its member's data, and its health. Never a leaf, and never replicated.
///
/// It travels beside the note of version 1, which released programs must still be able to verify.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields are the lines of the grammar")]
pub struct DataNote {
    pub origin: Origin,
    pub cluster: ClusterId,
    pub agent: KeyName,
    pub observed: LogTime,
    pub known: KnownData,
    /// In the form that [`Health::bounded`] returns.
    pub health: Option<Health>,
    /// Lines that a later release defines. This one keeps them and passes them on.
    pub later: Vec<String>,
}

fn write_mark(writer: &mut TextWriter, [key, history, fork, log]: [&str; 4], mark: Option<&Mark>) {
    let Some(Mark { data, read, served, era: Era(incarnation, number), resets }) = mark else {
        return;
    };
    let [position, flushed] = [data.position, data.flushed].map(|it| or_word(it.as_ref(), NONE));
    let [read, served] = [read, served].map(|it| or_word(it.as_ref(), NONE));
    writer
        .line(key, format!("{incarnation} {number} {resets} {position} {flushed} {read} {served}"))
        .lines(history, &data.history)
        .lines(fork, &data.forks)
        .lines(log, data.log_start);
}

fn parse_mark(line: &str) -> Option<Mark> {
    let words: Vec<&str> = line.split(' ').collect();
    let [incarnation, number, resets, position, flushed, read, served] = words[..] else {
        return None;
    };
    Some(Mark {
        data: Reading { flushed: unless(NONE, flushed)?, ..Reading::at(unless(NONE, position)?) },
        read: unless(NONE, read)?,
        served: unless(NONE, served)?,
        era: Era(incarnation.parse().ok()?, number.parse().ok()?),
        resets: resets.parse().ok()?,
    })
}

fn read_mark(
    reader: &mut TextReader<'_>,
    [key, history, fork, log]: [&'static str; 4],
) -> Result<Option<Mark>, TextError> {
    let Some(mut mark) = reader.optional_with(key, parse_mark)? else { return Ok(None) };
    mark.data.history = reader.optional_with(history, |word| word.parse().ok())?;
    mark.data.forks = reader.values(fork, Repeat::up_to(FORKS_MAX))?;
    mark.data.log_start = reader.optional_with(log, LogStart::parse)?;
    Ok(Some(mark))
}

fn parse_finding(line: &str) -> Option<Finding> {
    let words: Vec<&str> = line.split(' ').collect();
    let [class, since, is_cleared, strayed] = words[..] else { return None };
    Some(Finding {
        class: class.parse().ok()?,
        since: since.parse().ok()?,
        is_cleared: is_cleared.parse().ok()?,
        strayed: unless(NONE, strayed)?,
    })
}

impl KnownData {
    /// Writes the lines that the note and the agent's file share, without the vanished data.
    pub fn write(&self, writer: &mut TextWriter) {
        let finding = self.finding.map(|Finding { class, since, is_cleared, strayed }| {
            format!("{class} {since} {is_cleared} {}", or_word(strayed.as_ref(), NONE))
        });
        writer.line("replication", self.replication);
        write_mark(writer, MARK, self.mark.as_ref());
        write_mark(writer, OTHERS, self.others.as_ref());
        write_mark(writer, FLOOR, self.floor.as_ref());
        writer
            .lines("finding", finding)
            .line("agreed", self.is_agreed)
            .line("decided", self.is_decided);
    }

    /// Reads those lines.
    pub fn read(reader: &mut TextReader<'_>) -> Result<Self, TextError> {
        Ok(Self {
            replication: reader.value("replication")?,
            mark: read_mark(reader, MARK)?,
            others: read_mark(reader, OTHERS)?,
            floor: read_mark(reader, FLOOR)?,
            lost: None,
            finding: reader.optional_with("finding", parse_finding)?,
            is_agreed: reader.value("agreed")?,
            is_decided: reader.value("decided")?,
        })
    }

    /// Writes the lines of the vanished data, if there is any.
    pub fn write_lost(&self, writer: &mut TextWriter) {
        write_mark(writer, LOST, self.lost.as_ref());
    }

    /// Reads those lines.
    pub fn read_lost(&mut self, reader: &mut TextReader<'_>) -> Result<(), TextError> {
        self.lost = read_mark(reader, LOST)?;
        Ok(())
    }
}

impl Statement for DataNote {
    const FIRST_LINE: &'static str = "quorate-reading/v2";
    const BYTES_MAX: usize = 31 * 1024;

    fn write(&self, writer: &mut TextWriter) {
        writer
            .line("origin", &self.origin)
            .line("cluster", &self.cluster)
            .line("agent", &self.agent)
            .line("observed", self.observed);
        self.known.write(writer);
        if let Some(health) = &self.health {
            health.write(writer);
        }
        // Released programs refuse a note with any other new line.
        let mut lost = TextWriter::start(LATER);
        self.known.write_lost(&mut lost);
        let lost = lost.finish();
        writer.lines(LATER, lost.lines().skip(1).chain(self.later.iter().map(String::as_str)));
    }

    fn read(reader: &mut TextReader<'_>) -> Result<Self, TextError> {
        let mut note = Self {
            origin: reader.value("origin")?,
            cluster: reader.value("cluster")?,
            agent: reader.value("agent")?,
            observed: reader.value("observed")?,
            known: KnownData::read(reader)?,
            health: Health::read(reader)?,
            later: reader.values(LATER, Repeat::up_to(LATER_MAX))?,
        };
        let is_lost = |line: &str| line.split_once(' ').is_some_and(|it| LOST.contains(&it.0));
        let lost = note.later.iter().filter(|line| is_lost(line));
        let lost = lost.fold(format!("{LATER}\n"), |text, line| text + line + "\n");
        note.later.retain(|line| !is_lost(line));
        let mut lines = TextReader::start(&lost, LATER)?;
        note.known.read_lost(&mut lines)?;
        lines.finish().map(|()| note)
    }
}

impl Signed<DataNote> {
    /// Verifies the signature under `charter`, and returns the member whose memory this is.
    pub fn verified_member<'c>(&self, charter: &'c Charter) -> Option<&'c MemberId> {
        let DataNote { origin, cluster, agent, .. } = &self.statement;
        self.signing_member(charter, (origin, cluster, agent))
    }
}
