//! Users' text stays text: in suggested commands, on terminals, in reasons and in errors.

mod commands;
mod reasons;
mod secrets;
mod terminal;

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::support::site::Site;
use crate::support::{RunOutput, command, text};

/// Runs `init` in `directory`, and returns its answer.
fn init(directory: &Path, folder: &str) -> serde_json::Value {
    let flags = ["--network", "example.org/prod", "--cluster", "shop", "--members", "n1,n2,n3"];
    let arguments = [&["init", "-o", "json"][..], &flags, &["--", folder]].concat();
    serde_json::from_str(&run_in(directory, &arguments).good()).expect("JSON")
}

fn run_in(directory: &Path, arguments: &[&str]) -> RunOutput {
    command().current_dir(directory).args(arguments).output().expect("it runs").into()
}

/// Returns the arguments that `quorate` gets when a shell in `directory` runs `line`.
fn pasted(directory: &Path, line: &str) -> Vec<String> {
    let script = format!("quorate() {{ printf '%s\\0' \"$@\"; }}; {line}");
    let output = Command::new("sh").current_dir(directory).args(["-c", &script]).output();
    RunOutput::from(output.expect("sh runs"))
        .good()
        .split_terminator('\0')
        .map(str::to_owned)
        .collect()
}

/// Puts the next charter in force, with each line passed through `edit`.
fn amend(site: &Site, edit: impl Fn(&str) -> String) {
    let next = site.quorate(&["charter", "show", "--next"]).good();
    let next = site.write("next.txt", next.lines().map(|it| edit(it) + "\n").collect::<String>());
    let [ana, ben] = ["ana", "ben"].map(|who| {
        let key = site.prod().join(format!("operators/{who}/key.pem"));
        site.write(
            who,
            site.quorate(&["sign", "--out", "-", "--key", text(&key), text(&next)]).good(),
        )
    });
    let notes = [text(&ana), text(&ben), "--confirm=example.org/prod"];
    site.json(&[&["submit"][..], &notes].concat());
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).expect("a text file")
}
