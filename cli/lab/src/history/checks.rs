//! The seven named checks, as fixed steps on two deployments.

use super::event::Traits;

/// A check's name and its steps. Each continues where the one before it ended.
pub(super) type Sequence = [(&'static str, &'static str)];

const WITH_QUORUM: [&Sequence; 2] = [
    &[
        ("hung member", "dedicated, hang n2, recover"),
        ("stale survivor", "compare, doctor, lag n1, off n2 n3, serve"),
        ("old member back", "return, serve"),
        ("rejoin", "recover, compare"),
    ],
    &[
        ("cold start", "shared, lag n1, off n1 n2 n3, on, recover"),
        ("two hosts lost", "doctor, off n2 n3, declare-dead"),
        ("failing survivor", "damage n1, on n2, serve"),
    ],
];

/// With one writer, the survivor is the standby that is promoted.
const WITH_FAILOVER: [&Sequence; 2] = [
    &[
        ("hung member", "dedicated, hang standby, recover"),
        ("stale survivor", "compare, doctor, lag standby, off writer, serve"),
        ("old member back", "return, serve"),
        ("rejoin", "recover, compare"),
    ],
    &[
        ("cold start", "shared, lag standby, off n1 n2 n3, on, recover"),
        ("two hosts lost", "doctor, lose standby, recover, lose writer, serve"),
        ("failing survivor", "recover, damage writer, serve"),
    ],
];

/// Returns the checks for a system, grouped by deployment.
pub(super) fn sequences(traits: Traits) -> [&'static Sequence; 2] {
    if traits.fails_over { WITH_FAILOVER } else { WITH_QUORUM }
}

#[cfg(test)]
mod tests {
    use super::super::step::History;
    use super::*;

    #[test]
    fn every_system_has_the_same_checks_and_their_steps_form_histories() {
        let names = |all: [&Sequence; 2]| Vec::from_iter(all.concat().into_iter().map(|it| it.0));
        assert_eq!(names(WITH_QUORUM), names(WITH_FAILOVER));
        assert_eq!(names(WITH_QUORUM).len(), 7);
        for sequence in WITH_QUORUM.into_iter().chain(WITH_FAILOVER) {
            let steps = Vec::from_iter(sequence.iter().map(|it| it.1)).join(", ");
            assert!(steps.parse::<History>().unwrap().0[0].is_layout());
        }
    }
}
