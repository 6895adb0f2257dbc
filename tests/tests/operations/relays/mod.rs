//! Real relays, from PyPI's `nostr-relay`, behind what `init` writes.

use quorate_attest::shell;
use quorate_tests::manual;

#[test]
#[ignore = "a minute; needs jq, curl, and nostr-relay beside QUORATE_PYTHON"]
fn two_flooders_are_banned_through_the_files_of_real_relays() {
    let python = std::env::var("QUORATE_PYTHON").expect("a Python with .ci/requirements.txt");
    let settings = format!("POLL_SECONDS=0.5; export PYTHON={}", shell::command([python.as_str()]));
    manual::run_script(&["operations/relays/flood"], &settings, "10m");
}
