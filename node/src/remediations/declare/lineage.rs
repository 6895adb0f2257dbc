//! The forks of a member's history, for systems that do not record them.
//!
//! A start alone may keep the history's id and reuse the positions above the survivor's. So the survivor's
//! readings name the history that decision N ended as `ID-before-N`, with the position at which the
//! survivor left it. The agent stores its last reading, which keeps the forks across its restarts.

use std::sync::Arc;

use quorate_attest::id::Word;
use quorate_attest::reading::{Fork, Reading};
use tokio::sync::watch;

use crate::observe::agent_state::AgentState;
use crate::reading::BEFORE;

/// The forks that this agent knows. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Lineage {
    pub(crate) agent: AgentState,
    /// The history that this process last started or joined, with its forks.
    started: Arc<watch::Sender<Reading>>,
}

impl Lineage {
    pub(crate) fn new(agent: AgentState) -> Self {
        Self { agent, started: Arc::default() }
    }

    /// Returns the agent's newest reading of its member.
    pub(crate) fn last(&self) -> Option<Reading> {
        Some(self.agent.readings()?.own()?.reading)
    }

    pub(crate) fn forks_of(&self, history: Option<&Word>) -> Vec<Fork> {
        let started = self.started.borrow().clone();
        // The last reading may be that of a wrong disk.
        let marked = self.agent.readings().and_then(|it| it.known_data().mark).map(|it| it.data);
        let mut known = [started].into_iter().chain(self.last()).chain(marked);
        let same = known.find(|it| history.is_some() && it.history.as_ref() == history);
        same.map(|it| it.forks).unwrap_or_default()
    }

    /// Gives the member's readings the forks of `data`, for as long as they have its history.
    pub(crate) fn adopt(&self, data: Reading) {
        self.started.send_replace(data);
    }

    /// Returns the number of the newest declaration in the log that has started a survivor.
    pub(crate) fn declared(&self) -> Option<u64> {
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

/// Returns the data `from` after `decision` has started it alone, in the history `now`.
pub(crate) fn forked(mut from: Reading, now: Option<Word>, decision: u64) -> Reading {
    if let (Some(old), Some(position)) = (from.history.take(), from.position) {
        let has_new_id = now.as_ref() != Some(&old);
        let ended = format!("{old}{BEFORE}{decision}").parse().ok();
        let left = ended.into_iter().chain(has_new_id.then_some(old));
        from.forks.extend(left.map(|history| Fork::new(history, position)));
    }
    from.history = now;
    from
}
