//! Lets a test stop or kill this process at a named place. In debug builds alone.
//!
//! The variable `QUORATE_FAILPOINTS` names a folder. Each place that is reached leaves an empty file of
//! its name there. A file `order` in it, `<name> <kill|stop> <n>`, is obeyed by the first process
//! that reaches the place for the n-th time since it saw the order; the file is called `obeyed` then.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use quorate_attest::failpoint::Failpoint;
use quorate_proto::file;
use rustix::process::{Signal, getpid, kill_process};

const VARIABLE: &str = "QUORATE_FAILPOINTS";

static FOLDER: OnceLock<PathBuf> = OnceLock::new();
/// The places reached so far, one bit each.
static REACHED: AtomicU64 = AtomicU64::new(0);
/// How often the ordered place was reached.
static TIMES: AtomicU64 = AtomicU64::new(0);

/// Obeys orders from now on, if the variable is set.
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
        // A test that finds it missing says so.
        drop(std::fs::write(folder.join(format!("{point:?}")), ""));
    }
    if let Some(signal) = ordered(folder, point) {
        // Nothing forbids a process to do it to itself.
        let _done = kill_process(getpid(), signal);
    }
}

/// What is to be done here and now. One process obeys, whoever else saw the order.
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
