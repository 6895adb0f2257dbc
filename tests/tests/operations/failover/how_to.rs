//! Failovers of PostgreSQL and of a validator, as an operator types them.

use std::path::Path;

use quorate_harness::ports;
use quorate_tests::{binary, manual};

/// Returns a script's lines with free ports. The script's members listen at 7910, 7920 and so on.
fn commands(script: &str) -> Vec<String> {
    let (first, members) = (ports::block(12), ports::block(16));
    script.lines().map(|line| manual::on_ports(line, first, members, 7)).collect()
}

#[test]
#[ignore = "needs root, PostgreSQL and fence-agents; about 3 min"]
fn the_postgres_how_to_fails_over_and_switches_back() {
    let mut typed = commands(include_str!("postgres_commands.sh"));
    let last = typed.pop().expect("commands");
    // PostgreSQL does not run as root, and its user may not be able to reach the build directory.
    let script = format!(
        "set -euo pipefail\nend() {{ {last} || true; wait; }}\ntrap end EXIT\nset -x\n{}\n",
        typed.join("\n")
    );
    let output = manual::run(&[
        format!("cp --remove-destination '{}' bin/quorate", binary::quorate().display()),
        format!("cat > page.sh <<'END_OF_PAGE'\n{script}END_OF_PAGE"),
        "chown postgres: . && HOME=$PWD setpriv --reuid=postgres --regid=postgres --clear-groups bash page.sh"
            .to_owned(),
        "true".to_owned(),
    ]);
    let said = manual::transcript(&output);
    manual::assert_has(&said, &["written before the loss\n", "GATE_CLOSED", "n1 is the primary\n"]);
}

#[test]
#[ignore = "needs neo-go and fence-agents; about 4 min"]
fn the_validator_how_to_never_has_two_signers_and_revokes_the_key() {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR"));
    let (sampler, deploy) =
        (tests.join("tests/operations/failover/signers.sh"), tests.with_file_name("deploy"));
    let mut typed = commands(include_str!("validator_commands.sh"));
    typed.insert(0, format!("ln -s '{}' deploy; bash '{}' &", deploy.display(), sampler.display()));
    typed.insert(typed.len() - 1, "echo signers: $(uniq signers)".to_owned());
    let said = manual::transcript(&manual::run(&typed));
    // Either standby may have one block more at the failover.
    assert!(
        ["s1", "s2"].iter().any(|it| said.contains(&format!("\nsigners: n1 {it}\n"))),
        "{said}"
    );
    manual::assert_has(&said, &["GATE_CLOSED", "\nthe key is replaced\n"]);
}
