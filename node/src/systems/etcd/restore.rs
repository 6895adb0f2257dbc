//! `declare-dead` by `restore`: the survivor starts as a single-node cluster on a backup, once.
//!
//! ```text
//! every precondition holds ─► fetch the backup, compare it with the witness ─► `snapshot restore`
//!     ─► raise the revision ─► stop ─► the others are still silent ─► exchange the data ─► one permission offered
//!     ─► start through the gate ─► free space (if needed)
//!     ─► it is the only voter, holds the backup's keys and takes a write
//! ```
//!
//! The declaration is an ordinary one, so its tombstones and its one permission are too. Restored
//! data would serve alone without any flag, so it is taken out again unless the gate took the
//! permission. The new cluster has an id of its own, which no old member accepts.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::reading::Reading;
use tokio::time::Instant;

use super::act::Declaration;
use super::measure::{KeyspaceSummary, MemberState};
use super::raise::Raise;
use super::repair::{is_nearly_full, run};
use super::settings::EtcdSettings;
use super::snapshot::{AUTH, voters};
use super::survivor::{Examination, no_leader, quota, roster};
use super::{EtcdAdapter, wal};
use crate::action::{
    Action, Execution, Interruption, Measure, MeasuredEffect, Order, Precondition, Preflight,
    PrepareRefused, Prepared, Witness,
};
use crate::host::OtherData;
use crate::host::disk_identity::resolved;
use crate::host::launch::Launch;
use crate::member::service::{MANAGERS, Service};
use crate::remediations::data;
use crate::remediations::data::{
    Backup, BackupError, Directory, Repository, Swap, remove_tree, with_work_folder,
};

/// The time limit of one call.
const ASK: Duration = Duration::from_secs(1);
/// The time that a member without a quorum gets to shut down.
const STOP_GRACE: Duration = Duration::from_secs(2);
/// The space of the write-ahead log that etcd allocates.
const LOG_BYTES: u64 = 128 << 20;
/// The folder, in the work folder, into which the backup is unpacked.
const FETCHED: &str = "fetched";
const TOO_SLOW: &str = "the backup was not ready within the decision's window; propose it again \
                        with --param work-ms=MILLISECONDS";

/// The name and the peer URLs under which the survivor starts.
struct Seat {
    name: String,
    peer_urls: String,
    /// Its `wal-dir`, unless that is the default.
    log: Option<PathBuf>,
}

/// Gives the new data's write-ahead log the place `log`, in or beside the directory `data`.
fn place_log(swap: &Swap, data: &Path, log: &Path) -> io::Result<()> {
    let inside = log.strip_prefix(data).ok();
    let place = swap.new_data().join(inside.map_or(OtherData::in_backup(0), Path::to_owned));
    fs::create_dir_all(quorate_platform::file::parent(&place))?;
    fs::rename(swap.new_data().join(wal::WAL), place)?;
    if inside.is_some() { Ok(()) } else { swap.distribute(&[log.to_owned().into()]) }
}

impl EtcdAdapter {
    fn directory(&self) -> Directory {
        Directory::new(&self.copies.data_dir)
    }

    async fn backup(&self, action: &Action) -> Result<(&Repository, Backup), PrepareRefused> {
        let refused = |why: String| action.refuse_param("backup", why);
        let repository = self.repository.as_ref().ok_or_else(|| {
            refused("this agent has no backups; set [adapter.data] store and restart it".to_owned())
        })?;
        match repository.find(&data::required_backup(action)?).await {
            Ok(backup) => Ok((repository, backup)),
            Err(BackupError::Failed(why)) => Err(PrepareRefused::no_witness(why)),
            Err(why) => Err(refused(why.to_string())),
        }
    }

    /// Takes the witness, which describes the backup, and checks every precondition. The members in
    /// `silent` must not answer. Only a preflight, which `is_thorough`, reads the archive.
    pub(super) async fn examine_restore(
        &self,
        (declared, action): (&Declaration, &Action),
        silent: Vec<&String>,
        each: Duration,
        is_thorough: bool,
    ) -> Result<Examination, PrepareRefused> {
        let limit = self.lineage.agent.time_to_answer(&silent, each);
        let (conditions, own) = tokio::join!(self.silent(silent, limit), Box::pin(self.own(each)));
        let mut preflight = Preflight::new(conditions);
        preflight.preconditions.push(no_leader(&own));
        if declared.survivor != self.member {
            return Ok(Examination { witness: Witness::default(), preflight });
        }
        let (repository, backup) = self.backup(action).await?;
        let facts = &backup.manifest.facts;
        let value = |text: &dyn ToString| Measure::Value(text.to_string());
        let witness: Witness = facts.iter().map(|(key, it)| (key.clone(), value(it))).collect();
        let witness = with_work_folder(witness).with("backup", value(&backup.digest));
        KeyspaceSummary::of_witness(&witness).ok_or_else(|| {
            PrepareRefused::no_witness("it is not a backup of etcd; choose another one")
        })?;
        let thorough = is_thorough.then_some(&mut preflight);
        let conditions = repository.conditions(&backup, action, thorough).await;
        preflight.preconditions.extend(conditions);
        (preflight.position, preflight.replaces_data) = (backup.manifest.position, true);
        if is_thorough {
            preflight.kept = Some(self.lineage.of_backup(&backup).await);
        }
        let bytes = backup.manifest.data_bytes.saturating_mul(2).saturating_add(LOG_BYTES);
        let room = self.directory().room(bytes, &mut preflight);
        preflight.estimate = Some(data::estimate(bytes));
        let service = self.service.as_ref().ok_or_else(|| {
            PrepareRefused::no_witness(format!(
                "this agent cannot start etcd; configure {MANAGERS}"
            ))
        })?;
        let launch = service.launch().await.unwrap_or_default();
        let quota = quota(&launch);
        if is_nearly_full(backup.manifest.data_bytes, quota) {
            preflight.warnings.push(format!(
                "the backup is near or above etcd's quota of {quota} bytes: if etcd refuses writes, it \
                 is defragmented and, if needed, its history compacted; if the keys alone need more, \
                 raise quota-backend-bytes first"
            ));
        }
        let mut backed_up = voters(facts);
        self.name(&mut backed_up).await;
        let program = self.restore_tool(&launch).await;
        let seat = self.seat(&launch, &backup);
        if let Ok(Seat { log: Some(log), .. }) = &seat
            && !log.starts_with(resolved(&self.copies.data_dir))
        {
            let room = Directory::new(log).room(LOG_BYTES, &mut Preflight::new(Vec::new()));
            preflight.preconditions.extend(Some(room).filter(|it| !it.holds()));
        }
        let seat = seat.map(|it| format!("{} at {}", it.name, it.peer_urls));
        let access = self.own.server.access();
        let can_log_in = access.has_auth() || self.own.server.is_secure();
        let verifiable = if facts.contains_key(AUTH) && !can_log_in {
            Err("the backup has authentication turned on; set [adapter.etcd] auth".to_owned())
        } else {
            self.verifiable(&own, each, &mut preflight.warnings).await
        };
        preflight.preconditions.extend([
            room,
            Precondition::of("roster", roster(declared, &backed_up)),
            Precondition::of("startable", self.startable(service, &own).await),
            Precondition::of("verifiable", verifiable),
            Precondition::of("restore-program", program.map(|it| it.name)),
            Precondition::of("seat", seat),
        ]);
        Ok(Examination { witness, preflight })
    }

    /// Finds the survivor's name and peer URLs in its start settings, or else in the backup.
    fn seat(&self, launch: &Launch, backup: &Backup) -> Result<Seat, String> {
        let settings = EtcdSettings::read(launch).ok();
        let setting = |name: &str| settings.as_ref().and_then(|it| it.get(name));
        let log = settings.as_ref().and_then(|it| it.path("wal-dir")).map(|it| resolved(&it));
        let log = log.filter(|it| *it != resolved(&self.copies.data_dir.join(wal::WAL)));
        log.as_deref().map_or(Ok(()), |log| self.check_log_folder(log))?;
        let name = setting("name").unwrap_or_else(|| self.member.clone());
        let backed_up = voters(&backup.manifest.facts).into_iter().find(|it| it.name == name);
        let peer_urls = setting("initial-advertise-peer-urls")
            .or_else(|| backed_up.map(|voter| voter.peer_urls.join(",")))
            .ok_or("its peer URL is unknown; set initial-advertise-peer-urls for etcd")?;
        Ok(Seat { name, peer_urls, log })
    }

    /// Checks that a restore may replace all the contents of the `wal-dir` at `log`.
    fn check_log_folder(&self, log: &Path) -> Result<(), String> {
        let shown = log.display();
        let kept = [&self.copies.data_dir, &self.copies.forensic_dir].map(|it| resolved(it));
        if let Some(kept) = kept.iter().find(|it| it.starts_with(log)) {
            return Err(format!(
                "a restore replaces the contents of the wal-dir {shown}, which include {}; give \
                 the log a folder of its own",
                kept.display()
            ));
        }
        if !log.exists() && self.service.as_ref().and_then(Service::inside).is_some() {
            return Err(format!(
                "this host has no wal-dir {shown}; create it, and mount it into the container under \
                 the same path"
            ));
        }
        Ok(())
    }

    pub(super) async fn restore(
        &self,
        declared: &Declaration,
        prepared: &Prepared,
        order: &Order,
    ) -> Execution {
        let swap = self.directory().swap_of(&prepared.witness);
        let (Some(swap), Some(service)) = (swap, &self.service) else {
            let why =
                format!("{} survives, this agent is beside {}", declared.survivor, self.member);
            return Execution::refused(why);
        };
        let end = Instant::now() + order.deadline + order.copy;
        let limit = order.copy + order.deadline / 4;
        let staging = self.stage(declared, prepared, service, &swap, Instant::now() + limit);
        let staged = match order.within(limit, staging).await {
            Ok(staged) => staged,
            Err(Interruption::TimedOut) => Err(TOO_SLOW.to_owned()),
            Err(why) => Err(why.to_string()),
        };
        let execution = match staged {
            Ok((kept, raise)) => {
                match Box::pin(self.start_restored(declared, service, &swap, order)).await {
                    Ok((alone, done)) => {
                        self.note_fork(kept, Some(raise), order).await;
                        // A snapshot keeps etcd's alarms.
                        let repair = Box::pin(self.repair(service, prepared, &alone, end));
                        match order.unless_abandoned(repair).await.unwrap_or(Ok(String::new())) {
                            Ok(more) => Execution::applied(format!("{done}{more}")),
                            Err(why) => Execution::failed(format!("{done}; {why}")),
                        }
                    }
                    Err(failed) => failed,
                }
            }
            Err(why) => {
                swap.discard();
                Execution::refused(format!("{why}; nothing was changed"))
            }
        };
        self.progress.clear();
        execution
    }

    /// Checks the preconditions again and builds the new data directory. Returns its data, and the raise of
    /// its revision. The member is not touched.
    async fn stage(
        &self,
        declared: &Declaration,
        prepared: &Prepared,
        service: &Service,
        swap: &Swap,
        end: Instant,
    ) -> Result<(Reading, Raise), String> {
        let (action, ended) = (&prepared.action, declared.ended().collect());
        let examined = self.examine_restore((declared, action), ended, ASK, false).await;
        let conditions = examined.map_err(|why| why.to_string())?.preflight.preconditions;
        Precondition::require(&conditions)?;
        let (repository, backup) = self.backup(action).await.map_err(|why| why.to_string())?;
        let failed = |error| format!("cannot write {}: {error}", swap.new_data().display());
        let fetched = swap.begin(FETCHED).map_err(failed)?;
        repository.unpack(&backup, Some(&fetched), &self.progress).await?;
        self.progress.step("building the new data directory");
        // The verification compares samples with this scan.
        let snapshot = self.store.sharing_scans_with(&fetched);
        let held = snapshot.scan().await?.held;
        if Some(held) != KeyspaceSummary::of_witness(&prepared.witness) {
            return Err("the backup's keys differ from its manifest; choose another".to_owned());
        }
        let launch = service.launch().await?;
        let Seat { name, peer_urls, log } = self.seat(&launch, &backup)?;
        let cluster: Vec<String> =
            peer_urls.split(',').map(|url| format!("{name}={url}")).collect();
        let program = self.restore_tool(&launch).await?;
        let paths = [snapshot.path.clone(), "--data-dir".into(), swap.new_data()];
        let command = program.restore.args(paths).args([
            format!("--name={name}"),
            format!("--initial-cluster={}", cluster.join(",")),
            format!("--initial-advertise-peer-urls={peer_urls}"),
            format!("--initial-cluster-token=restored-{}", prepared.witness.digest()),
        ]);
        run(&command, end.saturating_duration_since(Instant::now())).await?;
        let raise = self.choose_raise(held.revision, declared.raise.unwrap_or(1)).await;
        let (sealing, data) = (swap.clone(), resolved(&self.copies.data_dir));
        let sealed = tokio::task::spawn_blocking(move || {
            remove_tree(&fetched)?;
            // A restored log has a snapshot and no writes, so it needs no private start.
            raise.apply(&sealing.new_data())?;
            log.map_or(Ok(()), |log| place_log(&sealing, &data, &log))?;
            sealing.seal()
        });
        sealed.await.unwrap_or_else(|stopped| Err(stopped.into())).map_err(failed)?;
        Ok((self.lineage.of_backup(&backup).await, raise))
    }

    /// Exchanges the data and starts the member with the gate's permission.
    async fn start_restored(
        &self,
        declared: &Declaration,
        service: &Service,
        swap: &Swap,
        order: &Order,
    ) -> Result<(MemberState, String), Execution> {
        let end = Instant::now() + order.deadline / 2;
        self.progress.step("starting the member on the backup");
        if let Err(why) = service.stop_within(STOP_GRACE).await {
            swap.discard();
            return Err(Execution::unknown(why));
        }
        let silent = self.silent(declared.ended().collect(), ASK).await;
        // Nothing is awaited from the exchange to its commit, so it cannot be left half done.
        let offered = Precondition::require(&silent).and_then(|()| {
            swap.install().map_err(|error| error.to_string())?;
            let offered = self.permits.offer(order.token, order.deadline / 2);
            let permission = offered.map_err(|why| why.to_string())?;
            swap.commit().map(|()| permission).map_err(|error| error.to_string())
        });
        let why = match offered {
            Err(why) => why,
            Ok(permission) => {
                self.own.log_out();
                let started = order.unless_abandoned(self.start_and_lead(service, end)).await;
                let started = started.unwrap_or_else(|| Err(Interruption::Abandoned.to_string()));
                let kept = format!("the old data is in {}", swap.old_data().display());
                match (permission.withdraw() && !order.stop.is_cancelled(), started) {
                    (true, Ok(alone)) => return Ok((alone, format!("started alone; {kept}"))),
                    (true, Err(why)) => {
                        return Err(Execution::unknown(format!("{why}; {kept}")));
                    }
                    (false, Ok(_)) => "its gate was not asked".to_owned(),
                    (false, Err(why)) => why,
                }
            }
        };
        let undone = self.undo(service, swap).await;
        let answer = if undone.is_ok() { Answer::Failed } else { Answer::Unknown };
        let state = undone.err().unwrap_or_else(|| "it is stopped, with its old data".to_owned());
        Err(Execution::new(answer, format!("it did not start alone: {why}; {state}")))
    }

    /// Stops the member and puts its old data back. The restored data stays in the work folder.
    async fn undo(&self, service: &Service, swap: &Swap) -> Result<(), String> {
        service.stop_within(STOP_GRACE).await?;
        let old = swap.old_data();
        swap.undo().map_err(|error| format!("cannot put {} back: {error}", old.display()))
    }

    /// Undoes a restore that a crash has interrupted before its commit.
    pub(super) fn resume_restore(&self, prepared: &Prepared) {
        if let Err(error) = self.directory().recover() {
            tracing::error!(%error, "cannot undo an interrupted restore; the gate stays closed");
        }
        if let Some(swap) = self.directory().swap_of(&prepared.witness) {
            swap.discard();
        }
    }

    /// Returns whether the restored data of this declaration is in place.
    pub(super) fn is_restored(&self, prepared: &Prepared) -> bool {
        self.directory().swap_of(&prepared.witness).is_some_and(|swap| swap.is_installed())
    }

    /// Rolls a harmful restore back. The member stays stopped.
    pub(super) async fn roll_back_restore(&self, prepared: &Prepared) -> Execution {
        let swap = self.directory().swap_of(&prepared.witness);
        let Some((swap, service)) = swap.zip(self.service.as_ref()) else {
            return Execution::refused("this agent restored nothing");
        };
        match self.undo(service, &swap).await {
            Ok(()) => Execution::applied("the old data is back"),
            Err(why) => Execution::unknown(why),
        }
    }

    /// Verifies that the member is stopped and no longer has the restored data.
    pub(super) async fn verify_restore_undone(&self, prepared: &Prepared) -> MeasuredEffect {
        let (effect, difference) = if self.runs().await {
            (Effect::Harmful, "the survivor still runs")
        } else if self.is_restored(prepared) {
            (Effect::Ineffective, "the old data is not back")
        } else {
            (Effect::Effective, "stopped; the old data is back")
        };
        let after = Witness::default().with("member", Measure::Unreachable);
        MeasuredEffect { effect, after, difference: difference.to_owned() }
    }
}
