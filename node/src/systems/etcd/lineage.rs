//! The forks of the member's history, which etcd does not record.
//!
//! A start alone keeps the cluster id and reuses the revisions above the survivor's. So the survivor's
//! readings name the history that decision N ended as `ID-before-N`, with the revision at which the
//! survivor left it. The agent stores its last reading, which keeps the forks across its restarts.

use std::sync::Arc;
use std::time::Duration;

use quorate_attest::id::Word;
use quorate_attest::reading::{Fork, Reading, Role};
use tokio::sync::watch;

use super::EtcdAdapter;
use super::reading::history;
use crate::action::Order;
use crate::remediations::data::Backup;
use crate::toolkit::agent_state::AgentState;

const BEFORE: &str = "-before-";
const ASK: Duration = Duration::from_secs(3);

/// The forks that this agent knows. Clones share them.
#[derive(Debug, Clone, Default)]
pub(super) struct Lineage {
    agent: AgentState,
    /// The history that this process last started, with its forks.
    started: Arc<watch::Sender<Reading>>,
}

impl Lineage {
    pub(super) fn new(agent: AgentState) -> Self {
        Self { agent, started: Arc::default() }
    }

    /// Returns the agent's newest reading of its member.
    pub(super) fn last(&self) -> Option<Reading> {
        Some(self.agent.readings()?.own()?.reading)
    }

    pub(super) fn forks_of(&self, history: Option<&Word>) -> Vec<Fork> {
        let started = self.started.borrow().clone();
        let mut known = [started].into_iter().chain(self.last());
        let same = known.find(|it| history.is_some() && it.history.as_ref() == history);
        same.map(|it| it.forks).unwrap_or_default()
    }

    /// Returns the data of `backup`, as it compares with the members' data today.
    pub(super) async fn of_backup(&self, backup: &Backup) -> Reading {
        let mut forks = self.last().map(|own| own.forks).unwrap_or_default();
        if let Ok(cluster) = self.agent.cluster_readings().await {
            let notes = cluster.iter().filter_map(|(_, note)| note);
            forks.extend(notes.flat_map(|note| note.reading.forks.clone()));
        }
        let mut kept = since(backup.reading(), backup.manifest.decision, &forks, self.declared());
        kept.role = Some(Role::Writer);
        kept
    }

    /// Returns the number of the newest declaration in the log that has started a survivor.
    fn declared(&self) -> Option<u64> {
        let (view, readings) = (self.agent.view(), self.agent.readings()?);
        let standing = &view.history()?.cluster(&readings.cluster)?.standing;
        let numbers = standing.dead_members.values().chain(standing.dead_identities.values());
        let mut numbers: Vec<u64> = numbers.map(|number| number.get()).collect();
        if standing.survivor.as_ref().is_some_and(|survivor| !survivor.runs) {
            let pending = numbers.iter().max().copied();
            numbers.retain(|number| Some(*number) != pending);
        }
        numbers.into_iter().max()
    }
}

/// Splits the name of a history that a declaration ended into the cluster id and the decision.
fn ended(fork: &Fork) -> Option<(Word, u64)> {
    let (id, number) = fork.history.as_str().rsplit_once(BEFORE)?;
    Some((id.parse().ok()?, number.parse().ok()?))
}

/// Relates `data`, which was copied after the decision `taken`, to the declarations since. Its revisions
/// above a later survivor's are not the cluster's. If the survivor of the decision `declared` has left
/// no fork, the data relates to nothing, so that the loss is unknown.
fn since(mut data: Reading, taken: u64, forks: &[Fork], declared: Option<u64>) -> Reading {
    let later = forks.iter().filter_map(|fork| Some((ended(fork)?, fork.position)));
    let later: Vec<_> = later.filter(|((_, number), _)| *number > taken).collect();
    let newest = later.iter().map(|((_, number), _)| *number).max().unwrap_or(taken);
    let own =
        later.into_iter().filter(|((id, _), _)| data.history.as_ref().is_none_or(|it| it == id));
    match own.min_by_key(|(_, position)| *position) {
        _ if declared.is_some_and(|number| number > newest) => data.forks.clear(),
        Some(((id, _), position)) if Some(position) < data.position => {
            data.forks.push(Fork::new(id, position));
        }
        Some(_) | None => return data,
    }
    data.history = format!("backup-{taken}-{}", data.position.unwrap_or(0)).parse().ok();
    data
}

impl EtcdAdapter {
    /// Records that `order` has started the member alone on the data `from`.
    pub(super) async fn note_fork(&self, mut from: Reading, order: &Order) {
        let Ok(status) = self.own.status(ASK).await else { return };
        let now = status.header.and_then(|header| history(header.cluster_id));
        let (Some(old), Some(position)) = (from.history.take(), from.position) else { return };
        // A restore or a revision bump gives the cluster a new id.
        let has_new_id = now.as_ref() != Some(&old);
        let ended = format!("{old}{BEFORE}{}", order.token.number).parse().ok();
        let left = ended.into_iter().chain(has_new_id.then_some(old));
        from.forks.extend(left.map(|history| Fork::new(history, position)));
        from.history = now;
        self.lineage.started.send_replace(from);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn data(history: Option<&str>, position: u64) -> Reading {
        let mut reading = Reading::at(Some(position));
        reading.history = history.map(|id| id.parse().expect("a word"));
        reading
    }

    #[test]
    fn a_backup_shares_only_the_revisions_that_later_survivors_kept() {
        let forks = ["a1-before-3 60", "a1-before-7 80"].map(|it| it.parse().expect("a fork"));
        for (id, position, taken, loss) in [
            (Some("a1"), 100, 0, "30"),
            (None, 100, 0, "30"),
            (Some("a1"), 50, 0, "40"),
            (Some("a1"), 100, 3, "10"),
            (Some("a1"), 85, 7, "5"),
        ] {
            let kept = since(data(id, position), taken, &forks, Some(7));
            assert_eq!(data(Some("a1"), 90).ahead_of(&kept).to_string(), loss, "{kept:?}");
        }
    }

    #[test]
    fn a_declaration_without_a_known_fork_makes_the_loss_unknown() {
        for (declared, is_unknown) in [(None, false), (Some(3), false), (Some(4), true)] {
            let kept = since(data(Some("a1"), 100), 3, &[], declared);
            assert_eq!(data(Some("a1"), 90).ahead_of(&kept).has_unknown, is_unknown);
        }
    }
}
