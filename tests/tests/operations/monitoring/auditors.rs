//! Third-party tools on the API: grpcurl, and Go's `sumdb/note` on checkpoints.

use std::process::Command;

use quorate_attest::charter::Charter;
use quorate_attest::head::CosignedHead;
use quorate_attest::log_time::CosignTime;
use quorate_attest::signed::Signed;

use super::{Site, eventually, read, shipped, stdout};

/// Returns the checkpoint of coordinator `id` once it has a log line, which is named like its origin.
fn checkpoint(site: &Site, id: u16) -> String {
    eventually(|| {
        let (_, note) = site.get(id, "/tlog/checkpoint")?;
        let line = format!("\n\u{2014} {} ", note.lines().next().unwrap_or_default());
        if note.contains(&line) { Ok(note) } else { Err(note) }
    })
}

fn policy(site: &Site) -> String {
    let output = site.deployment.quorate(&["log", "export", "--policy"]);
    String::from_utf8(output.stdout).expect("UTF-8")
}

#[test]
fn a_checkpoint_has_a_log_line_of_the_policy_and_still_verifies() {
    let site = Site::start();
    let charter = read(&site.deployment.path("charter.leaf"));
    let charter = Signed::<Charter>::parse(charter.as_bytes()).expect("a charter").statement;
    let policy = policy(&site);
    for id in 1..=3 {
        let head = CosignedHead::parse(checkpoint(&site, id).as_bytes()).expect("a head");
        head.verify(&charter.head_policy().expect("keys"), CosignTime::MAX).expect("cosigned");
        let key = charter.coordinator[usize::from(id) - 1].as_log_key(&charter.origin);
        assert_eq!(head.lines[0].key_id, key.id());
        assert!(policy.contains(&format!("log {key}\n")), "{policy}");
    }
}

#[test]
#[ignore = "needs Go"]
fn the_stock_note_package_of_go_opens_a_checkpoint() {
    let site = Site::start();
    let place = site.place.path();
    // Go's own tree vendors golang.org/x/mod, so nothing is downloaded.
    let root = stdout(Command::new("go").args(["env", "GOROOT"]));
    let vendor = format!("{}/src/cmd/vendor", root.trim());
    std::os::unix::fs::symlink(vendor, place.join("src")).expect("a link");
    let mut build = Command::new("go");
    build.env("GO111MODULE", "off").env("GOPATH", place).env("CGO_ENABLED", "0");
    build.args(["build", "-o", "checkpoint"]).arg(shipped("proto/examples/checkpoint.go"));
    stdout(build.current_dir(place));
    std::fs::write(place.join("policy"), policy(&site)).expect("a file");
    let open = |note: &str| {
        std::fs::write(place.join("note"), note).expect("a file");
        let mut command = Command::new(place.join("checkpoint"));
        command.arg(place.join("policy"));
        command.stdin(std::fs::File::open(place.join("note")).expect("the file"));
        command
    };
    for note in (1..=3).map(|id| checkpoint(&site, id)) {
        let text = stdout(&mut open(&note));
        assert!(text.lines().count() == 3 && note.starts_with(&text), "{text}");
        let changed = open(&note.replacen('\n', "\n1", 1)).output().expect("it runs");
        assert!(String::from_utf8_lossy(&changed.stderr).contains("invalid signature"));
    }
}

#[test]
#[ignore = "needs grpcurl"]
fn grpcurl_prints_the_details_of_an_error() {
    let site = Site::start();
    let mut grpcurl = Command::new("grpcurl");
    grpcurl.current_dir(site.deployment.path("reader"));
    grpcurl.args(["-cacert", "ca.pem", "-cert", "tls.pem", "-key", "tls.key", "-d", "{}"]);
    grpcurl.args([&format!("127.0.0.1:{}", site.coordinator(1)), "quorate.v1.Votes/SubmitVote"]);
    let said = quorate_tests::manual::transcript(&grpcurl.output().expect("grpcurl is installed"));
    assert!(said.contains(r#""reason": "ROLE_NOT_ALLOWED""#), "{said}");
    assert!(!said.contains("@value") && !said.contains("@error"), "{said}");
}
