//! A validator that double-signs is cut off by the others' firewalls without an operator's vote.

use quorate_tests::manual;

#[test]
#[ignore = "needs neo-go, nft, ip, openssl, curl and root; about 60 s"]
fn the_how_to_bans_only_the_double_signer_and_only_once() {
    let commands = manual::commands(&manual::page("tutorials/ban.md"));
    // The page begins with a shell in new namespaces, and ends by stopping every process.
    let [shell, typed @ .., last] = commands.as_slice() else { panic!("too few commands") };
    let script = format!(
        "set -euo pipefail\nend() {{ {last} || true; wait; }}\ntrap end EXIT\nset -x\n{}",
        typed.join("\n")
    );
    let inside = format!("{shell} -c \"$(cat <<'PAGE'\n{script}\nPAGE\n)\"");
    let output = manual::run(&[inside, "true".to_owned()]);
    let (printed, all) = (String::from_utf8_lossy(&output.stdout), manual::transcript(&output));
    eprintln!("{all}");

    for expected in [
        "abstains: the first payload has no valid signature for network 770001",
        "abstains: the first payload is signed with another key than the target's",
        "abstains: the evidence is replayed",
        "\nn1 blocks 192.0.2.4\nn2 blocks 192.0.2.4\nn3 blocks 192.0.2.4\n",
        "\nn4 is behind\n",
        "\nthe same evidence\n",
        "\nn4 has caught up\n",
    ] {
        assert!(printed.contains(expected), "{expected:?} is missing");
    }
    let decisions: Vec<&str> = printed.lines().filter(|line| line.starts_with("chain/")).collect();
    let [ban] = decisions.as_slice() else { panic!("one decision, not {decisions:?}") };
    assert!(ban.contains(" effective ") && ban.contains("ban-peer member:n4"), "{ban}");
}
