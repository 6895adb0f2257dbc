//! The evidence file of an incident, `quorate-evidence/v1`. It proves to anyone with the charter
//! that the incident was resolved, and how.
//!
//! Its signed content consists of each decision's certificate, each outcome with its proof, each
//! agent's record, and the ends of undecided proposals. All other fields are derived from these. A
//! verifier checks the signed content, derives the rest again and compares, so any change is
//! detected.
//!
//! * [`file`](mod@file): the document. `source`: its verified signed content. `tell`:
//!   derivation of the document. [`check`](mod@check): verification.
//! * [`known`]: the incident in a verified log.
//! * [`gather`](mod@gather): collection from the coordinators.
//! * [`loss`]: the data loss that each outcome measured.
//! * [`write`](mod@write): writing and reading the file.

pub mod check;
pub mod file;
pub mod gather;
pub mod known;
pub mod loss;
mod report;
mod source;
mod tell;
pub mod write;
