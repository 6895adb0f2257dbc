//! Programs that vote: `quorate-client` with its example, and the example in Python.

use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_client::{Client, ErrorKind, Filter, Options, Period, Verdict};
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
        self.succeeds("join request auditor --network example.org/prod --validator auditor --vote-only --out auditor.request");
        self.amend("join approve auditor.request");
        self.succeeds("join accept auditor auditor.grant");
        self.place.path().join("auditor/operator")
    }

    /// Kills the leading coordinator, and returns its id.
    fn kill_leader(&mut self) -> usize {
        let leader = eventually(|| {
            let list = self.deployment.json(&["quorum", "list"]);
            let leader = list["leaderId"].as_str().and_then(|id| id.parse().ok());
            leader.filter(|id| *id > 0).ok_or(list.to_string())
        });
        self.deployment.kill_coordinator(leader);
        leader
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
    let id = site.propose_restart("n1");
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
    let mut decision = watched.expect("in time").expect("no panic").expect("a decision");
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

    "member:n2".clone_into(&mut decision.target);
    let misreported = runtime.block_on(ana.verify(&decision)).expect_err("another target");
    assert_eq!(misreported.kind(), ErrorKind::Unverified);
}

/// `QUORATE_PYTHON` names the interpreter, if it is not `python3`.
#[test]
#[ignore = "needs Python with grpcio, grpcio-tools and cryptography"]
fn the_python_example_votes_queries_and_watches() {
    let site = Site::start();
    let python = std::env::var("QUORATE_PYTHON").unwrap_or_else(|_| "python3".to_owned());
    let mut generate = Command::new(&python);
    generate.current_dir(site.place.path()).args(["-m", "grpc_tools.protoc", "-I"]);
    generate.arg(shipped("proto")).args(["--python_out=.", "--grpc_python_out=."]);
    let files = std::fs::read_dir(shipped("proto/quorate/v1")).expect("the definitions");
    stdout(generate.args(files.map(|file| file.expect("a file").path())));
    let id = site.propose_restart("n1");
    let start = |operator: &str, id: &str, coordinator| {
        let log = site.place.path().join(format!("{operator}.log"));
        let mut command = Command::new(&python);
        command.env("PYTHONPATH", site.place.path()).arg(shipped("proto/examples/validator.py"));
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
