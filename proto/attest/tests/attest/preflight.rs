//! Preflights: their bounds, and the comparison of a loss with the accepted one.

use quorate_attest::charter::Version;
use quorate_attest::preflight::{
    AcceptedLoss, CHECKS_MAX, Check, CheckResult, Loss, MemberPosition, POSITIONS_MAX, Preflight,
    Purpose, WARNINGS_MAX, is_required, printable,
};
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::{Class, Kind};
use quorate_attest::signed::Signed;

use crate::fixture::{World, at, charter, key_name, signed};

fn preflight() -> Preflight {
    let proposal = World::new().proposal(Kind::WipeMember);
    Preflight::of(&proposal, key_name("agent/neo-1"), Purpose::Opened, at(1))
}

#[test]
fn the_largest_preflight_reads_back_and_keeps_its_failure_and_highest_position() {
    let (mut large, long) = (preflight(), "\u{1b}[2J\n".repeat(500));
    for nth in 0..300 {
        large.check.push(Check::new(CheckResult::Passed, &format!("{nth} {long}"), &long));
        large.warning.push(format!("{nth} {long}"));
        let member = format!("{nth:063}").parse().unwrap();
        large
            .position
            .push(MemberPosition { member, last_known: Some((u64::MAX - 299 + nth, at(nth))) });
    }
    large.check.push(Check::new(CheckResult::Unknown, "witness", ""));
    large.loss = Some(Loss { known: u64::MAX, has_unknown: true });
    let note = signed(large.bounded(), &["agent/neo-1"]).to_bytes();
    assert!(note.len() <= 32 * 1_024, "{}", note.len());
    let read = Signed::<Preflight>::parse(&note).unwrap();
    assert!(read.is_genuine(&charter()));
    let read = read.statement;
    assert_eq!(read.omitted, (901 - CHECKS_MAX - POSITIONS_MAX - WARNINGS_MAX) as u64);
    assert_eq!(read.permits(AcceptedLoss::Any).unwrap_err().to_string(), "witness: -");
    assert!(read.position.iter().any(|line| line.last_known == Some((u64::MAX, at(299)))));
    assert!(read.warning[0].ends_with("...(cut)"), "{}", read.warning[0]);
}

#[test]
fn only_the_named_agent_signs_a_preflight() {
    assert!(!signed(preflight(), &["agent/neo-2"]).is_genuine(&charter()));
    assert!(!signed(preflight(), &["operator/ana"]).is_genuine(&charter()));
}

#[test]
fn a_preflight_without_checks_permits_nothing() {
    assert!(preflight().permits(AcceptedLoss::Any).is_err());
}

#[test]
fn the_loss_is_the_distance_to_the_highest_known_position() {
    for (kept, others, loss) in [
        (Some(100), [Some(140), Some(90)], "40"),
        (Some(100), [Some(100), Some(90)], "0"),
        (Some(100), [Some(140), None], "40+unknown"),
        (Some(100), [Some(90), None], "unknown"),
        (None, [Some(140), Some(90)], "unknown"),
    ] {
        assert_eq!(Loss::between(kept, others).to_string(), loss);
    }
}

#[test]
fn an_accepted_loss_covers_no_larger_and_no_unknown_one() {
    let losses = ["0", "40", "41", "unknown", "40+unknown"];
    for (params, covered) in [
        (&["0"][..], [true, false, false, false, false]),
        (&["40"], [true, true, false, false, false]),
        (&["unknown"], [true, false, false, true, false]),
        (&["40+unknown"], [true, true, false, true, true]),
        (&["any"], [true; 5]),
        (&[], [true, false, false, false, false]),
        (&["lots"], [true, false, false, false, false]),
        (&["any", "40"], [true, false, false, false, false]),
    ] {
        let mut proposal = World::new().proposal(Kind::WipeMember);
        let param = |word: &&str| format!("accept-loss {word}").parse().unwrap();
        proposal.param = params.iter().map(param).collect();
        let accepted = AcceptedLoss::of(&proposal);
        assert_eq!(
            losses.map(|loss| accepted.covers(loss.parse().unwrap())),
            covered,
            "{params:?}"
        );
    }
}

#[test]
fn only_operators_or_the_charters_line_for_an_automatic_failover_accept_a_loss() {
    let (agent, operator) = ("agent/neo-1", "operator/ana");
    for (version, line, kind, proposer, param, accepted, needs_operators) in [
        (Version::V4, None, Kind::Failover, agent, None, "unknown", false),
        (Version::V4, None, Kind::Failover, operator, Some("accept-loss 4"), "4", false),
        (Version::V5, None, Kind::Failover, agent, None, "0", false),
        (Version::V5, None, Kind::Failover, agent, Some("accept-loss unknown"), "unknown", true),
        (Version::V5, None, Kind::WipeMember, operator, None, "0", false),
        (Version::V5, None, Kind::DeclareDead, operator, Some("survivor neo-1"), "unknown", true),
        (Version::V5, None, Kind::UnisolateMember, operator, Some("accept-loss 4"), "4", true),
        (Version::V5, Some("unknown"), Kind::Failover, agent, None, "unknown", false),
        (Version::V5, Some("9+unknown"), Kind::Failover, agent, Some("accept-loss 9"), "9", false),
        (Version::V5, Some("unknown"), Kind::Failover, agent, Some("accept-loss 9"), "9", true),
        (Version::V5, Some("unknown"), Kind::Failover, operator, None, "0", false),
        (Version::V5, Some("unknown"), Kind::Restart, agent, None, "0", false),
    ] {
        let param = Vec::from_iter(param.map(|it| it.parse().unwrap()));
        let proposal =
            Proposal { proposer: key_name(proposer), param, ..World::new().proposal(kind) };
        let mut charter = charter();
        charter.set_version(version);
        if let Some(loss) = line {
            charter.set_failover_loss(&proposal.cluster, loss.parse().unwrap());
        }
        let case = format!("{version} {line:?} {kind} {proposer} {:?}", proposal.param);
        assert_eq!(charter.accepted_loss(&proposal).to_string(), accepted, "{case}");
        assert_eq!(charter.needs_operators_for_loss(&proposal), needs_operators, "{case}");
        if kind.class() != Class::Irreversible {
            assert_eq!(is_required(&charter, &proposal), needs_operators, "{case}");
            let operators = charter.policy_of(&proposal).unwrap().operators;
            assert_eq!(operators == 2, needs_operators, "{case}");
        }
    }
}

#[test]
fn foreign_text_is_escaped_once() {
    let escaped = printable(" a\u{1b}]0;x\u{7}\r\n\u{202e}b ", 100);
    assert_eq!(escaped, r"a\u{1b}]0;x\u{7}\r\n\u{202e}b");
    assert_eq!(printable(&escaped, 100), escaped);
}
