//! The `tcp` probe: a connection is accepted.

use std::io::ErrorKind;

use quorate_platform::resolve;

use super::Reading;

pub(super) async fn read(address: &str) -> Reading {
    match resolve::connect(address).await {
        Ok(_) => Reading::Up,
        Err(failure) => failed(failure.kind()),
    }
}

/// A refusal by the peer's host means down. Silence or a broken connection means unreachable.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "ErrorKind is not ours and grows; silence is the safe reading of the rest"
)]
fn failed(kind: ErrorKind) -> Reading {
    match kind {
        ErrorKind::ConnectionRefused => Reading::Down,
        _ => Reading::Unreachable,
    }
}
