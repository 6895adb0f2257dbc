//! Which start of this machine it is. Clocks are set right after a boot, or never: until coordinators
//! were heard in this very one, nobody here can tell how old a head is (*dead-stays-dead*).

use borsh::{BorshDeserialize, BorshSerialize};

use quorate_proto::file;

/// Where Linux draws an id for each boot.
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// A start of this machine.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Boot(String);

impl Boot {
    /// The one that goes on; `None` where the system does not tell, which closes a gate.
    #[must_use]
    pub fn current() -> Option<Self> {
        let id = file::read_text(BOOT_ID, file::LINE_BYTES_MAX).ok()?;
        let id = id.trim();
        (!id.is_empty()).then(|| Self(id.to_owned()))
    }
}
