//! A private Neo N3 chain of real neo-go nodes, by default four validators with one-second blocks.
//!
//! [`Network`] is the chain and its faults; [`Guarded`] adds an unedited `quorate init --adapter neo`
//! deployment. `neo-go` must be on the `PATH`. Validators are numbered from 0 in dBFT's order, so
//! validator `h % N` is the first primary of block `h`.

mod faults;
mod guarded;
mod network;
mod proxies;
mod validator;
mod wire;

use std::time::Duration;

pub use self::faults::Split;
pub use self::guarded::Guarded;
pub use self::network::{Network, Options};
pub use self::validator::Validator;

/// The default number of validators.
pub const VALIDATORS: usize = 4;
/// Long enough for a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(120);
