//! Two of three voters approve a script that three hosts have, in a deployment from `quorate up`.
//!
//! The figure is the time from the start of the last voter's command until the script has started on
//! every host. Each script writes down the time at which it began.

use std::fs;
use std::io::Write as _;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, ensure};
use quorate_harness::ports;
use quorate_harness::process::{isolated, write_executable};

use super::Scenario;

pub(super) const SCENARIO: Scenario =
    Scenario { name: "run", figure: "run_seconds", limit: 1.0, measure };

/// The host that `init` writes comes first.
const HOSTS: [&str; 3] = ["local", "second", "third"];
const SCRIPT: &str = "#!/bin/sh\ndate +%s.%N >>\"started-$QUORATE_MEMBER\"\n";

/// A deployment's directory. Dropping it stops the daemons.
struct Site<'a> {
    quorate: &'a Path,
    directory: &'a Path,
}

impl Site<'_> {
    fn run(&self, line: &str) -> Result<()> {
        let mut command = isolated(self.quorate);
        let output = command.args(line.split(' ')).current_dir(self.directory).output()?;
        ensure!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }
}

impl Drop for Site<'_> {
    fn drop(&mut self) {
        if let Err(error) = self.run("down") {
            eprintln!("{error:#}");
        }
    }
}

fn measure(quorate: &Path, directory: &Path) -> Result<f64> {
    let site = Site { quorate, directory };
    write_executable(&directory.join("note.sh"), SCRIPT);
    site.run(&format!("init --action note=./note.sh --port {}", ports::block(6)))?;
    let mut file = fs::File::options().append(true).open(directory.join("quorate.toml"))?;
    for host in &HOSTS[1..] {
        writeln!(file, "[host.{host}.action.note]\ncommand = [\"./note.sh\"]")?;
    }
    site.run("up")?;
    site.run("run note --confirm --no-wait")?;

    let voted = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs_f64();
    site.run("run note --confirm --context ben")?;
    let mut last = 0.0_f64;
    for host in HOSTS {
        let noted = fs::read_to_string(directory.join(format!("started-{host}")));
        let noted = noted.with_context(|| format!("the script did not run on {host}"))?;
        let started: f64 = noted.trim().parse().with_context(|| format!("{host} ran {noted:?}"))?;
        ensure!(started > voted, "the script ran on {host} before the last vote");
        last = last.max(started - voted);
    }
    Ok(last)
}
