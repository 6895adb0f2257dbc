//! The example validators in `proto/examples`, against what `init` writes.

use std::process::Command;

use quorate_harness::process::{Daemon, isolated};

use super::{Site, eventually, read, shipped, stdout};

/// Has ana and ben approve a restart through `validator`, which is given the identity's
/// folder, the proposal and a coordinator's id.
fn two_operators_vote(site: &Site, validator: impl Fn(&str, &str, u16) -> Command) {
    let create = "proposal create restart member:n1 --reason example --confirm";
    let id = eventually(|| {
        let opened = site.deployment.json(&create.split(' ').collect::<Vec<_>>());
        opened["proposal"]["id"].as_str().map(str::to_owned).ok_or(opened.to_string())
    });
    let start = |operator: &str, id: &str, coordinator| {
        let identity = site.deployment.path(&format!("operators/{operator}"));
        let log = site.place.path().join(format!("{operator}.log"));
        let mut command = validator(identity.to_str().expect("UTF-8"), id, coordinator);
        (Daemon::spawn(&mut command, &log).expect("the example starts"), log)
    };
    let prints = |log: &std::path::Path, wanted: &[&str]| {
        eventually(|| match read(log) {
            text if wanted.iter().all(|line| text.contains(line)) => Ok(()),
            text => Err(format!("{wanted:?} in {text}")),
        });
    };
    // The coordinator's refusal reaches the user.
    let (_chen, log) = start("chen", &id[..20], 1);
    prints(&log, &["digest must be sha256:"]);

    // The member works, so no observer approves. At most one coordinator leads.
    let (_ana, ana) = start("ana", &id, 1);
    prints(&ana, &["votes: 1 of 2", "leaf 0: ", "certified: 1 leaves"]);
    let (_ben, ben) = start("ben", &id, 2);
    prints(&ben, &["votes: 2 of 2", "decision 1.1: restart member:n1", "leaf 0: "]);
    prints(&ana, &["leaf 1: "]);
}

#[test]
fn the_rust_example_votes_queries_and_watches() {
    let site = Site::start();
    two_operators_vote(&site, |identity, proposal, id| {
        let mut command = isolated(env!("CARGO_BIN_EXE_example-validator"));
        command.args([identity, proposal, &format!("{id}=127.0.0.1:{}", site.coordinator(id))]);
        command
    });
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
    two_operators_vote(&site, |identity, proposal, id| {
        let mut command = Command::new(&python);
        command.env("PYTHONPATH", site.place.path()).arg(shipped("proto/examples/validator.py"));
        command.args([identity, proposal, &format!("127.0.0.1:{}", site.coordinator(id))]);
        command
    });
}
