//! etcd's primitives for a declaration.
//!
//! Before the start, the agent completes the log and asks the gate to raise the revision. After it, the agent
//! corrects the member's peer URL and frees space, if needed. With `method restore`, [`restore`](super::restore)
//! builds new data instead.

use std::time::Duration;

use quorate_attest::reading::Reading;
use quorate_attest::start::StartKind;
use quorate_member::primitive::alone::{
    AloneSettings, Attempt, Depth, Flaw, Footprint, Liveness, Occasion, Request, Seen, StartAlone,
    WitnessKeys, restores,
};
use quorate_member::primitive::{
    DiskRead, Measure, MemberReader, PREFLIGHT_MAX, Preflight, PrepareRefused, Witness,
};
use tokio::time::Instant;
use tonic::Code;

use super::EtcdAdapter;
use super::act::{check_declaration, least_raise};
use super::client::CallFailed;
use super::intact::is_compacted;
use super::measure::KeyspaceSummary;
use super::raise::{REQUEST, Raise};
use super::reading::history;
use super::restore::LOG_BYTES;

const POLL: Duration = Duration::from_millis(50);
/// The timeout of a call that may include a login.
const WRITE: Duration = Duration::from_secs(3);
/// The time that the survivor gets to shut down. Without a quorum it has nothing to finish, and would
/// wait for its clients' requests to time out. A busy survivor therefore uses all of this time.
/// Service managers take whole seconds.
const STOP_GRACE: Duration = Duration::from_secs(1);

fn revision_in(data: &Reading) -> i64 {
    data.position.unwrap_or(0).cast_signed()
}

pub(super) fn alone_settings() -> AloneSettings {
    let required = &["revision", "keys"];
    AloneSettings {
        grace: Some(STOP_GRACE),
        shut_out_grace: Some(STOP_GRACE),
        pause: Some(POLL),
        witness: WitnessKeys { position: Some("revision"), required, ..WitnessKeys::default() },
        // Two survivors share the cluster id.
        histories: None,
        peers_setting: "[adapter.etcd] peers and tls",
        changes_data: vec![None, Some(StartKind::First), Some(StartKind::Cold)],
        restored_log_bytes: Some(LOG_BYTES),
        ..AloneSettings::default()
    }
}

impl EtcdAdapter {
    /// Reads the copy in a sandbox, and fails if it has no data.
    async fn read_copy(&self) -> Result<Reading, String> {
        let disk = MemberReader::read_disk(self, DiskRead::Whole, PREFLIGHT_MAX).await?;
        if disk.position.unwrap_or(0) == 0 {
            let empty = || format!("{} holds no data", self.copies.data_dir.display());
            return Err(disk.problem.unwrap_or_else(empty));
        }
        Ok(disk)
    }

    async fn seen(&self, attempt: &Attempt) -> Seen {
        let now = match self.membership(WRITE).await {
            Ok(now) => now,
            Err(why) => {
                let measures = Witness::default().with("member", Measure::Unreachable);
                return Seen { measures, ..Seen::silent(why) };
            }
        };
        let (was, revision) = (revision_in(&attempt.kept), now.revision);
        let flaw = if now.is_alone() && now.leads() {
            None
        } else if revision < was {
            // etcd answers only once it has loaded its store, so this needs no quorum.
            Some(Flaw::Lost(format!("revision {was} before, {revision} now")))
        } else {
            Some(Flaw::Unfit(now.quorum()))
        };
        let data = Some(Reading::at(u64::try_from(revision).ok()));
        let fact = Some("the only voter".to_owned());
        Seen { measures: now.witness(), data, flaw, fact, ..Seen::default() }
    }

    /// Compares the member's keys with the witness, and describes the comparison.
    async fn holds(&self, attempt: &Attempt, within: Duration) -> Result<Option<String>, Flaw> {
        // Only a rehearsal has no witness.
        let Some(was) = KeyspaceSummary::of_witness(&attempt.witness) else {
            return Ok(None);
        };
        self.compare_keys(was, within).await.map(Some)
    }

    async fn write(&self, attempt: &Attempt, now: &Reading) -> Result<(), Flaw> {
        match self.test_write(attempt).await {
            Ok(true) => self.check_raise(attempt, now).await,
            Ok(false) => Err(Flaw::Unfit("what was written is not what is read".to_owned())),
            Err(failed) if failed.has(Code::ResourceExhausted) => {
                let next = "raise quota-backend-bytes, restart it and run `etcdctl alarm disarm`";
                Err(Flaw::Unfit(format!("it leads, but refuses writes: {failed}; {next}")))
            }
            Err(failed) => Err(Flaw::Unknown(format!("the test write failed: {failed}"))),
        }
    }

    async fn test_write(&self, attempt: &Attempt) -> Result<bool, CallFailed> {
        let name = &attempt.name;
        self.own.write_and_read(&format!("quorate/verify/{name}"), name, WRITE).await
    }

    /// Checks that a client which resumes at the old revision gets an error, if the declaration needs that.
    async fn check_raise(&self, attempt: &Attempt, now: &Reading) -> Result<(), Flaw> {
        let Ok(Some(least)) = least_raise(&attempt.action) else { return Ok(()) };
        let was = revision_in(&attempt.kept);
        match self.own.get(&[b"quorate/verify/"], was, WRITE).await {
            Err(failed) if !is_compacted(&failed) => {
                Err(Flaw::Unknown(format!("an old revision cannot be read: {failed}")))
            }
            Err(_) if revision_in(now) >= was.saturating_add(least) => Ok(()),
            Ok(_) | Err(_) => {
                let why = "its revision was not raised, so clients may miss changes; restart etcd's \
                           clients, and give the gate the agent's version of quorate";
                Err(Flaw::Unfit(why.to_owned()))
            }
        }
    }
}

#[quorate_macros::async_impl]
impl StartAlone for EtcdAdapter {
    async fn examine(&self, request: &Request<'_>) -> Result<(Witness, Preflight), PrepareRefused> {
        check_declaration(request.action)?;
        if restores(request.action) {
            return Box::pin(self.examine_restore(request)).await;
        }
        let (witness, mut preflight) = Box::pin(self.examine_own_data(request)).await?;
        if request.survives && matches!(request.occasion, Occasion::Preflight) {
            Box::pin(self.add_kept(&mut preflight, request.deadline)).await;
            Box::pin(self.rehearse_scan(&mut preflight, request)).await;
        }
        Ok((witness, preflight))
    }

    async fn liveness(&self, member: &str, limit: Duration) -> Liveness {
        self.liveness_of(member, limit).await
    }

    async fn footprint(&self, _is_whole: bool) -> Result<Footprint, String> {
        Ok(Footprint {
            data: vec![self.copies.data_dir.clone(), self.wal_dir().await],
            copied: Vec::from_iter(self.copied_log().await.map(Into::into)),
            // A new host has no log yet.
            other: Vec::from_iter(self.separate_wal_dir().await),
            copies: self.copies.forensic_dir.clone(),
            // The raise only adds pages to the store. Freeing space discards history.
            rewrites: (!self.is_at_quota().await).then(|| vec![REQUEST.into()]),
        })
    }

    async fn stage(&self, attempt: &mut Attempt, within: Duration) -> Result<Option<u64>, String> {
        if attempt.is_rehearsal {
            attempt.kept = Box::pin(self.read_copy()).await?;
        }
        let (end, revision) = (Instant::now() + within, revision_in(&attempt.kept));
        let raise = match least_raise(&attempt.action).map_err(|refused| refused.to_string())? {
            Some(least) => Some(self.choose_raise(revision, least).await),
            None => None,
        };
        attempt.skipped = raise.map(Raise::skipped);
        match attempt.restore.as_mut().zip(raise) {
            Some((restore, raise)) => {
                Box::pin(self.build_data(restore, &attempt.witness, raise, end)).await?;
            }
            None => attempt.kept = self.data_to_keep(revision).await,
        }
        Ok(None)
    }

    async fn before(&self, attempt: &mut Attempt) -> Result<(), String> {
        if restores(&attempt.action) {
            self.own.log_out();
        } else {
            let raise = attempt.skipped.as_ref().map(Raise::over);
            raise.map_or(Ok(()), |raise| raise.request(&self.copies.data_dir))?;
            self.complete_log(attempt).await;
            attempt.notes.extend(raise.map(|raise| format!("revision raised by {}", raise.by)));
        }
        self.forget_peers()
    }

    async fn take_back(&self, attempt: &Attempt) -> Result<(), String> {
        self.lower_commit(attempt.raised_commit).await
    }

    async fn after(&self, attempt: &mut Attempt, within: Duration) -> Result<(), String> {
        let end = Instant::now() + within;
        if let Ok(alone) = self.membership(WRITE).await {
            attempt.notes.extend(self.correct_peer_urls(&alone).await);
        }
        // A store keeps its alarms, also in a snapshot.
        let is_full =
            self.test_write(attempt).await.is_err_and(|failed| failed.has(Code::ResourceExhausted));
        let Some(service) = self.service.as_ref().filter(|_| is_full) else { return Ok(()) };
        // Freeing space discards history, so the keys are compared with the witness first.
        let held = self.holds(attempt, within).await.map_err(|flaw| flaw.to_string())?;
        attempt.notes.extend(held);
        let freed = self.free_space(&service.launch().await?, end).await;
        attempt.notes.push(freed.map_err(|failed| format!("cannot free space: {failed}"))?);
        Ok(())
    }

    async fn observe(&self, attempt: &Attempt, depth: Depth, within: Duration) -> Seen {
        let (mut seen, status) = tokio::join!(self.seen(attempt), self.own.status(WRITE));
        seen.history = status.ok().and_then(|it| history(it.header?.cluster_id));
        let Some(now) = seen.data.as_ref().filter(|_| seen.flaw.is_none()) else { return seen };
        let checked = match depth {
            Depth::Contents if now.position >= attempt.kept.position => {
                Box::pin(self.holds(attempt, within)).await
            }
            // A member behind its witness is judged by its revision.
            Depth::Status | Depth::Contents => Ok(None),
            Depth::Write => self.write(attempt, now).await.map(|()| None),
        };
        Seen { compared: checked.clone().ok().flatten(), flaw: checked.err(), ..seen }
    }
}
