//! The options that mean the same in every command, which only the top-level help explains.
//!
//! A command still declares each option that it honours, and the root accepts none of them, so clap
//! refuses an option that would be ignored. An option counts as common if it has the name and the
//! help text of one in [`options`]. A command that words it differently keeps it on its own page.

use std::ffi::OsString;

use clap::{Arg, Args, Command};

use crate::args::{Confirmation, Expect, Mutation, Wait};

const COMMON: &str = "Common options";
const SCRIPTS: &str = "For scripts";

/// Returns the common options under their headings.
pub(super) fn options() -> Command {
    let valued = |name: &'static str, value: &'static str, help: &'static str| {
        Arg::new(name).long(name).value_name(value).help(help)
    };
    let options = Command::new("quorate").args([
        valued("cluster", "NAME", "The guarded cluster; optional if there is only one"),
        valued("key", "FILE", "The key to sign with [default: key.pem of the identity]"),
    ]);
    let options = Wait::augment_args(Confirmation::augment_args(options));
    Expect::augment_args(Mutation::augment_args(options)).mut_args(|option| {
        let name = option.get_id().as_str();
        let is_for_scripts = name == "request_id" || name.starts_with("expect_");
        option.help_heading(if is_for_scripts { SCRIPTS } else { COMMON })
    })
}

/// Renders the sections of the top-level help. They include the global options that `root` keeps off
/// the commands' pages.
pub(super) fn sections(root: &Command) -> String {
    let rare = root.get_arguments().filter(|option| option.is_hide_set());
    let rare = rare.map(|option| option.clone().hide(false).help_heading("Watched clusters"));
    let mut page = options().args(rare).disable_help_flag(true).help_template("{all-args}");
    page.render_help().ansi().to_string().trim_end().to_owned()
}

/// Replaces the common options on each command's page by a list of their names.
pub(super) fn fold(root: Command) -> Command {
    fold_into(root, &options())
}

fn fold_into(command: Command, common: &Command) -> Command {
    if command.has_subcommands() {
        return command.mut_subcommands(|verb| fold_into(verb, common));
    }
    let is_same = |own: &Arg, option: &Arg| {
        own.get_long() == option.get_long()
            && own.get_help() == option.get_help()
            && !own.is_required_set()
    };
    let mut lists = String::new();
    for heading in [COMMON, SCRIPTS] {
        let names: Vec<&str> = common
            .get_arguments()
            .filter(|option| option.get_help_heading() == Some(heading))
            .filter(|option| command.get_arguments().any(|own| is_same(own, option)))
            .filter_map(Arg::get_long)
            .collect();
        if !names.is_empty() {
            lists += &format!("{heading}: --{}\n", names.join(", --"));
        }
    }
    if lists.is_empty() {
        return command;
    }
    let examples = command.get_after_help().map(ToString::to_string).unwrap_or_default();
    command.after_help(format!("{lists}`quorate help` explains these.\n\n{examples}")).mut_args(
        |own| {
            let is_common = common.get_arguments().any(|option| is_same(&own, option));
            if is_common { own.hide(true) } else { own }
        },
    )
}

/// Moves the common options that stand before the command's name behind it, where clap expects them.
pub(super) fn move_behind_command(root: &Command, words: Vec<OsString>) -> Vec<OsString> {
    let common = options();
    let mut words = words.into_iter();
    let (mut before, mut moved) = (Vec::from_iter(words.next()), Vec::new());
    let mut command = root;
    while command.has_subcommands()
        && let Some(word) = words.next()
    {
        command = command.find_subcommand(&word).unwrap_or(command);
        let text = word.to_string_lossy().into_owned();
        let (list, option) = match named(&common, &text) {
            Some(option) => (&mut moved, Some(option)),
            None => (&mut before, named(root, &text)),
        };
        list.push(word);
        let takes_next = |it: &Arg| it.get_action().takes_values() && !it.is_require_equals_set();
        if option.is_some_and(takes_next) && !text.contains('=') {
            list.extend(words.next());
        }
    }
    before.into_iter().chain(moved).chain(words).collect()
}

/// Returns the option of `command` that `word` names.
fn named<'a>(command: &'a Command, word: &str) -> Option<&'a Arg> {
    let name = word.split_once('=').map_or(word, |(name, _)| name);
    command.get_arguments().find(|option| {
        option.get_long().is_some_and(|long| name.strip_prefix("--") == Some(long))
            || option.get_short().is_some_and(|short| name == format!("-{short}"))
    })
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;
    use clap::error::ErrorKind;

    use super::*;
    use crate::command::Cli;

    fn parse(line: &str) -> Result<clap::ArgMatches, ErrorKind> {
        let root = fold(Cli::command());
        let words = move_behind_command(&root, line.split(' ').map(OsString::from).collect());
        root.try_get_matches_from(words).map_err(|error| error.kind())
    }

    #[test]
    fn a_common_option_may_stand_anywhere() {
        let last = parse("quorate vote approve 9f3c41 --expect-epoch 7 --confirm -o json");
        let cast = |matches: clap::ArgMatches| {
            let cast = matches.subcommand_matches("vote")?.subcommand_matches("approve")?;
            let id = cast.get_one::<String>("id")?.clone();
            Some((id, *cast.get_one::<u64>("expect_epoch")?, cast.contains_id("confirm")))
        };
        assert_eq!(last.map(cast), Ok(Some(("9f3c41".to_owned(), 7, true))));
        for line in [
            "quorate --expect-epoch 7 --confirm vote approve 9f3c41",
            "quorate -o json --confirm vote --expect-epoch=7 approve 9f3c41",
            "quorate --context vote --expect-epoch 7 vote --confirm=shop approve 9f3c41",
        ] {
            assert_eq!(parse(line).map(cast), Ok(Some(("9f3c41".to_owned(), 7, true))), "{line}");
        }
    }

    #[test]
    fn a_command_refuses_a_common_option_that_it_would_ignore() {
        for line in [
            "quorate status --expect-epoch 7",
            "quorate --expect-epoch 7 status",
            "quorate --dry-run draft dismiss 5c1e07",
            "quorate draft --dry-run dismiss 5c1e07",
            "quorate --expect-leader 1 ban n4",
        ] {
            assert_eq!(parse(line).err(), Some(ErrorKind::UnknownArgument), "{line}");
        }
        let unchecked = parse("quorate --expect-answering 3 ban n4 --evidence commits.txt");
        assert_eq!(unchecked.err(), Some(ErrorKind::ArgumentConflict));
    }

    #[test]
    fn a_page_names_its_common_options_and_explains_its_own() {
        let mut root = fold(Cli::command());
        let mut page =
            |name: &str| root.find_subcommand_mut(name).unwrap().render_help().to_string();
        let (ban, status) = (page("ban"), page("status"));
        assert!(ban.contains("Common options: --cluster, --key, --confirm, --dry-run\n"), "{ban}");
        assert!(ban.contains("For scripts: --expect-answering\n"), "{ban}");
        assert!(status.contains("Only this cluster") && !status.contains("Common options"));
    }
}
