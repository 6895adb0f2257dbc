//! The gate's place among a unit's files, and the command that it hides.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use quorate_proto::planner::AGENT_CONFIG;

use super::{StartLine, UnitFiles, expand};
use crate::host::launch::Launch;

/// The installer's drop-in, which puts a unit behind the gate.
pub const GATE_DROP_IN: &str = "quorate-gate.conf";
/// The drop-in that takes what a person has written into [`GATE_DROP_IN`]. It sorts just before that.
pub const KEPT_DROP_IN: &str = "quorate-flags.conf";
/// The unit of an installed agent.
pub const AGENT_UNIT: &str = "quorate-agent.service";

/// Returns the root directory in which the agent with the file `config` is installed, if it is.
pub fn root_of(config: &Path) -> Option<PathBuf> {
    let (config, below) = (std::path::absolute(config).ok()?, AGENT_CONFIG.strip_prefix('/')?);
    let root = config.ancestors().nth(Path::new(below).components().count())?;
    config.ends_with(below).then(|| root.to_owned())
}

/// Returns the command that `unit` has without the gate, with these `variables`. This call blocks.
///
/// # Errors
/// The reason why the gate cannot run it as systemd would, with the next step.
pub fn own_command(
    config: &Path,
    unit: &str,
    variables: impl IntoIterator<Item = (OsString, OsString)>,
) -> Result<Launch, String> {
    let root = root_of(config).unwrap_or_else(|| "/".into());
    let unit = UnitFiles::read(&root, unit)?.ok_or_else(|| format!("there is no unit {unit}"))?;
    let own = unit.own_start()?;
    let origin = own.setting.file.display();
    // systemd applies these prefixes before the gate runs.
    if unit.start().is_ok_and(|gate| gate.privileges() != own.privileges()) {
        return Err(format!(
            "ExecStart= in {origin} has other privileges (+ or !) than its gate; run `sudo quorate \
             up /etc/quorate/agent`"
        ));
    }
    let variables = variables.into_iter().collect();
    let (program, arguments) = own.words.split_first().ok_or("ExecStart= is empty")?;
    let missing =
        || format!("{program} of ExecStart= in {origin} is not found; give its full path");
    let mut command = vec![unit.find(program).ok_or_else(missing)?.into_os_string()];
    for word in arguments {
        if own.prefix.contains(':') {
            command.push(word.into());
        } else {
            command.extend(expand(word, &variables));
        }
    }
    let launch = Launch::new(command, variables, None);
    // A second gate would find the permission for this start already used.
    Ok(launch.behind_gate().filter(|_| own.has_gate()).unwrap_or(launch))
}

/// Returns the value that the gate in `words` has for `option`.
pub(crate) fn named_in<'a>(words: &'a [String], option: &str) -> Option<&'a str> {
    let gate = words.iter().skip_while(|word| *word != "gate");
    let mut options = gate.take_while(|word| *word != "--");
    let rest = options.find_map(|word| word.strip_prefix(option))?;
    rest.strip_prefix('=').or_else(|| options.next().map(String::as_str))
}

impl StartLine {
    /// Returns whether it runs the gate.
    pub fn has_gate(&self) -> bool {
        let is_gate = |[program, verb]: &[String; 2]| program.contains("quorate") && verb == "gate";
        self.words.array_windows().any(is_gate)
    }

    /// Returns the prefixes that make it run as root.
    pub fn privileges(&self) -> String {
        self.prefix.replace(|letter| !matches!(letter, '+' | '!'), "")
    }

    /// Returns the member's own words, without a gate and without the mark that the gate adds.
    pub fn member_words(&self) -> Vec<&str> {
        let mut words = self.words.iter().map(String::as_str);
        if self.has_gate() {
            words.find(|word| *word == "--");
        }
        words.filter(|word| !word.ends_with("quorate.gate=passed")).collect()
    }

    /// Returns whether its file was changed after that of `other`.
    pub fn is_newer_than(&self, other: &Self) -> bool {
        let changed = |line: &Self| line.setting.file.metadata().and_then(|it| it.modified()).ok();
        changed(self) > changed(other)
    }
}

impl UnitFiles {
    /// Returns the command that is left without the gate's drop-in.
    ///
    /// # Errors
    /// There is none that the gate could run. The text names the next step.
    pub fn own_start(&self) -> Result<StartLine, String> {
        let mut rest = self.without(GATE_DROP_IN);
        // A person may have written such a drop-in too.
        while let Ok(line) = rest.start()
            && line.has_gate()
            && line.member_words().is_empty()
        {
            rest.settings.retain(|it| it.file != line.setting.file || it.key != "ExecStart");
        }
        let own = rest.start()?;
        match own.prefix.chars().find(|letter| matches!(letter, '@' | '|')) {
            Some(letter) => Err(format!(
                "the gate cannot keep the {letter} of ExecStart= in {}; remove it",
                own.setting.file.display()
            )),
            None => Ok(own),
        }
    }

    /// Returns whether a command before `ExecStart=` runs the gate.
    pub fn has_gate_condition(&self) -> bool {
        let mut before = ["ExecCondition", "ExecStartPre"].into_iter().flat_map(|it| self.list(it));
        before.any(|it| it.value.contains("quorate gate") && !it.value.starts_with('-'))
    }

    /// Returns its `User=`.
    pub fn user(&self) -> String {
        let user = self.words("User").pop().filter(|user| user != "0");
        user.unwrap_or_else(|| "root".to_owned())
    }

    /// Checks that a gate in `ExecStart=` would reach an agent that runs as `user`.
    ///
    /// # Errors
    /// The obstacle, with the next step.
    pub fn check_reaches(&self, user: &str) -> Result<(), String> {
        let (name, own) = (&self.name, self.user());
        if self.own_start().is_ok_and(|line| line.prefix.contains('+')) {
            return Ok(());
        }
        if ["RootDirectory", "RootImage"].iter().any(|key| !self.value(key).is_empty()) {
            return Err(format!(
                "ExecStart= of {name} runs in another root directory; mount the gate and the \
                 agent's folders there, and put the gate into ExecStart= yourself"
            ));
        }
        let is_dynamic = ["yes", "true", "on", "1"].contains(&self.value("DynamicUser"));
        let is_root = own == "root" || self.own_start().is_ok_and(|it| it.prefix == "!");
        if is_dynamic || !(is_root || own == user) {
            return Err(format!(
                "User= of {name} cannot reach the agent, which runs as {user}; give it User={user} \
                 without DynamicUser="
            ));
        }
        Ok(())
    }
}
