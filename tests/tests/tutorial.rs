//! The tutorial's commands, as a newcomer pastes them: every block, in order, in one shell.

use std::path::Path;
use std::process::Command;

use quorate_tests::binary;
use quorate_tests::ports;

/// From an empty directory to the last command.
const MINUTES_MAX: &str = "10m";

/// What a newcomer types: the lines behind `$`, with the lines that continue them.
fn commands(page: &str) -> Vec<String> {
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

#[test]
fn the_page_is_read_as_a_reader_reads_it() {
    let text = "```console\n$ one \\\n    two\n$ three\n```\nprose\n```toml\n$ no\n```\n";
    assert_eq!(commands(text), ["one \\\n    two", "three"]);
}

#[test]
#[ignore = "four minutes, mostly the default charter's waits; needs etcd and etcdctl; run by .ci/run"]
fn every_command_of_the_tutorial_does_what_it_says() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the root");
    let page = std::fs::read_to_string(root.join("docs/tutorial.md")).expect("the tutorial");
    let place = tempfile::tempdir().expect("a directory");
    std::os::unix::fs::symlink(root.join("docs"), place.path().join("docs")).expect("a link");
    // The build is this test's own, and its ports are free ones.
    let first = ports::block(9);
    let members = ports::block(8);
    let typed: Vec<String> = commands(&page)
        .into_iter()
        .filter(|command| !command.starts_with("cargo ") && !command.starts_with("export PATH"))
        .map(|command| {
            command.replace("quorate init ./prod", &format!("quorate init ./prod --port {first}"))
        })
        .map(|command| {
            (1..=3).fold(command, |command, n| {
                command.replace(&format!(":79{n}0"), &format!(":{}", members + 2 * n))
            })
        })
        .collect();
    assert!(typed.len() > 15, "only {} commands were found", typed.len());
    // The last command ends every process; as a trap it also runs after a failure.
    let (last, typed) = typed.split_last().expect("commands");
    let script = format!(
        "set -euo pipefail\nend() {{ {last} || true; wait; }}\ntrap end EXIT\nset -x\n{}\n",
        typed.join("\n")
    );
    let programs = place.path().join("bin");
    std::fs::create_dir(&programs).expect("a directory");
    std::os::unix::fs::symlink(binary::quorate(), programs.join("quorate")).expect("a link");
    let path = format!("{}:{}", programs.display(), std::env::var("PATH").expect("PATH"));
    // A newcomer gets through all of it in this time, and so does the test.
    let output = Command::new("timeout")
        .args([MINUTES_MAX, "bash", "-c", &script])
        .current_dir(place.path())
        .env("PATH", path)
        .env_remove("QUORATE_CONFIG")
        .output()
        .expect("bash runs");
    let said = format!(
        "{}\n{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
    assert!(output.status.success(), "{}\n{said}", output.status);
    eprintln!("{said}");
    let told = [
        "attested loss  2m 4s",
        "Cluster kv has lost quorum: 1 of 3 members answer",
        "decision kv/1  effective",
        "written before the loss\n",
        "Cluster kv runs with 1 of 3 members; missing: n2, n3",
        "✔ verified against the pinned charter",
        "holds        3 decisions, 3 outcomes",
        "VERIFICATION_FAILED",
    ];
    for expected in told {
        assert!(said.contains(expected), "{expected} is missing in:\n{said}");
    }
    let printed = String::from_utf8_lossy(&output.stdout);
    assert_eq!(printed.matches(", started, n").count(), 3, "three members\n{said}");
    assert_eq!(printed.matches("\nwritten after the loss\n").count(), 2, "on n2 and n3\n{said}");
    // The page's declaration is the one that `status` printed.
    let suggested = printed.lines().find(|line| line.contains("proposal create declare-dead"));
    let suggested = suggested.expect("a suggested declaration").trim();
    assert!(page.replace(" \\\n    ", " ").contains(suggested), "the page lacks: {suggested}");
}
