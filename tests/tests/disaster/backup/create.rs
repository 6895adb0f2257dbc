//! `backup create` and `log verify` of a backup.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Output;

use quorate_attest::id::Digest;
use quorate_tests::binary;

use super::{assert_fails, json, path, with_one_decision};

pub(super) fn fixture(name: &str) -> String {
    format!("{}/fixtures/backup-1/{name}", env!("CARGO_MANIFEST_DIR"))
}

/// Replaces the checksum in the last line by the right one.
fn with_new_checksum(backup: &str) -> Vec<u8> {
    let (body, _) = backup.rsplit_once("end sha256:").expect("the last line");
    format!("{body}end {}\n", Digest::of(body.as_bytes())).into_bytes()
}

/// Returns unusable variants of the frozen backup, each with a part of its refusal.
pub(super) fn unusable() -> Vec<(Vec<u8>, &'static str)> {
    let text = fs::read_to_string(fixture("quorate.backup")).expect("the fixture");
    let bytes = text.as_bytes();
    let at = |words: &str| text.find(words).unwrap_or_else(|| panic!("{words}"));
    let cuts = [0, 5, 18, 22, at("leaf 1 "), at("record "), at("end sha256:"), bytes.len() - 1];
    let mut all: Vec<_> = cuts.map(|cut| (bytes[..cut].to_vec(), "truncated")).into();
    let changed = |from: &str, to: &str| {
        assert!(text.contains(from), "{from}");
        text.replacen(from, to, 1)
    };
    let other_record = changed("quorate-record/v1", "quorate-record/v9");
    let without_record = format!("{}{}", &text[..at("record ")], &text[at("config ")..]);
    all.extend([
        (changed("leaf 1 ", "leaf 2 ").into_bytes(), "entry 1"),
        (with_new_checksum(&changed("leaf 1 ", "leaf 2 ")), "entry 1"),
        (other_record.clone().into_bytes(), "checksum does not match"),
        (with_new_checksum(&other_record), "no leaf names its record"),
        (without_record.into_bytes(), "checksum does not match"),
        (changed("id = 1", "id = 2").into_bytes(), "checksum does not match"),
        (changed("\nlog ", "\nlog 99999").into_bytes(), "damaged at byte 18"),
        (format!("{text}{text}").into_bytes(), "bytes follow its end"),
        (text.replace('\n', "\r\n").into_bytes(), "line ends were converted"),
        (changed("quorate-backup/v1", "quorate-backup/v2").into_bytes(), "it has format 2"),
        (fs::read(fixture("charter.leaf")).expect("the charter"), "not a Quorate backup"),
    ]);
    all
}

fn verify(backup: &Path, charter: &str) -> Output {
    let backup = backup.display().to_string();
    binary::run(&["log", "verify", &backup, "--charter", charter, "-o", "json"], None)
}

#[test]
fn the_frozen_backup_verifies() {
    let output = verify(Path::new(&fixture("quorate.backup")), &fixture("charter.leaf"));
    let shown: serde_json::Value = serde_json::from_slice(&output.stdout).expect("JSON");
    assert_eq!((&shown["size"], &shown["records"]), (&"3".into(), &1.into()), "{shown}");
    assert_eq!(shown["trust"], "pinned");
}

#[test]
fn a_truncated_changed_or_foreign_backup_does_not_verify() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    for (bytes, message) in unusable() {
        fs::write(&file, bytes).expect("the backup");
        // `log verify` takes other files too, and names them all.
        let message =
            if message == "not a Quorate backup" { "an export, a backup" } else { message };
        assert_fails(&verify(file.path(), &fixture("charter.leaf")), 3, message);
    }
    let output =
        verify(Path::new(&fixture("quorate.backup")), &fixture("../released/charter.leaf"));
    assert_fails(&output, 3, "belongs to another deployment");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs a deployment"]
async fn a_backup_holds_the_coordinators_state_and_a_key_only_on_request() {
    let mut deployment = with_one_decision().await;
    let file = path(&deployment, "plain.backup");
    let created = json(&deployment, &["backup", "create", &file]);
    let status = deployment.operator("o1").client.status_of(1, true).await.expect("a status");
    assert_eq!(created["ledgerHash"], status.ledger_hash);
    assert_eq!((&created["records"], &created["missingRecords"]), (&1.into(), &0.into()));
    assert_eq!(json(&deployment, &["log", "verify", &file]), created);
    assert_eq!(fs::metadata(&file).expect("the file").permissions().mode() & 0o777, 0o600);
    assert_fails(&deployment.quorate("o1", &["backup", "create", &file]), 1, "FILE_EXISTS");

    let config = path(&deployment, "coordinator-1/coordinator.toml");
    let piped = |more: &[&str]| {
        let arguments = [&["backup", "create", "-", "--config", &config], more].concat();
        let output = deployment.quorate("o1", &arguments);
        let progress = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() && progress.contains("copied 3 of 3 leaves"), "{progress}");
        String::from_utf8(output.stdout).expect("text")
    };
    let read = |name: &str| {
        fs::read_to_string(path(&deployment, &format!("coordinator-1/{name}"))).expect("a file")
    };
    let (without_keys, with_keys) = (piped(&[]), piped(&["--with-keys"]));
    assert!(without_keys.contains(&read("tls.pem")) && !without_keys.contains("PRIVATE KEY"));
    assert!(with_keys.contains(&read("tls.key")));
    assert_eq!(with_keys.matches("BEGIN PRIVATE KEY").count(), 1, "the cosigning key is in it");

    // A backup that fails leaves no file.
    let (other, charter) = (path(&deployment, "other.backup"), fixture("charter.leaf"));
    let output = deployment.quorate("o1", &["backup", "create", &other, "--charter", &charter]);
    assert_fails(&output, 3, "belongs to another deployment");
    let names = fs::read_dir(&deployment.root).expect("the folder").flatten();
    assert!(!names.map(|it| it.file_name()).any(|it| it.to_string_lossy().starts_with("other")));

    // The last coordinator still gives a backup, which reports the record that it has lost.
    deployment.kill_coordinators(&[2, 3]);
    fs::remove_dir_all(path(&deployment, "coordinator-1/data/records")).expect("the records");
    let last = json(&deployment, &["backup", "create", &other, "--stale", "--timeout", "3s"]);
    assert_eq!((&last["size"], &last["missingRecords"]), (&"3".into(), &1.into()), "{last}");
}
