//! The drop-in that puts the member's unit behind the gate.
//!
//! It holds no part of the member's command. Whatever else a person has written into it, such as flags in the
//! copy of `ExecStart=` that older releases kept there, moves to a drop-in that is the person's own.

use std::os::unix::fs::MetadataExt as _;

use quorate_member::unit_file::{GATE_DROP_IN, KEPT_DROP_IN, Setting, StartLine, UnitFiles};

use super::dir::{Dir, is_closed, split};
use super::machine::{self, PROGRAM, UNITS};
use super::member::Member;
use super::{Machine, Work, failed, systems};
use crate::failure::Failure;
use crate::files::AGENT_CONFIG;

const HEAD: &str = "\
# `quorate up` and `quorate system arm` write this file. The gate reads the unit's own ExecStart= at each
# start, so change the member's command in its unit, or in a drop-in whose name sorts before this one.
[Unit]
Wants=quorate-agent.service time-sync.target
After=quorate-agent.service time-sync.target
# These are the default dependencies, except that multi-user.target does not wait for this unit. So a gate
# that waits does not hold up the boot.
DefaultDependencies=no
Requires=sysinit.target
After=sysinit.target basic.target
Conflicts=shutdown.target
Before=shutdown.target

[Service]
";
/// A member may report ready only with a quorum. The gate extends this timeout for as long as it waits.
const TIMEOUT: &str = "TimeoutStartSec=5min\n";
const NO_TIMEOUT: &str = "TimeoutStartSec=infinity\n";
/// The gate records each start in the agent's state.
const STATE: &str = "ReadWritePaths=/var/lib/quorate-agent\n";
/// Begins the record of a socket unit that disarming enables again.
const DISABLED: &str = "# Disabled: ";

/// The wanted drop-ins of the member's unit.
#[derive(Default)]
pub(super) struct Gate {
    unit: String,
    /// The gate's drop-in without its record of sockets, or `None` on a watched host.
    text: Option<String>,
    /// The sockets that were disabled before.
    sockets: Vec<String>,
    /// The lines that move to the person's drop-in.
    kept: Vec<Setting>,
    /// The former drop-in, if it has a command or an edit that may exist nowhere else.
    former: Option<String>,
    /// What the person must know, if anything changes.
    notes: Vec<String>,
}

fn refused(why: &str) -> Failure {
    let (why, next) = why.split_once("; ").unwrap_or((why, "correct the unit"));
    Failure::config(why).help(format!("{next}, and then repeat this command"))
}

impl Gate {
    /// Computes the drop-ins, or fails if the unit cannot go behind the gate. It changes nothing.
    pub(super) fn plan(
        machine: &Machine,
        member: &Member,
        is_armed: bool,
    ) -> Result<Self, Failure> {
        let Some(name) = &member.unit else { return Ok(Self::default()) };
        let mut gate = Self { unit: name.clone(), ..Self::default() };
        let old = machine.read(&gate.path(GATE_DROP_IN))?;
        let disabled =
            old.iter().flat_map(|it| it.lines()).filter_map(|it| it.strip_prefix(DISABLED));
        gate.sockets = disabled.map(str::to_owned).collect();
        member.files.iter().try_for_each(|unit| gate.keep_edits(unit))?;
        let Some(present) = &member.files else {
            if is_armed {
                member.check_installed()?;
            }
            gate.former = old;
            return Ok(gate);
        };
        let has_copy = present.settings.iter().any(|it| {
            it.is_in(GATE_DROP_IN)
                && it.key == "ExecStart"
                && !it.value.is_empty()
                && !it.value.ends_with(" --")
        });
        gate.former = old.clone().filter(|_| has_copy || !gate.kept.is_empty());
        let mut unit = present.without(GATE_DROP_IN);
        let kept = machine.path(&gate.path(KEPT_DROP_IN));
        let is_later = |it: &Setting| {
            it.file.extension().is_some_and(|it| it == "conf")
                && it.file.file_name() > kept.file_name()
        };
        let at = unit.settings.iter().position(is_later).unwrap_or(unit.settings.len());
        let moved = gate.kept.iter().map(|it| Setting { file: kept.clone(), ..it.clone() });
        unit.settings.splice(at..at, moved);
        if !is_armed {
            gate.notes.push(match unit.start().ok().filter(StartLine::has_gate) {
                Some(line) => format!(
                    "{name} keeps the gate that you wrote, which lets every start of a watched host pass. Take it out of {}, and run `systemctl daemon-reload`.",
                    line.setting.file.display()
                ),
                None if unit.has_gate_condition() => format!(
                    "{name} keeps the gate that you wrote in front of its ExecStart=, which lets every start of a watched host pass."
                ),
                None => format!("{name} runs without the gate from its next start."),
            });
            return Ok(gate);
        }
        let line = unit.start().map_err(|why| refused(&why))?;
        // A condition cannot change the command, so only a gate in ExecStart= can start a survivor.
        let had_gate = present.start().is_ok_and(|it| it.has_gate());
        let mut text = HEAD.to_owned();
        if !line.has_gate() && (had_gate || !unit.has_gate_condition()) {
            check(machine, member, &unit, &line, old.is_none())?;
            gate.check_kept(machine, member)?;
            text += &gate.start_line(member, &line);
        }
        // A waiting gate cannot extend the timeout of a unit that takes no notifications.
        if ["forking", "oneshot", "dbus"].contains(&unit.value("Type")) || unit.has_gate_condition()
        {
            text += NO_TIMEOUT;
        } else if unit.value("TimeoutStartSec").is_empty() && unit.value("TimeoutSec").is_empty() {
            text += TIMEOUT;
        }
        if unit.value("ProtectSystem") == "strict" {
            text += STATE;
        }
        if machine.is_live() && old.as_ref().is_none_or(|old| !old.starts_with(&text)) {
            check_programs(machine, member)?;
        }
        gate.text = Some(text);
        Ok(gate)
    }

    fn path(&self, drop_in: &str) -> String {
        format!("{UNITS}/{}.d/{drop_in}", self.unit)
    }

    /// Refuses to move lines into a drop-in that must be as closed as their source, but that the gate reads.
    fn check_kept(&self, machine: &Machine, member: &Member) -> Result<(), Failure> {
        let (path, user) = (self.path(GATE_DROP_IN), &member.user);
        let reads_unit = user != "root" && !member.system.contains_key("command");
        if self.kept.is_empty() || !reads_unit || !is_closed(&machine.path(&path)) {
            return Ok(());
        }
        Err(refused(&format!(
            "the gate must read your lines in {path} as {user}, but that file is closed to other \
             users; move any secret into an EnvironmentFile=, and run `chmod o+r {path}`"
        )))
    }

    fn start_line(&mut self, member: &Member, own: &StartLine) -> String {
        let unit = &self.unit;
        let source = if member.system.contains_key("command") {
            self.notes.push(format!(
                "{unit} runs the `command` of the system file; change its flags there."
            ));
            "--system-command".to_owned()
        } else {
            format!("--unit {}", unit.replace('\\', "\\\\"))
        };
        let prefix = own.prefix.replace([':', '@', '|'], "");
        let mark = systems::gate_remark(own);
        format!(
            "{mark}ExecStart=\nExecStart={prefix}{PROGRAM} gate --config {AGENT_CONFIG} {source} --\n"
        )
    }

    /// Finds what a person has written into the gate's drop-in.
    fn keep_edits(&mut self, unit: &UnitFiles) -> Result<(), Failure> {
        let written = [HEAD, TIMEOUT, NO_TIMEOUT, STATE].concat();
        let is_edit = |it: &&Setting| {
            it.key != "ExecStart"
                && !written.lines().any(|line| line == format!("{}={}", it.key, it.value))
        };
        let mut alone = unit.clone();
        alone.settings.retain(|it| it.is_in(GATE_DROP_IN));
        self.kept.extend(alone.settings.iter().filter(is_edit).cloned());
        if !alone.list("ExecStart").is_empty() {
            let copy = alone.start().map_err(|why| refused(&why))?;
            if let Some(value) = self.edited_command(unit, &copy)? {
                let line = |value| Setting { value, ..copy.setting.clone() };
                self.kept.extend([line(String::new()), line(value)]);
            }
        }
        if !self.kept.is_empty() {
            let (from, to) = (self.path(GATE_DROP_IN), self.path(KEPT_DROP_IN));
            self.notes.push(format!(
                "Your changes in {from} are now in {to}, which overrides the unit. Move them into the unit, and delete that file."
            ));
        }
        Ok(())
    }

    /// Returns the command that must stay, because `copy` has more than the unit and the gate would give.
    fn edited_command(
        &self,
        unit: &UnitFiles,
        copy: &StartLine,
    ) -> Result<Option<String>, Failure> {
        let value = &copy.setting.value;
        let gate = format!("{}{PROGRAM} gate --config {AGENT_CONFIG} ", copy.prefix);
        let rest = value.strip_prefix(&gate).unwrap_or_default();
        if rest == "--system-command --"
            || rest.replace("\\\\", "\\") == format!("--unit {} --", self.unit)
        {
            return Ok(None);
        }
        // The gate's own options were edited too.
        let Some(command) = rest.strip_prefix("-- ") else { return Ok(Some(value.clone())) };
        let kept = format!("{}{}", copy.prefix, systems::without_mark(command));
        let Ok(own) = unit.own_start() else { return Ok(Some(kept)) };
        if copy.member_words() == own.member_words() {
            return Ok(None);
        }
        if !own.is_newer_than(copy) {
            return Ok(Some(kept));
        }
        // Nothing tells whether the copy was edited too. No word is shown, because any may be a secret.
        let (from, origin) = (self.path(GATE_DROP_IN), own.setting.file.display());
        Err(refused(&format!(
            "ExecStart= in {origin} is newer than its copy in {from}, which the member runs, and the two \
             differ; write the command that you want into both (in the copy, after the gate's `--`)"
        )))
    }

    /// Saves the former drop-in under a name that systemd ignores, and never over another one.
    fn save_former(&self, work: &mut Work<'_>) -> Result<(), Failure> {
        let Some(text) = &self.former else { return Ok(()) };
        let (machine, from) = (work.machine, self.path(GATE_DROP_IN));
        let mut name = format!("{from}.old");
        while machine.read(&name)?.is_some_and(|it| it != *text) {
            name += ".old";
        }
        let (source, place) = (machine.path(&from), machine.path(&name));
        if work.change("write", place.display()) {
            let mode = source.metadata().map_err(failed(&source))?.mode() & 0o600;
            let (folder, file) = split(&place);
            let written = Dir::open(folder).and_then(|it| it.put(file, text.as_bytes(), mode));
            written.map_err(failed(&place))?;
        }
        work.note(format!("The former {from} is kept as {name}, which systemd ignores."));
        Ok(())
    }

    /// Writes the drop-ins.
    pub(super) fn apply(&self, work: &mut Work<'_>) -> Result<(), Failure> {
        if self.unit.is_empty() {
            return Ok(());
        }
        self.save_former(work)?;
        let machine = work.machine;
        let mut kept = machine.read(&self.path(KEPT_DROP_IN))?.unwrap_or_default();
        let mut lines = String::new();
        for (at, Setting { section, key, value, .. }) in self.kept.iter().enumerate() {
            let before = at.checked_sub(1).and_then(|at| self.kept.get(at));
            if before.is_none_or(|it| it.section != *section) {
                lines += &format!("[{section}]\n");
            }
            lines += &format!("{key}={value}\n");
        }
        if !kept.contains(&lines) {
            kept += if kept.is_empty() || kept.ends_with('\n') { "" } else { "\n" };
            let sources = [GATE_DROP_IN, KEPT_DROP_IN].map(|it| machine.path(&self.path(it)));
            work.put_from(&self.path(KEPT_DROP_IN), Some(&(kept + &lines)), &sources)?;
        }
        let mut sockets = self.sockets.clone();
        let mut text = self.text.clone();
        let mut running = Vec::new();
        if let Some(text) = &mut text {
            // The unit that systemd has loaded may bypass the gate, although its files no longer do.
            let show = ["show", "--value", "--property", "NeedDaemonReload", &self.unit];
            if machine.systemctl(&show).is_ok_and(|it| it.trim() == "yes")
                && work.change("reload", "systemd")
            {
                machine.systemctl(&["daemon-reload"])?;
            }
            // A socket unit keeps a stopped member's port open, so no stop could be signed, and every probe
            // would start it again.
            let triggers =
                machine.systemctl(&["show", "--value", "--property", "TriggeredBy", &self.unit])?;
            for socket in triggers.split_whitespace().filter(|it| it.ends_with(".socket")) {
                let is_enabled = machine
                    .systemctl(&["is-enabled", socket])
                    .is_ok_and(|it| it.starts_with("enabled"));
                if is_enabled && !sockets.iter().any(|it| it == socket) {
                    sockets.push(socket.to_owned());
                }
                running
                    .extend((is_enabled || machine.is_active(socket)).then(|| socket.to_owned()));
            }
            text.extend(sockets.iter().map(|socket| format!("{DISABLED}{socket}\n")));
        } else {
            for socket in &sockets {
                if work.change("enable", socket) {
                    machine.systemctl(&["enable", "--quiet", socket])?;
                }
            }
        }
        if work.put(&self.path(GATE_DROP_IN), text.as_deref())? {
            work.outcome.notes.extend_from_slice(&self.notes);
        }
        for socket in running {
            work.note(format!("{socket} would start the member at each probe, so the member must open its own port."));
            if work.change("disable", &socket) {
                machine.systemctl(&["disable", "--quiet", &socket])?;
                // A member that requires its socket would otherwise stop with it.
                machine.systemctl(&["stop", "--job-mode=ignore-dependencies", &socket])?;
            }
        }
        Ok(())
    }
}

/// Replaces `--unit` in the drop-in of the unit `name` by that unit's present command.
pub(super) fn copy_command(work: &mut Work<'_>, name: &str) -> Result<(), Failure> {
    let (machine, path) = (work.machine, format!("{UNITS}/{name}.d/{GATE_DROP_IN}"));
    let text = machine.read(&path)?.unwrap_or_default();
    let gate = format!("{PROGRAM} gate --config {AGENT_CONFIG}");
    let end = format!("{gate} --unit {} --", name.replace('\\', "\\\\"));
    let line = text.lines().find(|it| it.starts_with("ExecStart=") && it.ends_with(&end));
    let Some((line, unit)) = line.zip(machine.unit_files(name)?) else { return Ok(()) };
    let own = unit.own_start().map_err(|why| refused(&why))?;
    let command = systems::with_mark(&own, own.setting.value.replacen(&own.prefix, "", 1));
    let gate = if own.has_gate() { String::new() } else { format!("{gate} -- ") };
    let text = text.replace(line, &format!("ExecStart={}{gate}{command}", own.prefix));
    work.put_from(&path, Some(&text), &[machine.path(&path), own.setting.file]).map(drop)
}

/// Checks that a gate in the drop-in would apply, reach its agent, and run the unit's `line`.
fn check(
    machine: &Machine,
    member: &Member,
    unit: &UnitFiles,
    line: &StartLine,
    is_new: bool,
) -> Result<(), Failure> {
    let origin = &line.setting.file;
    let name = origin.file_name().unwrap_or_default().to_string_lossy();
    if name.ends_with(".conf") && *name > *GATE_DROP_IN {
        let origin = origin.display();
        return Err(refused(&format!(
            "ExecStart= in {origin} would override the gate; rename that file to 50-{name}"
        )));
    }
    unit.check_reaches(&member.user).map_err(|why| refused(&why))?;
    if member.system.contains_key("command") {
        return Ok(());
    }
    unit.own_start().map_err(|why| refused(&why))?;
    if is_new {
        systems::check_start(machine, unit, line).map_err(|why| refused(&why))?;
    }
    let account = machine.is_live().then(|| machine::account(&member.user)).flatten();
    let Some(user) = account.filter(|it| it.uid != 0) else { return Ok(()) };
    let is_unreadable = |path: &&std::path::Path| {
        path.metadata().is_ok_and(|it| {
            let shift = if it.uid() == user.uid {
                6
            } else if it.gid() == user.gid {
                3
            } else {
                0
            };
            (it.mode() >> shift) & 0o4 == 0
        })
    };
    let closed = unit.files.iter().flat_map(|file| file.ancestors().take(2)).find(is_unreadable);
    closed.map_or(Ok(()), |path| {
        Err(refused(&format!(
            "the gate reads the unit as {}, who cannot read {path}; run `chmod o+rX {path}`, as \
             `systemctl show` tells every user its settings anyway",
            user.name,
            path = path.display()
        )))
    })
}

/// Checks the programs that the drop-in and the rule rely on.
fn check_programs(machine: &Machine, member: &Member) -> Result<(), Failure> {
    if !machine::output(PROGRAM, &["gate", "--help"]).is_ok_and(|help| help.contains("--unit")) {
        return Err(refused(&format!("{PROGRAM} is missing or older; install this release there")));
    }
    if member.user != "root" && machine.systemctl(&["cat", "polkit.service"]).is_err() {
        return Err(refused(
            "the agent needs polkit to stop and start its member; install the package polkitd",
        ));
    }
    Ok(())
}
