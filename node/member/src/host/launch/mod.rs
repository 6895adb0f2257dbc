//! A member's start settings: its command, its environment and its configuration file.
//!
//! The gate inspects them for a start-alone setting, and overrides them for one start. The agent
//! reads them to check, before it stops a member, that the gate will be able to do so.

mod container;
mod specification;
pub mod yaml;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::os::unix::ffi::OsStringExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use quorate_platform::file;
use thiserror::Error;

pub(crate) use self::container::Container;

/// The reason why start settings cannot be read or overridden.
#[derive(Debug, Error)]
#[allow(missing_docs, reason = "the names describe the variants and fields")]
pub enum LaunchError {
    #[error(
        "cannot read the member's configuration file {path}: {why}; correct the file or its path"
    )]
    ConfigFile { path: PathBuf, why: String },
    /// The setting is inside a shell script that takes no further arguments.
    #[error(
        "cannot override {name}: it is set inside a shell script in the start command; \
         put the program and its flags directly behind the gate"
    )]
    InScript { name: String },
    #[error("cannot create an in-memory copy of the member's configuration file: {0}")]
    Copy(io::Error),
    #[error("the start command keeps the member's data in {used}, but [gate] directory is {own}")]
    OtherDirectory {
        /// The command's.
        used: PathBuf,
        /// The gate's.
        own: PathBuf,
    },
}

/// A command with its complete environment.
#[derive(Clone, Default)]
pub struct Launch {
    /// The program and its arguments.
    pub command: Vec<OsString>,
    /// Its variables.
    pub environment: BTreeMap<OsString, OsString>,
    directory: Option<PathBuf>,
    /// An in-memory configuration file that the command inherits.
    pub inherited: Option<Arc<File>>,
}

/// Arguments and variables may hold secrets, so only the program is shown.
impl std::fmt::Debug for Launch {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("Launch").field("program", &self.command.first()).finish_non_exhaustive()
    }
}

impl Launch {
    /// Describes a start of `command` in `directory`, or in the current directory.
    pub fn new(
        command: impl IntoIterator<Item = impl Into<OsString>>,
        environment: impl IntoIterator<Item = (OsString, OsString)>,
        directory: Option<PathBuf>,
    ) -> Self {
        let command = command.into_iter().map(Into::into).collect();
        Self { command, environment: environment.into_iter().collect(), directory, inherited: None }
    }

    /// Reads the command and environment of a running process, if this user may.
    pub fn of_process(pid: u32) -> Option<Self> {
        let read = |name: &str| file::read(format!("/proc/{pid}/{name}"), file::SYSTEM_BYTES_MAX);
        let (words, variables) = (read("cmdline").ok()?, read("environ").unwrap_or_default());
        let command = words.split(|byte| *byte == 0).map(|word| OsString::from_vec(word.to_vec()));
        Some(Self::new(command, Self::variables_in(&variables), None))
    }

    /// Parses assignments that zero bytes separate.
    pub(crate) fn variables_in(bytes: &[u8]) -> impl Iterator<Item = (OsString, OsString)> {
        bytes.split(|byte| *byte == 0).filter_map(|word| {
            let mut parts = word.splitn(2, |byte| *byte == b'=').map(<[u8]>::to_vec);
            Some((OsString::from_vec(parts.next()?), OsString::from_vec(parts.next()?)))
        })
    }

    /// Returns the part of the command behind `quorate gate … --`, if it has a gate.
    pub fn behind_gate(&self) -> Option<Self> {
        let gate = self.command.iter().position(|word| word == "gate")?;
        let end = gate + self.command[gate..].iter().position(|word| word == "--")?;
        let mut behind = Self { command: self.command[end + 1..].to_vec(), ..self.clone() };
        // `env NAME=value quorate gate …` passes its variables through the gate.
        for word in self.command[..gate].iter().filter_map(|word| word.to_str()) {
            if let Some((name, value)) = word.split_once('=').filter(|_| !word.starts_with('-')) {
                behind.environment.insert(name.into(), value.into());
            }
        }
        Some(behind)
    }

    /// Returns whether the gate in front of the command has an `--alone-argument`.
    pub fn has_alone_argument(&self) -> bool {
        let gate = self.command.iter().skip_while(|word| *word != "gate");
        let mut options = gate.take_while(|word| *word != "--");
        options.any(|word| word.to_string_lossy().starts_with("--alone-argument"))
    }

    /// Returns the values of that gate's `--alone-argument=`.
    pub fn alone_arguments(&self) -> Vec<OsString> {
        let gate = self.command.iter().skip_while(|word| *word != "gate");
        let options = gate.take_while(|word| *word != "--").filter_map(|word| word.to_str());
        options.filter_map(|word| word.strip_prefix("--alone-argument=")).map(Into::into).collect()
    }

    /// Returns the same start with further arguments.
    #[must_use]
    pub fn with_arguments(mut self, arguments: impl IntoIterator<Item = OsString>) -> Self {
        self.command.extend(arguments);
        self
    }

    /// Returns the first of `options` that the command already contains.
    ///
    /// `-a`, `--a`, `--a=b` and `--a b` are spellings of one option; `--a=false` does not set `--a`.
    /// `_` in a name stands for `-`.
    pub fn contains_option(&self, options: &[OsString]) -> Option<String> {
        let split = |word: &str| -> Vec<String> {
            match flag(word) {
                Some((name, value)) => [format!("-{}", name.replace('_', "-"))]
                    .into_iter()
                    .chain(value.map(str::to_owned))
                    .collect(),
                None => vec![word.to_owned()],
            }
        };
        let options: Vec<String> =
            options.iter().map(|word| word.to_string_lossy().into_owned()).collect();
        let words = self.words();
        options.chunk_by(|_, next| flag(next).is_none()).find_map(|option| {
            let wanted: Vec<String> = option.iter().flat_map(|word| split(word)).collect();
            let is_unset = |word: &&String| {
                wanted.len() == 1 && flag(word).and_then(|(_, value)| value).is_some_and(is_false)
            };
            let present = words.iter().skip(1).filter(|word| !is_unset(word));
            let present: Vec<String> = present.flat_map(|word| split(word)).collect();
            present.windows(wanted.len()).any(|found| found == wanted).then(|| option.join(" "))
        })
    }

    /// Replaces this process with the command. Returns only on failure.
    pub fn exec(&self) -> io::Error {
        match self.to_command() {
            Ok(mut command) => command.exec(),
            Err(error) => error,
        }
    }

    /// Returns the command, and lets it inherit its configuration file.
    pub fn to_command(&self) -> io::Result<Command> {
        let Some((program, arguments)) = self.command.split_first() else {
            return Err(io::Error::other("the command is empty"));
        };
        if let Some(file) = &self.inherited {
            rustix::io::fcntl_setfd(&**file, rustix::io::FdFlags::empty())?;
        }
        let mut command = Command::new(program);
        command.args(arguments).env_clear().envs(&self.environment);
        if let Some(directory) = &self.directory {
            command.current_dir(directory);
        }
        Ok(command)
    }

    /// Returns the command's first word.
    pub fn program(&self) -> Option<&Path> {
        self.command.first().map(Path::new)
    }

    /// Finds `program` as a start of this command would.
    pub fn find(&self, program: &Path) -> Option<PathBuf> {
        let path = self.environment.get(&OsString::from("PATH"));
        super::program::locate(program, &self.path(Path::new("")), path)
    }

    /// Resolves `path` against the command's working directory.
    pub fn path(&self, path: &Path) -> PathBuf {
        self.directory.as_ref().map_or_else(|| path.to_owned(), |directory| directory.join(path))
    }

    /// Returns the command's words, with the argument of `sh -c` or `env -S` split into its own.
    pub fn words(&self) -> Vec<String> {
        let script = self.script_at();
        let split = |(at, word): (usize, &OsString)| {
            let word = word.to_string_lossy();
            if Some(at) == script { script_words(&word) } else { vec![word.into_owned()] }
        };
        self.command.iter().enumerate().flat_map(split).collect()
    }

    /// Returns the words after the first one that names `program`.
    pub fn arguments_of(&self, program: &str) -> Option<Vec<String>> {
        let mut words = self.words().into_iter();
        words.find(|word| Path::new(word).ends_with(program))?;
        Some(words.collect())
    }

    /// Returns the position of the word that a wrapper splits into further words.
    pub fn script_at(&self) -> Option<usize> {
        let mut wrapper = None;
        for (at, word) in self.command.iter().enumerate() {
            let name = Path::new(word).file_name().and_then(|name| name.to_str());
            let word = word.to_string_lossy();
            let short = word.strip_prefix('-').filter(|letters| !letters.starts_with('-'));
            match (name, wrapper) {
                (Some("sh" | "bash" | "dash" | "ash" | "ksh" | "zsh" | "su" | "runuser"), _) => {
                    wrapper = Some('c');
                }
                (Some("env"), _) => wrapper = Some('S'),
                (_, Some(letter)) if short.is_some_and(|letters| letters.ends_with(letter)) => {
                    return Some(at + 1).filter(|next| *next < self.command.len());
                }
                _ => {}
            }
        }
        None
    }
}

/// Splits a shell script into words, without expanding anything.
pub fn script_words(script: &str) -> Vec<String> {
    let words = script.split(|letter: char| letter.is_whitespace() || ";&|()".contains(letter));
    words.map(|word| word.replace(['"', '\'', '\\'], "")).filter(|word| !word.is_empty()).collect()
}

/// Splits `-name`, `--name` or `--name=value`.
pub fn flag(word: &str) -> Option<(&str, Option<&str>)> {
    let rest = word.strip_prefix("--").or_else(|| word.strip_prefix('-'))?;
    let (name, value) = rest.split_once('=').map_or((rest, None), |(name, it)| (name, Some(it)));
    (!name.is_empty()).then_some((name, value))
}

/// Tests for the spellings of false in Go and YAML. Any other value counts as true.
pub fn is_false(value: &str) -> bool {
    let spellings = ["", "0", "f", "false", "n", "no", "off", "null", "~"];
    spellings.iter().any(|spelling| value.eq_ignore_ascii_case(spelling))
}

/// Reads `name value` or `name = value` from a configuration file. Returns `None` if the file does not
/// set it, and `Some(None)` if a file that it includes later may change it.
pub fn last_setting(path: &Path, name: &str) -> Option<Option<String>> {
    let text = file::read_text(path, file::TEXT_BYTES_MAX).ok()?;
    let mut found = None;
    for (key, value) in text.lines().filter_map(|line| line.trim().split_once([' ', '\t', '='])) {
        let value = value.trim_start_matches([' ', '\t', '=']);
        if key.eq_ignore_ascii_case(name) {
            let value = match value.strip_prefix(['"', '\'']) {
                Some(quoted) => quoted.split(['"', '\'']).next(),
                None => value.split_whitespace().next(),
            };
            found = Some(value.map(str::to_owned));
        } else if key == "include" {
            found = Some(None);
        }
    }
    found
}
