//! The settings in force during the member's last run, and its end, kept in the file `member.redis`.
//!
//! They locate the data of a server whose start command does not. They also tell a power cut, which takes
//! the unflushed tail of an append-only file, from a crash or a reboot, which do not.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use quorate_member::footprint::is_own_folder;
use quorate_member::host::Boot;
use quorate_member::transport::Server;
use quorate_platform::state_file::{Body, Forget, Format, Header};
use quorate_platform::{blocking, task};
use tokio::sync::Mutex;
use tokio::time::Instant;
use walkdir::{DirEntry, WalkDir};

use super::info::Info;
use super::settings::Settings;

const FILE: Format<Run, Forget> = Format::new(
    "member.redis",
    Header::Checked("quorate-redis-run", 1..=1),
    Body::Text(Run::text, |text| Some(Run::parse(text))),
    "the settings of Redis's last run are unknown until it has run again",
);
const FSYNC: &str = "appendfsync";
const PAUSES_FSYNC: &str = "no-appendfsync-on-rewrite";
const ASKED: [&str; 6] =
    ["dir", "dbfilename", "appenddirname", "appendfilename", FSYNC, PAUSES_FSYNC];
/// The time between two requests for the settings, which `CONFIG SET` changes without a trace in `INFO`.
const ASK_EVERY: Duration = Duration::from_secs(10);
/// The time for which a member may outlast its agent while their host shuts down.
const SHUTDOWN_MAX: Duration = Duration::from_secs(600);

/// Redis's settings, with the host's `boot` and, if the agent has seen an orderly end, its time `ended`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Run(pub(super) Settings);

impl Run {
    /// This call blocks.
    fn of(info: &Info) -> Self {
        let mut settings = Settings::default();
        for name in ASKED {
            let value = info.setting(name).filter(|it| !it.is_empty() && !it.contains('\n'));
            settings.set(name, value);
        }
        settings.set("appendonly", info.has_log().then_some("yes"));
        settings.set("replicaof", info.is_replica().then_some("-"));
        settings.set("boot", Some(&this_boot()));
        // The path may be one inside a container.
        let is_here = |path: &Path| {
            path.read_dir().is_ok() && (!info.has_log() || settings.has_log_in(path) == Some(true))
        };
        if !settings.get("dir").map(Path::new).is_some_and(is_here) {
            settings.set("dir", None);
        }
        Self(settings)
    }

    /// Reads it from the agent's directory `state`. This call blocks.
    pub(super) fn load(state: &Path) -> Option<Self> {
        FILE.inside(state).read()
    }

    pub(super) fn store(&self, state: &Path) -> io::Result<()> {
        if is_own_folder(state) { FILE.inside(state).write_if_changed(self) } else { Ok(()) }
    }

    pub(super) fn parse(text: &str) -> Self {
        let pairs = text.lines().filter_map(|line| line.split_once(' '));
        Self(Settings(pairs.map(|(name, value)| (name.into(), value.into())).collect()))
    }

    fn text(&self) -> String {
        let Self(Settings(lines)) = self;
        lines.iter().map(|(name, value)| format!("{name} {value}\n")).collect()
    }

    pub(super) fn ended(&self) -> Option<Duration> {
        self.0.get("ended")?.parse().ok().map(Duration::from_secs)
    }

    fn is_of_this_boot(&self) -> bool {
        self.0.get("boot") == Some(this_boot().as_str())
    }

    /// Returns whether a power cut may have taken acknowledged writes from an append-only file that was
    /// last `written` then. `configured` stands in for settings that Redis has not told.
    pub(super) fn may_lack_tail(&self, configured: &Settings, written: Option<Duration>) -> bool {
        let told = if self.0.get(FSYNC).is_some() { &self.0 } else { configured };
        let always = told.get(FSYNC).is_some_and(|it| it.eq_ignore_ascii_case("always"));
        let is_flushed = always && !told.is_on(PAUSES_FSYNC);
        let is_orderly =
            self.ended().is_some_and(|ended| written <= Some(ended.saturating_add(SHUTDOWN_MAX)));
        self.0.snapshot().is_none() && !is_flushed && !is_orderly && !self.is_of_this_boot()
    }
}

fn this_boot() -> String {
    Boot::current().as_ref().map_or("-", Boot::as_str).to_owned()
}

fn files(root: &Path) -> impl Iterator<Item = DirEntry> + use<> {
    WalkDir::new(root).into_iter().flatten().filter(|it| it.file_type().is_file())
}

/// Returns the time of the last write at or below `root`, since 1970. This call blocks.
pub(super) fn last_write(root: &Path) -> Option<Duration> {
    let newest = files(root).filter_map(|it| it.metadata().ok()?.modified().ok()).max()?;
    newest.duration_since(SystemTime::UNIX_EPOCH).ok()
}

/// Keeps the file in step with the member.
#[derive(Debug, Default)]
pub(super) struct Recorder(Arc<Mutex<Recorded>>);

#[derive(Debug, Default)]
struct Recorded {
    /// The version of the run that was last recorded, with the time.
    last: Option<(String, Instant)>,
    /// Whether the agent is ending, so that no late reading takes the end back.
    is_final: bool,
}

impl Recorder {
    /// Records the run of the `server` that has just answered `info`. A slow disk delays no reading.
    pub(super) fn note(&self, server: &Server, info: &Info, state: &Path) {
        let Ok(mut recorded) = Arc::clone(&self.0).try_lock_owned() else { return };
        let version = info.files_version();
        let is_current = |it: &(String, Instant)| it.0 == version && it.1.elapsed() < ASK_EVERY;
        if recorded.is_final || recorded.last.as_ref().is_some_and(is_current) {
            return;
        }
        let (server, state) = (server.clone(), state.to_owned());
        drop(task::spawn(async move {
            let asked = Info::ask_with(&server, &ASKED, Duration::from_secs(2)).await;
            let Ok(info) = asked else { return };
            if let Ok(Err(why)) = blocking::run(move || Run::of(&info).store(&state)).await {
                tracing::warn!(%why, "cannot record Redis's settings");
            }
            recorded.last = Some((version, Instant::now()));
        }));
    }

    /// Records an orderly end of a run of this boot, after it has flushed the files below `log`.
    pub(super) async fn end(&self, state: &Path, log: Option<PathBuf>, is_final: bool) {
        let mut recorded = self.0.lock().await;
        *recorded = Recorded { last: None, is_final: is_final || recorded.is_final };
        let state = state.to_owned();
        if let Ok(Err(why)) = blocking::run(move || end(&state, log.as_deref())).await {
            tracing::warn!(%why, "cannot record the end of Redis's run");
        }
    }
}

fn end(state: &Path, log: Option<&Path>) -> io::Result<()> {
    let open = Run::load(state).filter(|it| it.is_of_this_boot() && it.ended().is_none());
    let Some(mut run) = open else { return Ok(()) };
    // Redis has flushed them itself unless it crashed, so files that the agent may not open delay no start.
    let mut opened = log.into_iter().flat_map(files).filter_map(|it| File::open(it.path()).ok());
    opened.try_for_each(|it| it.sync_all())?;
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    run.0.set("ended", Some(&now.as_secs().to_string()));
    run.store(state)
}

#[cfg(test)]
mod tests {
    use quorate_world::state_file::assert_frozen;

    use super::*;

    fn run(lines: &str) -> Run {
        Run::parse(&format!("appendonly yes\n{lines}\n"))
    }

    #[test]
    fn the_frozen_run_is_understood_and_written_back_unchanged() {
        let run = assert_frozen(
            &FILE,
            include_bytes!("../../../tests/fixtures/state-files/redis-run-v1"),
        );
        assert_eq!(run.ended(), Some(Duration::from_secs(1_700_000_000)));
        assert!(run.0.is_replica() && run.0.get("dir") == Some("/var/lib/redis data"));
    }

    #[test]
    fn only_a_power_cut_takes_an_unflushed_tail() {
        let this = format!("boot {}", this_boot());
        for (lines, may_lack) in [
            ("boot a\nappendfsync everysec", true),
            ("boot a", true),
            (this.as_str(), false),
            ("boot a\nappendfsync always", false),
            ("boot a\nappendfsync always\nno-appendfsync-on-rewrite yes", true),
            ("boot a\nappendonly no", false),
            ("boot a\nended 4990", false),
            ("boot a\nended 1000", true),
        ] {
            let written = Some(Duration::from_secs(5_000));
            assert_eq!(
                run(lines).may_lack_tail(&Settings::default(), written),
                may_lack,
                "{lines}"
            );
        }
    }

    #[test]
    fn an_end_is_recorded_only_in_the_boot_of_its_run() {
        let state = tempfile::tempdir().unwrap();
        for (boot, is_recorded) in [(this_boot(), true), ("a".to_owned(), false)] {
            run(&format!("boot {boot}")).store(state.path()).unwrap();
            end(state.path(), Some(state.path())).unwrap();
            assert_eq!(Run::load(state.path()).unwrap().ended().is_some(), is_recorded);
        }
    }
}
