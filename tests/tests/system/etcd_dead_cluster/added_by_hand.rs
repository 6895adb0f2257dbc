//! The quorum floor counts a voter that the charter does not list.

use std::process::Command;

use quorate_tests::etcd::Seat;
use quorate_tests::etcd_stage::{Stage, WITHIN};
use quorate_tests::process::Process;
use quorate_tests::wait;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd-server"]
async fn a_voter_that_was_added_by_hand_raises_the_quorum() {
    let stage = Stage::start(15_000).await;
    let seats: Vec<&Seat> = stage.deployment.seats.iter().take(4).collect();
    let adds = || {
        let mut add = Command::new("etcdctl");
        add.args(["--endpoints", &seats[0].client_url(), "member", "add", &seats[3].name]);
        add.args(["--peer-urls", &seats[3].peer_url()]).env("ETCDCTL_API", "3");
        add.output().expect("etcdctl runs").status.success()
    };
    wait::until_true("etcd adds a voter", WITHIN, adds).await;
    let restart = ["proposal", "create", "restart", "member:n2", "--reason", "x", "--dry-run"];
    let dry_run = || {
        let output = stage.deployment.quorate("o1", &restart);
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    };
    let is_refused = || dry_run().contains("voters_outside_charter");
    wait::until_true("two of four voters are too few", WITHIN, is_refused).await;

    let command = seats[3].command(&seats, "existing");
    let mut fourth =
        Process::of(seats[3].name.clone(), &command, seats[3].data.with_extension("log"));
    fourth.start();
    wait::until_true("three of four are enough", WITHIN, || !dry_run().contains("live_after"))
        .await;
}
