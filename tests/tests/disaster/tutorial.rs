//! The tutorial's commands, as a newcomer pastes them: every block, in order, in one shell.

use quorate_tests::manual::{self, commands};
use quorate_tests::ports;

#[test]
fn commands_are_extracted_only_from_console_blocks() {
    let text = "```console\n$ one \\\n    two\n$ three\n```\nprose\n```toml\n$ no\n```\n";
    assert_eq!(commands(text), ["one \\\n    two", "three"]);
}

#[test]
fn five_commands_give_a_verified_decision_without_a_word_of_clusters() {
    const PAGE: &str = "tutorials/first-decision.md";
    let init = format!("quorate init --port {}", ports::block(6));
    let mut typed = commands(&manual::page(PAGE));
    typed.retain(|command| !command.starts_with("cargo "));
    typed.iter_mut().for_each(|command| *command = command.replace("quorate init", &init));
    let own = typed.iter().filter(|command| command.starts_with("quorate "));
    assert_eq!(own.take_while(|command| *command != "quorate log verify").count(), 4);

    let end = typed.len() - 1;
    let more = ["quorate doctor --all", "cat quorate.toml .quorate/*.toml .quorate/*/*.toml"];
    typed.splice(end..end, more.map(str::to_owned));
    let said = manual::transcript(&manual::run(&typed));
    eprintln!("{said}");
    manual::assert_shows(PAGE, &said);
    assert_eq!(said.matches("\nHello, world\n").count(), 1, "the script ran once\n{said}");
    for word in ["cluster", "member", "probe"] {
        assert!(!said.to_lowercase().contains(word), "{word}:\n{said}");
    }
}

#[test]
#[ignore = "three minutes, mostly the default charter's waits; needs etcd and etcdctl"]
fn every_command_of_the_tutorial_gives_its_documented_result() {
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
        "1 of 3 coordinators answered",
        "unknown: a member may have taken writes that no reading shows",
        "decision kv/1  effective",
        "written before the loss\n",
        "Cluster kv serves. Still declared dead: n2, n3",
        "n2 at 127.0.0.1, n3 at 127.0.0.1",
        "✔ verified against the pinned charter",
        "contains     3 decisions, 3 outcomes",
        "VERIFICATION_FAILED",
    ];
    manual::assert_has(&said, &told);
    manual::assert_shows("tutorial.md", &said);
    let printed = String::from_utf8_lossy(&output.stdout);
    assert_eq!(printed.matches(", started, n").count(), 3, "three members\n{said}");
    assert_eq!(printed.matches("\nwritten after the loss\n").count(), 2, "on n2 and n3\n{said}");
    assert!(said.contains("run quorate declare-dead kv"), "`status` names the command\n{said}");
}

#[test]
#[ignore = "four minutes; needs etcd, etcdctl, jq and script"]
fn the_pages_of_the_route_show_what_the_commands_print() {
    let scripts = ["disaster/adopt/etcd", "disaster/adopt/common", "disaster/route"];
    let said = manual::run_script(&scripts, "", "15m");
    eprintln!("{said}");
    for page in ["watch-a-cluster", "arm-a-cluster", "maintain-a-cluster", "respond-to-an-outage"] {
        manual::assert_shows(&format!("how-to/{page}.md"), &said);
    }
    manual::assert_shows("../README.md", &said);
}
