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
use quorate_platform::state_file::{Body, Format, Header, Refuse};

/// The key, and whether its host was replaced.
type Record = (VerifierKey, bool);

const FILE: Format<Record, Refuse> = Format::new(
    "host.identity",
    Header::Checked("quorate-host-identity", 2..=2),
    Body::Text(text, parse),
    "restart its agent, which writes it again",
);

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
    data_dir: PathBuf,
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
        let stored = FILE.inside(data_dir).read();
        let is_replaced = stored.is_ok_and(|stored| stored == Some((key.clone(), true)));
        Self::of(data_dir, (key, is_replaced), pinned)
    }

    /// Reads the identity that the agent `name` has recorded. Without a record, its key is the one
    /// in the pinned charter: an agent starts with no other.
    pub(crate) fn read(
        data_dir: &Path,
        name: &KeyName,
        pinned: &Charter,
    ) -> io::Result<Option<Self>> {
        let stored = FILE.inside(data_dir).read()?;
        let stored = stored.or_else(|| Some((pinned.agent(name)?.key.clone(), false)));
        Ok(stored.map(|stored| Self::of(data_dir, stored, pinned)))
    }

    fn of(data_dir: &Path, (key, is_replaced): Record, pinned: &Charter) -> Self {
        let line = pinned.agent(key.name()).filter(|line| line.key == key);
        let listed_in = line.map(|_| (pinned.origin.clone(), pinned.epoch));
        let is_replaced = is_replaced && !mutant::is("replacement-forgotten");
        Self {
            data_dir: data_dir.to_owned(),
            key,
            listed_in,
            is_replaced: Arc::new(is_replaced.into()),
        }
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
        FILE.inside(&self.data_dir).write_if_changed(&now)
    }
}

fn text((key, is_replaced): &Record) -> String {
    format!("key {key}\nreplaced {}\n", if *is_replaced { "yes" } else { "no" })
}

fn parse(found: &str) -> Option<Record> {
    let key: VerifierKey = found.lines().next()?.strip_prefix("key ")?.parse().ok()?;
    [(key.clone(), false), (key, true)].into_iter().find(|record| text(record) == found)
}

#[cfg(test)]
mod tests {
    use quorate_world::state_file::{assert_frozen, assert_upgrades};

    use super::*;

    #[test]
    fn the_frozen_files_open() {
        let frozen = include_bytes!("../../tests/fixtures/state-files/host-identity-v2");
        assert_frozen(&FILE, frozen);
        assert_upgrades(
            &FILE,
            include_bytes!("../../../tests/fixtures/released-4/agent-n1/data/host.identity"),
            frozen,
        );
    }
}
