//! Programs that propose and vote: `quorate-client` with its example, and the examples in Python.

use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_client::{Action, Client, Decision, ErrorKind, Filter, Options, Period, Verdict};
use quorate_harness::process::{Daemon, isolated};

use super::{Site, TIMEOUT, eventually, read, shipped, stdout};

/// The keys of all three operators, for an amendment.
const KEYS: &str = "--key quorate/operators/ana/key.pem --key quorate/operators/ben/key.pem \
                    --key quorate/operators/chen/key.pem --confirm=example.org/prod";

impl Site {
    /// Runs a command that must succeed, and returns its output.
    #[track_caller]
    pub(super) fn succeeds(&self, command: &str) -> String {
        self.try_run(command).unwrap_or_else(|said| panic!("{command}: {said}"))
    }

    /// Returns the output of a command, or its exit code and all that it said.
    pub(super) fn try_run(&self, command: &str) -> Result<String, String> {
        let output = self.deployment.quorate(&command.split_whitespace().collect::<Vec<_>>());
        if output.status.success() {
            return Ok(String::from_utf8(output.stdout).expect("UTF-8"));
        }
        Err(format!("exit {:?}: {}", output.status.code(), String::from_utf8_lossy(&output.stderr)))
    }

    /// Runs an amending command with the keys of all operators.
    pub(super) fn amend(&self, command: &str) {
        self.succeeds(&format!("{command} {KEYS}"));
    }

    /// Proposes a restart, and returns the id. The member works, so no observer approves.
    pub(super) fn propose_restart(&self, member: &str) -> String {
        let create = format!("proposal create restart member:{member} --reason example --confirm");
        eventually(|| {
            let opened = self.deployment.json(&create.split(' ').collect::<Vec<_>>());
            opened["proposal"]["id"].as_str().map(str::to_owned).ok_or(opened.to_string())
        })
    }

    /// Enrols the program `auditor`, and returns its folder.
    fn enrol(&self) -> PathBuf {
        let (place, file) = (self.place.path(), "quorate/quorate.toml");
        let text = read(&place.join(file)) + "\n[operator.auditor]\nvote_only = true\n";
        std::fs::write(place.join(file), text).expect("written");
        let by_auditor = || {
            let mut apply = isolated(quorate_tests::binary::quorate());
            apply.current_dir(place).env("XDG_CONFIG_HOME", place.join("auditor"));
            stdout(apply.args(["apply", file, "--as", "auditor"]))
        };
        by_auditor();
        self.amend(&format!("apply {file}"));
        by_auditor();
        place.join("auditor/quorate/example.org_prod/auditor/operator")
    }

    /// Returns the id of the leading coordinator.
    fn leader(&self) -> usize {
        eventually(|| {
            let list = self.deployment.json(&["quorum", "list"]);
            let leader = list["leaderId"].as_str().and_then(|id| id.parse().ok());
            leader.filter(|id| *id > 0).ok_or(list.to_string())
        })
    }

    /// Kills the leading coordinator, and returns its id.
    fn kill_leader(&mut self) -> usize {
        let leader = self.leader();
        self.deployment.kill_coordinator(leader);
        leader
    }

    /// Generates the package `quorate.v1`, and returns a maker of commands that run Python with it.
    /// `QUORATE_PYTHON` names the interpreter, if it is not `python3`.
    fn python(&self) -> impl Fn() -> Command + use<> {
        let python = std::env::var("QUORATE_PYTHON").unwrap_or_else(|_| "python3".to_owned());
        let place = self.place.path().to_owned();
        let mut generate = Command::new(&python);
        generate.current_dir(&place).args(["-m", "grpc_tools.protoc", "-I"]);
        generate.arg(shipped("proto")).args(["--python_out=.", "--grpc_python_out=."]);
        let files = std::fs::read_dir(shipped("proto/quorate/v1")).expect("the definitions");
        stdout(generate.args(files.map(|file| file.expect("a file").path())));
        move || {
            let mut command = Command::new(&python);
            command.env("PYTHONPATH", &place).env("PYTHONDONTWRITEBYTECODE", "1");
            command
        }
    }

    /// Gives every host the action `deploy`, which waits for the file `go` and then writes its value `note`
    /// to a file of the host's name.
    fn add_action(&mut self) {
        let script = r#"until [ -e go ]; do sleep 0.1; done; printf %s "$QUORATE_PARAM_NOTE" >>$QUORATE_MEMBER"#;
        let table = format!(
            "\n[adapter.run.deploy]\ncommand = ['sh', '-c', '{script}']\ndirectory = '{}'\n",
            self.place.path().display()
        );
        let prefix = ["env", "QUORATE__AUTOMATION=off", "QUORATE__ACTION__EXECUTE_MS=400000"];
        self.agents.clear();
        for host in ["n1", "n2", "n3"] {
            let path = self.deployment.path(&format!("agent-{host}/agent.toml"));
            std::fs::write(&path, read(&path) + &table).expect("a configuration");
            self.agents.push(self.deployment.run(&prefix.map(str::to_owned), "agent", host));
        }
        eventually(|| self.try_run("run deploy --dry-run"));
    }
}

#[track_caller]
fn prints(log: &Path, wanted: &[&str]) {
    eventually(|| match read(log) {
        text if wanted.iter().all(|line| text.contains(line)) => Ok(()),
        text => Err(format!("{wanted:?} in {text}")),
    });
}

/// `tests/package/client` plays the same with the packaged crates.
#[test]
fn the_rust_example_votes_and_verifies_while_the_leader_is_killed() {
    let mut site = Site::start();
    let (folder, log) = (site.enrol(), site.place.path().join("validator.log"));
    // The decision is then made under a later charter than the pinned one.
    site.amend("charter set grace=91s");
    let id = site.propose_restart("n1");

    let leader = site.kill_leader();
    let mut command = isolated(env!("CARGO_BIN_EXE_example-validator"));
    command.arg(folder).args(["restart", "member:n1"]);
    let _validator = Daemon::spawn(&mut command, &log).expect("the example starts");
    prints(&log, &[&format!("approved {id}: 1 of 3")]);

    site.deployment.restart_coordinator(leader);
    site.kill_leader();
    for operator in ["ben", "chen"] {
        eventually(|| site.try_run(&format!("vote approve {id} --context {operator}")));
    }
    prints(&log, &[&format!("verified decision 1.1 on {id}")]);
}

#[test]
fn the_client_shares_the_vote_guard_and_its_watch_outlives_every_coordinator() {
    let mut site = Site::start();
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let _context = runtime.enter();
    let open = |context: &str| {
        let mut options = Options::default();
        (options.context, options.timeout) = (Some(context.to_owned()), TIMEOUT);
        Client::open_with(site.deployment.path("config.toml"), &options)
    };
    let [ana, ben, chen] = ["ana", "ben", "chen"].map(|name| open(name).expect(name));
    let unknown = open("anna").expect_err("no such context").to_string();
    assert!(unknown.contains("the contexts are ana, ben, chen"), "{unknown}");

    let mistyped = runtime.block_on(ana.watch_proposals(&Filter::new().kind("ban")));
    assert!(mistyped.expect_err("a mistake").to_string().contains("did you mean `ban-peer`?"));
    let mistyped = runtime.block_on(ana.decisions(&Filter::new().target("n2"), Period::ALL, 9));
    assert_eq!(mistyped.expect_err("a mistake").kind(), ErrorKind::Filter);

    let mut watch = runtime.block_on(ana.watch_decisions(&Filter::new(), 0)).expect("a watch");
    // It is polled from now on, so that it is connected when its coordinator is killed.
    let watching = runtime.spawn(async move { watch.next().await });
    let restart = Action::new("restart", "member:n1", "für ein Beispiel").value("note", "any text");
    let opened =
        eventually(|| runtime.block_on(ana.propose(&restart)).map_err(|why| why.to_string()));
    let id = opened.id.to_string();
    let proposal = runtime.block_on(ana.proposal(&id)).expect("the proposal");
    assert!(proposal.needs_my_vote);
    let vote = |client: &Client, verdict| runtime.block_on(client.vote(&proposal, verdict));
    for _ in 0..2 {
        assert_eq!(vote(&ana, Verdict::Approve).expect("a vote").have, 1);
    }
    assert_eq!(
        vote(&ana, Verdict::Reject).expect_err("a reversal").kind(),
        ErrorKind::AlreadyVoted
    );
    let reversal = site.try_run(&format!("vote reject {id}")).expect_err("a reversal");
    assert!(reversal.contains("already signed APPROVE"), "{reversal}");

    for coordinator in 1..=3 {
        site.deployment.restart_coordinator(coordinator);
        eventually(|| site.try_run("quorum list"));
    }
    assert_eq!(vote(&ben, Verdict::Approve).expect("a vote").have, 2);
    let watched = runtime.block_on(tokio::time::timeout(TIMEOUT, watching));
    let decision = watched.expect("in time").expect("no panic").expect("a decision");
    assert_eq!(
        vote(&chen, Verdict::Approve).expect_err("too late").kind(),
        ErrorKind::ProposalClosed
    );

    let verified = runtime.block_on(ana.verify(&decision)).expect("a valid certificate");
    assert_eq!(verified.statement, proposal.statement);
    assert_eq!(verified.approved_by, [ana.name(), ben.name()]);
    std::fs::write(site.place.path().join("1.tlog-proof"), verified.certificate).expect("a file");
    site.succeeds("log verify 1.tlog-proof");
    let listed =
        runtime.block_on(ana.decisions(&Filter::new(), Period::ALL.since(decision.time), 9));
    assert_eq!(listed.expect("a list")[0].proposal_id, id);

    assert_eq!(
        (decision.reason.as_str(), decision.values["note"].as_str()),
        ("für ein Beispiel", "any text")
    );

    let misreports: [fn(&mut Decision); 4] = [
        |it| it.target.push('2'),
        |it| it.reason.clear(),
        |it| it.params.clear(),
        |it| it.values.clear(),
    ];
    for misreport in misreports {
        let mut changed = decision.clone();
        misreport(&mut changed);
        let refused = runtime.block_on(ana.verify(&changed)).expect_err("another decision");
        assert_eq!(refused.kind(), ErrorKind::Unverified);
    }
}

#[test]
#[ignore = "needs Python with grpcio, grpcio-tools and cryptography"]
fn the_python_example_votes_queries_and_watches() {
    let site = Site::start();
    let python = site.python();
    let id = site.propose_restart("n1");
    let start = |operator: &str, id: &str, coordinator| {
        let log = site.place.path().join(format!("{operator}.log"));
        let mut command = python();
        command.arg(shipped("proto/examples/validator.py"));
        command.arg(site.deployment.path(&format!("operators/{operator}")));
        command.args([id, &format!("127.0.0.1:{}", site.coordinator(coordinator))]);
        (Daemon::spawn(&mut command, &log).expect("the example starts"), log)
    };
    // The coordinator's refusal reaches the user.
    let (_chen, log) = start("chen", &id[..20], 1);
    prints(&log, &["digest must be sha256:"]);

    // At most one of the two coordinators leads.
    let (_ana, ana) = start("ana", &id, 1);
    prints(&ana, &["votes: 1 of 2", "leaf 0: ", "certified: 1 leaves"]);
    let (_ben, ben) = start("ben", &id, 2);
    prints(&ben, &["votes: 2 of 2", "decision 1.1: restart member:n1", "leaf 0: "]);
    prints(&ana, &["leaf 1: "]);
}

/// Passes `check` of the Python example a text that is right, and then each of some that are not.
const CHANGED_TEXTS: &str = r#"
from propose import check, proposal_pb2
request = proposal_pb2.BuildProposalRequest(
    cluster="c", kind="run", target="action:a", reason="für", values={"n": "1 2"}, executors=["n1"])
lines = ["quorate-proposal/v1", "origin net/1-00", "cluster c", "kind run", "target action:a", "proposer net/operator/ana",
    "executor net/agent/n1", "param order together", "param ready 1", "param value n 1%202", "reason f\\u{fc}r"]
text = "\n".join(lines)
assert check(request, text, "net/operator/ana") is None
for old, new in [("net/1", "other/1"), ("cluster c", "cluster d"), ("kind run", "kind halt"),
        (":a", ":b"), ("%202", "%203"), ("{fc}", "{fd}"),
        ("together", "in-turn"), ("ready 1", "ready 1\nparam ends-halt yes"), ("n1", "n1\nexecutor net/agent/n2")]:
    assert check(request, text.replace(old, new), "net/operator/ana"), new
"#;

#[test]
#[ignore = "needs Python with grpcio, grpcio-tools and cryptography"]
fn the_python_example_proposes_votes_and_sees_the_outcome_across_a_killed_leader() {
    let mut site = Site::start();
    let python = site.python();
    stdout(python().current_dir(shipped("proto/examples")).args(["-c", CHANGED_TEXTS]));
    site.add_action();
    // The program stays at the first coordinator that answers.
    let leader = site.leader();
    let mut order = [1, 2, 3];
    order.sort_by_key(|id| usize::from(*id) != leader);
    let addresses = order.map(|id| format!("127.0.0.1:{}", site.coordinator(id))).join(",");
    let (ana, place) = (site.deployment.path("operators/ana"), site.place.path().to_owned());
    let note = "it's \"so\"\n$(id) 100% ü ".repeat(12);
    let propose = |name: &str| {
        let (mut command, log) = (python(), place.join(format!("{name}.log")));
        command.arg(shipped("proto/examples/propose.py")).arg(&ana).arg(&addresses);
        command.args([
            "kv",
            "run",
            "action:deploy",
            &format!("für {name}"),
            &format!("note={note}"),
        ]);
        command.args(["n1", "n2", "n3"].map(|host| format!("--executor={host}")));
        let program = Daemon::spawn(&mut command, &log).expect("the example starts");
        prints(&log, &["votes: 1 of 2"]);
        let id = read(&log).lines().find_map(|line| Some(line.strip_prefix("opened ")?.to_owned()));
        (program, log, id.expect("the proposal's id"))
    };
    let exit_code =
        |program: &mut Daemon| eventually(|| program.ended().ok_or("it runs".to_owned())).code();

    let (mut program, log, id) = propose("first");
    eventually(|| site.try_run(&format!("vote approve {id} --context ben --confirm")));
    prints(&log, &["decision 1.1: executing"]);
    site.deployment.kill_coordinator(leader);
    std::fs::write(place.join("go"), "").expect("a file");
    prints(&log, &["decision 1.1: effective (succeeded on 3 of 3 hosts"]);
    assert_eq!(exit_code(&mut program), Some(0));
    assert_eq!(["n1", "n2", "n3"].map(|host| read(&place.join(host))), [note.as_str(); 3]);

    // It also proposes and votes while its first coordinator is down, and sees another end.
    let (mut program, log, id) = propose("second");
    for operator in ["ben", "chen"] {
        eventually(|| site.try_run(&format!("vote reject {id} --context {operator}")));
    }
    prints(&log, &["no decision: rejected"]);
    assert_eq!(exit_code(&mut program), Some(1));
}
