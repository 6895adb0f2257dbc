//! The `tls` commands on files alone: wrong input changes nothing, and a crash loses nothing.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::{Command, Output};
use std::time::{Duration, SystemTime};

use quorate_harness::process::isolated;
use quorate_ops::tls;
use quorate_platform::authority::{Request, RequestError};
use quorate_platform::tls::{TlsMaterial, private_key};
use quorate_tests::binary;
use rcgen::{CertificateParams, KeyPair, SanType};
use serde_json::Value;
use tempfile::TempDir;

use super::assert_refused;

/// A directory in which `init` wrote `prod`. Nothing runs.
struct Files(TempDir);

impl Files {
    fn new() -> Self {
        let files = Self(tempfile::tempdir().expect("a directory"));
        files.json("init prod --network example.org/prod --cluster kv --members n1,n2,n3 --hosts q1.example.org,192.0.2.2,2001:db8::3");
        files
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn command(&self, line: &str) -> Command {
        let mut command = isolated(binary::of_this_build());
        command.args(line.split_whitespace()).current_dir(self.0.path());
        command
    }

    fn run(&self, line: &str) -> Output {
        self.command(line).output().expect("quorate runs")
    }

    #[track_caller]
    fn json(&self, line: &str) -> Value {
        let output = self.run(&format!("{line} -o json"));
        assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
        serde_json::from_slice(&output.stdout).expect("JSON")
    }

    /// Returns the first certificate that a command prints.
    #[track_caller]
    fn certificate(&self, line: &str) -> Value {
        self.json(line)["certificates"][0].take()
    }

    /// Returns the files whose names begin with `tls.` or `ca.`.
    fn tls_files(&self, folder: &str) -> BTreeMap<String, Vec<u8>> {
        let entries = fs::read_dir(self.path(folder)).expect("a folder").flatten();
        let named = entries.map(|entry| (entry.file_name().to_string_lossy().into_owned(), entry));
        named
            .filter(|(name, _)| name.starts_with("tls.") || name.starts_with("ca."))
            .map(|(name, entry)| (name, fs::read(entry.path()).expect("a file")))
            .collect()
    }

    fn assert_usable(&self, folder: &str) {
        let [certificate, key, ca] =
            ["tls.pem", "tls.key", "ca.pem"].map(|name| self.path(folder).join(name));
        TlsMaterial::load(&certificate, &key, &ca).expect("files").verify().expect("accepted");
        assert_eq!(Vec::from_iter(self.tls_files(folder).keys()), ["ca.pem", "tls.key", "tls.pem"]);
    }
}

#[test]
fn certificates_name_the_real_hosts_and_a_renewal_keeps_the_key() {
    let files = Files::new();
    for (id, host) in [(1, "q1.example.org"), (2, "192.0.2.2"), (3, "2001:db8::3")] {
        let folder = format!("prod/coordinator-{id}");
        let first = tls::inspect(&files.path(&folder).join("tls.pem")).expect("readable").remove(0);
        let key = files.tls_files(&folder);
        let renewed =
            files.certificate(&format!("tls renew {folder} --authority prod --valid-for 30d"));
        assert!(first.hosts == [host] && renewed["hosts"] == serde_json::json!([host]));
        assert!(first.not_after > SystemTime::now() + Duration::from_hours(364 * 24));
        assert!(renewed["daysLeft"].as_u64() <= Some(30));
        assert_eq!(files.tls_files(&folder)["tls.key"], key["tls.key"]);
        files.assert_usable(&folder);
    }
    for role in ["coordinator", "agent", "operator", "reader", "alertmanager"] {
        let name = format!("example.org/prod/{role}/9");
        files.json(&format!("tls renew {role} --name {name} --host h.example.org"));
        files.json(&format!("tls issue {role}/tls.csr --authority prod --out {role}.pem"));
        let installed =
            files.certificate(&format!("tls install {role} {role}.pem --ca prod/ca.pem"));
        assert_eq!(installed["name"], name);
        assert_eq!(installed["hosts"][0], "h.example.org");
        files.assert_usable(role);
    }
}

#[test]
fn wrong_input_is_refused_with_a_next_step_and_changes_nothing() {
    let files = Files::new();
    files.json("tls create-authority other --network example.org/prod");
    files.json("tls create-authority foreign --network example.org/test");
    files.json("tls renew prod/agent-n1");
    files.json("tls issue prod/agent-n1/tls.csr --authority other --out untrusted.pem");
    let request = fs::read_to_string(files.path("prod/agent-n1/tls.csr")).expect("a request");
    fs::write(files.path("cut.csr"), &request[..request.len() / 2]).expect("written");
    let before = files.tls_files("prod/agent-n1");
    let issue = "tls issue --out new.pem --authority";
    for (line, code, words) in [
        ("tls install prod/agent-n1 prod/agent-n2/tls.pem".to_owned(), 3, "for another key"),
        ("tls install prod/agent-n1 untrusted.pem".into(), 3, "`authorities`"),
        ("tls install prod/agent-n1 prod/agent-n1/tls.csr".into(), 1, "holds no certificate"),
        ("tls renew prod/agent-n1 --authority other".into(), 3, "`authorities`"),
        ("tls renew prod/agent-n1 --authority foreign".into(), 2, "example.org/test"),
        ("tls renew prod/agent-n1 --authority prod/reader".into(), 1, "create-authority"),
        ("tls renew prod/agent-n1 --authority prod --valid-for 11y".into(), 2, "outlive"),
        ("tls renew prod/agent-n1 prod/agent-n2".into(), 2, "--authority"),
        ("tls renew prod/agent-n1 --valid-for 9d".into(), 2, "--authority"),
        (
            "tls renew prod/agent-n1 --authority prod --name example.org/prod/agent/n2".into(),
            3,
            "belongs to",
        ),
        ("tls renew nowhere --authority prod".into(), 1, "--name"),
        ("tls install prod/agent-n1 --ca other/ca.pem".into(), 3, "keep the old authority"),
        ("tls install prod/agent-n1 --ca prod/reader/tls.pem".into(), 1, "an authority's ca.pem"),
        ("tls renew prod/agent-n1 --host 1.coordinator.quorate.internal".into(), 2, "outside"),
        ("tls create-authority prod --network example.org/prod".into(), 1, "FILE_EXISTS"),
        (format!("{issue} prod cut.csr"), 3, "not a certificate request"),
        (format!("{issue} prod prod/agent-n1/tls.key"), 3, "not a certificate request"),
        (format!("{issue} prod prod/agent-n1/tls.csr --name example.org/prod/agent/n2"), 3, "not"),
    ] {
        assert_refused(&files.run(&line), code, words);
        assert!(files.tls_files("prod/agent-n1") == before, "{line}");
        assert!(!files.path("new.pem").exists() && !files.path("nowhere").exists(), "{line}");
    }
}

#[test]
fn a_request_needs_its_own_signature_and_cannot_name_another_coordinator() {
    let files = Files::new();
    let uri = "spiffe://example.org/prod/quorate/coordinator/2";
    let mut params = CertificateParams::new(["1.coordinator.quorate.internal".to_owned()]).unwrap();
    params.subject_alt_names.push(SanType::URI(uri.try_into().unwrap()));
    let pem = params.serialize_request(&KeyPair::generate().unwrap()).unwrap().pem().unwrap();
    assert!(matches!(Request::parse(&pem), Err(RequestError::Host { .. })));

    let key = private_key(&files.path("prod/reader/tls.key")).unwrap();
    let pem = Request::new(&uri.parse().unwrap(), &[], &key).unwrap().pem().to_owned();
    // This character lies in the subject's name.
    let at = pem.find('\n').unwrap() + 41;
    let other = if &pem[at..=at] == "c" { "d" } else { "c" };
    let changed = [&pem[..at], other, &pem[at + 1..]].concat();
    assert!(matches!(Request::parse(&changed), Err(RequestError::Signature)));
}

#[test]
#[cfg(debug_assertions)]
fn a_renewal_with_a_new_key_that_is_killed_at_any_rename_completes_when_repeated() {
    let files = Files::new();
    let renew = "tls renew prod/coordinator-1 --authority prod --new-key";
    for order in
        ["FileToRename kill 1", "FileRenamed kill 1", "FileToRename kill 2", "FileRenamed kill 2"]
    {
        let old = files.tls_files("prod/coordinator-1");
        fs::write(files.path("order"), order).expect("written");
        let killed = files.command(renew).env("QUORATE_FAILPOINTS", files.0.path()).output();
        assert_eq!(killed.expect("quorate runs").status.code(), None, "{order}");
        files.json(renew);
        files.assert_usable("prod/coordinator-1");
        assert!(files.tls_files("prod/coordinator-1")["tls.key"] != old["tls.key"], "{order}");
    }
}
