//! One of the two clusters, as its clients and its hosts show it. A chain's blocks stand for writes.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread;
use std::time::Duration;

use quorate_ops::clock::now_ms;
use quorate_systems::system_file::{EventHosts, TestEvent};

use super::super::testbed::until;
use super::super::violation::{Checked, Requirement, Violation};
use super::records::{INTERVAL_MS, Run, Service};
use crate::threads::{each, on_each};
use crate::{Host, Lab, Mode, Subject, Write, WriteResult};

const LOOK: Duration = Duration::from_millis(200);
const BLOCK_POLL: Duration = Duration::from_millis(600);
/// The blocks that must follow one before it may not be lost. Nodes store blocks in batches.
const CONFIRMATIONS: u64 = 2;
const ANSWER_MAX: Duration = Duration::from_secs(30);

pub(super) struct Cluster {
    pub lab: Lab,
    /// The members' hosts. The first one had the writer when the event began.
    pub hosts: Vec<Host>,
    /// The host whose member the event removes.
    leaving: Option<Host>,
    is_chain: bool,
}

/// The blocks of one event.
#[derive(Default)]
pub(super) struct Blocks {
    times: Vec<u64>,
    hashes: BTreeMap<u64, String>,
}

impl Cluster {
    pub(super) fn deploy(
        subject: &Subject,
        mode: Mode,
        event: Option<&TestEvent>,
    ) -> Checked<Self> {
        let (lab, is_chain) = (Lab::deploy_twin(subject, mode, event)?, subject.chain().is_some());
        if !is_chain {
            lab.resume_clients();
        }
        Ok(Self { hosts: lab.hosts(), lab, leaving: None, is_chain })
    }

    /// Puts the writer first, so that an event strikes the same role in both clusters, and notes the
    /// role that is `leaving` the cluster.
    pub(super) fn assign_roles(&mut self, leaving: Option<EventHosts>) -> Checked {
        let leads = |host: &Host| self.is_chain || self.lab.leads(*host);
        let writer = until(ANSWER_MAX, || self.hosts.iter().position(leads)).ok_or_else(|| {
            Violation::new(Requirement::Setup, "no member takes a write and passes [test] leader")
        })?;
        self.hosts.swap(0, writer);
        self.leaving = match leaving {
            Some(EventHosts::Writer) => Some(self.writer()),
            Some(EventHosts::Follower) => Some(self.follower()),
            Some(EventHosts::All) | None => None,
        };
        Ok(())
    }

    fn staying(&self) -> Vec<Host> {
        self.hosts.iter().copied().filter(|host| Some(*host) != self.leaving).collect()
    }

    pub(super) fn writer(&self) -> Host {
        self.hosts[0]
    }

    pub(super) fn follower(&self) -> Host {
        self.hosts[1]
    }

    pub(super) fn name(&self, host: Host) -> &'static str {
        self.lab.member(host).unwrap_or_default()
    }

    /// Runs `act` on the chosen hosts at once.
    pub(super) fn on(
        &self,
        hosts: EventHosts,
        act: impl Fn(&Lab, Host) -> crate::Result<()> + Sync,
    ) -> crate::Result<()> {
        let hosts = match hosts {
            EventHosts::Writer => vec![self.writer()],
            EventHosts::Follower => vec![self.follower()],
            EventHosts::All => self.hosts.clone(),
        };
        on_each(&hosts, |host| act(&self.lab, host))
    }

    pub(super) fn acknowledged(&self) -> Vec<Write> {
        let mut writes = self.lab.writes();
        writes.retain(|write| write.result == WriteResult::Acknowledged);
        writes
    }

    fn height(&self, host: Host) -> Option<u64> {
        self.lab.is_on(host).then(|| self.lab.heights(&[host]).ok()?.pop()?)?
    }

    fn hash(&self, host: Host, height: u64) -> Option<String> {
        self.lab.blocks(&[host], height).ok()?.pop()?
    }

    /// Returns a mark of the present, for [`Self::lagging`]: the time, or a chain's height.
    pub(super) fn mark(&self) -> u64 {
        if !self.is_chain {
            return now_ms();
        }
        self.hosts.iter().filter_map(|host| self.height(*host)).max().unwrap_or(0)
    }

    /// Lists the hosts whose members hold no write from after `mark`.
    pub(super) fn lagging(&self, mark: u64) -> Vec<Host> {
        let new = Vec::from_iter(self.acknowledged().into_iter().filter(|it| it.began_ms >= mark));
        let answers = each(&self.staying(), |host| {
            if self.is_chain {
                return self.height(host) > Some(mark + CONFIRMATIONS);
            }
            let holds_one = |keys: BTreeSet<u64>| new.iter().any(|it| keys.contains(&it.key));
            !new.is_empty() && self.lab.keys(host).is_ok_and(holds_one)
        });
        answers.into_iter().filter(|(_, is_current)| !is_current).map(|(host, _)| host).collect()
    }

    /// Follows a chain's blocks until the event `is_over`.
    pub(super) fn watch_blocks(&self, is_over: &AtomicBool) -> Blocks {
        let (mut blocks, mut top, mut turn, mut misses) = (Blocks::default(), 0, 0, 0);
        while self.is_chain && !is_over.load(SeqCst) {
            let host = self.hosts[self.hosts.len() - 1 - turn % self.hosts.len()];
            match self.height(host) {
                Some(height) if height > top => {
                    // A late answer shows several new blocks, which did not all come just now.
                    let (now, last) = (now_ms(), blocks.times.iter().max().copied());
                    let times = (0..height - top).map(|back| now - back * INTERVAL_MS);
                    blocks.times.extend(times.filter(|time| Some(*time) > last));
                    (top, misses) = (height, 0);
                    self.lab.note(format_args!("{host} has block {height}"));
                    let stored = height.saturating_sub(CONFIRMATIONS);
                    blocks.hashes.extend(self.hash(host, stored).map(|hash| (stored, hash)));
                }
                // A question to a silent node takes seconds, so one that keeps up is asked again.
                Some(height) if height == top && misses < 8 => misses += 1,
                Some(_) | None => (turn, misses) = (turn + 1, 0),
            }
            thread::sleep(BLOCK_POLL);
        }
        blocks
    }

    /// Follows the members' processes until the event `is_over`.
    pub(super) fn watch_runs(&self, is_over: &AtomicBool) -> Vec<Run> {
        let (mut runs, mut stopped) = (Vec::<Run>::new(), BTreeSet::new());
        while !is_over.load(SeqCst) {
            for host in &self.hosts {
                let (member, pid) = (self.name(*host), self.lab.member_pid(*host));
                let is_stopped = self.lab.is_stopped_by_hand(*host);
                let undoes_stop = stopped.remove(host) && is_stopped;
                stopped.extend(is_stopped.then_some(*host));
                if let Some(run) = runs.iter_mut().rfind(|run| run.member == member) {
                    run.was_stopped |= is_stopped && run.ended.is_none();
                    if Some(run.pid) == pid {
                        run.ended = None;
                        continue;
                    }
                    run.ended.get_or_insert_with(now_ms);
                }
                let (began, ended, was_stopped) = (now_ms(), None, false);
                runs.extend(pid.map(|pid| Run {
                    member,
                    pid,
                    began,
                    ended,
                    undoes_stop,
                    was_stopped,
                }));
            }
            thread::sleep(LOOK);
        }
        runs
    }

    /// Returns the service during `span`, which has ended. The cluster may have gone back to a `snapshot`.
    pub(super) fn service(
        &self,
        span: &Range<u64>,
        blocks: &Blocks,
        snapshot: Option<&Range<u64>>,
    ) -> Service {
        let writes = self.acknowledged();
        let times = writes.iter().map(|write| write.ended_ms).chain(blocks.times.iter().copied());
        let mut times = Vec::from_iter(times.filter(|time| span.contains(time)));
        times.extend([span.start, span.end]);
        times.sort_unstable();
        // A member that holds a later write has had its time for all of these.
        let mark = self.mark();
        let lost = until(ANSWER_MAX, || {
            self.lagging(mark).is_empty().then(|| self.count_lost(&writes, blocks, snapshot))?
        });
        Service { times, lost }
    }

    fn count_lost(
        &self,
        writes: &[Write],
        blocks: &Blocks,
        snapshot: Option<&Range<u64>>,
    ) -> Option<usize> {
        // A chain's mark is 0 if no node answers.
        let mark = Some(self.mark()).filter(|mark| *mark > 0)?;
        let mut lost = BTreeSet::new();
        for (height, hash) in &blocks.hashes {
            // The chain has fallen below this block, so no node can be asked for it.
            if *height > mark {
                lost.insert(*height);
                continue;
            }
            for found in self.lab.blocks(&self.hosts, *height).ok()? {
                lost.extend((found? != *hash).then_some(*height));
            }
        }
        for host in self.staying().iter().filter(|_| !self.is_chain) {
            let held = self.lab.keys(*host).ok()?;
            lost.extend(wrong_keys(writes, &held, snapshot));
        }
        self.lab.note(format_args!("lost: {lost:?}"));
        Some(lost.len())
    }
}

/// Lists the acknowledged `writes` that a member which holds `held` lacks. A restore of a `snapshot` gives
/// up the writes until its first own one, and must give up the first of them.
fn wrong_keys(writes: &[Write], held: &BTreeSet<u64>, snapshot: Option<&Range<u64>>) -> Vec<u64> {
    let is_held = |write: &&Write| held.contains(&write.key);
    let missing = writes.iter().filter(|write| !is_held(write));
    let Some(snapshot) = snapshot else { return missing.map(|write| write.key).collect() };
    let later = writes.iter().filter(|write| write.began_ms > snapshot.end);
    let restored = later.clone().filter(is_held).map(|write| write.ended_ms).min();
    let is_due = |write: &&Write| {
        write.ended_ms < snapshot.start || restored.is_some_and(|time| write.began_ms > time)
    };
    let kept = later.min_by_key(|write| write.began_ms).filter(is_held);
    missing.filter(is_due).chain(kept).map(|write| write.key).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restore_gives_up_exactly_the_writes_between_its_snapshot_and_its_first_write() {
        let write = |key: u64| Write {
            key,
            host: Host::WORKSTATION,
            member: "n1",
            began_ms: key * 10,
            ended_ms: key * 10 + 1,
            result: WriteResult::Acknowledged,
            counter: None,
        };
        let writes = [1, 2, 3, 4, 5].map(write);
        for (held, wrong) in
            [(&[1, 4, 5][..], &[][..]), (&[4, 5], &[1]), (&[1, 4], &[5]), (&[1, 2, 3, 4, 5], &[2])]
        {
            assert_eq!(
                wrong_keys(&writes, &held.iter().copied().collect(), Some(&(14..16))),
                wrong
            );
        }
    }
}
