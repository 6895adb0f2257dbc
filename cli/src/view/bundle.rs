//! A declaration in a recovery plan, as operators review it before they sign.

use quorate_attest::charter::Charter;
use quorate_attest::declaration::STAYS_OFF;
use quorate_ops::proposal::bundle::Bundle;
use quorate_ops::proposal::start_wait::{attest_staying_off, attest_ungated};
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

    /// Returns the facts that an operator attests and accepts by signing.
    pub(crate) fn attestation(&self) -> Vec<String> {
        let Self { cluster, survivor, accepted_loss, .. } = self;
        let dead = self.dead.join(", ");
        let mut lines = vec![
            format!(
                "You declare {dead} of {cluster} dead. They must stay off until {survivor} has started."
            ),
            format!("You accept a data loss of {accepted_loss} in {cluster}."),
        ];
        let former =
            self.params.iter().filter_map(|it| it.strip_prefix("former ")?.split(' ').next());
        lines
            .extend(former.map(|host| format!("You attest that the replaced host {host} is off.")));
        let staying = self.params.iter().filter_map(|it| {
            it.strip_suffix(STAYS_OFF)?.strip_suffix(" attest:")?.split(' ').nth(1)
        });
        lines.extend(attest_staying_off(&Vec::from_iter(staying.map(str::to_owned))));
        let ungated =
            self.params.iter().filter_map(|it| it.strip_prefix("ungated ")?.split(' ').next());
        lines.extend(ungated.map(attest_ungated));
        lines.extend(self.overridden());
        lines
    }

    /// Says which rules a signer overrides, and why.
    pub(crate) fn overridden(&self) -> impl Iterator<Item = String> {
        self.overrides.iter().map(|it| format!("You override {}: {}.", it.rule, it.reason))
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
