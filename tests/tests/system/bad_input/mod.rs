//! Bad input to a running quorum. Each case gets its documented status, reason and details, and a retry time only if
//! waiting helps. The state is unchanged and no process dies.
//!
//! The expected reasons, gRPC codes and exit codes are copied from `docs/reference`, not from the code.

mod agents;
mod epochs;
mod floods;
mod frames;
mod messages;
mod outage;
mod peers;
mod proposals;
mod raw;
mod readings;
mod reads;
mod roles;
mod silence;
mod site;
mod votes;
mod wire;
