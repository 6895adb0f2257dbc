//! Mistakes in the flags and tables of fencing are refused with their cause.

use quorate_node::config::Config;
use quorate_tests::binary;

use super::site::text;

const LOGIN: &str = "--user postgres --password-file /etc/quorate/postgres.password";

fn init(dir: &std::path::Path, options: &str) -> std::process::Output {
    let line = format!(
        "init {}/q --network example.org/pg --cluster db --adapter postgres \
         --members n1=db1:5432,n2=db2:5432,n3=db3:5432 {options}",
        dir.display()
    );
    binary::run(&line.split_whitespace().collect::<Vec<_>>(), None)
}

#[test]
fn init_refuses_bad_fencing_flags_and_writes_nothing() {
    let agent = format!("{LOGIN} --fence-agent /usr/sbin/fence_dummy");
    for (options, cause) in [
        (String::new(), "--password-file"),
        (format!("{LOGIN} --fence-agent fence_dummy"), "absolute path"),
        (format!("{agent} --fence-option plug"), "KEY=VALUE"),
        (format!("{agent} --fence-option n4:plug=4"), "n4 is not in --members"),
        (format!("{agent} --fence-option action=reboot"), "Quorate sets the action"),
    ] {
        let dir = tempfile::tempdir().expect("a directory");
        let output = init(dir.path(), &options);
        assert!(!output.status.success() && text(&output).contains(cause), "{}", text(&output));
        assert!(!dir.path().join("q").exists(), "{options}");
    }
}

#[test]
fn an_agent_gets_the_other_members_devices_and_refuses_bad_tables() {
    let dir = tempfile::tempdir().expect("a directory");
    let options = format!(
        "{LOGIN} --fence-agent /usr/sbin/fence_dummy --fence-option plug={{member}} \
         --fence-option n3:plug=7 --fence-secret password=/etc/quorate/pdu.password"
    );
    let output = init(dir.path(), &options);
    assert!(output.status.success(), "{}", text(&output));
    let file = dir.path().join("q/agent-n1/postgres.toml");
    let written = std::fs::read_to_string(&file).expect("postgres.toml");
    assert!(written.contains("= \"n2\"") && written.contains("= \"7\""), "{written}");
    assert!(!written.contains("devices.\"n1\""), "{written}");

    let (without_fence, _) = written.split_once("[adapter.fence]").expect("the table");
    for (edited, cause) in [
        (written.replace("= \"7\"", "= \"7\\naction=on\""), "one line of text"),
        (written.replace("devices.\"n3\"", "devices.\"n9\""), "nor a [[peer]]"),
        (written.replace("db3:5432", "db3"), "expected HOST:PORT"),
        (without_fence.to_owned(), "nothing is promoted without a fence"),
    ] {
        std::fs::write(&file, edited).expect("postgres.toml");
        let refused = Config::load(&file.with_file_name("agent.toml")).expect_err(cause);
        assert!(refused.to_string().contains(cause), "{refused}");
    }
}
