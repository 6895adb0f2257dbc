//! Named charter settings and `quorate doctor`, with their how-tos.

mod charter;
mod failover;
mod faults;
mod rehearsals;

use quorate_tests::manual::assert_has;
use quorate_tests::{manual, ports};

/// Runs the commands of a how-to, up to the heading `until`, on the etcd deployment that `init`
/// writes, and returns the transcript. `start` runs after the coordinators have started, and `end`
/// after the page.
fn follow(page: &str, until: &str, start: &str, end: &str) -> String {
    let (port, first) = (ports::block(9), ports::block(6));
    let members = [0, 1, 2].map(|at| format!("n{}=127.0.0.1:{}", at + 1, first + 2 * at)).join(",");
    let setup = format!(
        "quorate init prod --network example.org/prod --cluster kv --adapter etcd --port {port} \
           --members {members}
         export QUORATE_CONFIG=$PWD/prod/config.toml
         for n in 1 2 3; do
           quorate coordinator run --config prod/coordinator-$n/coordinator.toml 2> c$n.log &
         done
         until quorate charter show > /dev/null 2>&1; do sleep 1; done
         {start}"
    );
    let stop = "kill $(jobs -p) $(cut -d ' ' -f 1 prod/agent-*/data/member.pid 2> /dev/null)";
    let page = manual::page(&format!("how-to/{page}.md"));
    let typed = manual::commands(page.split_once(&format!("\n## {until}\n")).expect(until).0);
    let commands = [vec![setup], typed, vec![end.to_owned(), stop.to_owned()]].concat();
    manual::transcript(&manual::run(&commands))
}

#[test]
fn the_how_to_changes_the_charter_twice() {
    let said = follow(
        "change-the-charter",
        "Rotate a key",
        "",
        "quorate charter show --settings -o jsonl; quorate charter show",
    );
    let page = manual::page("how-to/change-the-charter.md");
    let shown = page.split("```text\n").nth(1).and_then(|rest| rest.split("```").next());
    assert_has(
        &said,
        &[
            shown.expect("the page shows a diff"),
            r#""name":"budget.local.burst","value":"5""#,
            r#""name":"grace","value":"1m""#,
            "epoch         3",
            "warning: playbook e1 (etcd has lost its quorum) waits 11m4s in kv",
            "warning: recovering kv from one survivor needs all 3 operators",
        ],
    );
    // `set`, the dry run, both signers and `submit`.
    assert_eq!(said.matches("- kv/hold  30s").count(), 5, "{said}");
}

#[test]
#[ignore = "half a minute; needs etcd"]
fn the_how_to_reports_a_new_deployment_as_ready() {
    let start = "for n in 1 2 3; do
          quorate agent run --config prod/agent-n$n/agent.toml 2> a$n.log &
        done
        for n in 1 2 3; do quorate agent start-member --config prod/agent-n$n/agent.toml; done
        for _ in $(seq 30); do quorate doctor --strict --ignore losses --ignore adapter --ignore not-tried --ignore member-backups && break; done";
    let on_host = "env -u QUORATE_CONFIG XDG_CONFIG_HOME=$PWD quorate doctor \
        --agent-config prod/agent-n2/agent.toml -o jsonl; cat readiness.json";
    assert_has(
        &follow("check-readiness", "Rehearse a recovery", start, on_host),
        &[
            "Recovery not tried (failed 0, not checked 0, ",
            "Ready to recover (failed 0, not checked 0, ",
            "there is no verified backup",
            "coordinators 1, 2, 3 run on one machine",
            "gate:agent/n3  the member's start passes the gate",
            "declare-dead:agent/n3  the adapter's preflight passes",
            "(2m 4s of waits, ",
            "the playbook's target is 3m",
            r#"{"verdict":"degraded","quorum":true,"#,
            r#""verdict": "degraded""#,
        ],
    );
}
