//! Control and bidirectional characters never reach a terminal.

use std::fs;

use serde_json::{Value, json};

use super::{amend, init, pasted, read, run_in};
use crate::support::site::Site;
use crate::support::text;

const FOREIGN: &str = "\u{1b}[31mMARKER\nSECOND\u{9b}2J\u{202e}\r\u{7f}";

#[track_caller]
fn assert_inert(shown: &str) {
    assert!(shown.contains("MARKER"), "{shown}");
    assert!(!shown.contains("\u{1b}[31mMARKER") && !shown.contains("\nSECOND"), "{shown:?}");
    assert!(!shown.contains(['\u{9b}', '\u{202e}', '\r', '\u{7f}']), "{shown:?}");
}

#[test]
fn files_and_arguments_are_escaped_in_every_format() {
    let directory = tempfile::tempdir().expect("a directory");
    init(directory.path(), "p");
    let write = |name, text: String| fs::write(directory.path().join(name), text).expect("written");
    write("evidence.json", json!({ FOREIGN: 1 }).to_string());
    write("playbook.toml", format!("{} = 1\n", json!(FOREIGN)).replace('\u{7f}', ""));
    let commands: [&[&str]; 5] = [
        &["log", "verify", "evidence.json", "--charter", "p/charter.leaf"],
        &["playbook", "check", "playbook.toml"],
        &["log", "verify", FOREIGN],
        &["status", "--timeout", FOREIGN],
        &[FOREIGN],
    ];
    for arguments in commands {
        for format in ["table", "json", "yaml"] {
            let flags = ["--color", "always", "-o", format];
            assert_inert(&run_in(directory.path(), &[&flags, arguments].concat()).err);
        }
    }
    let error = run_in(directory.path(), &["log", "verify", FOREIGN, "-o", "json"]);
    assert_eq!(error.refused(1, "FILE_FAILED")["metadata"]["path"], FOREIGN);
}

/// One deployment covers an adapter's text, a hostile target's name and a long reason in a decision.
#[test]
fn an_adapters_text_is_escaped_and_the_breakers_remedy_is_quoted() {
    const TARGET: &str = "-s:$(touch${IFS}marker)'";
    let mut site = Site::new();
    amend(&site, |line| match line.split(' ').collect::<Vec<_>>()[..] {
        ["budget", "*", name, ..] => format!("budget * {name} 100 60000 0"),
        _ => line.replace("retry-cap 3/", "retry-cap 1/"),
    });
    // A fake adapter, which gives this answer to every call.
    let answer = json!({
        "witness": {"x": "0"}, "changes": ["x"], "preconditions": [{"name": "ok", "held": true}],
        "answer": "applied", "detail": FOREIGN, "effect": "ineffective",
    });
    let answer = site.write("answer.json", answer.to_string());
    let config = site.prod().join("agent-n1/agent.toml");
    let command = json!(["cat", answer]);
    let adapter =
        format!("\n[adapter.exec]\ncommand = {command}\nkinds = [\"restart-dependency\"]\n");
    fs::write(&config, read(&config) + &adapter).expect("written");
    site.start_agent("n1", &["--config", text(&config), "--log-format", "pretty"]);

    let reason = "障".repeat(1_000);
    let approved = || {
        let create = ["proposal", "create", "--executor", "n1", "--reason", &reason, "--confirm"];
        let act = ["-o", "json", "--", "restart-dependency", TARGET];
        let opened = site.quorate(&[&create[..], &act].concat()).good();
        let opened: Value = serde_json::from_str(&opened).expect("JSON");
        let id = opened["proposal"]["id"].as_str().expect("an id").to_owned();
        for who in ["ana", "ben", "chen"] {
            // The last vote may find the proposal decided.
            site.quorate(&["vote", "approve", &id, "--context", who, "--confirm"]);
        }
        id
    };
    approved();
    site.wait("the outcome", |site| {
        let shown = site.quorate(&["decision", "show", "1"]).out;
        shown.contains("ineffective").then_some(())
    });
    assert_inert(&read(&site.file("agent-n1.log")));

    let second = approved();
    let shown = site.quorate(&["proposal", "show", &second]).good();
    let remedy = shown.lines().find(|line| line.contains("quorate budget reset")).expect(&shown);
    let words = pasted(&site.prod(), remedy);
    assert_eq!(words.last().map(String::as_str), Some(TARGET));
    assert!(!site.prod().join("marker").exists());
    site.quorate(&words.iter().map(String::as_str).collect::<Vec<_>>()).good();
}
