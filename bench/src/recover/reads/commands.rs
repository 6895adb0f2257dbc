//! Times each command that only reads, from its start to its exit.

use std::process::Stdio;

use anyhow::{Result, ensure};
use quorate_harness::launcher::Launcher;
use tokio::process::Command;

use super::Stopwatch;
use super::rpcs::Names;
use crate::recover::site::CLUSTER;

/// The exit code of a command that finds no quorum.
const NO_QUORUM: i32 = 4;
/// The exit code of a check that has failed.
const NEGATIVE: i32 = 3;

/// The result that a command must have.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// It succeeds with a quorum or with `--stale`.
    Current,
    /// The same, and it reads the whole log.
    WholeLog,
    /// It names something that this deployment lacks, and must say so.
    Absent,
    /// It asks each coordinator, and needs no quorum.
    Survey,
}

pub(super) async fn time(
    launcher: &Launcher,
    names: &Names,
    watch: &mut Stopwatch<'_>,
) -> Result<()> {
    let Names { decision, proposal, incident, leaf } = names;
    let plain = [
        "status",
        "agent list",
        "budget show",
        "charter show",
        "charter show --settings",
        "decision list",
        "draft list",
        "incident list",
        "log checkpoint",
        "log entries",
        "notify list",
        "proposal list",
        "quorum list",
    ];
    let mut all =
        Vec::from_iter(plain.map(|line| (line.to_owned(), line.to_owned(), Kind::Current)));
    all.extend(
        ["doctor", "hosts status", "key show --webhook"]
            .map(|it| (it.to_owned(), it.to_owned(), Kind::Survey)),
    );
    let decision = format!("{CLUSTER}/{decision}");
    for (name, argument, kind) in [
        ("decision show", decision.as_str(), Kind::Current),
        ("decision certificate", &decision, Kind::Current),
        ("incident show", incident, Kind::Current),
        ("log checkpoint --prove", &leaf.to_string(), Kind::Current),
        ("proposal show", proposal, Kind::Current),
        ("draft list 0000000000000000", "", Kind::Absent),
        ("decision show --evidence", &decision, Kind::Absent),
        ("drill report", "", Kind::Absent),
        ("log verify", "", Kind::WholeLog),
        ("log export", "", Kind::WholeLog),
        ("backup create", "reads.out", Kind::WholeLog),
    ] {
        all.push((name.to_owned(), format!("{name} {argument}"), kind));
    }
    let has_quorum = watch.has_quorum();
    for (name, line, kind) in all {
        let flags = if has_quorum || kind == Kind::Survey { &[""][..] } else { &["", " --stale"] };
        for flag in flags {
            let is_served = has_quorum || !flag.is_empty();
            let line = format!("{line}{flag}");
            let read = async || {
                let words = Vec::from_iter(line.split_whitespace());
                let mut command = Command::from(launcher.client(&[], None, &words));
                let stdout = if kind == Kind::WholeLog { Stdio::null() } else { Stdio::piped() };
                let running =
                    command.stdout(stdout).stderr(Stdio::piped()).kill_on_drop(true).spawn()?;
                let output = running.wait_with_output().await?;
                // A file of the last run would be refused.
                drop(std::fs::remove_file(launcher.logs.join("reads.out")));
                let code = output.status.code().unwrap_or(-1);
                let is_right = match kind {
                    Kind::Current | Kind::WholeLog => code == if is_served { 0 } else { NO_QUORUM },
                    Kind::Absent => {
                        code > 0 && (code != NO_QUORUM || !is_served) || code == 0 && is_served
                    }
                    Kind::Survey if name == "doctor" && !has_quorum => code == NO_QUORUM,
                    Kind::Survey => matches!(code, 0 | NEGATIVE) && !output.stdout.is_empty(),
                };
                let [out, error] =
                    [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
                ensure!(is_right, "it ended with {code}: {out}{error}");
                Ok(())
            };
            watch.time(&format!("{name}{flag}"), kind == Kind::WholeLog, read).await?;
        }
    }
    Ok(())
}
