//! The `command` probe runs an operator's program: exit code 0 is up, 1 is down, and anything else
//! is unreachable.

use std::path::Path;

use super::Reading;
use crate::host::program::{Program, Stdout};

/// Runs the program once. Dropping the future kills it and its children.
pub(super) async fn read(program: &Path) -> Reading {
    let program = Program { stdout: Stdout::Ignored, ..Program::new([program]) };
    match Box::pin(program.output(None)).await.ok().and_then(|output| output.status.code()) {
        Some(0) => Reading::Up,
        Some(1) => Reading::Down,
        Some(_) | None => Reading::Unreachable,
    }
}
