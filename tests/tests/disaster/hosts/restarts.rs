//! Restarts and power losses without a recovery.

use std::fs;

use quorate_attest::charter::Charter;
use quorate_attest::text::Statement as _;
use quorate_ops::{amendment, files};
use quorate_tests::deployment::Options;
use quorate_tests::{manual, ports};
use rustix::process::Signal;

use super::{REFUSED, Site, agent, gate};

const ALL: [&str; 3] = ["1", "2", "3"];
const WAITING_FOR_3: &str = "waiting for the host of coordinator 3";

#[test]
#[ignore = "restarts real daemons several times"]
fn restarts_need_no_operator_even_while_a_host_is_dead() {
    let mut site = Site::start();
    for hosts in [&[1][..], &[2], &[3], &[1, 2, 3]] {
        site.power_off(hosts);
        site.boot(hosts);
        site.until_coordinators(hosts, "CONFIRMED", &ALL);
        site.until_open(hosts);
    }
    // The other two pass the dead host's confirmation on to each other.
    site.power_off(&[3]);
    for id in [2, 1] {
        site.power_off(&[id]);
        site.boot(&[id]);
        site.until_coordinators(&[id], "CONFIRMED", &ALL);
        site.until_open(&[id]);
    }
    // Agents pass it on to coordinators, and to a gate whose own agent is down.
    for id in [1, 2] {
        site.coordinator(id).kill();
    }
    for id in [1, 2] {
        site.coordinator(id).start();
    }
    site.certifies(1);
    site.agent(2).kill();
    site.until_open(&[2]);
}

#[test]
#[ignore = "restarts real daemons several times"]
fn after_a_power_loss_two_permits_replace_the_missing_host() {
    let mut site = Site::start();
    site.power_off(&[1, 2, 3]);
    site.boot(&[1, 2]);
    site.until_coordinators(&[1, 2], "WAITING", &["1", "2"]);
    site.is_blocked([1, 2], WAITING_FOR_3);
    site.fails(1, &gate(1), REFUSED, "two operators each run `quorate hosts permit`");
    let alarms = site.json("status")["alarms"].to_string();
    assert!(alarms.contains(WAITING_FOR_3) && alarms.contains("hosts permit"), "{alarms}");
    assert!(site.coordinator(1).log_text().contains(WAITING_FOR_3));
    assert!(site.agent(1).log_text().contains(WAITING_FOR_3));
    let page = site.readiness(1, "verbose");
    assert!(page.contains("[-]hosts") && page.ends_with("503"), "{page}");
    site.until("ready but for the hosts", || site.readiness(1, "exclude=hosts").ends_with("200"));
    let keys = "--key @operators/o1/key.pem --key @operators/o2/key.pem --confirm";
    let network = &site.0.network;
    site.fails(
        1,
        &format!("charter set grace=90s {keys}={network}"),
        REFUSED,
        "accepts no amendment",
    );

    site.fails(1, "hosts permit", 6, "--confirm");
    for _twice in 0..2 {
        site.good(1, "hosts permit --confirm");
    }
    assert_eq!(
        site.coordinator_report(1)["status"],
        "HOST_STATUS_WAITING",
        "one operator is not enough"
    );
    site.good(2, "hosts permit --confirm");
    site.until_open(&[1, 2]);
    site.certifies(2);
    site.until("ready", || site.readiness(2, "verbose").ends_with("200"));
    // The permit is passed on like a confirmation.
    site.power_off(&[2]);
    site.boot(&[2]);
    site.until_coordinators(&[2], "CONFIRMED", &ALL);
}

#[test]
#[ignore = "restarts real daemons several times"]
fn agents_confirm_and_take_permits_while_no_coordinator_runs() {
    let mut site = Site::start_with_short_max_age();
    site.power_off(&[1, 2, 3]);
    (1..=3).for_each(|id| site.agent(id).start());
    site.until_open(&[1, 2, 3]);

    (1..=3).for_each(|id| site.agent(id).kill());
    (1..=2).for_each(|id| site.agent(id).start());
    let sign = |site: &Site| {
        site.until("the agent waits", || site.agent_report(1)["status"] == "HOST_STATUS_WAITING");
        let steps = site.json(&format!("hosts status {}", agent(1)))["nextSteps"].clone();
        let steps = steps.as_array().expect("a list").iter().filter_map(|step| step.as_str());
        let line = steps
            .filter_map(|step| step.split_once(": quorate hosts permit"))
            .next()
            .expect("a command")
            .1;
        for operator in [1, 2] {
            let note = site.good(operator, &format!("hosts permit{line} --confirm"));
            fs::write(site.0.root.join(format!("o{operator}.permit")), note).expect("a file");
        }
    };
    let apply = format!("submit {} @o1.permit @o2.permit", agent(1));
    sign(&site);
    site.agent(1).kill();
    site.agent(1).start();
    site.until("the agent runs", || !site.agent_report(1).is_null());
    site.fails(1, &apply, REFUSED, "before a restart");
    fs::write(site.0.root.join("cut.permit"), "quorate-host-permit/v1\n").expect("a file");
    site.fails(1, &format!("submit {} @cut.permit", agent(1)), REFUSED, "not a host permit");
    sign(&site);
    site.good(1, &apply);
    site.until("it is passed on", || site.agent_report(2)["status"] == "HOST_STATUS_CONFIRMED");
}

#[test]
#[ignore = "pauses two hosts for longer than fifteen seconds"]
fn coordinators_need_confirmation_again_after_a_long_suspend() {
    let mut site = Site::start();
    site.power_off(&[3]);
    for signal in [Signal::STOP, Signal::CONT] {
        for id in [1, 2] {
            site.coordinator(id).signal(signal);
            site.agent(id).signal(signal);
        }
        if signal == Signal::STOP {
            std::thread::sleep(std::time::Duration::from_secs(17));
        }
    }
    site.until_coordinators(&[1, 2], "WAITING", &["1", "2"]);
    site.boot(&[3]);
    site.until_coordinators(&[1, 2, 3], "CONFIRMED", &ALL);
}

#[test]
#[ignore = "restarts real daemons several times"]
fn a_charter_opts_in_by_amendment_and_a_replaced_host_is_no_longer_awaited() {
    let mut site = Site::start_with(Options::of(3));
    site.until_coordinators(&[1], "NOT_SHARED", &[]);
    let (cluster, network) = (site.0.cluster.clone(), site.0.network.clone());
    let keys =
        format!("--key @operators/o1/key.pem --key @operators/o2/key.pem --confirm={network}");
    let lines = [1, 2, 3].map(|id| format!("{cluster}/host-{id}=n{id}")).join(" ");
    site.good(1, &format!("charter set {lines} {keys}"));
    site.until_coordinators(&[1, 2, 3], "CONFIRMED", &ALL);
    site.certifies(1);
    site.until("the agents follow", || {
        (1..=3).all(|id| site.agent_report(id)["status"] == "HOST_STATUS_CONFIRMED")
    });

    // Coordinator 4 replaces the lost one, and is not running yet.
    site.power_off(&[3]);
    site.until("a leader", || !site.json("status")["origin"].is_null());
    site.good(
        1,
        &format!("key generate --purpose cosign --name {network}/coordinator/4 --out @4.pem"),
    );
    let next = String::from_utf8(site.good(1, "charter show --next")).expect("text");
    let mut next = Charter::parse(&next).expect("a charter");
    next.coordinator.retain(|key| !key.name().as_str().ends_with("/3"));
    next.coordinator.push(files::read_vkey(&site.0.root.join("4.pem.vkey")).expect("a key"));
    let next = amendment::finish(&next).expect("a valid charter");
    fs::write(site.0.root.join("next"), next.text()).expect("a file");
    for operator in [1, 2] {
        let note = site
            .good(operator, &format!("sign --out - @next --key @operators/o{operator}/key.pem"));
        fs::write(site.0.root.join(format!("o{operator}.note")), note).expect("a file");
    }
    site.good(1, &format!("submit @o1.note @o2.note --confirm={network}"));
    site.certifies(1);
    site.power_off(&[1, 2]);
    site.boot(&[1, 2]);
    site.until("only the new host is awaited", || {
        site.coordinator_report(1)["message"]
            .to_string()
            .contains("waiting for the host of coordinator 4 ")
    });
}

#[test]
#[ignore = "restarts real daemons several times"]
fn the_how_to_for_a_missing_host_runs() {
    let init = format!(
        "quorate init prod --network example.org/prod --cluster kv --members n1,n2,n3 --shared-hosts --port {}",
        ports::block(12)
    );
    let lose_power = [
        &init,
        "export QUORATE_CONFIG=prod/config.toml",
        "boot() { for n in $@; do quorate coordinator run --config prod/coordinator-$n/coordinator.toml 2>> $n.log & done; }",
        "boot 1 2 3",
        "until test -e prod/coordinator-1/data/heads/certified.head; do sleep 0.2; done",
        "kill -9 $(jobs -p); wait",
        "boot 1 2",
        "until quorate status > /dev/null; do sleep 0.2; done",
    ];
    let mut typed: Vec<String> = lose_power.map(str::to_owned).to_vec();
    let page = manual::page("how-to/bring-members-back.md");
    let section = page.split("\n## ").find(|text| text.starts_with("Start without a lost host\n"));
    typed.extend(manual::commands(section.expect("the section")));
    typed.push("kill $(jobs -p)".to_owned());
    let said = manual::transcript(&manual::run(&typed));
    manual::assert_has(&said, &[WAITING_FOR_3, "1 of 2 permits", "The wait has ended"]);
}
