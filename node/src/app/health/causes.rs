//! The search for the cause of a member's trouble, and the causes that any system can have.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use quorate_attest::reading::health::{Trouble, cause};
use quorate_attest::reading::{Reading, ReadingProblem};
use quorate_attest::remediation::{Kind, Touch};
use quorate_member::host::volume::Volume;
use quorate_member::host::{certificate, patience};
use quorate_member::primitive::{FileGroup, Symptom};
use quorate_member::probe::Probe;
use quorate_member::service::Manager;
use quorate_platform::blocking;
use quorate_systems as systems;
use tokio::sync::watch;

use crate::adapters::Adapters;
use crate::app::drift;
use crate::config::Config;
use crate::gate::loss::ask_in_agent;
use crate::observe::own_health::OwnRead;

/// The pause between two searches. One may start programs and connect to peers.
const SEARCH_EVERY: Duration = Duration::from_secs(4);
/// The pause while the member works, which a change of its phase ends at once.
const WELL_EVERY: Duration = Duration::from_secs(30);
/// The time limit of one question to the member's reader.
const ASK: Duration = Duration::from_secs(5);

/// The member's state, as far as it selects the questions to ask.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Phase {
    #[default]
    Well,
    Unwell,
    Ended,
}

/// The results of the search in one phase.
#[derive(Debug, Clone, Default)]
pub(super) struct Causes {
    pub(super) phase: Phase,
    pub(super) disk: Option<Trouble>,
    pub(super) certificate: Option<Trouble>,
    /// A start command that has lost its gate.
    pub(super) ungated: Option<Trouble>,
    /// The system's diagnosis of a running member, or its obstacle to a start.
    pub(super) system: Option<Trouble>,
    /// The system's explanation of a failed start. Only damage is an obstacle to the next one.
    pub(super) start_failure: Option<Trouble>,
}

/// Keeps `found` current. It runs beside the classification, which must not wait for a stalled member.
pub(super) async fn search(
    adapters: &Adapters,
    probe: &Probe,
    mut phases: watch::Receiver<Phase>,
    has_failed_start: &AtomicBool,
    found: &watch::Sender<Causes>,
) {
    loop {
        let phase = *phases.borrow_and_update();
        let directories = adapters.watched_directories().await;
        let disk = blocking::run(move || {
            directories.iter().flat_map(|it| Volume::all_of(it)).find_map(|it| of_volume(&it))
        });
        let disk = disk.await.ok().flatten();
        found.send_modify(|it| {
            let system = it.system.take().filter(|_| it.phase == phase);
            let start_failure = it.start_failure.take().filter(|_| phase != Phase::Well);
            let (certificate, ungated) = (it.certificate.take(), it.ungated.take());
            *it = Causes { phase, disk, certificate, ungated, system, start_failure };
        });
        let round = async {
            let certificate = patience::timeout(ASK, Box::pin(expired(adapters, probe))).await;
            found.send_modify(|it| it.certificate = certificate.ok().flatten());
            let system = patience::timeout(ASK * 2, ask_system(adapters, probe, phase)).await;
            found.send_modify(|it| it.system = system.ok().flatten());
            if has_failed_start.load(Ordering::Relaxed)
                && let Some(reader) = adapters.reader()
            {
                let failure =
                    patience::timeout(ASK * 2, reader.diagnose(Symptom::FailedStart, ASK)).await;
                found.send_modify(|it| it.start_failure = failure.ok().flatten());
            }
            let ungated = patience::timeout(ASK, Box::pin(lost_gate(adapters))).await;
            found.send_modify(|it| it.ungated = ungated.ok().flatten());
            let has_cause = found.borrow().disk.is_some() || found.borrow().certificate.is_some();
            let is_calm = phase == Phase::Well && !has_cause;
            tokio::time::sleep(if is_calm { WELL_EVERY } else { SEARCH_EVERY }).await;
        };
        tokio::select! {
            () = Box::pin(round) => {}
            Ok(()) = phases.changed() => {}
        }
    }
}

/// Keeps `found` current with the changes of the member's set-up that its gate cannot follow.
pub(super) async fn watch_unit(
    config: &Config,
    mut phases: watch::Receiver<Phase>,
    found: &watch::Sender<Option<Trouble>>,
) {
    // A system file's checks start programs.
    let has_commands = config.adapter.contains_key(systems::system_file::NAME);
    let is_installed = drift::installed_unit(config).is_some();
    // A process keeps its directory, so one that has the right one is examined once in each phase.
    let mut is_process_due = true;
    loop {
        let works = *phases.borrow_and_update() == Phase::Well;
        let find = async {
            if is_process_due && let Some(trouble) = Box::pin(drift::in_process(config)).await {
                return (true, Some(trouble));
            }
            (false, Box::pin(drift::find(config, works)).await)
        };
        let answer = patience::timeout(ASK * 3, Box::pin(find)).await;
        if let Ok((is_in_process, trouble)) = answer {
            is_process_due = is_in_process;
            found.send_replace(trouble);
        }
        let pause = if has_commands && works { WELL_EVERY } else { SEARCH_EVERY };
        tokio::select! {
            () = tokio::time::sleep(pause), if is_installed || is_process_due => {}
            Ok(()) = phases.changed() => is_process_due = true,
            else => return,
        }
    }
}

async fn ask_system(adapters: &Adapters, probe: &Probe, phase: Phase) -> Option<Trouble> {
    match phase {
        Phase::Well => None,
        Phase::Unwell => match adapters.reader()?.diagnose(Symptom::Unwell, ASK).await {
            None => Box::pin(refused_tls(adapters, probe)).await,
            found @ Some(_) => found,
        },
        Phase::Ended => match adapters.reader()?.diagnose(Symptom::Stopped, ASK).await {
            None => Box::pin(ask_in_agent(adapters, Touch::Start)).await.ok()??.trouble(),
            found @ Some(_) => found,
        },
    }
}

/// Finds a definition that another manager has written anew without the gate, as `kubeadm upgrade` does.
async fn lost_gate(adapters: &Adapters) -> Option<Trouble> {
    let needs_gate = adapters.agent().is_armed() && adapters.of(Kind::DeclareDead).is_ok();
    let service = adapters.remains.service().filter(|_| needs_gate)?;
    let Manager::Commands(_) = service.manager else { return None };
    let command = service.command().await.ok()?;
    if command.behind_gate().is_some() || !systems::is_gated_system(&command) {
        return None;
    }
    let detail = "it starts without its gate, even on wrong data or while it is declared dead";
    Trouble::new(drift::NO_GATE, detail, service.gate_advice())
}

/// Explains a member that cannot be read because one side refuses the other's certificate.
async fn refused_tls(adapters: &Adapters, probe: &Probe) -> Option<Trouble> {
    let inputs = adapters.agent().own_health().inputs().borrow().clone();
    if inputs.read != OwnRead::Failed || !inputs.probed?.has_warning {
        return None;
    }
    let detail = format!("TLS with its agent fails: {}", probe.tls_refusal().await?);
    let cure = "give it a certificate for its address from the CA that its agent trusts, or correct \
                the agent's `tls` table";
    Trouble::new(cause::LOGIN_REFUSED, detail, cure)
}

fn of_volume(volume: &Volume) -> Option<Trouble> {
    let (cause, fault, cure) = if volume.is_read_only {
        (cause::DISK_READ_ONLY, "is read-only", "repair that file system, and mount it for writing")
    } else if volume.lacks_space() {
        (
            cause::DISK_FULL,
            "is full",
            "free space on that disk, but delete none of the member's files",
        )
    } else if volume.lacks_inodes() {
        (
            cause::DISK_FULL,
            "has no free inodes",
            "delete files on that disk, but none of the member's",
        )
    } else {
        return None;
    };
    Trouble::new(cause, format!("the disk of {} {fault}", volume.path.display()), cure)
}

async fn expired(adapters: &Adapters, probe: &Probe) -> Option<Trouble> {
    let has_warning = adapters.agent().own_health().probed().is_some_and(|it| it.has_warning);
    let files = match adapters.reader() {
        Some(reader) => reader.files(FileGroup::Certificates, ASK).await.unwrap_or_default(),
        None => Vec::new(),
    };
    let of_file = |path: PathBuf| {
        let end = certificate::expiry(&path).ok().filter(|end| *end < SystemTime::now())?;
        let end = humantime::format_rfc3339_seconds(end.max(SystemTime::UNIX_EPOCH));
        Some(format!("its certificate {} expired at {end}", path.display()))
    };
    let detail = match blocking::run(move || files.into_iter().find_map(of_file)).await.ok()? {
        Some(detail) => detail,
        None if has_warning && probe.meets_expired_certificate().await => {
            "it presents an expired certificate to clients".to_owned()
        }
        None => return None,
    };
    let cure = "renew the certificate, and have the member load it";
    Trouble::new(cause::CERTIFICATE_EXPIRED, detail, cure)
}

pub(super) fn busy() -> Option<Trouble> {
    let cure = "let it finish, and check the disk if that takes too long";
    Trouble::new(cause::BUSY, "it works on its disk or waits for it", cure)
}

pub(super) fn rpc_closed(address: &str) -> Option<Trouble> {
    let detail = format!("its process runs, but its RPC at {address} refuses connections");
    let cure = "enable RPC at that address in the node's configuration, or give its agent the \
                right address; a node that still starts or synchronises needs only time";
    Trouble::new(cause::RPC_CLOSED, detail, cure)
}

pub(super) fn too_many_connections(limit: usize) -> Option<Trouble> {
    let detail = format!("its connections use up its limit of {limit} open files");
    let cure = "close idle connections at the clients that `ss -tn` shows, or raise that limit";
    Trouble::new("too-many-connections", detail, cure)
}

pub(super) fn start_failed(log: &str) -> Option<Trouble> {
    let cure = format!("remove the cause that {log} shows");
    let mut trouble =
        Trouble::new("start-failed", "its last start ended before it answered", cure)?;
    // It ends only with a start, so its cure stands just before that step, and delays no recovery.
    trouble.is_fatal = true;
    Some(trouble)
}

/// Unlike [`start_failed`], it needs no start after its cure.
pub(super) fn restart_loop(log: &str) -> Option<Trouble> {
    let mut trouble = start_failed(log)?;
    trouble.detail = "its manager keeps starting it, and each start ends before it answers".into();
    trouble.is_fatal = false;
    Some(trouble)
}

/// Explains a `disk` whose reader has failed. Only a person can tell damage from a broken reader.
pub(super) fn unreadable(disk: &Reading) -> Option<Trouble> {
    disk.known_problem().filter(|problem| *problem == ReadingProblem::Unreadable)?;
    let why = disk.problem.as_deref()?.split_once(": ").map_or("no cause is given", |it| it.1);
    let detail = format!("its data cannot be read, and may be damaged: {why}");
    let cure = "remove that cause, or give it a new copy while the others serve";
    let mut trouble = Trouble::new(cause::DATA_UNREADABLE, detail, cure)?;
    // The plan has the steps for this, and in an outage it must delay no recovery.
    trouble.is_fatal = true;
    Some(trouble)
}

pub(super) fn no_peers() -> Option<Trouble> {
    let cure = "check that the other members run, and that no firewall blocks their peer ports";
    Trouble::new(cause::NO_PEERS, "it runs, but is not part of a quorum", cure)
}

pub(super) fn not_ready() -> Option<Trouble> {
    let detail = "it listens on another port, but has not answered clients since its start";
    let cure = "read its log: it may wait for its peers or a state transfer, run for maintenance, or have a \
         new port, which its address in quorate.toml must then get too";
    Trouble::new("not-ready", detail, cure)
}

pub(super) fn halted() -> Option<Trouble> {
    let cure = "remove the cause of the halt, then vote for its end";
    Trouble::new(cause::HALTED, "a decision keeps it stopped", cure)
}

pub(super) fn gate_closed() -> Option<Trouble> {
    let cure = "follow `quorate status`, or the gate's message in the member's log";
    Trouble::new(cause::GATE_CLOSED, "its gate has not opened", cure)
}
