//! The advice for a cluster whose members pass their probes, but of which too few can be read.

use quorate_attest::reading::{Cause, Source};
use quorate_proto::pb::v1::MemberStatus;

use super::{Situation, has_agent, is_tombstoned, is_up, names};
use crate::recovery::Recovery;

impl Situation<'_> {
    /// Returns the advice if such members make the verdict unknown. Only their clients can tell whether
    /// they hang or the reading is at fault, so the step only waits.
    pub(super) fn unread_members(&self) -> Option<Recovery> {
        let is_unread =
            |one: &MemberStatus| self.note(one).is_some_and(|note| note.source == Source::Memory);
        let mut unread = self.voters();
        unread.retain(|one| has_agent(one) && is_up(one) && is_unread(one));
        // After a declaration, the regrowth has its own steps.
        let has_dead = self.cluster.members.iter().any(is_tombstoned);
        let first =
            unread.first().filter(|_| self.cause() == Some(Cause::NoReports) && !has_dead)?;
        let names = names(&unread);
        let remedy = if self.reseats() {
            format!("keep {names} running, since a restart may lose data, and see the logs")
        } else {
            format!(
                "stop {names} with `quorate agent hold` on each host, so that the disks are read"
            )
        };
        let why = format!(
            "If clients can write, remove the cause that `quorate doctor` names. If they cannot, \
             {remedy}. Then look again:"
        );
        let summary = format!("is not known to serve; cannot be read: {names}");
        Some(self.recovery(false, &summary, vec![self.look_again(first, &why)]))
    }
}
