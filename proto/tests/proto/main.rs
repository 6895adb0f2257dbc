//! Tests of the API's definition and the client.

#![allow(clippy::unwrap_used, reason = "tests may panic")]

mod api_habits;
mod client;
mod compat;
mod fake;
mod frozen_bytes;
mod json;
mod reasons;
mod record;
mod reference;
