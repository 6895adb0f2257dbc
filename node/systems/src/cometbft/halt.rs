//! The halts that operators plan for an upgrade of a Cosmos SDK application.
//!
//! At an upgrade plan's height, the application writes `data/upgrade-info.json` and fails. `halt-height`
//! and `halt-time` are in `config/app.toml` or in the start command. Depending on its version, the
//! application then ends its process, or only its consensus, up to one block before or after that height.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use quorate_attest::reading::health::{Trouble, cause};
use quorate_member::host::patience;
use quorate_platform::{blocking, file};
use serde_json::Value;
use tokio::sync::Mutex;

/// The blocks that a node may have added between the agent's last reading and its halt.
const UNSEEN: u64 = 3;
/// The most characters of an upgrade's name in a message.
const NAME_MAX: usize = 60;

/// The halts in the node's files. A setting of 0 is none.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Plans {
    /// The name and the height of the last upgrade. The file stays after it.
    upgrade: Option<(String, u64)>,
    height: Option<u64>,
    /// Seconds since 1970.
    time: Option<u64>,
}

#[derive(Debug, Default)]
struct HaltMemory {
    /// The height at which a setting has halted the node.
    halted_at: Option<u64>,
}

/// The planned halts of the own node.
#[derive(Debug)]
pub(super) struct HaltWatch {
    home: Option<PathBuf>,
    command: Arc<[String]>,
    /// Held during a reading, so that a disk that hangs blocks only one thread.
    memory: Arc<Mutex<HaltMemory>>,
}

impl Plans {
    /// This call blocks. A file that is missing or malformed plans nothing.
    fn read(home: Option<&Path>, command: &[String]) -> Self {
        let text = |name: &str| file::read_edited(home?.join(name), file::TEXT_BYTES_MAX).ok();
        let info = text("data/upgrade-info.json").and_then(|it| it.parse::<Value>().ok());
        let upgrade = info.and_then(|info| {
            let height = &info["height"];
            let height = height.as_u64().or_else(|| height.as_str()?.parse().ok())?;
            Some((info["name"].as_str()?.chars().take(NAME_MAX).collect(), height))
        });
        let settings = text("config/app.toml").and_then(|it| it.parse::<toml::Table>().ok());
        let setting = |name: &str| {
            let written = || {
                let value = settings.as_ref()?.get(name)?;
                let number = value.as_integer().and_then(|it| u64::try_from(it).ok());
                number.or_else(|| value.as_str()?.parse().ok())
            };
            flag(command, name).or_else(written).filter(|value| *value > 0)
        };
        Self { upgrade, height: setting("halt-height"), time: setting("halt-time") }
    }

    /// Returns the upgrade's halt, if a node at `height` is at most `early` blocks before it.
    fn of_upgrade(&self, height: u64, early: u64) -> Option<Trouble> {
        let (name, at) = self.upgrade.as_ref()?;
        let detail = format!("it has reached the upgrade {name} at height {at}");
        let cure = "run the new version; the chain goes on once two thirds of the power do";
        let trouble = Trouble::new(cause::PLANNED_HALT, detail, cure);
        trouble.filter(|_| (at.saturating_sub(early)..=*at).contains(&height))
    }

    fn is_time_over(&self) -> bool {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        self.time.is_some_and(|time| now >= time)
    }
}

/// Returns the value of the last `--name VALUE` or `--name=VALUE`.
fn flag(command: &[String], name: &str) -> Option<u64> {
    command.iter().enumerate().rev().find_map(|(at, word)| {
        match word.strip_prefix("--")?.strip_prefix(name)? {
            "" => command.get(at + 1)?.parse().ok(),
            rest => rest.strip_prefix('=')?.parse().ok(),
        }
    })
}

fn by_setting(name: &str) -> Option<Trouble> {
    let cure = format!("do the planned work, set {name} to 0, and start it again");
    Trouble::new(cause::PLANNED_HALT, format!("it has reached its {name}"), cure)
}

impl HaltMemory {
    fn of_running(&mut self, plans: &Plans, height: u64, is_overdue: bool) -> Option<Trouble> {
        let early = u64::from(is_overdue);
        // A process that is further on has started without this setting.
        let is_near = |at: u64| (at.saturating_sub(early)..=at.saturating_add(1)).contains(&height);
        let reached = if plans.height.is_some_and(is_near) {
            by_setting("halt-height")
        } else {
            by_setting("halt-time").filter(|_| is_overdue && plans.is_time_over())
        };
        if reached.is_some() {
            self.halted_at = Some(height);
        }
        self.halted_at = self.halted_at.filter(|at| height <= at.saturating_add(1));
        // The first operators to remove the setting wait for the others, which is no stall either.
        let waiting = || {
            let cure = "wait until two thirds of the power have ended theirs";
            Trouble::new(cause::PLANNED_HALT, "it has just ended its planned halt", cure)
        };
        let by_upgrade = plans.of_upgrade(height, early);
        by_upgrade.or(reached).or_else(|| self.halted_at.and_then(|_| waiting()))
    }

    /// A start with a setting that is due would halt again, however far the node has come.
    fn of_stopped(&mut self, plans: &Plans, height: u64) -> Option<Trouble> {
        let reached = if plans.height.is_some_and(|at| height.saturating_add(UNSEEN) >= at) {
            by_setting("halt-height")
        } else {
            by_setting("halt-time").filter(|_| plans.is_time_over())
        };
        if reached.is_some() {
            self.halted_at = Some(plans.height.map_or(height, |at| at.max(height)));
        }
        plans.of_upgrade(height, UNSEEN).or(reached)
    }
}

impl HaltWatch {
    pub(super) fn new(home: Option<PathBuf>, command: Vec<String>) -> Self {
        Self { home, command: command.into(), memory: Arc::default() }
    }

    /// Returns the halt at which the running node stands.
    pub(super) async fn of_running(
        &self,
        height: u64,
        is_overdue: bool,
        deadline: Duration,
    ) -> Option<Trouble> {
        self.judge(deadline, move |memory, plans| memory.of_running(plans, height, is_overdue))
            .await
    }

    /// Returns the halt that has ended the node's process. `height` is its last known one.
    pub(super) async fn of_stopped(&self, height: u64, deadline: Duration) -> Option<Trouble> {
        self.judge(deadline, move |memory, plans| memory.of_stopped(plans, height)).await
    }

    async fn judge(
        &self,
        deadline: Duration,
        judge: impl FnOnce(&mut HaltMemory, &Plans) -> Option<Trouble> + Send + 'static,
    ) -> Option<Trouble> {
        let (home, command) = (self.home.clone(), Arc::clone(&self.command));
        let judged = async {
            let mut memory = Arc::clone(&self.memory).lock_owned().await;
            let work = move || {
                let plans = Plans::read(home.as_deref(), &command);
                judge(&mut memory, &plans)
            };
            blocking::run(work).await.ok().flatten()
        };
        patience::timeout(deadline, judged).await.ok().flatten()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn detail(trouble: Option<Trouble>) -> String {
        trouble.map(|it| it.detail).unwrap_or_default()
    }

    #[test]
    fn plans_are_read_from_the_files_and_a_flag_wins() {
        let home = tempfile::tempdir().unwrap();
        assert_eq!(Plans::read(Some(home.path()), &[]), Plans::default());
        for (name, text) in [
            (
                "data/upgrade-info.json",
                r#"{"name":"v2","time":"0001-01-01T00:00:00Z","height":90}"#,
            ),
            ("config/app.toml", "halt-height = 70\nhalt-time = 0\n[api]\nenable = false\n"),
        ] {
            std::fs::create_dir(home.path().join(name).parent().unwrap()).unwrap();
            std::fs::write(home.path().join(name), text).unwrap();
        }
        let upgrade = Some(("v2".to_owned(), 90));
        let wanted = Plans { upgrade, height: Some(70), time: None };
        assert_eq!(Plans::read(Some(home.path()), &[]), wanted);
        for (words, height) in [("--halt-height 80", Some(80)), ("--halt-height=0", None)] {
            let command = Vec::from_iter(words.split(' ').map(str::to_owned));
            assert_eq!(Plans::read(Some(home.path()), &command).height, height);
        }
    }

    #[test]
    fn an_upgrade_explains_nothing_before_or_after_its_height() {
        let plans = Plans { upgrade: Some(("v2".to_owned(), 90)), ..Plans::default() };
        let running =
            |height, late| HaltMemory::default().of_running(&plans, height, late).is_some();
        assert_eq!([88, 89, 90, 91].map(|at| running(at, true)), [false, true, true, false]);
        assert!(!running(89, false));
        let stopped = |height| HaltMemory::default().of_stopped(&plans, height).is_some();
        assert_eq!([50, 88, 90, 91].map(stopped), [false, true, true, false]);
    }

    #[test]
    fn a_halt_by_a_setting_lasts_until_the_chain_goes_on() {
        let (set, unset) = (Plans { height: Some(70), ..Plans::default() }, Plans::default());
        let mut memory = HaltMemory::default();
        assert_eq!(memory.of_running(&set, 60, true), None, "an earlier stall is an outage");
        assert_eq!(memory.of_stopped(&set, 60), None, "and so is an earlier crash");
        assert_eq!(detail(memory.of_stopped(&set, 69)), "it has reached its halt-height");
        assert_eq!(memory.of_stopped(&unset, 70), None, "it may start again");
        assert!(detail(memory.of_running(&unset, 70, true)).contains("has just ended"));
        assert_eq!(memory.of_running(&unset, 72, true), None);
        assert_eq!(memory.of_running(&set, 80, true), None, "the process lacks the setting");

        let timed = Plans { time: Some(1), ..Plans::default() };
        assert_eq!(memory.of_running(&timed, 80, false), None);
        assert_eq!(detail(memory.of_running(&timed, 80, true)), "it has reached its halt-time");
    }
}
