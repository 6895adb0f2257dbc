//! `peer.statements`: an agent's durable record of the last statement it gave and of the
//! declarations for which it has stopped giving them.
//!
//! Every change happens under a file lock. So a statement is either recorded before a suspension,
//! which then waits for it to expire, or it is refused.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::declaration::Declaration;
use quorate_attest::history::History;
use quorate_attest::id::ProposalId;
use quorate_attest::log_time::LogTime;
use quorate_attest::mutant;
use quorate_attest::number::Epoch;
use quorate_attest::offline_start::STATEMENT_LIFETIME;
use quorate_attest::proposal::Proposal;
use quorate_member::host::Boot;
use quorate_platform::blocking;
use quorate_platform::state_file::{AssumeSafe, Body, Format, Found, Header};

use super::Uptime;

const FILE: Format<Record, AssumeSafe> = Format::new(
    "peer.statements",
    Header::Checked("quorate-peer-statements", 1..=1),
    Body::BORSH,
    "this agent gives no peer statements; delete the file when no declaration is open",
)
.up_to(4 << 20);
/// The lifetime assumed for statements whose record is damaged: their charter's skew is unknown.
const UNKNOWN_LIFETIME_MS: u64 = 60_000;

#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
struct Record {
    given: Option<LastStatement>,
    suspended: Vec<Suspension>,
    /// The log size at which a suspension last ended. A shorter log may lack its tombstones.
    log_size: u64,
    /// Whether an earlier record was damaged, so that its suspensions are unknown.
    was_damaged: bool,
}

/// The statement that expires last.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
struct LastStatement {
    boot: Option<Boot>,
    /// The uptime at which it was signed.
    signed_ms: u64,
    lifetime_ms: u64,
}

/// An opened declaration that this agent has preflighted.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
struct Suspension {
    proposal: ProposalId,
    epoch: Epoch,
    expires: LogTime,
}

impl Suspension {
    /// Tells whether a certified leaf has ended the proposal. No clock of this host does.
    fn has_ended(&self, history: &History) -> bool {
        history.ended(&self.proposal).is_some()
            || history.time() > self.expires
            || history.epoch() > self.epoch
    }
}

impl LastStatement {
    /// Returns the milliseconds until it expires: all of its lifetime if it is of another boot.
    fn remaining_ms(&self, now_ms: u64) -> u64 {
        if self.boot != Boot::current() {
            return self.lifetime_ms;
        }
        self.lifetime_ms.saturating_sub(now_ms.saturating_sub(self.signed_ms))
    }
}

/// The record of statements in one agent's data directory. It holds no state in memory.
#[derive(Debug, Clone)]
pub struct Statements {
    path: PathBuf,
    uptime: Uptime,
}

impl Statements {
    /// Opens the record of the agent whose data directory is `data_dir`.
    #[must_use]
    pub fn new(data_dir: &Path) -> Self {
        Self { path: FILE.inside(data_dir).path().to_owned(), uptime: Uptime::system() }
    }

    /// Replaces the clock, for simulations.
    #[must_use]
    pub fn with_uptime(self, uptime: Uptime) -> Self {
        Self { uptime, ..self }
    }

    /// Durably stops giving statements until a certified leaf ends `proposal`, then waits until
    /// those already given have expired: at most 10 s + skew, and not at all if none was given lately.
    ///
    /// Call it before preflighting an opened proposal, never for a dry run. It does nothing unless
    /// the proposal is a declaration. It can be repeated and cancelled.
    ///
    /// # Errors
    /// The record cannot be read or written. The proposal must not be preflighted then.
    pub(crate) async fn suspend_and_wait(&self, proposal: &Proposal) -> io::Result<()> {
        let (statements, proposal) = (self.clone(), proposal.clone());
        let suspended = blocking::run(move || statements.suspend(&proposal)).await;
        let remaining = suspended.map_err(io::Error::other)??;
        if !remaining.is_zero() {
            tracing::info!(?remaining, "waiting until the peer statements given here have expired");
            tokio::time::sleep(remaining).await;
        }
        Ok(())
    }

    /// Does the first half of [`Self::suspend_and_wait`], and returns how long to wait.
    pub fn suspend(&self, proposal: &Proposal) -> io::Result<Duration> {
        if !Declaration::declares(proposal) {
            return Ok(Duration::ZERO);
        }
        let suspension = Suspension {
            proposal: proposal.id(),
            epoch: proposal.epoch,
            expires: proposal.expires,
        };
        let _lock = self.lock()?;
        let mut record = self.read()?;
        if !record.suspended.contains(&suspension) && !mutant::is("preflight-keeps-giving") {
            record.suspended.push(suspension);
        }
        // Also if it is unchanged: its writer may have been killed before its last fsync.
        self.write(&record)?;
        if mutant::is("preflight-does-not-wait") {
            return Ok(Duration::ZERO);
        }
        self.remaining_of(&record)
    }

    /// Returns the time until every statement given so far has expired.
    pub fn remaining(&self) -> io::Result<Duration> {
        let _lock = self.lock()?;
        self.remaining_of(&self.read()?)
    }

    /// Counts the lifetime of a statement that may be unexpired anew. Call it when the agent starts.
    pub fn restart(&self) -> io::Result<()> {
        let _lock = self.lock()?;
        let mut record = self.read()?;
        let Some(given) = &mut record.given else { return Ok(()) };
        let now_ms = self.now_ms()?;
        if given.remaining_ms(now_ms) == 0 {
            record.given = None;
        } else {
            (given.boot, given.signed_ms) = (Boot::current(), now_ms);
        }
        self.write(&record)
    }

    /// Takes the lock for giving one statement. Read the log only after this returns.
    pub(super) fn begin(&self) -> io::Result<LockedRecord<'_>> {
        Ok(LockedRecord { _lock: self.lock()?, statements: self })
    }

    fn remaining_of(&self, record: &Record) -> io::Result<Duration> {
        let Some(given) = &record.given else { return Ok(Duration::ZERO) };
        Ok(Duration::from_millis(given.remaining_ms(self.now_ms()?)))
    }

    fn now_ms(&self) -> io::Result<u64> {
        Ok(u64::try_from(self.uptime.now()?.as_millis()).unwrap_or(u64::MAX))
    }

    fn lock(&self) -> io::Result<File> {
        let mut options = OpenOptions::new();
        options.create(true).truncate(false).write(true).mode(0o600);
        let file = options.open(self.path.with_extension("lock"));
        file.and_then(|file| file.lock().map(|()| file)).map_err(|why| {
            let path = self.path.display();
            let message = format!("cannot lock {path}: {why}; check the disk and its permissions");
            io::Error::new(why.kind(), message)
        })
    }

    fn read(&self) -> io::Result<Record> {
        match FILE.at(&self.path).read()? {
            Found::Missing => Ok(Record::default()),
            Found::Intact(record) => Ok(record),
            Found::Damaged => self.replace_damaged(),
        }
    }

    fn replace_damaged(&self) -> io::Result<Record> {
        // Written back at once, so that the unknown statements' lifetime runs from now.
        let (boot, signed_ms) = (Boot::current(), self.now_ms()?);
        let given = Some(LastStatement { boot, signed_ms, lifetime_ms: UNKNOWN_LIFETIME_MS });
        let record = Record { given, was_damaged: true, ..Record::default() };
        self.write(&record).map(|()| record)
    }

    fn write(&self, record: &Record) -> io::Result<()> {
        FILE.at(&self.path).write(record)
    }
}

/// The locked record, while one request is answered.
pub(super) struct LockedRecord<'a> {
    statements: &'a Statements,
    _lock: File,
}

impl LockedRecord<'_> {
    /// Durably records that a statement is given now, or returns why none may be given.
    pub(super) fn record(self, history: &History) -> Result<(), String> {
        let statements = self.statements;
        let mut record = statements.read().map_err(|why| why.to_string())?;
        if record.was_damaged {
            let path = statements.path.display();
            return Err(format!("{path} was damaged; delete it when no declaration is open"));
        }
        if let Some(open) = record.suspended.iter().find(|open| !open.has_ended(history)) {
            let proposal = open.proposal;
            return Err(format!(
                "it has preflighted the declaration {proposal}, which has not ended"
            ));
        }
        if history.size().get() < record.log_size {
            return Err("it has not caught up with the log that it knew before".to_owned());
        }
        if !std::mem::take(&mut record.suspended).is_empty() {
            record.log_size = history.size().get();
        }
        let signed_ms = statements.now_ms().map_err(|why| why.to_string())?;
        let earlier = record.given.as_ref().map_or(0, |given| given.remaining_ms(signed_ms));
        let lifetime = STATEMENT_LIFETIME.saturating_add(history.charter().skew);
        let lifetime_ms = lifetime.get().max(earlier);
        record.given = Some(LastStatement { boot: Boot::current(), signed_ms, lifetime_ms });
        statements.write(&record).map_err(|why| why.to_string())
    }
}

#[cfg(test)]
mod tests {
    use quorate_world::state_file::assert_frozen;

    use super::*;

    #[test]
    fn the_frozen_file_opens() {
        let record = assert_frozen(
            &FILE,
            include_bytes!("../../../tests/fixtures/state-files/peer-statements-v1"),
        );
        assert_eq!((record.given.unwrap().lifetime_ms, record.log_size), (12_000, 7));
    }
}
