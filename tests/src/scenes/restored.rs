//! The log is restored from a backup that lacks a failover, a key rotation or an incarnation
//! (*no-forgetting*). Verifiers, gates and settlements are the product's.

use std::sync::Arc;

use quorate_attest::charter::Charter;
use quorate_attest::id::KeyName;
use quorate_attest::key::NoteSigner;
use quorate_attest::remediation::Kind;
use quorate_member::host::clock::Clock;
use quorate_node::config::Config;
use quorate_node::gate::grounds::{PeerAgents, StatementReply, StatementRequest, Uptime};
use quorate_node::gate::{Gate, Means};
use quorate_node::log::trust::{Accounts, Anchor, Testimony, Trust};
use quorate_world::{World, agent_secret, note_signer};

use super::gates::write_state;
use crate::seed::Seed;

pub(super) const CLOSED: &[&str] = &["gate closed"];

pub(super) fn play(mut chance: Seed) -> Vec<String> {
    let primary = ["n2", "n3", "n4"][usize::try_from(chance.below(3)).expect("few")];
    let mut broken = lost_failover(primary, false);
    broken.extend(lost_failover(primary, true));
    broken.extend(overtaken_settlement(primary));
    broken.extend(revoked_operators());
    broken.extend(lost_incarnation());
    broken
}

/// The primary was off during its failover, so only the executor's agent knows of it.
fn lost_failover(primary: &str, has_new_journal: bool) -> Vec<String> {
    let (mut lost, mut restored) = (World::new(), World::new());
    lost.carry_out(Kind::Failover, &format!("member:{primary}"), "n1", CLOSED);
    restored.restore(2);
    let mut executor = lost.trust();
    if has_new_journal {
        let former = executor.pinned().expect("a head");
        executor = Trust::new(Anchor::of(&lost.charter)).remembering(&former);
    }
    restored.show(&mut executor).expect("its operators signed the incarnation");
    let mut broken = Vec::new();
    if starts(&restored, primary, Testimony::of(&executor.view())) {
        broken.push(format!("no-forgetting: {primary} starts, although n1 has seen it replaced"));
    }
    let draft = restored.draft(&[("n1", &executor)], Accounts::default());
    restored.settle(&draft.settlement);
    if starts(&restored, primary, None) {
        broken.push(format!("no-forgetting: {primary} starts after the settlement"));
    }
    broken
}

/// A settlement is to lift an isolation, but the member is replaced before it is submitted.
fn overtaken_settlement(primary: &str) -> Option<String> {
    let (mut worlds, target) = ([World::new(), World::new()], format!("member:{primary}"));
    for world in &mut worlds {
        world.carry_out(Kind::IsolateMember, &target, "n1", CLOSED);
    }
    let [mut lost, mut restored] = worlds;
    lost.carry_out(Kind::UnisolateMember, &target, primary, &[]);
    restored.restore(2);
    let draft = restored.draft(&[("n1", &lost.trust())], Accounts::default());
    restored.carry_out(Kind::Failover, &target, "n1", CLOSED);
    restored.settle(&draft.settlement);
    starts(&restored, primary, None)
        .then(|| format!("no-forgetting: a settlement lifts the later isolation of {primary}"))
}

/// The keys of two operators are replaced after the backup, and then sign its restore.
fn revoked_operators() -> Option<String> {
    let (mut lost, mut restored) = (World::new(), World::new());
    let mut charter = lost.next_charter();
    let mut signers = Vec::from(["ana", "ben", "chen"].map(|id| note_signer("operator", id)));
    for (line, id) in charter.operator.iter_mut().zip(["new-ana", "new-ben"]) {
        let signer = NoteSigner::new(line.key.name().clone(), agent_secret(id));
        line.key = signer.vkey().clone();
        signers.push(signer);
    }
    lost.enact(charter, &signers[1..4]);
    restored.restore(2);
    let follows = restored.show(&mut lost.trust()).is_ok();
    follows.then(|| "authority: an agent follows an incarnation by revoked keys".to_owned())
}

/// The backup is from before a recovery that the operators know of.
fn lost_incarnation() -> Option<String> {
    let (mut lost, mut restored) = (World::new(), World::new());
    lost.restore(2);
    let before = lost.carry_out(Kind::IsolateMember, "member:n2", "n1", CLOSED);
    let number = restored.origin().incarnation_above([before.incarnation]).expect("a number");
    restored.restore(number.get());
    let after = restored.carry_out(Kind::IsolateMember, "member:n3", "n1", CLOSED);
    (after <= before).then(|| format!("token-monotone: {after} follows {before}"))
}

/// The agent of n1, which is the only one that may answer.
#[derive(Debug)]
struct Peer(Option<Testimony>);

impl PeerAgents for Peer {
    fn ask(
        &self,
        _: &Charter,
        agents: &[KeyName],
        _: &StatementRequest,
    ) -> Vec<Result<StatementReply, String>> {
        agents.iter().map(|_| Err("down".to_owned())).collect()
    }

    fn recall(
        &self,
        _: &quorate_attest::charter::Charter,
        agents: &[KeyName],
    ) -> Vec<Option<Testimony>> {
        agents.iter().map(|it| self.0.clone().filter(|_| it.as_str().ends_with("/n1"))).collect()
    }
}

/// Returns whether the gate of `member` opens, if its agent knows `world` and nothing else.
fn starts(world: &World, member: &str, n1: Option<Testimony>) -> bool {
    let folder = tempfile::tempdir().expect("a folder");
    let file = world.configure_agent(folder.path(), member);
    let config = Config::load(&file).expect("a configuration");
    write_state(&world.trust(), config.cluster.clone(), member, &config.data_dir);
    let now = world.now;
    let gate = Gate::of(&config, Clock::new(move || now)).expect("a gate");
    gate.with_peers(Arc::new(Peer(n1)), Uptime::system()).decide(Means::Ordinary).is_ok()
}
