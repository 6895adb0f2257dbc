//! Every step of a shipped playbook can be opened: a proposal as the incident would give it says what
//! the step asks for, and neither the log's own judge nor the adapter of its system wants more.

use std::collections::BTreeSet;
use std::path::Path;

use crate::common::outcomes::effective;
use crate::common::world::{World, note_signer};
use quorate_attest::declaration::Declaration;
use quorate_attest::remediation::Kind;
use quorate_node::adapters::carrier_of;
use quorate_node::playbook::Playbook;

fn shipped() -> Vec<Playbook> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/playbooks");
    let files = std::fs::read_dir(folder).expect("deploy/playbooks");
    let text = |path| std::fs::read_to_string(path).expect("text");
    files
        .map(|entry| Playbook::parse(&text(entry.expect("an entry").path())).expect("it reads"))
        .collect()
}

/// Playbook, step, target, and what a person knows of the incident.
type StepCase = (&'static str, &'static str, &'static str, &'static [&'static str]);

/// One survivor, and nobody left to be fenced.
const ONE_SURVIVES: &[&str] = &[
    "survivor n1",
    "dead n2 attest:burnt",
    "dead n3 attest:burnt",
    "dead n4 attest:burnt",
    "identity n2 -",
    "identity n3 -",
    "identity n4 -",
];
const BACKUP: &[&str] = &["backup b7", "backup-digest sha256:00", "height 7"];
const NODE: &[&str] = &["address 10.0.0.9:50051", "node-id 109"];

/// What the adapters of relays take, and nothing else.
const PUBKEY: &str = "pubkey:79be667ef9dcbbac55a06295ce870b07029bfcdb2dce28d959f2815b16f81798";

#[rustfmt::skip]
const OPENED: &[StepCase] = &[
    ("e1", "declare", "cluster:demo", ONE_SURVIVES),
    ("s1", "isolate", "member:n1", &[]),
    ("s1", "advance", "member:n1", &["epoch 8"]),
    ("s1", "redistribute", "member:n1", &[]),
    ("s1", "take-back", "member:n1", &[]),
    ("s7", "replay", "archive:eqm", &["archive eqm", "archive-digest sha256:00", "expected 00ff"]),
    ("s7", "promote", "archive:eqm", &["state-hash 00ff"]),
    ("s11", "replay", "member:n1", &["archive /log", "archive-digest sha256:00", "expected 00ff"]),
    ("s11", "promote", "member:n1", &["state-hash 00ff"]),
    ("s13", "remove", "member:n2", &["node-id 102"]),
    ("s13", "add", "member:n9", NODE),
    ("s14", "declare", "cluster:demo", ONE_SURVIVES),
    ("s14", "restore", "cluster:demo", BACKUP),
    ("s15", "readmit", "member:n2", &["member n2", "host h2", "directory /var/lib/ledger"]),
    ("s17", "restore", "cluster:demo", &["survivor n1", "dead n2 attest:lost", "dead n3 attest:lost", "dead n4 attest:lost", "identity n2 -", "identity n3 -", "identity n4 -", "backup sha256:00"]),
    ("s18", "rejoin", "member:n2", &["member n2", "host h2", "directory /var/lib/etcd"]),
    ("s19", "recover", "member:n2", &["organization 1", "vault 7"]),
    ("s19", "remove", "member:n2", &["node-id 102"]),
    ("s19", "wipe", "member:n2", &["host h2", "directory /var/lib/ledger", "listing-digest sha256:00"]),
    ("s19", "add", "member:n9", NODE),
    ("s20", "wipe", "member:n2", &[]),
    ("s20", "rejoin", "member:n2", &["member n2", "host h2", "directory /var/lib/etcd"]),
    ("s21", "fence", "region:eu", &["fence dns"]),
    ("s21", "activate", "region:eu", &["region us", "accepted-gap 12"]),
    ("s22", "restart", "member:n1", &[]),
    ("s34", "restart", "member:n1", &[]),
    ("s25", "restart", "member:n1", &[]),
    ("s26", "repair", "cluster:demo", &["rules-digest sha256:00"]),
    ("s27", "restart", "dependency:postgresql", &[]),
    ("s28", "restart", "dependency:redis", &[]),
    ("s29", "ban", PUBKEY, &[]),
    ("s29-flood", "ban", PUBKEY, &[]),
    ("s30", "restart", "member:n1", &[]),
    ("s30", "enlarge-queue", "member:n1", &["value 2000000"]),
    ("s31", "throttle", "member:n1", &[]),
    ("s31", "resume", "member:n1", &[]),
    ("s32", "restart", "member:n1", &[]),
    ("s32", "limit", "member:n1", &["value 2000000"]),
    ("s33", "raise", "dependency:postgresql", &["value 50"]),
    ("s33", "restart", "dependency:postgresql", &[]),
    ("s38", "clean", "member:n1", &[]),
    ("s39", "limit", "member:n1", &["value 2000000"]),
    ("s42", "quiesce", "member:n1", &["for-ms 60000"]),
    ("s42", "resume", "member:n1", &[]),
    ("s5", "halt", "cluster:demo", &[]),
    ("s5", "resume", "cluster:demo", &[]),
    ("s9", "halt", "cluster:demo", &[]),
    ("s9", "resume", "cluster:demo", &[]),
    ("s35", "restart", "member:n1", &[]),
    ("s36", "repair", "member:n1", &[]),
    ("s36", "restore", "member:n1", BACKUP),
    ("s36", "resync", "member:n1", &["host h1", "directory /var/neo/data"]),
    ("s36-any", "repair", "member:n1", &[]),
    ("s36-any", "restore", "member:n1", &["backup sha256:00"]),
    ("s36-any", "resync", "member:n1", &[]),
    ("s44", "roll-back", "member:n1", &["height 7", "backup sha256:00"]),
    ("s37", "reset", "member:n1", &[]),
    ("s37", "repair", "member:n1", &["rules-digest sha256:00"]),
    ("s40", "isolate", "key:quorate.example/validator-3", &["member n3"]),
    ("s40", "revoke", "key:quorate.example/validator-3", &["old-key 02aa", "new-key 02bb"]),
    ("s2", "isolate", "member:n1", &[]),
    ("s21-activate", "activate", "region:us", &["lost n1,n2"]),
    ("s40-revoke", "isolate", "member:n1", &[]),
    ("s40-revoke", "revoke", "member:n1", &["old-key 02aa", "new-key 02bb"]),
    ("s43-switchover", "fence", "member:n1", &[]),
    ("s43-switchover", "failover", "member:n1", &["to n2"]),
    ("s43-unattended", "failover", "member:n1", &[]),
    ("s41", "force", "member:n1", &["height 7"]),
    ("view-change", "restart-consensus", "member:n1", &["height 7"]),
    ("s43", "fence", "member:n1", &["ttl-ms 3600000"]),
    ("s43", "failover", "member:n1", &["from n1", "to n2"]),
];

#[test]
fn every_shipped_step_is_opened_by_a_proposal_of_its_incident() {
    let mut opened = BTreeSet::new();
    let shipped = shipped();
    for (id, name, target, incident) in OPENED {
        let playbook = shipped.iter().find(|one| one.id.as_str() == *id).expect("it ships");
        let at = playbook.step(name).unwrap_or_else(|why| panic!("{id}: {why}"));
        let step = &playbook.steps[at];
        assert!(target.starts_with(&format!("{}:", playbook.target)), "{id} {name}: {target}");
        let fixed = step.params.iter().map(ToString::to_string);
        let params: Vec<String> =
            fixed.chain(incident.iter().map(|param| (*param).to_owned())).collect();
        let params: Vec<&str> = params.iter().map(String::as_str).collect();
        decided(step.kind, target, &params, |said| {
            playbook.check_step(at, step.kind, said).unwrap_or_else(|why| panic!("{id}: {why}"));
            let carrier = carrier_of(playbook.system.as_str(), step.kind);
            let required = carrier.iter().flat_map(|one| one.parameters.of(step.kind, said));
            for one in required.filter(|one| one.required) {
                let is_said = said.iter().any(|param| param.key.as_str() == one.name);
                assert!(is_said, "{id} {name} lacks {}", one.name);
            }
        });
        opened.insert((playbook.id.to_string(), step.name.to_string()));
    }
    for playbook in &shipped {
        for step in &playbook.steps {
            let known = (playbook.id.to_string(), step.name.to_string());
            assert!(opened.contains(&known), "how {known:?} is opened is not in the table");
        }
    }
}

/// The log's own judge takes the decision, after the file has taken the parameters.
fn decided(
    kind: Kind,
    target: &str,
    params: &[&str],
    check: impl Fn(&[quorate_attest::proposal::Param]),
) {
    let mut world = World::new();
    if kind == Kind::Readmit {
        tombstoned(&mut world);
    }
    let executors = if kind == Kind::Readmit { &["n2"] } else { &["n1"] };
    let proposal = world.proposal(kind, target, executors, params);
    check(&proposal.param);
    assert!(!proposal.lacks_ttl(), "{kind}");
    if Declaration::declares(&proposal) {
        world.declare_as(executors, params);
    } else {
        world.decide(&proposal, None);
    }
}

/// A log in which everybody but n1 was declared dead, and that is over.
fn tombstoned(world: &mut World) {
    let index = world.declare_dead("n1");
    crate::common::test_gate::wait_out(world, index);
    let report = effective(world, index, "n1");
    world.outcome(&note_signer("agent", "n1").signed(report));
}
