//! A private Neo N3 chain of four real neo-go validators with one-second blocks.
//!
//! [`Network`] is the chain and its faults; [`Guarded`] adds an unedited `quorate init --adapter neo`
//! deployment. `neo-go` must be on the `PATH`. Validators are numbered from 0 in dBFT's order, so
//! validator `h % 4` is the first primary of block `h`.

mod guarded;
mod network;
mod validator;

pub use self::guarded::Guarded;
pub use self::network::{Network, Options};
pub use self::validator::Validator;

/// The number of validators.
pub const VALIDATORS: usize = 4;
