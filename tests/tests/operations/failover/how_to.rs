//! The tutorials of failover, as a reader pastes them.

use std::path::Path;

use quorate_harness::ports;
use quorate_tests::{binary, manual};

/// Returns a page's commands with free ports. The page's members listen at 7910, 7920 and so on.
fn commands(page: &str) -> Vec<String> {
    let (first, members) = (ports::block(12), ports::block(16));
    let with_free_ports = |command: String| manual::on_ports(&command, first, members, 7);
    manual::commands(&manual::page(page)).into_iter().map(with_free_ports).collect()
}

#[test]
#[ignore = "needs root, PostgreSQL and fence-agents; about 3 min"]
fn the_postgres_how_to_fails_over_and_switches_back() {
    let mut typed = commands("tutorials/postgres-failover.md");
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
    let mut typed = commands("tutorials/validator-failover.md");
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
