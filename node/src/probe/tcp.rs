//! The `tcp` probe: a connection is accepted.

use std::io::ErrorKind;

use quorate_platform::resolve;

use super::Reading;

pub(super) async fn read(address: &str) -> Reading {
    match resolve::connect(address).await {
        Ok(_) => Reading::Up,
        // A refusal by the peer's host means down. Silence or a broken connection means unreachable.
        Err(failure) if failure.kind() == ErrorKind::ConnectionRefused => Reading::Down,
        Err(_) => Reading::Unreachable,
    }
}
