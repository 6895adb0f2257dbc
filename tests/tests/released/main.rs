//! Compatibility with the released version: its stored data and its Rust API.

mod api;
mod copy;
mod files;
// A symbolic link to the frozen file in `fixtures/released`.
mod program;
mod upgrade;
