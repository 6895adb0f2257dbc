//! A fake disk that loses and tears unsynced writes.
//!
//! A power loss keeps a random subset of the unsynced sectors, and invalidates old handles so that
//! redb's `Drop` cannot flush. Files have names, so the disk can hold a coordinator's files (as a
//! [`SimulatedDisk`]) or an agent's journal.
//!
//! Besides [`crash`](TornDisk::crash), [`fail_after`](TornDisk::fail_after) cuts the power at one
//! call, [`fail_syncs`](TornDisk::fail_syncs) fails every sync, and [`hold`](TornDisk::hold) limits
//! the volume; [`mend`](TornDisk::mend) ends the last two. [`fail_once`](TornDisk::fail_once) fails
//! one call; as on Linux, a failed sync loses part of its data.
//!
//! A [`Tape`] records every write and sync, to cut the power at each of them afterwards.

mod chance;
mod image;
mod tape;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

#[expect(
    clippy::disallowed_types,
    reason = "redb calls a backend through &self, from any thread"
)]
use std::sync::Mutex;

use quorate_store::disk::{SimulatedDisk, StoreFile};
use redb::{BackendError, Builder, Database, DatabaseError, StorageBackend};

pub use self::chance::Chance;
use self::image::{Image, UnsyncedWrite};
pub use self::tape::{Replay, Tape};

/// "Input/output error".
pub const EIO: i32 = 5;
/// "No space left on device".
pub const ENOSPC: i32 = 28;

#[derive(Debug, Clone, Default)]
struct File {
    image: Image,
    /// The page cache, which readers see.
    live: Vec<u8>,
}

#[derive(Debug, Default)]
struct State {
    files: BTreeMap<String, File>,
    /// Incremented at each crash; older handles fail.
    life: u64,
    /// Calls until the power fails; `None` for never.
    calls_left: Option<u64>,
    /// Writes and syncs until one answers this error, once.
    fails_once: Option<(u64, i32)>,
    /// Every sync fails with EIO.
    syncs_fail: bool,
    /// Bytes of all files together.
    volume_bytes: Option<usize>,
    tape: Option<Tape>,
    syncs: u64,
    lost: u64,
    refused: u64,
}

/// A disk under test. Clones are the same disk.
#[derive(Debug, Clone, Default)]
#[expect(clippy::disallowed_types, reason = "redb calls a backend through &self, from any thread")]
pub struct TornDisk(Arc<Mutex<State>>);

impl TornDisk {
    /// Returns the state stays usable if a test panicked while it held it.
    fn with<T>(&self, act: impl FnOnce(&mut State) -> T) -> T {
        act(&mut self.0.lock().unwrap_or_else(std::sync::PoisonError::into_inner))
    }

    /// Opens one file; empty if it was never written.
    #[must_use]
    pub fn open(&self, name: &str) -> TornFile {
        let life = self.with(|state| {
            state.files.entry(name.to_owned()).or_default();
            state.life
        });
        TornFile { disk: self.clone(), name: name.to_owned(), life }
    }

    /// Fails every call, including reads, after `calls` more.
    pub fn fail_after(&self, calls: u64) {
        self.with(|state| state.calls_left = Some(calls));
    }

    /// Fails every later sync with EIO.
    pub fn fail_syncs(&self) {
        self.with(|state| state.syncs_fail = true);
    }

    /// Fails one write or sync with `errno`, after `calls` more.
    pub fn fail_once(&self, calls: u64, errno: i32) {
        self.with(|state| state.fails_once = Some((calls, errno)));
    }

    /// Returns whether [`fail_after`](Self::fail_after) has cut the power.
    #[must_use]
    pub fn is_dead(&self) -> bool {
        self.with(|state| state.calls_left == Some(0))
    }

    /// Lets syncs succeed and files grow again.
    pub fn mend(&self) {
        self.with(|state| (state.syncs_fail, state.volume_bytes) = (false, None));
    }

    /// Returns whether the failure that [`fail_once`](Self::fail_once) ordered has happened.
    #[must_use]
    pub fn has_failed(&self) -> bool {
        self.with(|state| state.fails_once.is_none())
    }

    /// Limits the volume to `bytes`. Growing beyond that fails with ENOSPC.
    pub fn hold(&self, bytes: Option<usize>) {
        self.with(|state| state.volume_bytes = bytes);
    }

    /// Loses power: keeps each sector that was not synced with `keep_percent`.
    pub fn crash(&self, chance: &mut Chance, keep_percent: u64) {
        self.with(|state| {
            for file in state.files.values_mut() {
                state.lost += file.image.tear(chance, keep_percent);
                file.live.clone_from(&file.image.durable);
            }
            state.life += 1;
            state.calls_left = None;
            state.fails_once = None;
            state.syncs_fail = false;
        });
    }

    /// Simulates a process crash: written data survives, and old handles fail.
    pub fn lose_process(&self) {
        self.with(|state| {
            state.life += 1;
            state.calls_left = None;
        });
    }

    /// Returns how often a sync failed or a file could not grow.
    #[must_use]
    pub fn refusals(&self) -> u64 {
        self.with(|state| state.refused)
    }

    /// Returns the numbers of syncs and of lost sectors.
    #[must_use]
    pub fn counts(&self) -> (u64, u64) {
        self.with(|state| (state.syncs, state.lost))
    }

    /// Changes bits of one byte, in the cache and on the disk.
    pub fn flip(&self, name: &str, offset: usize, bits: u8) {
        self.with(|state| {
            let file = state.files.get_mut(name);
            let file = file.filter(|file| offset < file.live.len().min(file.image.durable.len()));
            if let Some(file) = file {
                file.live[offset] ^= bits;
                file.image.durable[offset] ^= bits;
            }
        });
    }

    /// Returns an independent copy of the disk.
    #[must_use]
    pub fn copy(&self) -> Self {
        let copy = Self::default();
        let files = self.with(|state| state.files.clone());
        copy.with(|state| state.files = files);
        copy
    }

    /// Returns the bytes of one file as a reader sees them.
    #[must_use]
    pub fn bytes(&self, name: &str) -> Vec<u8> {
        self.with(|state| state.files.get(name).map(|file| file.live.clone()).unwrap_or_default())
    }

    /// Records every write and sync from here on.
    pub fn record(&self) {
        self.with(|state| {
            let files = state.files.iter().map(|(name, file)| (name.clone(), file.image.clone()));
            state.tape = Some(Tape::new(files.collect()));
        });
    }

    /// Returns the number of writes and syncs recorded so far, to mark an acknowledgement.
    #[must_use]
    pub fn moment(&self) -> usize {
        self.with(|state| state.tape.as_ref().map_or(0, Tape::len))
    }

    /// Ends the recording.
    #[must_use]
    pub fn tape(&self) -> Tape {
        self.with(|state| state.tape.take()).unwrap_or_default()
    }
}

impl SimulatedDisk for TornDisk {
    fn database(&self, file: StoreFile, builder: &Builder) -> Result<Database, DatabaseError> {
        builder.create_with_backend(self.open(file.file_name()))
    }

    fn exists(&self, file: StoreFile) -> bool {
        self.with(|state| state.files.contains_key(file.file_name()))
    }
}

/// One open file. Dead after the next power loss.
#[derive(Debug)]
pub struct TornFile {
    disk: TornDisk,
    name: String,
    life: u64,
}

impl TornFile {
    fn call<T>(&self, act: impl FnOnce(&mut State) -> io::Result<T>) -> io::Result<T> {
        self.disk.with(|state| {
            let dead = || io::Error::from_raw_os_error(EIO);
            if state.life != self.life {
                return Err(dead());
            }
            if let Some(left) = &mut state.calls_left {
                *left = left.checked_sub(1).ok_or_else(dead)?;
            }
            act(state)
        })
    }

    fn read_file<T>(&self, act: impl FnOnce(&File) -> io::Result<T>) -> io::Result<T> {
        self.call(|state| act(state.files.get(&self.name).ok_or(io::ErrorKind::NotFound)?))
    }

    /// Records and applies a write, which may be the call that fails once.
    fn change(&self, pending: UnsyncedWrite) -> io::Result<()> {
        self.call(|state| {
            state.fail_if_due()?;
            state.grow(&self.name, &pending)?;
            if let Some(tape) = &mut state.tape {
                tape.write(&self.name, pending.clone());
            }
            let file = state.files.entry(self.name.clone()).or_default();
            pending.apply(&mut file.live);
            file.image.pending.push(pending);
            Ok(())
        })
    }
}

impl State {
    fn fail_if_due(&mut self) -> io::Result<()> {
        let Some((calls, errno)) = &mut self.fails_once else { return Ok(()) };
        if let Some(left) = calls.checked_sub(1) {
            *calls = left;
            return Ok(());
        }
        let failure = io::Error::from_raw_os_error(*errno);
        self.fails_once = None;
        Err(failure)
    }

    fn grow(&mut self, name: &str, pending: &UnsyncedWrite) -> io::Result<()> {
        let UnsyncedWrite::Length(wanted) = pending else { return Ok(()) };
        let others = self.files.iter().filter(|(other, _)| *other != name);
        let used: usize = others.map(|(_, file)| file.live.len()).sum();
        let has = self.files.get(name).map_or(0, |file| file.live.len());
        let is_full = self.volume_bytes.is_some_and(|volume| used + wanted > volume);
        if is_full && *wanted > has {
            self.refused += 1;
            return Err(io::Error::from_raw_os_error(ENOSPC));
        }
        Ok(())
    }

    /// Syncs a file. A failed sync loses part of the pending writes for good, although the cache
    /// still shows them and the next sync succeeds.
    fn sync(&mut self, name: &str) -> io::Result<()> {
        let failed = self.fail_if_due();
        let file = self.files.get_mut(name).ok_or(io::ErrorKind::NotFound)?;
        if failed.is_err() {
            let mut chance = Chance::new(self.syncs);
            self.lost += file.image.tear(&mut chance, 50);
            return failed;
        }
        file.image.sync();
        self.syncs += 1;
        if let Some(tape) = &mut self.tape {
            tape.sync(name);
        }
        Ok(())
    }
}

/// Offsets of a simulated file fit into memory.
fn place(offset: u64) -> io::Result<usize> {
    usize::try_from(offset).map_err(|_| io::ErrorKind::InvalidInput.into())
}

impl StorageBackend for TornFile {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.read_file(|file| Ok(file.live.len() as u64))?)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let start = place(offset)?;
        Ok(self.read_file(|file| {
            let bytes = start.checked_add(out.len()).and_then(|end| file.live.get(start..end));
            out.copy_from_slice(bytes.ok_or(io::ErrorKind::UnexpectedEof)?);
            Ok(())
        })?)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        Ok(self.change(UnsyncedWrite::Length(place(len)?))?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(self.call(|state| {
            if state.syncs_fail {
                state.refused += 1;
                return Err(io::Error::from_raw_os_error(EIO));
            }
            state.sync(&self.name)
        })?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        let start = place(offset)?;
        let end = start.checked_add(data.len());
        if end.is_none_or(|end| self.read_file(|file| Ok(end > file.live.len())).unwrap_or(false)) {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }
        Ok(self.change(UnsyncedWrite::Write(start, data.to_vec()))?)
    }
}
