//! The flags of `init` that describe the guarded system: one for each such key of the file.

use std::path::Path;

use clap::{Arg, ArgAction, ArgGroup, ArgMatches, Args, Command, FromArgMatches};
use quorate_ops::description::options::{GROUPS, KEYS, Key, Kind, pair};
use quorate_ops::failure::Failure;
use toml::{Table, Value};

const HEADING: &str = "Guarded CometBFT, etcd, InferaDB Ledger, neo-go, PostgreSQL, QFS, relays or --system (paths are on the members' hosts)";

/// The flags that were given, as the keys of a table `[cluster.NAME]`.
#[derive(Debug, Clone, Default)]
pub(super) struct SystemArgs(pub(super) Table);

fn argument(key: &Key) -> Arg {
    // clap keeps a flag's name for as long as the program runs.
    let flag: &'static str = key.name.replace('_', "-").leak();
    let argument = Arg::new(key.name).long(flag).help(key.help).help_heading(HEADING);
    let argument = argument.requires_all(key.needs).conflicts_with_all(key.excludes);
    if key.kind == Kind::Switch {
        return argument.action(ArgAction::SetTrue);
    }
    let argument = argument.value_name(key.value_name);
    match key.kind {
        Kind::List => argument.action(ArgAction::Append).value_delimiter(','),
        Kind::Repeated => argument.action(ArgAction::Append),
        Kind::Pair => argument.value_parser(|text: &str| pair(text).map(|_| text.to_owned())),
        Kind::Text | Kind::Path | Kind::Store | Kind::Switch => argument,
    }
}

impl Args for SystemArgs {
    fn augment_args(command: Command) -> Command {
        let groups = GROUPS.map(|(name, keys)| ArgGroup::new(name).multiple(true).args(keys));
        command.args(KEYS.iter().map(argument)).groups(groups)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for SystemArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let given = |key: &Key| {
            let value: Value = match key.kind {
                Kind::Switch => matches.get_flag(key.name).then_some(true)?.into(),
                Kind::List | Kind::Repeated => {
                    Vec::from_iter(matches.get_many::<String>(key.name)?.cloned()).into()
                }
                Kind::Text | Kind::Path | Kind::Store | Kind::Pair => {
                    matches.get_one::<String>(key.name)?.as_str().into()
                }
            };
            Some((key.name.to_owned(), value))
        };
        Ok(Self(KEYS.iter().filter_map(given).collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|new| *self = new)
    }
}

impl SystemArgs {
    /// Returns the keys with absolute paths, which mean the same in another working directory.
    pub(super) fn anchored(&self) -> Result<Table, Failure> {
        let mut table = self.0.clone();
        for key in KEYS {
            if let Some(Value::String(path)) = table.get_mut(key.name)
                && key.is_path(path)
            {
                let absolute = std::path::absolute(&*path);
                let absolute = absolute.map_err(|error| Failure::file(Path::new(&*path), error))?;
                *path = absolute.to_string_lossy().into_owned();
            }
        }
        Ok(table)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_flag_that_a_profile_lists_exists() {
        let known =
            Vec::from_iter(KEYS.iter().map(|key| format!("--{}", key.name.replace('_', "-"))));
        for flag in quorate_systems::profiles().flat_map(|it| it.flags.iter()) {
            assert!(known.iter().any(|it| it == flag), "{flag} is not in {known:?}");
        }
    }
}
