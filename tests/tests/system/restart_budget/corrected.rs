//! The clocks of all coordinators and agents are ahead, and are corrected: recovery works again.

use quorate_attest::log_time::Span;
use quorate_proto::pb::v1::DecisionState;
use quorate_tests::deployment::{Deployment, Options};
use quorate_tests::wait;
use quorate_tests::wall_clock::WallClock;

use super::WITHIN;

const DAY: Span = Span::from_secs(86_400);
const YEAR: Span = Span::from_secs(365 * 86_400);

/// Builds a deployment in which each daemon has a wall clock of its own.
fn with_clocks() -> (Deployment, Vec<WallClock>) {
    let mut deployment = Options::of(3).build();
    let coordinators = deployment.coordinators.values_mut().map(|one| &mut one.process);
    let agents = deployment.agents.values_mut().map(|one| &mut one.process);
    let clocks = coordinators.chain(agents).map(WallClock::of).collect();
    (deployment, clocks)
}

async fn start(deployment: &mut Deployment) {
    deployment.start().await;
    for member in ["n1", "n2", "n3"] {
        deployment.member_answers(member, WITHIN).await;
    }
}

/// Waits until `status` answers with JSON for which `holds` is true.
async fn status_until(deployment: &Deployment, what: &str, holds: impl Fn(&str) -> bool) {
    wait::until_true(what, WITHIN, || {
        let status = deployment.quorate("o1", &["status", "-o", "json"]);
        let json = String::from_utf8_lossy(&status.stdout);
        json.contains("\"clusters\"") && holds(&json)
    })
    .await;
}

/// Waits until `status` shows an alarm with these words.
async fn alarm(deployment: &Deployment, words: &str) {
    status_until(deployment, words, |json| json.contains(words)).await;
}

/// Kills a member, and waits until the first decision has restarted it and no clock alarm is left.
async fn recovers(deployment: &mut Deployment) {
    deployment.crash_member("n2", WITHIN).await;
    let person = deployment.operator("o1");
    person.ends(&deployment.cluster, 1, DecisionState::Effective, 2 * WITHIN).await;
    deployment.member_answers("n2", WITHIN).await;
    status_until(deployment, "no clock alarm", |json| !json.contains("\"clock\"")).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Debian's libfaketime; automation rests for 30 s after a jump"]
async fn a_step_of_all_clocks_leaves_no_trace_in_the_log() {
    let (mut deployment, clocks) = with_clocks();
    start(&mut deployment).await;
    // Not quite a year: new connections need TLS certificates that have not expired.
    clocks.iter().for_each(|clock| clock.ahead(Span::from_millis(YEAR.get() - DAY.get())));
    alarm(&deployment, "keeps time by its monotonic clock").await;
    drop(deployment.stdout("o1", &["automation", "pause", "--reason", "a test", "--for", "10m"]));
    drop(deployment.stdout("o1", &["automation", "resume", "--reason", "a test"]));
    deployment.certified(3).await;
    clocks.iter().for_each(WallClock::right);
    recovers(&mut deployment).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Debian's libfaketime; coordinators wait 64 s before they sign an earlier date"]
async fn after_a_start_on_wrong_clocks_the_alarm_names_the_command_that_resets_the_time() {
    let (mut deployment, clocks) = with_clocks();
    clocks.iter().for_each(|clock| clock.ahead(Span::from_millis(100 * DAY.get())));
    start(&mut deployment).await;
    // Agents number their observations by a head from the future.
    status_until(&deployment, "an agent has reported", |json| json.contains("\"seen\"")).await;
    clocks.iter().for_each(WallClock::right);
    alarm(&deployment, "quorate charter reset-time --key KEY1 --key KEY2").await;
    let key = |id| deployment.root.join(format!("operators/{id}/key.pem")).display().to_string();
    let (first, second) = (key("o1"), key("o2"));
    let confirm = format!("--confirm={}", deployment.network);
    let alone = deployment.quorate("o1", &["charter", "reset-time", "--key", &first, &confirm]);
    assert!(!alone.status.success(), "one operator resets nothing");
    drop(
        deployment
            .stdout("o1", &["charter", "reset-time", "--key", &first, "--key", &second, &confirm]),
    );
    recovers(&mut deployment).await;
}
