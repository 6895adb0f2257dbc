//! The source of readings of this agent's member.

use std::fmt;
use std::path::Path;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::reading::{Reading, Role};

/// The role of an adapter that reads its own member's role, history and position.
#[async_trait]
pub trait MemberReader: Send + Sync + fmt::Debug {
    /// Reads the running member. It is called once a second, so it must be cheap and write nothing.
    ///
    /// # Errors
    /// The member does not answer, or refuses the login. The text names the cause and the next step.
    async fn read_running(&self, deadline: Duration) -> Result<Reading, String>;

    /// Reads what the stopped member would start with: its role, history and position.
    ///
    /// The member may be started at any moment, and the call may be dropped. So it must neither change
    /// nor lock the member's files.
    ///
    /// # Errors
    /// The data cannot be read, or this system has no way to read it.
    async fn read_disk(&self, _deadline: Duration) -> Result<Reading, String> {
        Err(super::NO_DISK_READING.to_owned())
    }

    /// Reads the role, history and position with which the member would start on the data in `folder`.
    /// It changes nothing there.
    async fn read_copy(&self, _folder: &Path, _deadline: Duration) -> Result<Reading, String> {
        Err("this system cannot read a copy of its data".to_owned())
    }

    /// Returns the role in which the member starts whatever its data, if its settings alone decide that.
    async fn configured_role(&self) -> Option<Role> {
        None
    }
}
