//! The gate's client for the agent's socket. It runs on its own thread, so a hung agent delays a
//! decision by at most five seconds.

use std::fs;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::mpsc;
use std::time::Duration;

use quorate_attest::number::FencingToken;
use quorate_attest::remediation::Touch;
use quorate_member::host::simulated::{self, Line};
use quorate_proto::pb::v1::HostReport;
use thiserror::Error;

use super::disk::{DiskReport, READ_STOPPED_MAX};
use super::hold_requests::Progress;
use super::judge::Who;
use super::loss::HeldBack;
use super::wire::{ANSWER_BYTES_MAX, Answer, CONVERSATION, Question, short_path};
use crate::state::hold::Hold;

/// A conversation with the agent.
pub(super) struct Agent {
    stream: BufReader<Box<dyn Line>>,
}

impl Agent {
    /// Asks how the member may start. The agent may be down, stopped, or talk nonsense.
    pub(super) fn ask(data_dir: &Path, who: &Who) -> io::Result<(Self, Answer)> {
        let question =
            Question::Start { cluster: who.cluster.to_string(), member: who.member.to_string() };
        Self::begin(data_dir, question)
    }

    fn begin(data_dir: &Path, question: Question) -> io::Result<(Self, Answer)> {
        let data_dir = data_dir.to_owned();
        within_time(move || {
            let mut agent = Self::connect(&data_dir, CONVERSATION)?;
            let answer = agent.say(&question)?;
            Ok((agent, answer))
        })
    }

    fn connect(data_dir: &Path, limit: Duration) -> io::Result<Self> {
        let line = match simulated::machine() {
            Some(machine) => machine.connect(data_dir)?,
            None => Box::new(socket(data_dir, limit)?),
        };
        Ok(Self { stream: BufReader::new(line) })
    }

    /// Takes the permission: durable in the agent's journal when it says so.
    pub(super) fn take(mut self, token: FencingToken) -> io::Result<Answer> {
        let question = Question::Take { token: token.to_string() };
        within_time(move || self.say(&question))
    }

    fn say(&mut self, question: &Question) -> io::Result<Answer> {
        let mut line = serde_json::to_vec(question)?;
        line.push(b'\n');
        self.stream.get_mut().write_all(&line)?;
        let mut answer = Vec::new();
        (&mut self.stream).take(ANSWER_BYTES_MAX).read_until(b'\n', &mut answer)?;
        if answer.last() != Some(&b'\n') {
            return Err(io::Error::new(
                io::ErrorKind::UnexpectedEof,
                "the agent closed the connection during its answer",
            ));
        }
        Ok(serde_json::from_slice(&answer)?)
    }
}

/// Connects to the agent's socket. Each read or write may take `limit`.
fn socket(data_dir: &Path, limit: Duration) -> io::Result<UnixStream> {
    let stream = UnixStream::connect(short_path(&fs::File::open(data_dir)?))?;
    stream.set_read_timeout(Some(limit))?;
    stream.set_write_timeout(Some(limit))?;
    Ok(stream)
}

/// Asks the agent to read the disk, also with the reader that may write if it `opens`. This call blocks
/// for as long as the reading takes. An earlier release's report is an error, like no answer.
pub(super) fn ask_disk(data_dir: &Path, opens: bool) -> io::Result<DiskReport> {
    let question = if opens { Question::OpenDisk } else { Question::Disk };
    let answer = Agent::connect(data_dir, READ_STOPPED_MAX * 2)?.say(&question)?;
    let Answer::Disk { report } = answer else { return Err(io::ErrorKind::InvalidData.into()) };
    Ok(report)
}

/// Asks the agent whether `touch` must be held back.
pub(super) fn ask_loss(data_dir: &Path, touch: Touch) -> Result<Option<HeldBack>, AskFailed> {
    let answer = accepted(data_dir, Question::Loss { touch: touch.to_string() })?;
    let Answer::Loss { refusal } = answer else { return Err(unasked()) };
    Ok(refusal.map(|it| *it))
}

/// Returns the process id of the running agent of `data_dir`.
pub fn agent_process(data_dir: &Path) -> io::Result<i32> {
    // An agent that hangs still accepts connections.
    Agent::begin(data_dir, Question::Standing)?;
    let peer = rustix::net::sockopt::socket_peercred(socket(data_dir, CONVERSATION)?)?;
    Ok(peer.pid.as_raw_nonzero().get())
}

/// An agent's answer about a hold.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answered {
    /// The hold's progress.
    pub progress: Progress,
    /// The hold, if there is one.
    pub hold: Option<Hold>,
}

/// A failed request to the agent.
#[derive(Debug, Error)]
#[allow(missing_docs, reason = "the names describe the variants and fields")]
pub enum AskFailed {
    #[error("no agent answers at its socket: {0}")]
    Silent(#[from] io::Error),
    #[error("the agent refuses: {why}")]
    Refused { why: String },
}

/// Asks the running agent of `data_dir` to keep its member stopped. `reason` is in its signed form.
pub fn ask_hold(data_dir: &Path, reason: &str) -> Result<Answered, AskFailed> {
    about_hold(data_dir, Question::Hold { reason: reason.to_owned() })
}

/// Asks it to end the hold.
pub fn ask_release(data_dir: &Path) -> Result<Answered, AskFailed> {
    about_hold(data_dir, Question::Release)
}

/// Asks for the hold's progress.
pub fn ask_standing(data_dir: &Path) -> Result<Answered, AskFailed> {
    about_hold(data_dir, Question::Standing)
}

/// Sends `report`, and a signed host permit if there is one, to the running agent of `data_dir`.
/// Returns the agent's answer.
pub fn ask_confirmations(
    data_dir: &Path,
    report: HostReport,
    permit: Option<String>,
) -> Result<HostReport, AskFailed> {
    let answer = accepted(data_dir, Question::Hosts { report: Box::new(report), permit })?;
    let Answer::Hosts { report } = answer else { return Err(unasked()) };
    Ok(*report)
}

fn about_hold(data_dir: &Path, question: Question) -> Result<Answered, AskFailed> {
    let answer = accepted(data_dir, question)?;
    let Answer::Hold { progress, hold } = answer else { return Err(unasked()) };
    let hold = hold.map(|text| Hold::parse(&text).ok_or_else(unasked)).transpose()?;
    Ok(Answered { progress, hold })
}

/// Runs `talk` for as long as a conversation may take; what is left of it ends with this process.
pub(super) fn within_time<T: Send + 'static>(
    talk: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let (tell, told) = mpsc::channel();
    simulated::detach("gate", move || {
        // The receiver is gone after the timeout.
        let _late = tell.send(talk());
    })?;
    let silent = || io::Error::new(io::ErrorKind::TimedOut, "the agent does not answer");
    told.recv_timeout(CONVERSATION).unwrap_or_else(|_| Err(silent()))
}

/// Asks one question, and returns the answer unless it is a refusal.
fn accepted(data_dir: &Path, question: Question) -> Result<Answer, AskFailed> {
    let answer = Agent::begin(data_dir, question)?.1;
    if let Answer::Failed { why } = answer { Err(AskFailed::Refused { why }) } else { Ok(answer) }
}

fn unasked() -> AskFailed {
    io::Error::other("the agent sent an unexpected answer").into()
}
