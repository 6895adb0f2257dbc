//! Limits and defaults of evidence that is submitted for a ban.

use quorate_attest::log_time::Span;

/// The largest piece of evidence, in bytes.
pub const EVIDENCE_BYTES_MAX: usize = 64 * 1024;

/// The duration of a ban whose submitter gives none.
pub const DEFAULT_BAN_TTL: Span = Span::from_secs(24 * 60 * 60);
