//! The data with which a member would come back. Without an append-only file, that is its last save.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_attest::id::MemberId;
use quorate_attest::reading::data::KnownData;
use quorate_attest::reading::{Reading, Role};
use quorate_member::footprint::Footprint;
use quorate_member::primitive::Unsaved;
use quorate_platform::blocking;

use super::info::Info;
use super::reader::Reader;
use super::run::{Run, last_write};
use super::settings::Settings;
use super::{saved, snapshot};

const SAVE_POINTS: &str = "save";
const ON_SIGTERM: &str = "shutdown-on-sigterm";
const UNFOUND: &str = "its agent cannot find its last save, which its replicas would copy";
const NAME_IT: &str = "set [gate] directory to Redis's `dir`, and restart the agent";
const ANY_START: &str = "after any start, even by hand, its replicas would copy";

impl Reader {
    /// Returns nothing if the member keeps all that it holds.
    pub(super) async fn unsaved(&self, stops: bool, deadline: Duration) -> Option<Unsaved> {
        let (settings, directory) = self.likely_files().await;
        let asked = Info::ask_with(self.own.as_ref()?, &[SAVE_POINTS, ON_SIGTERM], deadline / 2);
        let info = asked.await.ok();
        let is_unfound = directory.is_none() && settings.snapshot().is_some();
        let keeps_all = info.as_ref().is_some_and(|it| keeps_all_at_stop(it, &settings));
        if let Some(it) = &info {
            // Its gate could not tell that the stop has saved, and would keep it stopped.
            let may_wait = is_unfound && it.is_primary() && it.has_replicas();
            if !stops || keeps_all && !(may_wait && self.is_gated().await) {
                return None;
            }
        }
        // A server that hangs may be killed before it has saved.
        let never_saves = settings.snapshot().is_some() && settings.get(SAVE_POINTS) == Some("");
        let is_running = info.is_some()
            || stops
                && self.had_unsaved_data().await.unwrap_or(never_saves)
                && self.has_process().await;
        let role = self.configured_role().await;
        if !is_running && role != Some(Role::Writer) {
            return None;
        }
        let others = self.others(deadline).await;
        let has_replicas = others.values().any(|it| it.role == Some(Role::Follower));
        let (kept, cause) = if is_running {
            let cause = if keeps_all { UNFOUND } else { "a stop would not save its newest writes" };
            (self.read_stopped(None).await.unwrap_or_default(), cause.to_owned())
        } else {
            let (state, footprint) = (self.state.clone(), self.footprint.clone());
            let peers = self.peers.clone();
            let read = blocking::run(move || match settings.snapshot() {
                Some(name) => {
                    by_save(directory.map(|it| it.join(name)), &peers.own_data(), has_replicas)
                }
                None => by_log((&settings, directory.as_deref()), &state, &footprint),
            });
            read.await.unwrap_or_else(|why| Some((Reading::default(), why.to_string())))?
        };
        let cure = match &info {
            Some(_) if keeps_all => NAME_IT.to_owned(),
            Some(it) if it.has_failed_to_save() => {
                "repair its disk, so that it can save".to_owned()
            }
            Some(_) => "let it save when it stops, with `CONFIG SET save '3600 1'`".to_owned(),
            None if is_unfound => format!("{NAME_IT}; or {}", promotion(&others)),
            None if !is_running && kept.position == Some(0) => {
                format!("mount its volume; or {}", promotion(&others))
            }
            None => promotion(&others),
        };
        let held = info.map(|it| {
            if role == Some(Role::NotApplicable) { it.reading(role) } else { reading(&it) }
        });
        Some(Unsaved { kept: Reading { role, ..kept }, is_running, held, others, cause, cure })
    }

    async fn others(&self, deadline: Duration) -> BTreeMap<MemberId, Reading> {
        let peers = self.ask_peers(deadline / 2).await.into_iter();
        peers.map(|(member, _, info)| (member, reading(&info))).collect()
    }

    pub(super) async fn has_process(&self) -> bool {
        let Some(service) = &self.service else { return false };
        service.may_run().await
    }

    async fn is_gated(&self) -> bool {
        let Some(service) = &self.service else { return false };
        service.command().await.is_ok_and(|it| it.behind_gate().is_some())
    }
}

/// Reads the snapshot of a stopped primary, with the reason why it may lack writes. This call blocks.
fn by_save(
    path: Option<PathBuf>,
    known: &KnownData,
    has_replicas: bool,
) -> Option<(Reading, String)> {
    let Some(path) = path else { return Some((Reading::default(), UNFOUND.to_owned())) };
    let kept = match snapshot::read_or_explain(&path) {
        Ok(kept) => kept,
        Err(why) => return Some((Reading::default(), why)),
    };
    // Redis omits the offset if no replica has connected since its start. While none runs, a file
    // that it saved after its last reading is taken for the one of its shutdown.
    let is_final = || {
        let read = saved::guarded_mark(known)?.read?;
        Some(snapshot::saved_at(&path)? >= read.get() / 1_000)
    };
    if kept.position.is_none() && !has_replicas && is_final() == Some(true) {
        return None;
    }
    let files = if kept.position == Some(0) {
        "its data directory, which holds no keys"
    } else {
        "its last save, which lacks writes that they hold"
    };
    Some((kept, format!("{ANY_START} {files}")))
}

/// Does the same for its append-only files, which hold no offset.
fn by_log(
    (settings, directory): (&Settings, Option<&Path>),
    state: &Path,
    footprint: &Footprint,
) -> Option<(Reading, String)> {
    let cause = |rest: &str| format!("{ANY_START} its append-only file, {rest}");
    let log = directory.map(|it| settings.log_in(it));
    let is_gone = directory.is_some_and(|it| settings.has_log_in(it) == Some(false));
    if is_gone || log.as_ref().is_some_and(|it| footprint.is_older(it)) {
        return Some((Reading::at(is_gone.then_some(0)), cause("which lacks writes that it had")));
    }
    let written = log.and_then(|it| last_write(&it));
    let run = Run::load(state).filter(|run| run.may_lack_tail(settings, written))?;
    // If the agent has ended long before, the save of an orderly stop shows how far the log reaches.
    let dump = directory.filter(|_| run.ended().is_some()).map(|it| it.join(settings.dump()));
    let kept = dump.filter(|it| last_write(it) >= written).and_then(|it| snapshot::read(&it).ok());
    Some((kept.unwrap_or_default(), cause("whose last writes a power cut may have taken")))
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
            "promote {best}: delete `replicaof` in its configuration and set it in all others, \
             then run REPLICAOF NO ONE on {best} and REPLICAOF on the other replicas"
        ),
        None => "bring back the member or its replicas, and promote the best replica".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use quorate_member::footprint::Writing;

    use super::*;

    #[test]
    fn a_save_that_cannot_be_found_has_no_position() {
        let (kept, cause) = by_save(None, &KnownData::default(), true).unwrap();
        assert_eq!((kept.position, cause.as_str()), (None, UNFOUND));
    }

    #[test]
    fn an_emptied_directory_is_not_called_a_save() {
        let root = tempfile::tempdir().unwrap();
        let (kept, cause) =
            by_save(Some(root.path().join("dump.rdb")), &KnownData::default(), true).unwrap();
        assert_eq!(kept.position, Some(0));
        assert!(cause.contains("by hand") && cause.ends_with("holds no keys"), "{cause}");
    }

    #[test]
    fn after_a_power_cut_only_the_save_of_a_shutdown_vouches_for_the_log() {
        let root = tempfile::tempdir().unwrap();
        let (root, mut settings) = (root.path(), Settings::default());
        settings.set("appendonly", Some("yes"));
        let write = |name: &str, bytes: &[u8]| std::fs::write(root.join(name), bytes).unwrap();
        let kept = |more: &str| {
            Run::parse(&format!("appendonly yes\nboot earlier\n{more}")).store(root).unwrap();
            let footprint = Footprint::new(root, Writing::Flushes);
            by_log((&settings, Some(root)), root, &footprint).map(|it| it.0.position)
        };
        assert_eq!(kept(""), Some(Some(0)));
        write("appendonly.aof", b"writes");
        assert_eq!((kept(""), kept("ended 1")), (Some(None), Some(None)));
        assert_eq!((kept("ended 99999999999"), kept("appendfsync always")), (None, None));
        let dump = b"REDIS0010\xFA\x07repl-id\x02ab\xFA\x0Brepl-offset\xC0\x07\xFE\xFFchecksum";
        write("dump.rdb", dump);
        assert_eq!((kept(""), kept("ended 1")), (Some(None), Some(Some(7))));
    }
}
