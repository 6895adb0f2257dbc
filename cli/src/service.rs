//! Runs a coordinator or an agent in this process, and handles its signals.

pub(crate) mod check;
pub(crate) mod ignore;
mod log_queue;
mod logging;
mod settings;
mod supervision;
mod suspension;

use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_coordinator::Coordinator;
use quorate_coordinator::app::{Running, StartError};
use quorate_ops::failure::{Failure, LocalReason, chain};
use tokio::runtime::Runtime;
use tokio::signal::unix::{Signal, SignalKind, signal};

use self::logging::Log;
use self::settings::{InUse, Settings};
use crate::exit::{CommandResult, Exit};

pub(crate) use self::logging::{LogFormat, finish};
pub(crate) use self::supervision::notify_systemd;

/// The time that a suspended coordinator's blocking tasks get to end.
const TASKS_END_WITHIN: Duration = Duration::from_secs(10);
/// The most worker threads of each daemon. Even an idle thread costs CPU time, because `pace` samples it.
const COORDINATOR_WORKERS_MAX: usize = 16;
const AGENT_WORKERS_MAX: usize = 4;
/// The way forward for a coordinator that has lost its store.
const REPLACE: &str = "replace it under a new id and key: run `sudo quorate up --replace=coordinator` \
                       here, and have the operators run `quorate apply`";

/// The kind of deployment that a daemon belongs to. Demo keys must never sign for a real one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// `coordinator run` or `agent run`.
    Real,
    /// A child process of `demo`.
    Demo,
}

/// The runtime, the log and the reload signal of a daemon.
struct Process {
    runtime: Runtime,
    log: Log,
    hangup: Signal,
}

impl Process {
    /// Sets them up. It runs before any file is read, so that an early SIGHUP is not fatal.
    fn start(format: Option<LogFormat>, workers_max: usize) -> Result<Self, Failure> {
        quorate_platform::timer::align();
        let (runtime, hangup) = Self::runtime(workers_max)?;
        Ok(Self { runtime, log: Log::start(format).map_err(no_runtime)?, hangup })
    }

    /// Builds a runtime with its reload signal.
    fn runtime(workers_max: usize) -> Result<(Runtime, Signal), Failure> {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(cores.min(workers_max)).enable_all().build();
        let runtime = runtime.map_err(no_runtime)?;
        let hangup = runtime.block_on(async {
            // With a handler, a log file at the size limit fails the write and not the process.
            drop(signal(SignalKind::from_raw(rustix::process::Signal::XFSZ.as_raw()))?);
            signal(SignalKind::hangup())
        });
        Ok((runtime, hangup.map_err(no_runtime)?))
    }
}

fn no_runtime(error: std::io::Error) -> Failure {
    Failure::local(LocalReason::FileFailed, format!("cannot start the runtime: {error}"))
}

/// Refuses a demo's charter in a real daemon, and the reverse.
fn check_purpose(charter: &Path, purpose: Purpose) -> Result<(), Failure> {
    let text = String::from_utf8_lossy(&quorate_ops::files::read_note(charter)?).into_owned();
    let origin = text.lines().find_map(|line| line.strip_prefix("origin ")).unwrap_or_default();
    let is_demo = origin.split('/').any(|part| part == "demo");
    match (is_demo, purpose) {
        (true, Purpose::Real) => Err(Failure::config(format!(
            "{}: is a demo's charter, which a real daemon must not use",
            charter.display()
        ))
        .help("quorate init")),
        (false, Purpose::Demo) => {
            Err(Failure::config(format!("{}: is a real charter, not a demo's", charter.display())))
        }
        (true, Purpose::Demo) | (false, Purpose::Real) => Ok(()),
    }
}

/// Properties of a daemon's configuration error.
pub(crate) trait ConfigRefused: std::error::Error {
    /// Returns whether the file does not exist.
    fn is_missing(&self) -> bool;
    /// Returns whether the message names the file.
    fn names_file(&self) -> bool;
}

impl ConfigRefused for quorate_coordinator::runtime::config::ConfigError {
    fn is_missing(&self) -> bool {
        matches!(self, Self::Missing { .. })
    }

    fn names_file(&self) -> bool {
        matches!(self, Self::Missing { .. } | Self::Read { .. })
    }
}

impl ConfigRefused for quorate_node::ConfigError {
    fn is_missing(&self) -> bool {
        matches!(self, Self::Missing { .. })
    }

    fn names_file(&self) -> bool {
        matches!(self, Self::Missing { .. } | Self::Read { .. })
    }
}

/// Converts a configuration error to a failure, and suggests `init` if the file is missing.
pub(crate) fn refused(config: &Path, error: &impl ConfigRefused) -> Failure {
    let words = chain(error);
    let message = if error.names_file() { words } else { format!("{}: {words}", config.display()) };
    let failure = Failure::config(message);
    if error.is_missing() {
        return failure
            .help("create one with `quorate init`, or name another with `--config FILE`");
    }
    failure
}

fn load_coordinator(path: &Path) -> Result<(quorate_coordinator::Config, Settings), Failure> {
    use quorate_coordinator::Config;
    let config = Config::load(path).map_err(|error| refused(path, &error))?;
    let document = Config::document(path).map_err(|error| refused(path, &error))?;
    Ok((config, Settings::new(path, document)?))
}

fn load_notify(path: &Path) -> Result<quorate_coordinator::notify::Settings, Failure> {
    quorate_coordinator::notify::Settings::load(path)
        .map_err(|error| Failure::config(chain(&error)))
}

fn load_agent(path: &Path) -> Result<(quorate_node::Config, Settings), Failure> {
    use quorate_node::Config;
    let config = Config::load(path).map_err(|error| refused(path, &error))?;
    let document = Config::document(path).map_err(|error| refused(path, &error))?;
    Ok((config, Settings::new(path, document)?))
}

/// A daemon's name and data directory, for error messages.
struct Server {
    name: String,
    data: PathBuf,
}

impl Server {
    fn coordinator(config: &quorate_coordinator::Config) -> Self {
        Self { name: format!("coordinator {}", config.id), data: config.data_dir.clone() }
    }

    fn agent(config: &quorate_node::Config) -> Self {
        Self { name: format!("agent {}", config.name), data: config.data_dir.clone() }
    }

    fn failed(&self, why: &str) -> Failure {
        let message = format!("{}, data directory {}: {why}", self.name, self.data.display());
        Failure::local(LocalReason::ServerFailed, message)
    }

    fn in_use(&self) -> Failure {
        self.failed("it is in use by another process")
            .help("the daemon is already running; stop it first, or use another --config")
    }

    /// Builds the failure for a lost store. An older or empty store could make the coordinator vote
    /// or sign twice.
    fn data_lost(&self, error: &dyn std::error::Error) -> Failure {
        self.failed(&format!("a store is missing, empty or damaged: {}", chain(error))).help(format!(
            "check data_dir and that its volume is mounted. If the store is lost, keep this \
             coordinator stopped and never copy a store back: it could sign twice. While the others \
             have a majority, {REPLACE}. Without one, see `quorate recover --help`"
        ))
    }

    /// Builds the failure for a rolled-back disk, whose finding is saved in `record`.
    fn rolled_back(&self, record: &Path, why: &str) -> Failure {
        self.failed(why).help(format!(
            "if the current data directory still exists and this copy never took part, put it \
             back. Otherwise keep this coordinator stopped. While the others have a majority, \
             {REPLACE}. Without one, see `quorate recover --help`. Only if this disk was never \
             restored, the reporting coordinator is faulty: stop that one, delete {}, and start again",
            record.display()
        ))
    }

    /// Builds the failure for a daemon that cannot start.
    fn not_started(&self, error: &dyn std::error::Error) -> Failure {
        if !self.data.exists() {
            return self.failed("there is no such directory").help(
                "check data_dir in the configuration; `quorate init` creates it. Never start \
                     with an empty directory instead: the daemon would forget what it has signed. \
                     If the disk is lost, see `quorate up --help` for --replace",
            );
        }
        self.failed(&chain(error))
    }
}

/// Waits for SIGTERM or Ctrl-C.
async fn stop_signal() -> std::io::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        _ = terminate.recv() => Ok(()),
        stopped = tokio::signal::ctrl_c() => stopped,
    }
}

/// Calls `reload` at each SIGHUP, and returns at SIGTERM or Ctrl-C.
///
/// `reload` may block: this runs on the main thread, which is not one of the runtime's workers.
async fn reload_until_stopped(hangup: &mut Signal, reload: impl Fn()) -> std::io::Result<()> {
    let mut stop = std::pin::pin!(stop_signal());
    loop {
        tokio::select! {
            biased;
            stopped = &mut stop => return stopped,
            Some(()) = hangup.recv() => reload(),
        }
    }
}

fn not_reloaded(error: &dyn std::error::Error) -> Failure {
    Failure::config(chain(error))
}

/// Runs a coordinator until SIGTERM, Ctrl-C or a fault of its disk.
pub(crate) fn coordinator(
    config: &Path,
    format: Option<LogFormat>,
    purpose: Purpose,
) -> CommandResult {
    let Process { mut runtime, log, mut hangup } = Process::start(format, COORDINATOR_WORKERS_MAX)?;
    let (loaded, settings) = load_coordinator(config)?;
    check_purpose(&loaded.charter, purpose)?;
    let notify = load_notify(config)?;
    let in_use = settings.start(log);
    quorate_coordinator::telemetry::recorder();
    quorate_coordinator::telemetry::set_dropped_log_lines(0);
    loop {
        if let Some(exit) =
            runtime.block_on(serve(config, &loaded, &notify, &in_use, &mut hangup))?
        {
            return Ok(exit);
        }
        // Ending the runtime also ends the tasks of an unfinished start, which hold the store.
        let (next, signal) = Process::runtime(COORDINATOR_WORKERS_MAX)?;
        hangup = signal;
        std::mem::replace(&mut runtime, next).shutdown_timeout(TASKS_END_WITHIN);
    }
}

/// Starts a coordinator. systemd counts it as ready once it listens, without waiting for its peers.
async fn start(
    config: &quorate_coordinator::Config,
    notify: &quorate_coordinator::notify::Settings,
) -> Result<Running, StartError> {
    supervision::step("opening the store");
    let opened =
        Coordinator::open(config.clone(), notify.clone(), quorate_ops::advice::read::system)
            .await?;
    let waiting = || async { "waiting for the other coordinators".to_owned() };
    tokio::select! {
        joined = opened.join() => joined,
        never = supervision::report(&config.data_dir, waiting) => match never {},
    }
}

/// Starts a coordinator once its host is not suspended. Returns `None` at the next suspension.
async fn serve(
    config: &Path,
    loaded: &quorate_coordinator::Config,
    notify: &quorate_coordinator::notify::Settings,
    in_use: &InUse,
    hangup: &mut Signal,
) -> Result<Option<Exit>, Failure> {
    let server = Server::coordinator(loaded);
    let starting = async {
        suspension::ended(loaded, notify).await;
        tokio::select! {
            started = start(loaded, notify) => Some(started),
            // Without its peers, a coordinator never finishes the rollback check.
            () = suspension::begun(&loaded.data_dir, None) => None,
        }
    };
    let started = tokio::select! {
        started = starting => started,
        _ = stop_signal() => return Ok(Some(Exit::Ok)),
    };
    let record = quorate_coordinator::storage::rolled_back::path(&loaded.data_dir);
    let running = match started {
        Some(Ok(running)) => running,
        None => return Ok(None),
        Some(Err(_)) if quorate_ops::incarnation::is_suspended(&loaded.data_dir) => {
            return Ok(None);
        }
        Some(Err(error)) if error.is_data_lost() || !loaded.data_dir.exists() => {
            return Err(server.data_lost(&error));
        }
        Some(Err(error)) if error.is_in_use() => return Err(server.in_use()),
        Some(Err(error)) if matches!(error, StartError::RolledBack(_)) || record.exists() => {
            return Err(server.rolled_back(&record, &chain(&error)));
        }
        Some(Err(error)) => return Err(server.not_started(&error)),
    };
    let reload = || {
        let result = load_coordinator(config).and_then(|(new, settings)| {
            Ok((settings, running.renew_certificate(&new.tls).map_err(|e| not_reloaded(&e))?))
        });
        in_use.reloaded("tls.certificate, tls.key, tls.ca", result);
    };
    let exit = tokio::select! {
        signal = reload_until_stopped(hangup, reload) => {
            signal.map_err(|error| Failure::file(config, error))?;
            supervision::stopping();
            Some(Exit::Ok)
        }
        () = suspension::begun(&loaded.data_dir, Some(&running)) => {
            supervision::step("closing the store for a recovery");
            None
        }
        never = supervision::report(&loaded.data_dir, || running.pulse().check()) => match never {},
        fault = running.faulted() => {
            let message = format!("this replica stopped: {fault}");
            if record.exists() {
                return Err(server.rolled_back(&record, &message));
            }
            return Err(Failure::local(LocalReason::ServerFailed, message)
                .help("repair the disk, then start it again"));
        }
    };
    tokio::select! {
        () = running.shutdown() => Ok(exit),
        // A second signal ends the process at once.
        _ = stop_signal() => Ok(Some(Exit::Terminated)),
    }
}

/// Runs an agent until SIGTERM, Ctrl-C or the failure of one of its tasks.
pub(crate) fn agent(config: &Path, format: Option<LogFormat>, purpose: Purpose) -> CommandResult {
    let Process { runtime, log, mut hangup } = Process::start(format, AGENT_WORKERS_MAX)?;
    let (loaded, settings) = load_agent(config)?;
    check_purpose(&loaded.charter, purpose)?;
    let in_use = settings.start(log);
    let server = Server::agent(&loaded);
    runtime.block_on(async {
        let running = quorate_node::Agent::start(loaded).map_err(|error| {
            if error.is_in_use() { server.in_use() } else { server.not_started(&error) }
        })?;
        let (stopper, reloader) = (running.stopper(), running.reloader());
        let reload = || {
            let result = load_agent(config).and_then(|(new, settings)| {
                Ok((settings, reloader.reload(&new).map_err(|error| not_reloaded(&error))?))
            });
            in_use.reloaded("tls.certificate, tls.key, tls.ca, playbooks", result);
        };
        let pulse = running.pulse();
        let ended = running.ended();
        tokio::pin!(ended);
        let stopped = tokio::select! {
            // The failure of one task ends the agent, because a partly working agent must not act.
            ended = &mut ended => ended,
            never = supervision::report(&server.data, || pulse.clone().check()) => match never {},
            signal = reload_until_stopped(&mut hangup, reload) => {
                signal.map_err(|error| Failure::file(config, error))?;
                supervision::stopping();
                stopper.cancel();
                tokio::select! {
                    ended = &mut ended => ended,
                    // A second signal ends the process at once; the journal makes that safe.
                    _ = stop_signal() => return Ok(Exit::Terminated),
                }
            }
        };
        stopped
            .map(|()| Exit::Ok)
            .map_err(|error| Failure::local(LocalReason::ServerFailed, chain(&error)))
    })
}
