//! `ban` and `view-change` against real coordinators without agents: what they ask for, and that
//! repeating them opens nothing twice. `neo::guides` runs both to their end.

use serde_json::Value;

use crate::support::RunOutput;
use crate::support::site::Site;

fn run(site: &Site, line: &str) -> RunOutput {
    site.quorate(&line.split(' ').collect::<Vec<_>>())
}

/// Returns the only proposal.
#[track_caller]
fn only_proposal(site: &Site) -> Value {
    let listed = site.json(&["proposal", "list"]);
    let [only] = listed["proposals"].as_array().expect("a list").as_slice() else {
        panic!("not one proposal: {listed}")
    };
    site.json(&["proposal", "show", only["id"].as_str().expect("an id")])["proposal"].clone()
}

#[test]
fn a_ban_prints_the_complete_command_and_two_operators_vote_on_one_proposal() {
    let site = Site::without_members();
    let error = run(&site, "ban -o json").refused(2, "BAD_ARGUMENT");
    assert_eq!(error["help"], "quorate ban -o json MEMBER --reason WHY --confirm");
    let unknown = run(&site, "ban n9");
    assert!(unknown.code != Some(0) && unknown.err.contains("n1, n2, n3"), "{}", unknown.err);
    let error = run(&site, "ban n4 --reason lies -o json").refused(6, "NOT_CONFIRMED");
    assert_eq!(error["help"], "quorate ban n4 --reason lies -o json --confirm");

    for _ in 0..2 {
        let ran = run(&site, "ban n4 --reason lies --ttl 1h --confirm --no-wait");
        assert!(ran.err.contains("quorate vote approve "), "{}", ran.err);
        ran.good();
    }
    let shorter = run(&site, "ban --ttl 5m --confirm --no-wait --context ben -o json");
    let error = shorter.refused(2, "BAD_ARGUMENT");
    assert!(error["help"].to_string().contains("quorate proposal veto "), "{error}");
    assert_eq!(only_proposal(&site)["tally"]["approved"].as_array().map(Vec::len), Some(1));
    // The second operator need not name the member.
    run(&site, "ban --confirm --no-wait --context ben").good();
    let ban = only_proposal(&site);
    assert_eq!(ban["target"], "member:n4");
    assert!(ban["params"].to_string().contains("3600000"), "{ban}");
    assert_eq!(ban["tally"]["approved"].as_array().map(Vec::len), Some(2), "{ban}");

    // An operator who has voted is not asked again.
    let waited = run(&site, "ban --wait=5s -o json");
    assert_eq!(waited.err.matches("  expires in ").count(), 1, "{}", waited.err);
    let error = waited.refused(9, "WAIT_TIMED_OUT");
    assert_eq!(error["help"], "quorate ban --wait=5s -o json");
}

#[test]
fn a_view_change_without_a_reported_stall_needs_its_member_and_height() {
    let site = Site::without_members();
    let error = run(&site, "view-change -o json").refused(7, "EXPECTATION_FAILED");
    let by_hand = "quorate view-change MEMBER --cluster shop --height N";
    assert!(error["help"].as_str().is_some_and(|help| help.contains(by_hand)), "{error}");
    let error = run(&site, "view-change --height 41 -o json").refused(2, "BAD_ARGUMENT");
    assert_eq!(error["help"], "quorate view-change --height 41 -o json MEMBER --confirm");

    for _ in 0..2 {
        run(&site, "view-change n3 --height 41 --confirm --no-wait").good();
    }
    let other = "view-change --height 41 --param view=2 --confirm --no-wait --context ben -o json";
    let error = run(&site, other).refused(2, "BAD_ARGUMENT");
    assert!(error["message"].to_string().contains("it lacks --param view=2"), "{error}");
    let proposal = only_proposal(&site);
    assert_eq!(proposal["kind"], "force-view-change");
    assert_eq!(proposal["reason"], "stalled at height 41");
}
