//! Running the binary in a clean environment.

pub(crate) mod site;

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use quorate_harness::launcher::Launcher;

pub(crate) struct RunOutput {
    /// Exit code; `None` if a signal ended it.
    pub code: Option<i32>,
    pub out: String,
    pub err: String,
}

impl From<Output> for RunOutput {
    fn from(output: Output) -> Self {
        Self {
            code: output.status.code(),
            out: String::from_utf8_lossy(&output.stdout).into_owned(),
            err: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }
}

impl RunOutput {
    /// Asserts success and returns standard output.
    #[track_caller]
    pub(crate) fn good(self) -> String {
        assert_eq!(self.code, Some(0), "stdout:\n{}\nstderr:\n{}", self.out, self.err);
        self.out
    }

    /// Asserts the exit code and the reason in the JSON on standard error.
    #[track_caller]
    pub(crate) fn refused(self, code: i32, reason: &str) -> serde_json::Value {
        let line = self.err.lines().find(|line| line.starts_with("{\"error\""));
        let line = line.unwrap_or_else(|| panic!("no JSON error in:\n{}\n{}", self.out, self.err));
        let error: serde_json::Value = serde_json::from_str(line).expect("an error is JSON");
        let error = error["error"].clone();
        assert_eq!((self.code, error["reason"].as_str()), (Some(code), Some(reason)), "{error}");
        error
    }
}

/// Returns a launcher whose processes inherit no variable that the binary reads.
fn launcher(root: &Path) -> Launcher {
    let environment = |command: &mut Command| {
        command.env("NO_COLOR", "1");
    };
    Launcher { environment, ..Launcher::new(env!("CARGO_BIN_EXE_quorate").as_ref(), root) }
}

/// The binary, without a deployment.
pub(crate) fn command() -> Command {
    launcher(Path::new("")).command(&[], &[])
}

pub(crate) fn quorate(arguments: &[&str]) -> RunOutput {
    command().args(arguments).output().expect("the binary runs").into()
}

/// A file of the test vectors.
pub(crate) fn example(name: &str) -> PathBuf {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("cli/ lies in the root");
    root.join("proto/attest/tests/vectors/examples").join(name)
}

pub(crate) fn text(path: &Path) -> &str {
    path.to_str().expect("a path of ASCII letters")
}
