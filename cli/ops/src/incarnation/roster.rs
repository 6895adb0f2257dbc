//! Carries the agents' roster reports, which the rule `survivor-known` reads, into the new charter.

use quorate_attest::agent_statement::Observe;
use quorate_attest::charter::Charter;
use quorate_attest::history::History;
use quorate_attest::id::{ClusterId, KeyName};
use quorate_attest::mutant;
use quorate_attest::number::LeafIndex;
use quorate_attest::signed::{Signatures, Signed};
use quorate_core::roster_known;

use super::collection::Log;

/// The genuine reports about one log: each agent with the leaf up to which it knows the roster.
#[derive(Debug, Clone, Default)]
pub(super) struct Reports(Vec<(KeyName, LeafIndex)>);

impl Reports {
    /// Verifies signed observations. Those of other logs, or by other keys, are left out.
    pub(super) fn verify(notes: &[String], log: &Log) -> Self {
        let charter = log.export.history.charter();
        let verify = |note: &String| {
            let signed = Signed::<Observe>::parse(note.as_bytes()).ok()?;
            let said = &signed.statement;
            let line = charter.agent(&said.agent).filter(|line| line.cluster == said.cluster)?;
            let own =
                |signature: &_| charter.agent_of_line(signature).filter(|it| *it == &line.key);
            signed.verify_strict(Signatures::Verify, own).ok()?;
            // The agent knows nothing of the leaves that later incarnations put at higher indexes.
            let (reported, last) = (said.roster()?, log.last_kept_of(&said.origin)?);
            let is_unbounded = mutant::is("carried-roster-unbounded");
            Some((said.agent.clone(), if is_unbounded { reported } else { reported.min(last) }))
        };
        let genuine = notes.iter().filter_map(verify);
        Self(genuine.filter(|_| !mutant::is("recovery-drops-roster")).collect())
    }

    /// Writes the line `roster-known` of each cluster in which the reports show more than `history`.
    pub(super) fn carry(&self, history: &History, next: &mut Charter) {
        for cluster in history.charter().cluster.iter().map(|line| &line.name) {
            let known = self.known(history, cluster);
            if known > Self::default().known(history, cluster) {
                next.set_roster_known(cluster, known);
            }
        }
    }

    /// Returns a cluster whose line in `next` claims more than these reports and `history` show.
    pub(super) fn unsupported<'c>(
        &self,
        history: &History,
        next: &'c Charter,
    ) -> Option<&'c ClusterId> {
        let shown =
            |cluster| self.known(history, cluster).max(history.charter().roster_known(cluster));
        next.cluster.iter().map(|line| &line.name).find(|it| next.roster_known(it) > shown(it))
    }

    fn known(&self, history: &History, cluster: &ClusterId) -> LeafIndex {
        roster_known(history, cluster, None, |agent| self.of(agent))
    }

    fn of(&self, agent: &KeyName) -> Option<LeafIndex> {
        self.0.iter().filter(|(name, _)| name == agent).map(|(_, index)| *index).max()
    }
}

/// Returns `derived` with the `roster-known` lines in which `planned` is ahead of it.
pub(super) fn with_lines_of(mut derived: Charter, planned: &Charter) -> Charter {
    for cluster in planned.cluster.iter().map(|line| &line.name) {
        if planned.roster_known(cluster) > derived.roster_known(cluster) {
            derived.set_roster_known(cluster, planned.roster_known(cluster));
        }
    }
    derived
}
