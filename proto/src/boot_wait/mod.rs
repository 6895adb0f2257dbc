//! Coordinators on the members' hosts: keeps a lost majority from returning after a recovery.
//!
//! Two lost hosts of three are a quorum of the old coordinators and of the old members. So after a
//! *break* (a boot, a restart or a resume) a process must [`Wait`] until every host has confirmed
//! its incarnation. The survivor never does: `recover` has suspended or retired it in its
//! [`HostFile`]. Coordinators, agents and gates share this code and differ only in transport.

mod order;
mod record;
mod status;
mod wait;

pub use self::record::{HostFile, HostRecord, HostState};
pub use self::status::WaitStatus;
pub use self::wait::{PermitRefused, Wait};
