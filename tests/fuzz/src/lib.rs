//! Fuzz targets for the decoders, the verifier and the state machine.
//!
//! `tests/fuzz/run` drives them with libFuzzer, and `cargo test` replays the corpus. [`reference`](mod@reference)
//! is a second certificate verifier, which shares only Ed25519 and SHA-256 with the product.

mod decoders;
mod export;
mod machine;
pub mod reference;
mod verifier;

/// Runs one input and returns whether it was accepted. Panics if an invariant is violated.
pub type Target = fn(&[u8]) -> bool;

/// All targets. Each has a folder of its name in `corpus/`.
pub const TARGETS: &[(&str, Target)] = &[
    ("apply", machine::apply),
    ("authority", verifier::authority),
    ("certificate", verifier::certificate),
    ("codec", decoders::codec),
    ("export", export::export),
    ("inclusion", verifier::inclusion),
    ("kept", decoders::kept),
    ("leaf", decoders::leaf),
    ("note", verifier::note),
    ("playbook", decoders::playbook),
    ("record", decoders::record),
    ("snapshot", machine::snapshot),
    ("statement", decoders::statement),
    ("words", decoders::words),
];
