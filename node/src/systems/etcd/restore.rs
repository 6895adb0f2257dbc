//! `declare-dead` by `restore`: the checks of a backup, and the new data directory that is built from it.
//!
//! ```text
//! fetch the backup ─► compare it with the witness ─► `snapshot restore` ─► raise the revision
//! ```
//!
//! The declaration is an ordinary one, so its tombstones and its one permission are too. The new cluster has an id
//! of its own, which no old member accepts.

use std::path::{Path, PathBuf};
use std::{fs, io};

use quorate_attest::reading::Reading;
use tokio::time::Instant;

use super::measure::KeyspaceSummary;
use super::raise::Raise;
use super::repair::{is_nearly_full, run};
use super::settings::EtcdSettings;
use super::snapshot::{AUTH, voters};
use super::survivor::{no_leader, quota, roster};
use super::{EtcdAdapter, wal};
use crate::action::{Action, Measure, Precondition, Preflight, PrepareRefused, Prepared, Witness};
use crate::host::OtherData;
use crate::host::disk_identity::resolved;
use crate::host::launch::Launch;
use crate::member::service::{MANAGERS, Service};
use crate::remediations::data;
use crate::remediations::data::{
    Backup, BackupError, Directory, Repository, Swap, remove_tree, with_work_folder,
};
use crate::remediations::declare::system::{Occasion, Request};

/// The space of the write-ahead log that etcd allocates.
const LOG_BYTES: u64 = 128 << 20;
/// The folder, in the work folder, into which the backup is unpacked.
const FETCHED: &str = "fetched";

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

    /// Takes the witness, which describes the backup, and checks the preconditions. Only a preflight reads the archive.
    pub(super) async fn examine_restore(
        &self,
        request: &Request<'_>,
    ) -> Result<(Witness, Preflight), PrepareRefused> {
        let &Request { action, declared, ask: each, .. } = request;
        let is_thorough = matches!(request.occasion, Occasion::Preflight);
        let own = Box::pin(self.own(each)).await;
        let mut preflight = Preflight::new(vec![no_leader(&own)]);
        if !request.survives {
            return Ok((Witness::default(), preflight));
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
        Ok((witness, preflight))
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

    /// Builds the new data directory beside the member's, and returns its data.
    pub(super) async fn stage_backup(
        &self,
        Prepared { action, witness, .. }: &Prepared,
        raise: Raise,
        end: Instant,
    ) -> Result<Reading, String> {
        let staged = self.directory().swap_of(witness).zip(self.service.as_ref());
        let (swap, service) = staged.ok_or("the witness names no work folder")?;
        let (repository, backup) = self.backup(action).await.map_err(|why| why.to_string())?;
        let failed = |error| format!("cannot write {}: {error}", swap.new_data().display());
        let fetched = swap.begin(FETCHED).map_err(failed)?;
        repository.unpack(&backup, Some(&fetched), &self.progress).await?;
        self.progress.step("building the new data directory");
        // The verification compares samples with this scan.
        let snapshot = self.store.sharing_scans_with(&fetched);
        let held = snapshot.scan().await?.held;
        if Some(held) != KeyspaceSummary::of_witness(witness) {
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
            format!("--initial-cluster-token=restored-{}", witness.digest()),
        ]);
        run(&command, end.saturating_duration_since(Instant::now())).await?;
        let (sealing, data) = (swap.clone(), resolved(&self.copies.data_dir));
        let sealed = tokio::task::spawn_blocking(move || {
            remove_tree(&fetched)?;
            // A restored log has a snapshot and no writes, so it needs no private start.
            raise.apply(&sealing.new_data())?;
            log.map_or(Ok(()), |log| place_log(&sealing, &data, &log))?;
            sealing.seal()
        });
        sealed.await.unwrap_or_else(|stopped| Err(stopped.into())).map_err(failed)?;
        self.progress.step("starting the member on the backup");
        Ok(self.lineage.of_backup(&backup).await)
    }
}
