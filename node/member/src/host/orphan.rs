//! Kills the processes that an action left running.
//!
//! An action's programs carry the proposal in their environment. After a crash or an abandon, each
//! such process is killed with its group *before* the target is probed; otherwise an effect could
//! follow the reported outcome. They carry their agent's name too, because several agents on one
//! machine may execute the same proposal.

use std::sync::OnceLock;

use quorate_attest::id::{KeyName, ProposalId};
use rustix::process::{Pid, Signal};

use crate::host::procfs;

/// The environment variable that names the proposal.
pub(crate) const ORDER: &str = "QUORATE_ORDER";
/// The environment variable that names the agent.
const AGENT: &str = "QUORATE_ORDER_AGENT";

static OWN_AGENT: OnceLock<String> = OnceLock::new();

/// Names the agent of this process, which then leaves the programs of other agents alone.
pub fn set_agent(name: &KeyName) {
    OWN_AGENT.get_or_init(|| name.to_string());
}

/// Returns the variables that mark a program of `proposal`.
pub(super) fn marks(proposal: &ProposalId) -> impl Iterator<Item = (&'static str, String)> {
    let agent = OWN_AGENT.get().map(|name| (AGENT, name.clone()));
    std::iter::once((ORDER, proposal.to_string())).chain(agent)
}

/// Lists the processes that carry `proposal`, and no other agent's name.
fn orphans(proposal: &ProposalId) -> impl Iterator<Item = Pid> {
    let wanted = format!("{ORDER}={proposal}");
    let is_foreign = |pid| {
        let is_other = |own| !procfs::carries(pid, &format!("{AGENT}={own}"));
        procfs::has_variable(pid, AGENT) && OWN_AGENT.get().is_some_and(is_other)
    };
    let pids = procfs::all().map(|stat| stat.running.pid);
    pids.filter(move |pid| procfs::carries(*pid, &wanted) && !is_foreign(*pid))
        .filter_map(Pid::from_raw)
}

/// Returns whether a process of this agent carries `proposal`.
pub fn has_orphans(proposal: &ProposalId) -> bool {
    orphans(proposal).next().is_some()
}

/// Kills every process of this agent that carries `proposal`, with its group. Returns how many were found.
pub fn kill_orphans(proposal: &ProposalId) -> usize {
    let mut found = 0;
    for pid in orphans(proposal) {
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
