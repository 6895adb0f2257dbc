use quorate_attest::charter::Charter;
use quorate_attest::leaf::Leaf;

use super::*;
use crate::admission::Newcomer;

const TRIAL: &str = "network = 'example.org/trial'\nvoters = ['ana', 'ben']\ncoordinators = 3\n\
                     port = 7700\n[host.a.action.hello]\ncommand = ['true']\n";

const REAL: &str = "\
network = 'example.org/prod'
[operator.ben]
[operator.ana]
vote_only = false
[host.n1]
address = '10.0.0.1'
coordinator = true
[host.n2]
address = '10.0.0.2'
coordinator = 7800
agent.probe.failures = 5
[host.third]
address = '10.0.0.3'
member = 'kv/n3'
[cluster.kv]
adapter = 'etcd'
members = { n1 = '10.0.0.1:2379', n2 = '10.0.0.2:2379', n3 = '10.0.0.3:2379' }
unit = 'etcd.service'
data_dir = '/var/lib/etcd'
[sink.pager]
type = 'pagerduty'
routing_key_file = '/etc/quorate/pagerduty.key'
[charter]
local.veto-window = '5m'
[agent]
log_level = 'debug'
probe.interval_ms = 500
[coordinator]
reflection = false
raft.heartbeat_ms = 100
";

fn parse(text: &str) -> Result<DeploymentFile, Failure> {
    DeploymentFile::parse(text, Path::new(FILE))
}

fn assert_lines(good: &str, cases: &[(&str, &str, usize)]) {
    parse(good).unwrap();
    for (right, wrong, line) in cases {
        assert!(good.contains(right), "{right}");
        let message = parse(&good.replacen(right, wrong, 1)).expect_err(wrong).to_string();
        assert!(message.starts_with(&format!("{FILE}, line {line}: ")), "{wrong}: {message}");
        assert!(!message.contains(char::is_control), "{message:?}");
    }
}

fn any_charter() -> Charter {
    let leaf = include_bytes!("../../../../proto/attest/tests/vectors/examples/charter.leaf");
    let Ok(Leaf::Charter(signed)) = Leaf::parse(leaf) else { panic!("the example's charter") };
    signed.statement
}

#[test]
fn each_mistake_of_a_trial_names_its_line() {
    assert_eq!(parse(TRIAL).unwrap().hosts[0].actions[0].line, 5);
    assert_lines(
        TRIAL,
        &[
            ("org/trial", "org/demo", 1),
            ("org/trial", "org/a b", 1),
            (", 'ben'", "", 2),
            ("'ben'", "'ana'", 2),
            ("'ben'", "'../ben'", 2),
            ("= 3", "= 2", 3),
            ("7700", "0", 4),
            ("7700", "65531", 4),
            ("port", "prot", 4),
            ("host.a.", "host.'../a'.", 5),
            ("action", "actions", 5),
            ("command", "comand", 6),
            ("['true']", "['true']\n[cluster.kv]\nmembers = ['a']", 7),
        ],
    );
}

#[test]
fn each_mistake_of_a_real_deployment_names_its_line() {
    assert_lines(
        REAL,
        &[
            ("operator.ben", "operator.'../ben'", 2),
            ("vote_only = false", "key = 'ssh-ed25519 AAAA'", 4),
            ("vote_only = false", "request = 'quorate-request:v1:x'", 4),
            ("vote_only = false", "party = 'org1'", 2),
            ("'10.0.0.1'", "'0.0.0.0'", 6),
            ("'10.0.0.1'", "\"10.0.0.1\\n\\u001b[2Jx\"", 6),
            ("coordinator = true", "coordinator = 65535", 7),
            ("coordinator = true", "coordinator = 'yes'", 7),
            ("'10.0.0.2'\ncoordinator = 7800", "'10.0.0.1'\ncoordinator = 7701", 10),
            ("failures = 5", "failures = 'many'", 11),
            ("probe.failures", "probe.failure", 11),
            ("agent.probe.failures = 5", "agent.data_dir = '/tmp/new'", 11),
            ("member = 'kv/n3'", "", 12),
            ("kv/n3", "kv/n4", 14),
            ("kv/n3", "kv/n2", 14),
            ("n3 = '10", "'../n3' = '10", 17),
            ("10.0.0.3:2379", "10.0.0.3:port", 17),
            ("'etcd.service'", "'../etcd.service'", 18),
            ("data_dir = '/var/lib/etcd'", "", 18),
            ("unit = 'etcd.service'", "pg_bin = '/usr/bin'", 18),
            ("data_dir", "datadir", 19),
            ("'/var/lib/etcd'", "'../etcd'", 19),
            ("'/var/lib/etcd'", "\"/var/lib/etcd\\nExecStart=/bin/sh\"", 19),
            ("'/var/lib/etcd'", "7", 19),
            ("'pagerduty'", "'pager'", 21),
            ("routing_key_file", "routing_key", 22),
            ("'5m'", "['5m']", 24),
            ("probe.interval_ms", "probe.interval", 27),
            ("raft.heartbeat_ms = 100", "raft.heartbeat_ms = 100000", 30),
            ("raft.heartbeat_ms = 100", "cosign_key = '/tmp/other.pem'", 30),
        ],
    );
}

#[test]
fn hosts_get_their_members_and_ports_in_the_order_of_the_file() {
    let file = parse(REAL).unwrap();
    assert_eq!(file.operators[0].name.as_str(), "ben");
    let hosts = file.hosts.iter().map(|host| {
        let (_, member) = host.member.as_ref().unwrap();
        format!("{member} {} {}", host.door(), host.agent_port)
    });
    let expected = ["n1 10.0.0.1:7700 7702", "n2 10.0.0.2:7800 7802", "n3 10.0.0.3:7702 7702"];
    assert_eq!(Vec::from_iter(hosts), expected);
    assert_eq!(file.charter, [("local.veto-window".to_owned(), "5m".to_owned(), 24)]);
}

#[test]
fn own_settings_reach_the_file_from_which_the_daemon_reads_them_and_stay_text() {
    let hostile = "x\"\n[tls]\nkey = \"/etc/shadow\" \\ \u{1b}";
    let own = format!("log_level = {}\ngate.directory = '/data'", toml::Value::from(hostile));
    let file = parse(&REAL.replace("log_level = 'debug'", &own)).unwrap();
    let (charter, coordinators) = (&any_charter(), &Default::default());
    let around = Surroundings { charter, coordinators, program: Some("/usr/bin/quorate") };
    let (files, _) = file.agent_files(&file.hosts[1], &around).unwrap();
    let [main, included] =
        ["agent.toml", "etcd.toml"].map(|it| files[it].parse::<Table>().unwrap());
    assert_eq!(main["log_level"].as_str(), Some(hostile));
    assert_eq!(main["tls"]["key"].as_str(), Some("tls.key"));
    let probe = ["failures", "interval_ms", "timeout_ms"].map(|key| main["probe"][key].to_string());
    assert_eq!(probe, ["5", "500", "5000"]);
    assert!(!main.contains_key("gate"));
    assert_eq!(included["gate"]["directory"].as_str(), Some("/data"));

    let files = file.coordinator_files(&file.hosts[1], 9, &around).unwrap();
    let main: Table = files["coordinator.toml"].parse().unwrap();
    assert_eq!(main["notify"]["sinks"]["pager"]["type"].as_str(), Some("pagerduty"));
    assert_eq!(main["peers"]["9"].as_str(), Some("10.0.0.2:7801"));
}

#[test]
fn an_operators_key_is_added_and_replaced_without_touching_other_text() {
    let folder = tempfile::tempdir().unwrap();
    let (path, text) = (folder.path().join(FILE), REAL.replace("ben]", "ben] # on leave"));
    std::fs::write(&path, &text).unwrap();
    for attempt in ["first", "second"] {
        let (file, home) = (DeploymentFile::read(&path).unwrap(), folder.path().join(attempt));
        let roles = Roles { operator: "ben".parse().ok(), ..Roles::default() };
        let line = Newcomer::prepare(&home, &file.network, &roles).unwrap().line;
        let key = files::read_public(&home.join("operator/key.pem")).unwrap();
        let changed = file.with_operator("ben", &key, &line).unwrap();
        assert_eq!(changed.operators[0].request.as_ref(), Some(&line));
        let added = format!("on leave\nkey = \"{key}\"\nrequest = \"{line}\"");
        assert_eq!(files::read_edited(&path).unwrap(), text.replace("on leave", &added));
    }
}

#[test]
fn a_party_creates_the_authority_only_of_members_that_are_all_its_own() {
    let check = |third: &str| {
        let mut file = parse(REAL).unwrap();
        for (host, party) in file.hosts.iter_mut().zip(["a", "a", third]) {
            host.party = party.parse().ok();
        }
        file.check_one_owner(&file.clusters[0].name, Path::new("members-kv"))
    };
    check("a").unwrap();
    let refusal = check("b").unwrap_err();
    assert!(refusal.help.as_deref().unwrap().contains("exactly one party"), "{refusal}");
}

#[test]
fn the_manuals_example_is_valid() {
    let page = include_str!("../../../../docs/reference/deployment-file.md");
    let example = page.split("```toml\n").nth(1).and_then(|rest| rest.split("```").next());
    assert_eq!(parse(example.unwrap()).unwrap().coordinators().len(), 3);
}

#[test]
fn deep_nesting_is_refused() {
    let deep = format!("{REAL}a = {}{}", "{ a = ".repeat(5_000), "}".repeat(5_000));
    assert!(parse(&deep).unwrap_err().to_string().contains("line 31"));
    assert!(parse(&format!("{REAL}{}a = 1", "a.".repeat(50_000))).is_err());
}
