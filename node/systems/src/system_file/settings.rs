//! The checked settings of a system file.

use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_attest::start::StartKind;
use quorate_member::host::launch::Launch;
use quorate_platform::file;
use thiserror::Error;

use super::cause::Cause;
use super::directories::DirectoryCommands;
use super::event::TestEvent;
use super::limit::Limit;
use super::placeholder::{Text, Values};
use super::relist::Relist;
use super::script::Script;
use super::values::FileValues;

/// The files in `deploy/systems`, by the name that `--system` takes.
pub(super) const SHIPPED: &[(&str, &str)] = &[
    ("consul", include_str!("../../../../deploy/systems/consul.toml")),
    ("galera", include_str!("../../../../deploy/systems/galera.toml")),
    ("mongodb", include_str!("../../../../deploy/systems/mongodb.toml")),
    ("zookeeper", include_str!("../../../../deploy/systems/zookeeper.toml")),
];

/// A system file that cannot be read or has a mistake. The text names the line and the remedy.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct SystemFileError(pub(super) String);

/// The description of a guarded system by plain commands.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SystemFile {
    /// Its path, or its name if it is shipped.
    pub name: String,
    /// Its contents, with plain line ends.
    pub text: String,
    /// The default client port.
    pub port: Option<u16>,
    /// The commands of `quorate system test`.
    pub test: Option<TestCommands>,
    pub(super) functions: Option<Script>,
    pub(super) data: Text,
    /// Exits with 0 if the data directory holds a member's data.
    pub(super) has_data: Option<Script>,
    pub(super) unit: Option<Text>,
    pub(super) command: Option<Script>,
    /// The commands of `[service]`, by key.
    pub(super) service: Vec<(&'static str, Script)>,
    /// The user as which the unit runs the member.
    pub(super) user: Option<String>,
    pub(super) start_timeout: Duration,
    pub(super) after_start: Option<Script>,
    pub(super) before_restart: Option<Script>,
    /// Writes a consistent copy of the running member's data into `$QUORATE_DIR`.
    pub(super) snapshot: Option<Script>,
    pub(super) probe: Probe,
    pub(super) not_copied: Vec<String>,
    /// The path in the data directory of a file beside which the program refuses to start.
    pub(super) shut_out_file: Option<String>,
    /// Prints the paths of the member's certificates.
    pub(super) certificates: Option<Script>,
    /// The exit code with which the member answers a request to stop.
    pub(super) stop_code: Option<u8>,
    pub(super) causes: Vec<Cause>,
    pub(super) read: Read,
    pub(super) alone: Alone,
    pub(super) first: Option<Steps>,
    pub(super) join: Join,
    pub(super) relist: Option<Relist>,
    pub(super) values: FileValues,
    pub(super) directories: DirectoryCommands,
    pub(super) limits: Vec<Limit>,
    pub(super) probe_tls: Option<ProbeTls>,
    pub(super) warnings: Vec<String>,
}

/// The table `[test]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TestCommands {
    /// Creates a throw-away member's data and configuration.
    pub create: Option<Script>,
    /// Starts that member in the foreground, if the file's own `command` does not.
    pub command: Option<Script>,
    /// Prepares the new cluster for `write`. It runs on one member, once that serves.
    pub setup: Option<Script>,
    /// Writes `{key}`, and exits with 0 only if the write was acknowledged.
    pub write: Script,
    /// Prints every key, one a line. A space and a 2 follow a key that was overwritten.
    pub read: Script,
    /// Gives the existing `{key}` the value 2.
    pub overwrite: Option<Script>,
    /// Deletes `{key}`.
    pub delete: Option<Script>,
    /// Turns a stopped member's data into that of another cluster.
    pub foreign: Option<Script>,
    /// Whether the file also works for five members.
    pub five_members: bool,
    /// Exits with 0 only on the leader, in a system whose other members take writes too.
    pub leader: Option<Script>,
    /// Brings back a stopped member whose data was wiped, without Quorate.
    pub resync: Option<Script>,
    /// The system's own everyday events.
    pub events: Vec<TestEvent>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Probe {
    Url(Text),
    Command(Script),
}

/// The table `[probe_tls]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ProbeTls {
    pub(super) ca: Text,
    /// The agent's certificate and its key.
    pub(super) client: Option<(Text, Text)>,
    pub(super) server_name: Option<Text>,
}

/// The table `[read]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Read {
    pub(super) running: Source,
    pub(super) session: Option<Script>,
    pub(super) stopped: Option<Source>,
    pub(super) interval: Option<Duration>,
}

/// The commands that give one reading.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Source {
    /// One command that prints `key=value` lines.
    Lines(Script),
    /// One command for each key.
    Each(Vec<(&'static str, Script)>),
}

/// The steps around one start.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Steps {
    pub(super) before: Option<Script>,
    pub(super) arguments: Vec<Text>,
    pub(super) after: Option<Script>,
}

impl Steps {
    pub(super) fn arguments(&self, values: &Values) -> Vec<String> {
        self.arguments.iter().map(|argument| argument.fill(values)).collect()
    }
}

/// The table `[alone]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Alone {
    pub(super) steps: Steps,
    pub(super) restart: bool,
    /// Whether every start alone gives the data a history with a new id.
    pub(super) new_history: bool,
    pub(super) cold_start: bool,
    /// Runs on each other member before it starts with its data after a cold start.
    pub(super) before_return: Option<Script>,
    pub(super) detect: Option<Script>,
    /// The files in the data directory that `before` may change, also that of `[first]`.
    pub(super) rewrites: Option<Vec<PathBuf>>,
}

/// The table `[join]`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Join {
    pub(super) steps: Steps,
    pub(super) on_survivor: Option<Script>,
    pub(super) keeps_data: bool,
}

impl Join {
    /// Returns whether a member without data needs more than an ordinary start to join.
    pub(super) fn has_steps(&self) -> bool {
        self.steps != Steps::default() || self.on_survivor.is_some()
    }
}

impl SystemFile {
    /// Loads the file at `name`, or else the shipped file of that name. This call blocks.
    pub fn load(name: &str) -> Result<Self, SystemFileError> {
        match Self::shipped(name).filter(|_| !Self::is_text(name)) {
            Some(shipped) => shipped,
            None if Path::new(name).exists() => Self::read(Path::new(name))?.checked(),
            None => {
                let shipped: Vec<&str> = SHIPPED.iter().map(|(name, _)| *name).collect();
                Err(SystemFileError(format!(
                    "{name}: there is no such file; give the path of a system file, or one of {}",
                    shipped.join(", ")
                )))
            }
        }
    }

    /// Returns the shipped file of this name, whatever the working directory holds.
    pub fn shipped(name: &str) -> Option<Result<Self, SystemFileError>> {
        let (_, text) = SHIPPED.iter().find(|(known, _)| *known == name)?;
        Some(Self::parse(name, text).and_then(|file| file.checked()))
    }

    /// Returns whether there is a text file at `name`, and not the program of the system with that name.
    pub fn is_text(name: &str) -> bool {
        file::read_edited(Path::new(name), file::TEXT_BYTES_MAX)
            .is_ok_and(|text| !text.starts_with("#!") && !text.contains('\0'))
    }

    /// Returns whether a shipped file has this name.
    pub fn is_shipped(name: &str) -> bool {
        SHIPPED.iter().any(|(known, _)| *known == name)
    }

    /// Reads and parses the file at `path`. This call blocks.
    pub fn read(path: &Path) -> Result<Self, SystemFileError> {
        let name = path.display().to_string();
        let text = file::read_edited(path, file::TEXT_BYTES_MAX)
            .map_err(|why| SystemFileError(format!("cannot read {name}: {why}")))?;
        Self::parse(&name, &text)
    }

    /// Has the shell check each command. This call blocks.
    pub(super) fn checked(self) -> Result<Self, SystemFileError> {
        let name = &self.name;
        for script in self.all_scripts() {
            let Script { line, setting, .. } = script;
            let refused = |why| SystemFileError(format!("{name}, line {line}: {setting}: {why}"));
            script.check_syntax().map_err(refused)?;
        }
        Ok(self)
    }

    /// Returns the data directory of the member that `values` names.
    pub fn data(&self, values: &Values) -> String {
        self.data.fill(values)
    }

    /// Returns the text of this file for throw-away members, which their agents run by `[test] command`
    /// or else by `command`. Returns `None` if it has neither.
    pub fn for_test(&self) -> Option<String> {
        let mut file: toml::Table = self.text.parse().ok()?;
        let own = file.get("test").and_then(|test| test.get("command"));
        let command = own.or(file.get("command"))?.clone();
        file.retain(|key, _| !matches!(key, "unit" | "user" | "service"));
        file.insert("command".to_owned(), command);
        // A table sorts its keys, but the order of the causes is their priority.
        let causes = file.remove("cause");
        let mut text = toml::to_string(&file).ok()?;
        for Cause { name, .. } in &self.causes {
            let settings = toml::to_string(causes.as_ref()?.get(name)?).ok()?;
            text.extend(["\n[cause.", name, "]\n", &settings]);
        }
        Some(text)
    }

    /// Returns whether a rejoin has a step that could tell the running members of the new one.
    pub(super) fn reaches_running_members(&self) -> bool {
        let Join { steps, on_survivor, .. } = &self.join;
        let names_survivor =
            |script: &Script| script.uses("survivor") || script.uses("survivor_address");
        self.relist.is_some()
            || on_survivor.is_some()
            || steps.after.is_some()
            || !steps.arguments.is_empty()
            || steps.before.as_ref().is_some_and(names_survivor)
    }

    /// Returns the steps of a start alone on this occasion.
    pub(super) fn steps_alone(&self, start: Option<StartKind>) -> &Steps {
        self.first.as_ref().filter(|_| start == Some(StartKind::First)).unwrap_or(&self.alone.steps)
    }

    /// Returns an option of `[alone]` or `[first]` that `launch` contains. One that `[join]` has too
    /// founds no cluster.
    pub(super) fn alone_argument_in(&self, launch: &Launch, values: &Values) -> Option<String> {
        let of_join = self.join.steps.arguments(values);
        [&self.alone.steps].into_iter().chain(&self.first).find_map(|steps| {
            let all = steps.arguments(values);
            let options = all.chunk_by(|_, next| !next.starts_with('-'));
            let mut options = options.filter(|it| !of_join.windows(it.len()).any(|of| of == *it));
            options
                .find_map(|it| launch.contains_option(&Vec::from_iter(it.iter().map(Into::into))))
        })
    }

    /// Returns the commands that an agent may run.
    pub(super) fn scripts(&self) -> Vec<&Script> {
        let mut all = Vec::from_iter(self.service.iter().map(|(_, script)| script));
        all.extend([&self.command, &self.has_data, &self.snapshot].into_iter().flatten());
        all.extend(&self.read.session);
        all.extend(self.after_start.iter().chain(&self.before_restart));
        if let Probe::Command(script) = &self.probe {
            all.push(script);
        }
        for source in [&self.read.running].into_iter().chain(&self.read.stopped) {
            match source {
                Source::Lines(script) => all.push(script),
                Source::Each(each) => all.extend(each.iter().map(|(_, script)| script)),
            }
        }
        for steps in [&self.alone.steps, &self.join.steps].into_iter().chain(&self.first) {
            all.extend(steps.before.iter().chain(&steps.after));
        }
        all.extend(self.alone.detect.iter().chain(&self.join.on_survivor));
        all.extend(self.alone.before_return.iter().chain(&self.certificates));
        all.extend(self.causes.iter().flat_map(|cause| &cause.when));
        all.extend(self.relist.iter().flat_map(|relist| [&relist.is_current, &relist.update]));
        all.extend(self.directories.scripts().chain(self.limits.iter().map(|limit| &limit.when)));
        all
    }

    pub(super) fn all_scripts(&self) -> impl Iterator<Item = &Script> {
        let cures = self.causes.iter().filter_map(|cause| cause.command.as_ref());
        self.functions.iter().chain(self.scripts()).chain(cures).chain(self.test_scripts())
    }

    pub(super) fn test_scripts(&self) -> impl Iterator<Item = &Script> {
        self.test.iter().flat_map(|test| {
            let optional = [
                &test.create,
                &test.command,
                &test.setup,
                &test.overwrite,
                &test.delete,
                &test.foreign,
                &test.leader,
                &test.resync,
            ];
            let of_events = test.events.iter().flat_map(TestEvent::scripts);
            optional.into_iter().flatten().chain([&test.write, &test.read]).chain(of_events)
        })
    }
}
