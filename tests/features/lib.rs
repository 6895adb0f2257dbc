//! Enables the features that the tests add to the dependencies of `quorate`. It has no code.
//!
//! Cargo unifies features across the selected packages, and compiles a crate again for every other
//! set. This package is a default member, so `cargo run` selects the same features as
//! `cargo test --workspace` and both use one build. Nothing depends on it: a release is built with
//! `--package quorate` and has none of these features.
