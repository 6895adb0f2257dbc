//! The lab's own logs, and the copy of all logs that a failed run leaves behind.

use std::fmt::Display;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use quorate_member::host::cause_lines;
use rustix::fs::OFlags;
use uuid::Uuid;

use super::deploy::MEMBER_LOG;
use super::hosts::PATIENCE;
use super::process::{CAUSE_LINES, is_short};
use super::sandbox::Sandbox;
use super::{Host, Output, Result, Site, Write, failed};

/// The transcript for a person to read.
const COMMANDS: &str = "commands.log";
/// The same with every query, and with long entries in full.
const DETAILS: &str = "details.log";
const WRITES: &str = "writes.log";
/// The folders of a host in which logs are looked for.
const FOLDERS: [&str; 3] = ["var/log", "etc/quorate", "tmp"];
/// The extensions of logs, and of the files in which an agent keeps what it knows.
const ENDINGS: [&str; 3] = ["log", "err", "state"];

#[derive(Debug)]
pub(super) struct Logs {
    commands: File,
    details: File,
    writes: File,
}

/// Appends a line in one call, so that the lines of several threads do not mix.
fn append(mut log: &File, text: impl Display) {
    let now = humantime::format_rfc3339_millis(SystemTime::now());
    // A full disk also fails the run's next step, which reports it.
    drop(log.write_all(format!("{now} {text}\n").as_bytes()));
}

impl Logs {
    pub(super) fn create(sandbox: &Sandbox) -> io::Result<Self> {
        let open = |name| OpenOptions::new().create_new(true).append(true).open(sandbox.path(name));
        Ok(Self { commands: open(COMMANDS)?, details: open(DETAILS)?, writes: open(WRITES)? })
    }

    pub(super) fn write(&self, write: &Write, act: impl Display, output: &Output) {
        let Write { key, host, member, result, .. } = write;
        let (took, said) = (write.ended_ms.saturating_sub(write.began_ms), output.stderr.trim());
        let said = said.lines().next_back().unwrap_or_default();
        append(
            &self.writes,
            format_args!("{key} {host} {member} {result:?} {took} ms ({act}) {said}"),
        );
    }
}

/// Copies the files with one of [`ENDINGS`] below `from` into `to`, each under its path with dashes. It follows
/// no link.
fn collect(from: &Path, to: &Path, name: &str) -> io::Result<()> {
    for entry in fs::read_dir(from).into_iter().flatten().flatten() {
        let (path, own) = (entry.path(), entry.file_name().to_string_lossy().into_owned());
        let (kind, name) = (entry.file_type()?, format!("{name}-{own}"));
        if kind.is_dir() {
            collect(&path, to, &name)?;
        } else if kind.is_file()
            && path.extension().is_some_and(|it| ENDINGS.iter().any(|end| it == *end))
        {
            let flags = (OFlags::NOFOLLOW | OFlags::NONBLOCK).bits().cast_signed();
            // A running member may have removed it.
            if let Ok(mut log) = OpenOptions::new().read(true).custom_flags(flags).open(&path) {
                io::copy(&mut log, &mut File::create(to.join(name))?)?;
            }
        }
    }
    Ok(())
}

impl Site {
    /// Adds a line to the transcript.
    pub(crate) fn note(&self, text: impl Display) {
        let text = text.to_string();
        append(&self.logs.details, &text);
        if is_short(&text) {
            append(&self.logs.commands, text);
        } else {
            let start: String = text.chars().take_while(|it| *it != '\n').take(160).collect();
            append(&self.logs.commands, format_args!("{start} … (the rest is in {DETAILS})"));
        }
    }

    /// Records a query, of which a test makes several a second. Its JSON takes one line.
    pub(super) fn note_query(&self, host: Host, script: &str, output: &Output) {
        let said = output.in_full();
        let said = Vec::from_iter(said.lines().map(str::trim)).join(" ");
        append(&self.logs.details, format_args!("{host}$ {script} {said}"));
    }

    /// Returns the lines near the end of a member's output that hold the cause of a failure.
    pub(crate) fn member_log(&self, host: Host) -> Option<String> {
        let member = self.member(host)?;
        let end = self.execute(host, &format!("tail -n 100 {MEMBER_LOG}"), &[], PATIENCE).stdout;
        let lines = cause_lines(&end, CAUSE_LINES).join("\n");
        (!lines.is_empty()).then(|| format!("the log of {member} on {host} includes:\n{lines}"))
    }

    /// Copies the transcript, the clients' record and every host's logs to a new temporary folder.
    pub(crate) fn keep_logs(&self) -> Result<PathBuf> {
        let name = format!("quorate-test-{:08x}", Uuid::new_v4().as_fields().0);
        let folder = std::env::temp_dir().join(name);
        let copy = || {
            fs::DirBuilder::new().mode(0o700).create(&folder)?;
            for name in [COMMANDS, DETAILS, WRITES] {
                fs::copy(self.sandbox.path(name), folder.join(name))?;
            }
            for host in self.hosts().iter().map(ToString::to_string) {
                let disk = self.sandbox.disk(&host);
                let is_plain = |part: &Path| !disk.join(part).is_symlink();
                for place in FOLDERS.iter().filter(|it| Path::new(it).ancestors().all(is_plain)) {
                    collect(&disk.join(place), &folder, &host)?;
                }
            }
            io::Result::Ok(())
        };
        copy().map_err(|why| failed(format_args!("keep the logs in {}", folder.display()), why))?;
        Ok(folder)
    }
}
