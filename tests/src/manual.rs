//! Runs the commands of a manual page as a reader pastes them: every block, in order, in one shell.

use std::path::Path;
use std::process::{Output, Stdio};

use quorate_harness::process::isolated;

use crate::{binary, ports};

/// The time from an empty directory to the last command.
const TIMEOUT: &str = "10m";

fn docs() -> std::path::PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name("docs")
}

/// Reads a page below `docs`.
#[must_use]
pub fn page(name: &str) -> String {
    std::fs::read_to_string(docs().join(name)).expect("a page of the manual")
}

/// Returns the lines behind `$` in `console` blocks, with the lines that continue them.
#[must_use]
pub fn commands(page: &str) -> Vec<String> {
    let mut commands: Vec<String> = Vec::new();
    let mut inside = false;
    for line in page.lines() {
        if line.starts_with("```") {
            inside = line == "```console";
        } else if let Some(command) = line.strip_prefix("$ ").filter(|_| inside) {
            commands.push(command.to_owned());
        } else if inside {
            let last = commands.last_mut().expect("a block begins with a command");
            last.push('\n');
            last.push_str(line);
        }
    }
    commands
}

/// Moves a command to free ports: `init` begins at `first`, and the page's `count` members, which
/// listen at 7910, 7920 and so on, go to every second port above `members`.
#[must_use]
pub fn on_ports(command: &str, first: u16, members: u16, count: u16) -> String {
    let command = command.replace("init ./prod", &format!("init ./prod --port {first}"));
    (1..=count).fold(command, |command, n| {
        command.replace(&format!(":79{n}0"), &format!(":{}", members + 2 * n))
    })
}

/// Runs `commands` in an empty directory that has `docs`, with this build's `quorate` on the `PATH`.
/// The last command must end every process; it also runs after a failure.
#[must_use]
pub fn run(commands: &[String]) -> Output {
    run_within(commands, TIMEOUT)
}

/// Like [`run`], with a time limit as `timeout` takes it.
fn run_within(commands: &[String], limit: &str) -> Output {
    let place = tempfile::tempdir().expect("a directory");
    std::os::unix::fs::symlink(docs(), place.path().join("docs")).expect("a link");
    let (last, typed) = commands.split_last().expect("commands");
    let script = format!(
        "set -euo pipefail\nend() {{ {last} || true; wait; }}\ntrap end EXIT\nset -x\n{}\n",
        typed.join("\n")
    );
    let programs = place.path().join("bin");
    std::fs::create_dir(&programs).expect("a directory");
    std::os::unix::fs::symlink(binary::quorate(), programs.join("quorate")).expect("a link");
    let path = format!("{}:{}", programs.display(), std::env::var("PATH").expect("PATH"));
    // With pipes, a daemon that outlives the shell would block the test for ever.
    let [stdout, stderr] = [(); 2].map(|()| tempfile::NamedTempFile::new().expect("a file"));
    quorate_harness::load::wait_for_room();
    let status = isolated("timeout")
        .args(["--kill-after=1m", limit, "bash", "-c", &script])
        .current_dir(place.path())
        .env("PATH", path)
        .stdin(Stdio::null())
        .stdout(stdout.reopen().expect("a file"))
        .stderr(stderr.reopen().expect("a file"))
        .status()
        .expect("bash runs");
    let [stdout, stderr] = [stdout, stderr].map(|it| std::fs::read(it).expect("the output"));
    let output = Output { status, stdout, stderr };
    assert!(output.status.success(), "{}\n{}", output.status, transcript(&output));
    output
}

/// Runs `tests/tests/prelude.sh`, the shell commands `settings`, and the `scripts` below that folder,
/// named without `.sh`. The last must print `passed` within `limit`. Returns the [`transcript`].
pub fn run_script(scripts: &[&str], settings: &str, limit: &str) -> String {
    let root = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
    let source = |name: &str| format!("source '{root}/tests/tests/{name}.sh'");
    let place = format!("ROOT='{root}' PORT={}", ports::block(40));
    let mut commands = vec![place, source("prelude"), settings.to_owned()];
    commands.extend(scripts.iter().copied().map(source));
    commands.push("stop_all".to_owned());
    let said = transcript(&run_within(&commands, limit));
    assert!(said.contains("\npassed\n"), "{scripts:?} ended early:\n{said}");
    said
}

/// Returns standard output followed by standard error, which has the commands.
#[must_use]
pub fn transcript(output: &Output) -> String {
    [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes)).join("\n")
}

/// Asserts that `text` contains each of `expected`.
#[track_caller]
pub fn assert_has(text: &str, expected: &[&str]) {
    for words in expected {
        assert!(text.contains(words), "{words:?} is missing in:\n{text}");
    }
}

/// Asserts that `transcript` contains every `output` block of the page `name`, and that there is one.
///
/// White space and the values of numbers do not count, and `…` stands for any text.
#[track_caller]
pub fn assert_shows(name: &str, transcript: &str) {
    let (page, printed) = (page(name), comparable(transcript));
    let blocks = page.split("```output\n").skip(1).filter_map(|rest| rest.split("```").next());
    let blocks: Vec<&str> = blocks.collect();
    assert!(!blocks.is_empty(), "{name} shows no output");
    for block in blocks {
        let mut rest = printed.as_str();
        for part in block.split('…').map(comparable) {
            let Some((_, after)) = rest.split_once(&part) else {
                panic!("{name} shows {part:?}, which was not printed in that order:\n{transcript}");
            };
            rest = after;
        }
    }
}

/// Returns `text` with single spaces, and `0` for each number. A name such as `n1` keeps its digits.
fn comparable(text: &str) -> String {
    let mut result = String::new();
    let mut is_in_name = false;
    for letter in text.split_whitespace().collect::<Vec<_>>().join(" ").chars() {
        is_in_name = letter.is_alphabetic() || (is_in_name && letter.is_ascii_digit());
        if is_in_name || !letter.is_ascii_digit() {
            result.push(letter);
        } else if !result.ends_with('0') {
            result.push('0');
        }
    }
    result
}
