//! Suggested commands survive a shell.

use quorate_attest::shell;

use super::{init, pasted};

const AWKWARD: [&str; 9] = [
    "my site",
    "$(touch marker)`touch marker`;touch marker",
    "it's \"so\" \\n 100%s !!",
    "-rf",
    "~",
    "*",
    "-a\tb\nc's %s \\0\u{1b}[31m",
    "日本 \u{202e}x",
    "=x",
];

#[test]
fn a_shell_passes_every_value_on_unchanged() {
    let directory = tempfile::tempdir().expect("a directory");
    for value in AWKWARD.into_iter().chain([""]) {
        let command = shell::quorate("budget reset").argument(value).option("--reason", value);
        let line = command.to_string();
        assert!(!line.contains(quorate_attest::terminal::is_unsafe), "{line:?}");
        let attached = format!("--reason={value}");
        let expected = match value.starts_with('-') {
            true => ["budget", "reset", &attached, "--", value],
            false => ["budget", "reset", value, "--reason", value],
        };
        assert_eq!(pasted(directory.path(), &line), expected);
    }
    assert!(!directory.path().join("marker").exists());
}

#[test]
fn the_steps_after_init_name_any_directory() {
    let directory = tempfile::tempdir().expect("a directory");
    for folder in [AWKWARD[0], AWKWARD[1], AWKWARD[3], AWKWARD[6]] {
        let answer = init(directory.path(), folder);
        let words = pasted(directory.path(), answer["nextSteps"][0].as_str().expect("a step"));
        let config = format!("{folder}/coordinator-1/coordinator.toml");
        let expected = match folder.starts_with('-') {
            true => vec![format!("--config={config}")],
            false => vec!["--config".to_owned(), config],
        };
        assert_eq!(words[2..], expected);
    }
    assert!(!directory.path().join("marker").exists());
}
