//! Reports the voters that the guarded system lists and the charter does not, for the rule `quorum-floor`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_attest::agent_statement::{Fact, FactKind};
use quorate_attest::id::MemberId;
use quorate_attest::remediation::Kind;
use quorate_member::host::patience;
use quorate_member::probe::Reading;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::{CallResult, Monitor, beside};

/// The pause between two readings.
const INTERVAL: Duration = Duration::from_secs(2);
/// The time that the adapter gets for one.
const DEADLINE: Duration = Duration::from_secs(2);

/// The last reading.
#[derive(Debug)]
pub(super) struct OutsideVoters {
    /// Whether each voter works.
    works: BTreeMap<MemberId, bool>,
    /// The time of the next reading; `None` while one is under way.
    next: Option<Instant>,
}

impl OutsideVoters {
    pub(super) fn new() -> Self {
        Self { works: BTreeMap::new(), next: Some(Instant::now()) }
    }

    /// Takes a reading, and logs each new voter.
    pub(super) fn take(&mut self, works: BTreeMap<MemberId, bool>) {
        for voter in works.keys().filter(|voter| !self.works.contains_key(*voter)) {
            tracing::warn!(%voter, "the cluster has a voter that the charter does not list");
        }
        *self = Self { works, next: Some(Instant::now() + INTERVAL) };
    }

    /// Returns `voter <name> up|unreachable` for each.
    pub(super) fn facts(&self) -> impl Iterator<Item = Fact> {
        self.works.iter().filter_map(|(voter, works)| {
            let reading = if *works { Reading::Up } else { Reading::Unreachable };
            FactKind::Voter.fact(format!("{voter} {}", reading.word()))
        })
    }
}

impl Monitor {
    /// Starts a reading if one is due.
    pub(super) fn read_voters(&self, voters: &mut OutsideVoters, tell: &mpsc::Sender<CallResult>) {
        if voters.next.is_none_or(|next| Instant::now() < next) {
            return;
        }
        let Ok(adapter) = self.adapters.of(Kind::RemoveMember) else { return };
        let view = self.view.borrow().clone();
        let Some(charter) = view.history().map(|history| history.charter()) else { return };
        let members: BTreeSet<MemberId> =
            charter.members(&self.cluster).map(|line| line.member.clone()).collect();
        voters.next = None;
        let tell = tell.clone();
        beside(async move {
            let Some(cluster) = adapter.roles().cluster else { return };
            let reading =
                patience::timeout(DEADLINE * 2, cluster.voters_outside(&members, DEADLINE));
            let works = reading.await.unwrap_or_default();
            let _stopped = tell.send(CallResult::Voters(works)).await;
        });
    }
}
