//! The signed report of a drill. Its verdict is not stored: each reader derives it.

use thiserror::Error;

use super::{Approval, Rehearsal, Votes};
use crate::charter::Charter;
use crate::id::{CharterId, ClusterId, Digest, KeyName, Origin, Sentence};
use crate::log_time::{LogTime, Span};
use crate::note::SignatureLine;
use crate::number::Epoch;
use crate::signed::{LinesRefused, Signatures, Signed};
use crate::text::{Repeat, Statement, TextError, TextReader, TextWriter, decimal};

/// `quorate-drill/v1`, signed by the agent that ran the drill. Never a leaf.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields are the lines of the grammar")]
pub struct DrillReport {
    /// The origin of the real log.
    pub origin: Origin,
    pub epoch: Epoch,
    pub charter: CharterId,
    pub cluster: ClusterId,
    pub agent: KeyName,
    pub started: LogTime,
    /// `None` if no backup was found.
    pub backup: Option<Restored>,
    pub vote_time: Span,
    /// The restore with its verification.
    pub restore_time: Span,
    pub recovery_target: Span,
    pub data_age_target: Span,
    pub vote: Vec<Approval>,
    /// The findings of the verification.
    pub checked: Option<Sentence>,
    /// The failure that ended the drill early.
    pub problem: Option<Sentence>,
}

/// The backup that a drill used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Restored {
    /// Its digest.
    pub digest: Digest,
    /// The time at which it was taken.
    pub taken: LogTime,
    /// Its size.
    pub bytes: u64,
}

/// The reason why a drill's report does not verify.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum DrillRefused {
    /// It was made under another charter.
    #[error("the report was made under another charter, that of epoch {0} of its log")]
    OtherCharter(Epoch),
    /// Its agent has not signed it.
    #[error(transparent)]
    Signature(#[from] LinesRefused),
    /// A rehearsed vote is not genuine.
    #[error("an observer's vote in the report is invalid")]
    Vote,
}

impl DrillReport {
    /// Returns the measured recovery time: the vote, the restore and its verification.
    pub fn recovery_time(&self) -> Span {
        self.vote_time.saturating_add(self.restore_time)
    }

    /// Returns the backup's age at the start of the drill.
    pub fn data_age(&self) -> Option<Span> {
        self.backup.map(|backup| self.started.since(backup.taken))
    }

    /// Counts the rehearsed vote; `None` without a backup, or if a signature is invalid.
    pub fn votes(&self, charter: &Charter) -> Option<Votes> {
        let (agent, started) = (self.agent.clone(), self.started);
        Rehearsal { agent, backup: self.backup?.digest, started }.count(charter, &self.vote)
    }

    /// Returns the reasons why the drill failed. It passed if there are none.
    pub fn failures(&self, charter: &Charter) -> Vec<String> {
        let mut failures = Vec::from_iter(self.problem.as_ref().map(Sentence::to_text));
        let Some(age) = self.data_age() else {
            return if failures.is_empty() {
                vec!["there is no backup".to_owned()]
            } else {
                failures
            };
        };
        if !self.votes(charter).is_some_and(|votes| votes.is_enough) {
            failures.push("too few observers voted for a majority of operators to win".to_owned());
        }
        for (what, measured, target) in [
            ("recovery time", self.recovery_time(), self.recovery_target),
            ("data age", age, self.data_age_target),
        ] {
            if measured > target {
                let (measured, target) = (measured.words(), target.words());
                failures.push(format!("the {what} of {measured} exceeds the target of {target}"));
            }
        }
        failures
    }

    /// Verifies the agent's signature and every vote, under the charter that the report names.
    pub fn verify(signed: &Signed<Self>, charter: &Charter) -> Result<(), DrillRefused> {
        let report = &signed.statement;
        if (report.charter, &report.origin, report.epoch)
            != (charter.id(), &charter.origin, charter.epoch)
        {
            return Err(DrillRefused::OtherCharter(report.epoch));
        }
        let agent = charter.agent(&report.agent).filter(|line| line.cluster == report.cluster);
        let own = |line: &SignatureLine| {
            charter.agent_of_line(line).filter(|key| agent.is_some_and(|it| it.key == **key))
        };
        signed.verify_strict(Signatures::Verify, own)?;
        if report.vote.is_empty() || report.votes(charter).is_some() {
            return Ok(());
        }
        Err(DrillRefused::Vote)
    }
}

impl Statement for DrillReport {
    const FIRST_LINE: &'static str = "quorate-drill/v1";
    const BYTES_MAX: usize = 128 << 10;

    fn write(&self, writer: &mut TextWriter) {
        let backup = self.backup.map(|it| format!("{} {} {}", it.digest, it.taken, it.bytes));
        writer
            .line("origin", &self.origin)
            .line("epoch", self.epoch)
            .line("charter", self.charter)
            .line("cluster", &self.cluster)
            .line("agent", &self.agent)
            .line("started", self.started)
            .lines("backup", backup)
            .line("vote-time", self.vote_time)
            .line("restore-time", self.restore_time)
            .line("recovery-target", self.recovery_target)
            .line("data-age-target", self.data_age_target)
            .lines("vote", &self.vote)
            .lines("checked", &self.checked)
            .lines("problem", &self.problem);
    }

    fn read(reader: &mut TextReader<'_>) -> Result<Self, TextError> {
        Ok(Self {
            origin: reader.value("origin")?,
            epoch: reader.value("epoch")?,
            charter: reader.value("charter")?,
            cluster: reader.value("cluster")?,
            agent: reader.value("agent")?,
            started: reader.value("started")?,
            backup: reader.optional_with("backup", restored)?,
            vote_time: reader.value("vote-time")?,
            restore_time: reader.value("restore-time")?,
            recovery_target: reader.value("recovery-target")?,
            data_age_target: reader.value("data-age-target")?,
            vote: reader.values("vote", Repeat::up_to(usize::MAX))?,
            checked: reader.optional_with("checked", |text| text.parse().ok())?,
            problem: reader.optional_with("problem", |text| text.parse().ok())?,
        })
    }
}

fn restored(line: &str) -> Option<Restored> {
    let (digest, rest) = line.split_once(' ')?;
    let (taken, bytes) = rest.split_once(' ')?;
    Some(Restored {
        digest: digest.parse().ok()?,
        taken: taken.parse().ok()?,
        bytes: decimal(bytes)?,
    })
}
