//! `gate.used`: the highest token under which this gate has started its member alone.
//!
//! The journal consumes a permission, and the gate also records it durably before exec, so that an
//! agent with a restored disk cannot offer the same certificate again.

use quorate_attest::number::FencingToken;
use quorate_platform::state_file::{Body, Format, Header, Refuse};

/// An operator repairs it by writing the bare token.
pub(crate) const FILE: Format<FencingToken, Refuse> = Format::new(
    "gate.used",
    Header::CheckedOrBare("quorate-gate-used", 1),
    // Without its line end, the token may have lost digits.
    Body::Text(
        |token| format!("{token}\n"),
        |text| text.strip_suffix('\n')?.trim_end().parse().ok(),
    ),
    "write into it, as its only line, the token of the newest decision that `quorate decision list --kind \
     declare-dead` shows with this member as the survivor, leaving out one that is still to start it; \
     remove the file only if there is none",
);

#[cfg(test)]
mod tests {
    use quorate_world::state_file::{assert_frozen, assert_upgrades};

    use super::*;

    #[test]
    fn the_frozen_file_and_a_bare_token_open() {
        let frozen = include_bytes!("../../tests/fixtures/state-files/gate-used-v1");
        assert_eq!(assert_frozen(&FILE, frozen).to_string(), "1.1");
        assert_upgrades(&FILE, b"1.1\n", frozen);
    }
}
