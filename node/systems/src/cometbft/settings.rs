//! The node's `config/config.toml`. A setting that it omits has CometBFT's default.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_attest::redact;
use quorate_platform::file;
use toml::{Table, Value};

/// The longest timeout that is believed.
const TIMEOUT_MAX: Duration = Duration::from_hours(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Timeouts {
    /// The pause after a block.
    pub(super) commit: Duration,
    /// The three timeouts of round 0 together.
    first_round: Duration,
    /// The increase of those timeouts with each further round.
    growth: Duration,
}

impl Default for Timeouts {
    fn default() -> Self {
        let [commit, first_round, growth] = [1_000, 5_000, 1_500].map(Duration::from_millis);
        Self { commit, first_round, growth }
    }
}

impl Timeouts {
    /// Returns the time of the first `count` rounds, if each uses up all its timeouts.
    pub(super) fn rounds(&self, count: u32) -> Duration {
        (0..count).map(|round| self.first_round + self.growth * round).sum()
    }
}

#[derive(Debug, Default)]
pub(super) struct Settings {
    pub(super) timeouts: Timeouts,
    table: Table,
}

impl Settings {
    pub(super) fn path(home: &Path) -> PathBuf {
        home.join("config/config.toml")
    }

    pub(super) fn key_file(&self, home: &Path) -> PathBuf {
        home.join(self.text("priv_validator_key_file").unwrap_or("config/priv_validator_key.json"))
    }

    /// Returns `None` if there is no such file. This call blocks.
    pub(super) fn read(home: &Path) -> Result<Option<Self>, String> {
        let path = Self::path(home);
        let parsed = match file::read_edited(&path, file::TEXT_BYTES_MAX) {
            Ok(text) => Self::parse(&text),
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => Err(error.to_string()),
        };
        parsed.map(Some).map_err(|why| format!("{}: {why}", path.display()))
    }

    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let table = text.parse::<Table>().map_err(|error| redact::parser_message(&error))?;
        let settings = Self { table, ..Self::default() };
        let timeout = |key: &str, default_ms: u64| {
            let Some(value) = settings.get(&format!("consensus.timeout_{key}")) else {
                return Ok(Duration::from_millis(default_ms));
            };
            let time = value.as_str().and_then(parse_duration).filter(|it| *it <= TIMEOUT_MAX);
            time.ok_or_else(|| format!("timeout_{key} is no time of at most 1h, such as \"1.5s\""))
        };
        let timeouts = Timeouts {
            commit: timeout("commit", 1_000)?,
            first_round: timeout("propose", 3_000)?
                + timeout("prevote", 1_000)?
                + timeout("precommit", 1_000)?,
            growth: timeout("propose_delta", 500)?
                + timeout("prevote_delta", 500)?
                + timeout("precommit_delta", 500)?,
        };
        Ok(Self { timeouts, ..settings })
    }

    /// Returns whether no block is made until a transaction arrives.
    pub(super) fn waits_for_transactions(&self) -> bool {
        let interval = self.text("consensus.create_empty_blocks_interval").and_then(parse_duration);
        self.get("consensus.create_empty_blocks").and_then(Value::as_bool) == Some(false)
            && interval.is_none_or(|interval| interval.is_zero())
    }

    /// Returns the value of `key` or `table.key`.
    pub(super) fn get(&self, name: &str) -> Option<&Value> {
        match name.split_once('.') {
            Some((table, key)) => self.table.get(table)?.get(key),
            None => self.table.get(name),
        }
    }

    /// Returns a text that is set and not empty.
    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.get(name)?.as_str().filter(|text| !text.is_empty())
    }
}

fn parse_duration(text: &str) -> Option<Duration> {
    // Go needs no unit for zero.
    if text == "0" { Some(Duration::ZERO) } else { humantime::parse_duration(text).ok() }
}
