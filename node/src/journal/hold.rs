//! The member's hold, durable before the member is stopped and until nothing depends on it.

use super::file::{JournalFault, Row};
use super::table::{Table, encode};
use super::{Journal, state};
use crate::host::hold::Hold;

impl Journal {
    /// Writes the hold; `None` removes it, which lets the member start.
    ///
    /// # Errors
    /// [`JournalFault`] if the disk fails.
    pub fn hold(&mut self, hold: Option<&Hold>) -> Result<(), JournalFault> {
        if self.held() == hold {
            return Ok(());
        }
        self.write(vec![match hold {
            Some(hold) => Row::put(Table::Meta, state::HOLD, encode(hold)),
            None => Row::delete(Table::Meta, state::HOLD),
        }])
    }

    /// Returns the hold, if there is one.
    #[must_use]
    pub fn held(&self) -> Option<&Hold> {
        self.state.hold.as_ref()
    }
}
