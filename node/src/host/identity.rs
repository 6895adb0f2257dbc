//! `host.identity`: the key of this host's agent, and whether another host has replaced it.
//!
//! A host is its key (*one-writer*). The gate reads the key here, because it may run as a user who
//! cannot read the secret one. The file outlasts journals and logs, so a replacement is final.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_attest::charter::Charter;
use quorate_attest::history::History;
use quorate_attest::id::{KeyName, Origin};
use quorate_attest::key::VerifierKey;
use quorate_attest::mutant;
use quorate_attest::number::Epoch;
use quorate_platform::file;

use super::durable;

const FILE: &str = "host.identity";
const BYTES_MAX: u64 = 4_096;

/// What the charter in force says about a host's key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyStanding {
    /// It is listed.
    Listed,
    /// This host has a newer key, which its agent does not use yet.
    Rotated,
    /// It was revoked, or the log is from before it joined.
    Unlisted,
    /// Another host has taken this one's place.
    Replaced,
}

impl KeyStanding {
    /// Returns whether this is the host that the charter means.
    #[must_use]
    pub const fn is_current(self) -> bool {
        matches!(self, Self::Listed | Self::Rotated)
    }
}

/// The identity of one host. Clones share it.
#[derive(Debug, Clone)]
pub struct HostIdentity {
    path: PathBuf,
    key: VerifierKey,
    /// The pinned charter's origin and epoch, if it lists the key.
    listed_in: Option<(Origin, Epoch)>,
    is_replaced: Arc<AtomicBool>,
}

impl HostIdentity {
    pub(crate) const fn key(&self) -> &VerifierKey {
        &self.key
    }

    /// Returns the identity of the agent that starts with `key`. The record of another key, or a
    /// damaged one, says nothing about it.
    #[must_use]
    pub fn new(data_dir: &Path, key: VerifierKey, pinned: &Charter) -> Self {
        let path = data_dir.join(FILE);
        let is_replaced = load(&path).is_ok_and(|stored| stored == Some((key.clone(), true)));
        Self::of(path, (key, is_replaced), pinned)
    }

    /// Reads the identity that the agent `name` has recorded. Without a record, its key is the one
    /// in the pinned charter: an agent starts with no other.
    pub(crate) fn read(
        data_dir: &Path,
        name: &KeyName,
        pinned: &Charter,
    ) -> io::Result<Option<Self>> {
        let path = data_dir.join(FILE);
        let stored = load(&path)?.or_else(|| Some((pinned.agent(name)?.key.clone(), false)));
        Ok(stored.map(|stored| Self::of(path, stored, pinned)))
    }

    fn of(path: PathBuf, (key, is_replaced): (VerifierKey, bool), pinned: &Charter) -> Self {
        let line = pinned.agent(key.name()).filter(|line| line.key == key);
        let listed_in = line.map(|_| (pinned.origin.clone(), pinned.epoch));
        let is_replaced = is_replaced && !mutant::is("replacement-forgotten");
        Self { path, key, listed_in, is_replaced: Arc::new(is_replaced.into()) }
    }

    /// Returns the key's standing in the verified log, if there is one.
    #[must_use]
    pub fn standing(&self, history: Option<&History>) -> KeyStanding {
        if mutant::is("host-goes-by-name") {
            return KeyStanding::Listed;
        }
        if self.is_replaced.load(Ordering::SeqCst) {
            return KeyStanding::Replaced;
        }
        let Some(history) = history else { return KeyStanding::Listed };
        let charter = history.charter();
        let line = charter.agent(self.key.name());
        let was_listed = self
            .listed_in
            .as_ref()
            .is_some_and(|(origin, epoch)| *origin == charter.origin && *epoch < charter.epoch);
        if line.is_some_and(|line| line.key == self.key) {
            KeyStanding::Listed
        } else if line.is_some_and(|line| charter.is_host_key(line, &self.key)) {
            KeyStanding::Rotated
        } else if history.has_replaced(self.key.id()) || was_listed && line.is_some() {
            self.is_replaced.store(true, Ordering::SeqCst);
            KeyStanding::Replaced
        } else {
            KeyStanding::Unlisted
        }
    }

    /// Durably records the key, and a replacement that [`Self::standing`] has found.
    pub fn record(&self) -> io::Result<()> {
        let now = (self.key.clone(), self.is_replaced.load(Ordering::SeqCst));
        if load(&self.path).is_ok_and(|stored| stored.as_ref() == Some(&now)) {
            return Ok(());
        }
        durable::replace(&self.path, text(&now.0, now.1).as_bytes())
    }
}

fn text(key: &VerifierKey, is_replaced: bool) -> String {
    let replaced = if is_replaced { "yes" } else { "no" };
    format!("quorate-host-identity/v1\nkey {key}\nreplaced {replaced}\n")
}

fn parse(bytes: &[u8]) -> Option<(VerifierKey, bool)> {
    let found = std::str::from_utf8(bytes).ok()?;
    let key = found.lines().nth(1)?.strip_prefix("key ")?.parse().ok()?;
    let is_replaced = [false, true].into_iter().find(|it| text(&key, *it) == found)?;
    Some((key, is_replaced))
}

fn load(path: &Path) -> io::Result<Option<(VerifierKey, bool)>> {
    let damaged = || {
        let path = path.display();
        io::Error::other(format!("{path} is damaged; restart its agent, which writes it again"))
    };
    file::read_optional(path, BYTES_MAX)?.map(|it| parse(&it).ok_or_else(damaged)).transpose()
}
