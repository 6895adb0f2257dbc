//! Compatibility with the releases' stored data and Rust API, and with each later format.

mod api;
mod files;
mod interrupted;
// A copy of the frozen file in `fixtures/released`.
mod program;
// Frozen too: never edit them.
mod program_2;
mod program_3;
mod third;
mod upgrade;
mod version_2;
