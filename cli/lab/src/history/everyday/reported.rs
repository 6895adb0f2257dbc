//! Quorate's decisions and notifications during an event.

use quorate_attest::agent_statement::Effect;
use quorate_attest::leaf::Leaf;
use serde_json::Value;

use super::super::export;
use super::super::log::Log;
use super::super::violation::Checked;
use super::records::{Action, Notification};
use crate::Lab;

/// Returns the decisions of the verified log since `began`.
pub(super) fn actions(lab: &Lab, began: u64) -> Checked<Vec<Action>> {
    let log = Log::of(lab)?;
    let leaves = log.verify(&export::require(|| export::once(lab))?.1)?;
    let action = |leaf: &Leaf| {
        let Leaf::Decision(decision) = leaf else { return None };
        let report = leaves.iter().find_map(|leaf| {
            let Leaf::Outcome(outcome) = leaf else { return None };
            (outcome.number == decision.number).then_some(&outcome.report.statement)
        });
        let (decided, proposal) = (decision.time.get(), &decision.proposal);
        let (span, end) = match report {
            Some(report) if report.effect == Effect::None => (0..0, "declined".to_owned()),
            Some(report) => {
                let started = report.started.map_or(decided, |time| time.get());
                (started..report.finished.get(), report.effect.to_string())
            }
            None => (decided..u64::MAX, "no outcome".to_owned()),
        };
        let kind = proposal.kind;
        (decided >= began).then(|| Action {
            kind,
            member: proposal.target_member().map(|member| member.to_string()),
            span,
            description: format!("{kind} {} ({end})", proposal.target),
        })
    };
    Ok(leaves.iter().filter_map(action).collect())
}

/// Returns the notifications that have arrived since `began`.
pub(super) fn notifications(lab: &Lab, began: u64) -> Checked<Vec<Notification>> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let read = |(at, event): (u64, Value)| {
        let (data, details) = (&event["data"], &event["data"]["details"]);
        Some(Notification {
            at,
            after_ms: at.checked_sub(began)?,
            kind: text(&event["type"]).replace("quorate.", ""),
            topic: text(&event["subject"]),
            severity: text(&data["severity"]),
            asks_person: details["asks-person"] == "true",
            state: text(&details["state"]),
            cause: text(&details["cause"]),
            member_causes: text(&details["member-causes"]),
            summary: text(&data["summary"]),
            command: text(&data["command"]),
        })
    };
    Ok(lab.notifications()?.into_iter().filter_map(read).collect())
}
