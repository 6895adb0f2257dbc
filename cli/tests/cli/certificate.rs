//! Offline verification accepts the good certificate and refuses every other file.

use std::fs;

use crate::support::{example, quorate, text};

#[test]
fn a_certificate_verifies_and_names_the_step_that_fails() {
    let directory = tempfile::tempdir().expect("a directory");
    let charter = example("charter.leaf");
    let path = directory.path().join("1.tlog-proof");
    let proof = fs::read_to_string(example("decision.tlog-proof")).expect("an example");
    let verify =
        || quorate(&["log", "verify", text(&path), "--charter", text(&charter), "-o", "json"]);
    fs::write(&path, &proof).expect("written");
    let view: serde_json::Value = serde_json::from_str(&verify().good()).expect("JSON");
    assert_eq!((&view["token"], &view["have"]), (&"1.1".into(), &4.into()));
    for (from, to, step) in [
        ("index 1\n", "index 01\n", "1"),
        ("\nquorate.example/testnet/1-0f", "\nquorate.example/testnet/1-0e", "2"),
        ("index 1\n", "index 0\n", "4"),
    ] {
        fs::write(&path, proof.replacen(from, to, 1)).expect("written");
        let error = verify().refused(3, "VERIFICATION_FAILED");
        assert_eq!(error["metadata"]["step"], step, "{from:?} → {to:?}: {error}");
    }
    fs::write(&path, &proof).expect("written");
    quorate(&["log", "verify", text(&path), "-o", "json"]).refused(2, "BAD_ARGUMENT");
}

#[test]
fn a_certificate_of_no_or_any_size_is_refused_at_once() {
    let directory = tempfile::tempdir().expect("a directory");
    let charter = example("charter.leaf");
    let proof = fs::read_to_string(example("decision.tlog-proof")).expect("an example");
    let path = directory.path().join("1.tlog-proof");
    let lines = proof.clone() + &"\u{2014} quorate.example/nobody AAAAAAAA\n".repeat(1_000_000);
    for (what, certificate) in [
        ("nothing", String::new()),
        ("10 MB", "a".repeat(10_000_000)),
        ("a million signature lines", lines),
    ] {
        fs::write(&path, certificate).expect("written");
        let verify =
            quorate(&["log", "verify", text(&path), "--charter", text(&charter), "-o", "json"]);
        let error = verify.refused(3, "VERIFICATION_FAILED");
        assert!(!error["message"].as_str().unwrap_or_default().is_empty(), "{what}: {error}");
    }
}
