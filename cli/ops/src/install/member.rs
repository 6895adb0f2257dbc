//! The facts about the member that an installation needs, from the agent's settings and the member's unit.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use quorate_attest::redact;
use quorate_member::unit_file::{AGENT_UNIT, UnitFiles};
use quorate_node::Config;
use quorate_node::config::moved::{self, Moved};
use quorate_platform::file;
use toml::{Table, Value};

use super::dir::Dir;
use super::folder::{Folder, MEMBER};
use super::machine::PROGRAM;
use super::{Machine, Role, Run, Work, failed, rights, systems};
use crate::failure::Failure;
use crate::files::AGENT_CONFIG;

/// The member beside the agent.
pub(super) struct Member {
    /// The agent's settings, without a move of the data.
    settings: Table,
    /// The move that the agent follows.
    moved: Option<Moved>,
    /// The system file, which is empty if there is none.
    pub(super) system: Table,
    /// The name of its unit, if systemd runs it.
    pub(super) unit: Option<String>,
    /// That unit, if it is installed.
    pub(super) files: Option<UnitFiles>,
    /// The agent's user.
    pub(super) user: String,
    /// Whether the agent controls a container, and so is root.
    pub(super) is_contained: bool,
}

impl Member {
    pub(super) fn read(machine: &Machine, folder: &Folder) -> Result<Self, Failure> {
        let parse = |path: &Path| {
            let Some(bytes) = folder.read(path).map_err(|why| why.to_string())? else {
                return Ok(None);
            };
            let text = file::tidy(&file::decode(&bytes).map_err(|why| why.to_string())?);
            text.parse::<Table>().map(Some).map_err(|why| redact::parser_message(&why))
        };
        let beside = |name: &str| {
            let path = folder.path.join(name);
            parse(&path).map_err(|why| Failure::config(format!("{}: {why}", path.display())))
        };
        let unmoved =
            |path: &Path| if path.ends_with(moved::FILE) { Ok(None) } else { parse(path) };
        let settings = Config::written(&folder.path.join(folder.settings()), &unmoved);
        let mut member = Self {
            settings: settings.map_err(|why| Failure::config(why.to_string()))?,
            moved: beside(moved::FILE)?.and_then(|table| table.try_into().ok()),
            system: Table::new(),
            unit: None,
            files: None,
            user: String::new(),
            is_contained: false,
        };
        if let Some(name) = member.text("adapter.system.file") {
            member.system = beside(name)?.unwrap_or_default();
        }
        if let Some(unit) = member.text("adapter.systemd.unit").map(str::to_owned) {
            let is_legal =
                |letter: char| letter.is_ascii_alphanumeric() || ":_.@\\-".contains(letter);
            if !unit.chars().all(is_legal) || !unit.ends_with(".service") || unit.starts_with('-') {
                return Err(Failure::config(format!("{unit:?} is not the name of a service"))
                    .help("correct `unit` in [adapter.systemd]"));
            }
            member.files = systems::unit_files(machine, &unit)?;
            member.unit = Some(unit);
        }
        member.choose_user(machine, folder.is_new)?;
        Ok(member)
    }

    /// Returns the setting at the dotted `path`.
    pub(super) fn value(&self, path: &str) -> Option<&Value> {
        let mut keys = path.split('.');
        let first = self.settings.get(keys.next()?)?;
        keys.try_fold(first, |value, key| value.get(key))
    }

    pub(super) fn text(&self, path: &str) -> Option<&str> {
        self.value(path)?.as_str()
    }

    /// Returns the directory that the agent guards.
    pub(super) fn directory(&self) -> Option<&str> {
        let written = self.text("gate.directory")?;
        Some(self.moved.as_ref().filter(|it| it.from == written).map_or(written, |it| &it.to))
    }

    /// Returns whether the member's data is in the agent's own state.
    pub(super) fn has_own_directory(&self) -> bool {
        self.directory() == Some(MEMBER)
    }

    /// Refuses a unit that does not exist.
    pub(super) fn check_installed(&self) -> Result<(), Failure> {
        let Some(unit) = self.unit.as_ref().filter(|_| self.files.is_none()) else { return Ok(()) };
        Err(Failure::config(format!("there is no {unit}"))
            .help("install the member's package first"))
    }

    /// The gate must reach the agent's socket, and the agent must read the member's data.
    /// Settings that are not trusted choose no user: only root's own files do.
    fn choose_user(&mut self, machine: &Machine, is_trusted: bool) -> Result<(), Failure> {
        let agent = machine.unit_files(AGENT_UNIT)?;
        rights::check_unit(machine, self.unit.as_deref())?;
        let was_contained = machine.read(&rights::path(rights::CONTAINERS))?.is_some();
        self.is_contained = was_contained || is_trusted && systems::is_in_container(self);
        let named = || {
            let data = systems::owned_directory(self).map(|path| machine.path(path));
            let owner = data
                .and_then(|path| super::machine::account(&path.metadata().ok()?.uid().to_string()));
            let of_file = self.system.get("user").and_then(Value::as_str).map(str::to_owned);
            owner.map(|it| it.name).or(of_file).filter(|_| is_trusted && self.unit.is_some())
        };
        // A gate in front of the command is root, and reaches any agent.
        let unit = self.files.as_ref().filter(|it| !it.has_gate_condition() || is_trusted);
        let of_unit = unit.map(UnitFiles::user);
        // Only a gate that could not reach the agent otherwise changes its user, in the first run as in any other.
        let needed =
            unit.filter(|it| !it.has_gate_condition() && it.check_reaches("root").is_err());
        let needed = needed.map(UnitFiles::user).filter(|user| user != "root");
        let is_installed = !is_trusted || machine.read(&rights::path(rights::MEMBER))?.is_some();
        let present = agent.filter(|_| is_installed).map(|agent| agent.user());
        self.user = machine
            .owners_user(Role::Agent)?
            .or_else(|| self.is_contained.then(|| "root".to_owned()))
            .or(needed)
            .or_else(named)
            .or(present)
            .or(of_unit)
            .unwrap_or_else(|| "quorate-agent".to_owned());
        if !self.user.chars().all(|it| it.is_ascii_alphanumeric() || "_.-".contains(it)) {
            return Err(Failure::config(format!("{:?} is not the name of a user", self.user))
                .help("correct User= of the member's unit, or `user` in the system file"));
        }
        Ok(())
    }

    /// Makes the agent guard the directory to which the member's data has moved.
    pub(super) fn follow_data(&mut self, work: &mut Work<'_>) -> Result<(), Failure> {
        let Some(from) = self.text("gate.directory").filter(|it| it.starts_with('/')) else {
            return Ok(());
        };
        // `doctor` reports a failure.
        let asked =
            work.machine.as_agent(&[PROGRAM, "gate", "--moved-data", "--config", AGENT_CONFIG]);
        let Some(to) = asked.and_then(Result::ok).filter(|it| it.starts_with('/')) else {
            return Ok(());
        };
        let guarded = self.directory().unwrap_or(from);
        work.note(format!(
            "The member keeps its data in {to}, so the agent guards that instead of {guarded}."
        ));
        let (folder, moved) =
            (work.machine.folder(Role::Agent), Moved { from: from.to_owned(), to });
        work.outcome.restart = true;
        work.change("write", folder.join(moved::FILE).display());
        if work.run == Run::Real {
            let text = toml::to_string(&moved).map_err(|why| Failure::config(why.to_string()))?;
            let text =
                format!("# `quorate up` has found the member's data in another place.\n{text}");
            let written =
                Dir::open(&folder).and_then(|it| it.put(moved::FILE, text.as_bytes(), 0o600));
            written.map_err(failed(folder.join(moved::FILE)))?;
        }
        self.moved = Some(moved);
        Ok(())
    }
}
