//! `quorate up` with the file of real hosts: repeats the library's run while the host waits.

use std::path::Path;
use std::time::Duration;

use quorate_ops::description::DeploymentFile;
use quorate_ops::failure::Failure;
use quorate_ops::host::{Host, Options, Report};
use serde::Serialize;
use tokio::runtime::Runtime;

use crate::command::system;
use crate::env::{Env, interrupted, runtime};
use crate::exit::CommandResult;
use crate::output::{Paper, Tone, View};

/// The pause between two runs of a host that waits.
const PAUSE: Duration = Duration::from_secs(1);

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct HostView {
    changed: bool,
    waiting: bool,
    dry_run: bool,
    #[serde(flatten)]
    report: Report,
}

impl View for HostView {
    fn draw(&self, paper: &mut Paper) {
        let Report { host, changes, warnings, settings, differs_from, .. } = &self.report;
        for (path, text) in settings {
            paper.heading(path.display());
            text.lines().for_each(|line| paper.line(format_args!("  {line}")));
        }
        if self.changed {
            paper.heading(if self.dry_run { "Would change" } else { "Changes" });
            changes.iter().for_each(|change| paper.line(format_args!("  {change}")));
        }
        for warning in warnings {
            paper.toned(Tone::Warn, format_args!("warning: {warning}"));
        }
        if let Some(epoch) = differs_from {
            let fact =
                format!("the file differs from the newest charter that {host} has (epoch {epoch})");
            paper.toned(Tone::Warn, format_args!("warning: {fact}"));
            paper.line("If the file is outdated, repeat this command with the current one.");
            paper.line("If it is newer than the charter, the operators run `quorate apply`.");
        }
        match (self.waiting, self.changed) {
            (true, _) => wait_lines(&self.report).into_iter().for_each(|line| paper.line(line)),
            (_, true) if self.dry_run => paper.line("Nothing was changed."),
            (_, false) if differs_from.is_some() => paper.line("Nothing has changed."),
            (_, true) if differs_from.is_some() => {}
            (_, false) => {
                paper.toned(Tone::Good, format!("✔ {host} matches its file; nothing has changed"));
            }
            (_, true) => paper.toned(Tone::Good, format!("✔ {host} matches its file")),
        }
    }
}

fn wait_lines(report: &Report) -> Vec<String> {
    let Report { host, waiting_for, fingerprint, request, .. } = report;
    let mut lines = Vec::from_iter(waiting_for.iter().map(|it| format!("{host} waits for {it}.")));
    if let (Some(fingerprint), Some(request)) = (fingerprint, request) {
        lines.extend([
            "The operators compare this fingerprint with their screen:".to_owned(),
            format!("  fingerprint = \"{fingerprint}\""),
            format!("If they cannot reach this host, add this to [host.{host}]. It is no secret:"),
            format!("  request = \"{request}\""),
        ]);
    }
    lines
}

pub(super) fn up(path: &Path, mut options: Options, waits: bool, env: &Env) -> CommandResult {
    let (mut changes, mut said) = (Vec::new(), Vec::new());
    loop {
        let mut report = once(path, &options, env)?;
        changes.append(&mut report.changes);
        let waiting = report.waiting_for.is_some();
        if !waiting || !waits {
            let (changed, dry_run) = (!changes.is_empty(), options.dry_run);
            let report = Report { changes, ..report };
            return env.succeed(&HostView { changed, waiting, dry_run, report });
        }
        let lines = wait_lines(&report);
        if lines != said {
            lines.iter().for_each(|line| env.printer.explain(line));
            said = lines;
        }
        options.replace.clear();
        until_interrupted(&runtime()?, async {
            tokio::time::sleep(PAUSE).await;
            Ok(())
        })?;
    }
}

/// Reads the file anew, because another run may have brought a newer one meanwhile.
fn once(path: &Path, options: &Options, env: &Env) -> Result<Report, Failure> {
    let (file, say) = (DeploymentFile::read(path)?, |words: &str| env.printer.explain(words));
    let runtime = runtime()?;
    let host = until_interrupted(&runtime, Host::open(&file, options, &say))?;
    let report = until_interrupted(&runtime, Box::pin(host.up()))?;
    if let Some((config, armed)) = &report.arming {
        system::arm::switch(config, *armed, env)?;
    }
    Ok(report)
}

fn until_interrupted<T>(
    runtime: &Runtime,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    runtime.block_on(async {
        tokio::select! {
            done = work => done,
            signal = tokio::signal::ctrl_c() => Err(interrupted(signal.err())),
        }
    })
}
