//! Processes that use all the CPU time that they can get.
//!
//! Linux shares the CPU among control groups and sessions (autogroups) first, and among their threads second. Busy
//! processes in a session of their own would together weigh as much as one. These are plain children of the benchmark,
//! like the daemons, so each weighs as much as a daemon's thread.

use std::hint::black_box;
use std::os::unix::process::parent_id;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use quorate_harness::process::{Daemon, cpu_time};
use serde::Serialize;
use tokio::time::Instant;

use crate::report::Machine;

const PER_CORE: usize = 50;

/// The load, as it was measured.
#[derive(Debug, Clone, Copy, Serialize)]
#[allow(missing_docs, reason = "a comment would only repeat the name")]
pub struct Load {
    pub processes: usize,
    /// The time for which all of them ran.
    pub minutes: f64,
    /// The load average of the last minute.
    pub average: f64,
    /// Their wall time divided by their CPU time.
    pub slowdown: f64,
}

/// The busy processes. Dropping it kills them.
pub(super) struct Busy {
    processes: Vec<Daemon>,
    complete: Instant,
}

impl Busy {
    pub(super) fn start() -> Result<Self> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["spin", &std::process::id().to_string()]);
        command.stdin(Stdio::null()).stdout(Stdio::null());
        let count = PER_CORE * std::thread::available_parallelism()?.get();
        let processes = (0..count).map(|_| command.spawn().map(Daemon::from));
        let processes =
            processes.collect::<std::io::Result<Vec<_>>>().context("cannot start the load")?;
        Ok(Self { processes, complete: Instant::now() })
    }

    /// Ends the load, and fails if any of it had ended before.
    pub(super) fn stop(mut self) -> Result<Load> {
        let (minutes, average) =
            (self.complete.elapsed().as_secs_f64() / 60.0, Machine::now().load);
        let (mut wall, mut cpu) = (0.0, 0.0);
        for process in &mut self.processes {
            ensure!(process.ended().is_none(), "busy process {} ended early", process.pid());
            wall += process.age().as_secs_f64();
            cpu += cpu_time(process.pid())?.as_secs_f64();
        }
        Ok(Load { processes: self.processes.len(), minutes, average, slowdown: wall / cpu })
    }
}

/// Computes for as long as `parent` is the parent of this process, so that even SIGKILL leaves no load behind.
pub fn spin(parent: u32) {
    while parent_id() == parent {
        for step in 0..100_000_u32 {
            black_box(step);
        }
    }
}
