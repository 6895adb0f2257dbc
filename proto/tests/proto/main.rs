//! Tests of the API's definition, the client, TLS and files.

#![allow(clippy::unwrap_used, reason = "tests may panic")]

mod api_habits;
mod client;
mod compat;
mod fake;
mod frozen_bytes;
mod json;
mod key_file;
mod reasons;
mod record;
mod reference;
mod tls;
