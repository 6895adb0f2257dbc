//! Formats and verification of Quorate's signed statements, log and certificates.
//!
//! A decision's **certificate** proves two quorums: validators signed one vote text, and
//! coordinators cosigned a log head that includes it. This crate parses, writes and verifies those
//! bytes for coordinators, agents, auditors and the CLI. It is pure: it uses no network, file,
//! clock or randomness.
//!
//! # The trust boundary
//!
//! * The root of trust is the **charter**, which agents pin. Verification needs no server.
//! * Parsing does not verify. [`note::Note`], [`head::CosignedHead`] and [`proof::TlogProof`] are
//!   only well formed; a [`head::VerifiedHead`] has counted signatures. A proof is checked from the
//!   entry's *bytes* to a verified head, never from a supplied hash.
//! * Encodings are canonical: accepted input re-encodes to the same bytes.
//! * Keys ([`key::PublicKey::load`]) and signatures are checked strictly. One public key is one
//!   signer, and one invalid signature by a known key rejects the whole note.
//! * Signers take typed statements, never raw bytes.
//! * Each error has its own variant. No input causes a panic.
//!
//! # Reading order
//!
//! 1. Basic types: [`number`], [`log_time`], [`id`], [`key`], [`note`], [`memory`].
//! 2. The Merkle log: [`merkle`], [`checkpoint`], [`cosignature`], [`head`], [`proof`]; for other
//!    tools, [`tiles`] and [`policy`].
//! 3. Statements: [`text`], [`signed`], [`charter`], [`proposal`], [`vote`], [`agent_statement`],
//!    [`operator_statement`], [`offline_start`], [`host_permit`], [`refusal`], [`reading`],
//!    [`chain_facts`].
//! 4. Approval: [`remediation`], [`quorum`], [`run`], [`ladder`], [`closing`], [`drill`].
//! 5. Leaves and their validation: [`leaf`], [`declaration`], [`start`], [`evidence`], [`history`],
//!    [`certificate`], [`export`].
//! 6. Utilities: [`shared`], [`reason`], [`shell`], [`terminal`], [`redact`]; for tests,
//!    [`failpoint`] and [`mutant`].

#![deny(clippy::float_arithmetic)] // A verdict must not depend on rounding.

pub mod agent_statement;
mod capacity;
pub mod certificate;
pub mod chain_facts;
pub mod charter;
mod charter_error;
pub mod checkpoint;
pub mod closing;
pub mod cosignature;
pub mod declaration;
pub mod draft;
pub mod drill;
mod encoding;
pub mod evidence;
pub mod executors;
pub mod export;
pub mod failpoint;
mod gate_wait;
pub mod head;
pub mod history;
pub mod host_order;
pub mod host_permit;
pub mod id;
pub mod incarnation;
pub mod key;
pub mod ladder;
pub mod leaf;
pub mod log_time;
mod loss;
pub mod memory;
pub mod merkle;
pub mod mutant;
pub mod note;
pub mod number;
pub mod offline_start;
pub mod operator_statement;
pub mod plan;
pub mod policy;
pub mod position;
pub mod preflight;
pub mod proof;
pub mod proposal;
pub mod quorum;
pub mod reading;
pub mod reason;
pub mod redact;
pub mod refusal;
pub mod remediation;
pub mod run;
mod scan;
mod scope;
pub mod shared;
pub mod shell;
pub mod signed;
pub mod start;
pub mod terminal;
pub mod text;
pub mod tiles;
mod version;
pub mod vote;
pub mod watch;
mod word;
pub mod wording;

pub use encoding::{hex, unhex};
pub use ladder::terms;
pub use word::UnknownWord;
