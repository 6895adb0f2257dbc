//! Golden scripts of a pure function.
//!
//! A line `> STATE` describes an input, and a line `+ CHANGES` varies the last such state. The indented lines below
//! each are the function's answer, and `UPDATE_GOLDENFILES=1` rewrites them. `#` begins a comment.

use std::fs;
use std::path::{Path, PathBuf};

/// Returns the path and the text of each script in `folder`.
pub fn scripts(folder: &Path) -> Vec<(PathBuf, String)> {
    let paths = fs::read_dir(folder).expect("a folder").map(|it| it.expect("an entry").path());
    paths.map(|path| (path.clone(), fs::read_to_string(path).expect("a script"))).collect()
}

/// Returns the lines of `script` without its answers, each with the state that it describes.
pub fn questions(script: &str) -> Vec<(&str, Option<String>)> {
    let (mut base, mut questions) = ("", Vec::new());
    for line in script.lines().filter(|line| !line.starts_with("  ")) {
        let state = if let Some(state) = line.strip_prefix("> ") {
            base = state;
            Some(state.to_owned())
        } else if let Some(changes) = line.strip_prefix("+ ") {
            Some(format!("{base}; {changes}"))
        } else {
            assert!(line.is_empty() || line.starts_with('#'), "neither state nor comment: {line}");
            None
        };
        questions.push((line, state));
    }
    questions
}

/// Asserts that the scripts in `folder` have the lines that `answer` gives for each state.
pub fn assert_answers(folder: &Path, answer: impl Fn(&str) -> Vec<String>) {
    for (path, script) in scripts(folder) {
        let mut lines = Vec::new();
        for (line, state) in questions(&script) {
            lines.push(line.to_owned());
            lines.extend(state.iter().flat_map(|it| answer(it)).map(|it| format!("  {it}")));
        }
        if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
            fs::write(&path, lines.join("\n") + "\n").expect("the script is written");
            continue;
        }
        let golden = Vec::from_iter(script.lines());
        for at in 0..lines.len().max(golden.len()) {
            assert_eq!(
                lines.get(at).map(String::as_str),
                golden.get(at).copied(),
                "{}:{}: if the change is meant, set UPDATE_GOLDENFILES=1 and review the diff",
                path.display(),
                at + 1
            );
        }
    }
}
