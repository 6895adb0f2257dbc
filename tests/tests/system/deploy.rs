//! Checks the files in `deploy/` with the programs that would read them, where those are installed. `.ci/compose`
//! starts the compose file for real.

use std::path::{Path, PathBuf};
use std::process::Output;

use quorate_harness::process::isolated;

const GATE: &str = "/usr/bin/quorate gate --config /etc/quorate/agent/agent.toml";

/// Highest exposure that `systemd-analyze security` may say, of 10.
const EXPOSURE_MAX: &[(&str, f64)] = &[("coordinator", 1.5), ("agent", 4.0)];

fn deploy() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the root").join("deploy")
}

fn unit(name: &str) -> PathBuf {
    deploy().join(format!("systemd/quorate-{name}.service"))
}

/// Returns the value of `key` in a file of `deploy/systemd`.
fn setting(file: &str, key: &str) -> Option<String> {
    let text = std::fs::read_to_string(deploy().join("systemd").join(file)).expect(file);
    text.lines().find_map(|line| Some(line.strip_prefix(key)?.strip_prefix('=')?.to_owned()))
}

/// The standard output and error of `program`, or nothing where this machine does not have it.
fn run(program: &str, arguments: &[&str]) -> Option<(bool, String)> {
    // systemd would otherwise read this host's units and drop-ins, and judge them too.
    let units = tempfile::tempdir().expect("a directory");
    // Every service requires this target.
    std::fs::write(units.path().join("sysinit.target"), "[Unit]\n").expect("written");
    match isolated(program).env("SYSTEMD_UNIT_PATH", units.path()).args(arguments).output() {
        Ok(output) => {
            let text = [output.stdout, output.stderr].concat();
            Some((output.status.success(), String::from_utf8_lossy(&text).into_owned()))
        }
        Err(_) => {
            eprintln!("deploy: LEFT OUT, {program} is not on this machine");
            None
        }
    }
}

/// Returns systemd's complaints about the unit at `path`.
fn complaints(path: &Path) -> Option<Vec<String>> {
    let (_, said) = run("systemd-analyze", &["verify", &path.to_string_lossy()])?;
    // The binary itself is not installed on a build machine.
    Some(
        said.lines()
            .filter(|line| !line.contains("is not executable"))
            .map(str::to_owned)
            .collect(),
    )
}

#[test]
fn each_unit_is_known_to_systemd_in_every_line() {
    let folder = tempfile::tempdir().expect("a directory");
    for name in ["quorate.slice", "quorate-coordinator.service", "quorate-agent.service"] {
        let path = deploy().join("systemd").join(name);
        let Some(found) = complaints(&path) else { return };
        assert!(found.is_empty(), "{name}: {found:?}");

        let misspelt = folder.path().join(name);
        let text = std::fs::read_to_string(&path).expect("the unit");
        std::fs::write(&misspelt, text.replace("CPUWeight=", "CPUWieght=")).expect("written");
        let found = complaints(&misspelt).expect("it ran before");
        assert!(found.iter().any(|line| line.contains("CPUWieght")), "{name}: {found:?}");
        std::fs::remove_file(misspelt).expect("removed");
    }
}

#[test]
fn each_unit_stays_within_its_exposure_limit() {
    for (name, most) in EXPOSURE_MAX {
        let path = unit(name);
        let arguments = ["security", "--offline=yes", &path.to_string_lossy()];
        let Some((_, said)) = run("systemd-analyze", &arguments) else { return };
        let level: f64 = said
            .lines()
            .find_map(|line| line.split("service: ").nth(1).filter(|_| line.contains("exposure")))
            .and_then(|rest| rest.split(' ').next()?.parse().ok())
            .unwrap_or_else(|| panic!("no exposure level in: {said}"));
        assert!(level <= *most, "{name} has exposure {level}, at most {most} is allowed");
    }
}

#[test]
fn the_daemons_have_priority_at_every_level_and_members_inherit_no_protection() {
    const SLICE: &str = "quorate.slice";
    let [coordinator, agent] = ["quorate-coordinator.service", "quorate-agent.service"];
    let number = |file: &str, key: &str| -> i32 {
        setting(file, key).and_then(|it| it.trim_end_matches('M').parse().ok()).expect(key)
    };
    for file in [SLICE, coordinator, agent] {
        assert!(number(file, "CPUWeight") > 100 && number(file, "IOWeight") > 100, "{file}");
    }
    for file in [coordinator, agent] {
        assert_eq!(setting(file, "Slice").as_deref(), Some(SLICE));
    }
    let needed = number(coordinator, "MemoryLow") + number(agent, "MemoryLow");
    assert!(number(SLICE, "MemoryLow") >= needed, "the slice limits its services' protection");
    assert!((-999..0).contains(&number(coordinator, "OOMScoreAdjust")));
    for inherited in ["OOMScoreAdjust", "Nice", "IOSchedulingClass", "IOSchedulingPriority"] {
        assert_eq!(setting(agent, inherited), None, "{inherited} would reach the member");
    }
    assert_eq!(setting(agent, "OOMPolicy").as_deref(), Some("continue"));
}

/// The drop-in advises `setpriv`, whose `capset` is one of the calls that the unit denies.
#[test]
fn the_nftables_drop_in_allows_setpriv_and_no_other_privileged_call() {
    let read = |name: &str| std::fs::read_to_string(deploy().join("systemd").join(name));
    let agent = read("quorate-agent.service").expect("the unit");
    let drop_in = read("quorate-agent-nftables.conf").expect("the drop-in");
    assert!(drop_in.contains("`setpriv "), "the advice is gone, and `capset` may go too");
    let folder = tempfile::tempdir().expect("a directory");
    let path = folder.path().join("quorate-agent.service");
    // The analysis names one allowed call of the group, so the other must be denied again.
    let privileged = |more: &str| {
        std::fs::write(&path, format!("{agent}\n{more}")).expect("written");
        let arguments = ["security", "--offline=yes", "--no-pager", &path.to_string_lossy()];
        let (_, said) = run("systemd-analyze", &arguments)?;
        said.lines().find(|line| line.contains("~@privileged")).map(str::to_owned)
    };
    let Some(with) = privileged(&drop_in) else { return };
    assert!(with.contains("capset is allowed"), "{with}");
    let rest = privileged(&format!("{drop_in}SystemCallFilter=~capset\n")).expect("a line");
    assert!(rest.contains("is not included"), "{rest}");
}

#[test]
fn each_unit_starts_a_command_that_exists() {
    for (name, _) in EXPOSURE_MAX {
        let text = std::fs::read_to_string(unit(name)).expect("unit");
        let start =
            text.lines().find_map(|line| line.strip_prefix("ExecStart=")).expect("ExecStart");
        let mut words = start.split(' ').skip(1).take(2).collect::<Vec<_>>();
        assert_eq!(words, [*name, "run"], "{start}");
        words.push("--help");
        let binary = quorate_tests::binary::quorate();
        let output = isolated(binary).args(&words).output().expect("the binary runs");
        assert!(output.status.success(), "{words:?}");
        assert!(String::from_utf8_lossy(&output.stdout).contains("--config"), "{start}");
    }
}

#[test]
fn the_compose_file_is_accepted_by_compose() {
    let file = deploy().join("compose/compose.yaml");
    let arguments = ["--file", &file.to_string_lossy(), "config", "--quiet"];
    if let Some((accepted, said)) = run("docker-compose", &arguments) {
        assert!(accepted, "{said}");
    }
}

/// Runs the former installer, which calls `quorate up`, with the staging directory `root`.
fn installer(root: &Path, kind: &str, folder: &Path) -> Output {
    let programs = quorate_tests::binary::quorate();
    let path =
        format!("{}:/usr/bin:/bin", Path::new(&programs).parent().expect("a folder").display());
    let mut command = isolated(deploy().join("systemd/install"));
    command.env("PATH", path).env("DESTDIR", root).arg(kind).arg(folder);
    command.output().expect("the script runs")
}

/// The units make everything but their state directory read-only.
#[test]
fn an_installed_folder_has_its_state_where_the_unit_may_write_and_its_keys_elsewhere() {
    let place = tempfile::tempdir().expect("a directory");
    let prod = place.path().join("prod");
    let init = ["init", &prod.to_string_lossy(), "--network", "q.org", "--cluster", "kv"];
    let etcd = ["--adapter", "etcd", "--members", "n1,n2,n3", "--unit", "etcd.service"];
    let words = [&init[..], &etcd, &["--data-dir", "/var/lib/etcd/default"]].concat();
    drop(quorate_tests::binary::stdout_of(&words, None));
    for (kind, name, folder) in
        [("coordinator", "coordinator", "coordinator-1"), ("etcd", "agent", "agent-n1")]
    {
        let root = place.path().canonicalize().expect("a path").join(kind);
        let first = installer(&root, kind, &prod.join(folder));
        assert!(first.status.success(), "{first:?}");
        let second = installer(&root, kind, &prod.join(folder));
        assert!(
            String::from_utf8_lossy(&second.stdout).contains("nothing has changed"),
            "{second:?}"
        );
        let other = installer(&root, kind, &prod.join(folder.replace('1', "2")));
        assert_eq!(other.status.code(), Some(2), "a store in use is never overwritten");
        assert!(root.join("etc/systemd/system/quorate.slice").is_file());
        let text = std::fs::read_to_string(unit(name)).expect("unit");
        let value = |key| text.lines().find_map(|line| line.strip_prefix(key)).expect(key);
        let config = value("ExecStart=").rsplit_once(" /").expect("a configuration").1;
        let state = root.join("var/lib").join(value("StateDirectory="));
        let config = root.join(config).canonicalize().expect("the configuration");
        assert!(!config.starts_with(&state) && config.with_file_name("tls.key").is_file());
        assert_eq!(config.with_file_name("data").canonicalize().ok(), Some(state.join("data")));
        let written = std::fs::read_to_string(config).expect("the configuration");
        assert!(written.contains("\ndata_dir = \"data\"\n") && state.join("data").is_dir());
    }
    let drop_in = place.path().join("etcd/etc/systemd/system/etcd.service.d/quorate-gate.conf");
    let drop_in = std::fs::read_to_string(drop_in).expect("etcd's drop-in");
    assert!(drop_in.contains(&format!("{GATE} --unit etcd.service --\n")));
}

#[test]
fn a_joined_host_is_installed_by_one_command_that_goes_on_after_a_refusal() {
    let place = tempfile::tempdir().expect("a directory");
    let at = |name: &str| place.path().join(name);
    let agent = "[adapter.systemd]\nunit = \"etcd.service\"\n[adapter.etcd]\n";
    for (name, text) in [
        ("host/agent/agent.toml", agent),
        ("host/coordinator/coordinator.toml", ""),
        ("host/coordinator/data/store", "empty"),
        ("root/var/lib/quorate/store", ""),
    ] {
        std::fs::create_dir_all(at(name).parent().expect("a folder")).expect("a folder");
        std::fs::write(at(name), text).expect("a file");
    }
    let install = || installer(&at("root"), "host", &at("host"));
    assert_eq!(install().status.code(), Some(2), "a store in use is never overwritten");
    std::fs::remove_file(at("root/var/lib/quorate/store")).expect("the store");
    let second = install();
    assert!(second.status.success(), "{second:?}");
    assert!(at("root/etc/systemd/system/etcd.service.d/quorate-gate.conf").is_file());
    assert!(at("root/etc/quorate/coordinator/coordinator.toml").is_file());

    // This leaves what an interrupted installation would, after which somebody started the daemon.
    std::fs::remove_file(at("root/etc/quorate/coordinator/data")).expect("the link");
    std::fs::write(at("root/var/lib/quorate/data/store"), "used").expect("the store");
    assert!(install().status.success());
    assert_eq!(
        std::fs::read(at("root/etc/quorate/coordinator/data/store")).expect("the store"),
        b"used"
    );
}

/// Installs an agent beside an `etcd.service` with these files below `systemd/system`. Returns the
/// gate's drop-in, or the refusal.
fn install_beside(folder: &Path, files: &[(&str, &str)]) -> Result<String, String> {
    let root = tempfile::tempdir().expect("a directory");
    let unit = ("lib/etcd.service", "User=etcd\nExecStart=/usr/bin/etcd --name=packaged");
    for (name, text) in [&[unit], files].concat() {
        let path = root.path().join(name.replacen('/', "/systemd/system/", 1));
        std::fs::create_dir_all(path.parent().expect("a folder")).expect("a folder");
        std::fs::write(path, format!("[Service]\n{text}\n")).expect("a file");
    }
    let output = installer(root.path(), "etcd", folder);
    if !output.status.success() {
        assert!(!root.path().join("etc/quorate").exists(), "a refusal changes nothing");
        return Err(String::from_utf8_lossy(&output.stderr).into_owned());
    }
    let drop_in = root.path().join("etc/systemd/system/etcd.service.d/quorate-gate.conf");
    Ok(std::fs::read_to_string(drop_in).expect("the drop-in"))
}

#[test]
fn installing_the_gate_copies_no_command_or_refuses() {
    const OVERRIDE: &str = "etc/etcd.service.d/override.conf";
    let folder = tempfile::tempdir().expect("a directory");
    let agent = "[adapter.systemd]\nunit = 'etcd.service'\n";
    std::fs::write(folder.path().join("agent.toml"), agent).expect("a file");
    let install = |files: &[(&str, &str)]| install_beside(folder.path(), files);
    let flags = "ExecStart=\nExecStart = -/opt/etcd \\\n# a comment\n--config-file '/a b' $MORE %H";
    let hidden = ("lib/etcd.service.d/override.conf", "ExecStart=\nExecStart=/hidden");
    let earlier = ("run/etcd.service.d/10.conf", "ExecStart=\nExecStart=/earlier");
    for (files, prefix) in [
        (&[][..], ""),
        (&[("etc/etcd.service", "ExecStart=+/own/etcd")], "+"),
        (&[(OVERRIDE, flags), hidden, earlier], "-"),
    ] {
        let drop_in = install(files).expect("it is installed");
        let lines = format!("\nExecStart=\nExecStart={prefix}{GATE} --unit etcd.service --\n");
        assert!(drop_in.contains(&lines), "{drop_in}");
    }
    install(&[(OVERRIDE, "Environment=ETCD_NAME=n1\nUnsetEnvironment=ETCD_NAME")])
        .expect("no conflict");
    let gated = format!("TimeoutSec=0\nExecStart=\nExecStart={GATE} -- /opt/etcd");
    let drop_in = install(&[(OVERRIDE, &gated)]).expect("it is installed");
    assert!(!drop_in.contains("\nExecStart") && !drop_in.contains("\nTimeout"), "{drop_in}");
    let forking = install(&[(OVERRIDE, "Type=forking\nTimeoutSec=9")]).expect("it is installed");
    assert!(forking.contains("\nTimeoutStartSec=infinity\n"), "{forking}");
    for (file, next_step) in [
        (("etc/etcd.service.d/zz.conf", flags), "rename that file to 50-zz.conf"),
        ((OVERRIDE, "ExecStart=/second"), "exactly one ExecStart="),
        ((OVERRIDE, "ExecStart=\nExecStart=@/opt/etcd name"), "remove it"),
        ((OVERRIDE, "Environment=A=b ETCD_NAME=n1"), "add UnsetEnvironment=ETCD_NAME"),
        ((OVERRIDE, "DynamicUser=yes"), "give it User=etcd"),
    ] {
        let refusal = install(&[file]).expect_err(next_step);
        assert!(refusal.contains(next_step), "{refusal}");
    }
}

#[test]
fn a_system_files_unit_gets_the_gate_and_its_agent_the_units_user() {
    let folder = tempfile::tempdir().expect("a folder");
    let at = |name: &str| folder.path().join(name);
    let read = |name: &str| std::fs::read_to_string(at(name)).expect(name);
    let unit = "[Service]\nUser=store\nExecStart=/usr/bin/stored --fast\n";
    let file = "data = '/srv/store'\nunit = 'store.service'\nprobe = 'tcp://{address}'\n\
                [read]\nrunning = 'store state'\n[alone]\narguments = ['--single']\n\
                [test]\ncommand = 'stored'\nwrite = 'store put {key}'\nread = 'store list'\n";
    for (name, more, start) in [
        ("own", "", "--unit store.service --"),
        ("files", "command = '''\nstored --peers {hosts}'''\n", "--system-command --"),
    ] {
        std::fs::write(at("store.toml"), format!("{more}{file}")).expect("the file");
        let mut init = isolated(quorate_tests::binary::quorate());
        init.args(["init", name, "--network", "example.org/prod", "--cluster", "kv"]);
        init.args(["--system", "store.toml", "--members", "n1=a:70,n2=b:70,n3=c:70"]);
        let written = init.current_dir(folder.path()).output().expect("init runs");
        assert!(String::from_utf8_lossy(&written.stdout).contains("quorate up "), "{written:?}");
        let units = format!("{name}-root/etc/systemd/system");
        std::fs::create_dir_all(at(&units)).expect("a folder");
        std::fs::write(at(&units).join("store.service"), unit).expect("the unit");
        let installed = installer(&at(&format!("{name}-root")), "unit", &at(name).join("agent-n1"));
        assert!(installed.status.success(), "{installed:?}");
        let drop_in = read(&format!("{units}/store.service.d/quorate-gate.conf"));
        assert!(drop_in.contains(&format!("ExecStart=\nExecStart={GATE} {start}\n")), "{drop_in}");
        let agent = read(&format!("{units}/quorate-agent.service.d/member.conf"));
        assert!(agent.contains("User=store\n") && agent.contains("=\"-/srv/store\""), "{agent}");
        let rule = read(&format!("{name}-root/etc/polkit-1/rules.d/50-quorate-member.rules"));
        assert!(rule.contains("\"store.service\"") && !rule.contains("etcd"), "{rule}");
    }
}

#[test]
fn a_watching_agent_gets_the_gate_and_its_rights_only_while_it_is_armed() {
    quorate_tests::manual::run_script(&["system/install_watching"], "", "2m");
}

#[test]
fn a_member_runs_its_units_present_command_and_an_older_copy_loses_no_flag() {
    quorate_tests::manual::run_script(&["system/install_again"], "", "2m");
}
