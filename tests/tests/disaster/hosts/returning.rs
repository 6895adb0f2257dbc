//! Hosts 2 and 3 are lost, `recover` runs on host 1, and they return together.

use super::{REFUSED, Site, agent, gate};

const SURVIVOR: &str = "--config @coordinator-1/coordinator.toml";
const WAITING_FOR_1: &str = "waiting for the host of coordinator 1";
const ABORT_THERE: &str = "run `quorate recover abort` on its host";
const SIGNED: &str = "this key signed the incarnation";

/// Loses two hosts, collects the third, and has the operators `o1` and `o2` sign the plan.
fn signed_recovery() -> Site {
    let mut site = Site::start();
    site.power_off(&[2, 3]);
    site.good(
        1,
        &format!("recover collect {SURVIVOR} --agent-config @agent-n1/agent.toml --out @c1"),
    );
    site.fails(1, &gate(1), REFUSED, "has suspended this host");
    site.good(1, "recover plan @c1 --out @plan");
    for operator in [1, 2] {
        site.good(operator, &format!("sign @plan --confirm={}", site.0.network));
    }
    site
}

fn recovered() -> Site {
    let site = signed_recovery();
    site.good(1, &format!("recover apply @plan {SURVIVOR}"));
    site.good(1, "recover verify @plan --wait=100s");
    site.until_open(&[1]);
    site
}

#[test]
#[ignore = "restarts real daemons several times"]
fn the_old_hosts_stay_blocked_without_a_route_and_retire_with_one() {
    let mut site = recovered();
    site.power_off(&[1]);
    site.boot(&[2, 3]);
    site.until_coordinators(&[2, 3], "WAITING", &["2", "3"]);
    site.is_blocked([2, 3], WAITING_FOR_1);
    // Any two operators include a signer of the incarnation.
    site.good(3, "hosts permit --confirm");
    for operator in [1, 2] {
        site.fails(operator, "hosts permit --confirm", REFUSED, SIGNED);
    }
    site.until_coordinators(&[2, 3], "WAITING", &["2", "3"]);

    site.boot(&[1]);
    site.until_coordinators(&[2, 3], "RETIRED", &[]);
    site.certifies(1);
    site.fails(1, "hosts permit --confirm --survivor-destroyed", REFUSED, "is retired");

    // The agents go over to the new log. Only a declaration in it would keep their members out.
    let new = site.coordinator_report(1)["origin"].clone();
    site.until("the agents follow", || (2..=3).all(|id| site.agent_report(id)["origin"] == new));

    // The retirement outlasts a boot, and needs no survivor.
    site.power_off(&[1, 2, 3]);
    (2..=3).for_each(|id| site.coordinator(id).start());
    site.until_coordinators(&[2, 3], "RETIRED", &[]);
    let size = site.append(2);
    assert!(site.certified(2) < size && site.certified(3) < size);
}

#[test]
#[ignore = "restarts real daemons several times"]
fn a_suspended_host_pages_refuses_the_plan_and_confirms_nothing_until_it_aborts() {
    let mut site = signed_recovery();
    site.coordinator(1).kill();
    site.boot(&[2, 3]);
    site.until_coordinators(&[2, 3], "WAITING", &["2", "3"]);
    // The command asks the old quorum itself, so it needs no running coordinator.
    site.fails(1, &format!("recover apply @plan {SURVIVOR}"), REFUSED, ABORT_THERE);
    site.add_sink();
    site.coordinator(1).start();
    site.until_paged(ABORT_THERE);
    assert_eq!(site.agent_report(1)["status"], "HOST_STATUS_SUSPENDED");
    site.is_blocked([2, 3], WAITING_FOR_1);
    site.good(1, &format!("recover abort {SURVIVOR} --out @abort"));
    site.until_open(&[1, 2, 3]);
    site.certifies(2);
    site.until_paged("the suspension of coordinator 1 has ended");
    site.fails(1, &format!("recover apply @plan {SURVIVOR}"), REFUSED, "");

    // Later, host 1 does not return from a power loss. The signers' guards need its abort.
    site.power_off(&[1, 2, 3]);
    site.boot(&[2, 3]);
    site.until_coordinators(&[2, 3], "WAITING", &["2", "3"]);
    site.fails(1, "hosts permit --confirm", REFUSED, SIGNED);
    for operator in [1, 2] {
        site.good(operator, "hosts permit --confirm --abort @abort");
    }
    site.until_open(&[2, 3]);
}

#[test]
#[ignore = "restarts real daemons several times"]
fn the_old_hosts_serve_again_if_the_survivor_is_destroyed() {
    let mut site = recovered();
    site.power_off(&[1]);
    site.boot(&[2, 3]);
    site.until_coordinators(&[2, 3], "WAITING", &["2", "3"]);
    for operator in [1, 2] {
        site.good(operator, "hosts permit --confirm --survivor-destroyed");
    }
    site.until_open(&[2, 3]);
    site.certifies(2);
    assert_eq!(
        site.json(&format!("hosts status {}", agent(2)))["nextSteps"],
        serde_json::json!([])
    );
}
