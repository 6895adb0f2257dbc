//! The execution record: a JSON document of one agent's execution of one decision.
//!
//! A signed report holds only digests. The record holds the content: the certificate, the
//! measurements before and after, the result and the times. The agent persists it *before* signing
//! the report, which names its digest.
//!
//! A record proves nothing alone. Check it against the signed report ([`Record::check`]), and its
//! certificate against the charter. Only its canonical encoding is accepted.

mod json;

use quorate_attest::agent_statement::{Answer, Effect, Report};
use quorate_attest::id::{ClusterId, Digest, IncidentId, KeyName, PlaybookId, ProposalId, Word};
use quorate_attest::log_time::LogTime;
use quorate_attest::number::FencingToken;
use quorate_attest::redact;
use quorate_attest::remediation::Kind;
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// The format name, in a record's first field.
pub const FORMAT: &str = "quorate-record/v1";
/// The maximum size of a record.
pub const RECORD_BYTES_MAX: usize = 256 * 1_024;
/// The maximum total size of its notes.
pub const NOTES_BYTES_MAX: usize = 16 * 1_024;
/// The marker at the end of truncated notes.
const CUT: &str = "… (cut)";

/// One agent's actions and measurements under one decision.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[allow(missing_docs, reason = "a comment would only repeat the name")]
pub struct Record {
    /// [`FORMAT`].
    pub format: Format,
    #[serde(with = "json::text")]
    pub cluster: ClusterId,
    #[serde(with = "json::text")]
    pub token: FencingToken,
    #[serde(with = "json::text")]
    pub kind: Kind,
    #[serde(with = "json::text")]
    pub target: Word,
    #[serde(with = "json::text")]
    pub proposal: ProposalId,
    #[serde(with = "json::text")]
    pub incident: IncidentId,
    /// Its playbook attempt, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rung: Option<RecordRung>,
    /// The agent that wrote the record.
    #[serde(with = "json::text")]
    pub agent: KeyName,
    /// All executors of the decision.
    #[serde(with = "json::texts")]
    pub executors: Vec<KeyName>,
    /// The validators whose approvals the decision carries.
    #[serde(with = "json::texts")]
    pub voters: Vec<KeyName>,
    /// The `tlog-proof` file the agent acted under.
    pub certificate: String,
    /// The witness taken before: the text whose SHA-256 is in the report.
    pub witness_before: String,
    /// The measurement after, if one was taken; its SHA-256 is in the report too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub witness_after: Option<String>,
    /// The result that execution returned.
    #[serde(with = "json::text")]
    pub answer: Answer,
    #[serde(with = "json::text")]
    pub effect: Effect,
    /// The time of the decision.
    #[serde(with = "json::time")]
    pub decided: LogTime,
    /// The start of execution; omitted if it never started.
    #[serde(default, with = "json::optional_time", skip_serializing_if = "Option::is_none")]
    pub started: Option<LogTime>,
    /// The end of execution.
    #[serde(with = "json::time")]
    pub finished: LogTime,
    /// The recovery time objective, if the playbook has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rto: Option<RecordRto>,
    /// The adapter's unverified notes, cut at [`NOTES_BYTES_MAX`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

/// A decision's position in a playbook.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RecordRung {
    /// The playbook.
    #[serde(with = "json::text")]
    pub playbook: PlaybookId,
    /// The step, from 1.
    pub step: u32,
    /// The attempt, from 1.
    pub attempt: u32,
}

/// The recovery time objective, counted from the incident's first decision.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RecordRto {
    /// The target deadline.
    #[serde(with = "json::time")]
    pub target: LogTime,
    /// The maximum deadline.
    #[serde(with = "json::time")]
    pub max: LogTime,
    /// Whether this decision was finished by the maximum.
    pub met: bool,
}

/// The only supported format.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, derive_more::Display)]
#[display("{FORMAT}")]
pub struct Format;

/// A failure to parse or encode a record.
#[derive(Debug, Error)]
#[allow(missing_docs, reason = "the messages describe the fields")]
pub enum RecordRefused {
    /// More bytes than [`RECORD_BYTES_MAX`].
    #[error("the record has {len} bytes, at most {RECORD_BYTES_MAX} are allowed")]
    TooLarge { len: usize },
    /// More bytes of notes than [`NOTES_BYTES_MAX`].
    #[error("the notes have {len} bytes, at most {NOTES_BYTES_MAX} are allowed")]
    NotesTooLong { len: usize },
    /// Another format, perhaps of a later version.
    #[error("the record's format is {:?}, this version reads {FORMAT}", redact::value(found))]
    UnknownFormat {
        /// The format found, cut at 64 characters.
        found: String,
    },
    /// Not JSON of the expected form.
    #[error("the record cannot be read: {0}")]
    Json(#[source] serde_json::Error),
    /// A non-canonical encoding, which would have another digest.
    #[error("the record is not in its canonical form")]
    NotCanonical,
}

/// A mismatch between a record and a report.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("the record and the report differ in {what}")]
pub struct RecordDiffers {
    /// The first thing that differs.
    pub what: &'static str,
}

impl Record {
    /// Encodes it canonically.
    ///
    /// # Errors
    /// The record is too large.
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

    /// Parses a canonical record.
    ///
    /// # Errors
    /// It is too large, has another format or an unknown or missing field, or is not canonical.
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

    /// Returns the SHA-256 of its bytes, which the report names.
    pub fn digest(&self) -> Result<Digest, RecordRefused> {
        Ok(Digest::of(&self.to_bytes()?))
    }

    /// Checks that `report` names this record and agrees with it.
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

/// Cuts notes to a total of [`NOTES_BYTES_MAX`].
#[must_use]
pub fn bounded_notes(notes: impl IntoIterator<Item = String>) -> Vec<String> {
    let mut left = NOTES_BYTES_MAX;
    let mut kept = Vec::new();
    for mut note in notes {
        if note.len() > left {
            let room = left.saturating_sub(CUT.len());
            let end = note.floor_char_boundary(room);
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

/// Builds the error for malformed bytes, without quoting a secret from them.
fn unreadable(error: serde_json::Error) -> RecordRefused {
    RecordRefused::Json(serde::de::Error::custom(redact::parser_message(&error)))
}
