//! The agent's user and rights: its drop-in with the paths that it may write, and its polkit rule.

use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::Path;

use quorate_member::unit_file::AGENT_UNIT;

use super::dir::{Dir, is_roots};
use super::machine::{self, PROGRAM, UNITS};
use super::member::Member;
use super::{Machine, Work, failed, systems};
use crate::failure::Failure;
use crate::files::AGENT_CONFIG;

pub(super) const MEMBER: &str = "member.conf";
pub(super) const CONTAINERS: &str = "containers.conf";
/// The agent's drop-ins that an installer has written.
pub(super) const DROP_INS: [&str; 3] = [MEMBER, CONTAINERS, systems::FORMER_DROP_IN];
/// Begins the line that names the unit for which root has installed the agent.
const GUARDS: &str = "# The agent guards ";
const SERVICE: &str = "[Service]";
const WRITES: &str = "ReadWritePaths=";
const READS: &str = "ReadOnlyPaths=";
const RULE: &str = "/etc/polkit-1/rules.d/50-quorate-member.rules";
/// A directory of another user's in one of these could give that user root's rights.
const SYSTEM_FOLDERS: [&str; 9] =
    ["/bin", "/boot", "/etc", "/lib", "/root", "/run", "/sbin", "/usr", "/var/spool"];

pub(super) fn path(drop_in: &str) -> String {
    format!("{UNITS}/{AGENT_UNIT}.d/{drop_in}")
}

/// Returns the unit for which root has installed the agent.
pub(super) fn guarded_unit(machine: &Machine) -> Result<Option<String>, Failure> {
    let text = machine.read(&path(MEMBER))?.unwrap_or_default();
    Ok(text.lines().find_map(|line| line.strip_prefix(GUARDS)).map(str::to_owned))
}

/// Refuses another unit than the first one, because the agent's user could name any.
pub(super) fn check_unit(machine: &Machine, unit: Option<&str>) -> Result<(), Failure> {
    match (guarded_unit(machine)?, unit) {
        (Some(known), Some(unit)) if known != unit => {
            let why = format!("the agent's settings name {unit}, but it was installed for {known}");
            Err(Failure::config(why).help(format!(
                "if that is meant, correct the first line of {}, and repeat this command",
                path(MEMBER)
            )))
        }
        _ => Ok(()),
    }
}

/// Sets the agent's user. Its rights follow `is_armed`, and stay as they are without it.
pub(super) fn set(
    work: &mut Work<'_>,
    member: &Member,
    is_armed: Option<bool>,
) -> Result<(), Failure> {
    let (machine, user) = (work.machine, &member.user);
    let mut lines = vec![
        format!("{GUARDS}{}", member.unit.as_deref().unwrap_or("no unit")),
        SERVICE.to_owned(),
    ];
    if member.is_contained {
        let text = include_str!("../../../../deploy/containers/agent-as-root.conf");
        if machine.read(&path(CONTAINERS))?.is_none() {
            work.put(&path(CONTAINERS), Some(text))?;
        }
    } else if member.unit.is_some() {
        lines.extend([format!("User={user}"), "Group=".to_owned()]);
    }
    let former = machine.read(&path(systems::FORMER_DROP_IN))?.unwrap_or_default();
    let former = former.lines().filter(|line| !systems::is_former_line(line));
    let old = machine.read(&path(MEMBER))?.unwrap_or_default();
    // A right stays while the host is armed, because a stopped member may not name all its directories.
    let ended = is_armed.map(|is_armed| format!("{}\"-", if is_armed { READS } else { WRITES }));
    for line in former.chain(old.lines()) {
        let is_user = member.unit.is_some() && (line.starts_with("User=") || line == "Group=");
        let is_ended = ended.as_ref().is_some_and(|start| line.starts_with(start));
        let is_repeated = line == SERVICE && is_in_service(&lines);
        if !(is_user || is_ended || is_repeated || line.starts_with(GUARDS)) {
            lines.push(line.to_owned());
        }
    }
    lines.extend((!is_in_service(&lines)).then(|| SERVICE.to_owned()));
    let (key, paths) = match is_armed {
        Some(true) => (WRITES, written(work, member)?),
        // This also holds against another drop-in, and for an agent beside a container.
        Some(false) => (READS, Vec::from_iter(member.directory().map(str::to_owned))),
        None => (READS, Vec::new()),
    };
    // An agent that only watches takes backups too.
    let store = member.text("adapter.data.store").map(|store| (WRITES, store));
    let rights = paths.iter().map(|path| (key, path.as_str())).chain(store);
    let is_outside = |it: &str| it.starts_with('/') && !it.starts_with("/var/lib/quorate-agent/");
    for (key, path) in rights.filter(|(_, it)| is_outside(it) && !it.contains(char::is_control)) {
        let line = format!(
            "{key}\"-{}\"",
            path.replace('\\', "\\\\").replace('"', "\\\"").replace('%', "%%")
        );
        if !lines.contains(&line) {
            lines.push(line);
        }
    }
    let sources = [MEMBER, systems::FORMER_DROP_IN].map(|it| machine.path(&path(it)));
    work.put_from(&path(MEMBER), Some(&(lines.join("\n") + "\n")), &sources)?;
    work.put(&path(systems::FORMER_DROP_IN), None)?;
    if let Some(is_armed) = is_armed {
        let unit = member.unit.as_ref().filter(|_| is_armed);
        work.put(RULE, unit.map(|unit| rule(unit, user)).as_deref())?;
        work.put(systems::FORMER_RULE, None)?;
    }
    Ok(())
}

fn is_in_service(lines: &[String]) -> bool {
    lines.iter().rfind(|line| line.starts_with('[')).is_some_and(|line| line == SERVICE)
}

fn rule(unit: &str, user: &str) -> String {
    let user = machine::account(user).map_or_else(|| user.to_owned(), |it| it.name);
    format!(
        "// Lets the agent stop and start its member's unit, and no other.
polkit.addRule(function (action, subject) {{
    if (action.id == \"org.freedesktop.systemd1.manage-units\" &&
        action.lookup(\"unit\") == {unit:?} &&
        subject.user == {user:?}) {{
        return polkit.Result.YES;
    }}
}});
"
    )
}

/// Returns the directories that the agent of an armed host writes.
fn written(work: &mut Work<'_>, member: &Member) -> Result<Vec<String>, Failure> {
    let machine = work.machine;
    let mut paths = Vec::from_iter(systems::written_folder(member));
    for copies in copy_folders(member) {
        create_as_agent(work, copies, &member.user)?;
        paths.push(copies.to_owned());
    }
    let list = [PROGRAM, "drill", "recovery", "--list-directories", "--config", AGENT_CONFIG];
    let listed = machine.as_agent(&list).transpose().unwrap_or_else(|failure| {
        work.note(format!(
            "The agent may lack some of the member's directories: {}",
            failure.message
        ));
        None
    });
    let account = machine::account(&member.user).filter(|it| it.uid != 0);
    for path in member.directory().into_iter().chain(listed.iter().flat_map(|it| it.lines())) {
        paths.push(path.to_owned());
        // The right is a mount, which a new or replaced directory lacks.
        let parent = path.rsplit_once('/').map(|it| it.0).filter(|_| !path.starts_with("/etc/"));
        let owner = |parent: &str| machine.path(parent).metadata().ok().map(|it| it.uid());
        let is_own =
            |parent: &&str| account.as_ref().is_some_and(|it| owner(parent) == Some(it.uid));
        paths.extend(parent.filter(is_own).map(str::to_owned));
    }
    Ok(paths)
}

fn copy_folders(member: &Member) -> impl Iterator<Item = &str> {
    let tables = member.value("adapter").and_then(toml::Value::as_table).into_iter().flatten();
    tables.filter_map(|(_, table)| table.get("forensic_dir")?.as_str())
}

fn is_missing(machine: &Machine, path: &Path) -> bool {
    machine.is_live() && path.is_absolute() && !path.exists()
}

/// Creates the folders for copies as root. Call it only for settings that the agent's user has never owned.
pub(super) fn create_as_root(work: &mut Work<'_>, member: &Member) -> Result<(), Failure> {
    let machine = work.machine;
    for path in copy_folders(member).map(Path::new).filter(|it| is_missing(machine, it)) {
        let real = quorate_member::host::disk_identity::resolved(path);
        let is_safe = is_roots(path)
            && is_roots(&real)
            && !SYSTEM_FOLDERS.iter().any(|it| real.starts_with(it));
        if let Some(account) = machine::account(&member.user).filter(|_| is_safe)
            && work.change("create", path.display())
        {
            let made = Dir::create(&real, 0o700)
                .and_then(|_| chown(&real, Some(account.uid), Some(account.gid)));
            made.map_err(failed(path))?;
        }
    }
    Ok(())
}

/// Creates a directory with the rights of `user`, who may have named it. systemd cannot make a missing one
/// writable.
fn create_as_agent(work: &mut Work<'_>, directory: &str, user: &str) -> Result<(), Failure> {
    if !is_missing(work.machine, Path::new(directory)) || !work.change("create", directory) {
        return Ok(());
    }
    let made = work.machine.as_agent(&["mkdir", "-p", "-m", "700", "--", directory]).transpose();
    let help = format!(
        "if you have set this `forensic_dir`, create {directory} for the user {user}, and repeat this command"
    );
    made.map(drop).map_err(|it| it.help(help))
}
