//! The tutorial's commands, as a newcomer pastes them: every block, in order, in one shell.

use quorate_tests::manual::{self, commands};
use quorate_tests::ports;

#[test]
fn the_page_is_read_as_a_reader_reads_it() {
    let text = "```console\n$ one \\\n    two\n$ three\n```\nprose\n```toml\n$ no\n```\n";
    assert_eq!(commands(text), ["one \\\n    two", "three"]);
}

#[test]
#[ignore = "four minutes, mostly the default charter's waits; needs etcd and etcdctl"]
fn every_command_of_the_tutorial_does_what_it_says() {
    let page = manual::page("tutorial.md");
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
    let output = manual::run(&typed);
    let said = manual::transcript(&output);
    eprintln!("{said}");
    let told = [
        "attested loss  2m 4s",
        "Cluster kv has lost quorum: 1 of 3 members answer",
        "decision kv/1  effective",
        "written before the loss\n",
        "Cluster kv runs with 1 of 3 members; missing: n2, n3",
        "✔ verified against the pinned charter",
        "contains     3 decisions, 3 outcomes",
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
