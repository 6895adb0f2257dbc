//! A system file on one member's host: the table `[adapter.system]`, and the running of its commands.
//! The adapter and the gate share it.

use std::collections::BTreeMap;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::id::{ClusterId, MemberId};
use quorate_member::agent::Addresses;
use quorate_member::host::disk_identity::resolved;
use quorate_member::host::program::{CallFailed, Output, Program};
use quorate_member::host::{GateConfig, Place};
use quorate_member::profile::HostPort;
use serde::Deserialize;

use super::placeholder::Values;
use super::script::Script;
use super::settings::SystemFile;

/// The time limit of a command that only looks at something.
pub(super) const ASK: Duration = Duration::from_secs(10);

/// The table `[adapter.system]`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SystemTable {
    pub(super) file: PathBuf,
    pub(super) forensic_dir: PathBuf,
    pub(super) members: BTreeMap<String, String>,
}

#[derive(Debug, Clone)]
pub(super) struct Installation {
    pub(super) file: Arc<SystemFile>,
    pub(super) cluster: ClusterId,
    pub(super) member: MemberId,
    /// The agent's folder, in which the commands run.
    pub(super) folder: PathBuf,
    /// The agent's data directory.
    pub(super) state: PathBuf,
    /// The member's data directory.
    pub(super) data: PathBuf,
    pub(super) forensic_dir: PathBuf,
    pub(super) gate: GateConfig,
    configured: BTreeMap<MemberId, HostPort>,
}

impl Installation {
    /// Combines the settings. The error names what is missing.
    pub(super) fn new(
        (file, table): (SystemFile, &SystemTable),
        (cluster, member): (&ClusterId, &MemberId),
        (folder, state): (&Path, &Path),
        gate: &GateConfig,
    ) -> Result<Self, String> {
        let mut configured = BTreeMap::new();
        for (name, address) in &table.members {
            let name: MemberId = name.parse().map_err(|why| format!("in members: {why}"))?;
            let address = address.parse().map_err(|why| format!("in members, {name}: {why}"))?;
            configured.insert(name, address);
        }
        if !configured.contains_key(member) {
            return Err(format!("add the address of {member} to [adapter.system.members]"));
        }
        file.values.check(member.as_str())?;
        let data = gate.directory.as_deref().ok_or("set [gate] directory to the member's data")?;
        Ok(Self {
            file: Arc::new(file),
            cluster: cluster.clone(),
            member: member.clone(),
            folder: resolved(folder),
            state: state.to_owned(),
            data: resolved(data),
            forensic_dir: resolved(&folder.join(&table.forensic_dir)),
            gate: gate.clone(),
            configured,
        })
    }

    /// Returns the members' client addresses, with the changes that are `recorded` since `init`.
    pub(super) fn members(&self, recorded: Option<&Addresses>) -> BTreeMap<MemberId, HostPort> {
        let mut all = self.configured.clone();
        let Some(recorded) = recorded else { return all };
        // A host that was replaced is still at its own address, and not at its successor's.
        for (member, address) in recorded.iter().filter(|(member, _)| **member != self.member) {
            all.extend(address.as_ref().and_then(|it| Some((member.clone(), it.parse().ok()?))));
        }
        all.retain(|member, _| *member == self.member || recorded.contains_key(member));
        all
    }

    pub(super) fn values(&self, recorded: Option<&Addresses>) -> Values {
        let all = self.members(recorded);
        let named = Values::new(self.cluster.as_str(), self.member.as_str());
        let values = all.get(&self.member).into_iter().fold(named, Values::at);
        let all = all.into_iter().map(|(member, address)| (member.to_string(), address));
        values.with_data(&self.data.to_string_lossy()).among(all)
    }

    pub(super) fn program(&self, script: &Script, values: &Values) -> Program {
        script.program(&self.folder, values)
    }

    /// Runs a command that only looks. Any exit status is `Ok`.
    pub(super) async fn ask(
        &self,
        script: &Script,
        values: &Values,
        deadline: Duration,
    ) -> Result<Output, String> {
        let ended = self.program(script, values).ask(deadline).await;
        ended.map_err(|why| format!("{}: {why}", script.setting))
    }

    /// Runs a command whose exit code is its answer, and returns its output for a yes. Many programs
    /// also fail with 1, so only a silent 1 is a no.
    pub(super) async fn question(
        &self,
        script: &Script,
        values: &Values,
        deadline: Duration,
    ) -> Result<Option<String>, String> {
        let output = self.ask(script, values, deadline).await?;
        match output.status.code() {
            Some(0) => Ok(Some(String::from_utf8_lossy(&output.stdout).into_owned())),
            Some(1) if !output.has_errors => Ok(None),
            Some(_) | None => Err(script.failure(&output)),
        }
    }

    /// Returns whether the data directory is missing, or holds only Quorate's own files.
    pub(super) fn is_empty(&self) -> Result<bool, String> {
        let entries = Place::look(&self.gate).and_then(|place| place.data()).map_err(|why| {
            format!(
                "cannot read {}: {why}; give the agent's user access to it",
                self.data.display()
            )
        })?;
        Ok(entries.is_empty())
    }

    /// Returns whether the data directory holds a member's data.
    pub(super) async fn has_data(&self, values: &Values) -> Result<bool, String> {
        let is_empty = self.is_empty()?;
        let Some(script) = self.file.has_data.as_ref().filter(|_| !is_empty) else {
            return Ok(!is_empty);
        };
        let output = self.ask(script, values, ASK).await?;
        match output.status.code() {
            Some(0) => Ok(true),
            // Many programs also fail with 1, and a member without data is overwritten.
            // `ls` and `grep` have 2 both for a missing file and for an unreadable one.
            Some(code @ (1 | 2)) if !output.has_errors => {
                let (data, text) = (self.data.clone(), (code == 1).then(|| script.text()));
                let checked =
                    quorate_platform::blocking::run(move || check_readable(&data, text.as_deref()));
                checked.await.map_err(|why| why.to_string())?.map(|()| false)
            }
            Some(_) | None => Err(script.failure(&output)),
        }
    }
}

/// Checks that `script` could see what it looks for below `data`: `test -e` and `grep -s` answer "no"
/// also when access is denied or the disk fails. Of the files, only those that it names are tried,
/// because packages leave some that only root can read. Without a `script`, all are tried.
fn check_readable(data: &Path, script: Option<&str>) -> Result<(), String> {
    let entries = walkdir::WalkDir::new(data).into_iter();
    for entry in entries.filter_entry(|entry| entry.file_name() != "lost+found") {
        let (path, result) = match entry {
            Ok(entry) => {
                let is_named =
                    script.is_none_or(|it| it.contains(&*entry.file_name().to_string_lossy()));
                (entry.path().to_owned(), if is_named { try_reading(entry.path()) } else { Ok(()) })
            }
            Err(why) => (why.path().unwrap_or(data).to_owned(), Err(io::Error::from(why))),
        };
        if let Some(why) = result.err().filter(|why| why.kind() != io::ErrorKind::NotFound) {
            return Err(format!(
                "cannot read {}: {why}; check the disk, and give the agent's user access to it",
                path.display()
            ));
        }
    }
    Ok(())
}

fn try_reading(path: &Path) -> io::Result<()> {
    if path.metadata()?.is_file() {
        io::copy(&mut std::fs::File::open(path)?.take(1), &mut io::sink())?;
    }
    Ok(())
}

impl Script {
    pub(super) fn program(&self, folder: &Path, values: &Values) -> Program {
        let mut shell = Program::shell(&self.text());
        shell.environment.extend(self.environment(values));
        Program { directory: Some(folder.to_owned()), ..shell }
    }

    /// Describes a run that has not given what it should.
    pub(super) fn failure(&self, output: &Output) -> String {
        format!("{} ended with {}{}", self.setting, output.status, output.cause())
    }

    /// Describes a run that exited with 0, and printed `what` in place of its result.
    pub(super) fn silence(&self, what: &str, output: &Output) -> String {
        format!("{} printed {what}{}", self.setting, output.cause())
    }

    /// Returns the output of a run that exited with 0.
    pub(super) fn success(&self, ended: Result<Output, CallFailed>) -> Result<Output, String> {
        let output = ended.map_err(|why| format!("{}: {why}", self.setting))?;
        if output.status.success() { Ok(output) } else { Err(self.failure(&output)) }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(crate) const SMALLEST: &str = "data = '/srv/store'\nprobe = 'ping'\nread.running = 'state'\nalone.arguments = ['--alone']\n";

    /// Installs the smallest file with `more` settings for n1, in a temporary folder.
    pub(in crate::system_file) fn installed(more: &str) -> (tempfile::TempDir, Installation) {
        let folder = tempfile::tempdir().unwrap();
        let data = resolved(&folder.path().join("member"));
        std::fs::create_dir(&data).unwrap();
        let here = Installation {
            file: Arc::new(SystemFile::parse("s.toml", &format!("{SMALLEST}{more}")).unwrap()),
            cluster: "kv".parse().unwrap(),
            member: "n1".parse().unwrap(),
            folder: folder.path().into(),
            state: folder.path().into(),
            forensic_dir: folder.path().join("copies"),
            gate: GateConfig { directory: Some(data.clone()), ..GateConfig::default() },
            data,
            configured: BTreeMap::new(),
        };
        (folder, here)
    }

    #[tokio::test]
    async fn a_listing_that_silently_finds_nothing_means_no_data() {
        for (command, expected) in [
            ("ls {data}/*.toml", Some(true)),
            ("ls {data}/*.log 2>/dev/null", Some(false)),
            ("ls {data}/*.log", None),
            ("exit 3", None),
        ] {
            let (_folder, here) = installed(&format!("has_data = '{command}'"));
            std::fs::write(here.data.join("a.toml"), "").unwrap();
            assert_eq!(here.has_data(&here.values(None)).await.ok(), expected, "{command}");
        }
    }

    #[test]
    fn a_file_that_has_data_cannot_reach_is_not_taken_for_a_missing_one() {
        let data = tempfile::tempdir().unwrap();
        let check = || check_readable(data.path(), Some("test -e $data/raft.db"));
        // A link to itself fails for root too.
        let break_file = |name| std::os::unix::fs::symlink(name, data.path().join(name)).unwrap();
        break_file("upgrade_info");
        assert_eq!(check(), Ok(()));
        assert!(check_readable(data.path(), None).unwrap_err().contains("upgrade_info"));
        break_file("raft.db");
        assert!(check().unwrap_err().contains("raft.db"));
    }
}
