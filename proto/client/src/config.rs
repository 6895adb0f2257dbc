//! The client's configuration file, which the command line reads too.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use quorate_attest::id::{ClusterId, IdError};
use quorate_attest::redact;
use quorate_proto::client::{ClientOptions, Endpoint};
use serde::Deserialize;

/// The longest single attempt of a call.
const ATTEMPT_MAX: Duration = Duration::from_secs(5);
/// The least time for a connection, however short the deadline and however many the coordinators.
const CONNECT_MIN: Duration = Duration::from_secs(1);

/// The whole file.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClientFile {
    /// The context used unless the caller names another.
    pub default: Option<String>,
    /// The contexts by name.
    #[serde(default)]
    pub context: BTreeMap<String, ContextEntry>,
}

/// One context. Its paths are relative to the file's folder.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ContextEntry {
    /// The coordinators, each as `ID=HOST:PORT`.
    pub endpoints: Vec<String>,
    /// The folder with the keys and certificates.
    pub identity: Option<PathBuf>,
    /// The pinned charter.
    pub charter: Option<PathBuf>,
    /// The command line's default cluster.
    pub cluster: Option<ClusterName>,
}

/// A cluster name in the configuration file.
#[derive(Debug, Clone, Deserialize)]
#[serde(try_from = "String")]
pub struct ClusterName(pub ClusterId);

impl TryFrom<String> for ClusterName {
    type Error = IdError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        ClusterId::new(text).map(Self)
    }
}

impl ClientFile {
    /// Parses the file. The error quotes none of its values, which might be secrets.
    pub fn parse(text: &str) -> Result<Self, String> {
        toml::from_str(text).map_err(|error| redact::parser_message(&error))
    }

    /// Returns the context `name`. The error lists those that exist.
    pub fn entry(&self, name: &str) -> Result<&ContextEntry, String> {
        self.context.get(name).ok_or_else(|| {
            let known: Vec<&str> = self.context.keys().map(String::as_str).collect();
            let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
            format!("no context {name:?}; the contexts are {known}")
        })
    }
}

/// Parses each `ID=HOST:PORT`. An endpoint without an id gets the id 0.
pub fn endpoints(words: &[String]) -> Result<Vec<Endpoint>, String> {
    let endpoint = |word: &String| {
        let (id, address) = word.split_once('=').unwrap_or(("0", word.as_str()));
        let id = id.parse().map_err(|_| format!("endpoint {word:?}: write it as ID=HOST:PORT"))?;
        Ok(Endpoint { id, address: address.to_owned() })
    };
    words.iter().map(endpoint).collect()
}

/// Divides the `deadline` of one call among the coordinators.
pub fn timeouts(deadline: Duration, coordinators: usize) -> ClientOptions {
    // One silent coordinator must leave time for the others, or it would pass for a lost quorum.
    let attempt = if coordinators > 1 { deadline / 2 } else { deadline };
    let mut timeouts = ClientOptions {
        deadline,
        attempt_timeout: attempt.clamp(CONNECT_MIN, ATTEMPT_MAX),
        ..ClientOptions::default()
    };
    // Hosts that are off must not use up the deadline before the last coordinator is asked.
    let share = deadline / u32::try_from(coordinators.max(1)).unwrap_or(u32::MAX);
    let connect = &mut timeouts.channel.connect_timeout;
    *connect = share.max(CONNECT_MIN).min(*connect);
    timeouts
}

#[cfg(test)]
mod tests {
    use super::*;

    fn connect_timeout(seconds: u64, coordinators: usize) -> Duration {
        timeouts(Duration::from_secs(seconds), coordinators).channel.connect_timeout
    }

    #[test]
    fn hosts_that_are_off_leave_time_for_the_last_coordinator() {
        for (seconds, coordinators) in [(3, 3), (5, 3), (10, 3), (10, 5), (10, 7)] {
            let off = u32::try_from(coordinators - 1).unwrap();
            let spent = connect_timeout(seconds, coordinators) * off;
            assert!(
                spent + CONNECT_MIN <= Duration::from_secs(seconds),
                "{coordinators} in {seconds}s"
            );
        }
    }

    #[test]
    fn the_time_for_a_connection_stays_between_the_minimum_and_the_default() {
        assert_eq!(connect_timeout(1, 7), CONNECT_MIN);
        assert_eq!(connect_timeout(600, 3), ClientOptions::default().channel.connect_timeout);
    }
}
