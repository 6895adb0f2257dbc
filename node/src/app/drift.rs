//! Finds a change of the member's unit that its gate or its agent cannot follow.
//!
//! The gate reads the unit's command at each start, so most changes just apply. The others must show before
//! the next start, and name their cure. Only an installed agent looks at the unit, because only it knows
//! where the unit's files are. Any agent compares its data directory with that of the running member.

use std::path::{Path, PathBuf};

use quorate_attest::reading::health::Trouble;
use quorate_attest::watch::HostMode;
use quorate_member::host::clock::Clock;
use quorate_member::host::disk_identity::entries;
use quorate_member::host::launch::{Launch, script_words};
use quorate_member::probe::Presence;
use quorate_member::service::Manager;
use quorate_member::service::readiness::PROBE;
use quorate_member::systemd_unit::MemberUnit;
use quorate_member::unit_file::{
    AGENT_UNIT, GATE_DROP_IN, KEPT_DROP_IN, StartLine, UnitFiles, own_command, root_of,
};
use quorate_platform::blocking;
use quorate_systems as systems;
use quorate_systems::directory::{has_data, named_instead, used_instead};
use quorate_systems::system_file::FileStart;

use crate::config::Config;
use crate::gate::{Gate, Refusal, check_not_alone, join_only};
use crate::state::arming;

/// The member starts without its gate.
pub const NO_GATE: &str = "no-gate";
/// The unit has a command that no start runs.
pub const HIDDEN_COMMAND: &str = "hidden-command";
/// The gate would refuse the unit's present settings.
pub const START_REFUSED: &str = "start-refused";
/// The member no longer listens where its agent looks.
pub const OTHER_PORT: &str = "other-port";
/// The running member does not use the directory that its agent reads and its gate guards.
pub const OTHER_DIRECTORY: &str = "other-directory";
/// The causes that lie in a host's set-up.
pub const CAUSES: [&str; 5] = [NO_GATE, HIDDEN_COMMAND, START_REFUSED, OTHER_PORT, OTHER_DIRECTORY];

const UP: &str = "run `sudo quorate up /etc/quorate/agent` on its host";

/// Returns the member's unit and the root directory of its files, if its agent is installed.
pub(super) fn installed_unit(config: &Config) -> Option<(MemberUnit, PathBuf)> {
    let Manager::Unit(unit) = config.remains().manager? else { return None };
    Some((unit, root_of(&config.file)?))
}

/// Returns the first such change. A member that `works` has shown that its log and its port are in place.
pub(super) async fn find(config: &Config, works: bool) -> Option<Trouble> {
    let (unit, root) = installed_unit(config)?;
    let command = Box::pin(unit.command()).await.ok();
    let launch = command.as_ref().map(|it| it.behind_gate().unwrap_or_else(|| it.clone()));
    if let Some(launch) = launch.as_ref().filter(|_| !works)
        && let Some(trouble) = Box::pin(other_port(config, launch)).await
    {
        return Some(trouble);
    }
    if arming::read(&config.file) != HostMode::Armed {
        return None;
    }
    let (own, name, is_read) = (config.clone(), unit.name.clone(), command.is_some());
    let found = blocking::run(move || in_files(&own, &root, &name)).await.ok()?;
    // Files that the agent cannot interpret matter only to a gate that has to.
    if let Some(trouble) = found.unwrap_or_else(|why| refused(&why).filter(|_| !is_read)) {
        return Some(trouble);
    }
    let (command, launch) = (command?, launch?);
    if let Some(used) = Box::pin(other_directory(config, &launch)).await {
        let guarded = config.gate.directory.as_ref()?;
        if works && has_data(guarded) == Some(false) {
            return wrong_directory(&used, guarded);
        }
        let detail =
            format!("its unit keeps the data in {}, which its gate does not guard", used.display());
        let cure = format!("once the data is there, {UP}; or put the former directory back");
        return Trouble::new(START_REFUSED, detail, cure);
    }
    if command.behind_gate().is_none() {
        let is_gated = unit.has_gate_condition().await != Ok(false);
        let detail = format!("systemd has loaded an ExecStart= of {} without the gate", unit.name);
        return Trouble::new(NO_GATE, detail, "run `sudo systemctl daemon-reload` on its host")
            .filter(|_| !is_gated && needs_gate(config));
    }
    let config = config.clone();
    let judged = blocking::run(move || {
        let alone = check_not_alone(&config, &launch, &command.alone_arguments());
        alone.map_err(|setting| format!("{setting} would start it alone"))?;
        // A member that does not work may have lost its log, which other causes explain.
        if works
            && launch.program().is_some()
            && let Err(Refusal::WouldBootstrap { .. }) = join_only(&config, launch)
        {
            return Err("they name a directory without its log".to_owned());
        }
        Ok::<(), String>(())
    });
    let detail =
        format!("its gate would refuse its unit's settings: {}", judged.await.ok()?.err()?);
    Trouble::new(START_REFUSED, detail, "correct them before its next start")
}

/// Finds a running member whose process uses another directory than the configured one.
pub(super) async fn in_process(config: &Config) -> Option<Trouble> {
    let guarded = config.gate.directory.as_ref()?;
    wrong_directory(&Box::pin(running_elsewhere(config, guarded)).await?, guarded)
}

/// Blames the agent's settings only if their directory has no data. Otherwise the member may
/// have left its true data behind, and following it would give that up.
fn wrong_directory(used: &Path, guarded: &Path) -> Option<Trouble> {
    let is_mistyped = has_data(guarded) == Some(false);
    let (used, guarded) = (used.display(), guarded.display());
    let detail = format!("it keeps the data in {used}, but its agent's settings name {guarded}");
    let correct = "correct `data_dir` in quorate.toml, and run `quorate up` on its host";
    if is_mistyped {
        return Trouble::new(OTHER_DIRECTORY, detail, correct);
    }
    let cure = format!("if its true data is in the latter, start it there; otherwise {correct}");
    Trouble::new(START_REFUSED, detail, cure)
}

/// Returns the directory that the running member of `config` uses instead of `directory`.
pub async fn running_elsewhere(config: &Config, directory: &Path) -> Option<PathBuf> {
    Box::pin(used_instead(&config.remains().service()?, directory)).await
}

/// Returns the directory that the member's start command names, if the gate guards another. It runs
/// no command of `config`, so root may call it on the settings of the agent's user.
pub async fn starting_elsewhere(config: &Config) -> Option<PathBuf> {
    let service = config.remains().service().filter(|it| !it.is_started_elsewhere())?;
    named_instead(&service.launch().await.ok()?, config.gate.directory.as_ref()?)
}

/// A member without guarded data, such as a relay, may do without a gate.
fn needs_gate(config: &Config) -> bool {
    config.gate.directory.is_some()
}

/// Checks the unit's files, which systemd may not have loaded yet. This call blocks.
fn in_files(config: &Config, root: &Path, name: &str) -> Result<Option<Trouble>, String> {
    let Some(unit) = UnitFiles::read(root, name)? else { return Ok(None) };
    Ok(in_line(config, root, &unit, unit.start()?))
}

fn refused(why: &str) -> Option<Trouble> {
    let (detail, cure) = why.split_once("; ").unwrap_or((why, "correct the unit"));
    Trouble::new(START_REFUSED, detail, cure)
}

/// Checks the `line` that the unit's files give.
fn in_line(config: &Config, root: &Path, unit: &UnitFiles, line: StartLine) -> Option<Trouble> {
    if !line.has_gate() {
        let has_drop_in = unit.files.iter().any(|file| file.ends_with(GATE_DROP_IN));
        let file = line.setting.file.display();
        let cure = if line.setting.file.extension().is_some_and(|it| it == "conf") {
            format!("give that file a name that sorts before {GATE_DROP_IN}, and {UP}")
        } else {
            UP.to_owned()
        };
        return Trouble::new(NO_GATE, format!("ExecStart= in {file} bypasses its gate"), cure)
            .filter(|_| (has_drop_in || needs_gate(config)) && !unit.has_gate_condition());
    }
    if line.setting.is_in(GATE_DROP_IN)
        && let Ok(Some(agent)) = UnitFiles::read(root, AGENT_UNIT)
        && let Err(why) = unit.check_reaches(&agent.user())
    {
        let mut trouble = refused(&why)?;
        trouble.cure = format!("{UP}; or {}", trouble.cure);
        return Some(trouble);
    }
    if line.words.iter().any(|word| word == "--system-command") {
        return hidden_by_file(config, &unit.own_start().ok()?);
    }
    if line.member_words().is_empty() {
        let own = match own_command(&config.file, &unit.name, []) {
            Ok(own) => own,
            Err(why) => return refused(&why),
        };
        if let Some(program) = own.program().filter(|it| it.try_exists().is_ok_and(|is| !is)) {
            return refused(&format!("{} of its ExecStart= is missing", program.display()));
        }
    }
    let runs = if line.member_words().is_empty() { unit.own_start().ok()? } else { line };
    hidden_by_copy(unit, &runs)
}

/// Finds a change of the unit that is newer than a command which Quorate has once written.
fn hidden_by_copy(unit: &UnitFiles, runs: &StartLine) -> Option<Trouble> {
    let own = unit.without(KEPT_DROP_IN).own_start().ok()?;
    let (copy, file) = (runs.setting.file.display(), own.setting.file.display());
    let cure = if runs.setting.is_in(KEPT_DROP_IN) {
        format!(
            "move the flags that it needs from {copy} into the unit, delete that file, and reload"
        )
    } else {
        runs.setting.is_in(GATE_DROP_IN).then(|| UP.to_owned())?
    };
    let detail = format!("ExecStart= in {file} has changed, but {copy} overrides it");
    Trouble::new(HIDDEN_COMMAND, detail, cure)
        .filter(|_| own.member_words() != runs.member_words() && own.is_newer_than(runs))
}

/// Finds a program or flag of the unit that the system file's `command` lacks.
fn hidden_by_file(config: &Config, own: &StartLine) -> Option<Trouble> {
    let runs = file_start(config)?.command()?.1.words();
    let own_words = Launch::new(&own.words, [], None);
    let words = match own_words.script_at().and_then(|at| own.words.get(at)) {
        None => own.words.clone(),
        Some(script) => match script.rsplit_once("exec ") {
            Some((_, last)) => script_words(last),
            None => script_words(script).into_iter().filter(|it| it.starts_with("--")).collect(),
        },
    };
    let is_run = |word: &String| {
        runs.iter()
            .any(|it| it == word || word.starts_with('/') && word.ends_with(&format!("/{it}")))
    };
    let lacked = words.iter().find(|word| !word.contains('$') && !is_run(word))?;
    // Any other word may be a secret.
    let is_name = lacked.starts_with("--") || lacked.starts_with('/');
    let lacked = lacked.split('=').next().filter(|_| is_name).unwrap_or("a further argument");
    let file = own.setting.file.display();
    let detail =
        format!("ExecStart= in {file} has {lacked}, but the system file's `command` runs instead");
    let cure = "put it into `command` in the system file, or take it out of the unit";
    Trouble::new(HIDDEN_COMMAND, detail, cure)
}

fn file_start(config: &Config) -> Option<FileStart> {
    config.adapter.get(systems::system_file::NAME)?;
    Gate::of(config, Clock::system()).ok()?.file_start(config).ok()?
}

async fn other_port(config: &Config, launch: &Launch) -> Option<Trouble> {
    let mut checks = systems::profiles().filter_map(|profile| profile.start);
    let ports = (checks.find(|check| (check.is_started_by)(launch))?.client_ports)(launch);
    let (port, probe) = (ports.first()?, config.probe.own.as_ref()?);
    let (_, probed) = probe.authorities().next()?.rsplit_once(':')?;
    // A proxy may stand between the agent and its member.
    if ports.iter().any(|port| port == probed) || probe.presence(PROBE).await == Presence::Somebody
    {
        return None;
    }
    let detail = format!("its settings give it the port {port}, but the agents ask at {probed}");
    let cure = "put the port back; or change its address under `members` in quorate.toml, run \
                `quorate apply`, and then `sudo quorate up` on each host";
    Trouble::new(OTHER_PORT, detail, cure)
}

/// Returns the data directory that `launch` or the system's own settings name, if the gate guards another.
pub async fn other_directory(config: &Config, launch: &Launch) -> Option<PathBuf> {
    let guarded = config.gate.directory.as_ref()?;
    if let Some(used) = named_instead(launch, guarded) {
        return Some(used);
    }
    installed_unit(config)?;
    Box::pin(file_start(config)?.other_directory()).await
}

/// Returns the directory to which the agent should follow its member: one that the member would use, and that
/// has data. A system file's unused default also gives way to an empty one.
pub async fn moved_data(config: &Config) -> Option<PathBuf> {
    let command = match config.remains().manager {
        Some(Manager::Unit(unit)) => Box::pin(unit.command()).await.unwrap_or_default(),
        _ => Launch::default(),
    };
    let used = Box::pin(other_directory(config, &command.behind_gate().unwrap_or(command))).await;
    if let Some(used) = used.filter(|used| entries(used).is_ok_and(|all| !all.is_empty())) {
        return Some(used);
    }
    let file = file_start(config).filter(FileStart::guards_unused_default)?;
    Box::pin(file.other_directory()).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_settings_are_blamed_only_if_their_directory_has_no_data() {
        let base = tempfile::tempdir().unwrap();
        let (used, left) = (base.path().join("used"), base.path().join("left"));
        std::fs::create_dir_all(left.join("member")).unwrap();
        let cause = |guarded: &Path| wrong_directory(&used, guarded).unwrap().cause.to_string();
        assert_eq!(cause(&base.path().join("missing")), OTHER_DIRECTORY);
        assert_eq!(cause(base.path()), START_REFUSED, "the true data may lie beside it");
        assert_eq!(cause(&left), START_REFUSED);
    }
}
