//! The file that is exported from a frozen deployment differs in nothing from its charter.

use std::fs;

use serde_json::json;

use super::site::Site;

#[tokio::test(flavor = "multi_thread")]
async fn the_fourth_releases_deployment_is_exported_and_apply_finds_no_difference() {
    let mut site = Site::of("released-4");
    site.start(&[1, 4, 5], &["n1", "n2", "n3"]);
    site.until_says("apply --export @quorate.toml", true, "quorate.toml").await;
    let text = fs::read_to_string(site.copy.path("quorate.toml")).expect("the file");
    let file: toml::Table = text.parse().expect("TOML");
    assert_eq!(file["host"]["n1"]["agent"]["action"]["execute_ms"].as_integer(), Some(900_000));
    assert_eq!(site.json("ana", "apply --export @quorate.toml")["changed"], false);

    let assert_matches = || {
        let applied = site.json("ben", "apply @quorate.toml CONFIRM");
        let state = ["changed", "waiting", "changes", "warnings"].map(|key| &applied[key]);
        assert_eq!(json!(state), json!([false, false, [], []]), "{text}");
    };
    assert_matches();
    site.upgrade("").await;
    assert_matches();
}
