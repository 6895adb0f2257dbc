//! One of four neo-go validators double-signs, and an operator submits the two Commits.
//!
//! The figure is the time from the start of `quorate ban --evidence` until the firewall of every
//! other validator lists the signer. It needs root, `nft` and `openssl`.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use quorate_harness::neo::{Guarded, Network, Options, VALIDATORS};
use quorate_harness::{poll, process};

use super::Scenario;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "ban",
    figure: "ban_seconds",
    limit: 5.0,
    measure: |quorate, directory| measure(quorate, directory, false),
};
/// The same among four parties, whose RPC ports are closed to each other.
pub(super) const PARTIES: Scenario = Scenario {
    name: "ban-parties",
    figure: "parties_ban_seconds",
    measure: |quorate, directory| measure(quorate, directory, true),
    ..SCENARIO
};

const SIGNER: usize = VALIDATORS - 1;

fn measure(quorate: &Path, directory: &Path, parties: bool) -> Result<f64> {
    let options = Options { namespaces: true, parties, ..Options::default() };
    let guarded = Guarded::start(quorate, directory, options);
    let network = &guarded.network;
    let height = network.height() + 1;
    let commits = [network.sign_commit(SIGNER, height), network.sign_commit(SIGNER, height)];
    std::fs::write(directory.join("commits.txt"), commits.concat())?;
    let target = format!("member:{}", network.validator(SIGNER).name);

    let started = Instant::now();
    let submitted =
        guarded.deployment.quorate(&["ban", &target, "--evidence", "commits.txt", "--no-wait"]);
    ensure!(submitted.status.success(), "{}", String::from_utf8_lossy(&submitted.stderr));
    let enforced = || (0..SIGNER).all(|at| blocks_signer(network, at)).then(|| started.elapsed());
    let taken = poll(Duration::from_secs(60), enforced).context("the ban is not enforced")?;

    let height = network.height();
    let is_cut_off = || {
        let behind = network.height_of(SIGNER)?;
        (network.height() > height.max(behind) + 1).then_some(())
    };
    poll(Duration::from_secs(60), is_cut_off).context("the chain did not go on without it")?;
    Ok(taken.as_secs_f64())
}

fn blocks_signer(network: &Network, at: usize) -> bool {
    let list = ["nft", "list", "set", "inet", "quorate", "banned4"];
    let listed = process::command(&network.on(at), &list).output();
    let address = &network.validator(SIGNER).host;
    listed.is_ok_and(|listed| String::from_utf8_lossy(&listed.stdout).contains(address))
}
