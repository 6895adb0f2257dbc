//! The steps of a start alone for a rehearsal, in the order in which `declare` runs them.

use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::id::ProposalId;
use tokio_util::sync::CancellationToken;

use super::adapter::{AGAIN, FileAdapter};
use super::disk::READ_MAX;
use crate::action::role::{AloneSteps, Footprint};
use crate::member::wait::Wait;
use crate::remediations::declare::survivor::PROBE;

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl AloneSteps for FileAdapter {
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

    async fn before_start(&self) -> Result<Option<u64>, String> {
        let (file, values) = (&self.here.file, &self.values());
        if !self.here.has_data(values).await? {
            let data = self.here.data.display();
            return Err(format!("no data is found in {data}; check has_data and [gate] directory"));
        }
        let mut position = None;
        if let Some(source) = &file.read.stopped {
            let (id, never) = (ProposalId::of_text("rehearsal"), CancellationToken::new());
            let (reading, _) = self.read(source, Some(&id), READ_MAX, &never).await?;
            let missing = "the command for a stopped member printed no position";
            position = Some(reading.position.ok_or(missing)?);
        }
        if let Some(before) = file.steps_alone(None).before.as_ref().filter(|_| file.alone.restart)
        {
            self.run(Some(before), values, None).await?;
            if !self.here.has_data(values).await? {
                return Err(format!("{} has removed the data", before.setting));
            }
        }
        Ok(position)
    }

    async fn after_start(&self, kept: Option<u64>, within: Duration) -> Result<u64, String> {
        let (file, values) = (&self.here.file, &self.values());
        let steps = file.steps_alone(None);
        let start = Wait::at_most(file.start_timeout, AGAIN);
        while !self.own.confirms_health(PROBE).await {
            start.again_or("the probe did not pass within start_timeout").await?;
        }
        start.retry(|| self.run(file.after_start.as_ref(), values, None)).await?;
        self.run(steps.before.as_ref().filter(|_| !file.alone.restart), values, None).await?;
        let wait = Wait::at_most(within, AGAIN);
        wait.retry(|| self.run(steps.after.as_ref(), values, None)).await?;
        let position = wait.retry(|| self.served_position()).await?;
        if !file.reaches_running_members()
            && let Ok(Some(setting)) = self.here.detect(values).await
        {
            return Err(format!(
                "the member serves alone, but its cluster could not grow back: {setting} remains, and \
                 no step of a rejoin changes that; add [relist], or undo it in [alone] after"
            ));
        }
        match kept {
            Some(kept) if position < kept && (position == 0 || !file.alone.new_history) => {
                Err(format!("the member serves position {position}, but its disk held {kept}"))
            }
            Some(_) | None => Ok(position),
        }
    }
}

impl FileAdapter {
    async fn served_position(&self) -> Result<u64, String> {
        let now = self.now().await?;
        // A named cause, such as a read-only setting, has its own cure. The start has still worked.
        if now.participating != Some(true) || now.serving != Some(true) && now.trouble.is_none() {
            return Err("the member runs, but takes no writes by itself; check [alone]".to_owned());
        }
        now.position.ok_or_else(|| "the running member's reading has no position".to_owned())
    }
}
