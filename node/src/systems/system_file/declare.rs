//! A system file's primitives for a [declaration](crate::remediations::declare): the tables `[alone]` and `[first]`.

use std::os::unix::fs::DirBuilderExt as _;
use std::path::PathBuf;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::id::ProposalId;
use quorate_attest::reading::Reading;
use quorate_attest::start::StartKind;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::adapter::{AGAIN, FileAdapter, data_in, witness_of};
use super::disk::READ_MAX;
use super::examine::{MEMORY, SOURCE};
use super::pending::Pending;
use super::script::Script;
use crate::action::alone::{Attempt, Flaw, Footprint, Seen, StartAlone};
use crate::action::{Preflight, PrepareRefused, Witness};
use crate::member::copies::Copies;
use crate::member::wait::Wait;
use crate::remediations::declare::old_data::OldData;
use crate::remediations::declare::survivor::{Histories, PROBE, Survivor, is_healthy};
use crate::remediations::declare::system::{Declarable, Liveness, Request};

impl FileAdapter {
    pub(super) fn survivor(&self) -> Survivor<'_> {
        let are_renewed = self.here.file.alone.new_history;
        Survivor {
            system: self,
            member: self.here.member.as_str(),
            service: Some(&self.service),
            permits: &self.permits,
            lineage: &self.lineage,
            old: OldData::Copied(&self.copies),
            ask: PROBE,
            grace: Duration::MAX,
            pause: Some(AGAIN),
            histories: Some(Histories { cluster: &self.here.cluster, are_renewed }),
            peers_setting: "[adapter.system.members]",
        }
    }

    /// Returns whether the step `before` is a call to a member that answers.
    fn is_by_call(&self, start: Option<StartKind>) -> bool {
        !self.here.file.alone.restart && start != Some(StartKind::First)
    }

    /// Returns the step `before`, if it runs on the stopped member.
    fn before_start(&self, start: Option<StartKind>) -> Option<&Script> {
        self.here.file.steps_alone(start).before.as_ref().filter(|_| !self.is_by_call(start))
    }

    pub(super) fn make_directory(&self) -> Result<(), String> {
        let data = &self.here.data;
        let made = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(data);
        made.map_err(|why| {
            format!("cannot create {}: {why}; create it for the agent's user", data.display())
        })
    }
}

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl StartAlone for FileAdapter {
    async fn stage(&self, _attempt: &mut Attempt, _within: Duration) -> Result<(), String> {
        self.make_directory()
    }

    async fn before(&self, attempt: &mut Attempt) -> Result<(), String> {
        let Some(before) = self.before_start(attempt.start) else { return Ok(()) };
        let values = &self.values();
        self.run(Some(before), values, attempt.tag.as_ref()).await?;
        if attempt.start != Some(StartKind::First) && !self.here.has_data(values).await? {
            return Err(format!("{} has removed the data", before.setting));
        }
        Ok(())
    }

    fn start_timeout(&self) -> Option<Duration> {
        Some(self.here.file.start_timeout)
    }

    async fn is_up(&self) -> Result<(), String> {
        is_healthy(&self.own).await
    }

    async fn after(&self, attempt: &mut Attempt, within: Duration) -> Result<(), String> {
        let (file, values, tag) = (&self.here.file, &self.values(), attempt.tag.as_ref());
        let steps = file.steps_alone(attempt.start);
        let call = steps.before.as_ref().filter(|_| self.is_by_call(attempt.start));
        if tag.is_some() {
            let end = Instant::now() + within.min(self.step);
            self.run(call, values, tag).await?;
            return self.repeat(steps.after.as_ref(), values, tag, end).await;
        }
        // In a sandbox no agent runs `after_start`, and no manager knows the member.
        let start = Wait::at_most(file.start_timeout, AGAIN);
        start.retry(|| self.run(file.after_start.as_ref(), values, None)).await?;
        self.run(call, values, None).await?;
        Wait::at_most(within, AGAIN).retry(|| self.run(steps.after.as_ref(), values, None)).await
    }

    async fn observe(&self, _attempt: &Attempt, _within: Duration) -> Seen {
        let now = match self.now().await {
            Ok(now) => now,
            Err(why) => return Seen::silent(why),
        };
        // A named cause, such as a read-only setting, has its own cure. The start has still worked.
        let serves =
            now.participating == Some(true) && (now.serving == Some(true) || now.trouble.is_some());
        let why = "it runs, but takes no writes by itself; check the steps in the system file";
        let flaw = (!serves).then(|| Flaw::Unfit(why.to_owned()));
        Seen { measures: witness_of(&now), data: Some(now), flaw, fact: None }
    }

    async fn footprint(&self) -> Result<Footprint, String> {
        let values = &self.values();
        let mut data = self.here.data_directories(values).await?;
        // A shared directory cannot be copied into itself. The sandbox gives it an overlay instead.
        data.retain(|directory| !self.copies.forensic_dir.starts_with(directory));
        Ok(Footprint {
            data,
            other: self.here.directories(values).await?,
            copies: self.copies.forensic_dir.clone(),
        })
    }

    async fn read_copy(&self) -> Result<Reading, String> {
        if !self.here.has_data(&self.values()).await? {
            let data = self.here.data.display();
            return Err(format!("no data is found in {data}; check has_data and [gate] directory"));
        }
        let Some(source) = &self.here.file.read.stopped else { return Ok(Reading::default()) };
        let (id, never) = (ProposalId::of_text("rehearsal"), CancellationToken::new());
        let (reading, _) = self.read(source, Some(&id), READ_MAX, &never).await?;
        reading.position.ok_or("the command for a stopped member printed no position")?;
        Ok(reading)
    }

    async fn can_grow(&self) -> Result<(), String> {
        if !self.here.file.reaches_running_members()
            && let Ok(Some(setting)) = self.here.detect(&self.values()).await
        {
            return Err(format!(
                "the member serves alone, but its cluster could not grow back: {setting} remains, and \
                 no step of a rejoin changes that; add [relist], or undo it in [alone] after"
            ));
        }
        Ok(())
    }
}

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl Declarable for FileAdapter {
    async fn examine(&self, request: &Request<'_>) -> Result<(Witness, Preflight), PrepareRefused> {
        Box::pin(self.examine_member(request)).await
    }

    fn kept(&self, witness: &Witness) -> Result<Reading, String> {
        Ok(data_in(witness))
    }

    async fn liveness(&self, member: &str, limit: Duration) -> Liveness {
        let port = self.ports().into_iter().find(|(name, _)| name.as_str() == member);
        Liveness::by(port.map(|(_, probe)| probe), limit).await
    }

    async fn copies(&self) -> Result<Option<Copies>, String> {
        if matches!(self.here.data.try_exists(), Ok(false)) {
            return Ok(None);
        }
        self.all_copies().await.map(Some)
    }

    async fn stays_running(&self, start: Option<StartKind>) -> Option<PathBuf> {
        let answers =
            self.is_by_call(start) && self.now().await.is_ok() && self.is_up().await.is_ok();
        answers.then(|| self.config.clone())
    }

    async fn read_again(&self, witness: &Witness) -> Option<u64> {
        witness.get(SOURCE).value().filter(|source| *source == MEMORY)?;
        // The execution holds the disk, and the start outdates this reading.
        Box::pin(self.read_held(&mut None, self.step)).await.ok()?.position
    }

    fn changes_data(&self, start: Option<StartKind>) -> bool {
        self.before_start(start).is_some()
    }

    fn set_unfinished(&self, copy: Option<ProposalId>) -> Result<(), String> {
        let state = &self.here.state;
        copy.map_or_else(|| Pending::remove(state), |copy| Pending::Alone(copy).write(state))
    }

    fn unfinished(&self) -> Option<ProposalId> {
        let Ok(Some(Pending::Alone(copy))) = Pending::read(&self.here.state) else { return None };
        Some(copy)
    }

    async fn note_success(&self) {
        Box::pin(self.here.note_lasting_setting(&self.values())).await;
    }
}
