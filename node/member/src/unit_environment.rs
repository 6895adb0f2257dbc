//! The variables that a unit gets from its `EnvironmentFile=`.
//!
//! systemd reads those files as root, with escapes and values of several lines. The agent imitates none of
//! that: it reads only a file of plain assignments, which is all that it can know before a first start.
//! For any other file it takes the variables that systemd has really passed. The gate records them at each
//! start, and a member without a gate shows them while it runs.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use quorate_platform::file;
use quorate_platform::state_file::{Body, Forget, Format, Header};

use crate::host::launch::Launch;

/// The record in the agent's directory. Each variable is ended by a zero byte.
const RECORD: Format<Variables, Forget> = Format::new(
    "member.environment",
    Header::Checked("quorate-environment", 1..=1),
    Body::Bytes(|all| Ok(to_bytes(all)), |bytes| Some(Launch::variables_in(bytes).collect())),
    "the unit's variables are unknown until its next start",
)
.up_to(file::SYSTEM_BYTES_MAX);
/// The beginnings of the variables by which systemd describes one run of a unit.
const OF_ONE_RUN: [&str; 9] = [
    "INVOCATION_ID",
    "JOURNAL_STREAM",
    "LISTEN_FD",
    "LISTEN_PID",
    "MAINPID",
    "MEMORY_PRESSURE_",
    "NOTIFY_SOCKET",
    "SYSTEMD_EXEC_PID",
    "WATCHDOG_",
];

pub(crate) type Variables = BTreeMap<OsString, OsString>;

/// Reads the files at `paths`, of which a later one overrides an earlier one.
pub(crate) fn read_files(paths: &[String]) -> Result<Variables, String> {
    let mut variables = Variables::new();
    for path in paths {
        match file::read_text(path, file::TEXT_BYTES_MAX) {
            Ok(text) => variables.extend(
                assignments(&text)
                    .ok_or_else(|| format!("{path} has more than lines of NAME=\"value\""))?,
            ),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(format!("cannot read {path}: {error}")),
        }
    }
    Ok(variables)
}

/// Returns the assignments of `text`, unless a line needs more than the removal of its quotes.
fn assignments(text: &str) -> Option<Vec<(OsString, OsString)>> {
    let plain = |line: &str| {
        let is_name = |name: &str| name.chars().all(|it| it.is_ascii_alphanumeric() || it == '_');
        let (name, value) = line.split_once('=').filter(|(name, _)| is_name(name))?;
        let unquoted = |quote| value.strip_prefix(quote)?.strip_suffix(quote);
        let value = unquoted('"').or_else(|| unquoted('\'')).unwrap_or(value.trim_start());
        (!value.contains(['"', '\'', '\\'])).then(|| (name.into(), value.into()))
    };
    let lines = text.lines().map(str::trim);
    lines.filter(|line| !line.is_empty() && !line.starts_with(['#', ';'])).map(plain).collect()
}

/// Records the variables of `launch` in the agent's `directory`, for its user alone, and returns them.
pub fn record(directory: &Path, launch: &Launch) -> Variables {
    let mut variables = launch.environment.clone();
    variables.retain(|name, _| {
        !OF_ONE_RUN.iter().any(|start| name.as_bytes().starts_with(start.as_bytes()))
    });
    // Another user's variables may hold secrets that the agent must not get.
    let user = rustix::process::geteuid().as_raw();
    let is_agent = directory.metadata().is_ok_and(|it| it.uid() == user);
    if is_agent && let Err(error) = RECORD.inside(directory).write_if_changed(&variables) {
        tracing::warn!(%error, "cannot record the member's variables");
    }
    variables
}

/// Returns the variables of the last start that was recorded in the agent's `directory`.
pub(crate) fn recorded(directory: &Path) -> Option<Variables> {
    RECORD.inside(directory).read()
}

fn to_bytes(variables: &Variables) -> Vec<u8> {
    let words = variables.iter().map(|(name, value)| (name.as_bytes(), value.as_bytes()));
    words.flat_map(|(name, value)| [name, b"=", value, b"\0"].concat()).collect()
}

#[cfg(test)]
mod tests {
    use quorate_world::state_file::assert_frozen;

    use super::*;

    #[test]
    fn only_a_file_of_plain_assignments_is_read() {
        for (text, value) in [
            ("# it's a comment\nB=1\nA='x y'\n", Some("x y")),
            ("; comment\nA=--one --two=2\n", Some("--one --two=2")),
            ("A=n1=a,\\\nB=b\n", None),
            ("A=\"one\nB=two\"\n", None),
            ("export A=1\n", None),
        ] {
            let found = assignments(text).map(|all| all.last().unwrap().1.clone());
            assert_eq!(found, value.map(OsString::from), "{text}");
        }
    }

    #[test]
    fn an_unreadable_file_is_an_error_and_a_missing_one_is_empty() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().display().to_string();
        assert_eq!(read_files(&[format!("{path}/missing")]), Ok(Variables::new()));
        assert!(read_files(std::slice::from_ref(&path)).unwrap_err().contains(&path));
    }

    #[test]
    fn a_record_is_private_and_equals_the_frozen_one_in_every_run() {
        let folder = tempfile::tempdir().unwrap();
        let variables = [("ETCD_NAME", "n=1\n"), ("INVOCATION_ID", "7")];
        let launch = Launch::new(["etcd"], variables.map(|(a, b)| (a.into(), b.into())), None);
        record(folder.path(), &launch);
        let expected = Variables::from([("ETCD_NAME".into(), "n=1\n".into())]);
        assert_eq!(
            assert_frozen(
                &RECORD,
                include_bytes!("../../tests/fixtures/state-files/environment-v1")
            ),
            expected
        );
        assert_eq!(recorded(folder.path()), Some(expected));
        assert_eq!(RECORD.inside(folder.path()).path().metadata().unwrap().mode() & 0o777, 0o600);
    }
}
