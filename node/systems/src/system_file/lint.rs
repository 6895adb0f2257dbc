//! Finds text that is valid, but probably does not mean what its author intended. These are only
//! warnings, because files that earlier releases accepted must still load.

use super::placeholder::{ALL, LIST, Values};
use super::script::Script;
use super::settings::SystemFile;

impl SystemFile {
    /// Returns the probable mistakes in the file, each with its place and its remedy.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    pub(super) fn lint(&self) -> Vec<String> {
        let (file, mut found) = (&self.name, Vec::new());
        let mut names = self.values.names();
        names.extend(ALL.iter().copied());
        names.extend(self.relist.as_ref().map(|_| LIST));
        let names = Vec::from_iter(names);
        // A function may use a variable that its callers set.
        let everything: String = self.all_scripts().map(|it| it.own.text.clone() + "\n").collect();
        for script in self.all_scripts() {
            let is_shared = Some(script) == self.functions.as_ref();
            let scope = if is_shared { everything.clone() } else { script.text() };
            let Script { line, setting, .. } = script;
            let mistakes = in_command(script, &scope, &names).into_iter();
            found.extend(mistakes.map(|why| format!("{file}, line {line}: {setting}: {why}")));
        }
        let values = Values::new("cluster", self.values.members().next().unwrap_or("member"));
        for steps in [&self.alone.steps, &self.join.steps].into_iter().chain(&self.first) {
            let text = steps.arguments(&values).join(" ");
            let unfilled = names.iter().filter(|name| text.contains(&format!("${{{name}}}")));
            found.extend(unfilled.map(|name| {
                format!("{file}: arguments: ${{{name}}} is passed on as it is; write {{{name}}}")
            }));
        }
        let lists_members = |script: &&Script| {
            ["members", "hosts", "addresses"].iter().any(|name| script.uses(name))
        };
        if let Some(script) = self.join.steps.before.as_ref().filter(lists_members)
            && self.alone.steps.before.is_some()
            && !self.reaches_running_members()
        {
            found.push(format!(
                "{file}, line {}: [join] before gives the list of members only to the joining one; if \
                 [alone] before cuts the survivor's list, the cluster cannot grow back without [relist]",
                script.line
            ));
        }
        let data = self.data(&values);
        if data.starts_with('~') || data.contains("${") || data.starts_with('$') {
            found.push(format!("{file}: data: no shell expands its ~ or $; write the full path"));
        }
        if data.trim() != data {
            found.push(format!("{file}: data: the path begins or ends with a space; remove that"));
        }
        found
    }
}

/// Checks one command. `scope` is the text in which its variables could be set.
fn in_command(script: &Script, scope: &str, placeholders: &[&str]) -> Vec<String> {
    let (text, mut found) = (&script.own.text, Vec::new());
    for name in placeholders {
        let is_used =
            script.own.variables.contains(*name) || text.contains(&format!("${{{name}}}"));
        if is_used && !assigns(scope, name) {
            found.push(format!(
                "${{{name}}} is a shell variable that nothing sets; write {{{name}}} without the $"
            ));
        }
    }
    if text.lines().any(|line| line.trim_end().ends_with('\\') && !line.ends_with('\\')) {
        let why = "a space follows the \\ at the end of a line, so the command ends there; remove \
                   the space";
        found.push(why.to_owned());
    }
    if text.contains(['\u{a0}', '\u{202f}']) {
        found.push("a no-break space does not separate words; type a plain space".to_owned());
    }
    if text.contains(['‘', '’', '“', '”']) {
        found.push("typographic quotes do not quote; type plain ones".to_owned());
    }
    found
}

/// Returns whether shell text sets the variable `name`, by an assignment, `read` or `for`.
fn assigns(text: &str, name: &str) -> bool {
    text.split(['\n', ';', '&', '|', '(']).any(|command| {
        let words = || command.split_whitespace();
        let mut values = words().filter_map(|word| word.strip_prefix(name)?.strip_prefix('='));
        // `port=${port}` is the mistake itself, in the text of a configuration file.
        let is_itself =
            |value: &str| value.contains('$') && value.trim_matches(['"', '$', '{', '}']) == name;
        values.any(|value| !is_itself(value))
            || words().skip_while(|word| !matches!(*word, "read" | "for")).any(|word| word == name)
    })
}

#[cfg(test)]
mod tests {
    use super::super::installation::tests::SMALLEST;
    use super::*;

    fn warnings(right: &str, wrong: &str) -> Vec<String> {
        SystemFile::parse("s.toml", &SMALLEST.replace(right, wrong)).unwrap().warnings
    }

    #[test]
    fn each_silent_mistake_gets_a_warning() {
        for (right, wrong, remedy) in [
            ("'ping'", "'ls ${data}/x'", "line 2: probe: ${data} is a shell variable"),
            ("'ping'", "'ping --host=\"$host\"'", "write {host}"),
            ("'ping'", "'echo port=${port}'", "write {port}"),
            ("'ping'", "'''ping \\ \n -v'''", "remove the space"),
            ("'ping'", "'ping\u{a0}-v'", "no-break space"),
            ("'ping'", "'ping “a b”'", "typographic quotes"),
            ("--alone", "--alone=${host}", "is passed on as it is"),
            ("/srv/store", "~/store", "write the full path"),
            ("/srv/store", "/srv/${member}", "write the full path"),
            ("/srv/store", "/srv/store ", "ends with a space"),
        ] {
            let found = warnings(right, wrong);
            assert!(found.len() == 1 && found[0].contains(remedy), "{wrong}: {found:?}");
        }
    }

    #[test]
    fn variables_that_are_set_or_belong_to_another_language_get_none() {
        for command in [
            "host={host}; ping ${host}",
            "while read -r name port; do ping $port; done",
            "for member in a b; do ping $member $hostname; done",
            "jq --arg key a '.[$key]' # ${data}",
        ] {
            let found = warnings("'ping'", &format!("'''{command}'''"));
            assert!(found.is_empty(), "{command}: {found:?}");
        }
    }
}
