//! Lets a test stop or kill this process at a named failpoint. Debug builds only.
//!
//! `QUORATE_FAILPOINTS` names a directory. Each failpoint that is reached creates an empty file of
//! its name there. A file `order` with the content `<name> <kill|stop> <n>` applies to the first
//! process that reaches the failpoint for the n-th time after seeing the order. That process
//! renames the file to `obeyed`.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use quorate_attest::failpoint::Failpoint;
use quorate_platform::file;
use rustix::process::{Signal, getpid, kill_process};

const VARIABLE: &str = "QUORATE_FAILPOINTS";

static FOLDER: OnceLock<PathBuf> = OnceLock::new();
/// The failpoints reached so far, one bit each.
static REACHED: AtomicU64 = AtomicU64::new(0);
/// The number of times that the ordered failpoint was reached.
static TIMES: AtomicU64 = AtomicU64::new(0);

/// Enables failpoints if the variable is set.
pub(crate) fn listen() {
    if let Some(folder) = std::env::var_os(VARIABLE) {
        FOLDER.get_or_init(|| folder.into());
        Failpoint::on_reach(reached);
    }
}

fn reached(point: Failpoint) {
    let Some(folder) = FOLDER.get() else { return };
    let bit = 1_u64 << (point as u64);
    if REACHED.fetch_or(bit, Ordering::Relaxed) & bit == 0 {
        // If this fails, the test reports the missing file.
        drop(std::fs::write(folder.join(format!("{point:?}")), ""));
    }
    if let Some(signal) = ordered(folder, point) {
        // A process may always signal itself.
        let _done = kill_process(getpid(), signal);
    }
}

/// Returns the signal to raise at this failpoint, if any. Only one process executes an order.
fn ordered(folder: &Path, point: Failpoint) -> Option<Signal> {
    let order = file::read_text(folder.join("order"), file::LINE_BYTES_MAX).ok()?;
    let mut words = order.split_whitespace();
    if words.next()? != format!("{point:?}") {
        return None;
    }
    let signal = match words.next()? {
        "kill" => Signal::KILL,
        "stop" => Signal::STOP,
        _ => return None,
    };
    let wanted: u64 = words.next()?.parse().ok()?;
    if TIMES.fetch_add(1, Ordering::Relaxed) + 1 < wanted {
        return None;
    }
    std::fs::rename(folder.join("order"), folder.join("obeyed")).ok()?;
    TIMES.store(0, Ordering::Relaxed);
    Some(signal)
}
