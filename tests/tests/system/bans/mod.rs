//! Bans through the CLI, on a real firewall and on real Litecoin nodes.

mod evidence;
mod flood;
mod nftables;
mod rollback;
mod setban;
mod status;

use std::process::Command;

use quorate_proto::pb::v1::DecisionState;
use quorate_tests::deployment::Deployment;
use quorate_tests::scenario::WITHIN;

use super::slot::{approve, propose};

/// Adds TOML to an agent's configuration.
fn configure(deployment: &Deployment, member: &str, toml: &str) {
    let path = deployment.agents[member].folder.join("agent.toml");
    let before = std::fs::read_to_string(&path).expect("agent.toml");
    std::fs::write(path, format!("{before}\n{toml}\n")).expect("agent.toml");
}

/// Proposes an action of n1, approves it, and waits until it is effective as decision `number`.
async fn execute(deployment: &Deployment, number: u64, arguments: &[&str]) {
    approve(deployment, &propose(deployment, &[arguments, &["--executor", "n1"]].concat()));
    let operator = deployment.operator("o1");
    drop(operator.ends(&deployment.cluster, number, DecisionState::Effective, WITHIN).await);
}

/// Runs a command, and returns its output if it succeeds.
fn run(command: &[&str]) -> Option<String> {
    let output = Command::new(command[0]).args(&command[1..]).output();
    let output = output.unwrap_or_else(|error| panic!("cannot run {}: {error}", command[0]));
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}
