//! A bounded queue between a daemon and the destination of its log.
//!
//! Only one thread writes to the destination, so a closed, full or stalled one costs log lines and
//! nothing else. Dropped lines are counted, and reported in the log once it can be written again.

#![expect(clippy::disallowed_types, reason = "every thread logs, also outside the runtime")]

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Write};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_coordinator::telemetry::{LOG_QUEUE_BYTES_MAX, set_dropped_log_lines};

/// The pause before another attempt to report dropped lines, if no new line arrives.
const REPORT_RETRY: Duration = Duration::from_secs(1);
/// The pause before another write to a full non-blocking destination.
const FULL_RETRY: Duration = Duration::from_millis(20);

/// Lines that wait to be written.
#[derive(Default)]
pub(super) struct LogQueue {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    lines: VecDeque<Vec<u8>>,
    /// The size of `lines`, and of the line that is being written.
    bytes: usize,
    /// Lines dropped since the process started.
    dropped: u64,
}

impl State {
    fn count_drop(&mut self) {
        self.dropped += 1;
        set_dropped_log_lines(self.dropped);
    }
}

impl LogQueue {
    /// Queues one line, or drops it if the queue is full. It never waits for the destination.
    pub(super) fn push(&self, line: &[u8]) {
        let mut state = self.lock();
        if state.bytes >= LOG_QUEUE_BYTES_MAX {
            return state.count_drop();
        }
        state.bytes += line.len();
        state.lines.push_back(line.to_vec());
        drop(state);
        self.changed.notify_all();
    }

    /// Waits until every queued line is written or dropped, but at most for `limit`.
    pub(super) fn flush(&self, limit: Duration) {
        drop(self.changed.wait_timeout_while(self.lock(), limit, |state| state.bytes > 0));
    }

    /// Writes lines to `out` for ever. `report` formats the line that states how many were dropped.
    pub(super) fn drain(&self, out: impl Write, report: impl Fn(u64) -> String) -> ! {
        let mut out = Destination { out, is_mid_line: false };
        let mut reported = 0;
        loop {
            let (line, dropped) = self.next(reported);
            if dropped > reported && out.write_line(report(dropped - reported).as_bytes()) {
                reported = dropped;
            }
            let Some(line) = line else { continue };
            let is_written = out.write_line(&line);
            let mut state = self.lock();
            state.bytes -= line.len();
            if !is_written {
                state.count_drop();
            }
            self.changed.notify_all();
        }
    }

    /// Waits for a line, or for the next attempt to report. Also returns the count of dropped lines.
    fn next(&self, reported: u64) -> (Option<Vec<u8>>, u64) {
        let state = self.lock();
        let limit = if state.dropped > reported { REPORT_RETRY } else { Duration::MAX };
        let waited = self.changed.wait_timeout_while(state, limit, |state| state.lines.is_empty());
        let (mut state, _) = waited.unwrap_or_else(PoisonError::into_inner);
        (state.lines.pop_front(), state.dropped)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Each call is one line, as `tracing_subscriber` writes them.
impl Write for &LogQueue {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.push(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct Destination<W> {
    out: W,
    /// Whether a failed write has left part of a line behind.
    is_mid_line: bool,
}

impl<W: Write> Destination<W> {
    /// Writes `line` at the start of a line, and returns whether all of it was written.
    fn write_line(&mut self, line: &[u8]) -> bool {
        (!self.is_mid_line || self.write_all(b"\n")) && self.write_all(line)
    }

    fn write_all(&mut self, mut rest: &[u8]) -> bool {
        while !rest.is_empty() {
            match self.out.write(rest) {
                Ok(written @ 1..) => {
                    rest = rest.get(written..).unwrap_or_default();
                    self.is_mid_line = !rest.is_empty();
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    std::thread::sleep(FULL_RETRY);
                }
                Ok(0) | Err(_) => return false,
            }
        }
        true
    }
}
