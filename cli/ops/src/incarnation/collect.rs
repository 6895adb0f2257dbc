//! `recover collect`: suspends a surviving host, and copies its certified log.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use quorate_attest::charter::Charter;
use quorate_attest::failpoint::Failpoint;
use quorate_attest::head::CosignedHead;
use quorate_attest::id::{Nonce, Origin};
use quorate_attest::leaf::Leaf;
use quorate_attest::log_time::CosignTime;
use quorate_attest::proof::TlogProof;
use quorate_coordinator::storage::{
    positions, readings, recovered,
    survivor::{StoreSurvey, Survivor},
    suspension::save_charter,
};
use quorate_node::Config as AgentConfig;
use quorate_node::gate::GateState;
use quorate_platform::file;
use quorate_proto::names::last;

use super::collection::{self, Collection, Log, LostLeaf};
use super::host::{Host, refused};
use crate::failure::{Failure, chain};
use crate::files::{self, AGENT_CONFIG};

/// The time that a running coordinator gets to notice its suspension and close its store.
const RELEASED_WITHIN: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(100);

/// The inputs of [`collect`].
#[derive(Debug, Clone, Default)]
pub struct Collect {
    /// The surviving coordinator's configuration.
    pub config: PathBuf,
    /// The configurations of agents on this host, besides those in the usual places.
    pub agent_configs: Vec<PathBuf>,
    /// Files with more heads: an agent's `gate.state`, a certificate or a cosigned head.
    pub heads: Vec<PathBuf>,
    /// An export or a collection to take the log from, if this host's store is lost or holds less.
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
    let collection = match source {
        Some((path, log)) if !recovered::has_store(&host.config) => {
            log.check_pinned(&host.charter, path)?;
            from_file(&host, request, (path, &log), None)?
        }
        source => {
            let agents = find_agents(request, &host, &host.charter)?;
            suspend(&host, &host.charter.origin, &agents)?;
            let survivor = open(&host)?;
            let states = agents.iter().map(|agent| GateState::path(&agent.data_dir));
            heads.extend(states.filter_map(|path| read_head(&path).ok()));
            if let Some((path, log)) = &source {
                heads.push(head_of_export(path, log)?);
            }
            let survey = survivor.survey(&heads);
            match source {
                Some((path, log)) if is_ahead(&log, &survey, &host) => {
                    log.check_pinned(&host.charter, path)?;
                    from_file(&host, request, (path, &log), Some(&survey))?
                }
                source => {
                    let other = source.and_then(|(_, log)| log.collection);
                    // The charter in force may put more agents on this host than the configured one.
                    from_store(&host, (&survivor, &survey), other, |charter| {
                        suspend_under(&host, charter, &find_agents(request, &host, charter)?)
                    })?
                }
            }
        }
    };
    // A coordinator that an order has suspended serves this file, under its own user.
    let own = File::open(host.collection()).map_err(|why| host.failed(why))?;
    file::give_to_owner(&own, &host.config.data_dir);
    if let Some(out) = &request.out {
        write_file(out, |out| io::copy(&mut File::open(host.collection())?, out).map(drop))?;
    }
    Ok(collection)
}

/// Returns whether `log` goes further than the host's own certified log.
fn is_ahead(log: &Log, own: &StoreSurvey, host: &Host) -> bool {
    let (history, size) =
        (&log.export.history, own.certified.as_ref().map(|(head, _)| head.checkpoint.size));
    (history.origin().incarnation, Some(history.size())) > (host.charter.origin.incarnation, size)
}

/// Collects the host's own log. `other` is a further collection, whose reports are added.
/// `suspended` gets the log's last charter, and returns the identity of the suspended host.
pub(super) fn from_store(
    host: &Host,
    (survivor, survey): (&Survivor, &StoreSurvey),
    other: Option<Collection>,
    suspended: impl FnOnce(&Charter) -> Result<Collection, Failure>,
) -> Result<Collection, Failure> {
    let uncertified = || {
        refused(format!("no known head certifies the {} stored entries", survey.stored)).help(
            "repeat this with `--head FILE`, such as a copy of any agent's gate.state; after a \
             `recover apply`, with `--from FILE` and the collection that its plan kept",
        )
    };
    let (head, charter) = survey.certified.as_ref().ok_or_else(uncertified)?;
    let policy = charter.head_policy().map_err(|why| host.failed(why))?;
    let verified = head.verify(&policy, CosignTime::MAX).map_err(|why| host.failed(why))?;
    let later: Vec<Leaf> = survey.uncertified.iter().map(|(_, leaf)| leaf.clone()).collect();
    let applied = collection::applied(&later);
    let charter =
        if let Some(Leaf::Charter(signed)) = applied.last() { &signed.statement } else { charter };
    if charter.origin.incarnation < host.charter.origin.incarnation {
        return Err(uncertified());
    }
    let lost = survey.uncertified.iter().skip(applied.len());
    let mut collection = Collection {
        certified: head.checkpoint.size.get(),
        certified_ms: verified.as_of().get().saturating_mul(1_000),
        stored: survey.stored,
        largest_head: survey.largest_head,
        uncertified: lost.map(|(at, leaf)| LostLeaf::of(*at, leaf)).collect(),
        open_proposals: survey.open_proposals,
        applied: applied.iter().map(|leaf| text(&leaf.to_bytes())).collect(),
        ..suspended(charter)?
    };
    add_reports(&mut collection, host, Some(survey), other.as_ref());
    write_file(&host.collection(), |out| {
        collection.write(out).and_then(|()| survivor.export(head, out))
    })?;
    Ok(collection)
}

/// Collects the log in a file. `own` describes the host's store, if it has one.
fn from_file(
    host: &Host,
    request: &Collect,
    (path, log): (&Path, &Log),
    own: Option<&StoreSurvey>,
) -> Result<Collection, Failure> {
    let (history, other) = (&log.export.history, log.collection.as_ref());
    let agents = find_agents(request, host, history.charter())?;
    let size = history.size().get();
    let is_same_log = |it: &&StoreSurvey| {
        it.certified.as_ref().is_some_and(|(_, it)| it.origin == *history.origin())
    };
    let own_head = own.filter(is_same_log).map_or(0, |it| it.largest_head);
    let mut collection = Collection {
        certified: log.export.head.checkpoint().size.get(),
        certified_ms: log.export.head.as_of().get().saturating_mul(1_000),
        stored: other.map_or(size, |it| it.stored),
        largest_head: other.map_or(size, |it| it.largest_head).max(own_head),
        uncertified: other.map(|it| it.uncertified.clone()).unwrap_or_default(),
        open_proposals: other.map_or(0, |it| it.open_proposals),
        applied: other.map(|it| it.applied.clone()).unwrap_or_default(),
        // Only the suspension of one of the log's own coordinators keeps the old hosts waiting.
        restored: own.is_none() || !history.charter().coordinator.contains(host.signer.vkey()),
        ..suspend_under(host, history.charter(), &agents)?
    };
    if collection.restored {
        collection.warnings.push(
            "it was restored from a backup, so all later decisions are lost; keep every old \
             coordinator's host off or fenced, because they would confirm each other if they returned"
                .to_owned(),
        );
    }
    add_reports(&mut collection, host, own, other);
    write_file(&host.collection(), |out| {
        collection.write(out)?;
        io::copy(&mut collection::open_export(path)?, out).map(drop)
    })?;
    Ok(collection)
}

/// Adds the agents' positions, readings and roster reports from the host's store and files, and from `other`.
fn add_reports(
    collection: &mut Collection,
    host: &Host,
    own: Option<&StoreSurvey>,
    other: Option<&Collection>,
) {
    if let Some(survey) = own {
        collection.positions.extend(survey.positions.iter().map(|note| text(note)));
        collection.roster_reports.extend(survey.roster_reports.iter().map(|note| text(note)));
        collection.warnings.extend(survey.warnings.iter().cloned());
    }
    match positions::read(&host.config.data_dir) {
        Ok(saved) => collection.positions.extend(saved.iter().map(|it| text(&it.to_bytes()))),
        Err(why) => collection.warnings.push(format!("the saved positions were not read: {why}")),
    }
    match readings::read_data(&host.config.data_dir) {
        Ok(saved) => collection.readings.extend(saved.iter().map(|it| text(&it.to_bytes()))),
        Err(why) => collection.warnings.push(format!("the saved marks were not read: {why}")),
    }
    match readings::read(&host.config.data_dir) {
        Ok(saved) => collection.readings.extend(saved.iter().map(|it| text(&it.to_bytes()))),
        Err(why) => collection.warnings.push(format!("the saved readings were not read: {why}")),
    }
    if let Some(other) = other {
        collection.readings.extend(other.readings.iter().cloned());
        collection.positions.extend(other.positions.iter().cloned());
        collection.roster_reports.extend(other.roster_reports.iter().cloned());
    }
}

fn text(note: &[u8]) -> String {
    String::from_utf8_lossy(note).into_owned()
}

/// Suspends the host, and returns a summary with its identity.
fn suspend(host: &Host, origin: &Origin, agents: &[AgentConfig]) -> Result<Collection, Failure> {
    let folders: Vec<PathBuf> = agents.iter().map(|agent| agent.data_dir.clone()).collect();
    // A retired origin never runs again. The host's agents may follow its successor.
    let successor = host.successor_of(origin, &folders)?;
    let listener = |agent: &AgentConfig| {
        Some((last(agent.name.as_str()).to_owned(), agent.peer_statements.as_ref()?.listen))
    };
    let suspension = host.suspend(successor.as_ref().unwrap_or(origin), &folders)?;
    Ok(Collection {
        listeners: agents.iter().filter_map(listener).collect(),
        agents: agents.iter().map(|agent| agent.name.to_string()).collect(),
        replaced_by: successor.map(|origin| origin.to_string()),
        ..identity(host, origin, suspension)
    })
}

/// Like [`suspend`], for the log's last charter. The coordinator then listens for that charter's quorum.
fn suspend_under(
    host: &Host,
    charter: &Charter,
    agents: &[AgentConfig],
) -> Result<Collection, Failure> {
    let collection = suspend(host, &charter.origin, agents)?;
    save_charter(&host.config.data_dir, charter).map_err(|why| host.failed(why))?;
    Ok(collection)
}

/// Returns a summary that only names the coordinator and its suspension.
pub(super) fn identity(host: &Host, origin: &Origin, suspension: Nonce) -> Collection {
    Collection {
        coordinator: host.config.id,
        key: host.signer.vkey().to_string(),
        suspension: suspension.to_string(),
        origin: origin.to_string(),
        ..Collection::default()
    }
}

/// Opens the store as soon as the suspended coordinator has closed it.
pub(super) fn open(host: &Host) -> Result<Survivor, Failure> {
    when_released(host)?.map_err(|why| {
        host.failed(format!("cannot read the store: {why}"))
            .help("collect on another survivor; or move the *.redb files elsewhere, and restore a backup or \
                 collect with `--from FILE`. This host stays suspended")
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
    let load = |path: &PathBuf| AgentConfig::load(path).map_err(|why| Failure::config(chain(&why)));
    let mut agents = request.agent_configs.iter().map(load).collect::<Result<Vec<_>, _>>()?;
    let prefix = format!("{}/agent/", charter.origin.network);
    if let Some(other) = agents.iter().find(|agent| !agent.name.as_str().starts_with(&prefix)) {
        let (file, name) = (other.file.display(), &other.name);
        return Err(Failure::usage(format!("{file} configures {name}, of another deployment")));
    }
    // The layouts of an installation and of `up --into`, then that of `init`.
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

/// Reads the cosigned head at the end of the verified `log` in `path`.
fn head_of_export(path: &Path, log: &Log) -> Result<CosignedHead, Failure> {
    let origin = log.export.head.checkpoint().origin.to_string();
    let read = || -> io::Result<Vec<u8>> {
        let mut head = Vec::new();
        for line in io::BufReader::new(collection::open_export(path)?).split(b'\n') {
            let line = line?;
            if !head.is_empty() || line.trim_ascii() == origin.as_bytes() {
                head.extend(line);
                head.push(b'\n');
            }
        }
        Ok(head)
    };
    let head = read().map_err(|why| Failure::file(path, why))?;
    CosignedHead::parse(&file::tidy_note(head)).map_err(|why| Failure::file(path, why))
}

/// Checks that the copy can be written, and would replace at most an earlier collection.
fn check_out(out: &Path) -> Result<(), Failure> {
    if out.exists() && !collection::is_collection(out) {
        return Err(Failure::exists(out, "exists, is no collection, and is not overwritten"));
    }
    file::check_writable(file::parent(out)).map_err(|why| Failure::file(out, why))
}

/// Replaces a file of any size atomically.
fn write_file(
    path: &Path,
    write: impl FnOnce(&mut BufWriter<File>) -> io::Result<()>,
) -> Result<(), Failure> {
    let temporary = file::with_suffix(path, ".new");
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
