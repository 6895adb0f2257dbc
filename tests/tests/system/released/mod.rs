//! Compatibility with the released version's stored data and Rust API, and with each later format.

mod api;
mod files;
// A symbolic link to the frozen file in `fixtures/released`.
mod program;
mod upgrade;
mod version_2;
