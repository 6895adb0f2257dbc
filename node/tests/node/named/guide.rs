//! The worked example of node/systems/README.md is the code that is tested here.

use std::sync::Arc;

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::remediation::Kind;
use quorate_member::primitive::ConditionResult;
use quorate_node::action::Adapter as _;
use quorate_node::adapters::Adapters;

use super::flag_adapter::{FlagAdapter, FlagConfig};
use super::web::{json, serve};
use crate::common::action;
use crate::common::adapter::{SOON, order, try_prepare};

const GUIDE: &str = include_str!("../../../systems/README.md");

#[test]
fn the_guide_shows_the_code_that_is_tested() {
    assert!(GUIDE.contains(include_str!("flag_adapter.rs")), "copy flag_adapter.rs to the guide");
}

#[test]
fn the_guides_registry_line_matches_the_registry() {
    let registry = include_str!("../../../src/adapters/registry.rs");
    let is_exec = |line: &&str| line.trim_start().starts_with("(\"exec\", exec::build");
    let line = registry.lines().find(is_exec).expect("the line of exec").replace("exec", "flag");
    assert!(GUIDE.contains(&line), "the guide lacks {line}");
}

/// A service that looks at its flag, or one that does not.
async fn service(looks: bool) -> (FlagAdapter, tempfile::TempDir) {
    let directory = tempfile::tempdir().expect("directory");
    let flag = directory.path().join("flag");
    let seen = flag.clone();
    let address = serve(move |_| {
        let quiet = looks && seen.exists();
        let mode = if quiet { "maintenance" } else { "normal" };
        async move { json(&serde_json::json!({ "mode": mode })) }
    })
    .await;
    let table = format!("flag = {flag:?}\nquiet = \"http://{address}/status#mode=maintenance\"");
    let FlagConfig { flag, quiet } = toml::from_str(&table).expect("the table");
    (FlagAdapter { flag, quiet: quiet.parse().expect("a probe") }, directory)
}

#[tokio::test]
async fn the_guides_adapter_acts_once_and_can_be_rolled_back() {
    let (adapter, _directory) = service(true).await;
    let quiesce = action(Kind::Quiesce, "service:shop");
    let prepared = try_prepare(&adapter, &quiesce).await.expect("prepared");
    assert_eq!(prepared.unmet(), None);
    assert_eq!(adapter.execute(&prepared, &order(SOON)).await.answer, Answer::Applied);
    assert_eq!(adapter.verify(&prepared, SOON).await.effect, Effect::Effective);
    assert_eq!(adapter.execute(&prepared, &order(SOON)).await.answer, Answer::AlreadyApplied);
    let again = try_prepare(&adapter, &quiesce).await.expect("prepared");
    assert_eq!(again.unmet().map(|unmet| unmet.held), Some(ConditionResult::No));
    assert_eq!(adapter.rollback(&prepared, &order(SOON)).await.answer, Answer::Applied);
    assert_eq!(adapter.rollback(&prepared, &order(SOON)).await.answer, Answer::AlreadyApplied);
}

/// The flag is written and nobody looks at it: the naive answer would be success.
#[tokio::test]
async fn the_guides_adapter_verifies_the_service_and_not_the_flag_file() {
    let (adapter, _directory) = service(false).await;
    let quiesce = action(Kind::Quiesce, "service:shop");
    let prepared = try_prepare(&adapter, &quiesce).await.expect("prepared");
    assert_eq!(adapter.execute(&prepared, &order(SOON)).await.answer, Answer::Applied);
    assert_eq!(adapter.verify(&prepared, SOON).await.effect, Effect::Ineffective);
    assert!(Adapters::none().with(Arc::new(adapter)).of(Kind::Quiesce).is_ok());
}
