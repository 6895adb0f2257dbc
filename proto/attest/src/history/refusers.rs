//! The coordinators whose refusals of a decision count, and how many are needed (R14).
//!
//! A refusal names the decision's epoch, even after an amendment, so each coordinator signs at most
//! one per decision. The decision could be certified under its own charter or, together with an
//! amendment, under the current one. Enough coordinators of both must therefore refuse.

use super::History;
use crate::charter::Charter;
use crate::id::KeyName;
use crate::key::VerifierKey;
use crate::note::SignatureLine;
use crate::number::Epoch;
use crate::quorum::refusal_threshold;

/// The coordinators whose refusals of a decision count.
#[derive(Debug, Clone)]
pub struct Refusers {
    /// Under the charter the decision was made in.
    made: Coordinators,
    /// Under the charter in force.
    in_force: Coordinators,
}

#[derive(Debug, Clone)]
struct Coordinators {
    keys: Vec<VerifierKey>,
    need: u32,
}

/// The count of refusals towards a void.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RefusalTally {
    /// Coordinators that refuse, under the charter that lacks more of them.
    pub have: u64,
    /// The number needed under that charter.
    pub need: u64,
}

impl RefusalTally {
    /// Returns whether no head with the decision alone can be certified any more.
    pub const fn is_enough(self) -> bool {
        self.have >= self.need
    }
}

impl History {
    /// Returns the coordinators that can refuse a decision of the current or previous epoch. An
    /// older decision can only be abandoned.
    pub fn refusers(&self, epoch: Epoch) -> Option<Refusers> {
        let made = self.charter_of_epoch(epoch)?;
        Some(Refusers { made: Coordinators::of(made), in_force: Coordinators::of(&self.charter) })
    }
}

impl Refusers {
    /// Returns the coordinator a line names. A name that both charters give is the older one's.
    pub fn of_line(&self, line: &SignatureLine) -> Option<&VerifierKey> {
        let (made, since) = (self.made.keys.iter(), self.in_force.keys.iter());
        let named = made.chain(since).find(|key| key.name().as_str() == line.name)?;
        (named.id() == line.key_id).then_some(named)
    }

    /// Counts the coordinators for which `refuses` returns true.
    pub fn tally(&self, refuses: impl Fn(&KeyName) -> bool) -> RefusalTally {
        let tally = |coordinators: &Coordinators| {
            // A name that both give to different keys is two coordinators: the older one refused.
            let mine = |key: &&VerifierKey| {
                let older = self.made.keys.iter().find(|made| made.name() == key.name());
                older.is_none_or(|older| older == *key)
            };
            let refusing = coordinators.keys.iter().filter(mine).filter(|key| refuses(key.name()));
            RefusalTally { have: refusing.count() as u64, need: u64::from(coordinators.need) }
        };
        let (made, in_force) = (tally(&self.made), tally(&self.in_force));
        let lacks = |tally: RefusalTally| tally.need.saturating_sub(tally.have);
        if lacks(in_force) > lacks(made) { in_force } else { made }
    }
}

impl Coordinators {
    fn of(charter: &Charter) -> Self {
        let need = refusal_threshold(charter.coordinators(), charter.faults);
        Self { keys: charter.coordinator.clone(), need }
    }
}
