//! etcd's own checks before a declaration: the survivor's witness, and everything that must hold so that its
//! start alone can be finished and verified. None of them stops or changes the member.

use std::sync::Arc;
use std::time::Duration;

use quorate_member::forensic;
use quorate_member::host::launch::Launch;
use quorate_member::primitive::alone::{Occasion, Request};
use quorate_member::primitive::{
    ConditionResult, Declared, Measure, Precondition, Preflight, PrepareRefused, Witness,
};
use quorate_member::service::{MANAGERS, Service};
use quorate_member::text::list;
use quorate_member::transport::Credentials;
use quorate_proto::foreign::etcd::{AlarmType, Member};

use super::EtcdAdapter;
use super::act::{heights, least_raise};
use super::client::{CallFailed, Contact};
use super::measure::{MemberState, distinct_voters};
use super::scrub::{ON_REQUEST, SMALL_BYTES};
use super::settings::{
    EtcdSettings, FORCE_NEW_CLUSTER, etcd_config_file, etcd_program, with_etcd_settings,
};
use super::store::{Scan, Summary};
use crate::directory::check_directory;

/// etcd's default `--quota-backend-bytes`.
const QUOTA: u64 = 2 << 30;
/// The free space that etcd needs on its own volume to start and take writes.
const START_BYTES: u64 = 16 << 20;
/// Three times the interval in which etcd commits its store.
const COMMIT: Duration = Duration::from_millis(300);
/// The assumed speed of loading keys twice, for a private start and the real one, and of hashing them.
const KEYS_PER_SECOND: u64 = 70_000;
/// The assumed time to stop, start and verify a small store.
const START: Duration = Duration::from_secs(8);

/// The survivor's answers and its store.
pub(super) struct OwnState {
    has_leader: Result<bool, CallFailed>,
    served: Result<MemberState, String>,
    stored: Result<Summary, String>,
}

impl OwnState {
    /// Checks the member list of a member that runs, which may have grown since a backup.
    pub(super) fn roster(&self, declared: &Declared) -> Result<(), String> {
        self.served.as_ref().map_or(Ok(()), |served| roster(declared, &served.members).map(drop))
    }
}

impl EtcdAdapter {
    /// Takes the witness and checks the preconditions of a start on the member's own data.
    pub(super) async fn examine_own_data(
        &self,
        request: &Request<'_>,
    ) -> Result<(Witness, Preflight), PrepareRefused> {
        let &Request { action, declared, survives, ask: each, .. } = request;
        let height = heights(action)?.get(&declared.survivor).copied();
        let own = Box::pin(self.own(each)).await;
        let conditions = |revision| vec![no_leader(&own), longest(height, revision, survives)];
        if !survives {
            return Ok(match &own.served {
                Ok(served) => (served.witness(), Preflight::new(conditions(served.revision))),
                Err(_) => {
                    (Witness::default().with("member", Measure::Unreachable), Preflight::default())
                }
            });
        }
        let witnessed = self.witness_survivor(&own, request).await;
        let (measured, scan) = witnessed.map_err(PrepareRefused::no_witness)?;
        let mut preflight = Preflight::new(conditions(measured.revision));
        preflight.position = u64::try_from(measured.revision).ok();
        let Some(service) = &self.service else {
            let why = format!(
                "this agent cannot start etcd; configure {MANAGERS}, and restart the agent"
            );
            preflight.preconditions.push(Precondition::of("startable", Err(why)));
            return Ok((measured.witness(), preflight));
        };
        let launch = service.launch().await.unwrap_or_default();
        let startable = self.startable(service, &own).await;
        let verifiable = self.verifiable(&own, each, &mut preflight.warnings).await;
        let usable = self.usable(&own, &measured).await;
        let keys = measured.held.map_or(0, |held| held.keys.unsigned_abs());
        preflight.estimate = Some(START + Duration::from_secs(keys / KEYS_PER_SECOND));
        let headroom = self.headroom(
            &own,
            scan.as_deref(),
            &launch,
            (request.copy_bytes, &mut preflight.warnings),
        );
        preflight.preconditions.extend([
            Precondition::of("roster", rosters(declared, &own, &measured)),
            Precondition::of("startable", startable),
            Precondition::of("verifiable", verifiable),
            Precondition::of("store", usable),
            Precondition::of("data-space", headroom),
        ]);
        preflight.warnings.extend(self.unwritable_log().await.filter(|_| own.stored.is_ok()));
        if least_raise(action)?.is_some() && self.checks_command {
            let can = self.can_raise(&launch).await;
            preflight.preconditions.push(Precondition::of("bump-revision", can));
        }
        Ok((measured.witness(), preflight))
    }

    pub(super) async fn own(&self, each: Duration) -> OwnState {
        let (has_leader, served, stored) =
            tokio::join!(self.own.has_leader(each), self.membership(each), self.stored());
        let stored = match (&served, stored) {
            (Ok(served), Ok(stored)) if served.revision != stored.revision => {
                tokio::time::sleep(COMMIT).await;
                self.stored().await
            }
            (_, stored) => stored,
        };
        OwnState { has_leader, served, stored }
    }

    /// Measures the survivor's keys on its disk, or through its API if the file cannot be read.
    async fn witness_survivor(
        &self,
        own: &OwnState,
        request: &Request<'_>,
    ) -> Result<(MemberState, Option<Arc<Scan>>), String> {
        let each = request.ask;
        let scan = match (&own.served, &own.stored) {
            // The declaration is refused, and a store that takes writes cannot be scanned. A full one
            // takes none, and the rehearsal needs its size.
            (Ok(served), stored) if served.leader != 0 => {
                let is_full =
                    stored.as_ref().is_ok_and(|it| it.alarms.contains(&AlarmType::Nospace));
                let scan = if is_full { self.store.scan().await.ok() } else { None };
                return Ok((served.clone(), scan));
            }
            (_, Ok(stored)) if own.has_leader == Ok(true) => {
                return Ok((MemberState::stored(&self.member, stored), None));
            }
            (served, Ok(stored)) if self.is_left_to_scrub(request, stored) => {
                let known =
                    served.clone().unwrap_or_else(|_| MemberState::stored(&self.member, stored));
                return Ok((known, None));
            }
            (_, Ok(stored)) => self.store.scan().await.map(|scan| (stored, scan)),
            (_, Err(why)) => Err(why.clone()),
        };
        match (scan, &own.served) {
            (Ok((stored, scan)), served) => {
                let known =
                    served.clone().unwrap_or_else(|_| MemberState::stored(&self.member, stored));
                let (revision, held) = (scan.held.revision, Some(scan.held));
                Ok((MemberState { revision, held, ..known }, Some(scan)))
            }
            (Err(why), _) => match self.measured(None, each).await {
                Ok(measured) if measured.held.is_some_and(|held| held.hash.is_some()) => {
                    Ok((measured, None))
                }
                Ok(_) | Err(_) => Err(format!(
                    "{why}, and {} does not count and hash its keys; check [adapter.etcd] data_dir \
                     and its permissions, choose another survivor, or restore a backup: `quorate data restore`",
                    self.member
                )),
            },
        }
    }

    /// Reads the keys of a member that still has a leader as its witness would, and adds the time to load them.
    /// For `doctor`, the last pass in the background stands for that in a large store.
    pub(super) async fn rehearse_scan(&self, preflight: &mut Preflight, request: &Request<'_>) {
        // A store that cannot be opened has failed the precondition `store`.
        let is_open = preflight.preconditions.iter().any(|it| it.name == "store" && it.holds());
        if !(is_open && self.checks_command) {
            return;
        }
        let keys = if self
            .stored()
            .await
            .is_ok_and(|stored| self.is_left_to_scrub(request, &stored))
        {
            self.store.scrub.renew(&self.store.path, ON_REQUEST);
            let Some(pass) = self.store.scrub.last(&self.store.path).await else {
                let fact = "the agent has not yet read its whole store for damage; it does that slowly \
                            in the background, so run `quorate doctor` again later";
                return preflight.warnings.push(fact.to_owned());
            };
            let age = pass.ended.elapsed().as_secs();
            pass.found.map_err(|why| format!("{why}, as read {age} s ago"))
        } else if self.own.has_leader(request.ask).await == Ok(true) {
            self.store.rehearse_scan().await
        } else {
            return;
        };
        if let (Some(estimate), Ok(keys)) = (&mut preflight.estimate, &keys) {
            *estimate += Duration::from_secs(keys / KEYS_PER_SECOND);
        }
        let next = "while the others have a quorum, wipe this member and let it rejoin";
        let result =
            keys.map(|keys| format!("{keys} keys")).map_err(|why| format!("{why}; {next}"));
        preflight.preconditions.push(Precondition::of("keys", result));
    }

    /// Returns whether only `doctor` asks a running agent, about a store that is too large to read each time. A
    /// full store is read anyway, because the size of its keys decides whether it would serve.
    fn is_left_to_scrub(&self, request: &Request<'_>, stored: &Summary) -> bool {
        matches!(request.occasion, Occasion::Preflight)
            && request.action.is_rehearsal()
            && self.lineage.agent.data_dir().is_ok()
            && stored.size > SMALL_BYTES
            && !stored.alarms.contains(&AlarmType::Nospace)
    }

    /// Checks that this agent can stop the member, and that its gate can start it alone.
    pub(super) async fn startable(
        &self,
        service: &Service,
        own: &OwnState,
    ) -> Result<String, String> {
        service.remains.can_stop().await?;
        let (running, setting) = (service.running().await?, service.command_setting());
        let is_absent = matches!(
            own.has_leader,
            Err(CallFailed::Silent { contact: Contact::None | Contact::Untried, .. })
        );
        if running.is_none() && !is_absent {
            return Err(format!(
                "something accepts connections at {}, but no process of {setting} runs; stop it",
                self.own.server
            ));
        }
        let state = running.as_ref().map_or("stopped".to_owned(), ToString::to_string);
        if !self.checks_command {
            return Ok(state);
        }
        let command = service.command().await?;
        let exists = |launch: &Launch| match launch.program() {
            Some(_) if service.finds_program(launch) => Ok(()),
            Some(program) => Err(format!("{} is not found; correct {setting}", program.display())),
            None => Err(format!("{setting} names no program; correct it")),
        };
        exists(&command)?;
        let launch = match command.behind_gate() {
            Some(launch) => launch,
            // A script of the operator's, which may call the gate.
            None if etcd_program(&command).is_none() => return Ok(state),
            None => {
                let advice = service.gate_advice();
                return Err(format!("only the gate can start etcd alone; {advice}"));
            }
        };
        exists(&launch)?;
        with_etcd_settings(&launch, &[(FORCE_NEW_CLUSTER, "true")]).map_err(|it| it.to_string())?;
        let actual = running.and_then(|run| etcd_config_file(&Launch::of_process(run.pid()?)?));
        if etcd_config_file(&launch).is_none() && actual.is_some() {
            return Err(format!(
                "the running etcd reads a configuration file that the gate cannot see; pass \
                 --config-file in {setting}"
            ));
        }
        let data_dir = EtcdSettings::read(&launch).ok().and_then(|it| it.path("data-dir"));
        let real = |path: &std::path::Path| path.canonicalize().ok();
        // A path that does not exist here may be one inside a container.
        match data_dir.as_deref().and_then(real) {
            Some(used) if Some(&used) != real(&self.copies.data_dir).as_ref() => Err(format!(
                "etcd's data-dir is {}; set [adapter.etcd] data_dir to it",
                used.display()
            )),
            Some(_) | None => check_directory(service).await.map(|()| state),
        }
    }

    /// Checks that this agent will be able to read and write once the member serves.
    pub(super) async fn verifiable(
        &self,
        own: &OwnState,
        each: Duration,
        warnings: &mut Vec<String>,
    ) -> Result<String, String> {
        if let Err(CallFailed::Silent { why, contact: Contact::Broken | Contact::Untried }) =
            &own.has_leader
        {
            return Err(format!("{}: {why}; check [adapter.etcd] url and tls", self.own.server));
        }
        let administrators = own.stored.as_ref().ok().and_then(|it| it.administrators.as_ref());
        let Some(administrators) = administrators else {
            return Ok("no login is needed".to_owned());
        };
        let fix = "set [adapter.etcd] auth to a user with the role root, and restart the agent";
        let credentials = self.own.server.access().credentials().map_err(|it| it.to_string())?;
        let is_confirmed = if let Some(Credentials::Password { user, .. }) = &credentials {
            if !administrators.contains(user) {
                return Err(format!("etcd has no user {user} with the role root; {fix}"));
            }
            if self.own.password_accepted() == Some(false) {
                return Err(format!(
                    "etcd rejected the password of {user}; correct its password_file"
                ));
            }
            self.own.password_accepted().is_some()
        } else if own.has_leader.is_ok() {
            let read = self.own.get(&[b"quorate/verify/"], 0, each).await;
            read.map_err(|failed| format!("etcd refuses a read: {failed}; {fix}"))?;
            true
        } else if credentials.is_none() && !self.own.server.is_secure() {
            return Err(format!("etcd has authentication turned on; {fix}"));
        } else {
            false
        };
        if !is_confirmed {
            let doubt = "etcd cannot check the agent's credentials without a quorum; if they are \
                         wrong, the outcome stays inconclusive until they are corrected";
            warnings.push(doubt.to_owned());
        }
        Ok("credentials are configured".to_owned())
    }

    /// Checks that the store on disk is the member's, and that a single-node cluster can serve it.
    async fn usable(&self, own: &OwnState, measured: &MemberState) -> Result<String, String> {
        let path = self.store.path.display();
        let other = "choose another survivor, or restore it with `etcdutl snapshot restore`";
        // A member with a leader is only rehearsing, and may be stopped by the time of a declaration.
        let is_rehearsal = self.checks_command && own.has_leader == Ok(true);
        let on_disk = own.stored.iter().filter(|_| is_rehearsal).flat_map(|it| &it.members);
        let mut listed = measured.members.iter().chain(on_disk);
        if listed.any(|member| member.id == measured.id && member.is_learner) {
            return Err(format!(
                "{} is a learner, which etcd cannot start alone; {other}",
                self.member
            ));
        }
        if own.served.is_err()
            && let Some(fault) = Box::pin(self.fatal_fault()).await
        {
            return Err(format!("{} cannot be the survivor: {fault}", self.member));
        }
        let log = self.wal_dir().await;
        // etcd 3.4's restore gives a member its first id again, and leaves that among the store's removed
        // ones, which it does not read. Such a member is listed again once it has had a leader.
        let id = super::wal::member_id(&log).filter(|_| !super::wal::has_had_no_leader(&log));
        let is_removed = |stored: &super::store::Summary| {
            id.is_some_and(|id| {
                stored.removed.contains(&id) && stored.members.iter().all(|it| it.id != id)
            })
        };
        match (&own.stored, &own.served) {
            (Ok(stored), _) if is_removed(stored) => Err(format!(
                "{} was removed from its cluster, so etcd cannot start it alone; {other}",
                self.member
            )),
            (Ok(stored), _) if stored.alarms.contains(&AlarmType::Corrupt) => {
                Err(format!("{path} has the CORRUPT alarm, so etcd would serve nothing; {other}"))
            }
            (Ok(stored), Ok(served))
                if served.leader == 0 && served.revision != stored.revision =>
            {
                Err(format!(
                    "{path} holds revision {}, but etcd serves {}; check [adapter.etcd] data_dir",
                    stored.revision, served.revision
                ))
            }
            (_, Ok(served)) if is_rehearsal && id.is_some_and(|id| id != served.id) => {
                Err(format!("{path} is another member's store; check [adapter.etcd] data_dir"))
            }
            (Err(why), _)
                if is_rehearsal || (self.checks_command && !self.store.path.is_file()) =>
            {
                Err(format!("{why}; check [adapter.etcd] data_dir and its permissions"))
            }
            (Ok(_) | Err(_), _) => Ok(path.to_string()),
        }
    }

    /// Checks that the member will take writes: its keys fit into its quota, and its volume has room.
    fn headroom(
        &self,
        own: &OwnState,
        scan: Option<&Scan>,
        launch: &Launch,
        (copy_bytes, warnings): (u64, &mut Vec<String>),
    ) -> Result<String, String> {
        let (quota, live) = (quota(launch), scan.map_or(0, |scan| scan.live_bytes));
        let size = own.stored.as_ref().map_or(0, |stored| stored.size);
        let has_alarm = own.stored.as_ref().is_ok_and(|it| it.alarms.contains(&AlarmType::Nospace));
        if has_alarm && live >= quota {
            return Err(format!(
                "the keys take about {live} bytes and etcd's quota is {quota}, so it would refuse \
                 writes; raise quota-backend-bytes in etcd's start settings, and restart the agent"
            ));
        }
        let mut needed = START_BYTES;
        if has_alarm || size >= quota {
            needed += size;
            let consequence = "the store has reached its quota: if it refuses writes it is \
                defragmented, its NOSPACE alarm cleared and, if needed, its history compacted; only \
                a forensic copy keeps the history";
            warnings.push(consequence.to_owned());
        }
        let data_dir = &self.copies.data_dir;
        let free = forensic::free_bytes(data_dir).map_err(|failure| failure.to_string())?;
        if forensic::share_a_volume(data_dir, &self.copies.forensic_dir) {
            needed += copy_bytes.saturating_sub(forensic::SPARE_BYTES);
        }
        let fact = format!("{} needs {needed} free bytes and has {free}", data_dir.display());
        if free >= needed {
            Ok(fact)
        } else {
            Err(format!("{fact}; free space or grow the volume"))
        }
    }
}

/// Compares the revision that this member has with the `height` that the proposal gives for the survivor.
fn longest(height: Option<i64>, have: i64, survives: bool) -> Precondition {
    let (holds, fact) = match (height, survives) {
        (Some(height), true) => {
            (have >= height, format!("revision {have}, {height} was witnessed"))
        }
        (Some(height), false) => {
            (height >= have, format!("revision {have} here, {height} at the survivor"))
        }
        (None, true) => (true, format!("revision {have}")),
        (None, false) => {
            let fact = "the proposal has no `param height` for the survivor".to_owned();
            return Precondition::new("longest", ConditionResult::Unknown, fact);
        }
    };
    Precondition::check("longest", holds, fact)
}

/// Returns the member's `quota-backend-bytes`. A negative value turns the quota off.
pub(super) fn quota(launch: &Launch) -> u64 {
    let setting = EtcdSettings::read(launch).ok().and_then(|it| it.get("quota-backend-bytes"));
    match setting.and_then(|text| text.parse::<i64>().ok()) {
        None | Some(0) => QUOTA,
        Some(bytes) => u64::try_from(bytes).unwrap_or(u64::MAX),
    }
}

/// Checks the member list of the witness. A member with a leader is only rehearsing, and may be stopped
/// by the time of a declaration, so the list on its disk must pass as well.
fn rosters(declared: &Declared, own: &OwnState, measured: &MemberState) -> Result<String, String> {
    let fact = roster(declared, &measured.members)?;
    match &own.stored {
        Ok(stored) if measured.leader != 0 => roster(declared, &stored.members).and(Ok(fact)),
        Ok(_) | Err(_) => Ok(fact),
    }
}

/// Checks that the voters which the declaration omits cannot form a quorum. No operator attests that they are stopped,
/// and no gate keeps them from starting.
pub(super) fn roster(declared: &Declared, members: &[Member]) -> Result<String, String> {
    let listed: Vec<&String> = declared.ended().chain([&declared.survivor]).collect();
    let voters = || distinct_voters(members);
    let names: Vec<&String> = voters().map(|voter| &voter.name).collect();
    let others: Vec<&Member> = voters().filter(|voter| !listed.contains(&&voter.name)).collect();
    // Where etcd's names are not the charter's, only the numbers can be compared.
    let missing = if names.contains(&&declared.survivor) {
        others.len()
    } else {
        names.len().saturating_sub(listed.len())
    };
    let fact = format!("the declaration leaves out {missing} of etcd's {} voters", names.len());
    if missing <= names.len() / 2 {
        return Ok(fact);
    }
    let shown =
        |it: &&Member| if it.name.is_empty() { it.peer_urls.join(",") } else { it.name.clone() };
    let unnamed = if others.iter().any(|voter| voter.name.is_empty()) {
        "if a URL is that of a member in the charter, add NAME=URL to initial-cluster in etcd's \
         start settings and restart the agent; otherwise "
    } else {
        ""
    };
    let others = list(others.iter().map(shown));
    Err(format!(
        "{fact}, enough for a second cluster: {others}; {unnamed}stop them, add them to the \
         charter (`quorate apply`) and to [adapter.etcd] peers, and list them as dead"
    ))
}

/// Checks that this member knows no leader. One that is stopped, or waits for a quorum, knows none.
pub(super) fn no_leader(own: &OwnState) -> Precondition {
    let result = match (&own.has_leader, &own.served) {
        (_, Ok(served)) => {
            let fact = format!("leader {:x}, {} members", served.leader, served.members.len());
            if served.leader == 0 { Ok(fact) } else { Err(format!("{fact}: it has a quorum")) }
        }
        (Ok(true), _) => Err("it knows a leader, so it has a quorum".to_owned()),
        (Ok(false), _) => Ok("it knows no leader".to_owned()),
        (Err(failed @ (CallFailed::Answered { .. } | CallFailed::LoginPending(_))), _) => {
            Err(format!("its status cannot be read: {failed}; stop it"))
        }
        (Err(CallFailed::Silent { .. }), _) => Ok("it serves no clients".to_owned()),
    };
    Precondition::of("no-leader", result)
}
