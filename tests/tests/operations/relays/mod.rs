//! Real relays, from PyPI's `nostr-relay`, behind what `init` writes.

use quorate_tests::manual;

#[test]
#[ignore = "a minute; needs jq, curl, and nostr-relay beside QUORATE_PYTHON"]
fn two_flooders_are_banned_through_the_files_of_real_relays() {
    manual::run_script(&["operations/relays/flood"], crate::data::OPTIONS, "10m");
}
