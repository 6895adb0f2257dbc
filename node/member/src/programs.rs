//! The programs that an agent's configuration names, so that `doctor` can look for each.

use std::io::Read as _;
use std::path::Path;

use tokio::sync::watch;

use crate::host::program::{Program, locate};

/// The bytes of a `#!` line that the kernel reads.
const FIRST_LINE_BYTES: u64 = 256;

/// Each program with the setting that names it. Clones share the list.
#[derive(Debug, Clone, Default)]
pub struct Programs(watch::Sender<Vec<(String, Program)>>);

impl Programs {
    /// Records that `setting` names `program`.
    pub fn note(&self, setting: String, program: &Program) {
        self.0.send_modify(|all| all.push((setting, program.clone())));
    }

    /// Returns each program with its setting.
    pub fn all(&self) -> Vec<(String, Program)> {
        self.0.borrow().clone()
    }
}

/// Returns the reason why `program` would not start. This call blocks.
pub fn start_problem(program: &Program) -> Option<String> {
    let (name, directory) = (program.name(), program.directory.as_deref());
    if let Some(missing) = directory.filter(|it| !it.as_os_str().is_empty() && !it.is_dir()) {
        return Some(format!("the folder {} of {name} is missing", missing.display()));
    }
    match locate(Path::new(name), directory.unwrap_or(Path::new("")), None) {
        Some(file) => file_problem(&file),
        None if name.contains('/') => Some(format!("{name} is missing")),
        None => Some(format!("{name} is not on the agent's PATH")),
    }
}

/// Returns the reason why the existing `file` cannot be executed. This call blocks.
pub fn file_problem(file: &Path) -> Option<String> {
    let may_run = |file: &Path| rustix::fs::access(file, rustix::fs::Access::EXEC_OK).is_ok();
    if !may_run(file) {
        return Some(format!("{} is not executable", file.display()));
    }
    let mut start = Vec::new();
    std::fs::File::open(file).ok()?.take(FIRST_LINE_BYTES).read_to_end(&mut start).ok()?;
    let line = String::from_utf8_lossy(start.strip_prefix(b"#!")?);
    let mut words = line.split('\n').next()?.split([' ', '\t']).filter(|it| !it.is_empty());
    let first = words.next().filter(|it| it.starts_with('/'))?;
    let is_name = |word: &&str| !word.starts_with('-') && !word.contains(['=', '/']);
    let by_env = words.next().filter(is_name).filter(|_| first.ends_with("/env"));
    let is_missing =
        |name: &&str| !locate(Path::new(name), Path::new(""), None).is_some_and(|it| may_run(&it));
    let missing = [first].into_iter().chain(by_env).find(is_missing)?;
    Some(format!("the interpreter {missing:?} of {} is missing", file.display()))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn each_reason_for_a_failed_start_is_named() {
        let folder = tempfile::tempdir().unwrap();
        let problem = |name: &str| {
            start_problem(&Program::in_directory(&[name.to_owned()], folder.path()).unwrap())
        };
        assert_eq!(problem("sh"), None);
        assert!(problem("./absent").unwrap().contains("is missing"));
        assert!(problem("quorate-absent").unwrap().contains("PATH"));
        for (text, mode, expected) in [
            ("#!/bin/sh -e\n", 0o755, None),
            ("#!/usr/bin/env sh\n", 0o755, None),
            ("#!/bin/sh\n", 0o644, Some("not executable")),
            ("#!/bin/sh\r\n", 0o755, Some("interpreter \"/bin/sh\\r\"")),
            ("#!/usr/bin/env quorate-absent\n", 0o755, Some("interpreter \"quorate-absent\"")),
        ] {
            let file = folder.path().join("script");
            std::fs::write(&file, text).unwrap();
            std::fs::set_permissions(&file, std::fs::Permissions::from_mode(mode)).unwrap();
            let found = problem("./script");
            assert_eq!(found.is_some(), expected.is_some(), "{text:?}: {found:?}");
            assert!(found.unwrap_or_default().contains(expected.unwrap_or_default()), "{text:?}");
        }
    }
}
