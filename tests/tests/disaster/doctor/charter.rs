//! `charter show --settings`, `charter set` and `quorate sign` on files, and on the released deployment.

use std::path::{Path, PathBuf};
use std::process::Output;

use quorate_attest::charter::Version;
use quorate_tests::deployment::Options;
use quorate_tests::{binary, manual};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::assert_has;

/// The files that `init` writes for an etcd cluster `kv`.
struct Files(TempDir);

impl Files {
    fn new() -> Self {
        let files = Self(tempfile::tempdir().expect("a directory"));
        let members = "n1=127.0.0.1:7910,n2=127.0.0.1:7920,n3=127.0.0.1:7930";
        files.good(&format!(
            "init @prod --network example.org/prod --cluster kv --adapter etcd --members {members}"
        ));
        files
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Runs a command line, in which `@NAME` is a file of this directory.
    fn run(&self, line: &str) -> Output {
        let file = |name| self.path(name).display().to_string();
        let words: Vec<String> = line
            .split(' ')
            .map(|word| word.strip_prefix('@').map_or(word.to_owned(), file))
            .collect();
        binary::run(&words.iter().map(String::as_str).collect::<Vec<_>>(), None)
    }

    fn good(&self, line: &str) -> String {
        let output = self.run(line);
        assert!(output.status.success(), "{line}: {}", manual::transcript(&output));
        String::from_utf8(output.stdout).expect("UTF-8")
    }

    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.good(&format!("{line} -o json"))).expect("JSON")
    }

    fn save(&self, name: &str, text: &str) {
        std::fs::write(self.path(name), text).expect("a file");
    }

    fn copy_released_charter(&self) {
        let released = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/released/charter.leaf");
        std::fs::copy(released, self.path("released.leaf")).expect("the fixture");
    }
}

const SET: &str = "charter set --file @prod/charter.leaf";

fn items(list: &Value) -> &[Value] {
    list.as_array().expect("a list")
}

#[test]
fn names_and_durations_become_the_charters_lines() {
    let files = Files::new();
    let draft = files.good(&format!(
        "{SET} skew=1500ms max-age=1m30s retry-cap.clear-after=2h storm=unset min-healthy=51% \
         budget.target.period=1d irreversible.veto-window=45s kv/irreversible.start-window=1h \
         charter.share=3/5 kv/member.n2.domain=rack-b operator.ana.domain=berlin kv/host-2=n2"
    ));
    assert_has(
        &draft,
        &[
            "\nepoch 2\n",
            "\nskew 1500\nmax-age 90000\n",
            "\nrule * retry-cap 3/5/7200000\n",
            "\nrule * min-healthy 51%\n",
            "\nbudget * target 2 86400000 600000\n",
            "\nclass * irreversible 1/2 2 2 45000 600000\n",
            "\nclass kv irreversible 1/2 2 2 45000 3600000\n",
            "\nclass * charter 3/5 2 2 0 0\n",
            "\nmember kv n2 rack-b\n",
            "\noperator berlin example.org/prod/operator/ana+",
            "\nrule kv host-2 n2\n",
        ],
    );
    assert!(!draft.contains("storm"), "{draft}");
}

#[test]
fn every_listed_value_is_accepted_back_under_both_rules_versions() {
    let files = Files::new();
    files.copy_released_charter();
    for (file, version) in [("@prod/charter.leaf", json!("5")), ("@released.leaf", Value::Null)] {
        let listed = files.json(&format!("charter show --settings --file {file}"));
        let settings = items(&listed["settings"]);
        assert_eq!((&settings[0]["name"], &settings[0]["value"]), (&json!("version"), &version));
        let assignment =
            |it: &Value| Some(format!("{}={}", it["name"].as_str()?, it["value"].as_str()?));
        let all: Vec<String> = settings.iter().filter_map(assignment).collect();
        assert!(all.len() > 50, "{all:?}");
        let drafted =
            files.json(&format!("charter set --file {file} {} gap=1001ms", all.join(" ")));
        let change = json!([{"name": "gap", "before": null, "after": "1.001s"}]);
        assert_eq!(drafted["review"]["changes"], change);
        files.save("next", drafted["text"].as_str().expect("a draft"));
        assert_has(&files.good("charter set --file @next gap=2.5s"), &["rule * gap 2500\n"]);
    }
}

#[test]
fn a_wrong_assignment_is_refused_with_its_cause() {
    let files = Files::new();
    for (assignments, cause) in [
        ("grace=300", "expected a duration with a unit"),
        ("grace=1us", "expected a duration with a unit"),
        ("grace=", "expected a duration with a unit"),
        ("grace", "is not NAME=VALUE"),
        ("grase=5m", "did you mean grace"),
        ("gate=open", "kv/gate"),
        ("web/grace=5m", "no setting \"web/grace\""),
        ("grace=5m grace=6m", "grace is set more than once"),
        ("storm=unset storm.quiet=1m", "is set more than once"),
        ("storm.percent=101", "from 0% to 100%"),
        ("storm.quiet=unset", "storm=unset"),
        ("skew=unset", "every charter needs it"),
        ("skew=0s", "skew must be above 0"),
        ("budget.local.burst=0", "both must be positive"),
        ("faults=1", "tolerate at most 0"),
        ("charter.min-approvals=1", "at least 2"),
        ("irreversible.min-operators=4", "unreachable"),
        ("version=1", "can only be raised"),
        ("kv/host-1=n9", "kv has no member n9"),
        ("grace=60s", "already has these values"),
    ] {
        let output = files.run(&format!("{SET} {assignments}"));
        assert_eq!((output.status.code(), &*output.stdout), (Some(2), &b""[..]), "{assignments}");
        assert_has(&manual::transcript(&output), &[cause]);
    }
    files.save("calm", &files.good(&format!("{SET} storm=unset")));
    let partial = files.run("charter set --file @calm storm.percent=50");
    assert_has(&manual::transcript(&partial), &["storm is unset, so also set storm.quiet"]);
}

#[test]
fn a_change_that_blocks_or_delays_a_recovery_is_warned_of() {
    let files = Files::new();
    let warnings = |assignments: &str| {
        files.json(&format!("{SET} {assignments}"))["review"]["warnings"].clone()
    };
    for (assignments, warning) in [
        ("kv/gate=open", "kv can never be declared dead"),
        ("irreversible.min-approvals=3", "recovering kv from one survivor needs all 3 operators"),
        ("irreversible.min-operators=3", "needs all 3 operators"),
        ("charter.min-approvals=3", "losing one operator blocks every change of the charter"),
        ("max-age=2m", "waits 3m4s in kv, longer than its recovery time target of 3m"),
        ("kv/lease=20m", "longer than its recovery time maximum of 10m"),
        ("hold=1h", "of playbook s35 expires after"),
        ("min-healthy=100%", "no healthy member can be restarted"),
        ("storm.percent=30", "one failed member counts as a storm"),
        ("ban-cap=0", "every ban needs an override"),
        ("kv/member.n1.agent=mute kv/member.n2.agent=mute", "playbook s35 can never start in kv"),
    ] {
        assert_has(&warnings(assignments).to_string(), &[warning]);
    }
    assert_eq!(warnings("grace=116s budget.local.burst=9"), json!([]), "exactly the target");
}

#[test]
fn the_time_limit_of_an_own_playbook_is_checked_only_with_its_file() {
    let files = Files::new();
    let shipped = include_str!("../../../../deploy/playbooks/e1-etcd-quorum-lost.toml");
    files.save("own.toml", &shipped.replace("target = \"3m\"", "target = \"150s\""));
    files.save(
        "pinned",
        &files.good("charter show --next --file @prod/charter.leaf --playbook @own.toml"),
    );
    let said =
        |more: &str| manual::transcript(&files.run(&format!("charter set --file @pinned {more}")));
    assert_has(&said("grace=90s"), &["the time limits of playbook e1 were not checked"]);
    assert_has(&said("grace=90s --playbook @own.toml"), &["recovery time target of 2m30s"]);
    assert!(!said("grace=30s").contains("warning"));
}

#[test]
fn the_charter_diff_shows_every_manual_edit_of_a_draft() {
    let (files, other) = (Files::new(), Files::new());
    let chen = |of: &Files| {
        let key = std::fs::read_to_string(of.path("prod/operators/chen/key.pem.vkey"));
        key.expect("a public key").trim().to_owned()
    };
    let draft = files.good("charter show --next --file @prod/charter.leaf");
    let edited = draft
        .replace(&chen(&files), &chen(&other))
        .replace("rule * grace 60000", "rule * grace 1m\nrule * invented 7")
        .replace("rule * storm 50/60000", "rule * storm 50");
    files.save("next", &edited);
    let swapped = format!("{} -> {}", chen(&files), chen(&other));
    let expected = [
        "operator.chen.key",
        &swapped,
        "1m -> \"1m\"",
        "+ rule.invented",
        "+ rule.storm",
        "will refuse",
    ];
    assert_has(&files.good("sign --dry-run @next --previous @prod/charter.leaf"), &expected);

    let sign = "sign --out - @next --key @prod/operators/ana/key.pem";
    let signed = files.run(&format!("{sign} --client-config @prod/config.toml"));
    assert!(signed.status.success());
    assert_has(&String::from_utf8_lossy(&signed.stderr), &expected);
    let blind = files.run(sign);
    assert_eq!(blind.stdout, signed.stdout);
    assert_has(&manual::transcript(&blind), &["cannot show the changes"]);
    let foreign =
        files.run(&format!("{sign} --previous {}", other.path("prod/charter.leaf").display()));
    assert_eq!((foreign.status.code(), &*foreign.stdout), (Some(3), &b""[..]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_version_4_charter_is_amended_by_name() {
    let mut deployment = Options { rules: Version::V4, ..Options::of(3) }.build();
    deployment.start_coordinators();
    deployment.certified(1).await;
    let key = |id: &str| format!("--key={}/operators/{id}/key.pem", deployment.root.display());
    let confirm = format!("--confirm={}", deployment.network);
    let set = ["charter", "set", "grace=2m", &key("o1"), &key("o2"), &confirm, "-o", "json"];
    let json = |arguments: &[&str]| -> Value {
        serde_json::from_slice(&deployment.stdout("o1", arguments)).expect("JSON")
    };
    json(&[&set[..], &["--dry-run"]].concat());
    let amended = json(&set);
    assert_eq!(amended["charter"]["epoch"], "2", "the dry run changed nothing");
    assert_eq!(amended["review"]["changes"][0]["after"], "2m");
    let text =
        String::from_utf8(deployment.stdout("o1", &["charter", "show", "--text"])).expect("text");
    assert!(
        text.contains("rule * grace 120000\n") && text.contains("rule * version 4\n"),
        "{text}"
    );
}
