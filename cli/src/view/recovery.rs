//! The part of `status` that guides a recovery: the damage, the possible survivors, the next steps.

use quorate_proto::wkt::Timestamp;
use serde::Serialize;

use crate::output::{Paper, Tone};

/// Advice for one cluster that has lost a member or its quorum.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Recovery {
    /// The cluster's name.
    pub cluster: String,
    /// Whether the cluster cannot take writes for lack of a majority.
    pub quorum_lost: bool,
    /// The situation in one sentence.
    pub summary: String,
    /// The members that could be the survivor; empty unless one must be chosen.
    pub survivors: Vec<Survivor>,
    /// The steps that are due now, in order.
    pub next: Vec<Step>,
}

/// A member, compared with the others as the possible survivor.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Survivor {
    /// Its name.
    pub member: String,
    /// `up`, `down`, `unreachable`, `stopped` or `unknown`.
    pub health: &'static str,
    /// Whether its agent is connected. Only then can it be the survivor.
    pub agent_live: bool,
    /// Its last known revision or height, in decimal like every 64-bit number of the API.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub position: Option<String>,
    /// The time of that reading.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub position_observed: Option<Timestamp>,
    /// Whether it is the best choice.
    pub recommended: bool,
}

/// The purpose of a step, for scripts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Action {
    /// Start a member whose host is fine.
    StartMember,
    /// Stop a member and have its agent sign that.
    Hold,
    /// Propose the declaration.
    Declare,
    /// Cast a missing vote.
    Vote,
    /// Follow a proposal or decision.
    Wait,
    /// Register the agent of a replacement host.
    Enrol,
    /// Start an agent.
    RunAgent,
    /// Propose that a member joins again.
    Rejoin,
    /// Re-issue a stuck action to its executor.
    Reissue,
    /// Give up a stuck action whose executor is lost.
    Abandon,
}

/// One command, and when to run it.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Step {
    /// Its purpose.
    pub action: Action,
    /// The member that it concerns, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub member: Option<String>,
    /// Its reason and conditions. Consecutive steps may share them.
    pub why: String,
    /// The command line, quoted for a POSIX shell.
    pub command: String,
    /// The same as separate words.
    pub arguments: Vec<String>,
}

impl Recovery {
    /// Draws the advice below the status page.
    pub(super) fn draw(&self, paper: &mut Paper) {
        let (tone, sign) = if self.quorum_lost { (Tone::Bad, "✖") } else { (Tone::Warn, "●") };
        let summary = paper.tone(tone, format!("{sign} {}", self.summary));
        paper.heading(summary);
        if !self.survivors.is_empty() {
            let rows = self.survivors.iter().map(|survivor| survivor.row(paper)).collect();
            paper.table(&["survivor", "state", "agent", "last revision", "as of", ""], rows);
        }
        if !self.next.is_empty() {
            paper.heading("Next");
        }
        let mut said = "";
        for step in &self.next {
            if step.why != said {
                said = &step.why;
                said.lines().for_each(|line| paper.line(line));
            }
            paper.line(format_args!("  {}", step.command));
        }
    }
}

impl Survivor {
    fn row(&self, paper: &Paper) -> Vec<String> {
        vec![
            self.member.clone(),
            self.health.to_owned(),
            if self.agent_live { "live" } else { "silent" }.to_owned(),
            self.position.clone().unwrap_or_else(|| "unknown".to_owned()),
            super::at(paper, self.position_observed.as_ref()),
            if self.recommended { "recommended" } else { "" }.to_owned(),
        ]
    }
}
