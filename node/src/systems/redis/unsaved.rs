//! The data with which a member would come back. Without an append-only file, that is its last save.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use quorate_attest::id::MemberId;
use quorate_attest::reading::{Reading, Role};
use quorate_platform::blocking;

use super::info::Info;
use super::reader::Reader;
use super::settings::Settings;
use super::{saved, snapshot};
use crate::action::{MemberReader as _, Unsaved};

const SAVE_POINTS: &str = "save";
const ON_SIGTERM: &str = "shutdown-on-sigterm";

impl Reader {
    /// Returns nothing if the member keeps all that it holds.
    pub(super) async fn unsaved(&self, stops: bool, deadline: Duration) -> Option<Unsaved> {
        let Some((settings, _)) = self.settings().await.ok() else {
            return self.unreadable(stops, deadline).await;
        };
        let asked = Info::ask_with(self.own.as_ref()?, &[SAVE_POINTS, ON_SIGTERM], deadline / 2);
        let info = asked.await.ok();
        if info.as_ref().is_some_and(|it| !stops || keeps_all_at_stop(it, &settings)) {
            return None;
        }
        // A server that hangs may be killed before it has saved.
        let is_running =
            info.is_some() || stops && self.had_unsaved_data().await && self.has_process().await;
        let role = self.configured_role().await;
        if !is_running && role != Some(Role::Writer) {
            return None;
        }
        let others = self.others(deadline).await;
        let has_replicas = others.values().any(|it| it.role == Some(Role::Follower));
        let (kept, cause) = match self.files().await {
            Some((_, directory)) if !is_running => {
                self.stopped((settings, directory), has_replicas).await?
            }
            None if !is_running => return self.unreadable(stops, deadline).await,
            Some(_) | None => {
                let kept = self.read_stopped(None).await.unwrap_or_default();
                (kept, "a stop would not save its newest writes".to_owned())
            }
        };
        let cure = match &info {
            Some(it) if it.has_failed_to_save() => {
                "repair its disk, so that it can save".to_owned()
            }
            Some(_) => "let it save when it stops, with `CONFIG SET save '3600 1'`".to_owned(),
            None => promotion(&others),
        };
        let held = info.map(|it| {
            if role == Some(Role::NotApplicable) { it.reading(role) } else { reading(&it) }
        });
        Some(Unsaved { kept: Reading { role, ..kept }, is_running, held, others, cause, cure })
    }

    /// Answers for a member whose files cannot be found. A decision does not restart a silent primary that
    /// had unsaved writes. A gate still opens, because it cannot tell an orderly stop from a crash.
    async fn unreadable(&self, stops: bool, deadline: Duration) -> Option<Unsaved> {
        if !stops
            || !self.had_unsaved_data().await
            || Info::ask(self.own.as_ref()?, deadline / 2).await.is_ok()
        {
            return None;
        }
        let role = self.configured_role().await.filter(|role| *role == Role::Writer)?;
        let others = self.others(deadline).await;
        Some(Unsaved {
            kept: Reading { role: Some(role), ..Reading::default() },
            cause: "it had unsaved writes, and its agent cannot find its last save".to_owned(),
            cure: promotion(&others),
            others,
            ..Unsaved::default()
        })
    }

    async fn others(&self, deadline: Duration) -> BTreeMap<MemberId, Reading> {
        let peers = self.ask_peers(deadline / 2).await.into_iter();
        peers.map(|(member, _, info)| (member, reading(&info))).collect()
    }

    async fn has_process(&self) -> bool {
        let Some(service) = &self.service else { return false };
        service.running().await.is_ok_and(|run| run.is_some_and(|run| !run.is_at_gate()))
    }

    /// Reads a stopped primary's files, with the reason why they may lack writes.
    async fn stopped(
        &self,
        (settings, directory): (Settings, PathBuf),
        has_replicas: bool,
    ) -> Option<(Reading, String)> {
        let Some(name) = settings.snapshot() else {
            let footprint = self.footprint.clone();
            let read = blocking::run(move || {
                if settings.has_log_in(&directory) == Some(false) {
                    return Some(Reading::at(Some(0)));
                }
                footprint.is_older(&settings.log_in(&directory)).then(Reading::default)
            });
            let cause =
                "its replicas would copy its append-only file, which lacks writes that it had";
            return Some((read.await.ok()??, cause.to_owned()));
        };
        let kept = match self.read_stopped(None).await {
            Ok(kept) => kept,
            Err(why) => return Some((Reading::default(), why.to_string())),
        };
        // Redis omits the offset if no replica has connected since its start. While none runs, a file
        // that it saved after its last reading is taken for the one of its shutdown.
        let (path, state) = (directory.join(name), self.state.clone());
        let is_final = move || {
            let read = saved::guarded_mark(&state)?.read?;
            Some(snapshot::saved_at(&path)? >= read.get() / 1_000)
        };
        if kept.position.is_none()
            && !has_replicas
            && blocking::run(is_final).await.ok().flatten() == Some(true)
        {
            return None;
        }
        Some((
            kept,
            "its replicas would copy its last save, which lacks writes that they hold".to_owned(),
        ))
    }
}

/// Returns whether the running server has saved everything, or does so on SIGTERM.
fn keeps_all_at_stop(info: &Info, settings: &Settings) -> bool {
    if info.has_log() {
        return !info.has_failed_to_log();
    }
    let value = |name: &str| info.setting(name).or_else(|| settings.get(name));
    let is_told =
        |word: &str| value(ON_SIGTERM).is_some_and(|it| it.split(' ').any(|it| it == word));
    let saves = is_told("save") || value(SAVE_POINTS) != Some("") && !is_told("nosave");
    !info.has_unsaved_data() || saves && !info.has_failed_to_save()
}

fn reading(info: &Info) -> Reading {
    let role = match (info.is_replica(), info.is_primary()) {
        (true, _) => Role::Follower,
        (false, true) => Role::Writer,
        (false, false) => Role::NotApplicable,
    };
    info.reading(Some(role))
}

/// Returns the steps that make the best replica the primary. The former one must not start as a second.
fn promotion(others: &BTreeMap<MemberId, Reading>) -> String {
    let replicas = others.iter().filter(|(_, it)| it.role == Some(Role::Follower));
    match replicas.min_by_key(|(_, it)| std::cmp::Reverse(it.position)) {
        Some((best, _)) => format!(
            "promote {best}: give only the other members `replicaof` {best} in their configuration, \
             then run REPLICAOF NO ONE on {best} and REPLICAOF on the other replicas"
        ),
        None => "bring back the member or its replicas, and promote the best replica".to_owned(),
    }
}
