//! Compatibility with the released version: its stored data and its Rust API.

mod api;
mod copy;
mod files;
#[path = "../../fixtures/released/program.rs"]
mod program;
mod upgrade;
