//! All processes of one member, and their termination.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use rustix::process::{Pid, Signal};
use tokio::time::Instant;

use crate::host::procfs::{self, Running, Stat};

const POLL: Duration = Duration::from_millis(20);

/// A process that could not be signalled, and the cause.
pub(super) type SignalFailure = (i32, io::Error);

/// Some processes with their descendants, the groups that they lead, and every process that carries
/// the member's marker. The agent is never among them.
#[derive(Debug)]
pub(super) struct Family<'a> {
    marker: &'a str,
    groups: BTreeSet<i32>,
    known: Vec<Running>,
}

impl<'a> Family<'a> {
    /// Collects the family of `root` and of the process group `group`.
    pub(super) fn of(marker: &'a str, root: Option<Running>, group: Option<i32>) -> Self {
        let mut family = Self { marker, groups: group.into_iter().collect(), known: Vec::new() };
        family.known.extend(root);
        family.refresh();
        family
    }

    pub(super) fn processes(&self) -> &[Running] {
        &self.known
    }

    /// Returns its oldest process, as of the last scan.
    pub(super) fn oldest(&self) -> Option<Running> {
        self.known.iter().copied().min_by_key(|running| (running.start, running.pid))
    }

    /// Returns a family of `running` alone.
    pub(super) fn only(&self, running: Running) -> Self {
        Self { marker: self.marker, groups: BTreeSet::new(), known: vec![running] }
    }

    /// Drops the processes that have ended, and adds those that were forked since the last scan.
    fn refresh(&mut self) {
        let own = rustix::process::getpid().as_raw_nonzero().get();
        let others = procfs::all().filter(|stat| stat.running.pid != own);
        let (mut found, mut rest): (Vec<Stat>, Vec<Stat>) = others.partition(|stat| {
            self.known.contains(&stat.running) || procfs::carries(stat.running.pid, self.marker)
        });
        // The id of an empty group may be reused.
        self.groups.retain(|group| found.iter().chain(&rest).any(|stat| stat.group == *group));
        loop {
            let pids: BTreeSet<i32> = found.iter().map(|stat| stat.running.pid).collect();
            self.groups.extend(found.iter().map(|it| it.group).filter(|it| pids.contains(it)));
            let (more, left): (Vec<Stat>, Vec<Stat>) = rest
                .into_iter()
                .partition(|stat| pids.contains(&stat.parent) || self.groups.contains(&stat.group));
            if more.is_empty() {
                break;
            }
            found.extend(more);
            rest = left;
        }
        self.known = found.into_iter().map(|stat| stat.running).collect();
    }

    /// Sends `signal` to every process. A refusal does not keep it from the others.
    pub(super) fn signal(&self, signal: Signal) -> Result<(), SignalFailure> {
        let mut result = Ok(());
        for running in self.known.iter().filter(|running| running.is_alive()) {
            let Some(pid) = Pid::from_raw(running.pid) else { continue };
            match rustix::process::kill_process(pid, signal) {
                Ok(()) | Err(rustix::io::Errno::SRCH) => {}
                Err(errno) => result = Err((running.pid, errno.into())),
            }
        }
        result
    }

    /// Sends SIGINT to the oldest process that `leads`, if any, and waits up to `grace` for its end.
    /// With `wakes`, all paused processes resume.
    pub(super) async fn interrupt(
        &mut self,
        leads: fn(Running) -> bool,
        wakes: bool,
        grace: Duration,
    ) -> Result<(), SignalFailure> {
        let leaders = self.known.iter().copied().filter(|running| leads(*running));
        let Some(leader) = leaders.min_by_key(|it| (it.start, it.pid)) else { return Ok(()) };
        self.only(leader).signal(Signal::INT)?;
        if wakes {
            self.signal(Signal::CONT)?;
        }
        let begin = Instant::now();
        while leader.is_alive() && begin.elapsed() < grace {
            tokio::time::sleep(POLL).await;
        }
        self.refresh();
        Ok(())
    }

    /// Waits up to `grace` until no process is left. Returns whether that is so.
    pub(super) async fn ends_within(&mut self, grace: Duration) -> bool {
        let begin = Instant::now();
        loop {
            let is_late = begin.elapsed() >= grace;
            if is_late || !self.known.iter().any(|running| running.is_alive()) {
                self.refresh();
            }
            if is_late || self.known.is_empty() {
                return self.known.is_empty();
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// Kills every process, those forked meanwhile included. Returns one that outlasts `grace`.
    pub(super) async fn kill(&mut self, grace: Duration) -> Result<Option<Running>, SignalFailure> {
        let begin = Instant::now();
        loop {
            self.signal(Signal::KILL)?;
            if self.ends_within(POLL * 10).await || begin.elapsed() >= grace {
                return Ok(self.oldest());
            }
        }
    }
}
