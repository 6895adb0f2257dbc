//! Operators of four parties veto, pause, override and act through real coordinators.

use quorate_attest::charter::Charter;
use quorate_attest::text::Statement as _;

use crate::support::RunOutput;
use crate::support::site::Site;

const OPERATORS: [&str; 4] = ["ana", "ben", "chen", "dara"];

/// Gives each operator a party of that name. The member n3 is chen's, and dara owns no member.
fn four_parties() -> Site {
    let site = Site::with_options(&["--operators", &OPERATORS.join(",")]);
    let mut next =
        Charter::parse(&site.quorate(&["charter", "show", "--next"]).good()).expect("a charter");
    next.set_parties();
    for (at, name) in OPERATORS.into_iter().enumerate() {
        let party = name.parse().expect("a party");
        if let Some(member) = next.member.get_mut(at) {
            member.domain = name.parse().ok();
            next.set_party_of_coordinator(at as u64 + 1, &party);
        }
        next.operator[at].domain = Some(party);
    }
    site.write("next.txt", next.text());
    let mut amend = vec!["submit", "--confirm=example.org/prod"];
    for who in ["ana", "ben", "chen"] {
        let key = format!("prod/operators/{who}/key.pem");
        site.write(who, site.by(who, &["sign", "--out", "-", "--key", &key, "next.txt"]).good());
        amend.push(who);
    }
    site.by("ana", &amend).good();
    site
}

#[track_caller]
fn assert_says(ran: &RunOutput, succeeds: bool, words: &str) {
    let said = format!("{}{}", ran.out, ran.err).split_whitespace().collect::<Vec<_>>().join(" ");
    assert!((ran.code == Some(0)) == succeeds && said.contains(words), "{words}: {said}");
}

#[test]
fn commands_count_parties_and_say_how_many_are_missing() {
    let site = four_parties();
    assert_says(&site.by("ana", &["charter", "show"]), true, "3 of 4 parties decide");

    let pause = ["automation", "pause", "--for", "1h", "--reason", "maintenance"];
    assert_says(&site.by("chen", &pause), true, "1 of 2 parties have paused");
    assert!(site.by("ana", &["status"]).out.contains("paused for its own members only"));
    site.by("dara", &pause).good();
    assert_eq!(site.json(&["status"])["clusters"][0]["paused"], true);

    let create = ["proposal", "create", "restart", "member:n3", "--confirm", "--reason", "slow"];
    let opened = site.json(&create);
    let id = opened["proposal"]["id"].as_str().expect("an id");
    let veto = |who, reason| site.by(who, &["proposal", "veto", id, "--reason", reason]);
    assert_says(&veto("chen", "ours"), false, "other parties than the target's");
    assert_says(&veto("ben", "not now"), true, "a veto by 1 of 2 parties: not now");

    let first = ["override", "sign", "--rule", "pause", "--proposal", id, "--reason", "urgent"];
    assert_says(&site.by("ana", &first), false, "1 of 3 parties");
    site.by("ana", &[&first[..], &["--out", "1.note"]].concat()).good();
    assert_says(&site.by("ben", &["sign", "1.note"]), true, "1 more party (chen or dara)");
    assert_says(&site.by("ben", &["submit", "1.note"]), false, "2 of 3 parties");
    site.by("dara", &["sign", "1.note"]).good();
    site.by("dara", &["submit", "1.note", "--dry-run"]).good();

    assert_says(&veto("dara", "no need"), true, "by ben: not now; by dara: no need");
    let ended = site.json(&["proposal", "show", id]);
    assert_eq!(ended["proposal"]["state"], "PROPOSAL_STATE_VETOED", "{ended}");

    let reset = site.by("ana", &["budget", "reset", "member:n1", "--reason", "repaired"]);
    assert_says(&reset, false, "1 of 2 parties");
    let file = reset.err.split_whitespace().find(|it| it.starts_with("act-")).expect("a file");
    site.by("ana", &["sign", file]).good();
    assert_says(&site.by("ana", &["submit", file]), false, "1 of 2 parties");
    assert_says(&site.by("ben", &["sign", file]), true, "repaired");
    let cosigned = site.by("ben", &["submit", file, "-o", "json"]).good();
    let cosigned: serde_json::Value = serde_json::from_str(&cosigned).expect("JSON");
    site.certified(cosigned["leafIndex"].as_str().expect("a leaf"));
    site.verified(&site.export(), &[]);
}
