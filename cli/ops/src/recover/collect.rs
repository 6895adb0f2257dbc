//! `recover collect`: suspends a surviving host, and copies its certified log.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use quorate_attest::charter::Charter;
use quorate_attest::failpoint::Failpoint;
use quorate_attest::head::CosignedHead;
use quorate_attest::id::Origin;
use quorate_attest::log_time::CosignTime;
use quorate_attest::proof::TlogProof;
use quorate_coordinator::storage::{positions, survivor::Survivor};
use quorate_node::Config as AgentConfig;
use quorate_node::gate::GateState;
use quorate_proto::file;

use super::collection::{Collection, Log, LostLeaf};
use super::host::{Host, refused};
use crate::failure::{Failure, LocalReason, chain};
use crate::files::{self, AGENT_CONFIG};

/// The time that a running coordinator gets to notice its suspension and close its store.
const RELEASED_WITHIN: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(100);

/// The inputs of [`collect`].
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Collect {
    /// The surviving coordinator's configuration.
    pub config: PathBuf,
    /// The configurations of agents on this host, besides those in the usual places.
    pub agent_configs: Vec<PathBuf>,
    /// Files with more heads: an agent's `gate.state`, a certificate or a cosigned head.
    pub heads: Vec<PathBuf>,
    /// An export to take the log from, on a host whose store is lost.
    pub source: Option<PathBuf>,
    /// The path of a copy for the operators.
    pub out: Option<PathBuf>,
}

/// Suspends the host and writes its collection. It can be repeated, with the same suspension.
///
/// # Errors
/// No certified log is readable, or an agent of this host cannot be suspended. The host may then be
/// suspended already.
pub fn collect(request: &Collect) -> Result<Collection, Failure> {
    let mut heads =
        request.heads.iter().map(|path| read_head(path)).collect::<Result<Vec<_>, _>>()?;
    let source = request.source.as_ref().map(|path| Ok::<_, Failure>((path, Log::read(path)?)));
    let source = source.transpose()?;
    if let Some(out) = &request.out {
        check_out(out)?;
    }
    let host = Host::open(&request.config, source.is_some())?;
    host.check_not_committed()?;
    super::abort::save(&host)?;
    let collection = if let Some((path, log)) = source {
        log.check_pinned(&host.charter, path)?;
        from_export(&host, request, path, &log)?
    } else {
        let agents = find_agents(request, &host, &host.charter)?;
        suspend(&host, &host.charter.origin, &agents)?;
        let survivor = open(&host)?;
        let states = agents.iter().map(|agent| GateState::path(&agent.data_dir));
        heads.extend(states.filter_map(|path| read_head(&path).ok()));
        from_store(&host, request, &survivor, &heads)?
    };
    if let Some(out) = &request.out {
        write_file(out, |out| io::copy(&mut File::open(host.collection())?, out).map(drop))?;
    }
    Ok(collection)
}

fn from_store(
    host: &Host,
    request: &Collect,
    survivor: &Survivor,
    heads: &[CosignedHead],
) -> Result<Collection, Failure> {
    let survey = survivor.survey(heads);
    let (head, charter) = survey.certified.as_ref().ok_or_else(|| {
        refused(format!("no known head certifies any of the {} stored entries", survey.stored))
            .help("repeat this with `--head FILE`, such as a copy of any agent's gate.state")
    })?;
    let policy = charter.head_policy().map_err(|why| host.failed(why))?;
    let verified = head.verify(&policy, CosignTime::MAX).map_err(|why| host.failed(why))?;
    let text = |note: &Vec<u8>| String::from_utf8_lossy(note).into_owned();
    let mut collection = Collection {
        certified: head.checkpoint.size.get(),
        certified_ms: verified.as_of().get().saturating_mul(1_000),
        stored: survey.stored,
        largest_head: survey.largest_head,
        uncertified: survey.uncertified.iter().map(|(at, leaf)| LostLeaf::of(*at, leaf)).collect(),
        open_proposals: survey.open_proposals,
        positions: survey.positions.iter().map(text).collect(),
        warnings: survey.warnings.clone(),
        // The charter in force may put more agents on this host than the configured one.
        ..suspend(host, &charter.origin, &find_agents(request, host, charter)?)?
    };
    match positions::read(&host.config.data_dir) {
        Ok(saved) => collection.positions.extend(saved.iter().map(|it| text(&it.to_bytes()))),
        Err(why) => collection.warnings.push(format!("the saved positions were not read: {why}")),
    }
    write_file(&host.collection(), |out| {
        collection.write(out).and_then(|()| survivor.export(head, out))
    })?;
    Ok(collection)
}

fn from_export(
    host: &Host,
    request: &Collect,
    path: &Path,
    log: &Log,
) -> Result<Collection, Failure> {
    if log.collection.is_some() {
        return Err(Failure::usage(format!("{}: is a collection, not an export", path.display())));
    }
    let (history, size) = (&log.export.history, log.export.history.size().get());
    let agents = find_agents(request, host, history.charter())?;
    let collection = Collection {
        certified: size,
        certified_ms: log.export.head.as_of().get().saturating_mul(1_000),
        stored: size,
        largest_head: size,
        restored: true,
        warnings: vec![
            "it was restored from a backup, so all later decisions are lost; wipe or fence every \
             old coordinator's host, because they would confirm each other if they returned"
                .to_owned(),
        ],
        ..suspend(host, history.origin(), &agents)?
    };
    write_file(&host.collection(), |out| {
        collection.write(out)?;
        io::copy(&mut File::open(path)?, out).map(drop)
    })?;
    Ok(collection)
}

/// Suspends the host, and returns a summary with its identity.
fn suspend(host: &Host, origin: &Origin, agents: &[AgentConfig]) -> Result<Collection, Failure> {
    let folders: Vec<PathBuf> = agents.iter().map(|agent| agent.data_dir.clone()).collect();
    Ok(Collection {
        coordinator: host.config.id,
        key: host.signer.vkey().to_string(),
        suspension: host.suspend(origin, &folders)?.to_string(),
        origin: origin.to_string(),
        agents: agents.iter().map(|agent| agent.name.to_string()).collect(),
        ..Collection::default()
    })
}

/// Opens the store as soon as the suspended coordinator has closed it.
fn open(host: &Host) -> Result<Survivor, Failure> {
    when_released(host)?.map_err(|why| {
        host.failed(format!("cannot read the store: {why}"))
            .help("collect on another survivor, or restore a backup; this host stays suspended")
    })
}

/// Waits until no coordinator has the store open. The inner error is any other cause.
pub(super) fn when_released(host: &Host) -> Result<Result<Survivor, String>, Failure> {
    let deadline = Instant::now() + RELEASED_WITHIN;
    loop {
        match Survivor::open(&host.config, &host.charter.origin) {
            Err(why) if why.is_in_use() && Instant::now() < deadline => std::thread::sleep(POLL),
            Err(why) if why.is_in_use() => {
                return Err(refused("the coordinator is suspended, but keeps its store open")
                    .help("stop the coordinator, then repeat this command"));
            }
            opened => return Ok(opened.map_err(|why| chain(&why))),
        }
    }
}

/// Returns the given agents, the installed one, and those that `charter` puts on this host.
fn find_agents(
    request: &Collect,
    host: &Host,
    charter: &Charter,
) -> Result<Vec<AgentConfig>, Failure> {
    let load = |path: &PathBuf| {
        AgentConfig::load(path)
            .map_err(|why| Failure::local(LocalReason::ConfigInvalid, chain(&why)))
    };
    let mut agents = request.agent_configs.iter().map(load).collect::<Result<Vec<_>, _>>()?;
    let prefix = format!("{}/agent/", charter.origin.network);
    if let Some(other) = agents.iter().find(|agent| !agent.name.as_str().starts_with(&prefix)) {
        let (file, name) = (other.file.display(), &other.name);
        return Err(Failure::usage(format!("{file} configures {name}, of another deployment")));
    }
    // The layouts of an installation and of `join`, then that of `init`.
    let beside = |folder: &str| file::parent(&request.config).join("..").join(folder);
    let usual = [beside("agent").join("agent.toml"), PathBuf::from(AGENT_CONFIG)];
    let usual = usual.iter().filter_map(|path| load(path).ok());
    agents.extend(usual.filter(|it| it.name.as_str().starts_with(&prefix) && it.data_dir.exists()));
    for line in charter.agents_on_host(host.config.id) {
        let name = line.key.name();
        if agents.iter().any(|agent| agent.name == *name) {
            continue;
        }
        let found = load(&beside(&format!("agent-{}", line.member)).join("agent.toml")).ok();
        let found = found.filter(|agent| agent.name == *name);
        // A host that is restored from a backup may have lost its agent too.
        if request.source.is_some() && found.as_ref().is_none_or(|it| !it.data_dir.exists()) {
            continue;
        }
        agents.push(found.ok_or_else(|| {
            refused(format!("{name} shares this host and must be suspended too, but was not found"))
                .help("repeat this command with `--agent-config FILE`")
        })?);
    }
    agents.sort_by(|one, other| one.name.cmp(&other.name));
    agents.dedup_by(|one, other| one.name == other.name);
    Ok(agents)
}

/// Reads the head in an agent's `gate.state`, a certificate or a note. It is verified later.
fn read_head(path: &Path) -> Result<CosignedHead, Failure> {
    let bytes = match GateState::read_any(path) {
        Ok(state) => state.pinned.head,
        Err(_) => files::read_bytes(path)?,
    };
    let of_proof = TlogProof::parse(&bytes).map(|proof| proof.head().clone());
    of_proof.or_else(|_| CosignedHead::parse(&file::tidy_note(bytes))).map_err(|_| {
        Failure::usage(format!(
            "{}: is no gate.state, certificate or cosigned head",
            path.display()
        ))
    })
}

/// Checks that the copy can be written, and would replace at most an earlier collection.
fn check_out(out: &Path) -> Result<(), Failure> {
    if out.exists() && !super::collection::is_collection(out) {
        let message =
            format!("{}: exists, is no collection, and is not overwritten", out.display());
        return Err(Failure::local(LocalReason::FileExists, message));
    }
    file::check_writable(file::parent(out)).map_err(|why| Failure::file(out, why))
}

/// Replaces a file of any size atomically.
fn write_file(
    path: &Path,
    write: impl FnOnce(&mut BufWriter<File>) -> io::Result<()>,
) -> Result<(), Failure> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".new");
    drop(fs::remove_file(&temporary));
    let replace = || -> io::Result<()> {
        let mut out = BufWriter::new(File::create_new(&temporary)?);
        write(&mut out)?;
        out.flush()?;
        out.get_ref().sync_all()?;
        Failpoint::RecoveryCollected.reach();
        fs::rename(&temporary, path)?;
        file::sync_directory(file::parent(path))
    };
    replace().map_err(|why| Failure::file(path, why))
}
