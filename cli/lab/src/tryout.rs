//! Tries each command of a system file before any fault, so that a mistake shows early and by name.
//!
//! Commands that may write run once on hosts that have no cluster and are then discarded. Commands
//! that only look run on each new cluster, where the true answers are known.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use quorate_proto::shell;
use quorate_systems::system_file::{Expected, FileCommand, SystemFile};

use super::subject::Step;
use super::threads::on_each;
use super::{Host, Lab, Mode, Output, Result, Site, Subject, failed};

/// The time for which a command runs on a host without a cluster, where it may wait for ever.
const GLANCE: Duration = Duration::from_secs(3);
/// The time in which a command must give its answer on a cluster that works.
const ANSWER_MAX: Duration = Duration::from_secs(20);
/// The time for the probe of a suspended member. It ends before the agents can restart that member.
const PROBE_MAX: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(300);
pub(super) const OTHER_DATA: &str = "[directories] other_data";
pub(super) const WRITABLE: &str = "[directories] writable";

/// The findings on the hosts without a cluster.
#[derive(Debug, Clone, Default)]
pub(super) struct Tryout {
    /// The directories besides `data` that start empty on every host. Their parents are writable.
    pub private: Vec<PathBuf>,
    /// How far the real start command was tried, if the test replaces it.
    pub real_command: Option<String>,
}

impl Tryout {
    /// Tries the commands that may write.
    pub(super) fn run(subject: &Subject) -> Result<Self> {
        let mut tryout = Self::default();
        if subject.file().is_none() {
            return Ok(tryout);
        }
        loop {
            let lab = Lab::create(subject, Mode::Histories, &tryout.private)?;
            lab.progress("trying the file's commands on hosts without a cluster");
            let hosts = lab.add_members(3)?;
            let prepared = on_each(&hosts, |host| lab.prepare(host));
            // The directories may be known only from the configuration that `create` writes, and
            // `create` may have failed because they were read-only.
            let is_first = tryout.private.is_empty();
            tryout.private.extend(lab.private_directories(&hosts));
            if prepared.is_err() && is_first && !tryout.private.is_empty() {
                continue;
            }
            let tried = prepared.and_then(|()| lab.try_without_cluster(&hosts));
            tryout.real_command = tried.map_err(|failure| lab.give_up(failure, true))?;
            return Ok(tryout);
        }
    }
}

impl Site {
    fn commands(&self) -> Vec<FileCommand<'_>> {
        self.subject.file().map(SystemFile::commands).unwrap_or_default()
    }

    /// Runs a command of the file on `host`, with the values of `member`.
    fn try_as(&self, host: Host, member: &str, command: &FileCommand, limit: Duration) -> Output {
        let words = command.words(self.values_of(host, member), &self.client_address(host));
        // `snapshot` writes its copy there.
        let script = format!(
            "copy=$(mktemp -d); QUORATE_DIR=$copy {}; code=$?; rm -rf $copy; exit $code",
            shell::command(words)
        );
        let output = self.execute(host, &script, &[], limit);
        self.note(format_args!("{host}: {} {}", command.name, output.in_full()));
        output
    }

    fn try_on(&self, host: Host, command: &FileCommand, limit: Duration) -> Output {
        self.try_as(host, self.member(host).unwrap_or_default(), command, limit)
    }

    /// Returns the paths outside `data` that the command `name` of `[directories]` prints for `member`.
    pub(super) fn directories(&self, host: Host, member: &str, name: &str) -> Result<Vec<String>> {
        let Some(command) = self.commands().into_iter().find(|command| command.name == name) else {
            return Ok(Vec::new());
        };
        let output = self.try_as(host, member, &command, ANSWER_MAX);
        let printed = output.require(format_args!("list the directories on {host}"), name)?;
        let data = self.subject.data(member);
        let is_outside = |path: &&str| path.starts_with('/') && !Path::new(path).starts_with(&data);
        let directory = |path: &str| match path.rsplit_once('/') {
            Some((parent, name)) if name.contains(['*', '?', '[']) => parent.to_owned(),
            Some(_) | None => path.to_owned(),
        };
        let mut all =
            Vec::from_iter(printed.lines().map(str::trim).filter(is_outside).map(directory));
        all.sort();
        all.dedup();
        Ok(all)
    }

    fn private_directories(&self, hosts: &[Host]) -> Vec<PathBuf> {
        let mut all = Vec::new();
        for (member, host) in self.subject.members().into_iter().zip(hosts.iter().cycle()) {
            // The preparation of a host reports a command that fails.
            let printed = |name| self.directories(*host, member, name).unwrap_or_default();
            all.extend(printed(OTHER_DATA).into_iter().map(PathBuf::from));
            // As the parent of a private directory, it becomes writable and keeps its files.
            all.extend(printed(WRITABLE).iter().map(|path| Path::new(path).join(".quorate-lab")));
        }
        all
    }

    /// Requires that the shell can run each command. Returns how the real start command has fared.
    fn try_without_cluster(&self, hosts: &[Host]) -> Result<Option<String>> {
        let (mut commands, mut real) = (self.commands(), None);
        commands.retain(|command| command.expected != Expected::Nothing);
        let refusal = |command: &FileCommand, why: String| {
            failed("use the system file", format!("{} {why}", command.name))
        };
        for command in &commands {
            let search = shell::command(command.search(&self.values(hosts[0])));
            let printed = self.execute(hosts[0], &search, &[], ANSWER_MAX).stdout;
            if let Some(name) = printed.lines().find_map(|line| line.strip_prefix("missing ")) {
                let cure = "install it, or guard it with `command -v` or `test -x`";
                return Err(refusal(command, format!("needs {name}, which is missing; {cure}")));
            }
        }
        for command in &commands {
            // The member starts on a host that no other command has changed.
            let host = match command.expected {
                Expected::Runs => hosts[0],
                Expected::Starts => hosts[1],
                Expected::Yes | Expected::No | Expected::Installed | Expected::Nothing => continue,
            };
            let output = self.try_on(host, command, GLANCE);
            if output.lacks_program() {
                return Err(refusal(command, output.summary()));
            }
            if command.expected == Expected::Starts {
                real = Some(format!(
                    "`command`: [test] command replaced it. In one try of {} s, it {}",
                    GLANCE.as_secs(),
                    output.code.map_or("kept running".to_owned(), |_| output.summary()),
                ));
            }
        }
        Ok(real)
    }

    /// Requires the true answer of each command that only looks, and that a key can be changed.
    pub(super) fn try_on_cluster(&self, members: &[Host]) -> Result<()> {
        if self.subject.file().is_none() {
            return Ok(());
        }
        self.progress("trying the file's commands on the running members");
        for command in self.commands() {
            let is_right: fn(&Output) -> bool = match command.expected {
                Expected::Yes => Output::is_success,
                Expected::No => |output| matches!(output.code, Some(1..=125)),
                Expected::Runs | Expected::Starts | Expected::Installed | Expected::Nothing => {
                    continue;
                }
            };
            let run = |host| self.try_on(host, &command, ANSWER_MAX);
            on_any(members, &command.name, &run, is_right)?;
        }
        for (step, name) in [(Step::Overwrite, "[test] overwrite"), (Step::Delete, "[test] delete")]
        {
            let change = |host| {
                // No client has this key on record, so the checker does not look for it.
                let key = self.new_key();
                let written = self.step(host, Step::Write, key, ANSWER_MAX);
                if written.is_success() { self.step(host, step, key, ANSWER_MAX) } else { written }
            };
            if self.subject.script(step).is_some() {
                on_any(members, name, &change, Output::is_success)?;
            }
        }
        Ok(())
    }

    /// Returns whether the file's probe passes on `host`, although its member is suspended.
    pub(crate) fn probe_misses_hang(&self, host: Host) -> bool {
        let probe = self.commands().into_iter().find(|command| command.name == "`probe`");
        self.subject.probe_only_connects()
            || probe.is_some_and(|probe| self.try_on(host, &probe, PROBE_MAX).is_success())
    }

    /// Describes the first of the repeatable steps of `[join]` that fails on `host`. An agent reports
    /// such a step only once it has given up.
    pub(crate) fn failing_join_step(&self, host: Host, survivor: Host) -> Option<String> {
        let commands = self.commands();
        ["[join] on_survivor", "[join] after"].into_iter().find_map(|name| {
            let command = commands.iter().find(|command| command.name == name)?;
            let words = command.words(self.values(host), &self.client_address(survivor));
            let output = self.run(host, &shell::command(words), ANSWER_MAX);
            (!output.is_success()).then(|| format!("{name} {}", output.summary()))
        })
    }
}

/// Tries a command on the members in turn, because it may be right only on the writer.
fn on_any(
    members: &[Host],
    name: &str,
    run: &dyn Fn(Host) -> Output,
    is_right: fn(&Output) -> bool,
) -> Result<()> {
    let began = Instant::now();
    for (tries, host) in (1..).zip(members.iter().cycle()) {
        let output = run(*host);
        if is_right(&output) {
            break;
        }
        if output.lacks_program() || (tries >= members.len() && began.elapsed() > ANSWER_MAX) {
            let why = format!("on a cluster that works, {name} {}", output.summary());
            return Err(failed("use the system file", why));
        }
        std::thread::sleep(PAUSE);
    }
    Ok(())
}
