//! Brings the member's own list of members up to date.
//!
//! `system.list` says *updating* from before the list is written until the member runs with it. So an update that
//! was interrupted is repeated with its restart, although the configuration then looks current.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use quorate_attest::history::History;
use quorate_attest::id::MemberId;
use quorate_attest::number::DecisionNumber;
use quorate_member::followed::Followed;
use quorate_member::primitive::starts::{KeptList, StartStep, Starts};
use quorate_platform::blocking;
use quorate_platform::wait::Wait;
use tokio::time::Instant;

use super::Worker;
use super::snapshot::{Joiner, ListFacts};
use crate::adapters::Adapters;
use crate::observe::cluster_facts::{is_only_member, newest_rejoin};

/// The pause after a failed update.
const RETRY: Duration = Duration::from_secs(5);

/// The cluster's newest decision, and the living members with their addresses.
type Change = (Option<DecisionNumber>, BTreeMap<MemberId, String>);

/// The updates so far.
#[derive(Default)]
pub(super) struct Relisting {
    /// The change of the last snapshot, and the newest rejoin that it includes.
    seen: Option<(Change, Followed)>,
    begun: Option<Change>,
    done: Option<Change>,
    failed: Option<Instant>,
}

impl Relisting {
    /// Returns the state of the list, if the system keeps one.
    pub(super) fn facts(
        &mut self,
        Worker { executor, stopper, .. }: &Worker,
        log: &History,
        is_log_fresh: bool,
    ) -> Option<ListFacts> {
        let (cluster, own) = (&stopper.cluster, &stopper.member);
        let (mut living, dead) = (kept_list(&executor.adapters)?.members, log.tombstoned(cluster));
        living.retain(|member, _| !dead.contains(member));
        let (change, newest) =
            ((log.cluster(cluster)?.number, living), newest_rejoin(log, cluster));
        let facts = ListFacts {
            is_log_fresh,
            is_settled: self.done.as_ref() == Some(&change)
                || self.failed.is_some_and(|at| at.elapsed() < RETRY),
            is_listed: change.1.contains_key(own),
            joiner: log.pending_readmission(cluster).map(|joiner| {
                if joiner == own { Joiner::Own } else { Joiner::Other(joiner.clone()) }
            }),
            is_behind: newest.is_missed(change.1.len(), &stopper.data_dir),
            is_stranded: is_only_member(log, cluster, own)
                && executor.adapters.agent().is_member_down(),
        };
        self.seen = Some((change, newest));
        Some(facts)
    }

    /// Returns the update to the list of the last snapshot.
    pub(super) fn begin(
        &mut self,
        worker: &Worker,
    ) -> impl Future<Output = Result<(), String>> + use<> {
        let (adapters, data_dir) =
            (worker.executor.adapters.clone(), worker.stopper.data_dir.clone());
        let seen = self.seen.clone();
        self.begun = seen.clone().map(|(change, _)| change);
        async move {
            let ((_, living), newest) = seen.ok_or("this agent has no verified log yet")?;
            update(&adapters, &living.into_keys().collect(), &data_dir).await?;
            blocking::in_place(|| newest.write(&data_dir))
        }
    }

    pub(super) fn end(&mut self, is_ok: bool) {
        if is_ok {
            self.done = self.begun.take();
        } else {
            self.failed = Some(Instant::now());
        }
    }
}

pub(super) fn kept_list(adapters: &Adapters) -> Option<KeptList> {
    adapters.starts()?.profile().list
}

async fn update(
    adapters: &Adapters,
    living: &BTreeSet<MemberId>,
    data_dir: &Path,
) -> Result<(), String> {
    let kept = adapters.starts().zip(kept_list(adapters));
    let (starts, list) = kept.ok_or("the system keeps no list of members")?;
    if starts.lists(living).await? {
        if Followed::read(data_dir) != Followed::Updating {
            return Ok(());
        }
    } else if living.len() == 1 && !lists_one_more(starts, &list, living).await? {
        return Ok(());
    }
    if !adapters.agent().is_armed() {
        return Err(
            "this host is only watched; arm it, or write the list that `doctor` prints".into()
        );
    }
    blocking::in_place(|| Followed::Updating.write(data_dir))?;
    starts.perform(StartStep::Relist(living)).await?;
    if let Some(limit) = list.restart_within {
        let service = adapters.remains.service().ok_or("this agent does not manage its member")?;
        let wait = Wait::at_most(limit, RETRY);
        let advice = |why| format!("{why}; restart the member, which has its new list");
        wait.retry(|| service.stop()).await.map_err(advice)?;
        wait.retry(|| service.start()).await.map_err(advice)?;
    }
    Ok(())
}

/// Returns whether the survivor lists itself and one other member, as a failed rejoin leaves it.
/// Only that list is safe to cut: neither of two can commit without the other (*one-survivor*).
async fn lists_one_more(
    starts: &dyn Starts,
    list: &KeptList,
    alone: &BTreeSet<MemberId>,
) -> Result<bool, String> {
    for member in list.members.keys() {
        let mut pair = alone.clone();
        if pair.insert(member.clone()) && starts.lists(&pair).await? {
            return Ok(true);
        }
    }
    Ok(false)
}
