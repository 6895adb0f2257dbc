//! Undo timers: a process of its own that takes a change back at a fixed time, with or without the
//! agent.
//!
//! Before a change, the agent writes the undo command to `<data_dir>/undo/NAME.json` and starts
//! `quorate agent undo-timer` on that file. Removing or replacing the file disarms the timer. A timer
//! holds a shared lock on its file, so the agent can tell that one was killed and start another.
//!
//! The timer's standard input stays open while the change runs. An agent that was paused may apply
//! the change after the time is up, so the timer runs the undo once more after that pipe closes.

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use quorate_attest::agent_statement::Answer;
use quorate_attest::id::ProposalId;
use quorate_member::command::StoredCommand;
use quorate_member::host::clock::Clock;
use quorate_member::host::orphan::kill_orphans;
use quorate_member::host::program::Program;
use quorate_member::host::{durable, reserve};
use quorate_member::programs::start_problem;
use quorate_platform::file;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::{ChildStdin, Command};
use tokio::time::Instant;

use crate::action::{Execution, Interruption, Order};

const FOLDER: &str = "undo";
const VERSION: u32 = 1;
const POLL: Duration = Duration::from_millis(200);
/// How long a new timer may take to confirm that it runs.
const START: Duration = Duration::from_secs(10);
/// The time limit of each command that a timer runs.
const COMMAND: Duration = Duration::from_secs(60);
/// The pause after a failed undo doubles from the first of these to the second.
const RETRY: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(30)];
/// An undo that is not done this long after its time is overdue.
const OVERDUE: Duration = Duration::from_secs(10);
/// The timer's message that it runs, and the agent's that the change has ended.
const SIGNAL: &[u8; 1] = b"\n";

/// Held from writing a file until its timer runs. A second timer would not wait for the change.
static ARMING: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Undo {
    version: u32,
    proposal: String,
    /// When it runs, in milliseconds since the epoch. Without a time, only a decision runs it.
    pub(crate) due_ms: Option<u64>,
    pub(crate) command: StoredCommand,
    /// A command that exits with 1 once the change is gone.
    check: Option<StoredCommand>,
}

impl Undo {
    /// Creates the undo of `proposal`, due `after` from now.
    pub(crate) fn new(
        proposal: &ProposalId,
        after: Option<Duration>,
        command: StoredCommand,
        check: Option<StoredCommand>,
    ) -> Self {
        let millis = |after: Duration| u64::try_from(after.as_millis()).unwrap_or(u64::MAX);
        let due_ms = after.map(|after| Clock::system().now().get().saturating_add(millis(after)));
        Self { version: VERSION, proposal: proposal.to_string(), due_ms, command, check }
    }

    fn parse(bytes: &[u8]) -> Result<Self, String> {
        let value: serde_json::Value =
            serde_json::from_slice(bytes).map_err(|why| why.to_string())?;
        if value["version"] != VERSION {
            return Err(format!(
                "it has version {}, this program reads {VERSION}",
                value["version"]
            ));
        }
        serde_json::from_value(value).map_err(|why| why.to_string())
    }

    /// Returns the time until it is due, if it has one.
    pub(crate) fn remaining(&self) -> Option<Duration> {
        let now = Clock::system().now().get();
        self.due_ms.map(|due| Duration::from_millis(due.saturating_sub(now)))
    }

    /// Runs the undo. It is not marked as a process of the action, because a service that it starts
    /// must outlive an abandon.
    pub(crate) async fn run(&self, deadline: Duration) -> Result<(), String> {
        let command = Program::from(&self.command);
        let ran = command.succeeds(deadline).await.map(drop);
        let Some(check) = self.check.as_ref().map(Program::from) else { return ran };
        match check.ask(deadline).await.map(|output| output.status.code()) {
            Ok(Some(1)) => Ok(()),
            Ok(_) | Err(_) => ran.and(Err(format!("{} does not confirm the undo", check.name()))),
        }
    }
}

/// The undo file of one mode or setting.
#[derive(Debug, Clone)]
pub(crate) struct UndoFile(PathBuf);

impl UndoFile {
    pub(crate) fn new(data_dir: &Path, name: &str) -> Self {
        Self(data_dir.join(FOLDER).join(format!("{name}.json")))
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }

    /// Returns the stored undo, if there is one.
    pub(crate) fn read(&self) -> Result<Option<Undo>, String> {
        let bytes = file::read_optional(&self.0, file::SYSTEM_BYTES_MAX);
        let undo = bytes.map_err(|why| why.to_string());
        undo.and_then(|bytes| bytes.as_deref().map(Undo::parse).transpose()).map_err(|why| {
            format!("cannot read {}: {why}; undo by hand and delete it", self.0.display())
        })
    }

    /// Removes the stored undo, which ends its timer.
    pub(crate) fn disarm(&self) -> Result<(), String> {
        durable::remove(&self.0).map_err(|why| format!("cannot remove {}: {why}", self.0.display()))
    }

    /// Runs `undo` now, and disarms it if that worked.
    pub(crate) async fn undo_now(&self, undo: &Undo, deadline: Duration) -> Result<(), String> {
        undo.run(deadline).await?;
        self.disarm()
    }

    /// Arms `undo`, runs `change` and awaits `confirm`. If either fails, it runs the undo at once;
    /// otherwise the undo stays armed.
    ///
    /// The change and the undo each get a quarter of the order's deadline, and `confirm` half.
    pub(crate) async fn apply(
        &self,
        undo: &Undo,
        change: &Program,
        order: &Order,
        confirm: impl Future<Output = Result<(), String>>,
    ) -> Execution {
        let program = Program::from(&undo.command);
        if !program.is_executable() {
            let why = format!("the undo's program {} is not an executable file", program.name());
            return Execution::refused(why);
        }
        let timer = match self.arm(undo).await {
            Ok(timer) => timer,
            Err(why) => {
                let why = format!("cannot arm the undo in {}: {why}", self.0.display());
                return Execution::refused(why);
            }
        };
        let quarter = order.deadline / 4;
        let changed = Execution::from(
            change.perform(&Order { deadline: quarter, ..order.clone() }.step()).await,
        );
        release(timer).await;
        let confirmed = if changed.answer == Answer::Applied {
            match order.within(quarter * 2, confirm).await {
                Ok(confirmed) => confirmed,
                Err(Interruption::TimedOut) => Err("its check timed out".to_owned()),
                Err(why) => Err(why.to_string()),
            }
        } else {
            Err(changed.detail.clone())
        };
        let Err(why) = confirmed else { return changed };
        let undone = tokio::time::timeout(quarter, self.undo_now(undo, quarter)).await;
        let detail = match undone.unwrap_or(Err("it timed out".to_owned())) {
            Ok(()) => format!("{why}; the change was undone"),
            Err(failed) => format!("{why}; the undo failed and stays armed: {failed}"),
        };
        Execution::failed(detail)
    }

    /// Stores `undo` and starts its timer. After a failure the file is as before.
    async fn arm(&self, undo: &Undo) -> Result<Option<ChildStdin>, String> {
        let _arming = ARMING.lock().await;
        let before = self.read()?;
        self.write(undo).await?;
        if undo.due_ms.is_none() {
            return Ok(None);
        }
        let started = self.start_timer().await;
        match (&started, before) {
            (Ok(_), _) => {}
            (Err(_), Some(before)) => self.write(&before).await?,
            (Err(_), None) => self.disarm()?,
        }
        started
    }

    async fn write(&self, undo: &Undo) -> Result<(), String> {
        let bytes = serde_json::to_vec_pretty(undo).map_err(|why| why.to_string())?;
        let path = self.0.clone();
        let written = quorate_platform::blocking::run(move || {
            let folder = file::parent(&path);
            reserve::with_space(folder, || std::fs::create_dir_all(folder))?;
            file::sync_directory(file::parent(folder))?;
            durable::replace(&path, &bytes)
        });
        written.await.map_err(|why| why.to_string())?.map_err(|why| why.to_string())
    }

    /// Starts a timer, waits until it runs, and returns its standard input.
    async fn start_timer(&self) -> Result<Option<ChildStdin>, String> {
        let failed = |why: io::Error| format!("its timer did not start: {why}");
        // This name works even after an upgrade has replaced the program's file.
        let mut command = Command::new("/proc/self/exe");
        command.arg0("quorate").args(["agent", "undo-timer", "--"]).arg(&self.0);
        let mut child =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().map_err(failed)?;
        let mut stdout = child.stdout.take().ok_or("its timer has no output")?;
        let mut said = [0];
        let heard = tokio::time::timeout(START, stdout.read_exact(&mut said)).await;
        heard.map_err(io::Error::from).and_then(|read| read).map_err(failed)?;
        Ok(child.stdin.take())
    }

    fn has_timer(&self) -> bool {
        !File::open(&self.0).is_ok_and(|file| file.try_lock().is_ok())
    }
}

/// Tells a timer that the change has ended.
async fn release(timer: Option<ChildStdin>) {
    if let Some(mut stdin) = timer {
        let _killed = stdin.write_all(SIGNAL).await;
    }
}

/// Returns whether any undo was ever stored in `data_dir`.
pub(crate) fn is_used(data_dir: &Path) -> bool {
    data_dir.join(FOLDER).exists()
}

fn stored_undos(data_dir: &Path) -> impl Iterator<Item = UndoFile> + use<> {
    let entries = std::fs::read_dir(data_dir.join(FOLDER)).into_iter().flatten().flatten();
    let paths = entries.map(|entry| entry.path());
    paths.filter(|it| it.extension().is_some_and(|it| it == "json")).map(UndoFile)
}

/// Describes each stored undo that is overdue, or will not run when it is due.
pub(crate) async fn problems(data_dir: &Path) -> Vec<String> {
    let _no_timer_is_starting = ARMING.lock().await;
    let now = Clock::system().now().get();
    let problem = |file: UndoFile| {
        let undo = match file.read() {
            Ok(undo) => undo?,
            Err(why) => return Some(why),
        };
        let late = Duration::from_secs(now.saturating_sub(undo.due_ms.unwrap_or(now)) / 1_000);
        let overdue = (late > OVERDUE)
            .then(|| format!("it is overdue by {}", humantime::format_duration(late)));
        let untimed =
            (undo.due_ms.is_some() && !file.has_timer()).then(|| "it has no timer".into());
        let programs = [&undo.command].into_iter().chain(&undo.check).map(Program::from);
        let unstartable = programs.filter_map(|program| start_problem(&program)).take(1);
        let causes: Vec<String> = overdue.into_iter().chain(untimed).chain(unstartable).collect();
        let path = file.0.display();
        (!causes.is_empty()).then(|| format!("the change of {path} stays: {}", causes.join("; ")))
    };
    stored_undos(data_dir).filter_map(problem).collect()
}

/// Starts a timer for each stored undo whose timer was killed, for example by a reboot. Returns the
/// problems.
pub(crate) async fn restart_timers(data_dir: &Path) -> Vec<String> {
    let _no_timer_is_starting = ARMING.lock().await;
    let untimed: Vec<UndoFile> = stored_undos(data_dir).filter(|file| !file.has_timer()).collect();
    let mut problems = Vec::new();
    for file in untimed {
        match file.read() {
            Ok(Some(Undo { due_ms: Some(_), .. })) => match file.start_timer().await {
                Ok(timer) => release(timer).await,
                Err(why) => problems.push(format!("{}: {why}", file.0.display())),
            },
            Ok(_) => {}
            Err(why) => problems.push(why),
        }
    }
    problems
}

/// Runs this process as the timer of the undo file at `path`, until the undo has worked or the file is
/// gone. A program that embeds the agent must call this for its arguments `agent undo-timer -- PATH`.
pub async fn run_undo_timer(path: &Path) -> io::Result<()> {
    // Signals to the agent's group or terminal must not reach it. It fails only for a group's leader.
    let _leads_already = rustix::process::setsid();
    let stored = File::open(path)?;
    stored.lock_shared()?;
    let bytes = file::read_open(&stored, file::SYSTEM_BYTES_MAX)?;
    let undo = Undo::parse(&bytes).map_err(io::Error::other)?;
    let longest = undo.remaining().ok_or_else(|| io::Error::other("the undo has no time"))?;
    let is_armed = || stored.metadata().is_ok_and(|it| it.nlink() > 0);
    let change = std::thread::Builder::new().spawn(|| io::stdin().read_exact(&mut [0]).is_ok())?;
    let _agent_is_gone =
        io::stdout().write_all(SIGNAL).and_then(|()| io::stdout().flush()).is_err();

    // Whichever clock gets there first: the wall clock may be set back, and the other may be suspended.
    let start = Instant::now();
    while is_armed() && start.elapsed() < longest && undo.remaining() != Some(Duration::ZERO) {
        tokio::time::sleep(POLL).await;
    }
    if is_armed() && !change.is_finished() {
        run_until_done(&undo, path, is_armed).await;
        while !change.is_finished() {
            tokio::time::sleep(POLL).await;
        }
    }
    if is_armed() {
        let has_ended = change.join().unwrap_or(false);
        if let (false, Ok(proposal)) = (has_ended, undo.proposal.parse::<ProposalId>()) {
            kill_orphans(&proposal);
        }
        run_until_done(&undo, path, is_armed).await;
    }
    if is_armed() {
        UndoFile(path.to_owned()).disarm().map_err(io::Error::other)?;
    }
    Ok(())
}

async fn run_until_done(undo: &Undo, path: &Path, is_armed: impl Fn() -> bool) {
    // Standard error is the agent's log, which may be on a full disk.
    let say = |what: &str| drop(writeln!(io::stderr(), "undo timer {}: {what}", path.display()));
    let [mut pause, pause_max] = RETRY;
    while is_armed() {
        match undo.run(COMMAND).await {
            Ok(()) => return say("undone"),
            Err(why) => say(&format!("{why}; retrying until it works or the file is deleted")),
        }
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(pause_max);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FROZEN: &str = include_str!("../../tests/fixtures/undo-v1.json");

    #[test]
    fn version_1_reads_and_is_written_unchanged() {
        let undo = Undo::parse(FROZEN.as_bytes()).unwrap();
        assert_eq!(undo.remaining(), Some(Duration::ZERO));
        assert_eq!(Program::from(&undo.command).name(), "redis-cli");
        assert!(undo.proposal.parse::<ProposalId>().is_ok());
        assert_eq!(serde_json::to_string_pretty(&undo).unwrap(), FROZEN.trim_end());
    }

    #[test]
    fn a_newer_or_damaged_file_is_refused_with_the_next_step() {
        let data = tempfile::tempdir().unwrap();
        let file = UndoFile::new(data.path(), "mode-a");
        assert_eq!(file.read(), Ok(None));
        std::fs::create_dir(data.path().join(FOLDER)).unwrap();
        let newer = FROZEN.replace("\"version\": 1", "\"version\": 2");
        for (text, cause) in [(newer.as_str(), "version 2"), (&FROZEN[..40], "EOF"), ("", "EOF")] {
            std::fs::write(file.path(), text).unwrap();
            let why = file.read().unwrap_err();
            assert!(why.contains(cause) && why.ends_with("undo by hand and delete it"), "{why}");
        }
    }
}
