//! The evidence file of an incident, `quorate-evidence/v1`. It proves to anyone with the charter
//! that the incident was resolved, and how.
//!
//! Its signed content consists of each decision's certificate, each outcome with its proof, each
//! agent's record, and the ends of undecided proposals. All other fields are derived from these. A
//! verifier checks the signed content, derives the rest again and compares, so any change is
//! detected.
//!
//! * [`file`](mod@file): the document. [`source`]: its verified signed content. [`tell`]:
//!   derivation of the document. [`check`]: verification.
//! * [`known`]: the incident in a verified log. [`gather`]: collection from the coordinators.
//! * [`write`](mod@write): writing and reading the file.

pub(crate) mod check;
mod difference;
pub(crate) mod file;
pub(crate) mod gather;
pub(crate) mod known;
mod report;
mod source;
mod tell;
pub(crate) mod write;
