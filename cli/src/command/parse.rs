//! Parsing of the whole command line, and usage errors.

use std::ffi::OsString;

use clap::error::{ContextValue, ErrorKind};
use clap::{CommandFactory, FromArgMatches, Parser};
use quorate_attest::{redact, shell, terminal};
use quorate_ops::failure::Failure;
use quorate_proto::error_code::ErrorCode;

use crate::args::Global;
use crate::command::{Command, common, groups};
use crate::exit::Exit;
use crate::output::{ColorChoice, Format, Printer, TimeFormat};

/// A Raft-replicated recovery coordinator: it acts only on voted, certified decisions.
#[derive(Debug, Parser)]
#[command(
    name = "quorate",
    version,
    long_version = concat!(env!("CARGO_PKG_VERSION"), " (", env!("QUORATE_BUILD"), ")"),
    disable_help_subcommand = true,
    propagate_version = true,
    arg_required_else_help = true,
    after_help = "\
Examples:
  quorate demo
  quorate init ./prod --network example.org/prod --cluster shop --members n1,n2,n3,n4,n5
  quorate status --watch

A command takes only those common options and options for scripts that its own help names.
`quorate help exit-codes` and `quorate help reasons` list the codes that scripts can rely on."
)]
pub(crate) struct Cli {
    /// The global options.
    #[command(flatten)]
    pub global: Global,
    /// The subcommand.
    #[command(subcommand)]
    pub command: Command,
}

impl Cli {
    /// Parses the process's arguments.
    pub(crate) fn read() -> Result<Self, clap::Error> {
        let mut grammar = groups::apply(Self::command());
        let words = common::move_behind_command(&grammar, typed());
        let mut matches = grammar.try_get_matches_from_mut(words)?;
        Self::from_arg_matches_mut(&mut matches).map_err(|error| error.format(&mut grammar))
    }

    /// Returns the printer for this command line. `demo --json` implies JSON lines.
    pub(crate) fn printer(&self) -> Printer {
        let Global { output, color, time_format, .. } = self.global;
        let is_json = matches!(&self.command, Command::Demo(demo) if demo.is_json());
        let printer =
            Printer::new(if is_json { Format::Jsonl } else { output }, color, time_format);
        printer.asked(format_typed(typed_words()).is_some())
    }
}

/// Returns the process's arguments, with each reason that begins with a dash joined to its flag.
///
/// clap's `allow_hyphen_values` would take `--reason --dry-run` for a reason, and carry the command
/// out. Here a value that is exactly one of the program's flags stays a flag.
fn typed() -> Vec<OsString> {
    join_reasons(std::env::args_os())
}

pub(super) fn typed_words() -> impl Iterator<Item = String> {
    typed().into_iter().skip(1).map(|word| word.to_string_lossy().into_owned())
}

fn join_reasons(words: impl Iterator<Item = OsString>) -> Vec<OsString> {
    let mut words = words.peekable();
    let mut joined = Vec::new();
    let is_dashed_text =
        |word: &OsString| word.to_str().is_some_and(|it| it.starts_with('-') && !is_flag(it));
    while let Some(mut word) = words.next_if(|word| word != "--") {
        if (word == "--reason" || word == "--comment")
            && let Some(text) = words.next_if(is_dashed_text)
        {
            word.push("=");
            word.push(text);
        }
        joined.push(word);
    }
    joined.extend(words);
    joined
}

/// Returns whether `word` is a flag of any command, with or without an attached value.
fn is_flag(word: &str) -> bool {
    fn has_long(command: &clap::Command, name: &str) -> bool {
        command.get_arguments().any(|argument| argument.get_long() == Some(name))
            || command.get_subcommands().any(|verb| has_long(verb, name))
    }
    if word.contains(char::is_whitespace) {
        return false;
    }
    let is_format = |value: &str| {
        <Format as clap::ValueEnum>::from_str(value.trim_start_matches('='), false).is_ok()
    };
    let long = word.strip_prefix("--").and_then(|rest| rest.split('=').next());
    matches!(word, "--" | "-h" | "--help" | "-V" | "--version" | "-o")
        || word.strip_prefix("-o").is_some_and(is_format)
        || long.is_some_and(|name| has_long(&Cli::command(), name))
}

/// Escapes and masks the arguments that `error` quotes. Returns whether any needed it.
fn sanitise(error: &mut clap::Error) -> bool {
    let changed = error.context().filter_map(|(kind, value)| {
        let ContextValue::String(typed) = value else { return None };
        let safe = terminal::escape(&redact::private_keys(typed)).into_owned();
        (safe != *typed).then_some((kind, safe))
    });
    let changed: Vec<_> = changed.collect();
    for (kind, safe) in &changed {
        error.insert(*kind, ContextValue::String(safe.clone()));
    }
    !changed.is_empty()
}

/// Prints a usage error, or the requested help.
pub(crate) fn refused(mut error: clap::Error) -> Exit {
    let is_help = matches!(
        error.kind(),
        ErrorKind::DisplayHelp
            | ErrorKind::DisplayVersion
            | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
    );
    // clap's tips and the value parsers repeat an argument too, so only our printer may show it.
    let own_format = sanitise(&mut error).then_some(Format::Table);
    match format_typed(typed_words()).filter(|format| *format != Format::Table).or(own_format) {
        Some(format) if !is_help => {
            let message = error.to_string();
            // The usage text follows the first empty line, and is left out of machine-readable
            // errors.
            let words: Vec<&str> =
                message.lines().take_while(|line| !line.is_empty()).map(str::trim).collect();
            let words = words.join(" ");
            let failure = Failure::usage(words.trim_start_matches("error: ")).help("quorate help");
            Printer::new(format, ColorChoice::Never, TimeFormat::Iso8601).fail(&failure);
        }
        // A closed pipe is not an error here.
        Some(_) | None => drop(error.print()),
    }
    if error.kind() == ErrorKind::DisplayHelp || error.kind() == ErrorKind::DisplayVersion {
        Exit::Ok
    } else {
        Exit::Usage
    }
}

/// Returns the output format set by the arguments or the environment, even if the command line does
/// not parse.
fn format_typed(arguments: impl Iterator<Item = String>) -> Option<Format> {
    use clap::ValueEnum;
    let mut typed = std::env::var("QUORATE_OUTPUT").ok();
    let mut arguments = arguments.peekable();
    while let Some(argument) = arguments.next() {
        if argument == "-o" || argument == "--output" {
            typed = arguments.peek().cloned();
        } else if let Some(value) = argument.strip_prefix("--output=") {
            typed = Some(value.to_owned());
        } else if let Some(value) = argument.strip_prefix("-o") {
            typed = Some(value.trim_start_matches('=').to_owned());
        }
    }
    typed.and_then(|word| Format::from_str(&word, true).ok())
}

/// Gives a write whose outcome is unknown its next step: the same command line with the request id
/// that makes a retry safe.
pub(crate) fn with_retry_command(mut failure: Failure) -> Failure {
    if failure.help.is_none() && failure.reason == ErrorCode::OutcomeUnknown.reason() {
        let typed = std::env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned());
        failure.help = failure.metadata.get("request_id").map(|id| with_request_id(typed, id));
    }
    failure
}

fn with_request_id(mut typed: impl Iterator<Item = String>, request_id: &str) -> String {
    let mut words = vec!["quorate".to_owned()];
    let mut separator = None;
    while let Some(word) = typed.next() {
        if word == "--" {
            separator = Some(word);
            break;
        } else if word == "--request-id" {
            typed.next();
        } else if !word.starts_with("--request-id=") {
            words.push(word);
        }
    }
    words.extend(["--request-id".to_owned(), request_id.to_owned()]);
    shell::command(words.into_iter().chain(separator).chain(typed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_to_repeat_is_quoted_and_keeps_its_positional_arguments_last() {
        let typed = ["budget", "reset", "--request-id", "old", "--reason", "it's", "--", "-$(id)"];
        assert_eq!(
            with_request_id(typed.map(String::from).into_iter(), "new"),
            r"quorate budget reset --reason 'it'\''s' --request-id new -- '-$(id)'"
        );
    }

    #[test]
    fn the_grammar_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn every_verb_shows_two_examples() {
        fn walk(command: &clap::Command, path: &str, missing: &mut Vec<String>) {
            for verb in command.get_subcommands().filter(|verb| !verb.is_hide_set()) {
                let path = format!("{path} {}", verb.get_name());
                if verb.has_subcommands() {
                    walk(verb, &path, missing);
                    continue;
                }
                let help = verb.get_after_help().map(ToString::to_string).unwrap_or_default();
                let examples = help.lines().filter(|line| line.starts_with("  quorate ")).count();
                if examples < 2 {
                    missing.push(path);
                }
            }
        }
        let mut missing = Vec::new();
        walk(&Cli::command(), "quorate", &mut missing);
        assert!(missing.is_empty(), "without two examples: {missing:?}");
    }

    /// The words of a line as a shell would see them, up to a redirection or a pipe.
    fn words(line: &str) -> Vec<String> {
        let mut words = Vec::new();
        let mut word: Option<String> = None;
        let mut is_quoted = false;
        for letter in line.chars() {
            match letter {
                '\'' => {
                    is_quoted = !is_quoted;
                    word.get_or_insert_default();
                }
                ' ' if !is_quoted => words.extend(word.take()),
                other => word.get_or_insert_default().push(other),
            }
        }
        words.extend(word);
        words.into_iter().take_while(|word| word != ">" && word != "|").collect()
    }

    #[test]
    fn every_example_in_the_help_is_a_command_line_that_parses() {
        fn walk(command: &clap::Command, examples: &mut Vec<String>) {
            let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
            examples
                .extend(help.lines().filter(|l| l.starts_with("  quorate ")).map(str::to_owned));
            for verb in command.get_subcommands() {
                walk(verb, examples);
            }
        }
        let mut examples = Vec::new();
        walk(&Cli::command(), &mut examples);
        assert!(examples.len() > 60, "only {} examples", examples.len());
        for example in examples {
            let parsed = Cli::try_parse_from(words(example.trim()));
            assert!(
                parsed.is_ok(),
                "{example}: {}",
                parsed.err().map(|e| e.to_string()).unwrap_or_default()
            );
        }
    }

    #[test]
    fn every_command_in_the_alert_runbook_parses() {
        let page = include_str!("../../../docs/reference/alerts.md");
        let (_, runbook) = page.split_once("\n## Alerts\n").expect("the section");
        let commands = |text: &str| -> Vec<String> {
            let spans = text.split('`').skip(1).step_by(2).map(|code| code.replace('\n', " "));
            spans.filter(|code| code.starts_with("quorate ")).collect()
        };
        let rules = include_str!("../../../deploy/monitoring/rules.yml");
        let alerts: Vec<&str> =
            rules.split("- alert: ").skip(1).filter_map(|rule| rule.lines().next()).collect();
        assert!(!alerts.is_empty(), "rules.yml has no alert");
        for alert in alerts {
            let heading = format!("{alert}\n");
            let entry = runbook.split("\n### ").find_map(|it| it.strip_prefix(heading.as_str()));
            let (meaning, advice) = entry.and_then(|it| it.split_once(". ")).expect(alert);
            assert!(!meaning.trim().is_empty(), "{alert} has no meaning");
            assert!(!commands(advice).is_empty(), "{alert} has no command");
        }
        let refused = |command: &String| {
            let error = Cli::try_parse_from(words(command)).err()?;
            Some(format!("{command}: {error}"))
        };
        assert_eq!(commands(runbook).iter().filter_map(refused).collect::<Vec<_>>(), [""; 0]);
    }

    #[test]
    fn a_broken_command_line_still_gets_the_format_it_asks_for() {
        let typed = |line: &str| format_typed(line.split(' ').map(str::to_owned));
        assert_eq!(typed("status -o json --nonsense"), Some(Format::Json));
        assert_eq!(typed("status -ojsonl"), Some(Format::Jsonl));
        assert_eq!(typed("--output=yaml nonsense"), Some(Format::Yaml));
        assert_eq!(typed("status -o table x"), Some(Format::Table));
        assert_eq!(typed("status"), None);
    }
}
