//! The readings of a real validator, by the adapter that `init` configures.

use std::time::Duration;

use quorate_attest::reading::Role;
use quorate_attest::remediation::Kind;
use quorate_harness::neo::{Guarded, Options};
use quorate_node::config::Config;
use quorate_node::gate::Permits;
use quorate_tests::{binary, wait};

const TIMEOUT: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs neo-go; about 30 s"]
async fn a_validator_at_the_best_height_participates_also_in_a_stall() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut guarded = Guarded::start(&binary::quorate(), dir.path(), Options::default());
    let config = Config::load(&guarded.agent_config(0)).expect("a configuration");
    let adapters = config.adapters(&Permits::default()).expect("adapters");
    let adapter = adapters.of(Kind::ForceViewChange).expect("an adapter");
    let reader = adapter.roles().reader.expect("a reader");
    let participating = async || {
        reader.read_running(TIMEOUT).await.ok().filter(|it| it.participating == Some(true))
    };
    let running = wait::until("it participates", TIMEOUT, participating).await;
    assert_eq!(running.history, guarded.network.magic().to_string().parse().ok());
    assert_eq!((running.role, running.serving), (Some(Role::NotApplicable), None));

    guarded.kill_host(2);
    guarded.kill_host(3);
    // The newest block becomes older than two block times.
    tokio::time::sleep(Duration::from_secs(5)).await;
    let stalled = wait::until("it participates in the stall", TIMEOUT, participating).await;
    assert_eq!((stalled.position, stalled.serving), (guarded.network.height_of(0), None));

    guarded.kill_host(0);
    reader.read_running(TIMEOUT).await.expect_err("it is stopped");
    reader.read_disk(TIMEOUT).await.expect_err("its database is not read");
}
