//! The metrics and health endpoints of the daemons that `init` configures.

use std::time::Instant;

use quorate_harness::calls;
use quorate_proto::client::CheckIns;

use super::{Site, eventually, read, shipped};

/// Returns the value of the first series of `name` that has all `labels`.
fn value(page: &str, name: &str, labels: &[&str]) -> Option<f64> {
    let own = page.lines().filter(|line| line.split(['{', ' ']).next() == Some(name));
    let mut own = own.filter(|line| labels.iter().all(|label| line.contains(label)));
    own.next()?.rsplit(' ').next()?.parse().ok()
}

/// Returns the page if it has this value, and otherwise returns it as the error.
fn having(page: String, name: &str, labels: &[&str], wanted: f64) -> Result<String, String> {
    if value(&page, name, labels) == Some(wanted) { Ok(page) } else { Err(page) }
}

#[test]
fn every_counter_of_a_coordinator_is_present_from_the_start() {
    let site = Site::start();
    for id in 1..=3 {
        eventually(|| site.get(id, "/readyz").and_then(|(_, page)| is(page, "ok\n")));
        let (_, page) = eventually(|| site.get(id, "/metrics"));
        let counters = quorate_coordinator::telemetry::METRICS.iter();
        // Series about sinks appear with the first configured sink.
        for metric in
            counters.filter(|it| it.name.ends_with("_total") && !it.labels.contains(&"sink"))
        {
            assert!(value(&page, metric.name, &[]).is_some(), "{} is missing", metric.name);
        }
        assert_eq!(value(&page, "quorate_outcomes_total", &["harmful"]), Some(0.0));
        assert_eq!(value(&page, "quorate_log_divergence_total", &[]), Some(0.0));
        let mut families: Vec<&str> = page.lines().filter(|it| it.starts_with("# TYPE")).collect();
        families.sort_unstable();
        assert_eq!(families.windows(2).find(|pair| pair[0] == pair[1]), None);
    }
}

fn is(page: String, wanted: &str) -> Result<(), String> {
    if page == wanted { Ok(()) } else { Err(page) }
}

#[test]
fn an_agent_reports_its_probes_and_its_health() {
    let mut site = Site::start();
    let scrape = |site: &Site| site.agent(1, Some("reader"), "/metrics").map(|(_, page)| page);
    let (up, n3) = ("quorate_agent_member_up", [r#"cluster="kv""#, r#"member="n3""#]);
    eventually(|| site.agent(1, None, "/readyz").and_then(|(_, page)| is(page, "ok\n")));
    let page = eventually(|| having(scrape(&site)?, up, &n3, 1.0));
    let manual = read(&shipped("docs/reference/metrics.md"));
    let (_, reference) = manual.split_once("\n## Agents\n").expect("the agents' section");
    for row in reference.lines().filter_map(|row| row.strip_prefix("| `quorate_")) {
        let name = format!("quorate_{}", row.split('`').next().expect("a name"));
        assert!(value(&page, &name, &[]).is_some(), "{name} is missing");
    }
    assert_eq!(value(&page, "quorate_agent_submissions_total", &["vote", "accepted"]), Some(0.0));

    let (status, refusal) = eventually(|| site.agent(1, None, "/metrics"));
    assert!(status == 403 && refusal.contains("reader/"), "{status} {refusal}");
    assert_eq!(eventually(|| site.agent(1, None, "/nothing")).0, 404);

    site.members[2].take().expect("a member").abort();
    let page = eventually(|| having(scrape(&site)?, up, &n3, 0.0));
    assert_eq!(value(&page, "quorate_agent_member_reachable", &n3), Some(1.0));
    assert!(value(&page, "quorate_agent_probes_total", &["down"]) >= Some(1.0));

    // An agent that never saw the log is alive, and says why it is not ready.
    site.agents.clear();
    (1..=3).for_each(|id| site.deployment.kill_coordinator(id));
    let journal = site.deployment.path("agent-n1/data/journal.redb");
    std::fs::remove_file(journal).expect("the journal");
    let config = site.deployment.agent_config("n1");
    let config = config.to_str().expect("UTF-8");
    drop(site.deployment.quorate(&["agent", "enrol", "--new-journal", config]));
    let _agent = site.deployment.run(&[], "agent", "n1");
    eventually(|| site.agent(1, None, "/livez").and_then(|(_, page)| is(page, "ok\n")));
    let (status, page) = eventually(|| site.agent(1, None, "/readyz"));
    assert!(status == 503 && page.contains("[-]log failed"), "{status} {page}");
}

#[test]
fn an_idle_agent_counts_as_seen() {
    let site = Site::start();
    let seen = || {
        let (_, page) = site.get(1, "/metrics")?;
        let name = "quorate_agent_last_seen_timestamp_seconds";
        value(&page, name, &[r#"member="n1""#]).ok_or(page)
    };
    // Its observations never change, so only check-ins can move the time this often.
    let mut last = 0.0;
    for _ in 0..5 {
        last =
            eventually(|| seen().and_then(|now| (now > last).then_some(now).ok_or("idle".into())));
    }
}

/// The scripted agents of the `fleet` benchmark share the code of check-ins, and make no other idle call.
#[test]
fn an_idle_agent_only_checks_in() {
    const METHOD: &str = "Readings/StreamCheckIns";
    let site = Site::start();
    let counts = || {
        let pages = (1..=3).map(|id| site.get(id, "/metrics"));
        let each = pages.map(|page| page.map(|(_, page)| calls::by_method(&page)));
        each.collect::<Result<Vec<_>, String>>()
    };
    // A start and a loaded machine cause more calls, so it takes one quiet period.
    eventually(|| {
        let (begun, before) = (Instant::now(), counts()?);
        std::thread::sleep(CheckIns::QUIET_EVERY * 3);
        let after = counts()?;
        let rounds = begun.elapsed().div_duration_f64(CheckIns::QUIET_EVERY).ceil();
        for (before, mut made) in before.into_iter().zip(after) {
            made.retain(|method, count| {
                *count -= before.get(method).copied().unwrap_or(0);
                *count > 0
            });
            let check_ins = made.remove(METHOD).unwrap_or(0);
            let of_each = f64::from(u32::try_from(check_ins).expect("a few")) / 3.0;
            if !made.is_empty() || !(2.0..=rounds).contains(&of_each) {
                return Err(format!("{of_each} check-ins in {rounds} rounds, and {made:?}"));
            }
        }
        Ok(())
    });
}
