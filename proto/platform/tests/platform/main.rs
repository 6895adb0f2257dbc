//! Tests of TLS and of key files.

#![allow(clippy::unwrap_used, reason = "tests may panic")]

mod key_file;
mod tls;
