//! A member that was started past its gate and its manager, as by `pg_ctl start`.
//!
//! No pid file or unit names such a process. It counts as the member only if it both listens at the
//! member's address and uses its data, so neither a proxy nor a rescue on another port is touched.

use std::fs;
use std::path::Path;
use std::time::Duration;

use rustix::process::Signal;

use super::family::Family;
use super::{MARKER, Running, SupervisorError, end};
use crate::host::disk_identity::resolved;
use crate::host::orphan::ORDER;
use crate::host::procfs;

/// Returns the oldest such process. Linux shows the agent only those of its own user, unless it is root.
pub(crate) fn find(addresses: &[&str], data: &Path) -> Option<Running> {
    let network = |process: &str| fs::read_link(format!("/proc/{process}/ns/net")).ok();
    let (own_network, data) = (network("self")?, resolved(data));
    let is_member = |Running { pid, .. }: &Running| {
        // A rehearsal has the same address and paths in a network of its own.
        network(&pid.to_string()).as_ref() == Some(&own_network)
            && procfs::uses(*pid, &data)
            && addresses.iter().any(|address| procfs::listens(*pid, address))
            // The command that reads a stopped member's disk may run the member's program.
            && !procfs::has_variable(*pid, ORDER)
    };
    procfs::all().map(|stat| stat.running).filter(is_member).min_by_key(|it| (it.start, it.pid))
}

/// Stops `stray` with its descendants, and kills them after `grace`.
pub(crate) async fn stop(stray: Running, grace: Duration) -> Result<(), SupervisorError> {
    // No process has an empty marker, so only the relatives of `stray` belong to the family.
    let marker = format!("{MARKER}=");
    end(Family::of(&marker, Some(stray), None), &[Signal::TERM], grace).await
}
