//! Snapshots of the help and of usage errors, and the CLI reference that is generated from the help.
//!
//! `TRYCMD=overwrite UPDATE_REFERENCE=1 cargo test -p quorate --test cli help::` rewrites them.

use std::process::Command;

use quorate_harness::process::write_executable;

#[test]
fn help_and_errors_match_the_recorded_output() {
    // trycmd cannot remove an inherited variable, such as the user's QUORATE_CONFIG.
    let directory = tempfile::tempdir().expect("a directory");
    let program = directory.path().join("quorate");
    write_executable(
        &program,
        "#!/bin/sh\nexec env -i COLUMNS=100 NO_COLOR=1 \"$PROGRAM\" \"$@\"\n",
    );
    trycmd::TestCases::new()
        .register_bin("quorate", program)
        .case("tests/cmd/*.trycmd")
        .env("PROGRAM", env!("CARGO_BIN_EXE_quorate"));
}

/// Appends the help of the command at `path`, and of its subcommands, to `page`.
fn add_help(path: &[&str], page: &mut String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    let output = command.env_clear().env("COLUMNS", "100").arg("help").args(path).output();
    let help = String::from_utf8(output.expect("it runs").stdout).expect("UTF-8");
    assert!(help.contains("Usage: "), "{path:?}: {help}");
    // The global options are shown once, at the top.
    let is_global =
        |section: &str| section.starts_with("Output:") || section.starts_with("Connection:");
    let sections = help.trim_end().split("\n\n").filter(|it| path.is_empty() || !is_global(it));
    let lines = sections.collect::<Vec<_>>().join("\n\n");
    let is_shown = |line: &&str| {
        path.is_empty()
            || !["-h, --help ", "-V, --version "].iter().any(|it| line.trim_start().starts_with(it))
    };
    let text = lines.lines().filter(is_shown).map(str::trim_end).collect::<Vec<_>>().join("\n");
    let text = text.replace("\n\nOptions:\n\n", "\n\n");
    let (level, name) =
        ("#".repeat(path.len().max(1) + 1), [&["quorate"], path].concat().join(" "));
    *page +=
        &format!("\n{level} {name}\n\n```text\n{}\n```\n", text.trim_end_matches("\n\nOptions:"));

    // The top level has several lists, one for each task.
    let (first, end) =
        if path.is_empty() { ("In an incident:", "Options:") } else { ("Commands:", "") };
    let listed = help.lines().skip_while(|line| *line != first).take_while(|line| *line != end);
    for line in listed.filter(|line| line.starts_with("  ") && !line.starts_with("   ")) {
        let name = line.split_whitespace().next().expect("a name");
        add_help(&[path, &[name]].concat(), page);
    }
}

#[test]
fn the_cli_reference_is_the_help_of_every_command() {
    const UPDATE: &str = "UPDATE_REFERENCE=1 cargo test -p quorate --test cli help::";
    let mut page = format!(
        "# Command line\n\n<!-- Generated from the help: {UPDATE} -->\n\n\
         The options under `Output` and `Connection` apply to every command. Exit codes and error \
         reasons are in\n[Reasons and exit codes](reasons.md).\n"
    );
    add_help(&[], &mut page);
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/cli.md");
    if std::env::var_os("UPDATE_REFERENCE").is_some() {
        std::fs::write(path, &page).expect("written");
    }
    assert!(
        std::fs::read_to_string(path).is_ok_and(|it| it == page),
        "{path} is out of date; run {UPDATE}"
    );
}
