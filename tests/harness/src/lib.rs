//! The process harness of all tests and benchmarks.
//!
//! * [`launcher`]: runs `init`, the daemons and the command line, for every kind of deployment.
//! * [`process`]: child processes. [`wait`]: polling with a deadline.
//! * [`ports`]: free ports. [`namespaces`]: hosts with addresses of their own. [`topology`]: these or loopback.
//! * [`browser`]: headless Chromium. [`board`]: a running `quorate board`.
//! * [`calls`]: a coordinator's count of its calls.
//! * [`etcd`]: the members of a real etcd.
//! * [`neo`]: real neo-go validators and full nodes, alone or guarded by Quorate.
//! * [`nostr`]: a fake Nostr relay.
//! * [`postgres`]: three real PostgreSQL servers on hosts of their own.
//! * [`redis`]: three real Redis servers, guarded by a [`deployment`].
//! * [`s3`]: a real S3 service.
//!
//! A function that returns no `Result` panics with the facts if it cannot go on. The crate depends on no
//! other crate of the workspace, so it turns on none of their test-only features in the benchmarks.

pub mod board;
pub mod browser;
pub mod calls;
pub mod deployment;
pub mod etcd;
mod founding;
pub mod launcher;
pub mod load;
pub mod namespaces;
pub mod neo;
pub mod nostr;
pub mod ports;
pub mod postgres;
pub mod process;
pub mod redis;
pub mod s3;
pub mod topology;
pub mod wait;

pub use wait::{poll, wait_until};
