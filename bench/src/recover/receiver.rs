//! The receiver of a site's notifications: an `exec` sink that appends each event to a file.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde::Deserialize;
use serde_json::json;
use tokio::time::{Instant, sleep};

/// The type of the event that pages.
pub(super) const PAGE: &str = "quorate.outage.opened";
/// The type of the event that resolves the page.
pub(super) const RESOLVED: &str = "quorate.recovery.closed";
/// The resolution of the time to the page.
const POLL: Duration = Duration::from_millis(100);
/// Long enough for a saturated host, where a late page is a result and not a failure.
const EVENT_TIMEOUT: Duration = Duration::from_secs(300);

/// The part of a notification that the benchmark reads.
#[derive(Debug, Deserialize)]
struct Event {
    id: String,
    #[serde(rename = "type")]
    kind: String,
    data: Data,
}

/// An event's text for a person.
#[derive(Debug, Deserialize)]
pub(super) struct Data {
    pub(super) summary: String,
    pub(super) command: String,
    #[serde(default)]
    severity: String,
    pub(super) details: BTreeMap<String, String>,
}

/// The file that all coordinators of a site deliver to.
pub(super) struct Receiver {
    file: PathBuf,
}

impl Receiver {
    /// Creates the empty file `events.jsonl` in `directory`, which must be absolute.
    pub(super) fn create(directory: &Path) -> Result<Self> {
        let file = directory.join("events.jsonl");
        File::create(&file).with_context(|| file.display().to_string())?;
        Ok(Self { file })
    }

    /// Appends the sink to `config` below `table`: `notify.sinks` for a coordinator, and `sink` for `quorate.toml`.
    pub(super) fn subscribe(&self, config: &Path, table: &str) -> Result<()> {
        // A JSON array of strings is also a TOML array.
        let command = json!(["/bin/sh", "-c", r#"cat >> "$0""#, self.file.to_string_lossy()]);
        let file = File::options().append(true).open(config);
        let mut file = file.with_context(|| config.display().to_string())?;
        Ok(writeln!(file, "\n[{table}.script]\ntype = \"exec\"\ncommand = {command}")?)
    }

    /// Returns the events so far. Delivery is at least once, so repeated ids are left out.
    fn events(&self) -> Result<Vec<Event>> {
        let (bytes, mut ids, mut events) = (fs::read(&self.file)?, BTreeSet::new(), Vec::new());
        let lines = bytes.split_inclusive(|byte| *byte == b'\n');
        // A line without its end is still being written.
        for line in lines.filter(|line| line.ends_with(b"\n")) {
            let event: Event = serde_json::from_slice(line)
                .with_context(|| format!("not an event: {}", String::from_utf8_lossy(line)))?;
            if ids.insert(event.id.clone()) {
                events.push(event);
            }
        }
        Ok(events)
    }

    /// Returns the first event of type `kind`, if one has arrived.
    pub(super) fn first(&self, kind: &str) -> Result<Option<Data>> {
        Ok(self.events()?.into_iter().find(|it| it.kind == kind).map(|it| it.data))
    }

    /// Waits for an event of type `kind`; returns when it was seen, and its text.
    pub(super) async fn wait_for(&self, kind: &str) -> Result<(Instant, Data)> {
        let end = Instant::now() + EVENT_TIMEOUT;
        loop {
            if let Some(data) = self.first(kind)? {
                return Ok((Instant::now(), data));
            }
            ensure!(Instant::now() < end, "no {kind} has arrived in {EVENT_TIMEOUT:?}");
            sleep(POLL).await;
        }
    }

    /// Lists the types of the events of the severities `p1` and `p2` that have asked for a person.
    pub(super) fn urgent(&self) -> Result<Vec<String>> {
        let is_urgent = |Event { data, .. }: &Event| {
            ["p1", "p2"].contains(&data.severity.as_str())
                && data.details.get("asks-person").is_some_and(|asks| asks == "true")
        };
        Ok(self.events()?.into_iter().filter(is_urgent).map(|event| event.kind).collect())
    }

    /// Lists the types of the events that have asked for a person, in the order of their arrival.
    pub(super) fn asking(&self) -> Result<Vec<String>> {
        let mut kinds = Vec::new();
        for Event { kind, data, .. } in self.events()? {
            let asks = data.details.get("asks-person");
            if asks.with_context(|| format!("{kind} lacks the detail asks-person"))? == "true" {
                kinds.push(kind);
            }
        }
        Ok(kinds)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_or_unfinished_delivery_is_not_counted() {
        let directory = tempfile::tempdir().unwrap();
        let receiver = Receiver::create(directory.path()).unwrap();
        assert!(receiver.first(PAGE).unwrap().is_none());
        let line = |id: &str, kind: &str, asks: &str| {
            let data = json!({"summary": "", "command": id, "details": {"asks-person": asks}});
            format!("{}\n", json!({"id": id, "type": kind, "data": data}))
        };
        let lines = [
            line("a", PAGE, "true"),
            line("b", "quorate.vote.needed", "true"),
            line("a", PAGE, "true"),
            line("c", RESOLVED, "false"),
            line("d", PAGE, "true")[..20].to_owned(),
        ];
        fs::write(&receiver.file, lines.concat()).unwrap();
        assert_eq!(receiver.asking().unwrap(), [PAGE, "quorate.vote.needed"]);
        assert_eq!(receiver.first(PAGE).unwrap().unwrap().command, "a");
    }
}
