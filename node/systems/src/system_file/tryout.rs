//! The commands of a file as `system test` tries them, and the settings that it cannot try.

use quorate_member::profile::HostPort;

use super::placeholder::Values;
use super::script::Script;
use super::settings::SystemFile;

/// The result that a test can expect of a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Expected {
    /// It exits with 0 on a member that works.
    Yes,
    /// It does not exit with 0 on such a member.
    No,
    /// The shell can run it. Anything more depends on the cluster's state.
    Runs,
    /// It is the real start command, which `[test] command` replaces.
    Starts,
    /// Its programs exist. The test cannot run it by itself.
    Installed,
    /// Nothing, because it is one of the test's own commands.
    Nothing,
}

/// One command of a file.
#[derive(Debug)]
pub struct FileCommand<'a> {
    /// Its setting as messages name it. One outside a table is in backquotes.
    pub name: String,
    /// Its line in the file.
    pub line: usize,
    /// What it must do when it is tried.
    pub expected: Expected,
    file: &'a SystemFile,
    script: &'a Script,
}

impl FileCommand<'_> {
    /// Returns the program and arguments that run it.
    pub fn words(&self, values: Values, survivor: &HostPort) -> Vec<String> {
        self.script.command(&values.with_survivor(survivor))
    }

    /// Returns the program and arguments that print `missing NAME` for each program that it lacks.
    pub fn search(&self, values: &Values) -> Vec<String> {
        let own = &self.script.own;
        // Such a command chooses its programs itself, or runs where the test does not.
        let has_own_path = ["PATH=", "command -v"].iter().any(|text| own.text.contains(text))
            || self.name.starts_with("[service]");
        let is_needed = |name: &&str| {
            own.commands.contains(*name)
                && !["-x", "-v", "which", "type"]
                    .iter()
                    .any(|it| own.text.contains(&format!("{it} {name}")))
                && (name.starts_with('/') || !(has_own_path || name.contains('/')))
        };
        let names = Vec::from_iter(self.script.programs().filter(is_needed)).join(" ");
        // The functions still run first, because they may extend the PATH.
        let mut search = self.file.functions.as_ref().unwrap_or(self.script).clone();
        let functions = self.file.functions.as_ref().map_or("", |script| &script.own.text);
        search.own.text = format!(
            "{functions}\nfor name in {names}; do command -v $name >/dev/null || echo missing $name; done"
        );
        search.command(values)
    }
}

impl SystemFile {
    /// Lists the commands that an agent or a test may run.
    pub fn commands(&self) -> Vec<FileCommand<'_>> {
        let is_replaced = self.test.as_ref().is_some_and(|test| test.command.is_some());
        let mut all = Vec::new();
        for script in self.functions.iter().chain(self.scripts()).chain(self.test_scripts()) {
            let setting = script.setting.as_str();
            let expected = match setting.split_once(' ').unwrap_or(("", setting)) {
                ("", "command") if is_replaced => Expected::Starts,
                ("" | "[test]", "command" | "functions") | ("[service]", _) => Expected::Installed,
                ("[read]", key) if key.starts_with("stopped") || key == "session" => Expected::Runs,
                ("", "probe" | "has_data" | "snapshot") | ("[read]" | "[directories]", _) => {
                    Expected::Yes
                }
                ("[alone]", "detect") => Expected::No,
                (table, _) if table.contains("[test") => Expected::Nothing,
                _ => Expected::Runs,
            };
            let name =
                if setting.starts_with('[') { setting.to_owned() } else { format!("`{setting}`") };
            all.push(FileCommand { name, line: script.line, expected, file: self, script });
        }
        all
    }

    /// Returns this file with its tables `[values.NAME]` renamed to `members`, in the order of their
    /// names. Returns `None` if none needs another name.
    pub fn with_members(&self, members: &[&str]) -> Option<Self> {
        let mut file: toml::Table = self.text.parse().ok()?;
        let values = file.get_mut("values")?.as_table_mut()?;
        let tables = values.iter().filter(|(_, value)| value.is_table());
        let mut names = Vec::from_iter(tables.map(|(name, _)| name.clone()));
        if names.iter().all(|name| members.contains(&name.as_str())) {
            return None;
        }
        names.sort();
        let tables = Vec::from_iter(names.iter().filter_map(|name| values.remove(name)));
        values.extend(members.iter().map(ToString::to_string).zip(tables));
        Self::parse(&self.name, &file.to_string()).ok()
    }

    /// Lists the settings that no test of a recovery covers, each with the reason.
    pub fn untested(&self) -> Vec<&'static str> {
        let test = self.test.as_ref();
        let has_limits = self.scripts().iter().any(|script| script.setting.starts_with("[limit"));
        let all = [
            (self.unit.is_some(), "`unit`: the agents ran the members themselves"),
            (!self.service.is_empty(), "[service]: the agents ran the members themselves"),
            (self.snapshot.is_some(), "`snapshot`: no copy was restored"),
            (!self.causes.is_empty(), "the causes and their cures: run the test with --everyday"),
            (has_limits, "the limits: the test provokes none of them"),
            (test.is_none_or(|test| test.overwrite.is_none()), "overwrites: add [test] overwrite"),
            (test.is_none_or(|test| test.delete.is_none()), "deletes: add [test] delete"),
        ];
        all.into_iter().filter_map(|(applies, text)| applies.then_some(text)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(top: &str) -> SystemFile {
        let text = format!(
            "{top}\ndata = '/d'\nprobe = 'true {{host}}'\n[read]\nparticipating = 'true'\n\
             position = 'echo 1'\nstopped_position = 'echo 1'\n[alone]\nbefore = 'true'\n\
             detect = 'false'\n[test]\ncommand = 'sleep 9'\nwrite = 'echo {{key}}'\nread = 'true'"
        );
        SystemFile::parse("fake", &text).unwrap()
    }

    #[test]
    fn no_command_that_may_write_is_tried_on_a_running_member() {
        let file = file("command = 'true'");
        let mut commands = file.commands();
        commands.retain(|command| matches!(command.expected, Expected::Yes | Expected::No));
        commands.sort_by_key(|command| command.line);
        let names = Vec::from_iter(commands.iter().map(|command| command.name.as_str()));
        assert_eq!(names, ["`probe`", "[read] participating", "[read] position", "[alone] detect"]);
    }

    #[test]
    fn a_missing_program_is_found_unless_the_command_looks_for_it_first() {
        for (command, missing) in [
            ("/no/such/program", "missing /no/such/program\n"),
            ("own && no-such-program | cat", "missing no-such-program\n"),
            ("command -v no-such-program && no-such-program", ""),
            ("test ! -x /no/such/program || /no/such/program", ""),
        ] {
            let file = file(&format!("functions = 'own() {{ true; }}'\ncommand = '{command}'"));
            let real = file.commands().into_iter().find(|it| it.expected == Expected::Starts);
            let words = real.unwrap().search(&Values::new("kv", "n1"));
            let output = std::process::Command::new(&words[0]).args(&words[1..]).output().unwrap();
            assert!(output.status.success(), "{output:?}");
            assert_eq!(String::from_utf8_lossy(&output.stdout), missing, "{command}");
        }
    }
}
