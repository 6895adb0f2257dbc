//! The adapter's use of `has_data`, which is compared with the member while that participates.

use std::time::Duration;

use quorate_attest::mutant;
use quorate_attest::reading::Reading;
use quorate_member::host::confirmations::{Check, Standing};
use tokio_util::sync::CancellationToken;

use super::adapter::FileAdapter;
use super::installation::ASK;

/// The pause before a "no" is asked again. A running member may be rewriting the file in question.
const SECOND_LOOK: Duration = Duration::from_secs(3);

impl FileAdapter {
    /// Returns whether the data directory holds a member's data. A "no" that does not count is an error,
    /// and so is data of which a part is gone.
    pub(super) async fn has_data(&self) -> Result<bool, String> {
        let has_data = self.here.has_data(&self.values()).await?;
        if has_data {
            Box::pin(self.here.check_complete(&self.values())).await?;
        }
        if has_data || mutant::is("contradicted-has-data-counts") {
            return Ok(has_data);
        }
        // No command can be confirmed before the member's first start, which operators vote on.
        // An empty directory is recognised without the command.
        let needs_confirmation = self.here.file.has_data.is_some()
            && self.agent.has_held_data()
            && !self.here.is_empty()?;
        match self.agent.confirmations().counts(Check::HasData, &self.here.member) {
            Err(why) if why.is_contradicted || needs_confirmation => Err(why.to_string()),
            Ok(()) | Err(_) => Ok(false),
        }
    }

    /// Begins a test of `has_data` if one is due, and `running` shows that the answer must be "yes".
    pub(super) fn test_has_data(&self, running: &Reading) {
        if !holds_data(running)
            || !self.agent.confirmations().begin_test(Check::HasData, &self.here.member)
        {
            return;
        }
        let this = self.clone();
        drop(quorate_platform::task::spawn(async move {
            this.ask_for_other_data().await;
            this.note_filled();
            if let Some(standing) = Box::pin(this.compare_has_data()).await {
                this.agent.confirmations().record(Check::HasData, &this.here.member, standing);
            }
        }));
    }

    /// Remembers which further directories hold data, while the member participates.
    pub(super) fn note_filled(&self) {
        let others = self.disk.other_data.borrow().clone();
        if !others.is_empty()
            && self.agent.data_dir().is_ok()
            && let Err(why) = self.here.note_filled(others)
        {
            tracing::warn!(why, "the loss of a further data directory may go unnoticed");
        }
    }

    async fn compare_has_data(&self) -> Option<Standing> {
        for pause in [Duration::ZERO, SECOND_LOOK] {
            tokio::time::sleep(pause).await;
            if self.here.has_data(&self.values()).await.ok()? {
                return Some(Standing::Confirmed);
            }
        }
        // The member may have been stopped and wiped in the meantime.
        let stop = CancellationToken::new();
        let (after, _) = self.read(&self.here.file.read.running, None, ASK, &stop).await.ok()?;
        holds_data(&after).then_some(Standing::Contradicted)
    }
}

fn holds_data(running: &Reading) -> bool {
    running.participating == Some(true) && running.position > Some(0)
}
