//! Detects whether this agent is partitioned from most of its peers.

use crate::probe::Reading;

/// An agent's own connectivity.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Surroundings {
    /// It reaches enough other members for its view of one of them to count.
    Connected,
    /// It does not, so a member that it cannot reach may be healthy.
    CutOff,
}

/// Assesses connectivity from the readings of the *other* members, without the suspected one.
///
/// A host that refuses a connection was reached, so *down* counts as reached. Without other members
/// the agent counts as connected.
pub fn surroundings(others: impl IntoIterator<Item = Reading>) -> Surroundings {
    let (mut reached, mut silent) = (0_usize, 0_usize);
    for reading in others {
        match reading {
            Reading::Up | Reading::Down => reached += 1,
            Reading::Unreachable => silent += 1,
        }
    }
    if silent > reached || (silent > 0 && reached == 0) {
        Surroundings::CutOff
    } else {
        Surroundings::Connected
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_agent_is_cut_off_when_most_peers_are_silent() {
        use Reading::{Down, Unreachable, Up};
        for (others, wanted) in [
            (vec![], Surroundings::Connected),
            (vec![Up], Surroundings::Connected),
            (vec![Unreachable], Surroundings::CutOff),
            (vec![Up, Unreachable], Surroundings::Connected),
            (vec![Up, Unreachable, Unreachable], Surroundings::CutOff),
            (vec![Down, Down, Unreachable], Surroundings::Connected),
        ] {
            assert_eq!(surroundings(others.clone()), wanted, "{others:?}");
        }
    }
}
