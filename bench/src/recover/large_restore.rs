//! Restores large backups from S3, beside a plain download and unpack of the same archive.
//!
//! The member is a real Redis server, which does not load the data: the figures are Quorate's alone.
//! The data is random, in files of 64 MiB. Both sides end with their files synced to disk.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use quorate_harness::poll;
use quorate_harness::process::Memory;
use quorate_harness::redis::Guarded;
use quorate_harness::s3::{BUCKET, S3};
use serde::Serialize;

pub(super) const NAME: &str = "large-restore";
const FILE_MIB: u64 = 64;
const TIMEOUT: Duration = Duration::from_secs(900);

#[derive(Debug, Clone, Serialize)]
struct Run {
    mib: u64,
    /// From the last vote until the member serves again.
    restore_seconds: f64,
    /// The faster of one before and one after the restore, so that a slow moment cannot flatter it.
    plain_seconds: f64,
    /// Over a backup, its test restore and the restore.
    agent_peak_mib: f64,
}

/// The results of all sizes.
#[derive(Debug, Default, Serialize)]
pub struct LargeRestore {
    /// The restore's time over the plain one, at the largest size.
    restore_vs_plain: Option<f64>,
    /// The agent's highest resident memory at any size.
    restore_agent_mib: Option<f64>,
    large_restore_runs: Vec<Run>,
    pub(super) large_restore_errors: Vec<String>,
}

impl LargeRestore {
    /// Returns each figure's name, value and limit.
    pub(super) fn bars(&self) -> [(&'static str, Option<f64>, f64); 2] {
        [
            ("restore_vs_plain", self.restore_vs_plain, 1.5),
            ("restore_agent_mib", self.restore_agent_mib, 128.0),
        ]
    }

    pub(super) fn count(&self) -> usize {
        self.large_restore_runs.len() + self.large_restore_errors.len()
    }
}

/// Makes one run for each size, one at a time.
pub(super) async fn run(sizes: &[u64], binary: &Path, directory: &Path) -> LargeRestore {
    let mut all = LargeRestore::default();
    for (nth, &mib) in sizes.iter().enumerate() {
        let (binary, directory) = (binary.to_owned(), directory.join(format!("{NAME}-{nth}")));
        let run = tokio::task::spawn_blocking(move || measure(mib, &binary, &directory)).await;
        match run.map_err(anyhow::Error::from).flatten() {
            Ok(run) => all.large_restore_runs.push(run),
            Err(error) => all.large_restore_errors.push(format!("{NAME}, {mib} MiB: {error:#}")),
        }
    }
    let runs = || all.large_restore_runs.iter();
    let ratio = |run: &Run| (run.restore_seconds / run.plain_seconds * 100.0).ceil() / 100.0;
    let largest = runs().max_by_key(|run| run.mib).map(ratio);
    let peak = runs().map(|run| run.agent_peak_mib).reduce(f64::max);
    LargeRestore { restore_vs_plain: largest, restore_agent_mib: peak, ..all }
}

fn measure(mib: u64, quorate: &Path, root: &Path) -> Result<Run> {
    let folder = |name: &str| -> Result<PathBuf> {
        fs::create_dir_all(root.join(name))?;
        Ok(root.join(name).canonicalize()?)
    };
    let (data, plain, store) = (folder("disk/data")?, folder("plain")?, folder("s3")?);
    for (nth, start) in (0..mib).step_by(usize::try_from(FILE_MIB)?).enumerate() {
        let mut random = File::open("/dev/urandom")?.take(FILE_MIB.min(mib - start) << 20);
        io::copy(&mut random, &mut File::create(data.join(nth.to_string()))?)?;
    }
    let s3 = S3::start(&store);
    let mut guarded = Guarded::start(quorate, root, &[]);
    let config = guarded.deployment.agent_config("n2");
    write!(
        File::options().append(true).open(&config)?,
        "\n[adapter.data]\ndirectory = {data:?}\nstore = \"s3://{BUCKET}\"\n\
         s3 = {{ endpoint = {:?}, credentials_file = {:?} }}\n",
        s3.endpoint,
        s3.credentials
    )?;
    guarded.restart_agent(1, &[]);
    let agent = guarded.agent_pid(1);
    let deployment = &guarded.deployment;
    let scheduled = || deployment.agent_log("n2").contains("backup taken").then_some(());
    poll(TIMEOUT, scheduled).context("the agent took no backup")?;
    let listed = deployment.json(&["data", "list", "--config", &config.to_string_lossy()]);
    let text = |key: &str| listed["backups"][0][key].as_str().context("no backup is listed");

    let before = unpack_plainly(&s3, text("archive")?, &plain)?;
    fs::write(data.join("0"), "damaged")?;
    let restore_seconds = restore(&guarded, text("digest")?)?;
    succeed(Command::new("diff").arg("--recursive").arg("--brief").args([&data, &plain]))?;
    let plain_seconds = before.min(unpack_plainly(&s3, text("archive")?, &plain)?);
    let agent_peak_mib = (Memory::of(agent)?.peak_bytes as f64 / f64::from(1 << 20)).ceil();
    drop((guarded, s3));
    [root.join("disk"), plain, store].iter().try_for_each(fs::remove_dir_all)?;
    Ok(Run { mib, restore_seconds, plain_seconds, agent_peak_mib })
}

/// Empties the folder `into`, and returns the seconds that `curl | tar` and a sync take to fill it.
fn unpack_plainly(s3: &S3, archive: &str, into: &Path) -> Result<f64> {
    fs::remove_dir_all(into).and_then(|()| fs::create_dir(into))?;
    succeed(Command::new("sync").arg("--file-system").arg(into))?;
    let began = Instant::now();
    let mut curl = s3.curl(&format!("/cache/{}", archive.replace('@', "%40")));
    let mut download = curl.stdout(Stdio::piped()).spawn()?;
    let mut tar = Command::new("tar");
    tar.args(["--zstd", "-x", "-C"]).arg(into);
    let unpacked = succeed(tar.stdin(download.stdout.take().context("no pipe")?));
    drop(tar);
    ensure!(download.wait()?.success(), "the plain download failed");
    unpacked?;
    succeed(Command::new("sync").args(fs::read_dir(into)?.flatten().map(|it| it.path())))?;
    Ok(began.elapsed().as_secs_f64())
}

/// Has all operators approve the restore of n2; returns the seconds from the last vote until it serves.
fn restore(guarded: &Guarded, digest: &str) -> Result<f64> {
    let (deployment, backup) = (&guarded.deployment, format!("--param=backup={digest}"));
    let mut words = vec!["proposal", "create", "restore-backup", "member:n2", &backup];
    words.extend(["--reason=benchmark", "--approve", "--confirm=cache", "--expect-answering=3"]);
    // Random bytes have no contents to check.
    words.push("--param=unverified=yes");
    let opened = deployment.json(&words);
    let id = opened["proposal"]["id"].as_str().with_context(|| format!("not opened: {opened}"))?;
    let vote =
        |who| deployment.quorate(&["vote", "approve", id, "--context", who, "--confirm=cache"]);
    ensure!(vote("ben").status.success(), "the second vote failed");
    let (before, began) = (deployment.pid("n2"), Instant::now());
    ensure!(vote("chen").status.success(), "the third vote failed");
    let serves = || deployment.pid("n2") != before && guarded.serves("n2");
    let took =
        poll(TIMEOUT, || serves().then(|| began.elapsed())).context("it was not restored")?;
    let effective = || deployment.agent_log("n2").contains("effect effective").then_some(());
    poll(Duration::from_secs(120), effective).context("the restore was not effective")?;
    Ok(took.as_secs_f64())
}

fn succeed(command: &mut Command) -> Result<()> {
    let status = command.status().with_context(|| format!("cannot run {command:?}"))?;
    ensure!(status.success(), "{command:?}: {status}");
    Ok(())
}
