//! The `tcp` probe: a connection is accepted.

use std::io::ErrorKind;

use quorate_platform::resolve;

use super::Reading;
use crate::host::simulated;

pub(super) async fn read(address: &str) -> Reading {
    let connected = match simulated::machine().map(|it| it.knock(address)) {
        Some(knock) => knock.await,
        None => resolve::connect(address).await.map(drop),
    };
    match connected {
        Ok(()) => Reading::Up,
        // A refusal by the peer's host means down. Silence or a broken connection means unreachable.
        Err(failure) if failure.kind() == ErrorKind::ConnectionRefused => Reading::Down,
        Err(_) => Reading::Unreachable,
    }
}
