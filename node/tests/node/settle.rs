//! An agent's memory after a restore, and the settlement that ends its differences (*no-forgetting*).

use quorate_attest::agent_statement::Effect;
use quorate_attest::charter::Version;
use quorate_attest::history::LeafRefused;
use quorate_attest::id::Digest;
use quorate_attest::key::NoteSigner;
use quorate_attest::leaf::Leaf;
use quorate_attest::log_time::Span;
use quorate_attest::number::Incarnation;
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signatures;
use quorate_node::gate::{GateState, Refusal};
use quorate_node::journal::Pinned;
use quorate_node::log::trust::{Accounts, Anchor, Testimony, Trust};

use crate::common::test_gate::{GateMode, TestGate};
use crate::common::world::{CLUSTER, World, agent_secret, note_signer};

const CLOSED: &[&str] = &["gate closed"];

/// Returns two equal logs: one that goes on and is lost, and its backup.
fn branches(past: impl Fn(&mut World)) -> (World, World) {
    branches_under(Version::LATEST, past)
}

fn branches_under(version: Version, past: impl Fn(&mut World)) -> (World, World) {
    let build = || {
        let mut world = World::under(version);
        past(&mut world);
        world
    };
    (build(), build())
}

fn declare(world: &mut World, survivor: &str) {
    world.declare(survivor, survivor, &[("n2", Digest::of(b"the old disk"))]);
    world.finish(survivor, Effect::Effective);
}

fn readmit(world: &mut World, directory: &str) {
    let directory = format!("directory {directory}");
    world.carry_out(Kind::Readmit, "member:n2", "n2", &["member n2", "host h2", &directory]);
}

/// Returns the agent of `lost` after it has followed `restored` and was restarted.
fn ahead(lost: &World, restored: &World) -> Trust {
    let mut trust = lost.trust();
    restored.show(&mut trust).expect("it follows");
    Trust::resume(Anchor::of(&lost.charter), &trust.pinned().expect("a head")).expect("it resumes")
}

fn open(trust: &Trust) -> Vec<String> {
    trust.view().differences().iter().map(|it| it.subject.to_string()).collect()
}

/// Settles with `agents`, and returns the differences that each has left.
fn settle(world: &mut World, agents: &mut [&mut Trust], accounts: Accounts) -> Vec<String> {
    let named: Vec<_> = agents.iter().map(|trust| ("an agent", &**trust)).collect();
    let draft = world.draft(&named, accounts);
    world.settle(&draft.settlement);
    let left = |trust: &mut &mut Trust| {
        world.show(trust).expect("it follows");
        open(trust)
    };
    agents.iter_mut().flat_map(left).collect()
}

#[test]
fn a_settlement_restores_a_readmission_with_a_long_path_under_each_version() {
    for version in [Version::V2, Version::LATEST] {
        let (mut lost, mut restored) = branches_under(version, |world| declare(world, "n1"));
        readmit(&mut lost, &format!("/{}", "a,b;c%".repeat(33)));
        restored.restore(2);
        let mut agent = ahead(&lost, &restored);
        let absence = (version > Version::V2).then_some("absence:demo/n2");
        assert_eq!(open(&agent), Vec::from_iter(["life:demo/n2"].into_iter().chain(absence)));
        assert_eq!(settle(&mut restored, &mut [&mut agent], Accounts::default()), [""; 0]);
        let cluster = CLUSTER.parse().unwrap();
        let standing = |world: &World| world.history.cluster(&cluster).unwrap().standing.clone();
        assert_eq!(standing(&restored), standing(&lost));
    }
}

#[test]
fn a_settlement_restores_tombstones_disks_and_the_survivor_and_applies_once() {
    let (mut lost, mut restored) = branches(|_| ());
    declare(&mut lost, "n1");
    restored.restore(2);
    let mut agent = ahead(&lost, &restored);
    assert_eq!(open(&agent).len(), 6);
    assert_eq!(settle(&mut restored, &mut [&mut agent], Accounts::default()), [""; 0]);
    let cluster = CLUSTER.parse().unwrap();
    assert_eq!(restored.history.registers(&cluster), lost.history.registers(&cluster));
    readmit(&mut restored, "/new");
    restored.amend();
    assert_eq!(restored.history.tombstoned(&cluster).len(), 2);
    restored.show(&mut agent).unwrap();
    assert_eq!(open(&agent), [""; 0]);
}

#[test]
fn only_an_agent_that_has_verified_a_later_change_reopens_a_settlement() {
    let (mut lost, mut restored) = branches(|_| ());
    let mut behind = lost.trust();
    lost.carry_out(Kind::IsolateMember, "member:n3", "n1", CLOSED);
    let mut first = lost.trust();
    lost.carry_out(Kind::UnisolateMember, "member:n3", "n3", &[]);
    restored.restore(2);
    assert_eq!(settle(&mut restored, &mut [&mut first], Accounts::default()), [""; 0]);
    restored.show(&mut behind).unwrap();
    assert_eq!(open(&behind), [""; 0]);
    let mut late = ahead(&lost, &restored);
    assert_eq!(open(&late), ["gate:demo/n3"]);
    assert_eq!(settle(&mut restored, &mut [&mut first, &mut late], Accounts::default()), [""; 0]);
    let gate = "gate:demo/n3".parse().unwrap();
    assert_eq!(restored.history.charter().settlement().unwrap().entries[&gate].value, None);
}

#[test]
fn a_new_isolation_outweighs_a_lost_one_but_not_a_lost_promotion() {
    let (mut lost, mut restored) = branches(|_| ());
    lost.carry_out(Kind::Failover, "member:n3", "n1", CLOSED);
    restored.restore(2);
    restored.carry_out(Kind::Restart, "member:n4", "n4", &[]);
    restored.carry_out(Kind::IsolateMember, "member:n3", "n1", CLOSED);
    assert_eq!(open(&ahead(&lost, &restored)), ["promotion:demo/n3"]);
}

#[test]
fn a_failed_readmission_does_not_outweigh_a_lost_one() {
    let (mut lost, mut restored) = branches(|world| declare(world, "n1"));
    readmit(&mut lost, "/new");
    restored.restore(2);
    let params = ["member n2", "host h2", "directory /other"];
    let proposal = restored.proposal(Kind::Readmit, "member:n2", &["n2"], &params);
    restored.decide(&proposal, None);
    restored.finish("n2", Effect::Ineffective);
    assert_eq!(open(&ahead(&lost, &restored)), ["life:demo/n2", "absence:demo/n2"]);
}

#[test]
fn a_settlement_does_not_tombstone_a_survivor_named_after_the_restore() {
    let (mut lost, mut restored) = branches(|_| ());
    declare(&mut lost, "n1");
    restored.restore(2);
    declare(&mut restored, "n2");
    let mut agent = ahead(&lost, &restored);
    assert_eq!(settle(&mut restored, &mut [&mut agent], Accounts::default()), [""; 0]);
    let cluster = restored.history.cluster(&CLUSTER.parse().unwrap()).unwrap();
    assert!(!cluster.is_dead(&"n2".parse().unwrap(), Some(&Digest::of(b"the old disk"))));
}

#[test]
fn bans_and_unbans_are_settled_until_they_expire() {
    let ban = |world: &mut World, peer| {
        world.carry_out(Kind::BanPeer, peer, "n1", &["ttl-ms 100000"]);
    };
    let (mut lost, mut restored) = branches(|world| ban(world, "peer:x"));
    lost.carry_out(Kind::UnbanPeer, "peer:x", "n1", &[]);
    ban(&mut lost, "peer:y");
    restored.restore(2);
    let mut agent = ahead(&lost, &restored);
    assert_eq!(open(&agent), ["ban:demo/peer:x", "ban:demo/peer:y"]);
    restored.advance(Span::from_secs(200));
    assert_eq!(open(&ahead(&lost, &restored)), [""; 0]);
    restored.now = lost.now;
    settle(&mut restored, &mut [&mut agent], Accounts::default());
    // An agent without memory has the two decisions now.
    let (_, backup) = branches(|world| ban(world, "peer:x"));
    let values = |agent: &Trust| {
        let findings = backup.draft(&[("n1", agent)], ended()).findings;
        findings.into_iter().map(|it| it.difference.remembered).collect::<Vec<_>>()
    };
    assert_eq!(values(&restored.trust()).len(), 2);
    assert_eq!(values(&restored.trust()), values(&lost.trust()));
}

#[test]
fn an_expired_ban_still_outweighs_a_longer_one_that_was_lost() {
    let (mut lost, mut restored) = branches(|_| ());
    lost.carry_out(Kind::BanPeer, "peer:x", "n1", &["ttl-ms 3000000"]);
    restored.restore(2);
    restored.carry_out(Kind::BanPeer, "peer:x", "n1", &["ttl-ms 100000"]);
    restored.advance(Span::from_secs(1_000));
    restored.carry_out(Kind::Restart, "member:n4", "n4", &[]);
    assert_eq!(open(&ahead(&lost, &restored)), [""; 0]);
}

#[test]
fn an_agent_pinned_to_a_newer_charter_follows_the_restored_log_and_keeps_its_registers() {
    let (mut lost, mut restored) = branches(|_| ());
    lost.carry_out(Kind::IsolateMember, "member:n3", "n1", CLOSED);
    restored.restore(2);
    let Ok(Leaf::Charter(pin)) = Leaf::parse(restored.leaves.last().unwrap()) else { panic!() };
    let mut agent = Trust::restart(Anchor::of(&pin), &lost.trust().pinned().unwrap()).unwrap();
    restored.show(&mut agent).unwrap();
    assert_eq!(open(&agent), ["gate:demo/n3"]);
}

fn ended() -> Accounts {
    Accounts { has_ended: true, ..Accounts::default() }
}

#[test]
fn a_replaced_key_is_settled_from_an_agent_or_from_a_pinned_charter() {
    let (mut lost, backup) = branches(|_| ());
    let mut charter = lost.next_charter();
    let name = charter.operator[2].key.name().clone();
    charter.operator[2].key = NoteSigner::new(name, agent_secret("new")).vkey().clone();
    charter.agent.pop();
    lost.enact(charter.clone(), &["ana", "ben"].map(|id| note_signer("operator", id)));
    let mut pinned = ended();
    pinned.pinned = Some(charter.clone());
    for draft in [backup.draft(&[("n1", &lost.trust())], ended()), backup.draft(&[], pinned)] {
        let settled = backup.next_charter().settle(&draft.settlement).unwrap();
        assert_eq!((&settled.operator, &settled.agent), (&charter.operator, &charter.agent));
    }
}

#[test]
fn a_false_account_is_listed_beside_the_true_one_and_can_be_overruled() {
    let (mut lost, mut restored) = branches(|_| ());
    lost.carry_out(Kind::IsolateMember, "member:n3", "n1", CLOSED);
    restored.restore(2);
    let mut honest = ahead(&lost, &restored);
    let mut lie = serde_json::to_value(Testimony::of(&lost.trust().view())).unwrap();
    lie["verified"] = "0.0\ngate:demo/n3 1.999\n".into();
    let mut accounts = Accounts::default();
    accounts.heard.push(("n4".to_owned(), serde_json::from_value(lie).unwrap()));
    let finding = restored.draft(&[("n1", &honest)], accounts).findings.remove(0);
    assert_eq!((finding.by[0].as_str(), finding.outweighed[0].0.as_str()), ("n4", "n1"));

    let mut keeping = Accounts::default();
    keeping.keep.insert("gate:demo/n3".parse().unwrap());
    assert_eq!(settle(&mut restored, &mut [&mut honest], keeping), [""; 0]);
    let entries = restored.history.charter().settlement().unwrap().entries;
    assert!(entries.values().all(|entry| entry.value.is_none()), "{entries:?}");
}

#[test]
fn an_incarnation_skips_numbers_only_into_rules_version_3() {
    let (world, _) = branches_under(Version::V2, |_| ());
    let append = |leaves: [Leaf; 2]| {
        let mut history = world.history.clone();
        leaves.iter().try_for_each(|leaf| history.append(leaf, Signatures::Verify).map(drop))
    };
    let (number, mut charter) = (Incarnation::new(5).unwrap(), world.next_charter());
    let refused = append(world.incarnation(number, charter.clone()));
    assert!(matches!(refused, Err(LeafRefused::IncarnationOrigin { .. })), "{refused:?}");
    charter.set_version(Version::V3);
    append(world.incarnation(number, charter)).unwrap();
}

#[test]
fn a_new_journal_in_the_same_log_keeps_the_released_layout_once_it_has_caught_up() {
    let (world, _) = branches_under(Version::V2, |world| declare(world, "n1"));
    let former = world.trust().pinned().unwrap();
    let mut agent = Trust::new(Anchor::of(&world.charter)).remembering(&former);
    world.show(&mut agent).unwrap();
    assert_eq!(agent.pinned(), Some(former));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_gate_names_the_settlement_for_a_lost_isolation_and_for_a_lost_readmission() {
    let (mut lost, mut restored) = branches(|world| declare(world, "n1"));
    readmit(&mut lost, "/new");
    lost.carry_out(Kind::IsolateMember, "member:n1", "n2", CLOSED);
    restored.restore(2);
    for member in ["n1", "n2"] {
        let gate = TestGate::open(&restored, member, "").await;
        gate.view.send_replace(ahead(&lost, &restored).view());
        let mut state = GateState::read_any(&GateState::path(&gate.data())).unwrap();
        state.pinned = ahead(&lost, &restored).pinned().unwrap();
        state.write(&GateState::path(&gate.data())).unwrap();
        let refused: Refusal = gate.decide(GateMode::Ordinary).await.unwrap_err();
        assert!(matches!(refused, Refusal::Unsettled { .. }), "{member}: {refused}");
    }
}

#[test]
fn the_frozen_memory_opens_and_is_written_unchanged() {
    let pinned: Pinned = borsh::from_slice(include_bytes!("../fixtures/memory-v1")).unwrap();
    let agent = Trust::resume(Anchor::of(&World::new().charter), &pinned).unwrap();
    assert_eq!(open(&agent), ["life:demo/n2", "gate:demo/n1"]);
    assert_eq!(agent.pinned(), Some(pinned));
}

#[test]
fn a_settlement_restores_the_disk_identity_of_a_tombstone() {
    let (mut lost, mut restored) = branches(|_| ());
    declare(&mut lost, "n1");
    restored.restore(2);
    let mut agent = ahead(&lost, &restored);
    assert!(open(&agent).contains(&"absence:demo/n2".to_owned()));
    assert_eq!(settle(&mut restored, &mut [&mut agent], Accounts::default()), [""; 0]);
    let absence = "absence:demo/n2".parse().unwrap();
    let registers = restored.history.registers(&CLUSTER.parse().unwrap());
    assert_eq!(registers[&absence], format!("disk {}", Digest::of(b"the old disk")));
}
