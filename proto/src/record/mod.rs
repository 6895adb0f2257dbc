//! The record: what one agent keeps of one decision that it carried out, as a JSON document.
//!
//! The signed report has room for digests only. The record is what they are digests of: the
//! certificate the agent acted under, the witness before and the measurement after as text, the
//! answer, the effect and the times. The agent writes it to its disk *before* it signs the report,
//! and the report names the record's digest, so that neither can be changed without the other.
//!
//! A record proves nothing by itself: whoever reads one checks it against the signed report
//! ([`Record::check`]) and the certificate inside against the charter. It has one form only, byte
//! for byte: what is read and written again is the same, or it is refused.

mod json;

use std::fmt;

use quorate_attest::agent_statement::{Answer, Effect, Report};
use quorate_attest::id::{ClusterId, Digest, IncidentId, KeyName, PlaybookId, ProposalId, Word};
use quorate_attest::log_time::LogTime;
use quorate_attest::number::FencingToken;
use quorate_attest::redact;
use quorate_attest::remediation::Kind;
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// What a record says of itself first.
pub const FORMAT: &str = "quorate-record/v1";
/// Bytes a record may have.
pub const RECORD_BYTES_MAX: usize = 256 * 1_024;
/// Bytes its notes may have together.
pub const NOTES_BYTES_MAX: usize = 16 * 1_024;
/// What stands at the end of notes that were cut.
const CUT: &str = "… (cut)";

/// What one agent did under one decision, and what it measured.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Record {
    /// [`FORMAT`].
    pub format: Format,
    /// The guarded cluster.
    #[serde(with = "json::text")]
    pub cluster: ClusterId,
    /// The decision's fencing token.
    #[serde(with = "json::text")]
    pub token: FencingToken,
    /// The kind of remediation.
    #[serde(with = "json::text")]
    pub kind: Kind,
    /// What was acted on.
    #[serde(with = "json::text")]
    pub target: Word,
    /// The proposal that was decided.
    #[serde(with = "json::text")]
    pub proposal: ProposalId,
    /// What it recovers from.
    #[serde(with = "json::text")]
    pub incident: IncidentId,
    /// Its place on a playbook's ladder, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rung: Option<RecordRung>,
    /// Who wrote this.
    #[serde(with = "json::text")]
    pub agent: KeyName,
    /// Everybody who carries the decision out.
    #[serde(with = "json::texts")]
    pub executors: Vec<KeyName>,
    /// Whose approvals the decision's leaf carries.
    #[serde(with = "json::texts")]
    pub voters: Vec<KeyName>,
    /// The `tlog-proof` file the agent acted under.
    pub certificate: String,
    /// The witness taken before: the text whose SHA-256 is in the report.
    pub witness_before: String,
    /// The measurement after, if one was taken; its SHA-256 is in the report too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub witness_after: Option<String>,
    /// What came back from executing.
    #[serde(with = "json::text")]
    pub answer: Answer,
    /// What was measured afterwards.
    #[serde(with = "json::text")]
    pub effect: Effect,
    /// When it was decided.
    #[serde(with = "json::time")]
    pub decided: LogTime,
    /// When it started; left out if it never did.
    #[serde(default, with = "json::optional_time", skip_serializing_if = "Option::is_none")]
    pub started: Option<LogTime>,
    /// When it was finished.
    #[serde(with = "json::time")]
    pub finished: LogTime,
    /// The promised recovery time, where the rung has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rto: Option<RecordRto>,
    /// What the adapter said, for people: unchecked, and cut at [`NOTES_BYTES_MAX`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

/// Where on a playbook's ladder a decision stands.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RecordRung {
    /// The playbook.
    #[serde(with = "json::text")]
    pub playbook: PlaybookId,
    /// Which step, from 1.
    pub step: u32,
    /// Which attempt of it, from 1.
    pub attempt: u32,
}

/// The recovery time that was promised, counted from the incident's first decision.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RecordRto {
    /// When the target was over.
    #[serde(with = "json::time")]
    pub target: LogTime,
    /// When the maximum was over.
    #[serde(with = "json::time")]
    pub max: LogTime,
    /// Whether this decision was finished by the maximum.
    pub met: bool,
}

/// The one format there is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Format;

/// Why bytes are no record, or a record has none.
#[derive(Debug, Error)]
pub enum RecordRefused {
    /// More bytes than [`RECORD_BYTES_MAX`].
    #[error("the record has {len} bytes, at most {RECORD_BYTES_MAX} are allowed")]
    TooLarge {
        /// Bytes it has.
        len: usize,
    },
    /// More bytes of notes than [`NOTES_BYTES_MAX`].
    #[error("the notes have {len} bytes, at most {NOTES_BYTES_MAX} are allowed")]
    NotesTooLong {
        /// Bytes they have.
        len: usize,
    },
    /// Another format, perhaps of a later version.
    #[error("the record's format is {:?}, this version reads {FORMAT}", redact::value(found))]
    UnknownFormat {
        /// What it says, cut at 64 characters.
        found: String,
    },
    /// No JSON document of this form.
    #[error("the record cannot be read: {0}")]
    Json(#[source] serde_json::Error),
    /// The same content in another spelling: its digest would be another one.
    #[error("the record is not in its one form, byte for byte")]
    NotCanonical,
}

/// A record that is not of the report it is held against.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("the record and the report differ in {what}")]
pub struct RecordDiffers {
    /// The first thing that differs.
    pub what: &'static str,
}

impl Record {
    /// Its one form: the same record gives the same bytes, everywhere.
    ///
    /// # Errors
    /// It is larger than a record may be.
    pub fn to_bytes(&self) -> Result<Vec<u8>, RecordRefused> {
        let len = self.notes.iter().map(String::len).sum();
        if len > NOTES_BYTES_MAX {
            return Err(RecordRefused::NotesTooLong { len });
        }
        let mut bytes = serde_json::to_vec_pretty(self).map_err(unreadable)?;
        bytes.push(b'\n');
        if bytes.len() > RECORD_BYTES_MAX {
            return Err(RecordRefused::TooLarge { len: bytes.len() });
        }
        Ok(bytes)
    }

    /// Reads one, strictly.
    ///
    /// # Errors
    /// Too large, another format, an unknown or missing field, or another spelling of the same.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, RecordRefused> {
        if bytes.len() > RECORD_BYTES_MAX {
            return Err(RecordRefused::TooLarge { len: bytes.len() });
        }
        let Stamp { format } = serde_json::from_slice(bytes).map_err(unreadable)?;
        if format != FORMAT {
            let found = format.chars().take(64).collect();
            return Err(RecordRefused::UnknownFormat { found });
        }
        let record: Self = serde_json::from_slice(bytes).map_err(RecordRefused::Json)?;
        if record.to_bytes()? != bytes {
            return Err(RecordRefused::NotCanonical);
        }
        Ok(record)
    }

    /// SHA-256 of its bytes: what the report names.
    ///
    /// # Errors
    /// As [`Record::to_bytes`].
    pub fn digest(&self) -> Result<Digest, RecordRefused> {
        Ok(Digest::of(&self.to_bytes()?))
    }

    /// Whether it is the record that a signed report names, and says the same.
    ///
    /// # Errors
    /// The first thing in which they differ.
    pub fn check(&self, report: &Report) -> Result<(), RecordDiffers> {
        let same = |what, same: bool| if same { Ok(()) } else { Err(RecordDiffers { what }) };
        let witness = |text: &String| Digest::of(text.as_bytes());
        same("cluster", self.cluster == report.cluster)?;
        same("incarnation", self.token.incarnation == report.origin.incarnation)?;
        same("number", self.token.number == report.number)?;
        same("proposal", self.proposal == report.proposal)?;
        same("agent", self.agent == report.agent)?;
        same("answer", self.answer == report.answer)?;
        same("effect", self.effect == report.effect)?;
        same("started", self.started == report.started)?;
        same("finished", self.finished == report.finished)?;
        same("witnessBefore", witness(&self.witness_before) == report.witness)?;
        let after = self.witness_after.as_ref().map(witness);
        same("witnessAfter", after.is_none_or(|after| report.evidence.contains(&after)))?;
        let own = self.digest().map_err(|_| RecordDiffers { what: "size" })?;
        same("digest", report.evidence.contains(&own))?;
        let named = 1 + usize::from(after.is_some());
        same("evidence", report.evidence.len() == named && after != Some(own))
    }
}

/// Notes as a record may have them: cut where they are longer than [`NOTES_BYTES_MAX`] together.
#[must_use]
pub fn bounded_notes(notes: impl IntoIterator<Item = String>) -> Vec<String> {
    let mut left = NOTES_BYTES_MAX;
    let mut kept = Vec::new();
    for mut note in notes {
        if note.len() > left {
            let room = left.saturating_sub(CUT.len());
            let end = (0..=room).rev().find(|at| note.is_char_boundary(*at)).unwrap_or(0);
            note.truncate(end);
            if left >= CUT.len() {
                note.push_str(CUT);
                kept.push(note);
            }
            return kept;
        }
        left -= note.len();
        kept.push(note);
    }
    kept
}

/// The one field that is read before anything else.
#[derive(Deserialize)]
struct Stamp {
    format: String,
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(FORMAT)
    }
}

impl Serialize for Format {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Format {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let found = String::deserialize(deserializer)?;
        if found == FORMAT { Ok(Self) } else { Err(serde::de::Error::custom("another format")) }
    }
}

/// Refuses bytes that are no record, without quoting a secret from them.
fn unreadable(error: serde_json::Error) -> RecordRefused {
    RecordRefused::Json(serde::de::Error::custom(redact::parser_message(&error)))
}
