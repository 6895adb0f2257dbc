//! The FAKE members and their FAKE service managers, with the true record of all that happens to them.
//!
//! A manager only queues a start. [`Gates`](super::gates::Gates) then runs the product's gate, and nothing else starts a
//! managed process. A person's start passes neither the manager nor the gate.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use quorate_member::probe::Reading;
use tokio::sync::{Mutex, MutexGuard};

use super::operating_system::{Command, Members, Status};
use super::stage::Stage;

/// The time that a manager takes to start or to stop its member.
const COMMAND_TAKES: Duration = Duration::from_millis(400);

/// A member's process.
#[derive(Debug, Clone, Copy, Default)]
pub struct Process {
    /// It tells this run from the others.
    pub number: u64,
    /// The time of its start.
    pub since: Duration,
    /// Whether a person has started it past its manager. It then finds no cluster.
    pub is_by_hand: bool,
    /// Whether it has stopped answering.
    pub hangs: bool,
    /// Whether it is a part of the cluster, and takes writes.
    pub serves: bool,
}

/// One member.
#[derive(Debug, Clone, Default)]
pub struct FakeMember {
    /// Its process.
    pub process: Option<Process>,
    /// Whether its manager has a start that waits for the gate.
    pub is_pending: bool,
    /// The number of writes on its disk.
    pub position: u64,
    runs: u64,
    /// Its agent's acts that are under way.
    acts: Vec<&'static str>,
}

impl FakeMember {
    /// Gives it a process, unless it has one.
    pub fn start(&mut self, process: Process) {
        self.runs += 1;
        self.process.get_or_insert(Process { number: self.runs, ..process });
    }

    /// Returns whether it takes writes.
    #[must_use]
    pub fn serves(&self) -> bool {
        self.process.is_some_and(|it| it.serves)
    }

    fn status(&self) -> Status {
        match self.process.filter(|it| !it.is_by_hand) {
            Some(process) => Status::Runs(process.number),
            None if self.is_pending => Status::Pending,
            None => Status::Stopped,
        }
    }
}

/// Something that an agent has done to its member.
#[derive(Debug, Clone, Copy)]
pub enum Deed {
    /// It has ended this process.
    Stopped(Process),
    /// It has begun the second act while the first was under way.
    Overlapped(&'static str, &'static str),
}

/// The state of all members.
#[derive(Debug, Default)]
pub struct Record {
    /// The members by name.
    pub members: BTreeMap<String, FakeMember>,
    /// The deeds that nobody has read yet.
    pub deeds: Vec<(String, Deed)>,
}

/// All members. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct FakeMembers(Arc<Mutex<Record>>);

/// An agent's act on its member, which lasts until this is dropped.
pub struct Act(FakeMembers, String, &'static str);

impl Drop for Act {
    fn drop(&mut self) {
        let Self(members, member, act) = self;
        members.with(member, |it| it.acts.retain(|other| other != act));
    }
}

impl FakeMembers {
    /// Locks their state.
    pub fn record(&self) -> MutexGuard<'_, Record> {
        self.0.try_lock().expect("a simulation has one thread, and awaits nothing under this lock")
    }

    /// Reads or changes one member.
    pub fn with<T>(&self, member: &str, work: impl FnOnce(&mut FakeMember) -> T) -> T {
        work(self.record().members.get_mut(member).expect("a member"))
    }

    /// Records the beginning of an agent's act.
    #[must_use]
    pub fn act(&self, member: &str, act: &'static str) -> Act {
        if let Some(first) = self.with(member, |it| it.acts.first().copied()) {
            self.record().deeds.push((member.to_owned(), Deed::Overlapped(first, act)));
        }
        self.with(member, |it| it.acts.push(act));
        Act(self.clone(), member.to_owned(), act)
    }

    /// Lets an agent end the process of its manager, or else one that was started `by_hand`.
    pub fn stop(&self, member: &str, by_hand: bool) -> bool {
        let ended = self.with(member, |it| {
            it.is_pending &= by_hand;
            it.process.take_if(|process| process.is_by_hand == by_hand)
        });
        self.record().deeds.extend(ended.map(|it| (member.to_owned(), Deed::Stopped(it))));
        ended.is_some()
    }
}

impl Members for Stage {
    fn manage(&self, host: &str, command: Command) -> BoxFuture<'static, Status> {
        let (members, host) = (self.members.clone(), host.to_owned());
        Box::pin(async move {
            let act = match command {
                Command::Start => {
                    members.with(&host, |it| it.is_pending = true);
                    Some(members.act(&host, "a start"))
                }
                Command::Stop => {
                    members.stop(&host, false);
                    Some(members.act(&host, "a stop"))
                }
                Command::Running => None,
            };
            if act.is_some() {
                tokio::time::sleep(COMMAND_TAKES).await;
            }
            members.with(&host, |it| it.status())
        })
    }

    fn reach(&self, _: &str, member: &str) -> Option<Reading> {
        match self.members.with(member, |it| it.process) {
            _ if self.lost.borrow().contains(member) => Some(Reading::Unreachable),
            Some(process) if process.hangs => None,
            Some(_) if !self.down.borrow().contains_key(member) => Some(Reading::Up),
            Some(_) | None => Some(Reading::Down),
        }
    }

    fn end_stray(&self, host: &str) -> bool {
        self.members.stop(host, true)
    }
}
