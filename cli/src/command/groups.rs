//! The top-level help, which lists the commands by task.

use clap::Command;

use crate::command::common;
use crate::output::wrap;

/// Each heading with its commands, the most urgent first.
const GROUPS: [(&str, &str); 4] = [
    (
        "In an incident",
        "status declare-dead ban view-change run vote proposal draft restart rejoin action \
         override automation sign submit hosts",
    ),
    ("Inspect", "doctor board decision incident budget log playbook help"),
    ("Set up", "demo init up apply down system coordinator agent gate notify completions man"),
    ("Maintain", "charter upgrade key tls quorum data drill backup recover"),
];
/// The width of the column of names, and of a line.
const NAMES: usize = 14;
const LINE: usize = 100;

/// Replaces clap's one list of commands, which has no headings, by the groups, and explains the common
/// options once.
pub(super) fn apply(root: Command) -> Command {
    let (header, literal) = (*root.get_styles().get_header(), *root.get_styles().get_literal());
    let mut list = String::new();
    for (heading, names) in GROUPS {
        list += &format!("{header}{heading}:{header:#}\n");
        for verb in names.split(' ').filter_map(|name| root.find_subcommand(name)) {
            let about = verb.get_about().map(ToString::to_string).unwrap_or_default();
            let about = wrap(&about, LINE - NAMES - 2).join(&format!("\n  {:NAMES$}", ""));
            list += &format!("  {literal}{:NAMES$}{literal:#}{about}\n", verb.get_name());
        }
        list.push('\n');
    }
    let options = common::sections(&root);
    let template = format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{list}{{all-args}}\n\n{options}{{after-help}}"
    );
    common::fold(root)
        .mut_subcommands(|verb| verb.hide(true))
        .override_usage("quorate [OPTIONS] <COMMAND>")
        .help_template(template)
}

#[cfg(test)]
mod tests {
    use clap::{Arg, CommandFactory};

    use super::*;
    use crate::command::Cli;

    #[test]
    fn every_command_is_in_exactly_one_group() {
        let root = Cli::command();
        let mut commands: Vec<&str> = root.get_subcommands().map(Command::get_name).collect();
        let mut grouped: Vec<&str> = GROUPS.iter().flat_map(|group| group.1.split(' ')).collect();
        commands.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, commands);
    }

    /// Counts the commands without subcommands, and the flags that all pages explain.
    fn count(command: &Command) -> (usize, usize) {
        let is_listed = |flag: &&Arg| flag.get_long().is_some() && !flag.is_hide_set();
        let own = command.get_arguments().filter(is_listed).count();
        let verbs = command.get_subcommands().filter(|verb| !verb.is_hide_set()).map(count);
        let (commands, flags) = verbs.fold((0, own), |sum, more| (sum.0 + more.0, sum.1 + more.1));
        (commands.max(1), flags)
    }

    #[test]
    fn the_help_stays_within_its_commands_and_flags() {
        let (commands, flags) = count(&common::fold(Cli::command()));
        // The top-level page also has `--help`, `--version` and the hidden `--off-until-armed`.
        let flags = flags + common::options().get_arguments().count() + 3;
        assert!(commands <= 97 && flags <= 450, "{commands} commands and {flags} flags");
    }

    #[test]
    fn the_help_begins_with_status_and_the_three_decisions() {
        let help = apply(Cli::command()).render_help().to_string();
        let listed = help.lines().skip_while(|line| *line != "In an incident:").skip(1);
        let names = listed.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
        let first: Vec<&str> = names.filter(|name| !name.is_empty()).take(4).collect();
        assert_eq!(first, ["status", "declare-dead", "ban", "view-change"], "{help}");
        assert!(!help.contains("Commands:") && help.contains("--context"), "{help}");
    }
}
