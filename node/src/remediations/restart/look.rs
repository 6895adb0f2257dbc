//! One look at a service, by its manager and its probe, and the witness that records it.
//!
//! Journals and playbooks carry the witness's names and words, so each manager keeps its own:
//!
//! | manager | the run | `answers` | further names |
//! |---|---|---|---|
//! | process | `process` | `yes`, `no` or unreachable | |
//! | systemd | `started` | `up`, `down` or unreachable | `active`, `pid`, `restarts` |
//! | commands | `run` | `yes` or `no` | |

use std::fmt;
use std::time::Duration;

use quorate_member::host::patience;
use quorate_member::primitive::{Measure, Witness};
use quorate_member::probe::{Examination, Reading};
use quorate_member::status::Status;
use tokio::time::Instant;

use super::{ANSWER, Target};

const ANSWERS: &str = "answers";
const ACTIVE: &str = "active";

/// A service at one moment.
#[derive(Debug)]
pub(super) struct Look {
    pub(super) status: Status,
    /// `None` without a probe, unless the process is paused.
    reading: Option<Reading>,
    /// Why a service that is alive does not confirm its health.
    warning: Option<String>,
}

impl Target {
    /// Asks the manager within `ask`, and then the probe within `answer`. In the other order, an answer of
    /// the old run could pass for one of the new.
    pub(super) async fn look(&self, ask: Duration, answer: Duration) -> Result<Look, String> {
        let begin = Instant::now();
        let status = patience::timeout(ask, Box::pin(self.service.manager.status())).await;
        let status = status.map_err(|_| format!("no answer in {} ms", ask.as_millis()))??;
        let left = answer.saturating_sub(begin.elapsed()).max(answer / 2);
        let reading = match &self.probe {
            Some(probe) => Some(probe.read(left).await),
            None => None,
        };
        Ok(Look::new(status, reading, None))
    }

    /// Looks likewise, but the service must confirm its health, which one that is loading does not.
    pub(super) async fn look_closely(&self) -> Result<Look, String> {
        let status = self.service.manager.status().await?;
        let Some(probe) = &self.probe else { return Ok(Look::new(status, None, None)) };
        let Examination { reading, warning } = probe.examine(ANSWER).await;
        let reading = if warning.is_some() { Reading::Down } else { reading };
        Ok(Look::new(status, Some(reading), warning))
    }
}

impl Look {
    pub(super) fn new(status: Status, probed: Option<Reading>, warning: Option<String>) -> Self {
        let reading = probed.or_else(|| status.is_paused().then_some(Reading::Down));
        Self { status, reading, warning }
    }

    /// Returns whether it has a probe, and passes it.
    pub(super) fn answers(&self) -> bool {
        self.reading == Some(Reading::Up)
    }

    /// Returns whether it has a run, and fails no probe.
    pub(super) fn works(&self) -> bool {
        self.status.run().is_some() && (self.reading.is_none() || self.answers())
    }

    /// Returns whether it [worked](Self::works) when `witness` was taken.
    pub(super) fn worked_in(&self, witness: &Witness) -> bool {
        let answers = witness.get(ANSWERS);
        self.run_in(witness).is_some()
            && witness.get(ACTIVE).value().is_none_or(|state| state == "active")
            && (*answers == Measure::Absent || matches!(answers.value(), Some("yes" | "up")))
    }

    /// Returns whether it has a run, and not the one in `witness`.
    pub(super) fn has_other_run_than(&self, witness: &Witness) -> bool {
        self.status.run().is_some_and(|run| Some(run.as_str()) != self.run_in(witness))
    }

    /// Returns the id of the run in `witness`. That of a unit outlasts the run.
    fn run_in<'a>(&self, witness: &'a Witness) -> Option<&'a str> {
        witness.get(self.name_of_run()).value()
    }

    const fn name_of_run(&self) -> &'static str {
        match self.status {
            Status::Process { .. } => "process",
            Status::Unit(_) => "started",
            Status::Commands { .. } => "run",
        }
    }

    pub(super) fn witness(&self) -> Witness {
        let value = |it: &dyn ToString| Measure::Value(it.to_string());
        let answers = match (&self.status, self.reading) {
            (_, None) => Measure::Absent,
            (Status::Process { .. } | Status::Unit(_), Some(Reading::Unreachable)) => {
                Measure::Unreachable
            }
            (Status::Unit(_), Some(reading)) => value(&reading.word()),
            (_, Some(_)) => value(&if self.answers() { "yes" } else { "no" }),
        };
        let (witness, run) = (Witness::default().with(ANSWERS, answers), self.name_of_run());
        let Status::Unit(state) = &self.status else {
            return witness.with(run, self.status.run().map_or(Measure::Absent, Measure::Value));
        };
        witness
            .with(run, value(&state.started))
            .with(ACTIVE, value(&state.active))
            .with("pid", value(&state.pid))
            .with("restarts", value(&state.restarts))
    }
}

/// Completes "it is …".
impl fmt::Display for Look {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let status = &self.status;
        match (&self.warning, self.reading) {
            (Some(why), _) => write!(out, "{status}, but its health cannot be checked: {why}"),
            (None, Some(Reading::Up)) => write!(out, "{status}, and answers"),
            (None, Some(_)) => write!(out, "{status}, and does not answer"),
            (None, None) => write!(out, "{status}"),
        }
    }
}
