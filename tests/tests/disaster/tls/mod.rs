//! TLS certificates and signing keys: renewal, expiry, other authorities, rotation and `ssh-agent`.

mod certificates;
mod files;
mod keys;
mod renewal;

use std::path::Path;
use std::process::Output;
use std::time::Duration;

use quorate_tests::deployment::Deployment;
use quorate_tests::process::Process;
use quorate_tests::{manual, wait};
use rustix::process::Signal;

/// Long enough for a loaded machine.
const WITHIN: Duration = Duration::from_secs(120);

/// Returns the commands of one section of a how-to, with this deployment's names and port.
fn section(deployment: &Deployment, page: &str, title: &str) -> Vec<String> {
    let page = manual::page(&format!("how-to/{page}.md"));
    let mut sections = page.split("\n##").map(|text| text.trim_start_matches(['#', ' ']));
    let text = sections.find(|text| text.starts_with(title)).expect(title);
    let mut text = text
        .replace("example.org/prod", deployment.network.as_str())
        .replace("127.0.0.1:7700", &deployment.coordinators[&1].endpoint.address)
        .replace("ssh-keygen ", "ssh-keygen -N '' ");
    for (name, id) in ["/ana", "/ben", "/chen"].into_iter().zip(&deployment.operators) {
        text = text.replace(name, &format!("/{id}"));
    }
    let commands = manual::commands(&text);
    assert!(!commands.is_empty(), "{title} has no commands");
    commands
}

/// Runs `commands` in the deployment's parent directory, in which it is `prod`. That directory is
/// also the home, with the socket of the test's own `ssh-agent`, if it has one.
fn shell(deployment: &Deployment, commands: &[String]) -> String {
    let home = home(deployment).display();
    let mut script = vec![
        format!("cd '{home}' && mkdir -p .ssh && unset XDG_STATE_HOME QUORATE_GUARD_DIR"),
        "export HOME=$PWD SSH_AUTH_SOCK=$PWD/agent.sock QUORATE_CONFIG=$PWD/prod/config.toml"
            .into(),
        // The rig keeps the daemons' logs beside their folders, where `prod/agent-*` would match.
        "GLOBIGNORE='prod/*.log'".into(),
        format!("ln -sfn '{}' prod", deployment.root.display()),
    ];
    script.extend(commands.iter().cloned().chain(["true".to_owned()]));
    let output = tokio::task::block_in_place(|| manual::run(&script));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn home(deployment: &Deployment) -> &Path {
    deployment.root.parent().expect("a parent")
}

/// Runs the commands of a how-to, with signals in the place of `systemctl`. Awaits `after_reload`
/// after each of those, and returns the output.
async fn follow(
    deployment: &mut Deployment,
    commands: &[String],
    mut after_reload: impl AsyncFnMut(),
) -> String {
    let mut printed = String::new();
    for step in commands.split_inclusive(|command| command.starts_with("systemctl ")) {
        let (last, before) = step.split_last().expect("a command");
        let Some(verb) = last.strip_prefix("systemctl ") else {
            printed += &shell(deployment, step);
            continue;
        };
        printed += &shell(deployment, before);
        if verb == "restart quorate-agent" {
            restart(&mut deployment.agents.get_mut("n1").expect("n1").process);
        } else {
            assert!(verb.starts_with("reload "), "{last}");
            reload(deployment).await;
        }
        after_reload().await;
    }
    printed
}

fn restart(process: &mut Process) {
    process.kill();
    process.start();
}

/// Sends SIGHUP to every daemon, and waits until each has reloaded.
async fn reload(deployment: &Deployment) {
    let coordinators = deployment.coordinators.values().map(|one| &one.process);
    for process in coordinators.chain(deployment.agents.values().map(|one| &one.process)) {
        let reloads = || process.log_text().matches("configuration reloaded").count();
        let before = reloads();
        // The signal is fatal until the daemon has started.
        wait::until_true("a first log line", WITHIN, || !process.log_text().is_empty()).await;
        process.signal(Signal::HUP);
        let reloaded = wait::until_or(WITHIN, async || (reloads() > before).then_some(())).await;
        assert!(reloaded.is_some(), "{} did not reload:\n{}", process.name(), process.log_tail());
    }
}

/// Restarts `member` by a decision, for which its agent claims, acts and reports.
async fn restart_member(deployment: &Deployment, member: &str, run: impl Fn(&[&str]) -> Output) {
    let mut last = String::new();
    let done = wait::until_or(WITHIN, async || {
        // A proposal is refused until the agents have connected and probed.
        let output =
            tokio::task::block_in_place(|| run(&["restart", member, "--reason=test", "--confirm"]));
        last = manual::transcript(&output);
        output.status.success().then_some(())
    });
    assert!(done.await.is_some(), "{last}\n{}", deployment.logs());
    assert!(last.contains("effective"), "{last}");
}

/// Checks that a command failed with `code`, and that its error has `words`.
#[track_caller]
fn assert_refused(output: &Output, code: i32, words: &str) {
    let said = manual::transcript(output);
    assert_eq!(output.status.code(), Some(code), "{said}");
    assert!(said.contains(words), "{words:?} is missing in:\n{said}");
}
