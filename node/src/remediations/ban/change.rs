//! Writes a ban or an unban to the list.
//!
//! Where others may write too, a write counts once it is read back. If the server replaces the whole list
//! and another writer undoes the write, it is repeated from the new list under the same order.

use std::time::Duration;

use quorate_attest::id::Word;
use quorate_member::primitive::ban::{
    Change, Entries, Listing, Moment, Naming, Passage, Refusal, Wanted,
};
use quorate_member::primitive::step::{Done, StepError};
use quorate_member::text::list;
use quorate_platform::wait::Wait;

use super::{BanProcedure, labelled, lacking};
use crate::action::{Execution, Order};

/// How often one order writes again what another writer has undone.
const WRITES_MAX: u32 = 5;
/// The longest that the baseline delays a change.
const BASELINE: Duration = Duration::from_secs(1);

/// The state to which an order brings a target's entries.
pub(super) struct Goal<'a> {
    pub(super) target: &'a Word,
    pub(super) entries: Entries,
    pub(super) wanted: Wanted,
    /// For a rollback, the list before the ban.
    pub(super) restores: Option<Listing>,
}

impl BanProcedure {
    pub(super) async fn run(&self, goal: Goal<'_>, order: &Order) -> Execution {
        let mut begun = false;
        let changed = order.within(order.deadline, self.change(goal, &mut begun)).await;
        match changed {
            Ok(ended) => ended.into(),
            Err(why) if begun => Execution::unknown(why),
            Err(why) => Execution::refused(why),
        }
    }

    async fn change(&self, goal: Goal<'_>, begun: &mut bool) -> Result<Done, StepError> {
        let Goal { target, mut entries, wanted, restores } = goal;
        let mut now = self.system.list.read().await.map_err(StepError::Refused)?;
        if let Some(why) = entries.iter().find_map(|entry| now.protected.get(entry)) {
            return Err(StepError::Refused((*why).to_owned()));
        }
        if restores.is_some() {
            // A ban that was applied again may have found other addresses.
            entries.extend(labelled(&now, target));
        }
        let before = restores.unwrap_or_else(|| now.clone());
        // A damaged firewall lists nothing, but keeps its addresses and would block them once repaired.
        if wanted != Wanted::Free || matches!(self.system.naming, Naming::Entry(_)) {
            entries = lacking(&entries, wanted, &now, &before);
        }
        if entries.is_empty() {
            return Ok(Done::Already("the ban list needs no change".to_owned()));
        }
        self.take_baseline().await;
        *begun = true;
        for attempt in 1..=WRITES_MAX {
            let change = Change { entries: &entries, wanted, target, now: &now, before: &before };
            self.system.list.write(&change).await?;
            let Some(undone) = self.read_back(&change).await.map_err(StepError::Unknown)? else {
                let verb = if wanted == Wanted::Free { "unbanned" } else { "banned" };
                return Ok(Done::Changed(format!("{verb} {} (attempt {attempt})", list(&entries))));
            };
            now = undone;
        }
        Err(StepError::Failed(format!("another client undid all {WRITES_MAX} writes")))
    }

    /// Notes whether others get through, so that the verdict blames the change only for new refusals.
    async fn take_baseline(&self) {
        let passage = tokio::time::timeout(BASELINE, self.system.list.passage(Moment::Before));
        self.was_open.send_replace(match passage.await {
            Ok(Ok(Passage::Open(_))) => Some(true),
            Ok(Ok(Passage::Refused(Refusal::Blocked | Refusal::Other, _))) => Some(false),
            Ok(_) | Err(_) => None,
        });
    }

    /// Waits until the list shows `change`. Returns the list if it shows another client's write instead,
    /// or nothing in time.
    async fn read_back(&self, change: &Change<'_>) -> Result<Option<Listing>, String> {
        let Some(patience) = self.system.patience else { return Ok(None) };
        let wait = Wait::at_most(patience, patience / 8);
        loop {
            let now = self.system.list.read().await?;
            if lacking(change.entries, change.wanted, &now, change.before).is_empty() {
                return Ok(None);
            }
            if now != *change.now || !wait.again().await {
                return Ok(Some(now));
            }
        }
    }
}
