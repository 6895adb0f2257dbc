//! Without a mutant, no scene violates a guarantee. The manual lists the mutants, and no release contains one.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use quorate_attest::remediation::Kind;
use quorate_attest::text::Statement as _;
use quorate_platform::identity::Role;
use quorate_proto::pb::v1::watch_proposals_response::Event as ProposalEvent;
use quorate_proto::pb::v1::{OpenProposalRequest, WatchProposalsRequest};
use quorate_tests::binary;
use quorate_tests::invariants::text::Leaf;
use quorate_tests::invariants::{Action, Event};
use quorate_tests::mutants::{ALL, Mutant};
use quorate_tests::scenes::checkers::Checkers;
use quorate_tests::scenes::coordinators::Coordinators;
use quorate_tests::scenes::{self, Scene};
use quorate_tests::seed::Seed;
use quorate_tests::sim::party::Party;
use quorate_tests::sim::stage::Phase;

/// Of each scene, so many courses of events besides the first: fresh ones, unless `QUORATE_TEST_SEED` is set.
const FRESH: u64 = 2;

#[test]
fn no_scene_breaks_a_guarantee() {
    quorate_harness::load::wait_for_room();
    let first = Seed::of_this_run("scenes").number() >> 32;
    let seeds = (0..=FRESH).map(|offset| if offset == 0 { 1 } else { first + offset });
    // One thread would still be playing minutes after all other tests have ended.
    std::thread::scope(|scope| {
        for seed in seeds {
            scope.spawn(move || scenes::ALL.iter().for_each(|scene| assert_holds(scene, seed)));
        }
    });
}

fn assert_holds(scene: &Scene, seed: u64) {
    let reproduce = format!("REPRODUCE WITH: sim --scene {} --reproduce {seed}", scene.name);
    let Ok(violations) = std::panic::catch_unwind(|| scene.play(seed)) else {
        panic!("{reproduce}")
    };
    assert_eq!(violations, Vec::<String>::new(), "{reproduce}");
}

#[test]
fn the_floor_checker_ends_an_isolation_whose_reissue_was_voided() {
    let decision = |head: &str, kind: &str, member: &str| {
        format!(
            "quorate-decision/v1\n{head}\n\n\
             quorate-proposal/v1\nkind {kind}\ntarget member:{member}\nparam ttl-ms 20\n"
        )
    };
    // With its reissue void, the isolation is reported under the first number.
    let objections = |reported: u64| {
        let leaves = [
            "quorate-charter/v1\nmember east a\nmember east b\nmember east c\n".to_owned(),
            decision("number 1\ntime 1\nexpires 10", "isolate-member", "a"),
            decision("number 2\ncontinues 1\ntime 40\nexpires 100", "isolate-member", "a"),
            format!("quorate-outcome/v1\nnumber {reported}\ntime 50\n"),
            decision("number 3\ntime 60\nexpires 100", "restart", "b"),
        ];
        let mut checkers = Checkers::of("floor");
        for (index, leaf) in (0..).zip(leaves) {
            checkers.see(&Event::Leaf(&Leaf::read(index, leaf.as_bytes())));
        }
        checkers.verdict()
    };
    assert_eq!(objections(1), Vec::<String>::new());
    assert_eq!(objections(2), ["floor: decision 3 leaves 1 members at work, 2 are needed"]);
}

#[test]
fn the_budget_checker_counts_per_class_and_ignores_a_fast_clock() {
    let mut checkers = Checkers::of("budget");
    let charter = "quorate-charter/v1\nskew 2000\nbudget * cluster 1 60000 0\n";
    checkers.see(&Event::Leaf(&Leaf::read(0, charter.as_bytes())));
    // The third is an hour later by its leaf, and starts at once.
    for (number, time) in [(1, 1_000), (2, 2_000), (3, 3_602_000)] {
        let text = format!(
            "quorate-decision/v1\nnumber {number}\ntime {time}\n\n\
             quorate-proposal/v1\ncluster east\nkind halt\ntarget service:{number}\n"
        );
        checkers.see(&Event::Leaf(&Leaf::read(number, text.as_bytes())));
        checkers.see(&Event::Started(&Action {
            agent: "n1".to_owned(),
            number,
            proposal: String::new(),
            at_ms: number * 1_000,
            signed: BTreeMap::new(),
        }));
    }
    let found = [
        "budget: east cluster: 2 decisions in 1000 ms, 1 allowed",
        "budget: 3 starts 3599000 ms before its time",
    ];
    assert_eq!(checkers.verdict(), found);
}

#[test]
fn every_mutant_names_an_existing_scene_and_guarantee() {
    let guarantees = include_str!("../../../docs/explanation/guarantees.md");
    for mutant in ALL {
        assert!(mutant.scene.is_none_or(|name| Scene::named(name).is_some()), "{mutant:?}");
        assert!(guarantees.contains(&format!("**{}**", mutant.breaks)), "{mutant:?}");
        assert_eq!(ALL.iter().filter(|other| other.name == mutant.name).count(), 1);
    }
}

#[test]
#[ignore = "reads the optimised binary"]
fn no_release_holds_a_mutant() {
    assert!(binary::is_optimised(), "only there is a constant answer gone: see `mutant::is`");
    let program = std::fs::read(binary::quorate()).expect("the program");
    // Searching all of it for each name takes ten minutes in a development build.
    let shortest = ALL.iter().map(|mutant| mutant.name.len()).min().expect("a mutant");
    let texts = program.split(|byte| !byte.is_ascii_graphic()).filter(|it| it.len() >= shortest);
    let text = String::from_utf8(texts.collect::<Vec<_>>().join(&b' ')).expect("ASCII");
    let holds = |word: &str| text.contains(word);
    assert!(holds("RULE_REFUSED"), "a word that is there is found");
    for mutant in ALL {
        assert!(!holds(mutant.name), "{} is in {}", mutant.name, binary::quorate().display());
    }
}

#[test]
fn the_mutants_page_matches_the_list_of_mutants() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/mutants.md");
    let bug = |mutant: &Mutant| {
        let Mutant { name, breaks, bug, .. } = mutant;
        format!("| **{breaks}** | `{name}` | {bug} | {} |\n", mutant.hunted_by())
    };
    let scene = |Scene { name, plot, .. }: &Scene| format!("| {name} | {plot} |\n");
    let bugs: String = ALL.iter().map(bug).collect();
    let scenes: String = scenes::ALL.iter().map(scene).collect();
    let page = [BUGS, &bugs, SCENES, &scenes].concat();
    if std::env::var_os("UPDATE_REFERENCE").is_some() {
        std::fs::write(path, &page).expect("the page is written");
    }
    let written = std::fs::read_to_string(path).unwrap_or_default();
    assert_eq!(written, page, "run with UPDATE_REFERENCE=1 to write {path}");
}

const BUGS: &str = "\
# Mutants

A mutant removes one safety check from the product, and a guarantee's checker must notice. The tables
are generated from `tests/src/mutants.rs` and `tests/src/scenes/mod.rs`. A test confirms that the release binary has no mutant.

```console
$ cargo run -p quorate-tests --bin sim -- --mutants
```

This prints which guarantee caught each mutant, and after how many seeds. It fails if one survives.

| guarantee | mutant | behaviour | caught in |
|---|---|---|---|
";

const SCENES: &str = "
## Scenes

A scene is a short scripted simulation that reaches a few safety checks directly; its seed decides the rest. A test
runs each scene with fresh seeds and without mutants, and requires that no guarantee is violated.

```console
$ cargo run --profile dist -p quorate-tests --bin sim -- --scene gates --reproduce 1
$ QUORATE_MUTANT=tombstone-not-asked cargo run -p quorate-tests --bin sim -- --scene gates --reproduce 1
```

| scene | what happens |
|---|---|
";

/// Hangs the disk of the coordinator that `victim` picks by the leader's id. An operator then opens a
/// proposal, and must see it in a watch that starts at the victim.
fn with_a_hung_disk(victim: fn(u64) -> u64) {
    let mut coordinators = Coordinators::new(1);
    let (stage, hung) = (Rc::clone(&coordinators.stage), Rc::new(Cell::new(0)));
    let (ended, first) = (Rc::clone(&stage), Rc::clone(&hung));
    coordinators.sim.client("ana", async move {
        let ana = Party::new(&stage, Role::Operator, "ana", Seed::fixed(1));
        while stage.phase() == Phase::Start {
            ana.rest(50, 100).await;
        }
        let ids = [0, 1, 2].map(|step| (first.get() - 1 + step) % 3 + 1);
        let client = ana.client_of(ids).with_deadline(Duration::from_secs(40));
        let mut watch = client.watch(WatchProposalsRequest::default());
        let text = ana.draft(Kind::Halt, "service:s1", &["n1"], &[]).text().into_bytes();
        client.open_proposal(OpenProposalRequest { text, ..Default::default() }).await?;
        while !matches!(watch.next().await?.event, Some(ProposalEvent::Proposal(_))) {}
        stage.enter(Phase::Over);
        Ok(())
    });
    let violations = coordinators.play(|coordinators, leader| {
        hung.set(victim(leader));
        let machine = coordinators.machines.iter().find(|machine| machine.id == hung.get());
        machine.expect("its machine").fsync.send_replace(Duration::from_secs(3_600));
    });
    assert_eq!(violations, Vec::<String>::new());
    assert!(ended.phase() == Phase::Over, "the watch never showed the proposal");
}

#[test]
fn a_leader_whose_disk_hangs_hands_over() {
    with_a_hung_disk(|leader| leader);
}

#[test]
fn a_watch_leaves_a_follower_whose_disk_hangs() {
    with_a_hung_disk(|leader| leader % 3 + 1);
}
