//! The survivor's certificate is useless to any other member (*one-survivor*).
//!
//! It is given to the member that was not chosen, whose gate is either current or a day old. Then a clone of the
//! survivor's disks, with keys, journal and data, starts where the survivor cannot see it.

use std::path::PathBuf;

use quorate_tests::deployment::gate_command;
use quorate_tests::etcd::{self, Seat};
use quorate_tests::etcd_stage::{Stage, WITHIN};
use quorate_tests::impostor::Impostor;
use quorate_tests::namespaces::Namespaces;
use quorate_tests::process::{Process, code_of};
use quorate_tests::scenario::copy_folder;
use quorate_tests::{binary, wait};

/// The gate's log line for a single-node start.
const ALONE: &str = "starts alone under decision";

/// A member's disks as they were before anything happened.
pub(crate) struct Disks {
    name: String,
    /// Its agent's folder: keys, journal, the gate's state.
    agent: PathBuf,
    data: PathBuf,
}

impl Disks {
    /// Copies them, with agent and member stopped, and starts both again.
    pub(crate) async fn copy(stage: &mut Stage, name: &str) -> Self {
        let root = stage.deployment.root.clone();
        let (agent, data) =
            (root.join(format!("copy-agent-{name}")), root.join(format!("copy-etcd-{name}")));
        let member = stage.deployment.members.get_mut(name).expect("a member");
        member.kill();
        let own = stage.deployment.agents.get_mut(name).expect("its agent");
        own.process.kill();
        copy_folder(&own.folder, &agent);
        copy_folder(&stage.deployment.seat(name).data, &data);
        stage.deployment.agents.get_mut(name).expect("its agent").process.start();
        let url = stage.url(name);
        wait::until("it is back", WITHIN, async || {
            // Its gate refuses while its agent has no fresh head.
            if !stage.deployment.members.get_mut(name).expect("a member").process.is_running() {
                stage.deployment.start_member(name);
            }
            etcd::has_leader(&url).await.then_some(())
        })
        .await;
        Self { name: name.to_owned(), agent, data }
    }
}

/// The one that was not chosen is handed the certificate.
pub(crate) fn handed_over(stage: &mut Stage, number: u64, other: &str, before: &Disks) {
    let certificate = certificate(stage, number);
    let agent = stage.deployment.agents.get_mut(other).expect("its agent");
    agent.process.kill();
    let data = agent.folder.join("data");
    let token = format!("1.{number}");
    let mut handed = 0;
    for forgets in [false, true] {
        if forgets {
            let state = before.agent.join("data").join("gate.state");
            std::fs::copy(state, data.join("gate.state")).expect("an older state");
        }
        let impostor = Impostor::at(&data, &token, &certificate);
        let config = stage.deployment.agents[other].folder.join("agent.toml");
        let mut command = gate_command(&config, &["true".to_owned()]);
        command.remove(0);
        let words: Vec<&str> = command.iter().map(String::as_str).collect();
        let refused = binary::run(&words, None);
        let said = String::from_utf8_lossy(&refused.stderr).into_owned();
        assert_eq!(code_of(refused.status), 7, "forgets: {forgets}: {said}");
        assert!(!said.contains(ALONE), "{said}");
        eprintln!(
            "etcd_split_brain: {other} is handed the certificate: {}",
            said.lines().next().unwrap_or_default()
        );
        handed += impostor.leaves();
    }
    assert!(handed > 0, "no gate asked for what was handed over");
    stage.deployment.agents.get_mut(other).expect("its agent").process.start();
}

fn certificate(stage: &Stage, number: u64) -> String {
    let words = ["decision", "certificate", &number.to_string()].map(str::to_owned);
    let output = stage.run("o1", &words);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("a text")
}

/// A clone of the survivor's disks comes up on another machine, beside a working agent of its own.
pub(crate) async fn cloned(stage: &Stage, disks: &Disks, machines: &Namespaces, machine: u8) {
    let root = &stage.deployment.root;
    let name = &disks.name;
    let own = stage.deployment.seat(name).clone();
    let seat = Seat { host: machines.address(machine), data: disks.data.clone(), ..own.clone() };
    let config = disks.agent.join("agent.toml");
    let text = std::fs::read_to_string(&config).expect("its configuration");
    let path = |path: &std::path::Path| path.display().to_string();
    let text = text
        .replace(&path(&stage.deployment.agents[name].folder), &path(&disks.agent))
        .replace(&path(&own.data), &path(&disks.data))
        .replace(&own.client_url(), &seat.client_url())
        .replace(&path(&stage.deployment.members[name].pid_file), &path(&root.join("clone.pid")));
    std::fs::write(&config, text).expect("its configuration");
    let mut agent = stage.deployment.agent_process("clone", &disks.agent);
    agent.start();

    let voters: Vec<&Seat> =
        stage.deployment.seats.iter().take(stage.deployment.members.len()).collect();
    let mut command = machines.on(machine);
    command.extend(seat.command(&voters, "new"));
    let command = gate_command(&config, &command);
    let mut member = Process::of(format!("clone of {name}"), &command, root.join("clone.log"));
    member.start();
    let url = seat.client_url();
    // Its data is from before the declaration, so it does not even get an ordinary start.
    let is_refused = || member.log_text().contains("rolled back");
    wait::until_true("the clone's gate refuses its data", WITHIN, is_refused).await;
    assert!(!member.log_text().contains("etcd Version"), "{}", member.log_tail());
    assert!(!etcd::leads(&url).await, "the clone leads");
    assert!(!member.log_text().contains(ALONE), "{}", member.log_tail());
    assert!(!etcd::put(&url, "from the clone", "x").await, "the clone takes a write");
    member.kill();
    agent.kill();
}
