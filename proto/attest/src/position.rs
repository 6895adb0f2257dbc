//! A member's revision or height, as its own agent measured it.

use crate::charter::Charter;
use crate::id::{ClusterId, KeyName, MemberId, Origin};
use crate::log_time::LogTime;
use crate::signed::{Signatures, Signed};
use crate::text::{Statement, TextError, TextReader, TextWriter, borsh_as_text};

/// `quorate-position/v1`: the revision or height of one agent's member at one time. Never a leaf.
///
/// It names no epoch, because the last position of a lost member must outlive amendments.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields are the lines of the grammar")]
pub struct Position {
    pub origin: Origin,
    pub cluster: ClusterId,
    pub agent: KeyName,
    /// The time of the measurement, by the agent's clock.
    pub observed: LogTime,
    pub position: u64,
}

impl Statement for Position {
    const FIRST_LINE: &'static str = "quorate-position/v1";

    fn write(&self, writer: &mut TextWriter) {
        writer
            .line("origin", &self.origin)
            .line("cluster", &self.cluster)
            .line("agent", &self.agent)
            .line("observed", self.observed)
            .line("position", self.position);
    }

    fn read(reader: &mut TextReader<'_>) -> Result<Self, TextError> {
        Ok(Self {
            origin: reader.value("origin")?,
            cluster: reader.value("cluster")?,
            agent: reader.value("agent")?,
            observed: reader.value("observed")?,
            position: reader.value("position")?,
        })
    }
}

borsh_as_text!(Position);

impl Signed<Position> {
    /// Verifies the signature under `charter`, and returns the member whose position this is.
    pub fn verified_member<'c>(&self, charter: &'c Charter) -> Option<&'c MemberId> {
        let Position { origin, cluster, agent, .. } = &self.statement;
        self.signing_member(charter, (origin, cluster, agent))
    }
}

impl<S: Statement> Signed<S> {
    /// Returns the member beside `agent`, if that agent of `charter` has signed this statement of no epoch.
    pub(crate) fn signing_member<'c>(
        &self,
        charter: &'c Charter,
        (origin, cluster, agent): (&Origin, &ClusterId, &KeyName),
    ) -> Option<&'c MemberId> {
        let line = charter.agent(agent).filter(|line| line.cluster == *cluster)?;
        let own =
            |signature: &_| charter.agent_of_line(signature).filter(|key| key.name() == agent);
        let is_genuine =
            *origin == charter.origin && self.verify_strict(Signatures::Verify, own).is_ok();
        is_genuine.then_some(&line.member)
    }
}
