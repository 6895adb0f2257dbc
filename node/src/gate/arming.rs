//! The questions that `quorate system arm` puts to the running agent, and the agent's answers.
//!
//! The agent itself reads the disk, because only it has the rights and limits of a real recovery.

use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use quorate_attest::id::MemberId;
use quorate_attest::reading::health::MemberCondition;
use quorate_proto::pb::v1::HostCheckResult;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::UnixStream;
use tokio::time::timeout;

use super::ask::AskFailed;
use super::disk::READ_STOPPED_MAX;
use super::wire::{ANSWER_BYTES_MAX, Answer, CONVERSATION, Question, short_path};
use crate::adapters::Adapters;

/// Asks the agent of `data_dir` whether its member participates.
pub async fn ask_participation(data_dir: &Path) -> Result<(), AskFailed> {
    ask(data_dir, Question::Participates, CONVERSATION).await
}

/// Has that agent read the stopped member's disk, and check it against what the member has held.
pub async fn ask_to_read_stopped(data_dir: &Path) -> Result<(), AskFailed> {
    ask(data_dir, Question::ReadStopped, READ_STOPPED_MAX + CONVERSATION).await
}

/// Has that agent check the limits for which `doctor` fails.
pub async fn ask_limits(data_dir: &Path) -> Result<(), AskFailed> {
    ask(data_dir, Question::Limits, READ_STOPPED_MAX).await
}

async fn ask(data_dir: &Path, question: Question, limit: Duration) -> Result<(), AskFailed> {
    let exchange = async {
        let directory = fs::File::open(data_dir)?;
        let mut stream = UnixStream::connect(short_path(&directory)).await?;
        stream.write_all((serde_json::to_string(&question)? + "\n").as_bytes()).await?;
        let mut line = Vec::new();
        BufReader::new(stream.take(ANSWER_BYTES_MAX)).read_until(b'\n', &mut line).await?;
        io::Result::Ok(serde_json::from_slice::<Answer>(&line)?)
    };
    let answer = timeout(limit, exchange).await.map_err(io::Error::from)??;
    if let Answer::Failed { why } = answer { Err(AskFailed::Refused { why }) } else { Ok(()) }
}

pub(super) async fn check_limits(adapters: &Adapters) -> Result<(), String> {
    let Some(reader) = adapters.reader() else { return Ok(()) };
    let checks = reader.limits(CONVERSATION).await;
    let failed = checks.iter().find(|it| it.result() == HostCheckResult::Failed);
    failed.map_or(Ok(()), |it| Err(format!("{}; {}", it.fact, it.fix)))
}

pub(super) fn participation(adapters: &Adapters, member: &MemberId) -> Answer {
    let agent = adapters.agent();
    let why = match agent.own_health().condition() {
        Some(MemberCondition::Participating) if !agent.is_member_down() => return Answer::Ordinary,
        Some(MemberCondition::Participating) | None => format!("{member} has not answered yet"),
        Some(condition) => format!("{member} does not participate ({})", condition.as_str()),
    };
    Answer::Failed { why }
}
