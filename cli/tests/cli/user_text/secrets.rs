//! A key in the wrong place is not repeated in an error.

use std::fs;

use super::{init, read, run_in};

const KEY: &str = "p/operators/ana/key.pem";

#[test]
fn no_error_quotes_a_misplaced_key() {
    let directory = tempfile::tempdir().expect("a directory");
    let directory = directory.path();
    init(directory, "p");
    let pem = read(&directory.join(KEY));
    let body = pem.lines().nth(1).expect("the key");
    let secret = &body[22..];
    let assert_hidden = |arguments: &[&str], content: &str| {
        let ran = run_in(directory, arguments);
        let shown = ran.out + &ran.err;
        assert!(ran.code != Some(0) && shown.contains("error"), "{arguments:?}: {shown}");
        let bytes = format!("{:?}", &secret.as_bytes()[..8]);
        let leaks = shown.contains(&secret[..12]) || shown.contains(bytes.trim_matches(['[', ']']));
        assert!(!leaks, "{arguments:?} with {content}: {shown}");
    };
    let commands: [&[&str]; 9] = [
        &["sign", "--key", KEY, "wrong"],
        &["charter", "show", "--next", "--file", "wrong"],
        &["log", "verify", "wrong", "--charter", "p/charter.leaf"],
        &["log", "verify", "p/charter.leaf", "--charter", "wrong"],
        &["playbook", "check", "wrong"],
        &["status", "--client-config", "wrong"],
        &["status", "--identity", "p/operators/ben", "--endpoints", "1=127.0.0.1:1"],
        &["coordinator", "run", "--config", "wrong"],
        &["agent", "run", "--config", "wrong"],
    ];
    for content in [
        format!("{secret}\n"),
        pem.replace('\n', " ") + "\n",
        format!("KEY={secret}\n"),
        format!("key = \"{secret}\"\n"),
        format!("\"{secret}\" = 1\n"),
        format!("{{\"{secret}\": 1}}\n"),
        format!("quorate-charter/v1\norigin {secret}\n"),
        format!("{secret}\n\n— a AAAAAAAA\n"),
    ] {
        for file in ["wrong", "p/operators/ben/tls.pem"] {
            fs::write(directory.join(file), &content).expect("written");
        }
        commands.iter().for_each(|arguments| assert_hidden(arguments, &content));
    }
    // The key itself in place of its path.
    assert_hidden(&["sign", "--out", "-", "p/charter.leaf", "--key", &pem], "no file");
    assert_hidden(&["sign", "--out", "-", "p/charter.leaf", "--key", body], "no file");
}
