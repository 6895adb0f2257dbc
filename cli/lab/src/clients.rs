//! The clients: they write, overwrite and delete on every member, and keep the record by which a run is judged.
//!
//! Each runs on its member's host, so a partition hides no member that still takes writes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::SeqCst};
use std::thread::{self, Scope};
use std::time::{Duration, Instant};

use quorate_member::profile::HostPort;
use quorate_ops::clock::now_ms;
use quorate_systems::system_file::{Script, Values};
use tokio::sync::Mutex;

use super::changes::{self, Change};
use super::subject::Step;
use super::{CLUSTER, Host, MEMBERS, Mode, Output, Result, Site, failed};

const WRITE_LIMIT: Duration = Duration::from_secs(5);
const READ_LIMIT: Duration = Duration::from_secs(15);
const EVENT_LIMIT: Duration = Duration::from_secs(180);
/// The time between the starts of two writes to one host.
const INTERVAL: Duration = Duration::from_secs(1);
/// The longest time by which a twin's client puts off a write, and the pause in the cluster's
/// acknowledgements that ends this.
const YIELD_MAX: Duration = Duration::from_secs(5);
const TAKE_OVER_MS: u64 = 1_400;
/// The longest pause within one round of writes, in milliseconds. No recovery is that quick.
const ROUND_GAP_MS: u64 = 2_000;
const POLL: Duration = Duration::from_millis(100);

/// The result of a write, as its client saw it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WriteResult {
    Acknowledged,
    /// The command failed. The key may still have been stored.
    Refused,
    /// The time limit or a power cut ended the command.
    Unknown,
}

/// One attempt to write, overwrite or delete a key.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Write {
    /// The number of the attempt, which is also the key if it writes a new one.
    pub key: u64,
    pub host: Host,
    pub member: &'static str,
    /// Unix times.
    pub began_ms: u64,
    pub ended_ms: u64,
    pub result: WriteResult,
    /// The system's own number for it, such as etcd's revision, if the command printed `counter N`.
    pub counter: Option<u64>,
}

#[derive(Debug, Default)]
pub(super) struct Clients {
    is_running: AtomicBool,
    /// The clients that have looked at `is_running`, and may be writing.
    busy: AtomicUsize,
    /// The hosts whose disks are being prepared. A server that runs there is no member.
    pub(super) unready: Mutex<BTreeSet<Host>>,
    keys: AtomicU64,
    /// The overwrites and deletes by their numbers, with those that are under way.
    changes: Mutex<BTreeMap<u64, Change>>,
    record: Mutex<Vec<Write>>,
}

impl Site {
    /// Runs a command of `[test]` on a member's host. One that the system lacks succeeds.
    pub(super) fn step(&self, host: Host, step: Step, key: u64, limit: Duration) -> Output {
        let Some(script) = self.subject.script(step) else {
            return Output { code: Some(0), ..Output::unfinished("") };
        };
        let values = self.values(host).with_key(key);
        self.execute(host, &script.text(), &script.environment(&values), limit)
    }

    /// Runs the command `key` of a `[[test.event]]`, which must succeed.
    pub(crate) fn play(&self, host: Host, key: &str, script: &Script) -> Result<()> {
        let variables = script.environment(&self.values(host));
        let output = self.execute(host, &script.text(), &variables, EVENT_LIMIT);
        let name = format!("[[test.event]] {key}");
        self.note(format_args!("{host}: {name} {}", output.in_full()));
        output.require(format_args!("play the event on {host}"), &name).map(drop)
    }

    /// Returns whether the member on `host` takes a write, and passes `[test] leader`.
    pub(crate) fn leads(&self, host: Host) -> bool {
        self.step(host, Step::Leader, 0, READ_LIMIT).is_success()
            && self.write(host).result == WriteResult::Acknowledged
    }

    pub(super) fn client_address(&self, host: Host) -> HostPort {
        HostPort { host: self.address(host).to_string(), port: self.subject.port() }
    }

    /// Returns the values of the placeholders on a member's host.
    pub(super) fn values(&self, host: Host) -> Values {
        self.values_of(host, self.member(host).unwrap_or_default())
    }

    /// Returns the values that `member` would have on `host`.
    pub(super) fn values_of(&self, host: Host, member: &str) -> Values {
        let address = |host| self.client_address(host);
        let all =
            MEMBERS.iter().filter_map(|it| Some(((*it).to_owned(), address(self.host_of(it)?))));
        let values = Values::new(CLUSTER, member);
        values.at(&address(host)).with_data(&self.subject.data(member)).among(all)
    }

    /// Writes a new key to the member on `host`, and records the attempt.
    pub(crate) fn write(&self, host: Host) -> Write {
        self.attempt(host, None).0
    }

    pub(super) fn new_key(&self) -> u64 {
        self.clients.keys.fetch_add(1, SeqCst) + 1
    }

    pub(super) fn attempt(&self, host: Host, change: Option<Change>) -> (Write, Output) {
        let key = self.new_key();
        self.clients.changes.blocking_lock().extend(change.map(|it| (key, it)));
        let (step, row) = match change {
            None => (Step::Write, key),
            Some(Change::Overwrite { row }) => (Step::Overwrite, row),
            Some(Change::Delete { row, .. }) => (Step::Delete, row),
        };
        let began_ms = now_ms();
        let output = self.step(host, step, row, WRITE_LIMIT);
        let ended_ms = now_ms();
        let result = match output.code {
            Some(0) => WriteResult::Acknowledged,
            Some(_) => WriteResult::Refused,
            None => WriteResult::Unknown,
        };
        let member = self.member(host).unwrap_or_default();
        let counter =
            output.stdout.lines().find_map(|it| it.strip_prefix("counter ")?.parse().ok());
        let write = Write { key, host, member, began_ms, ended_ms, result, counter };
        self.clients.record.blocking_lock().push(write);
        self.logs.write(&write, format_args!("{step:?} {row}"), &output);
        (write, output)
    }

    /// Returns all attempts that have ended, in that order.
    pub(crate) fn writes(&self) -> Vec<Write> {
        self.clients.record.blocking_lock().clone()
    }

    /// Returns the numbers of the writes that the member on `host` holds itself.
    pub(crate) fn keys(&self, host: Host) -> Result<BTreeSet<u64>> {
        let what = format!("read {host}");
        let rows = self.step(host, Step::Read, 0, READ_LIMIT).require(&what, "[test] read")?;
        let attempted = self.clients.changes.blocking_lock();
        changes::held(&rows, &attempted).map_err(|line| {
            failed(&what, format!("[test] read printed {line:?}; it must print one key a line"))
        })
    }

    /// Lets the clients write to every member's host that is on, former hosts included.
    pub(crate) fn resume_clients(&self) {
        self.clients.is_running.store(true, SeqCst);
    }

    /// Stops the clients, and waits for the writes that are under way.
    pub(crate) fn pause_clients(&self) {
        self.clients.is_running.store(false, SeqCst);
        while self.clients.busy.load(SeqCst) > 0 {
            thread::sleep(POLL / 10);
        }
    }

    /// Runs a client for each member's host, present or future, until the lab closes.
    pub(super) fn serve_clients<'scope>(&'scope self, scope: &'scope Scope<'scope, '_>) {
        let mut served = 0;
        while !self.is_closed() {
            for host in self.hosts().into_iter().skip(served) {
                served += 1;
                if self.member(host).is_some() {
                    scope.spawn(move || self.client(host));
                }
            }
            thread::sleep(POLL);
        }
    }

    /// Makes the next write of a round: two new keys, an overwrite of the second, a delete of the first.
    /// `round` has its writes so far. A failure or a pause ends it, because its rows may then be lost.
    fn continue_round(&self, host: Host, round: &mut Vec<Write>) {
        let has = |step| self.subject.script(step).is_some();
        if round.last().is_some_and(|it| now_ms() > it.ended_ms + ROUND_GAP_MS) {
            round.clear();
        }
        let change = match round.as_slice() {
            [_, second] if has(Step::Overwrite) => Some(Change::Overwrite { row: second.key }),
            [first, .., last] if has(Step::Delete) => {
                Some(Change::Delete { row: first.key, witness: last.key })
            }
            _ => None,
        };
        let (write, _) = self.attempt(host, change);
        round.push(write);
        let length = 2 + usize::from(has(Step::Overwrite)) + usize::from(has(Step::Delete));
        if write.result != WriteResult::Acknowledged || round.len() == length {
            round.clear();
        }
    }

    /// Returns whether the client on `host` makes the write that is `due` at that time. Twins share one
    /// machine, so their other clients slow down while one member takes writes.
    fn is_turn(&self, host: Host, due: Instant) -> bool {
        let Some(late) = Instant::now().checked_duration_since(due) else { return false };
        let record = self.clients.record.blocking_lock();
        let last = record.iter().rfind(|it| it.result == WriteResult::Acknowledged);
        self.mode == Mode::Histories
            || late >= YIELD_MAX
            || last.is_none_or(|it| it.host == host || now_ms() > it.ended_ms + TAKE_OVER_MS)
    }

    fn client(&self, host: Host) {
        let (mut due, mut round) = (Instant::now(), Vec::new());
        let is_ready = || self.is_on(host) && !self.clients.unready.blocking_lock().contains(&host);
        while !self.is_closed() {
            self.clients.busy.fetch_add(1, SeqCst);
            if self.clients.is_running.load(SeqCst) && self.is_turn(host, due) && is_ready() {
                due = Instant::now() + INTERVAL;
                self.continue_round(host, &mut round);
            }
            self.clients.busy.fetch_sub(1, SeqCst);
            thread::sleep(POLL);
        }
    }
}
