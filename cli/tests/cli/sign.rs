//! `sign` and `submit`: one file, the mailboxes, and the input that they refuse.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use crate::offline::init;
use crate::support::site::Site;
use crate::support::{RunOutput, quorate, text};

const REQUEST: &str = "start:origin=example.org/prod/1-0f0e0d0c0b0a09080706050403020100,epoch=1,\
    cluster=shop,member=n2,decision=0,time=1790000000000,nonce=000102030405060708090a0b0c0d0e0f";

/// Writes a deployment that does not run, and returns it with the draft of an amendment.
fn draft(directory: &Path) -> (PathBuf, PathBuf) {
    let (prod, next) = (init(directory), directory.join("next.charter"));
    let leaf = prod.join("charter.leaf");
    let draft = quorate(&["charter", "set", "grace=90s", "--file", text(&leaf)]).good();
    fs::write(&next, draft).expect("written");
    (prod, next)
}

fn sign(prod: &Path, who: &str, document: &str, more: &[&str]) -> RunOutput {
    let (key, config) = (prod.join(format!("operators/{who}/key.pem")), prod.join("config.toml"));
    let own = ["sign", document, "--key", text(&key), "--client-config", text(&config)];
    quorate(&[&own[..], &["-o", "json"], more].concat())
}

fn parsed(ran: RunOutput) -> Value {
    serde_json::from_str(&ran.good()).expect("JSON")
}

#[test]
fn a_file_collects_signatures_and_names_who_is_missing() {
    let directory = tempfile::tempdir().expect("a directory");
    let (prod, next) = draft(directory.path());
    let unsigned = fs::read(&next).expect("read");
    let shown = parsed(sign(&prod, "ana", text(&next), &["--dry-run"]));
    assert_eq!(shown["changes"], json!([{"name": "grace", "before": "1m", "after": "1m30s"}]));
    assert_eq!(fs::read(&next).expect("read"), unsigned);
    for _ in 0..2 {
        let first = parsed(sign(&prod, "ana", text(&next), &[]));
        assert_eq!((&first["signedBy"], &first["complete"]), (&json!(["ana"]), &json!(false)));
        assert_eq!(first["missing"]["candidates"], json!(["ben", "chen"]), "{first}");
    }
    let second = parsed(sign(&prod, "chen", text(&next), &[]));
    assert_eq!(second["nextSteps"], json!([format!("quorate submit {}", text(&next))]));
}

#[test]
fn a_refused_signature_changes_no_file() {
    let directory = tempfile::tempdir().expect("a directory");
    let (prod, next) = draft(directory.path());
    sign(&prod, "ana", text(&next), &[]).good();
    let (signed, leaf) = (fs::read_to_string(&next).expect("read"), prod.join("charter.leaf"));
    let pinned = fs::read(&leaf).expect("read");
    for option in ["--reject", "--stays-off", "--survivor-destroyed"] {
        sign(&prod, "ben", text(&next), &[option]).refused(2, "BAD_ARGUMENT");
    }
    sign(&prod, "ben", text(&next), &["--out", text(&leaf)]).refused(1, "FILE_EXISTS");
    sign(&prod, "ben", text(&prod.join("config.toml")), &[]).refused(3, "VERIFICATION_FAILED");
    quorate(&["submit", text(&next), text(&leaf), "-o", "json"]).refused(3, "VERIFICATION_FAILED");
    let other = tempfile::tempdir().expect("a directory");
    let previous = ["--previous", text(&leaf)];
    sign(&init(other.path()), "ben", text(&next), &previous).refused(8, "ROLE_NOT_ALLOWED");
    assert_eq!(fs::read_to_string(&next).expect("read"), signed);
    assert_eq!(fs::read(&leaf).expect("read"), pinned);

    fs::write(&next, signed.replace("grace 90000", "grace 91000")).expect("written");
    let edited = sign(&prod, "ben", text(&next), &[]).refused(3, "VERIFICATION_FAILED");
    assert!(edited["message"].to_string().contains("operator/ana"), "{edited}");
}

#[test]
fn a_gates_request_is_answered_only_whole_and_only_through_the_guard() {
    let directory = tempfile::tempdir().expect("a directory");
    let (prod, permit) = (init(directory.path()), directory.path().join("n2.permit"));
    for who in ["ana", "ben"] {
        sign(&prod, who, REQUEST, &["--out", text(&permit)]).good();
    }
    assert_eq!(fs::read_to_string(&permit).expect("read").matches("\n— ").count(), 2);
    sign(&prod, "chen", &REQUEST[..REQUEST.len() - 1], &[]).refused(2, "BAD_ARGUMENT");
    sign(&prod, "chen", text(&permit), &[]).refused(2, "BAD_ARGUMENT");
    quorate(&["submit", text(&permit), "--dry-run", "-o", "json"]).refused(2, "BAD_ARGUMENT");
}

#[test]
fn the_signature_that_completes_a_shared_amendment_submits_it() {
    let (site, confirm) = (Site::without_members(), "--confirm=example.org/prod");
    let next = site.write("next", site.quorate(&["charter", "set", "grace=90s"]).good());
    let shared = site.json(&["sign", text(&next), "--share"]);
    let id = shared["id"].as_str().expect("an id");
    assert_eq!(shared["nextSteps"], json!([format!("quorate sign {id}")]));
    site.by("ben", &["sign", id, "-o", "json"]).refused(6, "NOT_CONFIRMED");
    let unknown = format!("sha256:{}", "0".repeat(64));
    site.by("ben", &["sign", &unknown, confirm, "-o", "json"]).refused(2, "BAD_ARGUMENT");
    for who in ["ben", "chen"] {
        site.by(who, &["sign", id, confirm]).good();
        assert_eq!(site.json(&["charter", "show"])["charter"]["id"], id);
    }
}
