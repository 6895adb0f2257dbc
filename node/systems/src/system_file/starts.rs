//! The steps around a member's starts.

use std::collections::BTreeSet;

use quorate_attest::id::MemberId;
use quorate_attest::start::StartKind;
use quorate_member::host::pending::Pending;
use quorate_member::primitive::starts::{StartProfile, StartStep, Starts};

use super::adapter::{FileAdapter, PATIENCE};

#[quorate_macros::async_impl]
impl Starts for FileAdapter {
    fn profile(&self) -> StartProfile {
        let file = &self.here.file;
        let first = file.first.is_some().then_some(StartKind::First);
        StartProfile {
            needs: first
                .into_iter()
                .chain(file.alone.cold_start.then_some(StartKind::Cold))
                .collect(),
            begins_history: file.alone.new_history,
            completes: file.after_start.is_some(),
            list: self.kept_list(),
        }
    }

    async fn perform(&self, step: StartStep<'_>) -> Result<(), String> {
        match step {
            StartStep::Follow(start, survivor) => self.follow(start, survivor).await,
            StartStep::Complete => {
                self.run(self.here.file.after_start.as_ref(), &self.values(), None).await
            }
            StartStep::Relist(members) => self.relist(members).await,
        }
    }

    async fn lists(&self, members: &BTreeSet<MemberId>) -> Result<bool, String> {
        Ok(self.outdated(members).await?.is_none())
    }
}

impl FileAdapter {
    async fn follow(&self, start: StartKind, survivor: &MemberId) -> Result<(), String> {
        let donor = self.donor(Some(survivor)).await?;
        self.lineage.adopt(donor.reading);
        if self.now().await.is_ok_and(|now| now.participating == Some(true)) {
            return Ok(());
        }
        let mut disk = self.disk.take(PATIENCE).await;
        let is_stopped = !self.service.is_starting_or_running().await;
        if start != StartKind::First {
            if !is_stopped {
                return Ok(());
            }
            self.run(self.here.file.alone.before_return.as_ref(), &self.values(), None).await?;
            return self.service.start().await;
        }
        if is_stopped {
            // No copy is taken here, so `before` must find no data to destroy.
            let held = Box::pin(self.read_held(&mut disk, self.step)).await;
            if held.as_ref().is_ok_and(|reading| reading.position == Some(0)) {
                self.prepare_join(&donor.values, None).await?;
            } else if !matches!(Pending::read(&self.here.state)?, Some(Pending::Join(_))) {
                let why = held.map_or_else(String::from, |_| "it already holds data".to_owned());
                return Err(format!("{why}; start it, or propose a rejoin"));
            }
        }
        self.start_unless_running().await?;
        Box::pin(self.enter(&donor.values, None)).await
    }
}
