//! Minimal APIs of guarded systems, generated from `foreign/*.proto`, for adapters.
//!
//! Quorate does not serve them, and its compatibility promise does not cover them. The generated
//! servers are for fakes in tests.

#![allow(
    clippy::all,
    clippy::allow_attributes_without_reason,
    clippy::too_many_lines,
    clippy::wildcard_enum_match_arm,
    missing_docs,
    unreachable_pub,
    reason = "generated"
)]

/// The subset of etcd's API v3 that adapters use.
pub mod etcd {
    include!(concat!(env!("OUT_DIR"), "/etcdserverpb.rs"));
}

/// The subset of InferaDB Ledger's API, package `ledger.v1`, that adapters use.
pub mod ledger {
    include!(concat!(env!("OUT_DIR"), "/ledger.v1.rs"));
}
