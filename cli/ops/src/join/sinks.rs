//! Gives a new coordinator the sinks and secrets of a running one, over mutual TLS.

use std::path::Path;

use quorate_coordinator::notify::{Settings, SinksCopy};
use quorate_platform::file::{self, Replace};
use quorate_platform::tls::TlsMaterial;
use quorate_proto::client::{Endpoint, Transport};
use serde_json::Value;

use super::fetch::client;
use crate::failure::{Failure, chain};
use crate::{files, tls};

/// Returns whether the configuration has a table `[notify]`, from an earlier run or from its owner.
pub(crate) fn are_set(config: &Path) -> Result<bool, Failure> {
    Ok(files::read_edited(config)?.parse::<toml::Table>().is_ok_and(|it| it.contains_key("notify")))
}

/// Asks each of `endpoints`, as the coordinator of `config`, until one sends its settings.
pub(crate) async fn fetch(
    config: &Path,
    endpoints: &[Endpoint],
    ticket: &[u8],
) -> Result<SinksCopy, Failure> {
    let [certificate, key, authorities] =
        [tls::CERTIFICATE, tls::KEY, tls::AUTHORITIES].map(|name| config.with_file_name(name));
    let transport =
        TlsMaterial::load(&certificate, &key, &authorities).and_then(|it| Transport::tls(&it));
    let client =
        client(endpoints, &transport.map_err(|why| Failure::file(&certificate, chain(&why)))?)?;
    let mut causes = Vec::new();
    for Endpoint { id, .. } in endpoints {
        let answer = client.copy_sinks(*id, ticket.to_vec()).await;
        match answer.map_err(|error| error.to_string()).and_then(|bytes| parse(&bytes)) {
            Ok(copy) => return Ok(copy),
            Err(why) => causes.push(format!("coordinator {id}: {why}")),
        }
    }
    Err(Failure::file(config, format!("cannot copy the sinks: {}", causes.join("; "))).help(
        "repeat this command; to go on without a copy, first add a table [notify] to that file",
    ))
}

pub(crate) fn parse(bytes: &[u8]) -> Result<SinksCopy, String> {
    let is_valid = |copy: &SinksCopy| {
        copy.format == SinksCopy::FORMAT
            && copy
                .tables
                .iter()
                .all(|(name, it)| SinksCopy::TABLES.contains(&name.as_str()) && it.is_object())
            && copy.files.keys().all(|name| SinksCopy::may_hold(name))
    };
    serde_json::from_slice(bytes)
        .ok()
        .filter(is_valid)
        .ok_or_else(|| format!("its answer is no {}", SinksCopy::FORMAT))
}

/// Returns the command of each sink that runs a program.
pub(crate) fn commands(copy: &SinksCopy) -> Vec<String> {
    let sinks = copy.tables.get("notify").and_then(|notify| notify["sinks"].as_object());
    let commands = sinks.into_iter().flatten().filter_map(|(_, sink)| sink.get("command"));
    let mut commands = Vec::from_iter(commands.map(Value::to_string));
    commands.sort();
    commands
}

/// Writes the secrets, and then appends the tables to `config`.
pub(crate) fn write(config: &Path, copy: &SinksCopy) -> Result<(), Failure> {
    for (name, text) in &copy.files {
        let path = config.with_file_name(name);
        file::replace(&path, text.as_bytes(), Replace::PRIVATE)
            .map_err(|why| Failure::file(&path, why))?;
    }
    let mut tables = copy.tables.clone();
    tables.entry("notify").or_insert_with(|| serde_json::json!({}));
    let tables = toml::to_string(&tables).map_err(|why| Failure::file(config, why))?;
    let text = format!("{}\n{tables}", files::read_edited(config)?);
    file::replace(config, text.as_bytes(), Replace::PRIVATE)
        .map_err(|why| Failure::file(config, why))
}

/// Fails if a sink would keep the coordinator from starting.
pub(crate) fn check(config: &Path) -> Result<(), Failure> {
    Settings::load(config).map(drop).map_err(|why| {
        Failure::file(config, chain(&why)).help(
            "install what is missing, or remove that sink from the file; then repeat this command",
        )
    })
}
