//! The tables `[cause.NAME]`: a system's own reasons why a member is in trouble, with their cures.

use std::time::Duration;

use quorate_attest::reading::health::Trouble;
use quorate_attest::{mutant, terminal};
use quorate_member::host::join::join_all;

use super::installation::Installation;
use super::parse::{Parsed, Section};
use super::placeholder::{OF_MEMBER, Text, Values};
use super::script::Script;

/// The keys of one table.
pub(super) const KEYS: &str = "when detail cure command fatal stopped";
const NAME_BYTES_MAX: usize = 40;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Cause {
    pub(super) name: String,
    /// Exits with 0 if the cause applies. Without it, only a reading can name the cause.
    pub(super) when: Option<Script>,
    detail: Text,
    cure: Text,
    /// The command that `quorate agent cure` runs.
    pub(super) command: Option<Script>,
    is_fatal: bool,
    /// Whether it explains a failed start, and not a running member.
    is_of_start: bool,
}

/// Reads the causes in the order of the file. `are_printed` tells whether a reading can name them.
pub(super) fn parse(top: &Section<'_>, are_printed: bool) -> Parsed<Vec<Cause>> {
    let tables = top.named_tables("cause")?.into_iter();
    tables.map(|(name, table)| Cause::parse(name, &table, are_printed)).collect()
}

/// Checks the name of a cause or a limit.
pub(super) fn check_name(name: &str, table: &Section<'_>) -> Parsed<()> {
    let is_plain = |it: char| it.is_ascii_lowercase() || it.is_ascii_digit() || it == '-';
    let starts_well = name.starts_with(|it: char| it.is_ascii_lowercase());
    if !starts_well || name.len() > NAME_BYTES_MAX || !name.chars().all(is_plain) {
        let why = format!(
            "use up to {NAME_BYTES_MAX} lower-case letters, digits and hyphens, as in too-stale"
        );
        return Err(table.refuse("name", why));
    }
    Ok(())
}

/// Reads a required `detail` or `cure`.
pub(super) fn clause(table: &Section<'_>, key: &str, remedy: &str) -> Parsed<Text> {
    let (text, max) = (table.string(key)?.unwrap_or_default().trim(), Trouble::CLAUSE_BYTES_MAX);
    if text.len() > max || text.contains(char::is_control) {
        let why = format!("messages show it, so write one line of up to {max} bytes");
        return Err(table.refuse(key, why));
    }
    table.need(key, table.text(key, OF_MEMBER)?, remedy)
}

impl Cause {
    fn parse(name: &str, table: &Section<'_>, is_printed: bool) -> Parsed<Self> {
        check_name(name, table)?;
        let when = table.script("when", OF_MEMBER)?;
        let is_of_start = table.flag("stopped")?.unwrap_or(false);
        if !is_printed || is_of_start {
            table.need("when", when.as_ref(), "add a command that exits with 0 for this cause")?;
        }
        Ok(Self {
            name: name.to_owned(),
            when,
            detail: clause(table, "detail", "say what is wrong, such as \"it is sealed\"")?,
            cure: clause(table, "cure", "say what a person should do, such as \"unseal it\"")?,
            command: table.script("command", OF_MEMBER)?,
            is_fatal: table.flag("fatal")?.unwrap_or(false),
            is_of_start,
        })
    }

    fn trouble(&self, remark: &str, values: &Values) -> Option<Trouble> {
        if mutant::is("file-causes-ignored") {
            return None;
        }
        let fill = |text: &Text| text.fill(values).trim().to_owned();
        let detail = match remark.trim() {
            "" => fill(&self.detail),
            remark => format!("{} ({})", fill(&self.detail), terminal::escape(remark)),
        };
        let mut trouble = Trouble::new(&self.name, detail, fill(&self.cure))?;
        // After the cure of a failed start, the member still needs its start.
        trouble.is_fatal = self.is_fatal || self.is_of_start;
        trouble.command = self.command.as_ref().map(|script| script.standalone(values));
        Some(trouble)
    }
}

/// Returns the trouble that the first line `cause=NAME [REMARK]` of a reading names. In a file without
/// causes, such a line is a client's chatter.
pub(super) fn printed_in(printed: &str, causes: &[Cause], values: &Values) -> Option<Trouble> {
    let named = printed.lines().filter_map(|line| line.trim().strip_prefix("cause="));
    let line = named.map(str::trim).find(|line| !line.is_empty() && !causes.is_empty())?;
    let (name, remark) = line.split_once(' ').unwrap_or((line, ""));
    if let Some(cause) = causes.iter().find(|cause| cause.name == name) {
        return cause.trouble(remark, values);
    }
    let cure = format!("see its log, and add [cause.{name}] to the system file");
    Trouble::new(name, format!("its reading names the cause {name}"), cure)
}

impl Installation {
    /// Returns the trouble of the first cause whose `when` succeeds, among those of a failed start or
    /// those of a running member.
    pub(super) async fn find_cause(
        &self,
        is_of_start: bool,
        values: &Values,
        deadline: Duration,
    ) -> Option<Trouble> {
        let causes =
            Vec::from_iter(self.file.causes.iter().filter(|it| it.is_of_start == is_of_start));
        let checks = Vec::from_iter(causes.iter().map(|cause| async move {
            let Some(when) = &cause.when else { return false };
            self.ask(when, values, deadline).await.is_ok_and(|output| output.status.success())
        }));
        let first = join_all(checks).await.into_iter().position(|applies| applies)?;
        causes.get(first)?.trouble("", values)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::system_file::SystemFile;

    const FILE: &str = r#"data = "/d"
probe = "true"
functions = "ask() { true; }"
read = { running = "ask" }
alone = { before = "true" }
[cause.sealed]
detail = "it is sealed"
cure = "unseal {member}"
command = "ask && printf %s '{data}'"
[cause.broken]
detail = "it is broken"
cure = "restart it"
fatal = true
"#;

    fn named(printed: &str, data: &str) -> Option<Trouble> {
        let causes = SystemFile::parse("s.toml", FILE).unwrap().causes;
        assert_eq!(causes[0].name, "sealed", "the order is the file's");
        printed_in(printed, &causes, &Values::new("kv", "n1").with_data(data))
    }

    #[test]
    fn a_reading_names_its_first_cause() {
        let mut sealed = Trouble::new("sealed", "it is sealed (by ana)", "unseal n1").unwrap();
        let found = named("cause=\ncause=sealed by ana\r\ncause=broken", "/d");
        sealed.command = found.as_ref().and_then(|it| it.command.clone());
        assert!(sealed.command.is_some());
        assert_eq!(found, Some(sealed));
        assert!(named("cause=broken", "/d").unwrap().is_fatal);
        assert!(named("cause=other", "/d").unwrap().cure.contains("[cause.other]"));
        assert_eq!(named("position=1", "/d"), None);
        assert_eq!(printed_in("cause=other", &[], &Values::default()), None);
    }

    #[test]
    fn a_value_stays_data_in_the_command_of_a_cure() {
        let data = "/it's $(echo a) *";
        let command = named("cause=sealed", data).unwrap().command.unwrap();
        let output = std::process::Command::new("/bin/sh").args(["-c", &command]).output();
        assert_eq!(output.unwrap().stdout, data.as_bytes());
    }

    #[test]
    fn a_mistake_in_a_cause_is_refused_with_its_line() {
        for (right, wrong, line, remedy) in [
            ("cause.sealed", "cause.\"Is sealed\"", 6, "lower-case letters"),
            ("cause.sealed", "cause", 7, "[cause.NAME]"),
            ("detail = \"it is sealed\"", "", 6, "detail: it is missing"),
            ("running =", "position = 'a', participating =", 6, "when: it is missing"),
            ("it is sealed", "it is\\nsealed", 7, "one line"),
            ("fatal", "fatel", 13, "did you mean fatal?"),
        ] {
            let said = SystemFile::parse("s.toml", &FILE.replace(right, wrong)).unwrap_err().0;
            assert!(said.contains(&format!("line {line}:")) && said.contains(remedy), "{said}");
        }
    }
}
