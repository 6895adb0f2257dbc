//! A recovery plan meets a newcomer as its survivor, a recent decision, and an action whose executor is
//! lost (*progress*). What the operators sign with it must be enough for the new state machine.

use std::io::Write as _;
use std::time::{SystemTime, UNIX_EPOCH};

use quorate_attest::agent_statement::Observe;
use quorate_attest::charter::Charter;
use quorate_attest::export::{HEADER, export_leaf};
use quorate_attest::id::Nonce;
use quorate_attest::leaf::{CanonicalLeaf, Leaf};
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::number::{LeafIndex, Sequence};
use quorate_attest::remediation::Kind;
use quorate_attest::signed::{Signatures, Signed};
use quorate_attest::text::Statement;
use quorate_attest::vote::{Vote, VoteChoice};
use quorate_core::{Body, Command, Ledger, Machine};
use quorate_ops::incarnation::{self, Collection, Declare, IncarnationPlan};
use quorate_world::{CLUSTER, World, note_signer};

use crate::seed::Seed;

const OPERATORS: [&str; 3] = ["ana", "ben", "chen"];

pub(super) fn play(mut chance: Seed) -> Vec<String> {
    let lost = ["n1", "n2", "n3", "n4"][usize::try_from(chance.below(4)).expect("few")];
    let mut world = World::new();
    // A plan reads the system's clock.
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("a clock").as_millis();
    world.now = LogTime::new(u64::try_from(now).expect("this age")).expect("a time");
    add_newcomer(&mut world);
    let restart = world.proposal(Kind::Restart, &format!("member:{lost}"), &[lost], &[]);
    world.decide(&restart, None);
    let waits = waits(&world, &plan(&world, lost));
    waits.iter().map(|wait| format!("progress: the signed declaration waits for {wait}")).collect()
}

/// Adds n5 to an etcd cluster that allows one action a day.
fn add_newcomer(world: &mut World) {
    let agent =
        format!("agent {CLUSTER} n5 observer {}\nclass ", note_signer("agent", "n5").vkey());
    let text = (world.next_charter().text())
        .replacen(" process closed", " etcd closed", 1)
        .replacen("\nagent ", &format!("\nmember {CLUSTER} n5 -\nagent "), 1)
        .replacen("class ", &agent, 1)
        .replacen("rule * grace", "rule * gap 86400000\nrule * grace", 1);
    let charter = Charter::parse(&text).expect("a charter");
    world.enact(charter, &OPERATORS.map(|id| note_signer("operator", id)));
}

/// Plans with a collection in which the agent of `older` reports the newcomer.
fn plan(world: &World, older: &str) -> IncarnationPlan {
    let (cluster, signer) = (CLUSTER.parse().expect("a cluster"), note_signer("agent", older));
    let fact = format!("roster {}", world.history.roster_index(&cluster));
    let report = signer.signed(Observe {
        origin: world.origin(),
        epoch: world.history.epoch(),
        cluster,
        agent: signer.vkey().name().clone(),
        sequence: Sequence::new(1).expect("a sequence"),
        observed: world.now,
        fact: vec![fact.parse().expect("a fact")],
    });
    let mut collection = Collection {
        coordinator: 1,
        key: world.coordinators[0].vkey().to_string(),
        ..Collection::default()
    };
    collection.suspension = Nonce::from_bytes([1; 16]).to_string();
    collection.roster_reports = vec![String::from_utf8(report.to_bytes()).expect("a note")];
    let mut file = tempfile::NamedTempFile::new().expect("a file");
    let summary = serde_json::to_string(&collection).expect("JSON");
    writeln!(file, "quorate-collection/v2\n{summary}\n{HEADER}").expect("a file");
    for (index, leaf) in (0..).zip(&world.leaves) {
        let line = export_leaf(LeafIndex::new(index).expect("a short log"), leaf);
        file.write_all(line.as_bytes()).expect("a file");
    }
    file.write_all(&world.head(2, world.now)).expect("a file");

    let mut plan = incarnation::plan(&[file.path().to_owned()], "lost", None).expect("a plan");
    let choices = Declare { survivor: "n5".parse().ok(), ..Declare::default() };
    let proposer = || Ok(note_signer("operator", "ana").vkey().name().clone());
    incarnation::declare(&mut plan, &choices, "lost", proposer).expect("a declaration");
    plan
}

fn signed<S: Statement + Clone>(statement: &S) -> Signed<S> {
    let lines = OPERATORS.map(|id| note_signer("operator", id).sign(statement));
    Signed::new(statement.clone(), lines.to_vec())
}

/// Submits the plan to the new incarnation, and returns what its declaration then waits for, apart from
/// the reports of the survivor's agent.
fn waits(world: &World, plan: &IncarnationPlan) -> Vec<String> {
    let added =
        [Leaf::Incarnation(signed(plan.incarnation())), Leaf::Charter(signed(plan.charter()))];
    let leaves = world.leaves.iter().cloned().chain(added.iter().map(Leaf::to_bytes));
    let mut leaves = leaves.map(|bytes| CanonicalLeaf::parse(&bytes).expect("a leaf"));
    let first = leaves.next().expect("a charter");
    let mut ledger = Ledger::found(&first, Signatures::Verify).expect("a charter");
    for leaf in leaves {
        ledger.append(&leaf, Signatures::Verify).expect("a lawful leaf");
    }
    let (mut machine, mut now) = (Machine::resume(ledger), world.now);
    let mut apply = |time, body| {
        let (at, version) = (machine.state().applied(), machine.state().versions().in_force());
        let command = Command { version, time, request: None, body };
        machine.apply(at, command).outcome.expect("the machine accepts it");
    };
    let wait = Span::from_secs(11 * 60);
    now = now.saturating_add(wait);
    for abandon in plan.abandons() {
        apply(now, Body::Open(abandon.proposal().clone()));
        apply(now, Body::Vote(signed(&Vote::on(abandon.proposal(), VoteChoice::Approve))));
    }
    now = now.saturating_add(wait);
    apply(now, Body::Tick);
    let bundle = &plan.declarations()[0];
    apply(now, Body::Open(bundle.proposal().clone()));
    // Nobody can attest that the lost hosts will be erased.
    for one in bundle.overrides_at(now) {
        if one.statement.rule.as_str() != "survivor-known" {
            apply(now, Body::Override(signed(&one.statement)));
        }
    }
    let standing = machine.standing(now.saturating_add(wait), &bundle.proposal().id());
    let waits = standing.expect("it is open").waiting_for.into_iter().filter(|it| {
        !it.is_pending_preflight()
            && it.rule().is_none_or(|it| it.as_str() != "partition-not-death")
    });
    let slot = machine.state().ledger().and_then(|it| it.slot(&bundle.proposal().cluster));
    waits.map(|it| it.to_string()).chain(slot.map(|_| "the slot".to_owned())).collect()
}
