//! A journal on a simulated disk, for tests.

use quorate_attest::id::JournalInstance;
use redb::StorageBackend;

use super::file::{File, JournalFault};
use super::{Journal, Owner};

impl Journal {
    /// Like [`Journal::create`].
    ///
    /// # Errors
    /// [`JournalFault`] if it cannot be written.
    pub fn create_on(
        disk: impl StorageBackend,
        owner: &Owner,
        instance: JournalInstance,
    ) -> Result<Self, JournalFault> {
        Self::begin(File::create_on(disk)?, owner, instance)
    }

    /// Like [`Journal::open`].
    ///
    /// # Errors
    /// As [`Journal::open`].
    pub fn open_on(disk: impl StorageBackend, owner: &Owner) -> Result<Self, JournalFault> {
        Self::load(File::open_on(disk)?, owner)
    }
}
