//! The witness and the preconditions of an action on a member's data. Nothing here changes anything.

use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_attest::id::Digest;
use quorate_attest::reading::Reading;
use quorate_attest::shell;
use quorate_member::host::disk_identity::resolved;
use quorate_member::host::join::join_all;
use quorate_member::primitive::restart::SIGNING_STATE;
use quorate_member::primitive::{
    Action, ConditionResult, FileGroup, Precondition, Preflight, PrepareRefused, Witness,
};
use quorate_member::probe::{self, Presence};

use super::error::on_a_thread;
use super::kept::check_empty_start;
use super::repository::Repository;
use super::request::Request;
use super::swap::with_work_folder;
use super::system::run;
use super::{Backup, BackupError, Data, Manifest, links, measure};

/// The measurement that holds the position which the member must reach on its new data.
pub(super) const EXPECTED: &str = "expected-position";
/// The measurement that holds the history in which that position counts.
pub(super) const EXPECTED_HISTORY: &str = "expected-history";
/// The measurement that says whether the member ran before the action.
pub(super) const RAN: &str = "running";
/// The measurement that names the member from which a resync copies.
pub(super) const SOURCE: &str = "source";
/// The assumed speed of fetching, writing and checking data.
const BYTES_PER_SECOND: u64 = 20 << 20;
/// The assumed time to stop, start and verify a member.
const START: Duration = Duration::from_secs(15);

/// Estimates the duration of an action that writes `bytes`.
pub(crate) fn estimate(bytes: u64) -> Duration {
    START + Duration::from_secs(bytes / BYTES_PER_SECOND)
}

/// Returns the member whose data an action replaces; `None` for another target, such as an archive.
fn subject(action: &Action) -> Option<&str> {
    action.param("survivor").or_else(|| action.target.as_str().strip_prefix("member:"))
}

impl Data {
    /// Measures everything. Only a preflight, which `is_thorough`, reads an archive.
    pub(super) async fn examine(
        &self,
        action: &Action,
        deadline: Duration,
        is_thorough: bool,
    ) -> Result<(Witness, Preflight), PrepareRefused> {
        let request = Request::of(action)?;
        self.check_target(action, &request)?;
        let mut found = Preflight::new(self.silent(action, deadline).await);
        if let Some(other) = subject(action).filter(|member| *member != self.member) {
            found.preconditions.push(self.observe(&request, other, deadline).await);
            return Ok((Witness::default(), found));
        }
        let mut witness = self.witness(deadline).await?;
        let directory = self.directory.clone();
        let mut bytes =
            on_a_thread(move || Ok(directory.size())).await.map_err(PrepareRefused::no_witness)?;
        self.check_place(action)?;
        let mut kept = Reading::default();
        match &request {
            Request::Restore { .. } | Request::RollBack { .. } => {
                let (backup, position) = self.voted_backup(action, &request).await?;
                let thorough = is_thorough.then_some(&mut found);
                let conditions = self.repository()?.conditions(&backup, action, thorough).await;
                found.preconditions.extend(conditions);
                found.preconditions.extend(same_version(&backup, &witness, action));
                found.warnings.extend(self.origin_warning(&backup));
                (found.position, found.replaces_data) = (position, true);
                (kept, bytes) = (backup.reading(), backup.manifest.data_bytes);
                kept.position = position;
                witness = witness
                    .with("backup", measure(Some(backup.digest)))
                    .with("backup-created-ms", measure(Some(backup.manifest.created_ms)))
                    .with(EXPECTED, measure(position))
                    .with(EXPECTED_HISTORY, measure(kept.history.as_ref()));
            }
            Request::Repair => {
                let later = "a repair may cut data off; the loss is measured on the repaired copy, \
                             before the member starts on it";
                found.warnings.push(later.to_owned());
            }
            Request::Wipe => {
                let source = self.source(None, &self.member, deadline).await;
                witness = witness.with(SOURCE, measure(source.as_ref().ok()));
                found.preconditions.push(source_condition(source));
                bytes = 0;
            }
            Request::Resync { source, height } => {
                let source = self.source(source.as_deref(), &self.member, deadline).await;
                if let Ok(source) = &source {
                    kept = self.reading_of(source).await.unwrap_or_default();
                    let height = self.source_position(source, (*height, &kept), deadline).await;
                    witness = witness
                        .with(SOURCE, measure(Some(source)))
                        .with(EXPECTED, measure(height.as_ref().ok()));
                    let fact = height.map(|height| format!("the member must reach {height}"));
                    found.preconditions.push(Precondition::of("source-position", fact));
                }
                found.preconditions.push(source_condition(source));
            }
            Request::Replay { archive, .. } => {
                let length = std::fs::metadata(archive).map(|about| about.len());
                bytes = bytes.max(*length.as_ref().unwrap_or(&0));
                let fact = length.map(|length| format!("{length} bytes")).map_err(|error| {
                    format!("cannot read {}: {error}; copy it to this host", archive.display())
                });
                found.preconditions.push(Precondition::of("archive", fact));
            }
            Request::Promote { hash } => {
                let folder = self.replayed(hash).new_data();
                let fact = if folder.is_dir() {
                    Ok(folder.display().to_string())
                } else {
                    Err(format!("no finished replay has the hash {hash}; propose a replay first"))
                };
                found.preconditions.push(Precondition::of("replay-finished", fact));
                witness = witness.with("state-hash", measure(Some(hash)));
                bytes = 0;
            }
        }
        if !matches!(request, Request::Replay { .. }) {
            let (directory, action) = (self.directory.clone(), action.clone());
            let links = on_a_thread(move || Ok(links::condition(&directory, &action))).await;
            found.preconditions.extend(links.map_err(PrepareRefused::no_witness)?);
            let lost = self.signing_files(&request, deadline).await.err();
            found.preconditions.extend(lost.map(|why| Precondition::of(SIGNING_STATE, Err(why))));
            self.forecast(&request, kept, &mut found).await;
        }
        // A wipe or a promotion only renames, so it works on a full volume.
        if bytes > 0 {
            let room = self.directory.room(bytes, &mut found);
            found.preconditions.push(room);
        }
        let place = format!("{} on {}", self.directory.path.display(), self.host_name());
        found.preconditions.push(Precondition::of("place", Ok(place)));
        found.estimate = Some(estimate(bytes));
        Ok((witness, found))
    }

    /// Returns the validator's files that the new data takes over. A wipe starts nothing, and keeps none.
    pub(super) async fn signing_files(
        &self,
        request: &Request,
        deadline: Duration,
    ) -> Result<Vec<PathBuf>, String> {
        match self.system.guarded.reader().filter(|_| *request != Request::Wipe) {
            Some(reader) => reader.files(FileGroup::Signing, deadline).await,
            None => Ok(Vec::new()),
        }
    }

    fn origin_warning(&self, backup: &Backup) -> Option<String> {
        let of = &backup.manifest.member;
        (*of != self.member).then(|| {
            format!(
                "the backup may hold settings of {of}, such as the name of its replication slot; list \
                 the files that {} must keep in [adapter.data] preserve",
                self.member
            )
        })
    }

    /// Measures the member as it is.
    async fn witness(&self, deadline: Duration) -> Result<Witness, PrepareRefused> {
        let (position, version) =
            tokio::join!(self.system.position(deadline), self.system.version(deadline));
        let runs = match &self.service {
            Some(service) => service.running().await.map_err(PrepareRefused::no_witness)?.is_some(),
            None => false,
        };
        Ok(with_work_folder(Witness::default())
            .with("position", measure(position))
            .with("version", measure(version))
            .with(RAN, measure(Some(runs))))
    }

    /// Notes in `found` how the member would start on the data that `source` describes.
    async fn forecast(&self, request: &Request, source: Reading, found: &mut Preflight) {
        let role = self.forecast_role(request, source.role).await;
        let mut kept = Reading::at(Some(0));
        if self.is_emptied_by(request) {
            let fact = check_empty_start(&self.member, role);
            found.preconditions.push(Precondition::of("follows", fact));
        } else {
            (kept.history, kept.forks) = (source.history, source.forks);
            kept.position = source.position;
        }
        kept.role = role;
        found.kept = Some(kept);
    }

    pub(super) fn repository(&self) -> Result<&Repository, PrepareRefused> {
        let backups = self.backups.as_ref();
        backups
            .map(|it| &it.repository)
            .ok_or_else(|| PrepareRefused::no_witness("[adapter.data] has no store"))
    }

    fn host_name(&self) -> &str {
        self.host.as_deref().unwrap_or("this host")
    }

    fn check_target(&self, action: &Action, request: &Request) -> Result<(), PrepareRefused> {
        let why = if let (Request::Restore { backup, .. }, Some(_)) =
            (request, self.system.snapshots())
        {
            let rejoin = shell::quorate("proposal create rejoin").argument("member:NAME");
            let restore = shell::quorate("proposal create declare-dead")
                .option("--param", format_args!("backup={backup}"));
            format!(
                "this system is restored as a whole, by `{restore}` with --survivor and --dead; \
                 one member returns by `{rejoin}`"
            )
        } else if subject(action).is_none()
            && !matches!(request, Request::Replay { .. } | Request::Promote { .. })
        {
            "expected member:NAME, or for a restore of the whole cluster --survivor and --dead"
                .into()
        } else {
            return Ok(());
        };
        Err(action.refuse_target(why))
    }

    /// Refuses an action that names another host, directory or content than this member's.
    fn check_place(&self, action: &Action) -> Result<(), PrepareRefused> {
        if action.param("host").is_some_and(|host| Some(host) != self.host.as_deref()) {
            return Err(
                action.refuse_param("host", format!("the member is on {}", self.host_name()))
            );
        }
        let path = &self.directory.path;
        if action.param("directory").is_some_and(|named| resolved(Path::new(named)) != *path) {
            let why = format!("the member's data directory is {}", path.display());
            return Err(action.refuse_param("directory", why));
        }
        if let Some(voted) = action.param("listing-digest") {
            let names = self.directory.contents().map_err(PrepareRefused::no_witness)?;
            let lines = names.iter().flat_map(|name| [name.as_encoded_bytes(), b"\n"]);
            let found = Digest::of(&lines.collect::<Vec<_>>().concat()).to_string();
            if found != voted {
                let why = format!("the names in {} have the digest {found}", path.display());
                return Err(action.refuse_param("listing-digest", why));
            }
        }
        Ok(())
    }

    /// Reads the backup that was voted on, and returns it with the position that the member will have.
    pub(super) async fn voted_backup(
        &self,
        action: &Action,
        request: &Request,
    ) -> Result<(Backup, Option<u64>), PrepareRefused> {
        match request {
            Request::Restore { backup, height } => {
                let backup = self.named(action, backup).await?;
                let position = backup.manifest.position;
                if height.is_some_and(|height| position.is_some_and(|it| it != height)) {
                    let why = format!("it differs from the backup: {}", backup.summary());
                    return Err(action.refuse_param("height", why));
                }
                Ok((backup, position.or(*height)))
            }
            Request::RollBack { backup: Some(digest), height } => {
                let backup = self.named(action, digest).await?;
                if self.leads_to(&backup, *height) {
                    return Ok((backup, Some(*height)));
                }
                let next = self.suggestion(*height).await?;
                let why = format!("{}, which cannot lead to {height}; {next}", backup.summary());
                Err(action.refuse_param("backup", why))
            }
            Request::RollBack { backup: None, height } => {
                Err(action.refuse_param("backup", self.suggestion(*height).await?))
            }
            Request::Repair
            | Request::Wipe
            | Request::Resync { .. }
            | Request::Replay { .. }
            | Request::Promote { .. } => Err(PrepareRefused::KindUnknown { kind: action.kind }),
        }
    }

    async fn named(&self, action: &Action, digest: &Digest) -> Result<Backup, PrepareRefused> {
        self.repository()?.find(digest).await.map_err(|why| match why {
            BackupError::Failed(why) => PrepareRefused::no_witness(why),
            BackupError::NotFound { .. } | BackupError::Corrupt(_) => {
                action.refuse_param("backup", why.to_string())
            }
        })
    }

    /// Returns whether `backup` is at `height`, or below it and can be rolled forward.
    fn leads_to(&self, backup: &Backup, height: u64) -> bool {
        backup.manifest.position_max.is_some_and(|highest| highest <= height)
            && (self.system.has("roll_forward") || backup.manifest.position == Some(height))
    }

    /// Names the highest intact backup that leads to `height`, by preference this member's own. One
    /// from before a decision that discarded data may lie on the branch that was given up.
    async fn suggestion(&self, height: u64) -> Result<String, PrepareRefused> {
        let mut all = self.repository()?.list().await.map_err(PrepareRefused::no_witness)?;
        all.retain(|backup| self.leads_to(backup, height));
        let rank = |it: &&Backup| {
            let Manifest { member, decision, position, .. } = &it.manifest;
            (it.is_intact, *member == self.member, *decision, *position)
        };
        // The last of equal ones wins, which is the newest in this order.
        Ok(match all.iter().rev().max_by_key(rank) {
            Some(best) => format!("use --param backup={} ({})", best.digest, best.summary()),
            None if self.system.has("roll_forward") => format!(
                "no backup is known to be at or below {height}; choose a height from `quorate data \
                 list`, or a higher one"
            ),
            None => format!(
                "no backup is known to be at exactly {height}; choose a height from `quorate data \
                 list`, or configure [adapter.data] roll_forward"
            ),
        })
    }

    /// Finds a working member other than `target`: the `named` one, or the first.
    async fn source(
        &self,
        named: Option<&str>,
        target: &str,
        deadline: Duration,
    ) -> Result<String, String> {
        let all = self.peers.all();
        let mut asked = Vec::new();
        for (name, probe) in &all {
            let name = name.as_str();
            if name != target && named.is_none_or(|named| named == name) {
                asked.push(async move { (name, probe.read(deadline / 2).await) });
            }
        }
        let readings = join_all(asked).await;
        let working = readings.into_iter().find(|(_, reading)| *reading == probe::Reading::Up);
        working.map(|(name, _)| name.to_owned()).ok_or_else(|| {
            format!(
                "{} works, so {target} may hold the last copy; start one, or restore a backup",
                named.map_or_else(|| "no other member".to_owned(), |it| format!("no source {it}"))
            )
        })
    }

    /// Returns the position that a resync must reach: the source's, and at least the voted one.
    async fn source_position(
        &self,
        source: &str,
        (voted, reading): (Option<u64>, &Reading),
        deadline: Duration,
    ) -> Result<u64, String> {
        let Some(command) = self.system.commands.get("source_position") else {
            return voted.or(reading.position).ok_or_else(|| {
                "the result could not be verified; add --param height=N with the source's position, \
                 or configure [adapter.data] source_position"
                    .to_owned()
            });
        };
        let command = command.env("QUORATE_SOURCE", source);
        let printed = run("source_position", &command, None, deadline).await?;
        let position: u64 = printed.parse().map_err(|_| "source_position printed no number")?;
        Ok(position.max(voted.unwrap_or(0)))
    }

    /// Checks that the members which a declaration lists as dead or fenced accept no connection.
    pub(super) async fn silent(&self, action: &Action, deadline: Duration) -> Vec<Precondition> {
        let peers = self.peers.others();
        let mut asked = Vec::new();
        for param in action.params.iter().filter(|it| matches!(it.key.as_str(), "dead" | "fenced"))
        {
            let name = param.value.as_str();
            let probe = peers.iter().find(|(peer, _)| peer.as_str() == name);
            let Some((_, probe)) = probe else { continue };
            asked.push(async move {
                let result = match probe.presence(deadline / 2).await {
                    Presence::Somebody => Err("it accepts connections; stop it".to_owned()),
                    Presence::Nobody | Presence::Unknown => Ok("no answer".to_owned()),
                };
                Precondition::of(&format!("silent:{name}"), result)
            });
        }
        join_all(asked).await
    }

    /// Returns the condition for this agent's vote on an action that another member's agent executes.
    async fn observe(&self, request: &Request, target: &str, deadline: Duration) -> Precondition {
        match request {
            Request::Wipe => source_condition(self.source(None, target, deadline).await),
            Request::Resync { source, .. } => {
                source_condition(self.source(source.as_deref(), target, deadline).await)
            }
            // Observers alone could decide a repair, so they approve only that of a failing member.
            Request::Repair => {
                let peers = self.peers.others();
                let probe = peers.iter().find(|(name, _)| name.as_str() == target);
                let (held, fact) = match probe {
                    Some((_, probe)) if probe.read(deadline / 2).await == probe::Reading::Up => (
                        ConditionResult::No,
                        "it answers, so only operators can approve its repair",
                    ),
                    Some(_) => (ConditionResult::Yes, "it does not work"),
                    None => (ConditionResult::Unknown, "this agent does not probe it"),
                };
                Precondition::new("failing", held, fact)
            }
            Request::RollBack { backup: None, .. } => {
                Precondition::of("source", Err("the proposal names no backup".to_owned()))
            }
            // Only the executor's host may reach the source, and its signed preflight checks it.
            Request::Restore { .. }
            | Request::RollBack { .. }
            | Request::Replay { .. }
            | Request::Promote { .. } => {
                Precondition::of("source", Ok("the proposal fixes it by a digest".to_owned()))
            }
        }
    }
}

fn source_condition(source: Result<String, String>) -> Precondition {
    Precondition::of("source", source.map(|name| format!("{name} works")))
}

/// Compares the version that wrote the backup with the installed one, if both are known.
fn same_version(backup: &Backup, witness: &Witness, action: &Action) -> Option<Precondition> {
    let (then, now) = (backup.manifest.version.as_deref()?, witness.get("version").value()?);
    let fact = format!("the backup is of {then:?}, and {now:?} is installed");
    let result = if then == now || action.param("other-version") == Some("yes") {
        Ok(fact)
    } else {
        Err(format!("{fact}; if it reads that data, add --param other-version=yes"))
    };
    Some(Precondition::of("same-version", result))
}
