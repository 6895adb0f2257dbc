//! A member that has never run is no failure, and one that has run is, on real processes. The members
//! are the demo's toy chain.

use std::fs;

use serde_json::Value;

use crate::support::site::{Site, edit};
use crate::support::text;

const MEMBERS: [&str; 3] = ["n1", "n2", "n3"];

fn config(site: &Site, name: &str) -> String {
    text(&site.prod().join(format!("agent-{name}/agent.toml"))).to_owned()
}

fn start_agents(site: &mut Site, names: &[&str]) {
    for name in names {
        let config = config(site, name);
        site.start_agent(name, &["--config", &config]);
    }
}

fn list(site: &Site, noun: &str) -> Vec<Value> {
    site.json(&[noun, "list"])[format!("{noun}s")].as_array().cloned().unwrap_or_default()
}

/// Waits until `count` members are in `state`.
fn until_members(site: &Site, state: &str, count: usize) {
    site.wait(state, |site| {
        let status: Value =
            serde_json::from_str(&site.quorate(&["status", "-o", "json"]).out).ok()?;
        let members = status["clusters"][0]["members"].as_array()?;
        (members.iter().filter(|it| it["health"] == state).count() == count).then_some(())
    });
}

/// Gives the agents the rounds in which they would propose, and checks that they have not.
fn assert_quiet(site: &Site) {
    std::thread::sleep(std::time::Duration::from_secs(8));
    assert_eq!((list(site, "proposal"), list(site, "incident")), (Vec::new(), Vec::new()));
}

#[test]
#[ignore = "a minute"]
fn agents_that_start_before_their_members_are_quiet_until_one_that_has_run_fails() {
    let mut site = Site::new();
    for name in MEMBERS {
        edit(config(&site, name).as_ref(), "stable_ms = 30000", "stable_ms = 500");
    }
    // The agent of n3 comes last, and the others are restarted before their members have run.
    start_agents(&mut site, &["n1", "n2"]);
    until_members(&site, "MEMBER_STATE_DOWN", 2);
    assert_quiet(&site);
    site.end_agents();
    start_agents(&mut site, &MEMBERS);
    until_members(&site, "MEMBER_STATE_DOWN", 3);
    assert_quiet(&site);

    for (started, name) in (1..).zip(MEMBERS) {
        let start = ["agent", "start-member", "--config", &config(&site, name)];
        site.wait("its gate opens", |site| (site.quorate(&start).code == Some(0)).then_some(()));
        until_members(&site, "MEMBER_STATE_UP", started);
    }
    assert_quiet(&site);

    // n2 fails while no agent runs, and leaves no pid file. Its agent gets the marker of a new one, so
    // only the coordinators know that it ran.
    site.end_agents();
    let pid_file = site.prod().join("agent-n2/data/member.pid");
    let pid = quorate_harness::process::read_pid(&pid_file).expect("its process id");
    let killed = std::process::Command::new("kill").args(["-KILL", &pid.to_string()]).status();
    assert!(killed.expect("kill runs").success());
    fs::remove_file(&pid_file).expect("removed");
    let marker = pid_file.with_file_name("member.unstarted");
    assert!(!marker.exists(), "its agent has not recorded the first start");
    fs::write(marker, "").expect("written");
    start_agents(&mut site, &MEMBERS);
    site.wait("n2 is restarted", |site| {
        let waits = Value::from(list(site, "proposal")).to_string();
        assert!(!waits.contains("storm"), "the first start counts as a storm: {waits}");
        let decisions = list(site, "decision");
        decisions.iter().any(|it| it["target"] == "member:n2").then_some(())
    });
}
