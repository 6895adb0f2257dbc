//! What the packages of single systems add to an installation.

use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use quorate_member::host::launch::flag;
use quorate_member::unit_file::{GATE_DROP_IN, Setting, StartLine, UnitFiles};

use super::dir::{Dir, existing};
use super::machine::UNITS;
use super::member::Member;
use super::{Machine, Work, failed};
use crate::failure::Failure;

/// The agent's drop-in and its rule, as older releases wrote them beside etcd.
pub(super) const FORMER_DROP_IN: &str = "etcd.conf";
pub(super) const FORMER_RULE: &str = "/etc/polkit-1/rules.d/50-quorate-etcd.rules";
const KUBEADM_PATCH: &str = "/etc/kubernetes/patches/etcd-quorate+json.yaml";
/// The program that `pg_ctlcluster` runs in place of the server.
const GUARD: &str = "/etc/postgresql-common/quorate-postgres";
/// The option by which the guard knows a start that has passed the gate.
const PASSED: &str = "--options=--quorate.gate=passed";
const CLUSTERS: &str = "/etc/postgresql";
const OPTIONS: &str = "pg_ctl.conf";

/// Returns whether an older release has written this `line` of [`FORMER_DROP_IN`].
pub(super) fn is_former_line(line: &str) -> bool {
    line.starts_with('#') || ["Group=etcd", "ReadWritePaths=/var/lib/etcd"].contains(&line)
}

/// Reads the unit `name`. A staging directory without etcd is taken to get Debian's unit.
pub(super) fn unit_files(machine: &Machine, name: &str) -> Result<Option<UnitFiles>, Failure> {
    let found = machine.unit_files(name)?;
    let is_assumed = !machine.is_live() && name == "etcd.service";
    Ok(found.or(is_assumed.then(|| {
        let text = "[Service]\nUser=etcd\nExecStart=/usr/bin/etcd $DAEMON_ARGS";
        let settings = Setting::all_in(Path::new(name), text);
        UnitFiles { name: name.to_owned(), files: Vec::new(), settings }
    })))
}

fn service_has(member: &Member, words: &str) -> bool {
    member.value("adapter.service").is_some_and(|table| table.to_string().contains(words))
}

fn is_under_kubeadm(member: &Member) -> bool {
    service_has(member, "/etc/kubernetes/manifests")
}

pub(super) fn is_in_container(member: &Member) -> bool {
    is_under_kubeadm(member) || service_has(member, "docker ")
}

/// Returns a directory whose owner the agent must be. Debian's unit starts PostgreSQL as root, but its tools
/// refuse to run as root.
pub(super) fn owned_directory(member: &Member) -> Option<&str> {
    member.text("adapter.postgres.data_dir").filter(|path| path.starts_with('/'))
}

/// Returns the folder of a deny list. An editor may replace the list, which would end a right to it alone.
pub(super) fn written_folder(member: &Member) -> Option<String> {
    Some(member.text("adapter.nostr-file.file")?.rsplit_once('/')?.0.to_owned())
}

/// Refuses a variable of etcd's unit that a flag of `line` also sets, with which etcd would not restart.
pub(super) fn check_start(
    machine: &Machine,
    unit: &UnitFiles,
    line: &StartLine,
) -> Result<(), String> {
    let mut variables = unit.words("Environment");
    for path in unit.words("EnvironmentFile") {
        let text = machine.read(path.trim_start_matches('-')).ok().flatten().unwrap_or_default();
        variables.extend(text.lines().map(|line| line.trim().to_owned()));
    }
    // With a configuration file, etcd reads neither.
    let names_file =
        |word: &String| word.contains("-config-file") || word.starts_with("ETCD_CONFIG_FILE=");
    let is_etcd = line.words.first().is_some_and(|program| Path::new(program).ends_with("etcd"));
    if !is_etcd
        || line.words.iter().chain(&variables).filter(|it| !it.starts_with('#')).any(names_file)
    {
        return Ok(());
    }
    let flags = line.words.iter().filter_map(|word| flag(word));
    let mut names =
        flags.map(|(name, _)| format!("ETCD_{}", name.to_uppercase().replace('-', "_")));
    let is_set = |name: &String| {
        variables.iter().any(|it| it.starts_with(&format!("{name}=")))
            && !unit.words("UnsetEnvironment").contains(name)
    };
    names.find(is_set).map_or(Ok(()), |name| {
        Err(format!(
            "etcd would not restart: it refuses {name} beside the same flag in ExecStart= of {}; add \
             UnsetEnvironment={name} there",
            line.setting.file.display()
        ))
    })
}

fn is_guarded(own: &StartLine) -> bool {
    own.words.iter().any(|word| word.ends_with("pg_ctlcluster"))
}

/// Returns the remark in the gate's drop-in by which the guard knows that it has to insist on the gate.
pub(super) fn gate_remark(own: &StartLine) -> String {
    if is_guarded(own) {
        format!("# The gate adds {PASSED}, for {GUARD}.\n")
    } else {
        String::new()
    }
}

/// Returns the `command` of `own` with the option that the gate of older releases does not add.
pub(super) fn with_mark(own: &StartLine, command: String) -> String {
    if is_guarded(own) && !command.contains(PASSED) {
        format!("{command} {PASSED}")
    } else {
        command
    }
}

/// Returns `command` without the option that older releases appended to it.
pub(super) fn without_mark(command: &str) -> String {
    command.replace(&format!(" {PASSED}"), "")
}

/// Installs or removes the files that keep another manager from starting the member without its gate.
pub(super) fn apply(work: &mut Work<'_>, member: &Member, is_armed: bool) -> Result<(), Failure> {
    let patch = include_str!("../../../../deploy/containers/etcd-quorate+json.yaml");
    work.put(KUBEADM_PATCH, (is_armed && is_under_kubeadm(member)).then_some(patch))?;
    let unit = member.unit.as_deref().unwrap_or_default();
    let cluster = unit.strip_prefix("postgresql@").and_then(|it| it.strip_suffix(".service"));
    let cluster = cluster
        .and_then(|it| it.split_once('-'))
        .map(|(version, name)| Path::new(version).join(name));
    let top = work.machine.path(CLUSTERS);
    let Some(clusters) = existing(Dir::open(&top)).map_err(failed(&top))? else { return Ok(()) };
    if !is_armed {
        if work.machine.read(GUARD)?.is_some() {
            // pg_upgradecluster copies the line to the new cluster.
            let (plain, rest): (Vec<_>, Vec<_>) = all_clusters(&clusters)
                .into_iter()
                .partition(|cluster| clusters.entry(&cluster.join(OPTIONS)).is_ok());
            for cluster in plain {
                set_guard(work, &clusters, &cluster, false)?;
            }
            // Older releases wrote through links. Without a gate, the guard passes every start.
            let mut files = rest.iter().map(|cluster| top.join(cluster).join(OPTIONS));
            if let Some(linked) = files.find(|path| path.exists()) {
                work.note(format!(
                    "{GUARD} stays, because {} is behind a link and may name it. Remove any such line, and then that program.",
                    linked.display()
                ));
                return Ok(());
            }
        }
        return work.put(GUARD, None).map(drop);
    }
    let Some(cluster) = cluster.filter(|it| clusters.child(it).is_ok()) else { return Ok(()) };
    let drop_in = work.machine.read(&format!("{UNITS}/{unit}.d/{GATE_DROP_IN}"))?;
    if drop_in.is_some_and(|text| !text.contains(PASSED))
        || !set_guard(work, &clusters, &cluster, true)?
    {
        work.note(format!(
            "pg_ctlcluster can still bypass the gate, because {unit} or {OPTIONS} names a program of its own."
        ));
    }
    Ok(())
}

fn all_clusters(top: &Dir) -> Vec<PathBuf> {
    let below = |path: PathBuf| {
        let names = top.child(&path).and_then(|it| it.names()).unwrap_or_default();
        Vec::from_iter(names.into_iter().map(|name| path.join(name)))
    };
    below(PathBuf::new()).into_iter().flat_map(below).collect()
}

/// Makes `pg_ctlcluster`, which bypasses the unit unless root calls it without options, run the guard or not.
/// Returns false if the file names another program.
fn set_guard(work: &mut Work<'_>, top: &Dir, cluster: &Path, is_on: bool) -> Result<bool, Failure> {
    let path = cluster.join(OPTIONS);
    let failed = failed(work.machine.path(CLUSTERS).join(&path));
    let old = String::from_utf8(top.read(&path).map_err(&failed)?.unwrap_or_default());
    let old = old.map_err(io::Error::other).map_err(&failed)?;
    let mut text =
        String::from_iter(old.split_inclusive('\n').filter(|line| !line.contains(GUARD)));
    if is_on {
        let mut values = text.lines().filter_map(|line| line.trim().strip_prefix("pg_ctl_options"));
        let value = values.next_back().unwrap_or_default().trim_start_matches([' ', '\t', '=']);
        let options = match value.strip_prefix('\'') {
            Some(quoted) => quoted.split('\'').next(),
            None => value.split([' ', '#']).next(),
        };
        let options = format!("{} -p {GUARD}", options.unwrap_or_default());
        if options.split_whitespace().filter(|word| word.starts_with("-p")).count() > 1 {
            return Ok(false);
        }
        work.put(GUARD, Some(include_str!("../../../../deploy/systemd/quorate-postgres")))?;
        text += if text.is_empty() || text.ends_with('\n') { "" } else { "\n" };
        text += &format!("pg_ctl_options = '{}' # Disarming removes this line.\n", options.trim());
    }
    if text != old && work.change("write", work.machine.path(CLUSTERS).join(&path).display()) {
        let mode =
            top.entry(&path).and_then(|it| it.metadata()).map_or(0o644, |it| it.mode() & 0o777);
        top.put(&path, text.as_bytes(), mode).map_err(&failed)?;
    }
    Ok(true)
}
