//! A declaration in a recovery plan, as operators review it before they sign.

use quorate_attest::charter::Charter;
use quorate_ops::proposal::bundle::Bundle;
use quorate_proto::pb::v1::MemberPosition;
use serde::Serialize;

use super::{last, preflight};
use crate::output::{Paper, View};

/// The verified content of one declaration.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct BundleView {
    proposal: String,
    cluster: String,
    proposer: String,
    survivor: String,
    dead: Vec<String>,
    positions: Vec<MemberPosition>,
    loss: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    loss_extent: Option<String>,
    accepted_loss: String,
    /// Every parameter of the voted text.
    params: Vec<String>,
    expires_ms: u64,
    approved_by: Vec<String>,
    overrides: Vec<OverrideView>,
    warnings: Vec<String>,
}

/// A rule that the signers override.
#[derive(Serialize)]
struct OverrideView {
    rule: String,
    reason: String,
}

impl BundleView {
    /// Summarises `bundle`, unless it is invalid under `charter`.
    pub(crate) fn of(bundle: &Bundle, charter: &Charter) -> Option<Self> {
        let (review, proposal) = (bundle.review(charter).ok()?, bundle.proposal());
        let overrides = review.overrides.iter();
        let overrides = overrides
            .map(|(rule, reason)| OverrideView { rule: rule.to_string(), reason: reason.clone() });
        Some(Self {
            proposal: proposal.id().to_string(),
            cluster: proposal.cluster.to_string(),
            proposer: proposal.proposer.to_string(),
            survivor: review.survivor.to_string(),
            dead: review.dead.iter().map(ToString::to_string).collect(),
            positions: review.position_messages(),
            loss: review.loss.to_string(),
            loss_extent: review.extent.map(|extent| extent.to_string()),
            accepted_loss: review.accepted.to_string(),
            params: proposal.param.iter().map(ToString::to_string).collect(),
            expires_ms: proposal.expires.get(),
            approved_by: review.approved_by.iter().map(ToString::to_string).collect(),
            overrides: overrides.collect(),
            warnings: review.warnings.clone(),
        })
    }
}

impl View for BundleView {
    fn draw(&self, paper: &mut Paper) {
        paper.heading(format_args!("Declaration for {}, signed with this plan", self.cluster));
        let approved: Vec<&str> = self.approved_by.iter().map(|name| last(name)).collect();
        paper.facts(&[
            ("survivor", self.survivor.clone()),
            ("dead", self.dead.join(", ")),
            ("data loss", preflight::loss(paper, &self.loss, self.loss_extent.as_deref())),
            ("accepted loss", self.accepted_loss.clone()),
            ("parameters", self.params.join("; ")),
            ("expires", paper.time(self.expires_ms)),
            ("approved by", approved.join(", ")),
            ("opened by", format!("{}, once the new log is verified", last(&self.proposer))),
        ]);
        preflight::draw_positions(paper, &self.positions);
        for OverrideView { rule, reason } in &self.overrides {
            paper.line(format_args!("override of {rule}: {reason}"));
        }
        super::recover::warn(paper, &self.warnings);
    }
}
