//! Changes on trial: undone unless they are confirmed within the order's deadline.

use std::time::Duration;

use quorate_attest::agent_statement::Answer;
use quorate_member::host::program::Program;

use crate::action::{Execution, Order};
use crate::remediations::undo_timer::{Undo, UndoFile};

/// The time limit of an undo after a crash.
const UNDO: Duration = Duration::from_secs(30);

pub(super) struct Trial {
    pub(super) change: Program,
    pub(super) undo: Program,
    pub(super) file: UndoFile,
}

impl Trial {
    /// Makes the change, and keeps it if `confirm` succeeds.
    pub(super) async fn run(
        &self,
        order: &Order,
        confirm: impl Future<Output = Result<(), String>>,
    ) -> Execution {
        let undo = Undo::new(&order.proposal, Some(order.deadline), self.undo.stored(), None);
        let execution = self.file.apply(&undo, &self.change, order, confirm).await;
        if execution.answer != Answer::Applied {
            return execution;
        }
        self.file.disarm().map_or_else(Execution::failed, |()| execution)
    }
}

/// Checks that no trial's undo is waiting or failing.
pub(super) fn is_over(file: &UndoFile) -> Result<(), String> {
    match file.read()? {
        None => Ok(()),
        Some(_) => Err(format!(
            "a change is not undone yet, and its timer keeps trying; to give that up, delete {}",
            file.path().display()
        )),
    }
}

/// Undoes a trial that a crash interrupted.
pub(super) async fn end(file: &UndoFile) {
    if let Ok(Some(undo)) = file.read()
        && let Err(why) = file.undo_now(&undo, UNDO).await
    {
        tracing::warn!(file = %file.path().display(), why, "cannot undo an interrupted change");
    }
}
