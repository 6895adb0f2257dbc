//! The causes of a closed gate, including those for which the released [`Refusal`] has no variant.

use quorate_attest::id::MemberId;
use quorate_attest::wording::GateCause;

use super::disk::WrongData;
use super::refusal::Refusal;

/// The reason why the gate is closed. Nothing was started or changed.
#[derive(Debug)]
pub enum Closed {
    /// Another host has replaced this one. Nothing lifts this (*one-writer*).
    Replaced { member: MemberId },
    /// The charter does not list this host's key (*one-writer*).
    Unlisted { member: MemberId },
    /// The log lacks something that the agent of `peer` has verified (*no-forgetting*).
    Unsettled { member: MemberId, peer: MemberId, difference: String },
    /// The disk is emptied, rolled back or foreign. No permit lifts this (*known-data*).
    Data(WrongData),
    /// A permit would lift `cause`. The fields are those of [`Refusal::NoFreshHead`].
    Liftable { cause: Box<Closed>, missing: Vec<String>, is_heard: bool },
    /// A cause that has its own variant in [`Refusal`].
    Refused(Refusal),
}

impl From<Refusal> for Closed {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<Closed> for Refusal {
    fn from(closed: Closed) -> Self {
        let by_own_agent = |member: MemberId, cause: GateCause| Self::DeadByPeer {
            peer: member.clone(),
            member,
            why: cause.sentence().to_owned(),
        };
        match closed {
            Closed::Replaced { member } => by_own_agent(member, GateCause::Replaced),
            Closed::Unlisted { member } => by_own_agent(member, GateCause::Unlisted),
            Closed::Unsettled { member, peer, difference } => {
                let why = format!("{}, such as {difference}", GateCause::Unsettled.sentence());
                Self::DeadByPeer { member, peer, why }
            }
            Closed::Data(wrong) => Self::WouldBootstrap { member: wrong.member, why: wrong.fact },
            Closed::Liftable { cause, missing, is_heard } => {
                Self::NoFreshHead { cause: Box::new((*cause).into()), missing, is_heard }
            }
            Closed::Refused(refusal) => refusal,
        }
    }
}

impl Refusal {
    /// Returns whether the cause is that another host has replaced this one.
    #[must_use]
    pub fn is_replaced(&self) -> bool {
        self.states(GateCause::Replaced)
    }

    /// Returns whether the cause is that the charter does not list this host's key.
    #[must_use]
    pub fn is_unlisted(&self) -> bool {
        self.states(GateCause::Unlisted)
    }

    /// Returns whether an open settlement is the cause.
    #[must_use]
    pub fn is_unsettled(&self) -> bool {
        self.states(GateCause::Unsettled)
    }

    fn states(&self, cause: GateCause) -> bool {
        matches!(self, Self::DeadByPeer { why, .. } if GateCause::decode(why) == Some(cause))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_released_refusal_tells_the_causes_apart() {
        let (member, peer) = (|| "n1".parse().unwrap(), || "n2".parse().unwrap());
        let unsettled =
            Closed::Unsettled { member: member(), peer: peer(), difference: "a ban".into() };
        let dead = Refusal::DeadByPeer { member: member(), peer: peer(), why: "fenced".into() };
        for (closed, expected) in [
            (Closed::Replaced { member: member() }, [true, false, false]),
            (Closed::Unlisted { member: member() }, [false, true, false]),
            (unsettled, [false, false, true]),
            (dead.into(), [false, false, false]),
        ] {
            let refusal = Refusal::from(closed);
            let found = [refusal.is_replaced(), refusal.is_unlisted(), refusal.is_unsettled()];
            assert_eq!(found, expected, "{refusal}");
        }
    }
}
