//! The alarm `clock`: this coordinator's clock disagrees with its own past or with the log.

use quorate_attest::log_time::{LogTime, Span};
use quorate_proto::{pb::v1 as pb, shell};
use tonic::Status;

use super::Context;

/// A smaller lead passes before an operator could react.
const LEAD_MAX: Span = Span::from_secs(10);

impl Context {
    /// Returns one alarm for each disagreement, with the way out of it.
    pub(super) fn clock_alarms(&self) -> Result<Vec<pb::Alarm>, Status> {
        let (now, own) = (self.now(), self.handle.own());
        let lead = |time: LogTime| Some(time.since(now)).filter(|lead| *lead > LEAD_MAX);
        let mut messages = Vec::new();
        if let Some(step) = self.handle.clock().held_step() {
            messages.push(format!(
                "the wall clock of coordinator {own} stepped {} ahead, and it keeps time by its \
                 monotonic clock; correct the wall clock within {}, or restart the coordinators if \
                 the new time is right",
                rounded(step.ahead),
                rounded(step.remaining),
            ));
        }
        let Some(in_force) = self.handle.in_force() else { return Ok(alarms(messages)) };
        let charter = &in_force.charter;
        if let Some(lead) = lead(self.machine(|machine| machine.state().time())?) {
            let reset = shell::quorate("charter reset-time")
                .option("--key", "KEY1")
                .option("--key", "KEY2");
            let reset = if charter.is_upgrade_pending() { reset.flag("--upgrade") } else { reset };
            messages.push(format!(
                "the log's time is {} ahead of the clock of coordinator {own}, and nothing is \
                 certified until then; if that clock is right, run `{reset}` with the key files of a \
                 majority of the operators",
                rounded(lead),
            ));
        }
        if let Some(lead) = self.signer.signed_time().and_then(|time| lead(time.to_log_time())) {
            let wait = charter.max_age.saturating_add(charter.skew).saturating_add(charter.skew);
            messages.push(format!(
                "coordinator {own} last cosigned with a date {} ahead of its clock; if that clock \
                 is right, it cosigns again by itself within {}",
                rounded(lead),
                wait.words(),
            ));
        }
        Ok(alarms(messages))
    }
}

fn alarms(messages: Vec<String>) -> Vec<pb::Alarm> {
    let alarm = |message| pb::Alarm { name: "clock".to_owned(), message, since: None };
    messages.into_iter().map(alarm).collect()
}

/// Formats a span to the nearest second.
fn rounded(span: Span) -> String {
    Span::from_secs(span.get().saturating_add(500) / 1_000).words().to_string()
}
