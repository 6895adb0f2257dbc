//! Builds and checks the new data in a work folder. The member's own data is only read.

use std::io;
use std::path::{Path, PathBuf};

use quorate_attest::id::Digest;
use quorate_attest::reading::Reading;
use quorate_member::copies::CallerInterest;
use quorate_member::forensic;
use quorate_member::host::OtherData;
use tokio::time::Instant;

use super::Data;
use super::error::{disk, on_a_thread};
use super::examine::SOURCE;
use super::request::Request;
use super::swap::{Swap, give_tree};
use super::system::run;
use crate::action::{Order, Prepared};

pub(super) struct Job<'a> {
    pub(super) request: Request,
    pub(super) prepared: &'a Prepared,
    pub(super) order: &'a Order,
    pub(super) swap: Swap,
    /// The preflight's forecast of the new data.
    pub(super) kept: Reading,
    /// The validator's files, which go with whichever data the member starts on.
    pub(super) signing: Vec<PathBuf>,
    /// The time by which the new data must be ready.
    pub(super) end: Instant,
}

impl Job<'_> {
    /// Runs one blocking step of the replacement; an error says that it could not `verb`.
    pub(super) async fn step<T: Send + 'static>(
        &self,
        verb: &'static str,
        step: impl FnOnce(&Swap) -> io::Result<T> + Send + 'static,
    ) -> Result<T, String> {
        let swap = self.swap.clone();
        Ok(on_a_thread(move || step(&swap).map_err(disk(verb, &swap.new_data()))).await?)
    }
}

/// Copies all of a member's directories into `to`, in the layout of a backup.
fn copy_data(main: &Path, others: &[OtherData], to: &Path) -> io::Result<()> {
    let awaited = CallerInterest::default();
    forensic::copy_tree(main, to, &awaited).map_err(io::Error::other)?;
    for (index, other) in others.iter().enumerate().filter(|(_, other)| other.path.exists()) {
        let to = to.join(OtherData::in_backup(index));
        forensic::copy_all_but(&other.path, &other.unrelated()?, &to, &awaited)
            .map_err(io::Error::other)?;
    }
    Ok(())
}

impl Data {
    /// Returns the work folder that holds the finished replay with this state hash.
    pub(super) fn replayed(&self, hash: &str) -> Swap {
        let short = data_encoding::HEXLOWER.encode(&Digest::of(hash.as_bytes()).as_bytes()[..8]);
        self.directory.swap(&format!("replay-{short}"))
    }

    /// Runs the command `key` on `folder`, if it is configured, and returns its last line.
    async fn command(
        &self,
        key: &str,
        folder: &Path,
        job: &Job<'_>,
    ) -> Result<Option<String>, String> {
        let Some(command) = self.system.on(key, folder) else { return Ok(None) };
        let mut command = command.about(&job.prepared.action);
        if let Some(source) = job.prepared.witness.get(SOURCE).value() {
            command = command.env("QUORATE_SOURCE", source);
        }
        if let Some(position) = self.system.commands.get("position").filter(|_| key == "repair") {
            let words: Vec<_> = position.command.iter().map(|it| it.to_string_lossy()).collect();
            command = command.env("QUORATE_POSITION_COMMAND", words.join("\n"));
        }
        let (root, like) = (folder.to_owned(), self.directory.path.clone());
        job.step("hand over", move |_| give_tree(&root, &like)).await?;
        self.progress.step(format!("running the {key} command"));
        let left = job.end.saturating_duration_since(Instant::now());
        run(key, &command, Some(&job.order.proposal), left).await.map(Some)
    }

    /// Checks that the state in `folder` has the hash `expected`.
    async fn compare(&self, folder: &Path, expected: &str, job: &Job<'_>) -> Result<(), String> {
        match self.command("state_hash", folder, job).await? {
            Some(hash) if hash == expected => Ok(()),
            Some(hash) => Err(format!("the replayed state has the hash {hash:?}, not {expected}")),
            None => Err("[adapter.data] has no state_hash command".to_owned()),
        }
    }

    /// Leaves the checked and durable new data in the job's work folder.
    pub(super) async fn stage(&self, job: &Job<'_>) -> Result<(), String> {
        let others = self.system.other_data().await?;
        Box::pin(self.build(job, others.clone())).await?;
        if others.is_empty() || matches!(job.request, Request::Replay { .. }) {
            return Ok(());
        }
        job.step("fill the further directories from", move |swap| swap.distribute(&others)).await
    }

    async fn build(&self, job: &Job<'_>, others: Vec<OtherData>) -> Result<(), String> {
        let (new, mut kept) = (job.swap.new_data(), job.kept.clone());
        if let Request::Promote { hash } = &job.request {
            let replayed = self.replayed(hash);
            self.compare(&replayed.new_data(), hash, job).await?;
            // A refusal must come first, because it deletes the work folder.
            self.check_staged(job, &replayed.new_data(), &kept).await?;
            job.step("take over", move |swap| swap.adopt(&replayed)).await?;
        }
        job.step("create", |swap| swap.begin("new")).await?;
        match &job.request {
            Request::Restore { .. } | Request::RollBack { .. } => self.fetch(job).await?,
            Request::Repair => {
                self.progress.step("copying the data");
                let from = self.directory.path.clone();
                let copy = move |swap: &Swap| copy_data(&from, &others, &swap.new_data());
                job.step("copy the data to", copy).await?;
                let printed = self.command("repair", &new, job).await?.unwrap_or_default();
                kept.position = printed.strip_prefix("position ").and_then(|it| it.parse().ok());
            }
            Request::Wipe => return Ok(()),
            Request::Resync { .. } => {
                // Without a command the member starts empty and fetches the data by itself.
                if self.command("resync", &new, job).await?.is_none() {
                    return self.check_staged(job, &new, &kept).await;
                }
            }
            Request::Replay { archive, digest, expected } => {
                let path = archive.clone();
                let read = move |_: &Swap| forensic::digest_file(&path).map_err(io::Error::other);
                let (found, _) = job.step("replay into", read).await?;
                if found != *digest {
                    return Err(format!("{} has the digest {found}", archive.display()));
                }
                self.command("replay", &new, job).await?;
                self.compare(&new, expected, job).await?;
            }
            Request::Promote { .. } => {}
        }
        self.command("check", &new, job).await?;
        self.progress.step("writing the new data to disk");
        job.step("sync", Swap::seal).await?;
        if !matches!(job.request, Request::Replay { .. } | Request::Promote { .. }) {
            self.check_staged(job, &new, &kept).await?;
        }
        Ok(())
    }

    /// Unpacks the voted backup, and rolls it forward to the voted height.
    async fn fetch(&self, job: &Job<'_>) -> Result<(), String> {
        let found = self.voted_backup(&job.prepared.action, &job.request).await;
        let (backup, _) = found.map_err(|why| why.to_string())?;
        let (repository, new) =
            (self.repository().map_err(|why| why.to_string())?, job.swap.new_data());
        repository.unpack(&backup, Some(&new), &self.progress).await?;
        let Request::RollBack { height, .. } = job.request else { return Ok(()) };
        match self.command("roll_forward", &new, job).await? {
            Some(reached) if reached.parse() != Ok(height) => {
                Err(format!("roll_forward reached {reached:?}, not {height}"))
            }
            Some(_) | None => Ok(()),
        }
    }
}
