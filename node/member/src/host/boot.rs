//! The host's boot id. The clock may be wrong after a boot, so a head's age is unknown until the
//! coordinators have answered during this boot (*dead-stays-dead*).

use borsh::{BorshDeserialize, BorshSerialize};

use quorate_platform::file;

/// The file in which Linux keeps a random id for each boot.
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// A boot id of this host.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Boot(String);

impl Boot {
    /// Returns the current one; `None` if the system does not provide it, which closes a gate.
    #[must_use]
    pub fn current() -> Option<Self> {
        let id = file::read_text(BOOT_ID, file::LINE_BYTES_MAX).ok()?;
        let id = id.trim();
        (!id.is_empty()).then(|| Self(id.to_owned()))
    }

    /// Returns its id as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}
