//! A member's health: its signed text, and its effect on the verdict.

use proptest::prelude::*;
use quorate_attest::reading::data::DataNote;
use quorate_attest::reading::health::MemberCondition::{
    self, Alive, CannotStart, Crashed, Hung, Participating, Stopped,
};
use quorate_attest::reading::health::{Health, Peer, StateDigest, Trouble, cause};
use quorate_attest::reading::{Cause, ClusterReport};
use quorate_attest::text::Statement as _;

use crate::fixture::at;
use crate::verdict::{LOSS, chain, declaring, outline};

const FROZEN: &str = include_str!("../frozen/reading-2-health.txt");
const FROZEN_STATES: &str = include_str!("../frozen/reading-2-states.txt");

/// Describes a cluster a minute after its failure, with one health for all members.
fn with_health(members: &str, condition: MemberCondition, cause: &str) -> ClusterReport {
    let mut report = declaring(members, 60);
    let mut health = Health::new(condition, at(LOSS));
    health.trouble = Trouble::new(cause, "it fails", "repair it");
    health.trouble.iter_mut().for_each(|it| it.command = Some("repair".to_owned()));
    report.members.iter_mut().for_each(|one| one.health = Some(health.clone()));
    report
}

/// Gives each member its list of names and votes. It identifies only itself, and `arbiter` holds no data.
fn with_lists(members: &str, lists: &[&[(&str, u32)]]) -> ClusterReport {
    let mut report = with_health(members, Participating, "");
    for (one, list) in report.members.iter_mut().zip(lists) {
        for (name, votes) in *list {
            let mut peer = Peer::new(format!("id-{name}"), *votes);
            peer.member = (one.name.as_str() == *name).then(|| one.name.clone());
            peer.is_arbiter = *name == "arbiter";
            one.health.as_mut().unwrap().peers.push(peer);
        }
    }
    report
}

#[test]
fn the_frozen_health_is_read() {
    let health = DataNote::parse(FROZEN).unwrap().health.unwrap();
    let trouble = health.trouble.as_ref().unwrap();
    let said = [trouble.cause.as_str(), &trouble.detail, &trouble.cure];
    assert_eq!(said, ["sealed", "it is sealed", "unseal it"]);
    assert_eq!((&trouble.command, trouble.cure_on_host()), (&None, None), "its command is dropped");
    let seats = Vec::from_iter(health.peers.iter().map(|it| (it.votes, it.is_arbiter)));
    assert_eq!((health.condition, seats), (Alive, vec![(1, false), (0, false), (1, true)]));
    assert!(DataNote::parse(&FROZEN.replace("peer c", "peer b")).is_err(), "one name twice");
}

proptest! {
    #[test]
    fn any_health_reads_back_without_its_command_and_with_its_list_whole_or_absent(
        text in "(?s).{0,400}",
        command in "[ -~]{0,1000}|(?s:.{0,9})",
        peers in prop::collection::btree_map("[!-~]{1,200}", ("[ -~]{0,9}", any::<u32>()), 0..70),
    ) {
        let mut health = Health::new(Alive, at(1));
        health.trouble = Trouble::new("sealed", &text, &text);
        health.trouble.iter_mut().for_each(|it| it.command = Some(command.clone()));
        for (name, (address, votes)) in &peers {
            let mut peer = Peer::new(name, *votes);
            peer.address = Some(address.clone());
            health.peers.push(peer);
        }
        let health = health.bounded();
        let note = DataNote { health: Some(health.clone()), ..DataNote::parse(FROZEN).unwrap() };
        prop_assert!(note.text().contains("\ncommand quorate agent cure sealed\n"));
        prop_assert_eq!(DataNote::parse(&note.text()), Ok(note));
        prop_assert!(health.peers.len() == peers.len() || health.peers.is_empty() && peers.len() > 40);
        prop_assert!(health.trouble.is_some_and(|it| it.command.is_none() && it.cure_on_host().is_some()));
    }
}

#[test]
fn equal_causes_are_named_once_with_their_cure() {
    let mut report = with_health("fi fi fi", Alive, "sealed");
    assert_eq!(
        report.verdict().summary,
        "it has lost quorum: n1, n2 and n3 do not participate (sealed on each: it fails; repair it: run `quorate agent cure sealed` there)"
    );
    report.members[2].health.as_mut().unwrap().trouble.as_mut().unwrap().command = None;
    assert!(report.verdict().summary.ends_with("(sealed on each, as on n1: it fails; repair it)"));
}

#[test]
fn only_silent_hosts_put_the_quorum_out_of_reach() {
    for (members, condition, cause, is_reachable) in [
        ("fi fi fi", Alive, "", true),
        ("fi fi fx", Alive, cause::NO_PEERS, true),
        ("fs fs fs", CannotStart, cause::DISK_FULL, true),
        ("fu fu fx", Hung, "", true),
        ("fi fx fx", Alive, cause::NO_PEERS, false),
        ("fi f? f?", Alive, "", false),
    ] {
        let report = with_health(members, condition, cause);
        assert_eq!(outline(&report), "not-serving quorum-lost", "{members}");
        assert_eq!(report.has_reachable_quorum(), is_reachable, "{members}");
    }
}

#[test]
fn the_health_of_a_silent_agent_or_from_before_a_better_reading_is_ignored() {
    let verdict = with_health("w+ f+ fx", Crashed, cause::DISK_FULL).verdict();
    assert_eq!(verdict.summary, "it runs with 2 of 3 members: n3 does not answer");
}

#[test]
fn members_that_participate_but_commit_nothing_need_their_cure_and_no_start() {
    for members in ["wr fr fr", "wr f+ f+"] {
        let mut report = with_health(members, Participating, "flow-control");
        report.needs_cold_start = true;
        assert_eq!(outline(&report), "not-serving no-writes");
        assert!(report.verdict().summary.contains("flow-control"));
    }
}

#[test]
fn members_that_turn_their_agents_away_are_not_called_down() {
    for (cause, expected) in [
        (cause::LOGIN_REFUSED, "unknown login-refused"),
        (cause::CERTIFICATE_EXPIRED, "unknown no-reports"),
    ] {
        let report = with_health("wu fu fu", Alive, cause);
        assert_eq!(outline(&report), expected);
        assert!(report.verdict().summary.contains(cause));
    }
    let mut lost = with_health("wx su su", Alive, cause::LOGIN_REFUSED);
    lost.declares = false;
    lost.members.iter_mut().for_each(|one| one.note.as_mut().unwrap().reading.serving = None);
    assert_eq!(outline(&lost), "unknown no-reports", "the loss of a primary must still page");
}

#[test]
fn a_member_that_the_system_has_replaced_is_not_missing() {
    let (old, new) = ([("n1", 1), ("n2", 1), ("n3", 1)], [("n1", 1), ("n2", 1), ("n4", 1)]);
    let replaced = |members| with_lists(members, &[&new, &new, &old]);
    let verdict = replaced("w+ f+ fs").verdict();
    assert_eq!(
        verdict.summary,
        "2 of 2 members work; the system no longer lists n3; the charter lacks the system's id-n4; n3 is stopped"
    );
    assert_eq!(verdict.concerns.len(), 2);
    assert_eq!(outline(&replaced("s+ fx fs")), "degraded member-missing", "n4 is the writer");
    assert_eq!(outline(&replaced("fi fx fs")), "not-serving quorum-lost");

    let alone = with_lists("w+ fs fs", &[&[("n1", 1)], &old, &old]);
    assert_eq!(alone.verdict().missing.len(), 2, "one report removes no majority");
    let unidentified = with_lists("w+ f+ fx", &[&old, &old]).verdict();
    assert_eq!(unidentified.summary, "it runs with 2 of 3 members: n3 does not answer");
}

#[test]
fn an_arbiter_votes_and_a_learner_does_not() {
    let list = [("arbiter", 1), ("n1", 1), ("n2", 1), ("n3", 0)];
    let mut report = with_lists("w+ fx fx", &[&list[..]; 3]);
    report.members[1].failing_since = Some(report.now);
    assert_eq!(
        report.verdict().summary,
        "it runs with 1 of 3 members: n2 and n3 do not answer; the quorum also counts the arbiter id-arbiter"
    );
    assert_eq!(outline(&with_lists("wx fx s+", &[&list[..]; 3])), "not-serving quorum-lost");
}

#[test]
fn a_minority_says_what_it_cannot_reach() {
    let verdict = declaring("fi wx fx", 6).verdict_of_minority().unwrap();
    assert_eq!(verdict.cause, Some(Cause::Unreachable));
    assert!(verdict.summary.contains("cannot reach n2 and n3") && verdict.missing.is_empty());
    assert!(!verdict.summary.contains("declare-dead"));
    for known in ["fs fs fs", "fi fs fx", "w+ fa fa"] {
        assert_eq!(declaring(known, 60).verdict_of_minority(), None, "{known}");
    }
}

/// Gives each validator a health, with its letter as the digest at height 24 unless that is `-`.
fn with_states(mut report: ClusterReport, letters: &str) -> ClusterReport {
    for (one, letter) in report.members.iter_mut().zip(letters.split(' ')) {
        let mut health = Health::new(Participating, at(LOSS));
        health.states.push(StateDigest::new(16, "same".parse().unwrap()));
        health
            .states
            .extend((letter != "-").then(|| StateDigest::new(24, letter.parse().unwrap())));
        one.health = Some(health);
    }
    report
}

#[test]
fn validators_that_wait_at_their_gates_cannot_sign() {
    let mut report = chain("cu cu cu cs", &[]);
    assert_eq!(outline(&report), "unknown no-reports");
    for (condition, cause) in [
        (CannotStart, cause::GATE_CLOSED),
        (CannotStart, cause::DISK_FULL),
        (CannotStart, cause::DISK_READ_ONLY),
        (Stopped, cause::DISK_FULL),
    ] {
        let mut health = Health::new(condition, at(LOSS));
        health.trouble = Trouble::new(cause, "it waits", "cure it");
        for one in &mut report.members[..2] {
            one.health = Some(health.clone());
        }
        assert_eq!(outline(&report), "not-serving quorum-lost", "{condition:?}, {cause}");
    }
}

#[test]
fn the_frozen_digests_are_read() {
    let note = DataNote::parse(FROZEN_STATES).unwrap();
    assert_eq!(note.text(), FROZEN_STATES);
    let states = note.health.unwrap().states;
    assert_eq!(Vec::from_iter(states.iter().map(|it| it.position)), [16, 8]);
    assert!(DataNote::parse(&FROZEN_STATES.replace("state 8", "state 16")).is_err());
}

#[test]
fn a_state_differs_only_from_more_members_than_may_lie() {
    for (letters, diverged) in [
        ("a a a a", ""),
        ("a a a b", "n4"),
        ("a a - b", "n4"),
        ("a - - b", ""),
        ("a b c d", ""),
        ("a a b b", "n1 n2 n3 n4"),
    ] {
        let verdict = with_states(chain("c+ c+ c+ c+", &[]), letters).verdict();
        let missing = Vec::from_iter(verdict.missing.iter().map(ToString::to_string));
        assert_eq!(missing.join(" "), diverged, "{letters}");
        assert_eq!(verdict.concerns.len(), missing.len(), "{letters}");
    }
    let report = with_states(chain("c+ c+ c+ c+", &[]), "a a a b");
    assert_eq!(outline(&report), "degraded member-missing");
    let wanted = "it runs with 3 of 4 members: n4 has diverged (state-differs: at height 24, its \
                  state differs from that of n1, n2, n3;";
    assert!(report.verdict().summary.starts_with(wanted), "{:?}", report.verdict());
}

#[test]
fn an_even_split_of_states_explains_the_stall_and_has_no_side_rebuilt() {
    let links = "check their P2P links";
    let stalled = chain("c+ c+ c+ c+", &[(0, links), (2, links)]);
    let summary = with_states(stalled, "a a b b").verdict().summary;
    assert!(summary.starts_with("it is stalled, and its states differ: n1, n2"), "{summary}");
    assert!(summary.contains("rebuild no node yet") && !summary.contains(links), "{summary}");
}

#[test]
fn a_halt_that_holds_one_validator_explains_no_stall_of_the_others() {
    let mut report = with_states(chain("c+ c+ c+ c+", &[(0, "late"), (1, "late")]), "a a a a");
    report.halt = Some(Default::default());
    for (index, wanted) in [(3, "not-serving stalled"), (2, "not-serving halted")] {
        let halt = Trouble::new(cause::HALTED, "a decision keeps it stopped", "resume it");
        report.members[index].health.as_mut().unwrap().trouble = halt;
        assert_eq!(outline(&report), wanted);
    }
}

#[test]
fn one_of_four_validators_can_fake_neither_a_stall_nor_a_planned_halt() {
    let stalled = |by: &[(usize, &str)]| with_states(chain("c+ c+ c+ c+", by), "a a a a");
    assert_eq!(outline(&stalled(&[(3, "a lie")])), "serving -");
    let beside = |members| outline(&with_states(chain(members, &[(3, "late")]), "a a a a"));
    assert_eq!(beside("cx c+ c+ c+"), "degraded member-missing");
    assert_eq!(beside("cx cx c+ c+"), "not-serving stalled", "the denial may be the lie");
    let mut report = stalled(&[(0, "late"), (1, "late")]);
    assert_eq!(outline(&report), "not-serving stalled");
    for (index, wanted) in [(3, "not-serving stalled"), (2, "not-serving halted")] {
        let halt = Trouble::new(cause::PLANNED_HALT, "it has reached height 9", "upgrade it");
        report.members[index].health.as_mut().unwrap().trouble = halt;
        assert_eq!(outline(&report), wanted);
    }
}
