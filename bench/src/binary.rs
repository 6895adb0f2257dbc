//! Finds the `quorate` under test, built with the same profile as this program.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

/// Returns the Cargo profile of this program. Only its folder tells `release` from `dist`.
pub(crate) fn profile() -> &'static str {
    let program = std::env::current_exe().unwrap_or_default();
    if cfg!(debug_assertions) {
        "dev"
    } else if program.parent().is_some_and(|folder| folder.ends_with("release")) {
        "release"
    } else {
        "dist"
    }
}

/// The one beside this executable. Started by `cargo run`, which builds this one alone, it has
/// cargo build the other from the same sources first.
pub fn beside() -> Result<PathBuf> {
    if let Some(cargo) = std::env::var_os("CARGO") {
        let mut command = Command::new(cargo);
        command.args(["build", "--locked", "--package", "quorate", "--profile", profile()]);
        let status = command.status().context("cargo does not run")?;
        ensure!(status.success(), "cargo build ended with {status}");
    }
    let binary = std::env::current_exe()?.with_file_name("quorate");
    ensure!(
        binary.is_file(),
        "there is no {}: build it first with the same profile: cargo build --profile {} -p quorate",
        binary.display(),
        profile()
    );
    Ok(binary)
}
