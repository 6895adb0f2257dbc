//! The configuration: defaults, and refusals that name key and value.

use std::path::Path;
use std::time::Duration;

use quorate_node::config::{Automation, Config, ConfigError};

const WHOLE: &str = r#"
name = "quorate.example/testnet/agent/n1"
cluster = "demo"
member = "n1"
data_dir = "data"
charter = "charter.leaf"
vote_key = "vote.pem"
endpoints = [{ id = 1, address = "127.0.0.1:7700" }]
[tls]
certificate = "tls.pem"
key = "tls.key"
ca = "ca.pem"
[probe]
address = "http://127.0.0.1:9001/health"
[member_process]
command = ["/bin/sleep", "60"]
pid_file = "n1.pid"
[adapter.ban-list]
url = "http://127.0.0.1:9001/bans"
[[peer]]
member = "n2"
probe = "tcp://127.0.0.1:9002"
"#;

fn load(text: &str) -> Result<Config, ConfigError> {
    let directory = tempfile::tempdir().expect("directory");
    let path = directory.path().join("agent.toml");
    std::fs::write(&path, text).expect("write");
    Config::load(&path).map(|mut config| {
        config.data_dir = config.data_dir.strip_prefix(directory.path()).expect("base").into();
        config
    })
}

#[test]
fn defaults_are_those_of_the_reference_and_paths_are_relative_to_the_file() {
    let config = load(WHOLE).expect("a whole file");
    assert_eq!(config.data_dir, Path::new("data"));
    assert_eq!(config.probe.interval, Duration::from_secs(1));
    assert_eq!(config.probe.timeout, Duration::from_secs(5));
    assert_eq!((config.probe.failures, config.probe.freshness.as_secs()), (3, 15));
    assert_eq!(config.probe.peers.len(), 1);
    assert_eq!(config.automation, Automation::Restart);
    assert!(config.charter.is_absolute());
}

#[test]
fn a_missing_file_and_an_invalid_one_get_different_errors() {
    let directory = tempfile::tempdir().expect("directory");
    let missing = Config::load(&directory.path().join("agent.toml"));
    assert!(matches!(missing, Err(ConfigError::Missing { .. })), "{missing:?}");
    let torn = load("[probe");
    assert!(matches!(torn, Err(ConfigError::Read { .. })), "{torn:?}");
}

#[test]
fn an_unknown_key_is_refused_by_name() {
    let refused = load(&WHOLE.replace("[probe]", "[probe]\nfailure = 3")).expect_err("unknown");
    assert!(refused.to_string().contains("failure"), "{refused}");
}

#[test]
fn a_value_of_another_type_is_refused_with_its_key() {
    for (table, key) in [("[probe]", "failures"), ("[member_process]", "stop_grace_ms")] {
        for value in ["30.000", "true", "\"on\""] {
            let text = WHOLE.replace(table, &format!("{table}\n{key} = {value}"));
            let refused = load(&text).expect_err(value).to_string();
            assert!(refused.contains("invalid type") && refused.contains(key), "{refused}");
        }
    }
}

#[test]
fn an_adapters_table_is_refused_at_load_with_key_value_and_origin() {
    let list = "[adapter.ban-list]\nurl = \"http://127.0.0.1:9001/bans\"";
    for (table, words) in [
        ("[adapter.banlist]", vec!["banlist", "ban-list", "systemd"]),
        ("[adapter.ban-list]\nuri = \"x\"", vec!["adapter.ban-list", "uri"]),
        ("[adapter.ban-list]\nurl = \"ftp://x\"", vec!["adapter.ban-list", "url", "ftp://x"]),
        ("[adapter.neo]\nprogram = \"neo-go\"\nnodes = []", vec!["adapter.neo", "nodes", "n1"]),
        (
            "[adapter.nostream]\nurl = \"http://a:1\"\npassword_file = \"none\"",
            vec!["adapter.nostream", "password_file", "No such file"],
        ),
        ("[adapter.qfs]\ncommand = []", vec!["adapter.qfs", "command"]),
        ("[adapter.systemd]\nunit = \"a.timer\"", vec!["adapter.systemd", "unit", "a.timer"]),
        (
            "[adapter.inferadb-ledger]\nnodes = [{ member = \"n1\", url = \"ftp://x\" }]",
            vec!["adapter.inferadb-ledger", "nodes.url", "ftp://x"],
        ),
        ("[adapter.exec]\ncommand = []\nkinds = []", vec!["adapter.exec", "command"]),
        ("[adapter.exec]\ncommand = [\"x\"]\nkinds = [\"ban\"]", vec!["kinds", "\"ban\""]),
        ("[adapter.http]\nurl = \"x\"\nkinds = []", vec!["adapter.http", "url", "\"x\""]),
        (
            "[adapter.jsonrpc]\nurl = \"http://a:1/rpc\"\nkinds = [\"ban\"]",
            vec!["adapter.jsonrpc", "kinds", "\"ban\""],
        ),
        (
            &format!("{list}\n[adapter.exec]\ncommand = [\"x\"]\nkinds = [\"ban-peer\"]"),
            vec!["adapter.ban-list", "adapter.exec", "ban-peer"],
        ),
    ] {
        let refused = load(&WHOLE.replace(list, table)).expect_err(table);
        assert!(matches!(refused, ConfigError::Adapter(_)), "{refused:?}");
        let refused = refused.to_string();
        let twice = refused.contains("both");
        assert!(twice || refused.contains("agent.toml"), "{refused}");
        for word in words {
            assert!(refused.contains(word), "{word}: {refused}");
        }
    }
}

#[test]
fn a_stability_window_that_is_longer_than_the_time_to_verify_is_refused() {
    let process = "[member_process]\ncommand = [\"/bin/sleep\", \"60\"]\npid_file = \"n1.pid\"\n";
    let systemd = "[adapter.systemd]\nunit = \"x.service\"\nstart_ms = 10000\n";
    for table in [process, systemd] {
        let with = |verify_ms: u32| {
            let tables = format!("[action]\nverify_ms = {verify_ms}\n{table}");
            load(&WHOLE.replace(process, &tables))
        };
        let refused = with(39_999).expect_err(table).to_string();
        for word in ["agent.toml", "10000", "30000", "verify_ms = 39999"] {
            assert!(refused.contains(word), "{word}: {refused}");
        }
        drop(with(40_000).expect("it fits"));
    }
}

#[test]
fn contradicting_times_wrong_probes_and_missing_coordinators_are_refused() {
    let short = load(&WHOLE.replace("[probe]", "[probe]\nfreshness_ms = 2999"));
    assert!(matches!(short, Err(ConfigError::Freshness { run_ms: 3_000, .. })), "{short:?}");
    let probe = load(&WHOLE.replace("tcp://127.0.0.1:9002", "icmp://n2"));
    assert!(matches!(probe, Err(ConfigError::Probe { .. })), "{probe:?}");
    let nobody = load(&WHOLE.replace(r#"[{ id = 1, address = "127.0.0.1:7700" }]"#, "[]"));
    assert!(matches!(nobody, Err(ConfigError::NoEndpoints)), "{nobody:?}");
    let name = load(&WHOLE.replace(r#"member = "n1""#, r#"member = "N 1""#));
    assert!(matches!(name, Err(ConfigError::Name { key: "member", .. })), "{name:?}");
}

const INCLUDED: &str = r#"
[member_process]
command = ["/bin/included"]
pid_file = "included.pid"
log_file = "included.log"
[gate]
directory = "member"
[adapter.ban-list]
unknown = "never read, because the main file replaces this table"
[adapter.etcd]
url = "http://127.0.0.1:9003"
data_dir = "member"
forensic_dir = "copies"
"#;

fn load_including(included: Option<&str>) -> Result<Config, ConfigError> {
    let directory = tempfile::tempdir().expect("directory");
    let path = directory.path().join("agent.toml");
    std::fs::write(&path, format!("include = \"etcd.toml\"\n{WHOLE}")).expect("write");
    if let Some(included) = included {
        std::fs::write(directory.path().join("etcd.toml"), included).expect("write");
    }
    Config::load(&path)
}

#[test]
fn a_table_of_the_main_file_replaces_the_included_one_whole() {
    let config = load_including(Some(INCLUDED)).expect("a whole configuration");
    let process = config.member_process.expect("the main file's process");
    assert_eq!((process.command[0].as_str(), process.log_file), ("/bin/sleep", None));
    assert!(config.gate.directory.is_some_and(|directory| directory.ends_with("member")));
    assert_eq!(config.adapter.keys().collect::<Vec<_>>(), ["ban-list", "etcd"]);
}

#[test]
fn a_bad_included_file_is_refused_by_name() {
    for (included, said) in [
        (None, "there is no file"),
        (Some("[gate"), "etcd.toml"),
        (Some("member = \"n2\""), "it sets member"),
        (Some("include = \"agent.toml\""), "it sets include"),
        (Some("[gate]\ndirectry = \"x\""), "directry"),
    ] {
        let refused = load_including(included).expect_err(said).to_string();
        assert!(refused.contains(said), "{refused}");
    }
}

#[test]
fn an_agent_that_can_ban_reports_the_hosts_of_its_peers() {
    let peers = "[[peer]]\nmember = \"n3\"\n\
                 probe = [\"http://n3.example:80/\", \"redis://[2001:db8::3]:6379\"]\n";
    let reported = |text: &str| -> Vec<String> {
        let config = load(&format!("{text}{peers}")).expect("a whole file");
        let adapters = config.adapters(&Default::default()).expect("its adapters");
        adapters.addresses().map(ToString::to_string).collect()
    };
    assert_eq!(reported(WHOLE), ["address n3 [2001:db8::3]", "address n3 n3.example"]);
    let list = "[adapter.ban-list]\nurl = \"http://127.0.0.1:9001/bans\"";
    assert!(reported(&WHOLE.replace(list, "")).is_empty());
}

#[test]
fn a_mistake_in_the_consent_table_is_refused_with_its_cure() {
    let key = crate::common::world::note_signer("operator", "ana").vkey().to_string();
    let table = |lines: &str| load(&format!("{WHOLE}[consent]\n{lines}\n"));
    table(&format!("operators = [{key:?}]\nkinds = {{ ban-peer = \"verified\" }}")).expect("valid");
    let agent = format!("operators = [\"{}\"]", crate::common::signer("n1").vkey());
    for (lines, cure) in [
        ("operators = [\"ana\"]", "NETWORK/operator/NAME+ID+KEY"),
        (agent.as_str(), "an operator's public key"),
        ("default = \"verified\"", "\"operator\" or \"refuse\""),
        ("kinds.ban = \"allow\"", "ban-peer"),
        ("kinds.restart = \"verified\"", "for restart, write \"allow\", \"operator\""),
        ("restart = \"allow\"", "kinds"),
    ] {
        let refused = table(lines).expect_err(lines).to_string();
        assert!(refused.contains(cure), "{lines}: {refused}");
    }
}
