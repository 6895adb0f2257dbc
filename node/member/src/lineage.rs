//! The forks of a member's history, for systems that do not record them.
//!
//! A start alone may keep the history's id and reuse the positions above the survivor's. So the survivor's
//! readings name the history that decision N ended as `ID-before-N`, with the position at which the
//! survivor left it. The agent stores its last reading, which keeps the forks across its restarts.

use std::sync::Arc;

use quorate_attest::id::Word;
use quorate_attest::reading::{Fork, Reading};
use tokio::sync::watch;

use crate::agent::AgentLink;

/// The forks that this agent knows. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct Lineage {
    /// The agent, which remembers the last reading.
    pub agent: AgentLink,
    /// The history that this process last started or joined, with its forks.
    started: Arc<watch::Sender<Reading>>,
}

impl Lineage {
    /// Begins without forks of its own.
    pub fn new(agent: AgentLink) -> Self {
        Self { agent, started: Arc::default() }
    }

    /// Returns the agent's newest reading of its member.
    pub fn last(&self) -> Option<Reading> {
        Some(self.agent.remembered()?.own?.reading)
    }

    /// Returns the known forks of `history`.
    pub fn forks_of(&self, history: Option<&Word>) -> Vec<Fork> {
        let started = self.started.borrow().clone();
        // The last reading may be that of a wrong disk.
        let marked = self.agent.remembered().and_then(|it| it.known.mark).map(|it| it.data);
        let mut known = [started].into_iter().chain(self.last()).chain(marked);
        let same = known.find(|it| history.is_some() && it.history.as_ref() == history);
        same.map(|it| it.forks).unwrap_or_default()
    }

    /// Gives the member's readings the forks of `data`, for as long as they have its history.
    pub fn adopt(&self, data: Reading) {
        self.started.send_replace(data);
    }

    /// Gives a member that has joined the forks of the members that participate.
    pub async fn follow_cluster(&self) {
        let Ok(cluster) = self.agent.cluster_readings().await else { return };
        self.follow(cluster.current().map(|(_, note)| &note.reading));
    }

    /// Adopts the data of the participant with the most forks: another may have missed a declaration.
    fn follow<'a>(&self, readings: impl Iterator<Item = &'a Reading>) {
        let participants = readings.filter(|it| it.participating == Some(true));
        if let Some(data) = participants.max_by_key(|it| it.forks.len()) {
            self.adopt(data.clone());
        }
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
    fn a_joined_member_takes_the_forks_of_the_participant_that_knows_most() {
        let forks: [Fork; 3] = ["a1-before-3 60", "a1-before-7 80", "a1-before-9 85"]
            .map(|it| it.parse().expect("a fork"));
        let member = |participating, known: usize| {
            let mut reading = data(Some("a1"), 90);
            (reading.participating, reading.forks) = (participating, forks[..known].to_vec());
            reading
        };
        let (lineage, history) = (Lineage::default(), data(Some("a1"), 0).history);
        let outsiders = [member(Some(false), 3), member(None, 3)];
        let participants = [1, 2, 0].map(|known| member(Some(true), known));

        lineage.follow(participants.iter().chain(&outsiders));
        assert_eq!(lineage.forks_of(history.as_ref()), &forks[..2]);
        assert!(lineage.forks_of(data(Some("b2"), 0).history.as_ref()).is_empty());

        lineage.follow(outsiders.iter());
        assert_eq!(lineage.forks_of(history.as_ref()), &forks[..2], "nobody participates");
    }
}
