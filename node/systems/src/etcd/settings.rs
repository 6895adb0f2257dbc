//! etcd's settings: flags, `ETCD_*` variables, or a configuration file that replaces both.
//!
//! The last occurrence of a flag wins. etcd refuses to start if a flag and its variable are both set.

use std::ffi::OsString;
use std::fs::File;
use std::io::Write as _;
use std::os::fd::AsRawFd as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_member::host::launch::yaml::Document;
use quorate_member::host::launch::{Launch, LaunchError, flag, is_false, script_words};
use quorate_platform::file;
use rustix::fs::{MemfdFlags, memfd_create};

/// The setting that starts a member as a single-node cluster.
pub(crate) const FORCE_NEW_CLUSTER: &str = "force-new-cluster";
const CONFIG_FILE: &str = "config-file";
const CONFIG_BYTES_MAX: u64 = 1 << 20;

/// The settings that etcd would start with, as far as the start command shows them.
#[derive(Debug)]
pub struct EtcdSettings {
    launch: Launch,
    file: Option<Document>,
}

impl EtcdSettings {
    /// Reads the settings of `launch`, including its configuration file.
    pub fn read(launch: &Launch) -> Result<Self, LaunchError> {
        let parse = |path: PathBuf| {
            let document = read_text(&path).and_then(|text| Document::parse(&text));
            document.map_err(|why| LaunchError::ConfigFile { path, why })
        };
        Ok(Self { launch: launch.clone(), file: etcd_config_file(launch).map(parse).transpose()? })
    }

    /// Returns the effective value of a setting, named as its flag without dashes.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<String> {
        let value = match &self.file {
            Some(file) => file.values(name).last().map(str::to_owned),
            None => setting(&self.launch, name),
        };
        value.filter(|value| !value.is_empty())
    }

    /// Returns whether a setting has a value, which in a file may be a table.
    pub(super) fn has(&self, name: &str) -> bool {
        self.get(name).is_some() || self.file.as_ref().is_some_and(|file| file.has_table(name))
    }

    /// Returns a setting that names a file or directory, resolved as etcd would.
    #[must_use]
    pub fn path(&self, name: &str) -> Option<PathBuf> {
        self.get(name).map(|path| self.launch.path(Path::new(&path)))
    }

    /// Returns the files of the certificates and authorities, for clients and for peers.
    pub(super) fn certificates(&self) -> Vec<PathBuf> {
        let mut files = Vec::new();
        for side in ["client", "peer"] {
            let names = ["cert-file", "client-cert-file", "trusted-ca-file"];
            let paths = names.into_iter().filter_map(|name| self.security(side, name));
            files.extend(paths.map(|path| self.launch.path(Path::new(&path))));
        }
        files
    }

    /// Returns the certificate that the other members compare with this one's peer URL. They compare
    /// none under auto-TLS, may expect the domain of an SRV discovery, and see a proxy's certificate
    /// if etcd listens without TLS.
    pub(super) fn verified_peer_certificate(&self) -> Option<PathBuf> {
        let is_verified = self.security("peer", "auto-tls").is_none_or(|value| is_false(&value))
            && self.get("discovery-srv").is_none()
            && !self.get("listen-peer-urls")?.contains("http://");
        let path = self.security("peer", "cert-file").filter(|_| is_verified)?;
        Some(self.launch.path(Path::new(&path)))
    }

    /// Returns whether etcd makes a certificate itself, which it does only if it is given none.
    pub(super) fn has_auto_tls(&self) -> bool {
        ["client", "peer"].into_iter().any(|side| {
            self.security(side, "auto-tls").is_some_and(|value| !is_false(&value))
                && self.security(side, "cert-file").is_none_or(|path| path.is_empty())
        })
    }

    /// Returns a TLS setting of the side `client` or `peer`.
    fn security(&self, side: &str, name: &str) -> Option<String> {
        let table = format!("{side}-transport-security");
        match &self.file {
            Some(file) => file.at(&[&table, name]).pop().map(str::to_owned),
            None if side == "peer" => self.get(&format!("peer-{name}")),
            None => self.get(name),
        }
    }
}

/// Returns the first word of the command that names a program called `etcd`.
#[must_use]
pub(crate) fn etcd_program(launch: &Launch) -> Option<PathBuf> {
    let words = launch.words().into_iter().filter(|word| !word.contains('='));
    // A directory of that name is an argument, unless the word also finds a program on the `PATH`.
    let is_program = |word: &Path| !launch.path(word).is_dir() || launch.find(word).is_some();
    words.map(PathBuf::from).find(|word| word.ends_with("etcd") && is_program(word))
}

/// Returns the configuration file that etcd would read.
#[must_use]
pub(crate) fn etcd_config_file(launch: &Launch) -> Option<PathBuf> {
    // Unlike any other flag, an empty one gives way to its variable.
    let sources = [flags(launch, CONFIG_FILE).pop(), variables(launch, CONFIG_FILE).pop()];
    let path = sources.into_iter().flatten().find(|path| !path.is_empty())?;
    Some(launch.path(Path::new(&path)))
}

/// Returns the place where `force-new-cluster` is turned on, if it is.
///
/// Every source counts, even one that another source would override.
pub(super) fn etcd_forces_new_cluster(launch: &Launch) -> Result<Option<String>, LaunchError> {
    if flags(launch, FORCE_NEW_CLUSTER).iter().any(|value| !is_false(value)) {
        return Ok(Some(format!("--{FORCE_NEW_CLUSTER} in the command")));
    }
    if variables(launch, FORCE_NEW_CLUSTER).iter().any(|value| !is_false(value)) {
        return Ok(Some(format!("the variable {}", variable(FORCE_NEW_CLUSTER))));
    }
    let Some(path) = etcd_config_file(launch) else { return Ok(None) };
    let text =
        read_text(&path).map_err(|why| LaunchError::ConfigFile { path: path.clone(), why })?;
    let is_set = match Document::parse(&text) {
        Ok(file) => file.values(FORCE_NEW_CLUSTER).any(|value| !is_false(value)),
        // etcd may understand what this parser does not, so any mention counts.
        Err(_) => text.to_ascii_lowercase().contains(FORCE_NEW_CLUSTER),
    };
    Ok(is_set.then(|| format!("{FORCE_NEW_CLUSTER} in {}", path.display())))
}

/// Returns the same start with these settings overridden. An empty value unsets a setting.
///
/// A configuration file is copied into memory and changed there, so that nothing outlasts the start.
///
/// # Errors
/// [`LaunchError`] if a setting would not take effect.
pub(crate) fn with_etcd_settings(
    launch: &Launch,
    settings: &[(&str, &str)],
) -> Result<Launch, LaunchError> {
    let mut launch = launch.clone();
    let Some(mut document) = EtcdSettings::read(&launch)?.file else {
        for (name, value) in settings {
            set(&mut launch, name, value)?;
        }
        return Ok(launch);
    };
    for (name, value) in settings {
        document.set(name, value);
    }
    let file = memfd_create("etcd-config", MemfdFlags::CLOEXEC);
    let mut file = File::from(file.map_err(|errno| LaunchError::Copy(errno.into()))?);
    file.write_all(document.to_string().as_bytes()).map_err(LaunchError::Copy)?;
    set(&mut launch, CONFIG_FILE, &format!("/proc/self/fd/{}", file.as_raw_fd()))?;
    launch.inherited = Some(Arc::new(file));
    Ok(launch)
}

fn setting(launch: &Launch, name: &str) -> Option<String> {
    flags(launch, name).pop().or_else(|| variables(launch, name).pop())
}

/// Returns every value that the command gives the flag, in order.
fn flags(launch: &Launch, name: &str) -> Vec<String> {
    let words = launch.words();
    let value = |(at, word): (usize, &String)| match flag(word)? {
        (found, _) if found != name => None,
        (_, Some(value)) => Some(value.to_owned()),
        (_, None) if [FORCE_NEW_CLUSTER, "peer-auto-tls"].contains(&name) => {
            Some("true".to_owned())
        }
        (_, None) => words.get(at + 1).cloned(),
    };
    words.iter().enumerate().filter_map(value).collect()
}

/// Returns the variable's inherited value, followed by those that the command assigns.
fn variables(launch: &Launch, name: &str) -> Vec<String> {
    let name = variable(name);
    let inherited = launch.environment.get(&OsString::from(&name));
    let inherited = inherited.map(|value| value.to_string_lossy().into_owned());
    let words = launch.words();
    let assigned = words.iter().filter_map(|word| Some(assignment(word, &name)?.1.to_owned()));
    inherited.into_iter().chain(assigned).collect()
}

fn set(launch: &mut Launch, name: &str, value: &str) -> Result<(), LaunchError> {
    let variable = variable(name);
    let has_flag = !flags(launch, name).is_empty();
    if let Some(at) = launch.script_at() {
        let script = launch.command[at].to_string_lossy().into_owned();
        let is_assigned =
            script_words(&script).iter().any(|word| assignment(word, &variable).is_some());
        let takes_arguments = script.contains("$@") || launch.command[at - 1] == "-S";
        if is_assigned || (has_flag && !takes_arguments) {
            return Err(LaunchError::InScript { name: name.to_owned() });
        }
        if !takes_arguments {
            reassign(launch, &variable, value);
            launch.environment.insert(variable.into(), value.into());
            return Ok(());
        }
    }
    launch.environment.remove(&OsString::from(&variable));
    if value.is_empty() {
        remove_flag(launch, name);
    }
    // Only a script's own flag still needs an empty one behind it.
    let is_needed = !value.is_empty() || !flags(launch, name).is_empty();
    if !reassign(launch, &variable, value) && is_needed {
        let is_switch = name == FORCE_NEW_CLUSTER && value == "true";
        let word = if is_switch { format!("--{name}") } else { format!("--{name}={value}") };
        launch.command.push(word.into());
    }
    Ok(())
}

/// Removes the flag with its value, wherever it is a word of the command.
fn remove_flag(launch: &mut Launch, name: &str) {
    let mut is_value = false;
    launch.command.retain(|word| {
        let word = word.to_string_lossy();
        let own = flag(&word).filter(|(found, _)| *found == name);
        let is_kept = own.is_none() && !is_value;
        is_value = own.is_some_and(|(_, value)| value.is_none());
        is_kept
    });
}

/// Changes every assignment of the variable in the command. Returns whether there was one.
fn reassign(launch: &mut Launch, variable: &str, value: &str) -> bool {
    let mut found = false;
    for word in &mut launch.command {
        let text = word.to_string_lossy().into_owned();
        if let Some((prefix, _)) = assignment(&text, variable) {
            *word = format!("{prefix}{value}").into();
            found = true;
        }
    }
    found
}

fn variable(name: &str) -> String {
    format!("ETCD_{}", name.to_ascii_uppercase().replace('-', "_"))
}

/// Splits `NAME=value` or `--option=NAME=value` in front of the value.
fn assignment<'a>(word: &'a str, variable: &str) -> Option<(&'a str, &'a str)> {
    let rest = flag(word).and_then(|(_, value)| value).unwrap_or(word);
    let value = rest.strip_prefix(variable)?.strip_prefix('=')?;
    Some((&word[..word.len() - value.len()], value))
}

fn read_text(path: &Path) -> Result<String, String> {
    let bytes = file::read(path, CONFIG_BYTES_MAX).map_err(|error| error.to_string())?;
    // Legacy encodings are tolerated, for the sake of comments.
    Ok(file::decode_lossy(&bytes).0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificates_come_from_flags_and_variables_or_else_from_the_file() {
        let folder = tempfile::tempdir().unwrap();
        let yaml = "peer-transport-security:\n  cert-file: c.pem\n  key-file: c.key\n";
        std::fs::write(folder.path().join("e.yaml"), yaml).unwrap();
        for (flag, expected) in
            [("--cert-file=a.pem", &["a.pem", "b.pem"][..]), ("--config-file=e.yaml", &["c.pem"])]
        {
            let variable = (OsString::from("ETCD_PEER_TRUSTED_CA_FILE"), OsString::from("b.pem"));
            let launch = Launch::new(["etcd", flag], [variable], Some(folder.path().to_owned()));
            let expected = Vec::from_iter(expected.iter().map(|name| folder.path().join(name)));
            assert_eq!(EtcdSettings::read(&launch).unwrap().certificates(), expected);
        }
    }

    #[test]
    fn a_directory_called_etcd_neither_hides_the_program_nor_passes_for_it() {
        let base = tempfile::tempdir().unwrap();
        let (data, bin) = (base.path().join("etcd"), base.path().join("bin"));
        [&data, &bin].into_iter().try_for_each(std::fs::create_dir).unwrap();
        std::fs::write(bin.join("etcd"), "").unwrap();
        let program = |command: &[&str]| {
            let path = [("PATH".into(), bin.clone().into())];
            etcd_program(&Launch::new(command, path, Some(base.path().to_owned())))
        };
        assert_eq!(program(&["etcd", "--data-dir", "etcd"]), Some("etcd".into()));
        assert_eq!(program(&["nice", "etcd"]), Some("etcd".into()));
        assert_eq!(program(&["wrapper", "--data-dir", "./etcd"]), None);
        assert_eq!(program(&["wrapper", data.to_str().unwrap()]), None);
    }
}
