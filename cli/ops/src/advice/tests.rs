//! The planner's golden scripts, in `cli/ops/tests/scripts`.
//!
//! A line `> STATE` describes a cluster in the language of [`scene`]. A line `+ CHANGES` varies the last
//! such state. The indented lines below each are what the commands conclude, and `UPDATE_GOLDENFILES=1`
//! rewrites them.

mod first_step;
mod generated;
mod member;
mod report;
mod scene;

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::fs;
use std::path::{Path, PathBuf};

use quorate_proto::pb::v1::ServiceState;
use quorate_proto::planner::{Operation, Reason, plan};
use quorate_world::golden;

use self::scene::Scene;

// One adapter for each way of recovery.
const DECLARES: &str = "etcd";
const READS_NO_DISK: &str = "inferadb-ledger";
const FAILS_OVER: &str = "postgres";
const CHAIN: &str = "neo";

fn in_package(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(path)
}

fn scripts() -> Vec<(PathBuf, String)> {
    golden::scripts(&in_package("tests/scripts"))
}

/// Returns the lines of `script` without its answers, each with the state that it describes.
fn questions(script: &str) -> Vec<(&str, Option<Scene>)> {
    let questions = golden::questions(script).into_iter();
    questions.map(|(line, state)| (line, state.map(|it| Scene::parse(&it)))).collect()
}

#[test]
fn the_commands_conclude_what_the_golden_scripts_say() {
    golden::assert_answers(&in_package("tests/scripts"), |state| report::of(&Scene::parse(state)));
}

#[test]
fn a_step_follows_the_cures_and_stops_members_only_where_that_can_help() {
    for (system, cause, held) in
        [(DECLARES, "busy", 3), (DECLARES, "login-refused", 0), (READS_NO_DISK, "busy", 0)]
    {
        let text = format!(
            "up no-answer 9, up no-answer 9, up no-answer 9; all is=alive cause={cause}; \
             verdict unknown no-reports; system {system}"
        );
        let last = plan(&Scene::parse(&text).state()).unwrap().steps.pop().unwrap();
        let Reason::CureFails { to_hold } = last.reason else { panic!("> {text}") };
        assert_eq!(to_hold.len(), held, "> {text}");
    }
}

#[test]
fn a_step_that_its_agent_predicts_to_fail_gives_way_to_the_cure() {
    for (system, third) in [
        (READS_NO_DISK, "down pending 7 is=cannot-start cause=cannot-rejoin"),
        (READS_NO_DISK, "dead pending 7 is=cannot-start cause=cannot-rejoin"),
        (FAILS_OVER, "down disk follower 7 is=cannot-start cause=would-lose-data"),
    ] {
        let text = format!("up serves writer 9, up serves follower 9, {third}; system {system}");
        let steps = plan(&Scene::parse(&text).state()).unwrap().steps;
        assert!(matches!(steps[0].reason, Reason::Cure { .. }), "> {text}: {steps:?}");
        let is_doomed = |it: &Operation| {
            matches!(it, Operation::StartMember(_) | Operation::Restart(..) | Operation::Rejoin(_))
        };
        assert!(!steps.iter().any(|step| is_doomed(&step.operation)), "> {text}: {steps:?}");
    }
}

#[test]
fn the_headline_is_no_greener_than_the_members_below_it() {
    for (third, expected) in [
        ("up serves 9", ServiceState::Serving),
        ("down serves 9", ServiceState::Degraded),
        ("up disk 9 is=stopped", ServiceState::Degraded),
    ] {
        let text = format!("up serves 9, up serves 9, {third}; verdict serving");
        assert_eq!(Scene::parse(&text).state().verdict.state(), expected, "> {text}");
    }
}

#[test]
fn an_only_member_that_fails_a_probe_but_serves_is_left_alone() {
    for (reading, is_down) in
        [("disk", true), ("serves", false), ("serves is=participating", false)]
    {
        let text = format!("down {reading} 9, dead 7, dead 7 silent; declared effective");
        let plan = plan(&Scene::parse(&text).state()).unwrap();
        let mut members = plan.steps.iter().filter_map(|step| step.operation.member());
        let is_touched = members.any(|member| member.as_str() == "n1");
        assert_eq!((plan.is_outage, is_touched), (is_down, is_down), "> {text}");
    }
}

/// Returns the identifier with which `text` begins.
fn identifier(text: &str) -> &str {
    text.split(|letter: char| !letter.is_alphanumeric()).next().unwrap()
}

#[test]
fn every_situation_reason_and_caution_has_a_golden_script() {
    let mut shown = BTreeSet::new();
    let mut note = |name: &str, value: &dyn Debug| {
        shown.insert(format!("{name}::{}", identifier(&format!("{value:?}"))));
    };
    for (_, script) in scripts() {
        for plan in questions(&script).into_iter().filter_map(|(_, scene)| plan(&scene?.state())) {
            note("Situation", &plan.situation);
            for step in &plan.steps {
                note("Reason", &step.reason);
                step.cautions.iter().for_each(|caution| note("Caution", caution));
            }
        }
    }
    let source = fs::read_to_string(in_package("../../proto/src/planner/reason.rs")).unwrap();
    let mut defined = BTreeSet::new();
    for body in source.split("pub enum ").skip(1) {
        let variants = body.lines().filter_map(|line| line.strip_prefix("    ")).map(identifier);
        let variants = variants.filter(|variant| !variant.is_empty());
        defined.extend(variants.map(|variant| format!("{}::{variant}", identifier(body))));
    }
    let missing = Vec::from_iter(defined.symmetric_difference(&shown));
    assert!(!defined.is_empty() && missing.is_empty(), "no script shows {missing:?}");
}
