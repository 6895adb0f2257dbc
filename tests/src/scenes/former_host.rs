//! A host is replaced or gets a new key, and its old disk returns (*one-writer*). Verifiers, gates,
//! waits and state machines are the product's.

use quorate_attest::agent_statement::Effect;
use quorate_attest::charter::{Charter, RETIRED_OFF, Version};
use quorate_attest::key::{NoteSigner, VerifierKey};
use quorate_attest::log_time::Span;
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signed;
use quorate_core::Body;
use quorate_member::host::clock::Clock;
use quorate_node::config::Config;
use quorate_node::gate::{Gate, Means, Refusal};
use quorate_node::log::trust::{Anchor, Trust};
use quorate_node::state::identity::HostIdentity;
use quorate_proto::boot_wait::Wait;
use quorate_world::{CLUSTER, World, agent_secret, note_signer};
use tempfile::TempDir;

use super::gates::write_state;
use super::replicas::Replicas;
use crate::seed::Seed;
use crate::sim::genesis::MEMBERS;

pub(super) fn play(mut chance: Seed) -> Vec<String> {
    let member = ["n2", "n3", "n4"][usize::try_from(chance.below(3)).expect("few")];
    let checks = [
        foreign_log(),
        old_disk(member),
        rotation(member),
        confirmation(member),
        asked_once(member),
        devices(member),
    ];
    checks.into_iter().flatten().chain(declarations(chance)).collect()
}

fn new_signer(of: &VerifierKey, tag: &str) -> NoteSigner {
    NoteSigner::new(of.name().clone(), agent_secret(tag))
}

fn key_of(member: &str) -> VerifierKey {
    note_signer("agent", member).vkey().clone()
}

fn give_key(charter: &mut Charter, new: &VerifierKey) {
    let line = charter.agent.iter_mut().find(|line| line.key.name() == new.name());
    line.expect("an agent").key = new.clone();
}

fn amend(world: &mut World, change: impl FnOnce(&mut Charter)) {
    let mut charter = world.next_charter();
    change(&mut charter);
    world.enact(charter, &["ana", "ben"].map(|id| note_signer("operator", id)));
}

fn replace(world: &mut World, member: &str) {
    amend(world, |charter| give_key(charter, new_signer(&key_of(member), "new host").vkey()));
}

/// A fence device is for one host: it outlasts a rotation, and no replacement.
fn devices(member: &str) -> Option<String> {
    let (cluster, old) = (CLUSTER.parse().expect("a cluster"), key_of(member));
    let [new, rotated] = ["new host", "rotated"].map(|tag| new_signer(&old, tag).vkey().clone());
    let counts = |world: &World, member: &str, key: Option<&VerifierKey>| {
        let member = member.parse().expect("a member");
        world.history.is_present_host(&cluster, &member, key.map(VerifierKey::id))
    };
    for version in [Version::V2, Version::LATEST] {
        let mut world = World::under(version);
        let mut is_kept = counts(&world, member, None) && counts(&world, member, Some(&old));
        amend(&mut world, |charter| {
            let line = charter.agent(old.name()).cloned().expect("an agent");
            give_key(charter, &new);
            charter.retire_agent(&line);
        });
        let mut is_stale = counts(&world, member, None) || counts(&world, member, Some(&old));
        is_kept &= counts(&world, "n1", None);
        amend(&mut world, |charter| {
            charter.rotate_agent(&rotated);
            let retired =
                charter.rule.iter_mut().filter(|it| it.rule.as_str().starts_with("retired-"));
            retired.for_each(|line| line.value = RETIRED_OFF.parse().expect("a word"));
        });
        is_stale |= counts(&world, member, None) || counts(&world, "n1", Some(&new));
        is_kept &= counts(&world, member, Some(&new)) && counts(&world, member, Some(&rotated));
        if is_stale {
            return Some(format!("one-writer: another host's device fences {member}"));
        }
        if !is_kept {
            return Some(format!("no-harm: a device of a present host is lost with {member}"));
        }
    }
    None
}

/// The files of a member's first host.
struct Host {
    config: Config,
    _folder: TempDir,
}

impl Host {
    fn of(member: &str) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let file = World::new().configure_agent(folder.path(), member);
        let config = Config::load(&file).expect("a configuration");
        Self { config, _folder: folder }
    }

    /// Starts its agent with a new journal, and lets it verify `world`. Returns whether it is listed.
    fn follow(&self, world: &World) -> bool {
        let Config { cluster, member, data_dir, .. } = &self.config;
        let identity =
            HostIdentity::new(data_dir, key_of(member.as_str()), &world.charter.statement);
        let standing = identity.standing(Some(&world.history));
        identity.record().expect("host.identity");
        write_state(&world.trust(), cluster.clone(), member.as_str(), data_dir);
        standing.is_current()
    }

    fn start(&self, world: &World) -> Result<(), Refusal> {
        self.follow(world);
        let now = world.now;
        let gate = Gate::of(&self.config, Clock::new(move || now)).expect("a gate");
        gate.decide(Means::Ordinary).map(drop)
    }
}

/// A log has the pinned origin and a later epoch, but another charter in the pinned one.
fn foreign_log() -> Option<String> {
    let (mut own, mut other) = (World::new(), World::new());
    replace(&mut own, "n1");
    let pin = Signed::new(own.history.charter().clone(), Vec::new());
    let agent = || Trust::new(Anchor::of(&pin)).pinning(&pin.statement);
    let mut restored = World::new();
    restored.restore(2);
    restored.show(&mut agent()).expect("the pinned charter's operators signed the restore");
    other.amend();
    other.amend();
    let follows = other.show(&mut agent()).is_ok();
    follows.then(|| "authority: an agent follows a log without its pinned charter".to_owned())
}

/// A primary is isolated, replaced and unisolated. Later the log is restored to before all that.
fn old_disk(member: &str) -> Option<String> {
    let (mut lost, mut restored, host) = (World::new(), World::new(), Host::of(member));
    let target = format!("member:{member}");
    lost.carry_out(Kind::IsolateMember, &target, "n1", &["gate closed"]);
    lost.carry_out(Kind::UnisolateMember, &target, "n1", &[]);
    host.start(&lost).expect("it is still the member's host");
    replace(&mut lost, member);
    restored.restore(2);
    let starts = [&lost, &restored].map(|log| host.start(log).is_ok());
    starts.contains(&true).then(|| format!("one-writer: {member} starts on its replaced host"))
}

/// The charter has a host's next key but one, and its agent still has the first. Then it is revoked.
fn rotation(member: &str) -> Option<String> {
    let (mut world, host, key) = (World::new(), Host::of(member), key_of(member));
    for tag in ["second", "third"] {
        amend(&mut world, |charter| charter.rotate_agent(new_signer(&key, tag).vkey()));
    }
    let cluster = CLUSTER.parse().expect("a cluster");
    if host.start(&world).is_err() || world.history.former_hosts(&cluster).next().is_some() {
        return Some(format!("no-harm: a rotation makes the host of {member} a former one"));
    }
    amend(&mut world, |charter| charter.agent.retain(|line| line.key.name() != key.name()));
    match host.start(&world) {
        Err(Refusal::NoFreshHead { cause, .. }) if matches!(*cause, Refusal::Unlisted { .. }) => {
            None
        }
        other => Some(format!("one-writer: a revoked host does not wait for a permit: {other:?}")),
    }
}

/// A replaced agent is asked for the confirmation of the host that now has its name.
fn confirmation(member: &str) -> Option<String> {
    let (mut world, host) = (World::new(), Host::of(member));
    replace(&mut world, member);
    amend(&mut world, |it| it.set_host(3, &host.config.cluster, &host.config.member));
    let wait = Wait::new(host.config.name.clone(), world.history.charter(), &host.config.data_dir);
    wait.set_listed(host.follow(&world));
    let confirms = !wait.report().confirmed.is_empty();
    confirms.then(|| format!("one-writer: the replaced agent of {member} confirms its successor"))
}

/// A former host needs an attestation until an action with one is effective, and none if its member
/// was isolated.
fn asked_once(member: &str) -> Option<String> {
    let (cluster, closed) = (CLUSTER.parse().expect("a cluster"), "gate closed");
    let is_asked = |world: &World| world.history.former_hosts(&cluster).next().is_some();
    let target = format!("member:{member}");
    let mut isolated = World::new();
    isolated.carry_out(Kind::IsolateMember, &target, "n1", &[closed]);
    replace(&mut isolated, member);
    assert!(!is_asked(&isolated), "an isolated member is stopped on its host");
    let mut world = World::new();
    replace(&mut world, member);
    let former = format!("former {member}/{} attest:off", key_of(member).id());
    for effect in [Effect::None, Effect::Effective] {
        if !is_asked(&world) {
            return Some(format!("one-writer: nobody asks about the former host of {member}"));
        }
        let proposal = world.proposal(Kind::Failover, &target, &["n1"], &[closed, &former]);
        world.decide(&proposal, None);
        world.finish("n1", effect);
    }
    assert!(!is_asked(&world), "one attestation is enough");
    None
}

/// The hosts of the survivor and of a member with a signed stop are replaced.
fn declarations(chance: Seed) -> Vec<String> {
    let mut replicas = Replicas::found(chance, |_| {});
    replicas.power_off("n2");
    replicas.live(Span::from_secs(5));
    let stop = format!("stop:{}", replicas.sign_stop("n2"));
    let [survivor, stopped] = ["n1", "n2"].map(|member| replace_in(&mut replicas, member));
    let mut broken = Vec::new();
    let mut refuse = |replicas: &mut Replicas, former: &[&str], what: &str| {
        if opens(replicas, &stop, former) {
            broken.push(format!("one-writer: a declaration opens {what}"));
        }
    };
    refuse(&mut replicas, &[&survivor, &stopped], "on the stop of a replaced key");
    replicas.pass(Span::from_secs(1));
    replicas.sign_stop("n2");
    refuse(&mut replicas, &[&survivor], "without the former host of a stopped member");
    refuse(&mut replicas, &[&stopped], "without the former host of its survivor");
    assert!(opens(&mut replicas, &stop, &[&survivor, &stopped]) || !broken.is_empty());
    broken
}

/// Replaces the host of `member`, and returns the parameter that attests the former one.
fn replace_in(replicas: &mut Replicas, member: &str) -> String {
    let genesis = &mut replicas.genesis;
    let old = genesis.signers[member].vkey().clone();
    let new = new_signer(&old, member);
    genesis.charter = genesis.amendment(|next| give_key(next, new.vkey()));
    genesis.signers.insert(member.to_owned(), new);
    replicas.apply(Body::Amend(replicas.genesis.charter.clone())).expect("an amendment");
    format!("former {member}/{} attest:off", old.id())
}

/// Returns whether a declaration with the survivor n1 opens. `how` says how n2 was stopped.
fn opens(replicas: &mut Replicas, how: &str, former: &[&str]) -> bool {
    let mut params = vec!["survivor n1".to_owned(), format!("fenced n2 {how}")];
    params.extend(MEMBERS[2..].iter().map(|member| format!("fenced {member} attest:off")));
    params.extend(MEMBERS[1..].iter().map(|member| format!("identity {member} -")));
    params.extend(former.iter().map(|param| (*param).to_owned()));
    let proposal = replicas.declaration("n1", &params, Span::from_secs(150));
    replicas.apply(Body::Open(proposal)).is_ok()
}
