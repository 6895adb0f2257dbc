//! The part of an agent's configuration that the host's owner decides, and no grant.

use std::collections::BTreeMap;
use std::path::Path;

use quorate_attest::key::VerifierKey;
use quorate_attest::redact;
use toml::{Table, Value};

use crate::failure::Failure;
use crate::files;

const MAIN: &str = "agent.toml";
const CONSENT: &str = "consent";
/// The table whose entries may each be in another file.
const ADAPTERS: &str = "adapter";
const CONSENT_COMMENT: &str = "\n# What may run on this host. Only its owner changes this table; \
                               no charter or grant can.\n";

/// The text of each of an agent's files, by its path in the agent's folder.
type Files = BTreeMap<String, String>;

/// Reads the file with an owner's own settings.
pub(super) fn read(path: &Path) -> Result<Table, Failure> {
    files::read_edited(path)?.parse().map_err(|error| {
        let message = format!("{}: {}", path.display(), redact::parser_message(&error));
        Failure::config(message)
            .help("write it like an agent's configuration, with only the keys that you change")
    })
}

/// Refuses granted files that say anything about consent.
pub(super) fn check_granted(files: &Files) -> Result<(), Failure> {
    // The agent expands a quoted key such as "consent.default" into a table.
    let is_plain = |key: &String| key.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_');
    let main = parse(files, MAIN)?;
    let Some(key) = main.keys().find(|key| *key == CONSENT || !is_plain(key)) else {
        return Ok(());
    };
    Err(Failure::unverified(format!(
        "the grant's {MAIN} sets {key:?}; only the host's owner may decide what the host allows"
    ))
    .help("ask for the grant as `quorate join grant` writes it"))
}

/// Puts the owner's `own` settings in the place of the granted ones. With `operators`, it also adds
/// the table `[consent]`, in which they speak for this host.
pub(super) fn apply(
    files: &mut Files,
    mut own: Table,
    operators: Option<&[VerifierKey]>,
) -> Result<(), Failure> {
    let mut consent = Table::new();
    if let Some(operators) = operators {
        let keys = Vec::from_iter(operators.iter().map(ToString::to_string));
        consent = single(CONSENT, single("operators", keys));
    }
    if let Some(table) = own.remove(CONSENT) {
        merge(&mut consent, single(CONSENT, table));
    }
    for (key, value) in own {
        if let Some(adapters) = value.as_table().filter(|_| key == ADAPTERS) {
            for (name, table) in adapters {
                replace(files, &[ADAPTERS, name], single(ADAPTERS, single(name, table.clone())))?;
            }
        } else {
            replace(files, &[&key], single(&key, value))?;
        }
    }
    if let Some(main) = files.get_mut(MAIN).filter(|_| !consent.is_empty()) {
        *main = format!("{main}{CONSENT_COMMENT}{consent}");
    }
    Ok(())
}

/// Merges `own` into the file from which the agent reads the table at `path`. A table in the main
/// file would hide the whole included one.
fn replace(files: &mut Files, path: &[&str], own: Table) -> Result<(), Failure> {
    let has_table = |file: &Table| {
        path.iter().try_fold(file, |table, key| table.get(*key)?.as_table()).is_some()
    };
    let (mut name, mut table) = (MAIN.to_owned(), parse(files, MAIN)?);
    if let Some(include) = table.get("include").and_then(Value::as_str).map(str::to_owned)
        && !has_table(&table)
        && let Some(included) = parse(files, &include).ok().filter(has_table)
    {
        (name, table) = (include, included);
    }
    merge(&mut table, own);
    files.insert(name, table.to_string());
    Ok(())
}

/// Merges tables key by key. Any other value, a list included, is replaced whole.
fn merge(into: &mut Table, from: Table) {
    for (key, value) in from {
        match (into.get_mut(&key), value) {
            (Some(Value::Table(old)), Value::Table(new)) => merge(old, new),
            (_, value) => drop(into.insert(key, value)),
        }
    }
}

fn single(key: &str, value: impl Into<Value>) -> Table {
    Table::from_iter([(key.to_owned(), value.into())])
}

fn parse(files: &Files, name: &str) -> Result<Table, Failure> {
    files.get(name).and_then(|text| text.parse().ok()).ok_or_else(|| {
        Failure::unverified(format!("the grant is damaged: its {name} is not TOML"))
            .help("copy it again")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn granted(main: &str) -> Files {
        let included = "[member_process]\ncommand = [\"theirs\"]\npid_file = \"pid\"\n\
                        [adapter.neo]\nprogram = \"neo-go\"\nconfig_file = \"theirs.yml\"\n";
        Files::from([(MAIN.into(), main.into()), ("neo.toml".into(), included.into())])
    }

    #[test]
    fn own_settings_replace_single_keys_in_the_file_that_the_agent_reads_them_from() {
        let mut files = granted("include = \"neo.toml\"\n");
        let own = "automation = \"off\"\nmember_process.command = [\"mine\"]\n\
                   adapter.neo.config_file = \"mine.yml\"\nconsent.kinds.restart = \"refuse\"\n";
        apply(&mut files, own.parse().unwrap(), Some(&[])).unwrap();
        let main = "include = \"neo.toml\"\nautomation = \"off\"\n\
                    consent = { operators = [], kinds.restart = \"refuse\" }";
        let included = "member_process = { command = [\"mine\"], pid_file = \"pid\" }\n\
                        adapter.neo = { program = \"neo-go\", config_file = \"mine.yml\" }";
        assert_eq!(parse(&files, MAIN).unwrap(), main.parse().unwrap());
        assert_eq!(parse(&files, "neo.toml").unwrap(), included.parse().unwrap());
    }

    #[test]
    fn a_grant_cannot_set_consent_in_any_spelling() {
        assert!(check_granted(&granted("data_dir = \"data\"\n[probe]\n")).is_ok());
        for main in [
            "[consent]",
            "consent.default = \"allow\"",
            "\"consent.default\" = \"allow\"",
            "[Consent.kinds]",
            "text = \"\"\"",
        ] {
            assert!(check_granted(&granted(main)).is_err(), "{main}");
        }
    }
}
