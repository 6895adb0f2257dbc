//! A daemon's log: its format, its level, and its last lines at exit.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::fs::File;
use std::io::{self, IsTerminal as _};
use std::os::fd::AsFd as _;
use std::sync::{OnceLock, mpsc};
use std::thread;
use std::time::{Duration, SystemTime};

use clap::ValueEnum;
use quorate_attest::terminal::{escape, escape_json};
use quorate_coordinator::replica::raft::LOG_FILTER;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, Registry, fmt, reload};

use super::log_queue::LogQueue;

/// The environment variable that overrides `log_level`.
pub(super) const LEVEL_VARIABLE: &str = "QUORATE_LOG";
/// The longest wait for the log's destination at exit or after a panic.
const LAST_LINES_WAIT: Duration = Duration::from_secs(2);

/// The queue of this process, if it is a daemon.
static QUEUE: OnceLock<LogQueue> = OnceLock::new();

/// The format of log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum LogFormat {
    /// Human-readable text.
    Pretty,
    /// One JSON object per line.
    Json,
}

/// A handle that changes the level of the running log.
pub(super) struct Log {
    /// `None` if [`LEVEL_VARIABLE`] fixes the level.
    filter: Option<reload::Handle<EnvFilter, Registry>>,
}

impl Log {
    /// Sends the log and panic messages to standard error through a [`LogQueue`].
    pub(super) fn start(format: Option<LogFormat>) -> io::Result<Self> {
        let is_pretty =
            format.map_or_else(|| io::stderr().is_terminal(), |it| it == LogFormat::Pretty);
        let queue = QUEUE.get_or_init(LogQueue::default);
        // A descriptor of its own, so that a stalled write does not hold the lock of `io::stderr`.
        let out = File::from(io::stderr().as_fd().try_clone_to_owned()?);
        let drain = move || queue.drain(out, |count| dropped_line(count, is_pretty));
        thread::Builder::new().name("log".to_owned()).spawn::<_, ()>(drain)?;
        queue_panics(queue);

        let variable = std::env::var(LEVEL_VARIABLE).ok().filter(|text| !text.is_empty());
        let (fixed, invalid) = match variable.map(EnvFilter::try_new).transpose() {
            Ok(fixed) => (fixed, None),
            Err(why) => (None, Some(why)),
        };
        let is_fixed = fixed.is_some();
        let (filter, handle) = reload::Layer::new(fixed.unwrap_or_else(|| LOG_FILTER.into()));
        let filtered = tracing_subscriber::registry().with(filter);
        let installed = if is_pretty {
            let lines = fmt::layer().fmt_fields(EscapedFields).with_writer(move || queue);
            filtered.with(lines).try_init()
        } else {
            filtered.with(fmt::layer().json().with_writer(move || EscapedJson(queue))).try_init()
        };
        installed.map_err(io::Error::other)?;
        if let Some(why) = invalid {
            tracing::warn!(%why, "{LEVEL_VARIABLE} is invalid and is ignored");
        }
        Ok(Self { filter: (!is_fixed).then_some(handle) })
    }

    /// Applies `filter`, unless [`LEVEL_VARIABLE`] is set. Returns whether it did.
    pub(super) fn set_level(&self, filter: EnvFilter) -> bool {
        self.filter.as_ref().is_some_and(|handle| handle.reload(filter).is_ok())
    }
}

/// Parses the value of `log_level`.
///
/// `EnvFilter` takes any unknown word for the name of a module, so a misspelt level would silence
/// the log. Such a word is refused here.
pub(super) fn parse_level(text: &str) -> Result<EnvFilter, String> {
    let directives: Vec<&str> = text.split(',').map(str::trim).collect();
    let is_level = |word: &str| !word.is_empty() && word.parse::<LevelFilter>().is_ok();
    let is_valid = directives.iter().all(|one| one.rsplit('=').next().is_some_and(is_level));
    let text = directives.join(",");
    let filter =
        EnvFilter::try_new(if text.eq_ignore_ascii_case("info") { LOG_FILTER } else { &text });
    filter.ok().filter(|_| is_valid).ok_or_else(|| {
        "log_level must be error, warn, info, debug or trace, optionally followed by the levels \
         of modules, as in \"info,quorate_node=debug\""
            .to_owned()
    })
}

/// Writes out a daemon's log, and then runs `print`, which may write to standard error.
///
/// A daemon exits even if standard error has stalled. Any other command waits for it.
pub(crate) fn finish(print: impl FnOnce() + Send + 'static) {
    let Some(queue) = QUEUE.get() else { return print() };
    queue.flush(LAST_LINES_WAIT);
    let (done, printed) = mpsc::channel::<()>();
    drop(thread::Builder::new().spawn(move || {
        print();
        drop(done);
    }));
    let _closed_or_late = printed.recv_timeout(LAST_LINES_WAIT);
}

/// Replaces the default panic hook, which would block on a stalled standard error.
fn queue_panics(queue: &'static LogQueue) {
    std::panic::set_hook(Box::new(move |panic| {
        let mut text = format!("thread '{}' {panic}\n", thread::current().name().unwrap_or("?"));
        let backtrace = Backtrace::capture();
        if backtrace.status() == BacktraceStatus::Captured {
            text += &format!("{backtrace}\n");
        }
        queue.push(text.as_bytes());
        queue.flush(LAST_LINES_WAIT);
    }));
}

/// Formats the report of dropped lines. It bypasses the queue and the level, which could drop it.
fn dropped_line(dropped: u64, is_pretty: bool) -> String {
    let message = "log lines were dropped because standard error was closed, full or too slow";
    let timestamp = humantime::format_rfc3339_micros(SystemTime::now()).to_string();
    if is_pretty {
        return format!("{timestamp}  WARN quorate: {message} dropped={dropped}\n");
    }
    let fields = serde_json::json!({ "message": message, "dropped": dropped });
    let line = serde_json::json!({
        "timestamp": timestamp, "level": "WARN", "fields": fields, "target": "quorate",
    });
    format!("{line}\n")
}

/// The fields of the `pretty` format, escaped so that an event is always one inert line.
struct EscapedFields;

impl<'writer> FormatFields<'writer> for EscapedFields {
    fn format_fields<R: RecordFields>(
        &self,
        mut out: Writer<'writer>,
        fields: R,
    ) -> std::fmt::Result {
        let mut plain = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut plain), fields)?;
        out.write_str(&escape(&plain))
    }
}

/// An escaping writer for the `json` format, which writes each event with one call.
struct EscapedJson<W>(W);

impl<W: io::Write> io::Write for EscapedJson<W> {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        self.0.write_all(escape_json(&String::from_utf8_lossy(event)).as_bytes())?;
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}
