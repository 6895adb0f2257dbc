//! Three real PostgreSQL servers with streaming replication, each on a host of its own.
//!
//! [`Hosts`] are network namespaces whose processes run as the user `postgres`, so they need root.
//! [`Guarded`] adds what `quorate init --adapter postgres` writes.

mod client;
mod guarded;
mod hosts;

pub use self::client::Client;
pub use self::guarded::Guarded;
pub use self::hosts::{Hosts, PASSWORD};

/// The members of the cluster `db`, in the order of their hosts. The first starts as the primary.
pub const MEMBERS: [&str; 3] = ["n1", "n2", "n3"];
