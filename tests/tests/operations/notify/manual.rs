//! A first sink and a first alert, with the commands that a user types.

use quorate_tests::{manual, ports};

/// Runs `script` on free ports and then `stop`, and returns what they print.
fn follow(script: &str, stop: &str) -> String {
    let first = ports::block(20);
    let on_free_ports = |command: &str| {
        let command = command.replace("init ./prod", &format!("init ./prod --port {first}"));
        let ports =
            [(7700, 0), (7702, 2), (7704, 4), (9093, 10), (7910, 12), (7920, 14), (7930, 16)];
        ports.iter().fold(command, |command, (written, offset)| {
            command.replace(&format!(":{written}"), &format!(":{}", first + offset))
        })
    };
    manual::transcript(&manual::run(&[on_free_ports(script), stop.to_owned()]))
}

#[test]
fn a_first_sink_gets_a_notification() {
    let said = follow(include_str!("first_sink.sh"), "kill $(jobs -p)");
    let expected =
        ["whpk_", "\"type\":\"quorate.test\"", "quorate vote approve", "script: delivered"];
    manual::assert_has(&said, &expected);
}

#[test]
#[ignore = "needs etcd, prometheus-alertmanager and amtool"]
fn an_approved_alert_becomes_an_effective_action() {
    let stop = "kill $(jobs -p) $(cut -d ' ' -f 1 prod/agent-n?/data/member.pid)";
    let said = follow(include_str!("first_alert.sh"), stop);
    manual::assert_has(&said, &["an alert fires for member:n2", "effective", "no open drafts"]);
}
