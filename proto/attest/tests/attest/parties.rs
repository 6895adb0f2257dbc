//! Charters with parties, and keys that may only vote: what every verifier of the log refuses.

use std::path::Path;
use std::{fs, process};

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::certificate::{Trusted, verify_certificate};
use quorate_attest::charter::{Charter, OperatorLine, Version};
use quorate_attest::export::{ExportVerifier, Root};
use quorate_attest::history::LeafRefused;
use quorate_attest::host_permit::HostPermit;
use quorate_attest::id::{Digest, Nonce};
use quorate_attest::leaf::{Leaf, Void, VoidCause};
use quorate_attest::offline_start::{StartRequest, permit_signers};
use quorate_attest::operator_statement::ActKind;
use quorate_attest::proposal::Proposal;
use quorate_attest::quorum::Electorate;
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signed;
use quorate_attest::text::Statement;
use quorate_attest::vote::{Vote, VoteChoice};

use crate::fixture::{OPERATORS, World, at, charter, key_name, names, signed, signer};

const ANA: &str = "operator/ana";
const AMY: &str = "operator/amy";
const BEN: &str = "operator/ben";
const CHEN: &str = "operator/chen";
const DARA: &str = "operator/dara";
const BOT: &str = "operator/bot";

fn add_operator(charter: &mut Charter, party: &str, name: &str) -> OperatorLine {
    let line = OperatorLine { domain: party.parse().ok(), key: signer(name).vkey().clone() };
    charter.operator.push(line.clone());
    charter.operator.sort_by_key(ToString::to_string);
    line
}

/// Four parties with one member each. `site-a` has ana and amy, and `site-c` a key that only votes.
fn four() -> Charter {
    let mut charter = charter();
    charter.set_version(Version::V4);
    charter.set_parties();
    charter.member[3].domain = "site-d".parse().ok();
    add_operator(&mut charter, "site-a", AMY);
    add_operator(&mut charter, "site-d", DARA);
    let bot = add_operator(&mut charter, "site-c", BOT);
    charter.set_only_votes(&bot).unwrap();
    for (id, party) in (1..).zip(charter.parties()) {
        charter.set_party_of_coordinator(id, &party);
    }
    Charter::parse(&charter.text()).unwrap()
}

/// A ban of neo-4, the member of `site-d`.
fn ban(world: &mut World) -> Proposal {
    Proposal { param: vec!["ttl-ms 1000".parse().unwrap()], ..world.proposal(Kind::BanPeer) }
}

#[test]
fn f_parties_never_decide_and_the_others_always_can() {
    for (count, faults, quorum) in
        [(2, 0, 2), (3, 0, 2), (4, 1, 3), (5, 1, 4), (6, 1, 4), (7, 2, 5)]
    {
        let mut charter = four();
        charter.operator.clear();
        for party in 0..count {
            add_operator(&mut charter, &format!("p{party}"), &format!("operator/o{party}"));
        }
        assert_eq!((charter.party_faults(), charter.party_quorum()), (faults, quorum));
        assert_eq!(Electorate::of_charter(&charter).unwrap().need, quorum);
        assert_eq!(HostPermit::operators_needed(&charter), quorum as usize);
        assert!(faults < quorum && quorum <= count - faults);
    }
}

#[test]
fn a_line_without_an_owner_or_an_effect_is_refused() {
    let text = four().text();
    let pin = format!("rule * authority-site-a {}\nrule * ban-cap", Digest::of(b"key"));
    for (from, to, why) in [
        (
            "operator site-a quorate.example/testnet/operator/amy",
            "operator - quorate.example/testnet/operator/amy",
            "every operator has one",
        ),
        ("neo-4 site-d", "neo-4 -", "a member's line ends with a party"),
        ("neo-4 site-d", "neo-4 site-e", "a member's line ends with a party"),
        ("rule * party-4 site-d\n", "", "every coordinator has a line"),
        ("party-4 site-d", "party-4 site-e", "every coordinator has a line"),
        ("rights-bot vote", "rights-dara vote", "add an operator with full rights"),
        ("rights-bot vote", "rights-bott vote", "it names no operator"),
        ("rights-bot vote", "rights-bot votes", "rights-OPERATOR vote"),
        ("parties on", "parties yes", "write `rule * parties on`"),
        ("rule * ban-cap", pin.as_str(), "pin the TLS authority of every party"),
    ] {
        let refused = Charter::parse(&text.replace(from, to)).unwrap_err().to_string();
        assert!(refused.contains(why), "{to}: {refused}");
    }
}

#[test]
fn earlier_versions_ignore_the_lines_and_warn() {
    let mut charter = four();
    charter.set_version(Version::V3);
    let charter = Charter::parse(&charter.text()).unwrap();
    assert_eq!(charter.count_operators(&names(&[ANA, AMY, BOT])), 3);
    assert!(charter.party_warnings()[0].contains("no effect before rules version 4"));
}

#[test]
fn three_parties_and_a_party_with_two_coordinators_get_warnings() {
    let mut charter = four();
    assert_eq!(charter.party_warnings(), [""; 0]);
    charter.operator.retain(|line| *line.key.name() != key_name(DARA));
    charter.set_party_of_coordinator(4, &"site-a".parse().unwrap());
    let warnings = charter.party_warnings().join("\n");
    assert!(warnings.contains("3 parties tolerate no dishonest party"), "{warnings}");
    assert!(warnings.contains("party site-a owns 2 of 4 coordinators"), "{warnings}");
}

#[test]
fn a_decision_needs_three_parties_by_any_of_their_keys() {
    let mut world = World::with(four());
    let ban = ban(&mut world);
    let two = world.decision(&ban, &[ANA, AMY, "agent/neo-1", BEN, "agent/neo-2"]);
    let refused = world.refuse(&Leaf::Decision(two));
    assert!(matches!(refused, LeafRefused::TooFewApprovals { have: 2, need: 3, .. }), "{refused}");
    world.append(&Leaf::Decision(world.decision(&ban, &[AMY, "agent/neo-2", BOT]))).unwrap();
}

#[test]
fn a_local_action_on_an_own_member_needs_the_owner_and_one_more() {
    let mut world = World::with(four());
    let own = Proposal { executor: vec![key_name("agent/neo-4")], ..world.proposal(Kind::Restart) };
    let elsewhere = world.proposal(Kind::Restart);
    for (proposal, by) in
        [(&own, [DARA, "agent/neo-4"]), (&own, [ANA, BEN]), (&elsewhere, [ANA, DARA])]
    {
        let refused = world.refuse(&Leaf::Decision(world.decision(proposal, &by)));
        assert!(matches!(refused, LeafRefused::TooFewApprovals { .. }), "{refused}");
    }
    world.append(&Leaf::Decision(world.decision(&own, &[ANA, DARA]))).unwrap();
}

#[test]
fn a_void_shows_the_vetoes_of_two_parties_without_the_accused() {
    let mut world = World::with(four());
    let ban = ban(&mut world);
    let void = |world: &World, cause, by: &[&str]| Void {
        approve: Some(signed(Vote::on(&ban, VoteChoice::Approve), &[BEN])),
        veto: Some(world.veto(&ban, by)),
        ..world.void(&ban, cause)
    };
    for (cause, by) in [
        (VoidCause::Vetoed, [ANA, AMY]),
        (VoidCause::Vetoed, [ANA, DARA]),
        (VoidCause::Vetoed, [ANA, BOT]),
        (VoidCause::Withdrawn, [ANA, "agent/neo-1"]),
    ] {
        let refused = world.refuse(&Leaf::Void(void(&world, cause, &by)));
        assert_eq!(refused, LeafRefused::CauseNotShown { cause }, "{by:?}");
    }
    world.append(&Leaf::Void(void(&world, VoidCause::Vetoed, &[ANA, CHEN]))).unwrap();
}

#[test]
fn amendments_overrides_and_permits_need_operators_of_three_parties() {
    let mut world = World::with(four());
    let ban = ban(&mut world);
    let (cluster, member) = (ban.cluster.clone(), ban.target_member().unwrap());
    let request = StartRequest::new(&world.history, &cluster, &member, Nonce::from_bytes([1; 16]));
    for by in [[ANA, AMY, BEN], [ANA, BEN, BOT]] {
        let permit = signed(request.permit(), &by);
        permit_signers(&permit, world.history.charter()).unwrap_err();
        world.refuse(&Leaf::Override(permit));
        world.refuse(&Leaf::Override(signed(world.lift("ban-cap", &ban), &by)));
        world.refuse(&Leaf::Charter(signed(world.next_charter(), &by)));
    }
    let permit = signed(request.permit(), &OPERATORS);
    permit_signers(&permit, world.history.charter()).unwrap();
    world.append(&Leaf::Override(permit)).unwrap();
    world.append(&Leaf::Override(signed(world.lift("ban-cap", &ban), &OPERATORS))).unwrap();
    world.append(&Leaf::Charter(signed(world.next_charter(), &OPERATORS))).unwrap();
}

#[test]
fn an_act_needs_two_parties_and_an_enrolment_the_owner() {
    let mut world = World::with(four());
    let reset = world.act(ActKind::ResetBreaker, "member:neo-4");
    world.refuse(&Leaf::Act(signed(reset.clone(), &[ANA, AMY])));
    world.append(&Leaf::Act(signed(reset, &[ANA, DARA]))).unwrap();
    let enrol = world.act(ActKind::Enrol, &format!("{}+{:032}", key_name("agent/neo-4"), 1));
    world.refuse(&Leaf::Act(signed(enrol.clone(), &[ANA, BEN])));
    world.append(&Leaf::Act(signed(enrol, &[DARA]))).unwrap();
}

#[test]
fn a_pause_binds_with_two_parties_and_ends_with_an_expulsion() {
    let mut world = World::with(four());
    let ban = ban(&mut world);
    let pause = |world: &mut World, by| {
        world.append(&Leaf::Pause(signed(world.pause("*", "paused", None), &[by])))
    };
    pause(&mut world, BOT).unwrap_err();
    pause(&mut world, DARA).unwrap();
    assert!(world.history.paused(&ban.cluster, world.now).is_none());
    pause(&mut world, ANA).unwrap();
    pause(&mut world, AMY).unwrap();
    assert!(world.history.paused(&ban.cluster, world.now).is_some());
    assert!(world.history.pauses_of(&ban, world.now).is_empty(), "the accused does not count");
    let mut next = world.next_charter();
    next.operator.retain(|line| *line.key.name() != key_name(DARA));
    next.member[3].domain = "site-b".parse().ok();
    next.set_party_of_coordinator(4, &"site-b".parse().unwrap());
    world.append(&Leaf::Charter(signed(next, &OPERATORS))).unwrap();
    assert_eq!(world.history.pauses(world.now).count(), 2, "those of ana and amy");
}

#[test]
fn the_shell_script_counts_parties_under_the_newest_rules() {
    let mut charter = four();
    charter.set_version(Version::LATEST);
    let mut world = World::with(charter);
    let ban = ban(&mut world);
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("shell-{}", process::id()));
    fs::create_dir_all(&folder).unwrap();
    fs::write(folder.join("charter"), &world.leaves[0]).unwrap();
    for (by, code, words) in [
        ([AMY, "agent/neo-2", BOT], 0, "3 of 4 approved, needed 3"),
        ([AMY, "agent/neo-1", BEN], 3, "only 2 of 4 parties approved"),
    ] {
        let leaves =
            [world.leaves[0].clone(), Leaf::Decision(world.decision(&ban, &by)).to_bytes()];
        fs::write(folder.join("proof"), world.certificate_of(&leaves, 1, &[1, 2, 3])).unwrap();
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/verify-certificate.sh");
        let mut shell = process::Command::new("bash");
        let output =
            shell.args([script, "proof", "charter"]).current_dir(&folder).output().unwrap();
        let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(output.status.code() == Some(code) && said.contains(words), "{said}");
    }
    fs::remove_dir_all(folder).unwrap();
}

#[test]
fn the_frozen_log_and_certificates_with_parties_keep_their_verdicts() {
    let read = |name: &str| {
        std::fs::read(format!("{}/tests/frozen/parties/{name}", env!("CARGO_MANIFEST_DIR")))
            .unwrap()
    };
    let charter = Signed::<Charter>::parse(&read("charter.leaf")).unwrap().statement;
    let mut verifier = ExportVerifier::new(Root::Pinned(charter.id()));
    verifier.push(&read("log.export"), |_, _| {}).unwrap();
    let history = verifier.finish(at(100).to_cosign_time()).unwrap().history;
    assert_eq!((history.size().get(), history.charter().parties().len()), (7, 4));
    let trusted = Trusted::pin(charter);
    for (name, is_valid) in [
        ("three-parties", true),
        ("two-parties", false),
        ("with-owner", true),
        ("without-owner", false),
    ] {
        let verified = verify_certificate(&read(&format!("{name}.tlog-proof")), &trusted, at(100));
        assert_eq!(verified.is_ok(), is_valid, "{name}");
    }
}

#[test]
fn only_a_party_itself_adds_a_key_under_its_name() {
    let mut charter = four();
    charter.set_version(Version::LATEST);
    let changes: [fn(&mut Charter); 4] = [
        |next| drop(add_operator(next, "site-c", "operator/eve")),
        |next| next.agent[2].key = signer("agent/neo-9").vkey().clone(),
        |next| next.set_party_of_coordinator(1, &"site-c".parse().unwrap()),
        |next| next.rule.retain(|line| line.rule.as_str() != "rights-bot"),
    ];
    let owner = |change: usize| if change == 1 { charter.member[2].domain.clone() } else { None };
    for (at, change) in changes.into_iter().enumerate() {
        let mut next = charter.clone();
        change(&mut next);
        let party = owner(at).unwrap_or_else(|| "site-c".parse().unwrap());
        let keys = |is_own: bool| -> Vec<_> {
            let full = charter.operator.iter().filter(|it| charter.has_full_rights(it.key.name()));
            full.filter(|it| (it.domain.as_ref() == Some(&party)) == is_own)
                .map(|line| &line.key)
                .collect()
        };
        assert_eq!(
            Vec::from_iter(charter.unconsented_parties(&next, &keys(false))),
            std::slice::from_ref(&party)
        );
        assert!(charter.unconsented_parties(&next, &keys(true)).is_empty(), "change {at}");
    }

    let mut world = World::with(charter);
    let mut next = world.next_charter();
    add_operator(&mut next, "site-c", "operator/eve");
    let others = [ANA, BEN, DARA, BOT, "operator/eve"];
    let refused = world.refuse(&Leaf::Charter(signed(next.clone(), &others)));
    assert!(matches!(refused, LeafRefused::PartyNotAsked { .. }), "{refused}");
    world.append(&Leaf::Charter(signed(next, &[ANA, BEN, CHEN]))).unwrap();

    let mut next = world.next_charter();
    next.operator.retain(|line| *line.key.name() != key_name("operator/eve"));
    world
        .append(&Leaf::Charter(signed(next, &[ANA, BEN, DARA])))
        .expect("a removal needs no consent");
}

#[test]
fn one_partys_report_of_harm_takes_back_no_other_partys_work() {
    use Effect::{Effective, Harmful, Ineffective};
    for (version, effects, is_rolled_back) in [
        (Version::V4, [Harmful, Effective, Effective], true),
        (Version::V5, [Harmful, Effective, Effective], false),
        (Version::V5, [Effective, Harmful, Harmful], true),
        (Version::V5, [Ineffective, Ineffective, Harmful], true),
    ] {
        let mut charter = four();
        charter.set_version(version);
        let mut world = World::with(charter);
        let agents = ["agent/neo-1", "agent/neo-2", "agent/neo-3"];
        let proposal = Proposal {
            executor: agents.map(key_name).into(),
            param: vec![format!("rollback {}", Digest::of(b"back")).parse().unwrap()],
            ..world.proposal(Kind::Throttle)
        };
        let decision = world.decide_on(&proposal);
        for (agent, effect) in agents.into_iter().zip(effects) {
            world.report(&decision, agent, Answer::Applied, effect);
        }
        let slot = world.history.cluster(&proposal.cluster).unwrap().slot();
        let is_due = slot.map(quorate_attest::history::Slot::is_rollback_due);
        assert_eq!(is_due, is_rolled_back.then_some(true), "{version} {effects:?}");
    }
}

#[test]
fn a_permit_needs_so_many_operators_that_one_has_a_part_in_any_declaration() {
    let mut charter = charter();
    charter.set_version(Version::V5);
    add_operator(&mut charter, "site-d", DARA);
    let mut world = World::with(charter);
    let ban = ban(&mut world);
    let member = ban.target_member().unwrap();
    let nonce = Nonce::from_bytes([1; 16]);
    let permit = StartRequest::new(&world.history, &ban.cluster, &member, nonce).permit();
    let check = |by: &[&str]| permit_signers(&signed(permit.clone(), by), world.history.charter());
    assert_eq!(check(&[ANA, BEN]).unwrap_err().to_string(), "2 of 3 operators have signed it");
    check(&[ANA, BEN, DARA]).unwrap();
}
