//! The calls `read` and `read_disk`, by which a program gives its member's readings.

use std::time::Duration;

use quorate_attest::id::Word;
use quorate_attest::reading::{FORKS_MAX, Fork, Reading};
use quorate_attest::remediation::Kind;
use quorate_member::primitive::{DiskError, DiskRead, MemberReader};
use serde::Deserialize;
use serde_json::Value;

use super::ExecAdapter;
use super::document::untargeted;

/// The time in which a running member's program answers `read`.
const READ: Duration = Duration::from_secs(5);

/// A reading. A misspelt field is an error, because it would otherwise count as unknown.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ReadingJson {
    participating: Option<bool>,
    serving: Option<bool>,
    role: Option<String>,
    history: Option<String>,
    forks: Option<Vec<ForkJson>>,
    position: Option<u64>,
    copies: Option<u32>,
    problem: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ForkJson {
    history: String,
    position: u64,
}

/// Parses a program's reading.
pub(super) fn parse(json: Value) -> Result<Reading, String> {
    checked(json).map_err(|why| format!("the program's reading is not valid: {why}"))
}

fn checked(json: Value) -> Result<Reading, String> {
    let json: ReadingJson = serde_json::from_value(json).map_err(|why| why.to_string())?;
    let word = |text: String| -> Result<Word, String> {
        text.parse()
            .map_err(|_| "give a history as 1 to 200 ASCII characters without spaces".into())
    };
    let role = json.role.map(|role| role.parse()).transpose();
    let forks = json.forks.unwrap_or_default();
    if forks.len() > FORKS_MAX {
        return Err(format!("list at most the newest {FORKS_MAX} forks"));
    }
    if json.copies == Some(0) {
        return Err("copies includes the writer, so give at least 1".to_owned());
    }
    let fork = |it: ForkJson| word(it.history).map(|history| Fork::new(history, it.position));
    let mut reading = Reading::at(json.position);
    (reading.participating, reading.serving) = (json.participating, json.serving);
    reading.role = role.map_err(|_| "give the role as writer, follower or none")?;
    reading.history = json.history.map(word).transpose()?;
    reading.forks = forks.into_iter().map(fork).collect::<Result<_, _>>()?;
    (reading.copies, reading.problem) = (json.copies, json.problem.filter(|it| !it.is_empty()));
    Ok(reading)
}

impl ExecAdapter {
    async fn read(&self, call: &'static str, deadline: Duration) -> Result<Reading, String> {
        let answer = self.ask(&untargeted(call, Kind::DeclareDead), deadline).await;
        parse(answer.map_err(|why| format!("the call `{call}` failed: {why}"))?)
    }
}

#[quorate_macros::async_impl]
impl MemberReader for ExecAdapter {
    async fn read_running(&self, deadline: Duration) -> Result<Reading, String> {
        self.read("read", deadline).await
    }

    async fn read_disk(&self, of: DiskRead<'_>, deadline: Duration) -> Result<Reading, DiskError> {
        if !of.is_own() {
            return Err(DiskError::Unsupported(None));
        }
        // `doctor` asks beside a running member, whose files a program may not be able to share.
        if self
            .ask::<Value>(&untargeted("read", Kind::DeclareDead), READ.min(deadline))
            .await
            .is_ok()
        {
            return Err(DiskError::InUse(None));
        }
        let reading = self.read("read_disk", deadline).await?;
        if reading == Reading::default() { Err(DiskError::Unsupported(None)) } else { Ok(reading) }
    }
}
