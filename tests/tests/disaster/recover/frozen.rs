//! The frozen collection and plans of versions 2 and 3, and the checks before a plan is signed.

use std::fs;
use std::path::{Path, PathBuf};

use quorate_attest::charter::{Charter, Version};
use quorate_attest::key::NoteSigner;
use quorate_attest::log_time::Span;
use quorate_ops::amendment;
use quorate_ops::incarnation::{self, Declare, IncarnationPlan, Known};
use serde_json::Value;

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/recovery-2").join(name)
}

/// Reads a plan, and checks that writing it changes only the name of the format.
fn read(name: &str) -> IncarnationPlan {
    let (mut plan, folder) = (
        IncarnationPlan::read(&fixture(name)).expect("the plan"),
        tempfile::tempdir().expect("a directory"),
    );
    let copy = folder.path().join("copy");
    plan.write(&copy).expect("it is written");
    assert_eq!(
        fs::read_to_string(copy).expect("the copy"),
        fs::read_to_string(fixture(name)).expect("the fixture").replace("plan/v2", "plan/v3")
    );
    assert!(!plan.needs_signature());
    plan
}

#[test]
fn a_plan_from_the_frozen_collection_raises_the_rules_and_carries_its_reports() {
    let mut plan = incarnation::plan(&[fixture("collection")], "quorum lost", None).unwrap();
    let versions = [plan.previous_charter(), plan.charter()].map(Charter::version);
    assert_eq!(versions, [Version::V2, Version::LATEST]);
    declare(&mut plan, None);
    let bundle = &plan.declarations()[0];
    let review = bundle.review(plan.charter()).unwrap();
    assert_eq!(review.survivor.as_str(), "n2");
    assert!(plan.charter().roster_known(&bundle.proposal().cluster).get() > 0);
    assert!(review.overrides.iter().all(|it| it.0.as_str() != "survivor-known"));
}

#[test]
fn a_plan_keeps_its_carried_roster_and_its_signed_overrides() {
    let plan = read("overrides.plan");
    let bundle = &plan.declarations()[0];
    assert_eq!(plan.charter().roster_known(&bundle.proposal().cluster).get(), 1);
    assert_eq!(plan.report().obstacles.len(), 1);
    let now = bundle.proposal().expires.saturating_sub(Span::from_secs(3_600));
    let [current] = bundle.overrides_at(now)[..] else { panic!("one rule is overridden") };
    assert_eq!((current.statement.rule.as_str(), current.lines.len()), ("pause", 2));
}

#[test]
fn a_plan_and_a_collection_keep_their_readings() {
    let mut made =
        incarnation::plan(&[fixture("readings.collection")], "quorum lost", None).unwrap();
    declare(&mut made, None);
    for plan in [made, read("readings.plan")] {
        let review = plan.declarations()[0].review(plan.charter()).unwrap();
        let positions = review.positions.iter().map(|line| Some(line.last_known?.0));
        assert_eq!(positions.collect::<Vec<_>>(), [Some(2); 3]);
        assert_eq!(review.loss.to_string(), "unknown");
    }
}

#[test]
fn a_plan_keeps_its_marks_and_counts_from_those_that_are_newer_than_the_readings() {
    let plan = read("../recovery-3/marks.plan");
    let review = plan.declarations()[0].review(plan.charter()).unwrap();
    let positions = review.positions.iter().map(|line| Some(line.last_known?.0));
    assert_eq!(positions.collect::<Vec<_>>(), [40, 45, 44].map(Some));
    assert_eq!(review.loss.to_string(), "5+unknown");
    assert_eq!(review.extent.unwrap().to_string(), "since:1798517223000");
}

#[test]
fn a_plan_keeps_its_approved_abandon() {
    let plan = read("abandon.plan");
    let [abandon] = plan.abandons() else { panic!("one action was under way") };
    assert_eq!(abandon.proposal().target.as_str(), "decision:1");
    assert_eq!(abandon.votes().map(|votes| votes.lines.len()), Some(2));
}

#[test]
fn an_older_plan_is_written_in_the_newest_format_with_its_whole_report() {
    let folder = tempfile::tempdir().unwrap();
    let json = |path: &Path| serde_json::from_slice::<Value>(&fs::read(path).unwrap()).unwrap();
    for (name, copy) in [("../recovery/plan", "first"), ("report.plan", "second")] {
        let (mut stored, copy) = (json(&fixture(name)), folder.path().join(copy));
        IncarnationPlan::read(&fixture(name)).unwrap().write(&copy).unwrap();
        stored["format"] = "quorate-recovery-plan/v3".into();
        stored["report"]["restored"] = (stored["report"]["restored"] == true).into();
        assert_eq!(json(&copy), stored);
    }
}

#[test]
fn a_plan_must_keep_a_rotated_operator_key_and_show_it_to_signers() {
    let files = [fixture("collection")];
    let mut plan = incarnation::plan(&files, "quorum lost", None).unwrap();
    let name = plan.previous_charter().operator[2].key.name().clone();
    let key = NoteSigner::new(name.clone(), quorate_world::agent_secret("new"));
    let pinned = amendment::rotate_key(plan.previous_charter(), name.as_str(), key.vkey()).unwrap();
    let dropped = plan.check_pinned(&pinned).unwrap_err();
    assert!(dropped.message.contains("lacks changes"), "{}", dropped.message);

    let known = Known { pinned: Some(pinned.clone()), ..Known::default() };
    plan.settle(&files, &known).unwrap();
    assert_eq!(plan.check_pinned(&pinned).unwrap(), [""; 0]);
    plan.check_unread(Some(&pinned)).unwrap();
    let unread = plan.check_unread(None).unwrap_err();
    assert!(unread.message.contains("adds an operator's key"), "{}", unread.message);
}

/// Returns a plan whose settlement gives n3 a new host, without a coordinator.
fn plan_with_n3_moved() -> IncarnationPlan {
    let files = [fixture("collection")];
    let mut plan = incarnation::plan(&files, "quorum lost", None).expect("a plan");
    let mut pinned = amendment::next(plan.previous_charter()).expect("a charter");
    let old = pinned.agent[2].clone();
    pinned.retire_agent(&old);
    let key = NoteSigner::new(old.key.name().clone(), quorate_world::agent_secret("new"));
    pinned.agent[2].key = key.vkey().clone();
    pinned.remove_host(3);
    let known =
        Known { pinned: Some(amendment::finish(&pinned).expect("a charter")), ..Known::default() };
    plan.settle(&files, &known).expect("a settlement");
    plan
}

fn declare(plan: &mut IncarnationPlan, survivor: Option<&str>) {
    let choices = Declare {
        survivor: survivor.map(|it| it.parse().expect("a member")),
        ..Declare::default()
    };
    let ana = || Ok("example.org/prod/operator/ana".parse().expect("a name"));
    incarnation::declare(plan, &choices, "quorum lost", ana).expect("a declaration");
}

#[test]
fn a_member_that_has_moved_is_not_presumed_lost_with_its_former_host() {
    let mut plan = plan_with_n3_moved();
    declare(&mut plan, None);
    assert!(plan.declarations().is_empty(), "n2 and n3 may still have their quorum");
}

#[test]
fn a_plan_that_is_declared_again_keeps_the_former_hosts() {
    let mut plan = plan_with_n3_moved();
    let former = |plan: &IncarnationPlan| {
        Vec::from_iter(plan.declarations()[0].proposal().params("former").map(|it| it.to_string()))
    };
    declare(&mut plan, Some("n2"));
    assert_eq!(former(&plan).len(), 1);
    let mut again = plan.clone();
    declare(&mut again, Some("n2"));
    assert_ne!(again.declarations()[0].proposal().id(), plan.declarations()[0].proposal().id());
    assert_eq!(former(&again), former(&plan));
}
