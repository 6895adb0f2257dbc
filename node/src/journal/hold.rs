//! The hold of the own member: durable before anything is stopped, and until nobody rests on it.

use super::file::{JournalFault, Row};
use super::table::{Table, encode};
use super::{Journal, state};
use crate::host::hold::Hold;

impl Journal {
    /// Writes the hold as it is now; none takes it away, which lets the member start.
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

    /// The hold, if there is one.
    #[must_use]
    pub fn held(&self) -> Option<&Hold> {
        self.state.hold.as_ref()
    }
}
