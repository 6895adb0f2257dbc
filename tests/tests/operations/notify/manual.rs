//! The tutorials, as a reader pastes them.

use quorate_tests::{manual, ports};

/// Runs a page's commands on free ports, and returns what they print.
fn follow(page: &str) -> String {
    let first = ports::block(20);
    let on_free_ports = |command: String| {
        let command = command.replace("init ./prod", &format!("init ./prod --port {first}"));
        let ports =
            [(7700, 0), (7702, 2), (7704, 4), (9093, 10), (7910, 12), (7920, 14), (7930, 16)];
        ports.iter().fold(command, |command, (written, offset)| {
            command.replace(&format!(":{written}"), &format!(":{}", first + offset))
        })
    };
    let commands = manual::commands(&manual::page(page)).into_iter().map(on_free_ports);
    manual::transcript(&manual::run(&commands.collect::<Vec<_>>()))
}

#[test]
fn the_how_to_delivers_a_notification() {
    let said = follow("tutorials/notifications.md");
    let expected =
        ["whpk_", "\"type\":\"quorate.test\"", "quorate vote approve", "script: delivered"];
    manual::assert_has(&said, &expected);
}

#[test]
#[ignore = "needs etcd, prometheus-alertmanager and amtool"]
fn the_how_to_turns_an_alert_into_an_effective_action() {
    let said = follow("tutorials/alerts.md");
    manual::assert_has(&said, &["an alert fires for member:n2", "effective", "no open drafts"]);
}
