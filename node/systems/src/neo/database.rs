//! Reads the height and the network's magic from neo-go's database.

use std::io;
use std::path::{Path, PathBuf};

use quorate_attest::reading::{Reading, Role};
use quorate_member::bolt::{Bolt, damaged};

use super::leveldb::LevelDb;

/// The keys of the newest block's hash and index, and of the database's version.
const CURRENT_BLOCK: &[u8] = &[0xC0];
const VERSION: &[u8] = &[0xF0];
const HASH_BYTES: usize = 32;
const BUCKET: &str = "DB";
/// A running node may delete a table between the reading of the manifest and of that table.
const ATTEMPTS: usize = 3;

/// The place of a node's chain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Database {
    Level(PathBuf),
    Bolt(PathBuf),
}

impl Database {
    pub(super) fn path(&self) -> &Path {
        match self {
            Self::Level(path) | Self::Bolt(path) => path,
        }
    }

    /// Returns the same database with its path resolved from `base`.
    pub(super) fn below(&self, base: &Path) -> Self {
        match self {
            Self::Level(path) => Self::Level(base.join(path)),
            Self::Bolt(path) => Self::Bolt(base.join(path)),
        }
    }

    pub(super) fn exists(&self) -> io::Result<bool> {
        match self {
            Self::Level(folder) => folder.join("CURRENT").try_exists(),
            Self::Bolt(file) => file.try_exists(),
        }
    }

    /// Returns the history and the position with which the node would start. This call blocks.
    pub(super) fn read(&self) -> io::Result<Reading> {
        let mut reading = Reading::at(Some(0));
        reading.role = Some(Role::NotApplicable);
        let [block, version] = if self.exists()? {
            (1..ATTEMPTS).find_map(|_| self.values().ok()).map_or_else(|| self.values(), Ok)?
        } else {
            [None, None]
        };
        if block.is_none() && self.has_tables() {
            return Err(damaged("it has tables, but its manifest leads to no block"));
        }
        if let Some(block) = block {
            let index = block.get(HASH_BYTES..).and_then(<[u8]>::first_chunk);
            let index = index.ok_or_else(|| damaged("its newest block has no index"))?;
            reading.position = Some(u32::from_le_bytes(*index).into());
        }
        reading.history =
            version.as_deref().and_then(magic).and_then(|it| it.to_string().parse().ok());
        Ok(reading)
    }

    fn has_tables(&self) -> bool {
        let Self::Level(folder) = self else { return false };
        let mut files = std::fs::read_dir(folder).into_iter().flatten().flatten();
        files.any(|file| file.path().extension().is_some_and(|it| it == "ldb" || it == "sst"))
    }

    fn values(&self) -> io::Result<[Option<Vec<u8>>; 2]> {
        match self {
            Self::Level(folder) => {
                let level = LevelDb::open(folder)?;
                Ok([level.get(CURRENT_BLOCK)?, level.get(VERSION)?])
            }
            Self::Bolt(file) => Bolt::read(file, |bolt| {
                Ok([bolt.get(BUCKET, CURRENT_BLOCK)?, bolt.get(BUCKET, VERSION)?])
            }),
        }
    }
}

/// Takes the magic from the version: a text, a zero byte, two bytes of settings, and the magic.
fn magic(version: &[u8]) -> Option<u32> {
    let end = version.iter().position(|byte| *byte == 0)?;
    version.get(end + 3..)?.first_chunk().map(|magic| u32::from_le_bytes(*magic))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_without_a_manifest_that_lists_them_are_damage_and_no_empty_disk() {
        let folder = tempfile::tempdir().unwrap();
        let database = Database::Level(folder.path().to_owned());
        assert_eq!(database.read().unwrap().position, Some(0));
        for (name, text) in [
            ("000002.ldb", "blocks"),
            ("MANIFEST-000001", "garbage"),
            ("CURRENT", "MANIFEST-000001\n"),
        ] {
            std::fs::write(folder.path().join(name), text).unwrap();
            assert_eq!(database.read().unwrap_err().kind(), io::ErrorKind::InvalidData, "{name}");
        }
    }
}
