//! An operator's program, and the `exec` adapter that calls it.

use std::path::{Path, PathBuf};

use quorate_attest::remediation::Kind;
use quorate_harness::process::write_executable;
use quorate_member::primitive::witness::{Measure, Witness};
use quorate_member::primitive::{ConditionResult, Precondition};
use quorate_node::action::Prepared;
use quorate_node::adapters::ExecAdapter;

pub(crate) fn script(directory: &Path, name: &str, body: &str) -> PathBuf {
    let path = directory.join(name);
    write_executable(&path, &format!("#!/bin/sh\n{body}"));
    path
}

pub(crate) fn exec(command: &Path) -> ExecAdapter {
    let command = vec![command.to_string_lossy().into_owned()];
    let kinds = ["quiesce".into(), "drill".into()];
    ExecAdapter::new(command, &kinds).expect("an adapter")
}

pub(crate) fn quiesce() -> Prepared {
    let changes = Precondition {
        name: "changes".into(),
        held: ConditionResult::Yes,
        fact: r#"["lines"]"#.into(),
    };
    Prepared {
        witness: Witness::default().with("lines", Measure::Value("0".into())),
        preconditions: vec![changes],
        ..super::prepared(Kind::Quiesce, "service:a")
    }
}
