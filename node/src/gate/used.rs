//! `gate.used`: the highest token under which this gate has started its member alone.
//!
//! The journal consumes a permission, and the gate also records it durably before exec, so that an
//! agent with a restored disk cannot offer the same certificate again.

use quorate_attest::number::FencingToken;
use quorate_platform::state_file::{Body, Format, Header, Refuse};

/// It has no header, because an operator repairs it by hand.
pub(crate) const FILE: Format<FencingToken, Refuse> = Format::new(
    "gate.used",
    Header::None,
    // Without its line end, the token may have lost digits.
    Body::Text(
        |token| format!("{token}\n"),
        |text| text.strip_suffix('\n')?.trim_end().parse().ok(),
    ),
    "write into it, as one line, the token of the newest decision that `quorate decision list --kind \
     declare-dead` shows with this member as the survivor, leaving out one that is still to start it; \
     remove the file only if there is none",
);
