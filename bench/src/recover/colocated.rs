//! The checks for shared hosts, where one loss takes the quorum of etcd and that of the coordinators.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use quorate_attest::cosignature::Cosignature;
use quorate_attest::note::Note;
use tokio::time::{Instant, sleep};

use super::site::{COORDINATOR_PORT, LOST, MEMBERS, SURVIVOR, Site};

/// The time for which the old hosts are watched after their gates have stayed closed.
const WATCHED: Duration = Duration::from_secs(20);
/// The time that the old coordinators get to elect a leader.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(90);
const POLL: Duration = Duration::from_secs(1);

/// Waits until three coordinators vote. A new one is a learner until it has caught up.
pub(super) async fn until_three_voters(site: &Site) -> Result<()> {
    while voters(site).await? < MEMBERS.len() {
        sleep(POLL).await;
    }
    Ok(())
}

async fn voters(site: &Site) -> Result<usize> {
    let output = site.run(None, &["quorum", "list", "-o", "json"]).await?;
    let page: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
    let coordinators = page["coordinators"].as_array().into_iter().flatten();
    let votes = |role: &str| role.ends_with("_LEADER") || role.ends_with("_FOLLOWER");
    Ok(coordinators.filter(|one| one["role"].as_str().is_some_and(votes)).count())
}

/// Boots the two old hosts together from their old disks, first without and then with a route to
/// the survivor. Their replacements are powered off, because they have the same addresses.
///
/// # Errors
/// An old host starts etcd or cosigns a head.
pub(super) async fn boot_old_hosts(site: &Site) -> Result<()> {
    for at in LOST {
        site.power_off(at);
        site.swap_disks(at)?;
    }
    let booted = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs();
    for has_route in [false, true] {
        site.note(&format!("BOOT of the old n2 and n3; route to the survivor: {has_route}"))?;
        site.topology.set_connected(SURVIVOR, has_route)?;
        for at in LOST {
            site.start_coordinator_beside(at)?;
            site.start_agent(at)?;
        }
        if !has_route {
            append_to_old_log(site).await?;
        }
        try_join_all(LOST.map(|at| site.expect_closed_gate(at))).await?;
        watch_old_hosts(site, booted).await?;
        LOST.into_iter().for_each(|at| site.power_off(at));
    }
    Ok(())
}

/// Returns the option that selects only the old coordinators.
fn old_endpoints(site: &Site, hosts: &[usize]) -> String {
    let one = |at: &usize| format!("{}={}:{COORDINATOR_PORT}", at + 1, site.topology.host(*at));
    format!("--endpoints={}", hosts.iter().map(one).collect::<Vec<_>>().join(","))
}

/// Has the old majority commit a leaf. That proves that it has a leader and something to certify.
async fn append_to_old_log(site: &Site) -> Result<()> {
    let endpoints = old_endpoints(site, &LOST);
    // The pause is short, so that it does not keep automation from trying to start the members.
    let pause = ["automation", "pause", "--reason", "old quorum", "--for", "5s", &endpoints];
    let end = Instant::now() + ELECTION_TIMEOUT;
    while !site.run(None, &pause).await?.status.success() {
        ensure!(
            Instant::now() < end,
            "the old coordinators formed no quorum, so nothing was tested"
        );
        sleep(POLL).await;
    }
    Ok(())
}

/// Checks for a while that no old member runs, and that no head has a cosignature after `booted`.
async fn watch_old_hosts(site: &Site, booted: u64) -> Result<()> {
    let end = Instant::now() + WATCHED;
    while Instant::now() < end {
        for at in LOST {
            let name = MEMBERS[at];
            ensure!(site.etcd.is_down(at).await, "the old {name} has started etcd");
            let read = ["log", "checkpoint", "--note", "--stale", &old_endpoints(site, &[at])];
            let output = site.run(None, &[&read[..], &["--timeout=3s"]].concat()).await?;
            // A coordinator that has no certified head, or has retired, answers with an error.
            if output.status.success() {
                for line in Note::parse(&output.stdout)?.lines {
                    let time = Cosignature::from_line(&line)?.time.get();
                    ensure!(time < booted, "{} has cosigned a head of the old log", line.name);
                }
            }
        }
        sleep(POLL).await;
    }
    Ok(())
}
