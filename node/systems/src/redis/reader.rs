//! Reads a Redis member, running or stopped.
//!
//! A primary cannot tell by itself whether it is the cluster's only writer: its replicas may be down
//! or outside the cluster, and a backup connects like one. So it is the *writer* once any member has
//! been seen as a replica, and has no role if every other member has answered as something else.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate_attest::id::{MemberId, Word};
use quorate_attest::reading::data::Replication;
use quorate_attest::reading::health::Trouble;
use quorate_attest::reading::{Fork, Gap, Reading, Role};
use quorate_member::footprint::{Footprint, Writing};
use quorate_member::host::join::join_all;
use quorate_member::host::launch::Launch;
use quorate_member::peers::Peers;
use quorate_member::primitive::{
    Cutoff, DiskError, DiskRead, LIMIT, MemberReader, ReaderStyle, Symptom, Unsaved,
};
use quorate_member::probe::Probe;
use quorate_member::service::Service;
use quorate_member::site::Site;
use quorate_member::transport::{Access, Server};
use quorate_platform::blocking;
use quorate_proto::pb::v1::HostCheck;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use super::info::Info;
use super::run::{Recorder, Run};
use super::saved::{self, Saved};
use super::settings::Settings;
use super::snapshot::{self, PING_BYTES};

/// The time between two surveys by a primary without replicas.
const SURVEY_EVERY: Duration = Duration::from_secs(10);
/// The time that the other members have to answer.
const SURVEY_WITHIN: Duration = Duration::from_secs(1);

/// The most seconds from the renaming of a new snapshot until Redis notes its save.
const SAVE_NOTED_WITHIN: u64 = 2;

/// Returns the trouble of a primary whose configuration names another one.
fn starts_as_replica() -> Option<Trouble> {
    let detail = "its configuration would start it as a replica, and leave no primary";
    let cure = "delete `replicaof` in its configuration, or promote the member that it names";
    Trouble::new("starts-as-replica", detail, cure)
}

/// Returns the reader, if the agent's probe or its member's command is Redis's.
pub(super) fn build(
    site: &Site<'_>,
    service: Option<Service>,
    peers: &Peers,
) -> Option<Arc<dyn MemberReader>> {
    let own = site.probe.own.as_ref();
    let launch = site.process.map(|process| Launch::new(&process.command, [], None));
    let is_started = launch.is_some_and(|it| it.arguments_of(super::PROGRAM).is_some());
    if !is_started && own.and_then(redis_server).is_none() {
        return None;
    }
    Some(Arc::new(Reader {
        own: own.and_then(server),
        peers: peers.clone(),
        service,
        directory: site.gate.directory.clone(),
        is_guarded: saved::guarded_mark(&peers.own_data()).is_some().into(),
        state: site.data_dir.to_owned(),
        footprint: Footprint::new(site.data_dir, Writing::Appends(".incr.aof")),
        recorder: Recorder::default(),
        seen: Mutex::default(),
    }))
}

fn redis_server(probe: &Probe) -> Option<Server> {
    if let Probe::All(all) = probe {
        return all.iter().find_map(redis_server);
    }
    let Probe::Remote(remote) = probe else { return None };
    remote.redis().cloned()
}

fn server(probe: &Probe) -> Option<Server> {
    let Probe::Tcp(authority) = probe else { return redis_server(probe) };
    Server::new(&format!("http://{authority}"), &Access::default()).ok()
}

#[derive(Debug)]
pub(super) struct Reader {
    pub(super) own: Option<Server>,
    pub(super) peers: Peers,
    pub(super) service: Option<Service>,
    directory: Option<PathBuf>,
    /// The agent's own data directory.
    pub(super) state: PathBuf,
    pub(super) footprint: Footprint,
    /// Whether the member was last read as a primary with saved data.
    is_guarded: AtomicBool,
    recorder: Recorder,
    seen: Mutex<Seen>,
}

/// This agent's observations since its start.
#[derive(Debug, Default)]
struct Seen {
    /// Whether any member has been a replica.
    replicates: bool,
    /// Whether the own member was a replica when it last answered.
    is_replica: Option<bool>,
    /// Whether it then had data that its files lack.
    has_unsaved_data: Option<bool>,
    /// The place of its append-only files, with their version.
    log: Option<(String, PathBuf)>,
    /// The addresses at which peers have answered.
    answered: BTreeSet<String>,
    surveyed: Option<Instant>,
    /// The time of the last look at a primary's configuration, and whether that has `replicaof`.
    configured: Option<(Instant, bool)>,
    /// A history that the own member has followed, with its forks or the time of the last request for them.
    followed: Option<(Word, Result<Vec<Fork>, Instant>)>,
    /// The last reading of a primary without unsaved data, the time of its save, and its gap.
    saved: Option<(Reading, u64, Option<Gap>)>,
    /// The last look at a primary's files, with their version.
    files: Option<(String, Saved)>,
}

impl Reader {
    /// Returns the role that a primary has in this cluster. It asks the peers again if the last survey
    /// is older than `age_max`.
    async fn role_of_a_primary(&self, age_max: Duration, deadline: Duration) -> Option<Role> {
        let mut seen = self.seen.lock().await;
        if !seen.replicates && seen.surveyed.is_none_or(|at| at.elapsed() >= age_max) {
            seen.surveyed = Some(Instant::now());
            for (_, address, info) in self.ask_peers(deadline).await {
                seen.replicates |= info.is_replica();
                seen.answered.insert(address);
            }
        }
        if seen.replicates {
            return Some(Role::Writer);
        }
        let has_answered =
            |probe: &Probe| server(probe).is_some_and(|it| seen.answered.contains(it.authority()));
        let peers = self.peers.others();
        peers.iter().all(|(_, probe)| has_answered(probe)).then_some(Role::NotApplicable)
    }

    /// Returns the name, the address and the answer of each peer that answers.
    pub(super) async fn ask_peers(&self, deadline: Duration) -> Vec<(MemberId, String, Info)> {
        let within = deadline.min(SURVEY_WITHIN);
        let mut asked = Vec::new();
        for (member, probe) in self.peers.others() {
            let Some(peer) = server(&probe) else { continue };
            asked.push(async move {
                let info = Info::ask(&peer, within).await.ok()?;
                Some((member, peer.authority().to_owned(), info))
            });
        }
        join_all(asked).await.into_iter().flatten().collect()
    }

    /// Returns the forks of a replica's `history` as its primary knows them. A full synchronization
    /// drops them, and the replica's data would then not compare with that primary's snapshot.
    async fn forks_of(&self, history: &Word, deadline: Duration) -> Vec<Fork> {
        let mut seen = self.seen.lock().await;
        match seen.followed.as_ref().filter(|(known, _)| known == history) {
            Some((_, Ok(forks))) => return forks.clone(),
            Some((_, Err(asked))) if asked.elapsed() < SURVEY_EVERY => return Vec::new(),
            Some(_) | None => {}
        }
        let answers = self.ask_peers(deadline).await;
        let primaries = answers.into_iter().map(|(.., info)| info).filter(Info::is_primary);
        let mut readings = primaries.map(|info| info.reading(Some(Role::Writer)));
        let forks = readings.find(|it| it.history.as_ref() == Some(history)).map(|it| it.forks);
        seen.followed = Some((history.clone(), forks.clone().ok_or_else(Instant::now)));
        forks.unwrap_or_default()
    }

    pub(super) async fn settings(&self) -> Result<(Settings, Launch), DiskError> {
        let launch = self.service.as_ref().ok_or(DiskError::Unsupported(None))?.launch().await?;
        launch.arguments_of(super::PROGRAM).ok_or(DiskError::Unsupported(None))?;
        let read = blocking::run(move || Ok((Settings::read(&launch)?, launch))).await;
        read.map_err(|why| why.to_string())?
    }

    /// Returns whether it would start as a replica, by a look that is at most [`SURVEY_EVERY`] old.
    async fn is_configured_as_replica(&self, within: Duration) -> bool {
        let known = self.seen.lock().await.configured;
        if let Some((_, is_replica)) = known.filter(|it| it.0.elapsed() < SURVEY_EVERY) {
            return is_replica;
        }
        let read = timeout(within, Box::pin(self.settings())).await;
        let is_replica = read.ok().and_then(Result::ok).is_some_and(|it| it.0.is_replica());
        self.seen.lock().await.configured = Some((Instant::now(), is_replica));
        is_replica
    }

    async fn role_by(&self, settings: &Settings) -> Option<Role> {
        if settings.has_no_role() {
            Some(Role::NotApplicable)
        } else if settings.is_replica() {
            Some(Role::Follower)
        } else {
            self.role_of_a_primary(Duration::ZERO, SURVEY_WITHIN).await
        }
    }

    /// Returns the settings with the member's data directory.
    async fn files(&self) -> Option<(Settings, PathBuf)> {
        let (settings, launch) = self.settings().await.ok()?;
        let directory = self.directory.clone().or_else(|| settings.directory(&launch))?;
        Some((settings, directory))
    }

    async fn last_run(&self) -> Settings {
        let state = self.state.clone();
        let run = blocking::run(move || Run::load(&state)).await.ok().flatten();
        run.map(|it| it.0).unwrap_or_default()
    }

    /// Like [`Self::files`], but goes by the last run where the start command says nothing.
    pub(super) async fn likely_files(&self) -> (Settings, Option<PathBuf>) {
        let (configured, last) = (self.settings().await.ok(), self.last_run().await);
        let launch = configured.as_ref().map(|it| &it.1);
        let named = || configured.as_ref().and_then(|(settings, it)| settings.directory(it));
        let is_on_host = launch.is_none_or(|it| it.container().is_none());
        let used = || last.get("dir").filter(|_| is_on_host).map(PathBuf::from);
        let directory = self.directory.clone().or_else(named).or_else(used);
        (configured.map_or(last, |it| it.0), directory)
    }

    /// Returns the place of the append-only files, if it is known.
    async fn log(&self) -> Option<PathBuf> {
        let (settings, directory) = self.likely_files().await;
        Some(settings.log_in(&directory?))
    }

    /// Returns what the running member has saved as a primary.
    async fn saved(&self, info: &Info, now: &Reading) -> Saved {
        if now.position == Some(0) || now.role.is_some_and(|role| role != Role::Writer) {
            return Saved { has_keys: Some(false), flushed: None };
        }
        if now.position.is_none() {
            return Saved::default();
        }
        let version = info.files_version();
        if let Some((known, saved)) = &self.seen.lock().await.files
            && *known == version
        {
            return *saved;
        }
        let (files, now) = (self.files().await, now.clone());
        let read = move || files.and_then(|(settings, path)| Saved::read(&path, &settings, &now));
        let saved = blocking::run(read).await.ok().flatten().unwrap_or_default();
        self.seen.lock().await.files = Some((version, saved));
        saved
    }

    /// Returns whether the member had data that its files lack when it last answered.
    pub(super) async fn had_unsaved_data(&self) -> Option<bool> {
        self.seen.lock().await.has_unsaved_data
    }

    /// Notes how far the append-only files of the running member reach.
    async fn note_log(&self, info: &Info) {
        let version = info.files_version();
        let known = self.seen.lock().await.log.clone().filter(|(known, _)| *known == version);
        let root = match known {
            Some((_, root)) => Some(root),
            None => self.log().await,
        };
        if let Some(root) = root {
            self.seen.lock().await.log = Some((version, root.clone()));
            self.footprint.note(root);
        }
    }

    /// Returns the offsets since the last save of a primary, if they hold no write.
    async fn gap(&self, info: &Info, now: &Reading) -> Option<Gap> {
        let saved_at = info.saved_at().filter(|_| now.role == Some(Role::Writer))?;
        if let Some((then, at, gap)) = &self.seen.lock().await.saved
            && (then, *at) == (now, saved_at)
        {
            return gap.clone();
        }
        let gap = self.read_gap(info, now, saved_at).await;
        self.seen.lock().await.saved = Some((now.clone(), saved_at, gap.clone()));
        gap
    }

    async fn read_gap(&self, info: &Info, now: &Reading, saved_at: u64) -> Option<Gap> {
        let (history, position) = now.history.clone().zip(now.position)?;
        let (settings, directory) = self.likely_files().await;
        let path = directory?.join(settings.snapshot()?);
        let read = move || Some((path.metadata().ok()?.ctime(), snapshot::read(&path).ok()?));
        let (changed, saved) = blocking::run(read).await.ok()??;
        let from = saved.position.filter(|at| (1..=position).contains(at))?;
        // The file must be the one that it saved or loaded: `CONFIG SET` can name another.
        let is_its_own = if info.has_never_saved() {
            now.forks
                .iter()
                .any(|it| (Some(&it.history), it.position) == (saved.history.as_ref(), from))
        } else {
            saved.is_related_to(now)
                && u64::try_from(changed).is_ok_and(|it| it + SAVE_NOTED_WITHIN >= saved_at)
        };
        // One more ping may reach the replicas before the next reading.
        is_its_own.then(|| Gap::new(history, from, position.saturating_add(PING_BYTES)))
    }

    pub(super) async fn read_stopped(&self, folder: Option<&Path>) -> Result<Reading, DiskError> {
        let (settings, launch) = self.settings().await?;
        let mut reading = Reading::default();
        let own = || self.directory.clone().or_else(|| settings.directory(&launch));
        let folder = folder.map(Path::to_owned).or_else(own);
        if let Some(path) = folder.zip(settings.snapshot()).map(|(it, name)| it.join(name)) {
            let read = blocking::run(move || snapshot::read_or_explain(&path)).await;
            reading = read.map_err(|why| why.to_string())??;
        }
        // After a power cut, no replica may be there yet to show that it is the writer.
        let was_writer = self.is_guarded.load(Ordering::Relaxed).then_some(Role::Writer);
        reading.role = self.role_by(&settings).await.or(was_writer);
        if !matches!(reading.role, Some(Role::Writer | Role::Follower)) {
            (reading.history, reading.position) = (None, reading.position.filter(|it| *it == 0));
            reading.gap = None;
        }
        let is_lazy = reading.role == Some(Role::Writer) && settings.snapshot().is_some();
        reading.copies = is_lazy.then_some(0);
        Ok(reading)
    }
}

impl Reader {
    /// Reads the member's own disk, and compares it with the highest position that is known of it.
    async fn read_own_disk(&self) -> Result<Reading, DiskError> {
        let mut disk = self.read_stopped(None).await?;
        let (files, peers) = (self.files().await, self.peers.clone());
        let compared = blocking::run(move || {
            let known = peers.own_data();
            if let Some(((settings, directory), mark)) = files.zip(saved::guarded_mark(&known)) {
                disk.holds_data =
                    disk.position.is_none() && saved::holds_data(&directory, &settings, &known);
                saved::compare(&mut disk, &directory, &settings, mark);
            }
            disk
        });
        Ok(compared.await.map_err(|why| why.to_string())?)
    }

    /// Returns whether the running member may hold data that its files lack.
    async fn has_unsaved_data(&self, deadline: Duration) -> bool {
        if let Some(own) = &self.own
            && let Ok(info) = Info::ask(own, deadline).await
        {
            return info.has_unsaved_data();
        }
        // A command may give the position of a server that refuses this agent's login.
        self.settings().await.map_or(true, |(settings, _)| settings.snapshot().is_some())
    }

    /// Returns the role in which the member starts on any data. It assumes the writer in doubt, because
    /// replicas that are down would follow it later.
    pub(super) async fn configured_role(&self) -> Option<Role> {
        let role = match self.settings().await {
            Ok((settings, _)) => self.role_by(&settings).await,
            Err(_) => {
                let last = self.last_run().await;
                let seen = self.seen.lock().await.is_replica;
                if seen.unwrap_or_else(|| last.is_replica()) {
                    Some(Role::Follower)
                } else {
                    self.role_of_a_primary(Duration::ZERO, SURVEY_WITHIN).await
                }
            }
        };
        role.or(Some(Role::Writer))
    }
}

#[quorate_macros::async_impl]
impl MemberReader for Reader {
    async fn read_running(&self, deadline: Duration) -> Result<Reading, String> {
        let unset = "the probe has no address of Redis; set [probe] address to redis://HOST:PORT";
        let began = Instant::now();
        let own = self.own.as_ref().ok_or(unset)?;
        let info = Info::ask(own, deadline).await?;
        self.recorder.note(own, &info, &self.state);
        let mut seen = self.seen.lock().await;
        seen.is_replica = Some(info.is_replica());
        seen.replicates |= info.is_replica();
        seen.has_unsaved_data = Some(info.has_unsaved_data());
        drop(seen);
        if info.has_log() {
            Box::pin(self.note_log(&info)).await;
        }
        let role = if info.is_replica() {
            Some(Role::Follower)
        } else if info.is_primary() {
            let age_max = if info.has_replicas() { Duration::ZERO } else { SURVEY_EVERY };
            self.role_of_a_primary(age_max, deadline.saturating_sub(began.elapsed()) / 2).await
        } else {
            Some(Role::NotApplicable)
        };
        let mut reading = info.reading(role);
        reading.gap = self.gap(&info, &reading).await;
        let saved = Box::pin(self.saved(&info, &reading)).await;
        reading.flushed = saved.flushed;
        if let Some(has_keys) = saved.has_keys {
            self.is_guarded.store(has_keys, Ordering::Relaxed);
        }
        if let Some(history) = reading.history.as_ref().filter(|_| info.is_replica())
            && reading.forks.is_empty()
        {
            reading.forks =
                self.forks_of(history, deadline.saturating_sub(began.elapsed()) / 2).await;
        }
        if role == Some(Role::Writer) && info.has_replicas() && reading.trouble.is_none() {
            let within = deadline.saturating_sub(began.elapsed()) / 2;
            if self.is_configured_as_replica(within).await {
                reading.trouble = starts_as_replica().map(Box::new);
            }
        }
        Ok(reading)
    }

    /// Finds a former primary that could only follow one of its own replicas.
    async fn diagnose(&self, symptom: Symptom, deadline: Duration) -> Option<Trouble> {
        if symptom != Symptom::Stopped {
            return None;
        }
        let was_primary = self.seen.lock().await.is_replica == Some(false);
        if !was_primary || !Box::pin(self.settings()).await.is_ok_and(|it| it.0.is_replica()) {
            return None;
        }
        let answers = self.ask_peers(deadline / 2).await;
        let replicas = answers.iter().filter(|it| it.2.is_replica()).count();
        starts_as_replica().filter(|_| replicas > 0 && replicas == self.peers.others().len())
    }

    async fn read_disk(&self, of: DiskRead<'_>, _: Duration) -> Result<Reading, DiskError> {
        match of {
            DiskRead::Whole | DiskRead::ForStart => self.read_own_disk().await,
            DiskRead::Held => Err(DiskError::Unsupported(None)),
            DiskRead::Listing(files) => {
                self.settings().await.map_or(Ok(()), |(it, _)| it.check_files(files))?;
                Ok(Reading::default())
            }
            DiskRead::Copy(folder) => self.read_stopped(Some(folder)).await,
            DiskRead::AnyData => {
                Ok(Reading { role: self.configured_role().await, ..Reading::default() })
            }
        }
    }

    async fn limits(&self, _deadline: Duration) -> Vec<HostCheck> {
        if self.likely_files().await.1.is_none() {
            let fact = "Redis's data directory is unknown, so the agent checks no disk, and a primary \
                        without an append-only file does not start while a replica holds data";
            return vec![HostCheck::warning(LIMIT, fact, "set `dir`, or [gate] directory")];
        }
        let Err(why) = self.settings().await else { return Vec::new() };
        let fix = match &why {
            DiskError::Failed(why) => why.as_str(),
            DiskError::Unsupported(_) | DiskError::InUse(_) | DiskError::Pending => {
                "start redis-server directly, by a command or unit that the agent knows"
            }
        };
        let fact = "the agent cannot read Redis's settings, so it goes by those of the last run, \
                    and checks no backup's file names";
        vec![HostCheck::warning(LIMIT, fact, fix)]
    }

    fn style(&self) -> ReaderStyle {
        let replication = self.is_guarded.load(Ordering::Relaxed).then_some(Replication::Primary);
        ReaderStyle { replication, ..ReaderStyle::default() }
    }

    async fn read_unsaved(&self, cutoff: Cutoff, deadline: Duration) -> Option<Unsaved> {
        if cutoff == Cutoff::Copy {
            return self.has_unsaved_data(deadline).await.then(Unsaved::default);
        }
        Box::pin(self.unsaved(cutoff == Cutoff::Stop, deadline)).await
    }

    async fn note_end(&self, of_agent: bool) {
        if Box::pin(self.has_process()).await {
            // At a reboot it outlasts its agent, and flushes its files itself.
            if of_agent {
                self.recorder.end(&self.state, None, true).await;
            }
        } else {
            self.recorder.end(&self.state, Box::pin(self.log()).await, of_agent).await;
        }
    }
}
