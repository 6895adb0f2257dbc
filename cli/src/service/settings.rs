//! A daemon's settings as they are written, and their reload on SIGHUP.

use std::collections::BTreeSet;
use std::path::Path;

use quorate_ops::failure::Failure;
use serde_json::Value;
use tracing_subscriber::EnvFilter;

use super::logging::{LEVEL_VARIABLE, Log, parse_level};

/// The keys whose change needs no restart by itself.
const RELOADED: [&str; 6] =
    ["log_level", "playbooks", "include", "tls.certificate", "tls.key", "tls.ca"];

/// A configuration file's document and its log level.
pub(super) struct Settings {
    document: Value,
    level: EnvFilter,
}

impl Settings {
    /// Validates `log_level` in the document that was read from `path`.
    pub(super) fn new(path: &Path, document: Value) -> Result<Self, Failure> {
        let level = document.get("log_level").map_or(Some("info"), Value::as_str);
        let level = parse_level(level.unwrap_or_default())
            .map_err(|why| Failure::config(format!("{}: {why}", path.display())))?;
        Ok(Self { document, level })
    }

    /// Applies the log level, and remembers these settings as the ones in use.
    pub(super) fn start(self, log: Log) -> InUse {
        log.set_level(self.level);
        InUse { document: self.document, log }
    }
}

/// The settings that a daemon started with.
pub(super) struct InUse {
    document: Value,
    log: Log,
}

impl InUse {
    /// Completes a reload and logs its result. Values are never logged: one may be a secret.
    ///
    /// `files` names what the daemon has reloaded. `result` holds the new settings, and whether a
    /// TLS authority was removed.
    pub(super) fn reloaded(&self, files: &str, result: Result<(Settings, bool), Failure>) {
        let (new, authority_removed) = match result {
            Ok(reloaded) => reloaded,
            Err(failure) => {
                let why = &failure.without_keys().message;
                return tracing::error!(%why, "reload failed; the previous settings stay in use");
            }
        };
        let mut changed = BTreeSet::new();
        differences("", &self.document, &new.document, &mut changed);
        let level_changed = changed.contains("log_level");
        changed.retain(|key| !RELOADED.contains(&key.as_str()));
        if self.log.set_level(new.level) {
            tracing::info!(reloaded = %format!("log_level, {files}"), "configuration reloaded");
        } else {
            tracing::info!(reloaded = %files, "configuration reloaded");
            if level_changed {
                tracing::warn!("log_level has changed, but {LEVEL_VARIABLE} overrides it");
            }
        }
        if authority_removed {
            tracing::warn!(
                "an authority was removed from tls.ca; open connections stay open, so restart \
                 this daemon if that authority's key was stolen"
            );
        }
        if !changed.is_empty() {
            let settings = Vec::from_iter(changed).join(", ");
            tracing::warn!(%settings, "these changed settings need a restart");
        }
    }
}

/// Collects the dotted keys below `prefix` whose values differ.
fn differences(prefix: &str, old: &Value, new: &Value, keys: &mut BTreeSet<String>) {
    if let (Some(old_table), Some(new_table)) = (old.as_object(), new.as_object()) {
        for key in old_table.keys().chain(new_table.keys()).collect::<BTreeSet<_>>() {
            let path = if prefix.is_empty() { key.clone() } else { format!("{prefix}.{key}") };
            differences(&path, &old[key], &new[key], keys);
        }
    } else if old != new {
        keys.insert(prefix.to_owned());
    }
}
