//! The part of `status` that guides a recovery: the damage, the possible survivors, the next steps.

use quorate_ops::recovery::{Recovery, Survivor};

use crate::output::{Paper, Tone};

/// Draws the advice below the status page.
pub(super) fn draw(recovery: &Recovery, paper: &mut Paper) {
    let (tone, sign) = if recovery.quorum_lost { (Tone::Bad, "✖") } else { (Tone::Warn, "●") };
    let summary = paper.tone(tone, format!("{sign} {}", recovery.summary));
    paper.heading(summary);
    if !recovery.survivors.is_empty() {
        let rows = recovery.survivors.iter().map(|survivor| row(survivor, paper)).collect();
        paper.table(&["survivor", "state", "agent", "last revision", "as of", ""], rows);
    }
    if !recovery.next.is_empty() {
        paper.heading("Next");
    }
    let mut said = "";
    for step in &recovery.next {
        if step.why != said {
            said = &step.why;
            said.lines().for_each(|line| paper.line(line));
        }
        paper.line(format_args!("  {}", step.command));
    }
}

fn row(survivor: &Survivor, paper: &Paper) -> Vec<String> {
    vec![
        survivor.member.clone(),
        survivor.health.to_owned(),
        if survivor.agent_live { "live" } else { "silent" }.to_owned(),
        survivor.position.clone().unwrap_or_else(|| "unknown".to_owned()),
        super::at(paper, survivor.position_observed.as_ref()),
        if survivor.recommended { "recommended" } else { "" }.to_owned(),
    ]
}
