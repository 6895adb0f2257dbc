//! Finds and runs the `quorate` under test.

use std::path::{Path, PathBuf};
use std::process::Output;

use quorate_harness::{launcher, process};

/// Names another `quorate` to test, an optimised one for example, whatever profile the tests have.
pub const VARIABLE: &str = "QUORATE_BINARY";

/// The `quorate` of this build, `target/<profile>/quorate`, or the one that [`VARIABLE`] names.
#[must_use]
pub fn quorate() -> PathBuf {
    let Some(given) = std::env::var_os(VARIABLE) else { return of_this_build() };
    // Absolute: it is started from other directories too.
    let path = std::fs::canonicalize(&given);
    path.unwrap_or_else(|error| panic!("{VARIABLE}={}: {error}", given.display()))
}

/// The `quorate` of this build, `target/<profile>/quorate`.
#[must_use]
pub fn of_this_build() -> PathBuf {
    sibling("quorate")
}

/// Returns whether the `quorate` under test is optimised. One that [`VARIABLE`] names is assumed to be.
#[must_use]
pub fn is_optimised() -> bool {
    std::env::var_os(VARIABLE).is_some() || !cfg!(debug_assertions)
}

fn sibling(name: &str) -> PathBuf {
    let test = std::env::current_exe().expect("the path of this test");
    // Cargo keeps a test's program some levels below the profile's folder, and promises no layout.
    let mut above = test.ancestors().skip(1).map(|folder| folder.join(name));
    above.find(|path| path.is_file()).unwrap_or_else(|| {
        let test = test.display();
        panic!(
            "there is no {name} above {test}: the whole-system tests run the real binaries; build \
             them first, with the same profile and target directory: cargo build -p quorate -p \
             quorate-tests; {VARIABLE} names another quorate"
        )
    })
}

/// The program that counts what is done to it, built with these tests.
#[must_use]
pub fn counted_target() -> PathBuf {
    sibling("counted-target")
}

/// Runs `quorate` to its end, without a terminal and without a context of this machine.
#[must_use]
pub fn run(arguments: &[&str], identity: Option<&Identity<'_>>) -> Output {
    run_program(&quorate(), arguments, identity)
}

/// Runs another build of `quorate`, like [`run`].
///
/// # Panics
/// It cannot be started.
#[must_use]
pub fn run_program(program: &Path, arguments: &[&str], identity: Option<&Identity<'_>>) -> Output {
    let mut command = process::command(&[], &[program]);
    let config = identity.map_or(Path::new("/dev/null"), |identity| identity.config);
    launcher::set_context(
        command.args(arguments),
        config,
        identity.map(|identity| identity.context),
    );
    command.output().expect("quorate runs")
}

/// As whom a command runs: a context of a client's file.
#[derive(Debug, Clone, Copy)]
pub struct Identity<'a> {
    /// `config.toml` as `quorate init` wrote it.
    pub config: &'a Path,
    /// The operator.
    pub context: &'a str,
}

/// Standard output of a command that must succeed.
#[must_use]
pub fn stdout_of(arguments: &[&str], identity: Option<&Identity<'_>>) -> Vec<u8> {
    let output = run(arguments, identity);
    launcher::stdout_of(arguments, &output).unwrap_or_else(|error| panic!("{error}")).to_vec()
}
