//! Playbooks: the ordered remediations for an incident, and whom to notify if they fail.
//!
//! A playbook is a TOML file. This module only parses and validates it, without I/O: the result is
//! a [`Playbook`], or a [`PlaybookRefused`] with key, value and line. It is not in `attest`, which
//! does not use serde; proposals carry what the log needs as a
//! [`Rung`](quorate_attest::ladder::Rung).
//!
//! The charter pins each file's SHA-256 and an agent uses only pinned files, so a local file cannot
//! make automation do what the operators did not sign (*authority*).
//!
//! In a parsed playbook, each step has its kind's class, no irreversible step is automatic, and a
//! step has 1 to 10 attempts. A step opens only on the recorded end of an earlier step, so
//! escalation terminates.

mod check;
mod due;
mod firing;
mod measured;
mod needs;
mod part;
mod person;
mod read;
mod refused;
mod registry;
mod schema;
mod steps;

pub use due::Due;
pub(crate) use firing::{FiringPlaybook, Signals};
pub(crate) use measured::{Criterion, Selector, Test, number};
pub use part::{
    Check, Comparison, Condition, Detect, Matching, Opens, Playbook, Rise, Signal, Source, Step,
    TargetKind, Urgency,
};
pub use person::{Newest, NotOpen};
pub use refused::{Place, PlaybookRefused, Why};
pub use registry::{Answer, Beginning, Lookup, Registry};

/// The schema this program reads.
pub(crate) const SCHEMA: u32 = 1;

/// Longest playbook in bytes.
pub(crate) const BYTES_MAX: usize = 64 * 1024;
