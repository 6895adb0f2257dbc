//! A system file's primitives for a start alone: the tables `[alone]` and `[first]`.

use std::time::Duration;

use quorate_attest::id::ProposalId;
use quorate_attest::reading::Reading;
use quorate_attest::start::StartKind;
use quorate_member::primitive::alone::{
    AloneSettings, Attempt, Depth, Flaw, Footprint, Histories, Liveness, Request, Seen, StartAlone,
};
use quorate_member::primitive::{MemberReader as _, Preflight, PrepareRefused, Witness};
use quorate_member::service::readiness::PROBE;
use quorate_platform::wait::Wait;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::adapter::{AGAIN, FileAdapter, KEYS, witness_of};
use super::disk::READ_MAX;
use super::examine::{MEMORY, SOURCE};
use super::installation::ASK;
use super::script::Script;

impl FileAdapter {
    pub(super) fn alone_settings(&self) -> AloneSettings {
        let (file, cluster) = (&self.here.file, self.here.cluster.clone());
        let mut changes_data = vec![None, Some(StartKind::First), Some(StartKind::Cold)];
        changes_data.retain(|start| self.before_start(*start).is_some());
        AloneSettings {
            probe: Some(self.own.clone()),
            start_timeout: Some(file.start_timeout),
            // Beyond the start itself, a reading of the disk and `before` each get the time of a step.
            extra_time: file.start_timeout + self.step * 2,
            ask: Some(PROBE),
            grace: None,
            shut_out_grace: None,
            pause: Some(AGAIN),
            witness: KEYS,
            histories: Some(Histories { cluster, are_renewed: file.alone.new_history }),
            peers_setting: "[adapter.system.members]",
            changes_data,
            note_in: Some(self.here.state.clone()),
            without_restart: self.is_by_call(None).then(|| self.config.clone()),
            creates_directory: true,
            restored_log_bytes: None,
            procedure: None,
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
        self.copies.create_directory()
    }

    /// Reads the copy in a sandbox, and fails if it has no data.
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

    /// Checks in a sandbox that other members could join the one that serves.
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

#[quorate_macros::async_impl]
impl StartAlone for FileAdapter {
    async fn examine(&self, request: &Request<'_>) -> Result<(Witness, Preflight), PrepareRefused> {
        Box::pin(self.examine_member(request)).await
    }

    async fn liveness(&self, member: &str, limit: Duration) -> Liveness {
        let port = self.ports().into_iter().find(|(name, _)| name.as_str() == member);
        Liveness::by(port.map(|(_, probe)| probe), limit).await
    }

    async fn footprint(&self, is_whole: bool) -> Result<Footprint, String> {
        let (values, copies) = (&self.values(), self.copies.forensic_dir.clone());
        let copied = Box::pin(self.here.other_data(values)).await?;
        let mut data = vec![self.here.data.clone()];
        data.extend(copied.iter().map(|other| other.path.clone()));
        // A shared directory cannot be copied into itself. The sandbox gives it an overlay instead.
        data.retain(|directory| !copies.starts_with(directory));
        let other = if is_whole { self.here.directories(values).await? } else { Vec::new() };
        Ok(Footprint {
            data,
            copied,
            other,
            copies,
            rewrites: self.here.file.alone.rewrites.clone(),
        })
    }

    async fn stage(&self, attempt: &mut Attempt, _within: Duration) -> Result<Option<u64>, String> {
        if attempt.is_rehearsal {
            attempt.kept = Box::pin(self.read_copy()).await?;
        }
        if attempt.witness.get(SOURCE).value() != Some(MEMORY) {
            return Ok(None);
        }
        // The execution holds the disk, and the start outdates this reading.
        Ok(Box::pin(self.read_held(&mut None, self.step)).await.ok().and_then(|it| it.position))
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

    async fn after(&self, attempt: &mut Attempt, within: Duration) -> Result<(), String> {
        let (file, values, tag) = (&self.here.file, &self.values(), attempt.tag.as_ref());
        let steps = file.steps_alone(attempt.start);
        let call = steps.before.as_ref().filter(|_| self.is_by_call(attempt.start));
        if !attempt.is_rehearsal {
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

    async fn observe(&self, attempt: &Attempt, depth: Depth, within: Duration) -> Seen {
        let limit = match depth {
            Depth::Status => within.min(ASK),
            Depth::Contents => ASK,
            // The reading has shown that it takes writes.
            Depth::Write if attempt.is_rehearsal => {
                return Seen::of(Box::pin(self.can_grow()).await.map_err(Flaw::Unfit));
            }
            Depth::Write => {
                Box::pin(self.here.note_lasting_setting(&self.values())).await;
                return Seen::default();
            }
        };
        let now = match self.read_running(limit).await {
            Ok(now) => now,
            Err(why) => {
                return Seen { measures: witness_of(&Reading::default()), ..Seen::silent(why) };
            }
        };
        // A named cause, such as a read-only setting, has its own cure. The start has still worked.
        let serves =
            now.participating == Some(true) && (now.serving == Some(true) || now.trouble.is_some());
        let why = "it runs, but takes no writes by itself; check the steps in the system file";
        let flaw = (!serves).then(|| Flaw::Unfit(why.to_owned()));
        Seen { measures: witness_of(&now), data: Some(now), flaw, ..Seen::default() }
    }
}
