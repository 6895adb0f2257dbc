//! Offline verification of an evidence file, against a charter or a whole log.

use std::path::Path;

use quorate_attest::charter::Charter;
use quorate_ops::evidence::check;
use quorate_ops::evidence::check::Checked;
use quorate_ops::evidence::file::OutcomeTold;
use quorate_ops::evidence::loss::OutcomeLoss;
use quorate_ops::failure::Failure;
use serde::Serialize;

use crate::output::{Paper, Tone, View};

/// The checks that need the whole log.
const NOT_CHECKED: &str = "that nothing is left out, and that the incident was closed with this \
                           file: that takes the log, --log EXPORT";

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct EvidenceView {
    verified: bool,
    origin: String,
    cluster: String,
    incident: String,
    digest: String,
    playbook: Option<String>,
    severity: Option<String>,
    since: Option<String>,
    recovered: Option<String>,
    rto: Option<String>,
    decisions: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    losses: Vec<OutcomeLoss>,
    voids: usize,
    /// The agents whose records are missing, each with the operator who signed that off.
    without_records: Vec<String>,
    /// With the log: the leaf that closed the incident with this file, and who signed it.
    closed: Option<String>,
    not_checked: Option<&'static str>,
}

impl View for EvidenceView {
    fn draw(&self, paper: &mut Paper) {
        let good = if self.without_records.is_empty() {
            paper.tone(Tone::Good, "✔ verified against the pinned charter")
        } else {
            let missing = self.without_records.join(", ");
            paper.tone(Tone::Warn, format!("✔ verified, without the record of {missing}"))
        };
        paper.line(good);
        let text = |word: &Option<String>| word.clone().unwrap_or_default();
        paper.facts(&[
            ("incident", format!("{} of {}", self.incident, self.cluster)),
            ("playbook", text(&self.playbook)),
            ("severity", text(&self.severity)),
            ("since", text(&self.since)),
            (
                "recovered",
                self.recovered.clone().unwrap_or_else(|| "no outcome says so".to_owned()),
            ),
            ("RTO", text(&self.rto)),
            ("decisions", self.decisions.len().to_string()),
            ("without a decision", self.voids.to_string()),
            ("digest", self.digest.clone()),
            ("closed", text(&self.closed)),
            ("not checked", self.not_checked.unwrap_or_default().to_owned()),
        ]);
        for decision in &self.decisions {
            paper.line(format_args!("  {decision}"));
        }
        crate::view::draw_losses(paper, &self.losses);
    }
}

/// Verifies the bytes of an evidence file.
///
/// # Errors
/// The first fault and its location, with exit code 3.
pub(super) fn verify(
    bytes: &[u8],
    charter: Charter,
    log: Option<&Path>,
) -> Result<EvidenceView, Failure> {
    let checked = check::verify(bytes, charter, log)?;
    Ok(view(checked, log.is_some()))
}

fn view(checked: Checked, with_log: bool) -> EvidenceView {
    let Checked { file, digest, closed, .. } = checked;
    let last = crate::view::last;
    let missing = |one: &OutcomeTold| {
        let (agent, by) = (last(&one.agent), one.signed_off.as_deref()?);
        Some(format!("{agent} (signed off by {})", last(by)))
    };
    let names = |by: &[String]| by.iter().map(|name| last(name)).collect::<Vec<_>>().join(" ");
    let closed = closed.map(|closed| format!("leaf {}, by {}", closed.index, names(&closed.by)));
    let not_yet = || "not in this log".to_owned();
    EvidenceView {
        verified: true,
        digest: digest.to_string(),
        without_records: file.outcomes().filter_map(missing).collect(),
        decisions: file.decisions.iter().map(told).collect(),
        losses: OutcomeLoss::in_file(&file),
        voids: file.voids.len(),
        rto: file.rto.as_ref().map(|rto| rto.verdict.clone()),
        playbook: file.playbook.map(|playbook| playbook.id),
        origin: file.origin,
        cluster: file.cluster,
        incident: file.incident,
        severity: file.severity,
        since: file.since,
        recovered: file.recovered,
        closed: with_log.then(|| closed.unwrap_or_else(not_yet)),
        not_checked: (!with_log).then_some(NOT_CHECKED),
    }
}

/// Formats a decision as one line.
fn told(one: &quorate_ops::evidence::file::DecisionTold) -> String {
    let effects: Vec<String> = one
        .outcomes
        .iter()
        .map(|outcome| format!("{} {}", crate::view::last(&outcome.agent), outcome.effect))
        .collect();
    let end = match (&one.refused, &one.abandoned) {
        (Some(end), _) | (None, Some(end)) => end.why.clone(),
        (None, None) => effects.join(", "),
    };
    format!("{}  {} {}  {end}", one.token, one.kind, one.target)
}
