//! The result of the last rehearsal of a start alone or a promotion, in the file `rehearsal.state`.
//!
//! A result counts only while the start command and the files of settings that the rehearsal read
//! are unchanged (*true-forecast*).

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use quorate_attest::id::Digest;
use quorate_attest::remediation::Kind;
use quorate_attest::shell;
use quorate_member::host::clock::Clock;
use quorate_member::host::disk_identity::{entries, resolved};
use quorate_member::host::launch::Launch;
use quorate_member::primitive::alone::NO_STEPS;
use quorate_member::service::{MANAGERS, Manager, Service};
use quorate_platform::state_file::{Body, Forget, Format, Header};
use quorate_platform::{blocking, file};
use quorate_proto::pb::v1::HostCheck;
use serde::{Deserialize, Serialize};

use crate::adapters::Adapters;
use crate::config::Config;

const FILE: Format<Record, Forget> = Format::new(
    "rehearsal.state",
    Header::Checked("quorate-rehearsal-state", 2..=2),
    Body::JSON,
    "run `quorate drill recovery` again",
);
/// The drop-ins that give an installed agent its rights.
const DROP_INS: &str = "/etc/systemd/system/quorate-agent.service.d";

/// The result of a rehearsal, with its measurement or its cause.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[serde(tag = "result", content = "message", rename_all = "kebab-case")]
pub enum Outcome {
    /// The copy has served alone.
    #[display("The rehearsal passed: {_0}")]
    Passed(String),
    /// A step has failed, as it would in a recovery.
    #[display("The rehearsal failed: {_0}")]
    Failed(String),
    /// The steps have not run, or their failure proves nothing.
    #[display("The recovery was not tried: {_0}")]
    NotTried(String),
}

#[derive(Debug, Serialize, Deserialize)]
struct Record {
    time: String,
    outcome: Outcome,
    /// The digest of the start command.
    command: String,
    /// The [`fingerprint`] of each file of settings.
    files: BTreeMap<PathBuf, String>,
}

impl Record {
    fn check(&self, name: &str, command: &str, drill: &str) -> HostCheck {
        let time = &self.time;
        let file = self.files.iter().find(|(path, was)| fingerprint(path) != **was);
        let changed = file.map(|(path, _)| path.display().to_string());
        let changed =
            changed.or_else(|| (self.command != command).then(|| "the start command".into()));
        if let Some(setting) = changed {
            let why = format!("{setting} has changed since the rehearsal of {time}");
            return HostCheck::not_tried(name, &why, drill);
        }
        match &self.outcome {
            Outcome::Passed(fact) => {
                HostCheck::passed(name, format!("the rehearsal of {time} passed: {fact}"))
            }
            Outcome::Failed(why) => {
                let fact = format!("the rehearsal of {time} failed: {why}");
                HostCheck::failed(name, fact, format!("correct that, and {drill}"))
            }
            Outcome::NotTried(why) => HostCheck::not_tried(name, why, drill),
        }
    }
}

/// Returns a digest of the owner, mode and contents of a file or directory. It is empty for a missing one.
fn fingerprint(path: &Path) -> String {
    let Ok(facts) = path.metadata() else { return String::new() };
    let contents = if facts.is_dir() {
        let names = BTreeSet::from_iter(entries(path).unwrap_or_default());
        names.iter().flat_map(|name| [name.as_encoded_bytes(), b"/"].concat()).collect()
    } else {
        match facts.is_file().then(|| file::read(path, file::TEXT_BYTES_MAX)) {
            // Certificates are renewed routinely, and have a check of their own.
            Some(Ok(bytes)) if bytes.starts_with(b"-----BEGIN") => Vec::new(),
            Some(Ok(bytes)) => bytes,
            Some(Err(_)) | None => format!("{} {}", facts.len(), facts.mtime()).into_bytes(),
        }
    };
    let rights = format!("{} {} {}\n", facts.uid(), facts.gid(), facts.mode());
    Digest::of(&[rights.into_bytes(), contents].concat()).to_string()
}

/// Returns the kind of recovery that a rehearsal stands for.
pub(crate) fn kind_of(adapters: &Adapters) -> Kind {
    if adapters.of(Kind::DeclareDead).is_ok() { Kind::DeclareDead } else { Kind::Failover }
}

/// Returns the member's manager and its own command, or the reason why no sandbox can start it.
pub(crate) async fn start_of(
    config: &Config,
    adapters: &Adapters,
) -> Result<(Manager, Launch), String> {
    if !adapters.of(kind_of(adapters)).is_ok_and(|it| it.roles().rehearsal.is_some()) {
        return Err(NO_STEPS.to_owned());
    }
    let service = Service::leaving(config.remains());
    let service = service.ok_or_else(|| format!("this agent lacks {MANAGERS}"))?;
    if !matches!(service.manager, Manager::Commands(_)) {
        let launch = service.launch().await?;
        if launch.container().is_none() {
            return Ok((service.manager, launch));
        }
    }
    Err("a container engine or another manager starts the member, outside any sandbox".to_owned())
}

fn digest_of(manager: &Manager, launch: &Launch) -> String {
    // A process inherits the agent's variables, some of which differ at every start.
    let variables = launch.environment.iter().filter(|_| matches!(manager, Manager::Unit(_)));
    let words = launch.command.iter().chain(variables.flat_map(|(name, value)| [name, value]));
    let words: Vec<&[u8]> = words.map(|word| word.as_encoded_bytes()).collect();
    Digest::of(&words.join(&0_u8)).to_string()
}

/// Stores the `outcome` of a rehearsal that has read these `files`.
pub(crate) async fn record(
    config: &Config,
    adapters: &Adapters,
    outcome: Outcome,
    mut files: BTreeSet<PathBuf>,
) -> Result<(), String> {
    let stored = FILE.inside(&config.data_dir);
    let has_failed = stored.read().is_some_and(|it| matches!(it.outcome, Outcome::Failed(_)));
    if has_failed && matches!(outcome, Outcome::NotTried(_)) {
        return Ok(());
    }
    let (manager, launch) = start_of(config, adapters).await?;
    // Arming changes the names in this folder.
    files.remove(file::parent(&config.file));
    files.extend([config.file.clone(), DROP_INS.into()]);
    files.extend(launch.program().and_then(|program| launch.find(program)));
    for (folder, kind) in [(file::parent(&config.file), "toml"), (Path::new(DROP_INS), "conf")] {
        let paths = entries(folder).unwrap_or_default().into_iter().map(|name| folder.join(name));
        files.extend(paths.filter(|path| path.extension().is_some_and(|it| it == kind)));
    }
    let record = Record {
        time: Clock::system().now().utc().to_string(),
        outcome,
        command: digest_of(&manager, &launch),
        files: files.iter().map(|path| (path.clone(), fingerprint(path))).collect(),
    };
    stored.write(&record).map_err(|why| why.to_string())
}

/// Reports the last rehearsal to `quorate doctor`.
pub(crate) async fn check(config: &Config, adapters: &Adapters) -> HostCheck {
    let name = kind_of(adapters).as_str();
    let command = match start_of(config, adapters).await {
        Ok((manager, launch)) => digest_of(&manager, &launch),
        Err(why) => {
            let fix = "try the recovery on a staging cluster, and pass --ignore not-tried";
            return HostCheck::not_tried(name, &why, fix);
        }
    };
    let (stored, settings) = (FILE.inside(&config.data_dir), config.file.clone());
    let checked = blocking::run(move || {
        let drill =
            shell::quorate("drill recovery").option("--config", resolved(&settings).display());
        let drill = format!("run `sudo {drill}` on that host");
        match stored.read() {
            Some(record) => record.check(name, &command, &drill),
            None => HostCheck::not_tried(name, "no recovery was rehearsed on this host", drill),
        }
    });
    checked
        .await
        .unwrap_or_else(|why| HostCheck::unknown(name, why.to_string(), "read the agent's log"))
}

#[cfg(test)]
mod tests {
    use quorate_proto::pb::v1::HostCheckResult;
    use quorate_world::state_file::{assert_frozen, assert_upgrades};

    use super::*;

    #[test]
    fn the_frozen_rehearsal_counts_until_a_setting_changes() {
        let frozen = include_bytes!("../../tests/fixtures/state-files/rehearsal-state-v2");
        let mut record = assert_frozen(&FILE, frozen);
        assert_upgrades(
            &FILE,
            include_bytes!("../../tests/fixtures/rehearsal-state-1/rehearsal.state"),
            frozen,
        );
        assert!(
            record.check("failover", "other", "").fact.contains("the start command has changed")
        );

        let folder = tempfile::tempdir().unwrap();
        let at = |name| folder.path().join(name);
        std::fs::write(at("member.conf"), "a").unwrap();
        std::fs::write(at("member.pem"), "-----BEGIN a").unwrap();
        for (name, text, result) in [
            ("member.conf", "a", HostCheckResult::Passed),
            ("member.pem", "-----BEGIN b", HostCheckResult::Passed),
            ("member.conf", "b", HostCheckResult::Warning),
            ("added.conf", "", HostCheckResult::Warning),
        ] {
            let read = ["", "member.conf", "member.pem"];
            record.files = read.map(|name| (at(name), fingerprint(&at(name)))).into();
            std::fs::write(at(name), text).unwrap();
            assert_eq!(
                record.check("failover", &record.command, "").result(),
                result,
                "{name}: {text}"
            );
        }
    }
}
