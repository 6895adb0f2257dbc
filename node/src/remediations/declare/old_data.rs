//! The survivor's data from before a declaration: how it is kept, and how it comes back.
//!
//! It is never deleted. After a rollback the member stays stopped: with that data it is one member of a cluster
//! without a quorum, and operators decide whether it starts.

use std::time::Duration;

use futures::future::BoxFuture;
use quorate_attest::agent_statement::Effect;
use quorate_attest::id::ProposalId;
use quorate_member::copies::Copies;
use quorate_member::host::pending::Pending;
use quorate_member::primitive::{Measure, Witness};
use quorate_member::service::MANAGERS;

use super::survivor::Survivor;
use crate::action::{Execution, MeasuredEffect, Order, Prepared};
use crate::remediations::data::{Directory, Swap};

const NO_COPY: &str = "no copy of its data was taken, as when it goes on without a restart";

/// The way in which the old data is kept.
#[derive(Debug)]
pub(crate) enum OldData<'a> {
    /// In a forensic copy. The member goes on with its own data.
    Copied(&'a Copies),
    /// In the work folder that the witness names. A backup, which is staged there, takes its place.
    Replaced(Directory),
}

pub(super) fn swap_of(directory: &Directory, witness: &Witness) -> Result<Swap, String> {
    directory.swap_of(witness).ok_or_else(|| "this agent restored nothing".to_owned())
}

impl OldData<'_> {
    pub(super) const fn is_replaced(&self) -> bool {
        matches!(self, Self::Replaced(_))
    }

    /// Copies `all` the stopped member's directories, unless they are replaced. Says where the old data is kept.
    pub(super) async fn keep(
        &self,
        all: Option<&Copies>,
        witness: &Witness,
        order: &Order,
    ) -> Result<String, String> {
        match self {
            Self::Copied(main) => {
                let kept = all.unwrap_or(main).keep(&order.proposal, order.copy).await;
                kept.map(|digest| format!("forensic copy {digest}")).map_err(|why| why.to_string())
            }
            Self::Replaced(directory) => Ok(format!(
                "the old data is in {}",
                swap_of(directory, witness)?.old_data().display()
            )),
        }
    }

    /// Puts the staged backup in place, if there is one. Nothing is awaited, so it cannot be left half done.
    pub(super) fn replace(&self, witness: &Witness) -> Result<(), String> {
        let Self::Replaced(directory) = self else { return Ok(()) };
        let swap = swap_of(directory, witness)?;
        swap.install().and_then(|()| swap.commit()).map_err(|error| error.to_string())
    }

    /// Returns whether a backup should be in place, and is not.
    pub(super) fn lacks_backup(&self, witness: &Witness) -> bool {
        matches!(self, Self::Replaced(it) if !it.swap_of(witness).is_some_and(|it| it.is_installed()))
    }

    /// Deletes a staged backup that has not taken the old data's place.
    pub(super) fn discard(&self, witness: &Witness) {
        if let Self::Replaced(directory) = self {
            directory.swap_of(witness).iter().for_each(Swap::discard);
        }
    }

    /// Puts the old data back, and keeps what it replaces. The member must not run.
    async fn put_back(
        &self,
        witness: &Witness,
        proposal: &ProposalId,
        within: Duration,
    ) -> Result<String, String> {
        match self {
            Self::Copied(copies) if !copies.has(proposal) => Err(format!("stopped; {NO_COPY}")),
            Self::Copied(copies) => {
                let digest =
                    copies.put_back(proposal, within).await.map_err(|why| why.to_string())?;
                Ok(format!("copy {digest} is back"))
            }
            Self::Replaced(directory) => {
                let swap = swap_of(directory, witness)?;
                let failed =
                    |error| format!("cannot put {} back: {error}", swap.old_data().display());
                swap.undo().map(|()| "the old data is back".to_owned()).map_err(failed)
            }
        }
    }

    async fn judge_return(&self, witness: &Witness, proposal: &ProposalId) -> (Effect, String) {
        let (is_back, what) = match self {
            Self::Copied(copies) if !copies.has(proposal) => {
                return (Effect::Ineffective, format!("stopped; {NO_COPY}"));
            }
            Self::Copied(copies) => (copies.is_back(proposal).await, "the copy"),
            Self::Replaced(_) => (Ok(self.lacks_backup(witness)), "the old data"),
        };
        match is_back {
            Ok(true) => (Effect::Effective, format!("stopped; {what} is back")),
            Ok(false) => (Effect::Ineffective, format!("{what} is not back")),
            Err(failure) => (Effect::Inconclusive, failure.to_string()),
        }
    }
}

impl Survivor<'_> {
    /// Undoes the preparation of the data under `proposal`, after which no permitted start has followed.
    pub(super) async fn take_back(
        &self,
        witness: &Witness,
        proposal: &ProposalId,
        within: Duration,
    ) -> Result<(), String> {
        if let Some(service) = self.service {
            service.kill().await?;
        }
        let restored = self.old.put_back(witness, proposal, within).await;
        restored
            .map_err(|why| format!("the data from before the start alone is not back: {why}"))?;
        self.settings.note_in.as_deref().map_or(Ok(()), Pending::remove)
    }

    /// Durably notes the copy from before a change of the data, if the system's gate must know of that change.
    pub(super) fn note_unfinished(&self, copy: ProposalId) -> Result<(), String> {
        self.settings.note_in.as_deref().map_or(Ok(()), |state| Pending::Alone(copy).write(state))
    }

    /// Undoes a preparation that is noted as unfinished.
    pub(super) async fn take_back_unfinished(
        &self,
        witness: &Witness,
        within: Duration,
    ) -> Result<(), String> {
        let noted = self.settings.note_in.as_deref().map(Pending::read);
        let Some(Ok(Some(Pending::Alone(proposal)))) = noted else { return Ok(()) };
        self.take_back(witness, &proposal, within).await
    }

    /// Undoes what a crash has left half done.
    pub(crate) fn clean_up<'a>(&'a self, prepared: &'a Prepared) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            if let OldData::Replaced(directory) = &self.old
                && let Err(error) = directory.recover()
            {
                tracing::error!(%error, "cannot undo an interrupted restore; the gate stays closed");
            }
            self.old.discard(&prepared.witness);
            if let Err(why) = self.take_back_unfinished(&prepared.witness, Duration::MAX).await {
                tracing::error!(why, "cannot restore the data after an interrupted start alone");
            }
        })
    }

    /// Stops the member after a harmful declaration, and puts its old data back.
    pub(crate) fn roll_back<'a>(
        &'a self,
        prepared: &'a Prepared,
        order: &'a Order,
    ) -> BoxFuture<'a, Execution> {
        Box::pin(async move {
            let Some(service) = self.service else {
                return Execution::refused(format!("only {MANAGERS} could stop it"));
            };
            if let OldData::Replaced(directory) = &self.old
                && let Err(why) = swap_of(directory, &prepared.witness)
            {
                return Execution::refused(why);
            }
            if let Err(why) = service.stop().await {
                return Execution::unknown(why);
            }
            let restored = self.old.put_back(&prepared.witness, &order.proposal, order.copy).await;
            restored.map_or_else(Execution::failed, Execution::applied)
        })
    }

    /// Verifies that the member is stopped, and has its old data.
    pub(crate) fn verify_roll_back<'a>(
        &'a self,
        prepared: &'a Prepared,
        proposal: &'a ProposalId,
    ) -> BoxFuture<'a, MeasuredEffect> {
        Box::pin(async move {
            let (effect, difference) = match self.may_still_run().await {
                Some(verdict) => verdict,
                None => self.old.judge_return(&prepared.witness, proposal).await,
            };
            let after = Witness::default().with("member", Measure::Unreachable);
            MeasuredEffect { effect, after, difference }
        })
    }

    async fn may_still_run(&self) -> Option<(Effect, String)> {
        let service = self.service?;
        let doubt = match service.running().await {
            Ok(Some(_)) => return Some((Effect::Harmful, "the survivor still runs".to_owned())),
            Ok(None) if service.is_starting_or_running().await => {
                "a start of the survivor is queued".to_owned()
            }
            Ok(None) => service.remains.check().await.err()?,
            Err(why) => why,
        };
        Some((Effect::Inconclusive, doubt))
    }
}
