//! Kills the processes that an action left running.
//!
//! An action's programs carry the proposal in their environment. After a crash or an abandon, each
//! such process is killed with its group *before* the target is probed; otherwise an effect could
//! follow the reported outcome.

use quorate_attest::id::ProposalId;
use rustix::process::{Pid, Signal};

use crate::host::procfs;

/// The environment variable that names the proposal.
pub(crate) const ORDER: &str = "QUORATE_ORDER";

/// Kills every process that carries `proposal`, with its group. Returns how many were found.
pub fn kill_orphans(proposal: &ProposalId) -> usize {
    let wanted = format!("{ORDER}={proposal}");
    let pids = procfs::all().map(|stat| stat.running.pid);
    let mut found = 0;
    for pid in pids.filter(|pid| procfs::carries(*pid, &wanted)).filter_map(Pid::from_raw) {
        found += 1;
        kill(pid);
    }
    found
}

fn kill(pid: Pid) {
    let leads = procfs::stat(pid.as_raw_pid()).is_some_and(|it| it.group == pid.as_raw_pid());
    let sent = if leads {
        rustix::process::kill_process_group(pid, Signal::KILL)
    } else {
        rustix::process::kill_process(pid, Signal::KILL)
    };
    if let Err(errno) = sent
        && errno != rustix::io::Errno::SRCH
    {
        tracing::warn!(pid = pid.as_raw_nonzero().get(), %errno, "cannot kill an orphan");
    }
}
