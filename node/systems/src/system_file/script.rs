//! A command of a system file: shell text with placeholders.

use std::process::{Command, Stdio};

use quorate_attest::{shell, terminal};
use quorate_member::probe::variable;

use super::placeholder::{Mistake, Text, Values};
use super::quoting::{Rewritten, plain_words, rewrite};
use super::values::FileValues;

pub(super) const SHELL: &str = "/bin/sh";

/// A checked command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Script {
    /// Its setting, such as `[read] position`, and that setting's line.
    pub(super) setting: String,
    pub(super) line: usize,
    pub(super) own: Rewritten,
    /// The file's `functions`, which run first.
    functions: Box<Rewritten>,
    /// Its words, if it needs no shell.
    words: Option<Vec<Text>>,
    file_values: FileValues,
}

impl Script {
    pub(super) fn parse(
        source: &str,
        allowed: &[&str],
        functions: &Rewritten,
        (setting, line): (String, usize),
    ) -> Result<Self, Mistake> {
        let own = rewrite(source, allowed)?;
        let parse = |word: &String| Text::parse(word, allowed).ok();
        let words = plain_words(source).and_then(|words| words.iter().map(parse).collect());
        Ok(Self {
            setting,
            line,
            own,
            functions: Box::new(functions.clone()),
            words,
            file_values: FileValues::default(),
        })
    }

    pub(super) fn with_values(self, own: &FileValues) -> Self {
        let words = self.words.map(|all| all.into_iter().map(|it| it.with_values(own)).collect());
        Self { words, file_values: own.clone(), ..self }
    }

    /// Gives it another name in messages.
    pub(super) fn named(self, setting: String) -> Self {
        Self { setting, ..self }
    }

    /// Returns the text for `/bin/sh -c`, which needs the variables of [`Self::environment`].
    pub fn text(&self) -> String {
        self.after_functions(&self.own.text)
    }

    fn after_functions(&self, text: &str) -> String {
        let functions = &self.functions.text;
        if functions.is_empty() { text.to_owned() } else { format!("{functions}\n{text}") }
    }

    /// Returns the environment variables that hold the values of its placeholders.
    pub fn environment(&self, values: &Values) -> Vec<(String, String)> {
        let used = self.own.used.union(&self.functions.used);
        used.map(|name| (variable(name), self.file_values.get(name, values).to_owned())).collect()
    }

    /// Returns a program and arguments that run it with `values`, in any environment.
    pub fn command(&self, values: &Values) -> Vec<String> {
        self.in_shell(values, self.text())
    }

    /// Returns it as a start command, which passes further arguments on to the member.
    pub(super) fn start_command(&self, values: &Values) -> Vec<String> {
        if let Some(words) = self.fixed_words(values) {
            return words;
        }
        let text = self.own.text.trim_end();
        let first = text.split_whitespace().next().unwrap_or_default();
        // A shell that stayed would be the member's process in the eyes of its manager.
        let is_program = !self.own.is_compound
            && first != "exec"
            && !first.contains('=')
            && !self.defines(first);
        let exec = if is_program { "exec " } else { "" };
        let passes_on = if text.contains("$@") { "" } else { " \"$@\"" };
        let mut words =
            self.in_shell(values, self.after_functions(&format!("{exec}{text}{passes_on}")));
        words.push("sh".to_owned());
        words
    }

    /// Returns its words if it needs no shell, and no value that changes when a host is replaced.
    pub(super) fn fixed_words(&self, values: &Values) -> Option<Vec<String>> {
        let is_fixed = self.functions.text.is_empty()
            && !["members", "hosts", "addresses"].iter().any(|it| self.uses(it));
        let words = self.words.as_ref().filter(|_| is_fixed)?;
        Some(words.iter().map(|word| word.fill(values)).collect())
    }

    /// Returns it as shell text that sets its own variables, and so needs no arguments or environment.
    pub(super) fn standalone(&self, values: &Values) -> String {
        let variables = self.environment(values).into_iter().map(|(name, it)| name + "=" + &it);
        let exports = variables.map(|it| shell::command(["export", it.as_str()]) + "\n");
        exports.chain([self.text()]).collect()
    }

    fn defines(&self, function: &str) -> bool {
        let text = self.text();
        text.contains(&format!("{function}()")) || text.contains(&format!("{function} ()"))
    }

    fn in_shell(&self, values: &Values, text: String) -> Vec<String> {
        let variables = self.environment(values).into_iter().map(|(name, it)| name + "=" + &it);
        let shell = [SHELL.to_owned(), "-c".to_owned(), text];
        ["env".to_owned()].into_iter().chain(variables).chain(shell).collect()
    }

    pub(super) fn uses(&self, placeholder: &str) -> bool {
        self.own.used.contains(placeholder)
    }

    /// Returns whether it or one of the file's functions uses the member's host.
    pub(super) fn reaches_a_host(&self) -> bool {
        ["host", "address"].iter().any(|it| self.uses(it) || self.functions.used.contains(*it))
    }

    /// Returns the programs and built-in commands that it names.
    pub(super) fn programs(&self) -> impl Iterator<Item = &str> {
        let all = self.own.commands.union(&self.functions.commands);
        all.map(String::as_str).filter(|word| !self.defines(word))
    }

    /// Has the shell parse it without running it. This call blocks.
    pub(super) fn check_syntax(&self) -> Result<(), String> {
        let mut shell = Command::new(SHELL);
        let parsed = shell.args(["-n", "-c", &self.text()]).stdin(Stdio::null()).output();
        // A host that cannot start a shell now must still be able to load its configuration.
        let Some(refused) = parsed.ok().filter(|it| it.status.code().is_some_and(|it| it != 0))
        else {
            return Ok(());
        };
        let said = String::from_utf8_lossy(&refused.stderr);
        let said = terminal::escape(said.lines().next().unwrap_or_default());
        Err(format!("the shell cannot parse it ({said}); correct it, and use POSIX syntax only"))
    }
}

#[cfg(test)]
mod tests {
    use quorate_member::profile::HostPort;

    use super::*;
    use crate::system_file::placeholder::OF_MEMBER;

    const HOSTILE: &str = "a  b'\"; echo `echo x` $(echo y) $HOME * \\ \n{host} )";

    fn values() -> Values {
        let address = HostPort { host: "db1".to_owned(), port: 3306 };
        Values::new("shop", "n1").at(&address).with_data(HOSTILE)
    }

    fn parse(text: &str) -> Result<Script, Mistake> {
        Script::parse(text, OF_MEMBER, &Rewritten::default(), ("probe".to_owned(), 1))
    }

    fn printed(words: &[String]) -> String {
        let output = Command::new(&words[0]).args(&words[1..]).output().unwrap();
        assert!(output.status.success(), "{words:?}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    #[test]
    fn a_value_stays_data_in_every_quoting_context() {
        for (text, expected) in [
            ("printf '[%s]' {data}", "[@]"),
            ("printf '[%s]' x{data}{port}y", "[x@3306y]"),
            ("printf '[%s]' 'x {data} \"'", "[x @ \"]"),
            ("printf '[%s]' \"it's {data}\"", "[it's @]"),
            ("printf '[%s]' \"\\\"{data}\\\\{port}\"", "[\"@\\3306]"),
            ("printf '[%s]' \"$(printf %s {data})\"", "[@]"),
            ("printf '[%s]' \"$(printf %s \"$(printf %s '{data}')\") {data}\"", "[@ @]"),
            ("printf '[%s]' \"$( (printf %s {data}) )\" {data}", "[@][@]"),
            ("printf '[%s]' \"$(case a in a) printf %s {data};; esac)\" {data}", "[@][@]"),
            ("printf '[%s]' ${unset:-{data}} \"${unset:-{data}}\"", "[@][@]"),
            ("printf '[%s]' $(( ({port} + 1) << 1 )) {data}", "[6614][@]"),
            ("# it's a comment {nothing}\nprintf '[%s]' a#'{data}'", "[a#@]"),
            ("cat <<E\n'{data}' \"$(printf %s {data})\"\nE\nprintf %s {data}", "'@' \"@\"\n@"),
            ("cat <<'E' | cat\n$HOME `x` \\ {data} ${host}\nE", "$HOME `x` \\ @ ${host}\n"),
            ("cat <<-\"A B\"; cat <<C\n\t{data}\n\tA B\n{port}\nC\n", "@\n3306\n"),
            ("case {data} in {data}) printf same;; esac", "same"),
        ] {
            let script = parse(text).unwrap();
            script.check_syntax().unwrap();
            assert_eq!(
                printed(&script.command(&values())),
                expected.replace('@', HOSTILE),
                "{text}"
            );
        }
    }

    #[test]
    fn the_braces_of_other_languages_are_left_alone() {
        for text in [
            "awk '{print $1}' | awk '/x/{print}' | awk '{exit}' | sed -n '1{p}'",
            "echo ${host} \"${data:-x}\" '${port}' \\{host}",
            "echo '{\"a\": {\"b\": 1}}' '{_id: 0}' '{}' 'a{2}' '{ state }'",
            "curl -w '%{http_code}'; docker ps --format '{{.ID}}{{end}}'; { true; }",
        ] {
            assert_eq!(parse(text).unwrap().text(), text);
        }
        let json = parse(r#"printf %s '{"a":{"port":{port}}}'"#).unwrap();
        assert_eq!(printed(&json.command(&values())), r#"{"a":{"port":3306}}"#);
    }

    #[test]
    fn text_that_cannot_keep_a_value_as_data_or_does_not_parse_is_refused() {
        for (text, remedy) in [
            ("echo $(( {host} + 1 ))", "is not a number"),
            ("echo `cat {data}`", "write $( ) instead"),
            ("echo 'open", "unclosed single quote"),
            ("echo \"$(date\"", "unclosed"),
            ("cat <<E\ntext", "here-document <<E"),
            (&"$(".repeat(5_000), "nests more than"),
        ] {
            let why = parse(text).unwrap_err().why;
            assert!(why.contains(remedy), "{text}: {why}");
        }
        assert!(parse("if true; then").unwrap().check_syntax().is_err());
    }

    #[test]
    fn the_programs_of_a_command_are_found() {
        let text =
            "f() { a x; }\nv=$(b 2>&1 | /bin/c) d; f && exec e \\\n g; case $v in h|i) j;; esac";
        let script = parse(text).unwrap();
        assert_eq!(Vec::from_iter(script.programs()), ["/bin/c", "a", "b", "e", "exec"]);
    }

    #[test]
    fn a_start_command_passes_further_arguments_on() {
        for (text, has_shell) in [
            ("exec printf \\\n '[%s]' --dir={data}", false),
            ("printf $(echo '[%s]'; true) --dir={data}", true),
            ("printf '[%s]' --dir={data} # it's \"$@\"", true),
            ("printf '[%s]' --dir={data} # one\n# two", true),
            ("cd / && exec printf '[%s]' --dir={data}\n", true),
            ("printf '[%s]' --dir={data} \"$@\"; true", true),
        ] {
            let mut words = parse(text).unwrap().start_command(&values());
            assert_eq!(words.iter().any(|word| word == SHELL), has_shell, "{text}");
            words.push("--x y".to_owned());
            assert_eq!(printed(&words), format!("[--dir={HOSTILE}][--x y]"), "{text}");
        }
    }
}
