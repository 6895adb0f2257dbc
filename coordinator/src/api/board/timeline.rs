//! The steps from a proposal to its acknowledged outcome, with the time between them.

use askama::{Template, filters::HtmlSafe};
use quorate_proto::names::last;
use quorate_proto::{pb::v1 as pb, wkt::Timestamp};

use super::{
    cards::outcome,
    frame::Frame,
    widgets::{Time, Tone, lasts, span, word},
};

/// A list of steps, in the order in which they were added.
#[derive(Default, Template)]
#[template(path = "parts/timeline.html")]
pub(super) struct Timeline {
    steps: Vec<Step>,
}

impl HtmlSafe for Timeline {}

struct Step {
    tone: Tone,
    text: String,
    /// The log records no time for some steps.
    time: Option<Time>,
    /// The time since the first step.
    elapsed: String,
}

impl Timeline {
    fn add(&mut self, tone: Tone, text: String, time: Option<Timestamp>, frame: &Frame) {
        let time = Time::of(time, frame.now_ms);
        let first = self.steps.iter().find_map(|step| step.time.as_ref());
        let elapsed =
            match time.as_ref().zip(first).map(|(it, first)| it.ms.saturating_sub(first.ms)) {
                None => String::new(),
                Some(ms @ ..1_000) => format!("+{ms}ms"),
                Some(ms) => format!("+{}", span(ms)),
            };
        self.steps.push(Step { tone, text, time, elapsed });
    }

    /// Adds a proposal that is not a decision. `ended` is the time of its void, if it has one.
    pub(super) fn proposal(
        &mut self,
        proposal: &pb::Proposal,
        ended: Option<Timestamp>,
        frame: &Frame,
    ) {
        let pb::Proposal { kind, target, proposer, .. } = proposal;
        let text = format!("{} proposed {kind} {target}", last(proposer));
        self.add(Tone::Quiet, text, proposal.opened, frame);
        if let Some(tally) = &proposal.tally {
            let text = format!("Approvals: {}, needed: {}", tally.have, tally.need);
            let tone = if proposal.approved.is_some() { Tone::Quiet } else { Tone::Warn };
            self.add(tone, text, proposal.approved, frame);
        }
        if proposal.leaf_index.is_some() {
            let text =
                format!("Ended without a decision: {}", word(proposal.state().as_str_name()));
            self.add(Tone::Quiet, text, ended, frame);
        }
    }

    /// Adds a decision, from its approval on.
    pub(super) fn decision(&mut self, decision: &pb::Decision, frame: &Frame) {
        let pb::Decision { kind, target, token, .. } = decision;
        if decision.continues == 0 {
            let text = format!("{} approved {kind} {target}", lasts(&decision.approved_by));
            self.add(Tone::Quiet, text, decision.approved, frame);
        }
        let what = match (decision.rollback, decision.continues) {
            (true, _) => "Rollback ordered",
            (false, 0) => "Decided",
            (false, _) => "Re-issued",
        };
        self.add(Tone::Quiet, format!("{what} with token {token}"), decision.time, frame);
        if decision.leaf_index < frame.certified {
            self.add(Tone::Quiet, "Certified by the coordinators".to_owned(), None, frame);
        }
        let executions = || decision.executions.iter();
        if let Some(started) = executions().filter_map(|it| it.started).min() {
            let agents = lasts(executions().filter(|it| it.started.is_some()).map(|it| &it.agent));
            self.add(Tone::Quiet, format!("Started by {agents}"), Some(started), frame);
        }
        let result = outcome(decision);
        let stage = if result.tone == Tone::Busy { "Now" } else { "Outcome" };
        let text = match decision.cause.as_str() {
            "" => format!("{stage}: {}", result.text),
            cause => format!("{stage}: {} ({cause})", result.text),
        };
        self.add(result.tone, text, executions().filter_map(|it| it.finished).max(), frame);
        if decision.acknowledged {
            let (by, comment) = (last(&decision.acknowledged_by), &decision.acknowledgement);
            self.add(Tone::Quiet, format!("Acknowledged by {by}: {comment}"), None, frame);
        }
    }
}
