//! Finds the `quorate` under test, built with the same profile as this program.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

/// The one beside this executable. Started by `cargo run`, which builds this one alone, it has
/// cargo build the other from the same sources first.
pub fn beside() -> Result<PathBuf> {
    if let Some(cargo) = std::env::var_os("CARGO") {
        let mut command = Command::new(cargo);
        command.args(["build", "--locked", "--package", "quorate"]);
        if !cfg!(debug_assertions) {
            command.arg("--release");
        }
        let status = command.status().context("cargo does not run")?;
        ensure!(status.success(), "cargo build ended with {status}");
    }
    let binary = std::env::current_exe()?.with_file_name("quorate");
    ensure!(
        binary.is_file(),
        "there is no {}: build it first with the same profile: cargo build --release -p quorate",
        binary.display()
    );
    Ok(binary)
}
