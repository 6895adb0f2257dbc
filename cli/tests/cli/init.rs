//! `init` for etcd, InferaDB Ledger and chains: the agents accept what it writes, and it refuses the rest.

use std::fs;
use std::path::Path;

use quorate_node::config::{Automation, Config};
use quorate_ops::description::DeploymentFile;

use crate::support::{RunOutput, quorate, text};

const MEMBERS: &str = "n1=127.0.0.1:9001,n2=127.0.0.1:9002,n3=127.0.0.1:9003";

fn init(directory: &Path, adapter: &str, more: &[&str]) -> RunOutput {
    let prod = directory.join("prod");
    let base = ["init", text(&prod), "--network", "q.org", "--cluster", "kv", "-o", "json"];
    let members: &[&str] = if more.contains(&"--members") { &[] } else { &["--members", MEMBERS] };
    quorate(&[&base[..], &["--adapter", adapter], members, more].concat())
}

/// Runs `init`; returns its output and the configuration of the second agent.
fn configured(adapter: &str, more: &[&str]) -> (serde_json::Value, Config) {
    let directory = tempfile::tempdir().expect("a directory");
    let said = serde_json::from_str(&init(directory.path(), adapter, more).good()).expect("JSON");
    let config = Config::load(&directory.path().join("prod/agent-n2/agent.toml"));
    DeploymentFile::read(&directory.path().join("prod")).expect("the file is valid");
    (said, config.expect("the agent accepts it"))
}

fn command_of(config: &Config) -> String {
    config.member_process.as_ref().expect("a start command").command.join(" ")
}

#[test]
fn a_relay_gets_its_adapter_and_the_playbook_for_floods() {
    let folder = tempfile::tempdir().expect("a directory");
    let (given, own) = (folder.path().join("{member}"), folder.path().join("n2"));
    quorate_platform::key_file::create_secret(&own, &[b'2'; 64]).expect("a secret");
    for (adapter, flag, key) in [
        ("nostr-file", "--deny-list", "file"),
        ("nostream", "--admin-secret", "password_file"),
        ("nip86", "--admin-secret", "key_file"),
    ] {
        let (said, config) = configured(adapter, &[flag, text(&given)]);
        let table = &config.adapter[adapter];
        assert_eq!(table[key].as_str(), Some(text(&own)));
        assert_eq!(table["flood"]["relay"].as_str(), Some("ws://127.0.0.1:9002"));
        assert_eq!(said["playbooks"], serde_json::json!(["s29-flood.toml"]));
        assert!(!said["nextSteps"].to_string().contains("start-member"), "{said}");

        let (said, config) = configured(adapter, &["--members", "n1=http://a:1,n2=http://b:1"]);
        assert!(said["warnings"].to_string().contains(&format!("without {flag}")), "{said}");
        assert!(config.adapter.is_empty());
    }
}

#[test]
fn etcd_gets_a_gated_command_an_adapter_playbooks_and_a_recovery_time() {
    let (said, config) = configured("etcd", &[]);
    let command = command_of(&config);
    assert!(command.contains(" gate --config=agent.toml ") && command.contains(" -- etcd "));
    // The peer ports avoid the client ports, which are consecutive here.
    let peers = "n1=http://127.0.0.1:9004,n2=http://127.0.0.1:9005,n3=http://127.0.0.1:9006";
    assert!(command.contains(&format!("--initial-cluster={peers}")), "{command}");
    assert!(config.adapter.contains_key("etcd") && config.gate.directory.is_some());
    assert_eq!(config.automation, Automation::Restart);
    assert_eq!(said["playbooks"].as_array().map(Vec::len), Some(2));
    assert_eq!(said["recovery"]["attestedWaitMs"], 124_000);
}

#[test]
fn a_generated_etcd_is_open_to_the_network_only_at_given_private_addresses_and_with_a_warning() {
    for (members, listens, is_open) in [
        ("n1,n2,n3", "https://0.0.0.0:2379", false),
        ("n1=localhost:9001,n2=localhost:9002,n3=localhost:9003", "http://127.0.0.1:9002", false),
        ("n1=10.0.0.1:2379,n2=10.0.0.2:2379,n3=10.0.0.3:2379", "http://10.0.0.2:2379", true),
        ("n1=10.0.0.1:2379,n2=10.0.0.2:2379,n3=11.0.0.3:2379", "https://10.0.0.2:2379", false),
        ("n1=[fd00::1]:1,n2=[fd00::2]:1,n3=[fd00::3]:1", "http://[fd00::2]:1", true),
        ("n1=[2a00::1]:1,n2=[2a00::2]:1,n3=[2a00::3]:1", "https://[2a00::2]:1", false),
    ] {
        let (said, config) = configured("etcd", &["--members", members]);
        let command = command_of(&config);
        assert!(command.contains(&format!("--listen-client-urls={listens} ")), "{command}");
        for flag in [" --client-cert-auth=true", " --peer-client-cert-auth=true"] {
            assert_eq!(command.contains(flag), listens.starts_with("https"), "{command}");
        }
        assert_eq!(said["warnings"].to_string().contains("--make-certificates"), is_open, "{said}");
    }
}

#[test]
fn etcd_and_a_system_file_get_the_other_members_fence_devices_and_the_file_keeps_them() {
    let device =
        "--fence-agent /usr/sbin/fence_dummy --fence-option plug={member} --fence-option n3:plug=7";
    for system in ["--adapter=etcd", "--system=consul"] {
        let directory = tempfile::tempdir().expect("a directory");
        let prod = directory.path().join("prod");
        let mut words = vec!["init", text(&prod), "--network", "q.org", "--cluster", "kv", system];
        words.extend(["--members", MEMBERS, "--data-dir", "/srv/{member}"]);
        words.extend(device.split(' '));
        quorate(&words).good();
        let config = Config::load(&prod.join("agent-n2/agent.toml")).expect("the agent accepts it");
        let fence: serde_json::Value = config.adapter["fence"].clone().try_into().expect("a table");
        let plugs = ["n1", "n2", "n3"].map(|it| fence["devices"][it]["options"]["plug"].as_str());
        assert_eq!(plugs, [Some("n1"), None, Some("7")], "{system}");
        // `up` configures a new host's agent from this file.
        let record = fs::read_to_string(prod.join("quorate.toml")).expect("the file");
        assert!(record.contains("fence_dummy") && record.contains("n3:plug=7"), "{record}");
    }
}

#[test]
fn folders_that_begin_watched_leave_their_mode_to_system_arm_and_have_the_system_file() {
    let directory = tempfile::tempdir().expect("a directory");
    let prod = directory.path().join("prod");
    let mut init = vec!["init", text(&prod), "--watch", "--network=q.org", "--cluster=kv"];
    init.extend(["--system=consul", "--members", MEMBERS, "--data-dir=/srv/{member}"]);
    quorate(&init).good();
    let read = |name| fs::read_to_string(prod.join(name)).expect(name);
    let file: toml::Table = read("quorate.toml").parse().expect("TOML");
    assert_eq!(file["cluster"]["kv"].get("armed"), None);
    assert_eq!(file["cluster"]["kv"]["system"].as_str(), Some("consul"));
    assert_eq!(read("cluster-kv.system.toml"), read("agent-n1/system-file.toml"));

    // The manual's next step is to add a sink, after which `init` is still safe to repeat.
    let edited = read("quorate.toml") + "[sink.log]\ntype = 'exec'\ncommand = ['/bin/true']\n";
    fs::write(prod.join("quorate.toml"), &edited).expect("written");
    quorate(&init).good();
    assert_eq!(read("quorate.toml"), edited);
}

#[test]
fn a_users_own_command_goes_behind_the_gate_which_learns_its_data_directory() {
    let own = ["--command", "etcd --config-file /srv/{member}.yaml"];
    let (said, config) = configured("etcd", &own);
    assert!(command_of(&config).ends_with("/agent.toml -- etcd --config-file /srv/n2.yaml"));
    assert_eq!(config.gate.directory, None);
    let (_, config) = configured("process", &["--command", "redis-server {member}.conf"]);
    assert!(command_of(&config).ends_with("/agent.toml -- redis-server n2.conf"));
    assert!(said["warnings"].to_string().contains("without --data-dir"), "{said}");
    let (_, config) = configured("etcd", &[&own[..], &["--data-dir", "/srv/{member}"]].concat());
    assert!(command_of(&config).ends_with(" -- etcd --config-file /srv/n2.yaml"));
    assert_eq!(config.gate.directory.as_deref(), Some(Path::new("/srv/n2")));
}

#[test]
fn etcd_under_its_unit_gets_no_start_command() {
    let (said, config) = configured("etcd", &["--unit", "etcd.service", "--data-dir", "/{member}"]);
    assert!(config.member_process.is_none() && config.adapter.contains_key("systemd"));
    assert!(said["nextSteps"].to_string().contains("systemctl start etcd.service"), "{said}");
}

#[test]
fn the_daemons_of_a_watched_cluster_with_units_are_installed_as_services() {
    // The installer cannot put three coordinators on one host.
    for (hosts, installed) in [("q1,q2,q3", 3), ("q1", 0)] {
        let data = "/d/{member}";
        let flags = ["--watch", "--unit", "etcd.service", "--data-dir", data, "--hosts", hosts];
        let steps = configured("etcd", &flags).0["nextSteps"].to_string();
        let counts = ["as root on n", "agent run ", "as root on q", "coordinator run "]
            .map(|command| steps.matches(command).count());
        assert_eq!(counts, [3, 0, installed, 3 - installed], "{steps}");
    }
}

#[test]
fn etcd_in_a_container_gets_commands_instead_of_a_process() {
    for (flags, expected) in [
        (&["--service", "docker", "--container", "db-{member}"][..], "db-n2"),
        (&["--service", "docker"][..], "docker start"),
    ] {
        let (said, config) = configured("etcd", flags);
        assert!(config.member_process.is_none() && config.member_service().is_some());
        assert_eq!(config.gate.directory.as_deref(), Some(Path::new("/var/lib/etcd")));
        assert!(format!("{:?}", config.adapter["service"]).contains(expected));
        assert!(said["warnings"].to_string().contains("put the gate into"), "{said}");
    }
}

#[test]
fn a_repeated_init_changes_nothing_and_other_flags_are_refused() {
    let directory = tempfile::tempdir().expect("a directory");
    let run = |flags| {
        let said = init(directory.path(), "etcd", flags).good();
        serde_json::from_str::<serde_json::Value>(&said).expect("JSON")
    };
    let (first, mut second) = (run(&[]), run(&[]));
    assert_eq!((&first["changed"], &second["changed"]), (&true.into(), &false.into()));
    second["changed"] = true.into();
    assert_eq!(first, second);
    init(directory.path(), "etcd", &["--service", "docker"]).refused(1, "FILE_EXISTS");
}

#[test]
fn the_ledger_is_founded_once_and_joins_otherwise() {
    let (said, config) = configured("inferadb-ledger", &["--scratch-vault", "1/7"]);
    assert!(command_of(&config).ends_with("--join"));
    assert_eq!(said["nextSteps"].to_string().matches("--single").count(), 1, "{said}");
    assert!(said["nextSteps"].to_string().contains("add-member"), "{said}");
    assert!(!said["warnings"].to_string().contains("--scratch-vault"), "{said}");
    let (said, _) = configured("inferadb-ledger", &[]);
    assert!(said["warnings"].to_string().contains("--scratch-vault"), "{said}");
}

#[test]
fn probes_speak_the_members_protocol_and_there_may_be_several() {
    let probes = |options: &[&str]| {
        let (_, config) = configured("process", options);
        let peers = config.probe.peers.iter().map(|(_, probe)| probe);
        config.probe.own.iter().chain(peers).map(ToString::to_string).collect::<Vec<_>>()
    };
    assert_eq!(
        probes(&["--members", "n1=http://a:81/ready,n2=b:6379,n3=c:5432,n4=grpc://d:9,n5=e:9"]),
        ["redis://b:6379", "http://a:81/ready", "postgres://c:5432", "grpc://d:9/", "tcp://e:9"]
    );
    let several = ["--probe=redis://{address}", "--probe=command:///opt/{member}"];
    assert_eq!(probes(&several)[0], "redis://127.0.0.1:9002 and command:///opt/n2");
    let (said, _) = configured("process", &["--command=server"]);
    assert_eq!(said["nextSteps"].to_string().matches("agent start-member").count(), 3, "{said}");
    assert!(said["warnings"].to_string().contains("hung member"), "{said}");
}

#[test]
fn an_ipv6_host_may_be_in_brackets() {
    let directory = tempfile::tempdir().expect("a directory");
    init(directory.path(), "process", &["--hosts", "[::1]"]).good();
    let file = fs::read_to_string(directory.path().join("prod/coordinator-1/coordinator.toml"));
    assert!(file.expect("a file").contains("\nlisten = \"[::1]:7700\"\n"));
}

#[test]
fn files_of_the_members_hosts_need_not_exist_and_doubtful_options_get_a_warning() {
    let directory = tempfile::tempdir().expect("a directory");
    let files = ["--member-ca=/no/ca", "--user=root", "--password-file=/no/password"];
    let doubtful = ["--command=etcd --name '{name}'", "--data-dir=/{member}", "--hosts=a,b,::1,d"];
    let said = init(directory.path(), "etcd", &[&files[..], &doubtful].concat()).good();
    for warning in
        ["d is unused", "reach a coordinator at ::1", "its quotes", "{name} is not replaced"]
    {
        assert!(said.contains(warning), "{said}");
    }
    let folder = fs::read_dir(directory.path().join("prod/agent-n1")).expect("a directory");
    assert!(folder.flatten().all(|entry| !entry.file_name().to_string_lossy().starts_with('.')));
}

#[test]
fn input_that_no_agent_could_use_is_refused_with_its_cause() {
    let directory = tempfile::tempdir().expect("a directory");
    for (adapter, more, cause) in [
        ("process", &["--probe", "tcp://{adress}"][..], "the probe of n1"),
        ("process", &["--probe", "memcached://{address}"], "the probe of n1"),
        ("etcd", &["--members", "n1=http://a:1,n2,n3"], "give HOST:PORT"),
        ("process", &["--hosts", "a:7700"], "without a port"),
        ("process", &["--hosts", "10.0.0.256"], "not a host name"),
        ("process", &["--members", "n1,n2,n1"], "names n1 twice"),
        ("process", &["--operators", "ana, ben, ana"], "names ana twice"),
        ("process", &["--operators", "../../ana,ben,chen"], "../../ana"),
        ("process", &["--port", "0"], "fixed port"),
        ("process", &["--port", "9001"], "also the address"),
        (
            "etcd",
            &["--member-ca=/ca", "--server-cert=/c", "--server-key=/k", "--member-server-name=a b"],
            "agent n1 would not start",
        ),
        ("process", &["--data-dir", "/srv"], "need --adapter cometbft, etcd"),
        ("etcd", &["--members", "n1=::1:2379,n2,n3"], "in brackets"),
        ("etcd", &["--members", "n1=a:1,n2=a:1,n3"], "also the address"),
        ("etcd", &["--port", "9001"], "also the address"),
        ("etcd", &["--neo-config=/c"], "--adapter neo only"),
        ("neo", &["--neo-config=/c"], "--p2p: 127.0.0.1:9002 of n1 is also the address"),
        ("neo", &["--neo-config=/c", "--p2p=n9=a:1"], "no member of that name"),
        ("neo", &["--neo-config=/c", "--validator-keys=n1=02ab"], "66 hexadecimal digits"),
        ("neo", &["--neo-config=/dev/null"], "no ProtocolConfiguration.Magic"),
        ("neo", &["--cometbft-home=/{member}"], "--adapter cometbft only"),
        ("cometbft", &["--cometbft-home=/h"], "would share it"),
        ("cometbft", &["--cometbft-home=/{member}"], "127.0.0.1:9001 of n2 is also the address"),
        ("cometbft", &["--cometbft-home=/{member}", "--data-dir=/d"], "does not apply"),
        ("cometbft", &["--cometbft-home=/{member}", "--validator-keys=n1=AA=="], "Ed25519"),
        ("cometbft", &["--cometbft-home=/{member}", "--full-nodes=n9"], "no member of that name"),
        ("cometbft", &["--cometbft-home=/{member}", "--full-nodes=n1,n2,n3"], "no agent votes"),
        ("etcd", &["--data-dir", "/srv"], "would share it"),
        ("etcd", &["--data-dir", "/{name}"], "the only placeholder"),
        ("etcd", &["--data-dir", "/{member}", "--forensic-dir", "/{member}/x"], "is inside"),
        ("etcd", &["--peer-urls", "n1=http://a:1,n2=http://b:1,n4=http://c:1"], "no URL for n3"),
        ("etcd", &["--member-ca", "/ca.pem"], "has no certificate"),
        ("etcd", &["--unit", "etcd", "--data-dir", "/{member}"], "etcd.service"),
        ("etcd", &["--qfs-bridge", "bridge.py socket"], "--adapter qfs"),
        ("qfs", &["--qfs-bridge", " "], "needs a command"),
        (
            "inferadb-ledger",
            &["--unit", "a.service", "--data-dir", "/{member}"],
            "etcd or postgres",
        ),
    ] {
        let error = init(directory.path(), adapter, more).refused(2, "BAD_ARGUMENT");
        assert!(error["message"].to_string().contains(cause), "{more:?}: {error}");
        assert_eq!(fs::read_dir(directory.path()).expect("a directory").count(), 0, "{more:?}");
    }
}

#[test]
fn a_toml_file_sets_up_neo_rs_and_a_full_node_is_no_validator() {
    let files = tempfile::tempdir().expect("a directory");
    for n in 1..=3 {
        let config = format!(
            "[storage]\ndata_dir = \"db\"\n[p2p]\nport = 700{n}\n\
             [consensus]\nprivate_key_hex = \"{n:064x}\"\n"
        );
        fs::write(files.path().join(format!("n{n}.toml")), config).expect("written");
    }
    let template = format!("{}/{{member}}.toml", text(files.path()));
    let directory = tempfile::tempdir().expect("a directory");
    let said =
        init(directory.path(), "neo", &["--neo-config", &template, "--full-nodes=n3"]).good();
    let folder = directory.path().join("prod/agent-n2");
    let config = Config::load(&folder.join("agent.toml")).expect("the agent accepts it");
    assert!(command_of(&config).starts_with("neo-node --config /"));

    let read = |name: &str| fs::read_to_string(folder.join(name)).expect("a file");
    let all = said + &read("agent.toml") + &read("neo.toml");
    for expected in [
        "program = \"neo-rs\"",
        "p2p = \"127.0.0.1:7003\", validator = false }",
        // The double of secp256r1's base point.
        "{ member = \"n2\", key = \"037cf27b188d034f7e8a52380304b51ac3c08969e277f21b35a60b48fc47669978\" }",
    ] {
        assert!(all.contains(expected), "{expected} is missing in {all}");
    }
    assert!(
        !all.contains("{ member = \"n3\", key") && !all.contains(&format!("{:064x}", 2)),
        "{all}"
    );
}

#[test]
fn neo_gets_its_keys_and_p2p_addresses_from_the_validators_files_or_from_flags() {
    let files = tempfile::tempdir().expect("a directory");
    let config = "ProtocolConfiguration: {Magic: 7, TimePerBlock: 15s}\nApplicationConfiguration:\n  \
                  P2P: {Addresses: [':20333']}\n  Consensus: {UnlockWallet: {Path: wallet.json}}";
    let script = "DCECN+IvF+UyABBIMLNe9sXb4ggYElc1AywEuFOFcQ4PelNBVuezJw==";
    let wallet = serde_json::json!({"accounts": [{"contract": {"script": script}}]});
    fs::write(files.path().join("n2.yml"), config).expect("written");
    fs::write(files.path().join("wallet.json"), wallet.to_string()).expect("written");
    let template = format!("{}/{{member}}.yml", text(files.path()));
    // The first is the base point of secp256r1, the second its double.
    let keys = "n1=036b17d1f2e12c4247f8bce6e563a440f277037d812deb33a0f4a13945d898c296,\
                n3=037cf27b188d034f7e8a52380304b51ac3c08969e277f21b35a60b48fc47669978";
    let flags = ["--members", "n1,n2,n3", "--neo-config", &template, "--p2p", "n3=n3:7"];
    let run = |more: &[&str]| {
        let directory = tempfile::tempdir().expect("a directory");
        let said = init(directory.path(), "neo", &[&flags[..], more].concat()).good();
        let read = |name| fs::read_to_string(directory.path().join("prod/agent-n2").join(name));
        said + &read("agent.toml").expect("a file") + &read("neo.toml").expect("a file")
    };

    let all = run(&["--validator-keys", keys]);
    for expected in [
        "view-change.toml",
        "jsonrpc://n2:10332/#getblockcount",
        "verify_ms = 270000",
        "{ member = \"n2\", key = \"0237e22f17e53200104830b35ef6c5dbe20818125735032c04b85385710e0f7a53\" }",
        "[adapter.nftables.members]\n\"n2\" = \"n2:20333\"\n\"n1\" = \"n1:10333\"\n\"n3\" = \"n3:7\"\n",
    ] {
        assert!(all.contains(expected), "{expected} is missing in {all}");
    }
    let all = run(&[]);
    assert!(all.contains("add --validator-keys") && !all.contains("\n[evidence]"), "{all}");
    let (said, config) = configured("neo", &[]);
    assert!(said["warnings"].to_string().contains("without --neo-config"), "{said}");
    assert!(config.adapter.is_empty());
}

#[test]
fn a_chains_file_that_is_damaged_or_differs_is_named_in_a_warning() {
    let files = tempfile::tempdir().expect("a directory");
    let root = text(files.path());
    for (member, magic) in [("n1", 7), ("n2", 8)] {
        let config = format!(
            "ProtocolConfiguration: {{Magic: {magic}}}\nApplicationConfiguration:\n  \
             Consensus: {{UnlockWallet: {{Path: lost.json}}}}"
        );
        fs::write(files.path().join(format!("{member}.yml")), config).expect("written");
    }
    let folder = files.path().join("n1/config");
    fs::create_dir_all(&folder).expect("a directory");
    fs::write(folder.join("config.toml"), "").expect("written");
    fs::write(folder.join("priv_validator_key.json"), "\"SECRET\"").expect("written");
    let run = |adapter: &str, flag: &str, path: &str| {
        let (directory, path) =
            (tempfile::tempdir().expect("a directory"), format!("{root}/{path}"));
        let said = init(directory.path(), adapter, &["--members", "n1,n2,n3", flag, &path]).good();
        Vec::from_iter(said.split_whitespace()).join(" ")
    };
    let said = run("neo", "--neo-config", "{member}.yml")
        + &run("cometbft", "--cometbft-home", "{member}");
    for expected in [
        format!("n1 has no key: {root}/lost.json: "),
        format!("n2.yml has Magic 8, but {root}/n1.yml has 7"),
        format!("n1 has no key: {root}/n1/config/priv_validator_key.json: it is not JSON"),
        "n1/config/config.toml has no address in p2p.laddr".to_owned(),
    ] {
        assert!(said.contains(&expected), "{expected} is missing in {said}");
    }
    assert!(!said.contains("SECRET"), "{said}");
}

#[test]
fn cometbft_gets_its_keys_and_p2p_addresses_from_the_homes_and_full_nodes_become_enforcers() {
    let homes = tempfile::tempdir().expect("a directory");
    let (n1, n2) = (
        "49LRDHCKDHHpWNNGGbE7fGeGpPYEe4TTpOCmDHY05sg=",
        "1n5z63Tvh6tp1yZ5hydhtqY20eyVFLO8KQQJYaAVDrI=",
    );
    let settings = "[rpc]\nladdr = 'tcp://127.0.0.1:26657'\n[p2p]\nladdr = 'tcp://0.0.0.0:7'\n\
                    [consensus]\ntimeout_commit = '15s'\ndouble_sign_check_height = 10";
    // A full node has a key file too. Here it is even a copy of n2's.
    for member in ["n2", "s1"] {
        let folder = homes.path().join(member).join("config");
        let key = serde_json::json!({"pub_key": {"value": n2}, "priv_key": {"value": "SECRET"}});
        fs::create_dir_all(&folder).expect("a directory");
        fs::write(folder.join("config.toml"), settings).expect("written");
        fs::write(folder.join("priv_validator_key.json"), key.to_string()).expect("written");
    }
    let (home, keys) = (format!("{}/{{member}}", text(homes.path())), format!("n1={n1}"));
    let flags = ["--members", "n1,n2,n3,s1", "--cometbft-home", &home, "--validator-keys", &keys];
    let run = |more: &[&str]| {
        let directory = tempfile::tempdir().expect("a directory");
        let said = init(directory.path(), "cometbft", &[&flags[..], more].concat()).good();
        let files = ["charter.leaf", "agent-n2/agent.toml", "agent-n2/cometbft.toml"];
        let read = |name| fs::read_to_string(directory.path().join("prod").join(name));
        said + &files.map(|name| read(name).expect("a file")).concat()
    };

    let all = run(&["--full-nodes", "s1"]);
    for expected in [
        "s35-node-crash.toml",
        "add --validator-keys",
        "rpc.laddr is on loopback",
        "with double_sign_check_height",
        "rule kv role-s1 enforcer\n",
        "rule * ban-cap f\n",
        "http://n2:26657/status",
        "verify_ms = 154500",
        "command = [\"cometbft\", \"start\", \"--home\", ",
        &format!(
            "{{ member = \"n1\", key = \"{n1}\" }},\n    {{ member = \"n2\", key = \"{n2}\" }},\n]"
        ),
        "{ member = \"s1\", rpc = \"http://s1:26657\", p2p = \"s1:7\" }",
        "[adapter.nftables.members]\n\"n1\" = \"n1:26656\"\n\"n2\" = \"n2:7\"\n",
    ] {
        assert!(all.contains(expected), "{expected} is missing in {all}");
    }
    assert!(!all.contains("SECRET"));
    let all = run(&["--full-nodes", "s1", "--unit", "gaiad.service"]);
    assert!(all.contains("unit = \"gaiad.service\"") && !all.contains("[member_process]"), "{all}");

    let directory = tempfile::tempdir().expect("a directory");
    let error = init(directory.path(), "cometbft", &flags).refused(2, "BAD_ARGUMENT");
    assert!(error["message"].to_string().contains("of s1 is used twice"), "{error}");
    let (said, config) = configured("cometbft", &[]);
    assert!(said["warnings"].to_string().contains("without --cometbft-home"), "{said}");
    assert!(config.adapter.is_empty());
}
