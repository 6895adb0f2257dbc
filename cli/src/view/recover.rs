//! The results of `quorate recover`.

use std::collections::BTreeMap;

use quorate_attest::incarnation::Abort;
use quorate_attest::number::LeafIndex;
use quorate_attest::signed::Signed;
use quorate_ops::incarnation::{Applied, Collection, IncarnationPlan, OpenSlot, Report, Verified};
use serde::Serialize;

use super::bundle::BundleView;
use super::last;
use super::settlement::{OpenSettlement, draw_listing};
use crate::output::{Paper, Tone, View};

/// A step's result, and the commands that follow it.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Step<T> {
    #[serde(flatten)]
    pub result: T,
    pub next_steps: Vec<String>,
}

impl<T: View> View for Step<T> {
    fn draw(&self, paper: &mut Paper) {
        self.result.draw(paper);
        if !self.next_steps.is_empty() {
            paper.steps("Next", &self.next_steps);
        }
    }
}

fn list<T: ToString>(items: &[T]) -> String {
    let words: Vec<String> = items.iter().map(ToString::to_string).collect();
    if words.is_empty() { "none".to_owned() } else { words.join(", ") }
}

fn names(keys: &[String]) -> String {
    list(&keys.iter().map(|key| last(key)).collect::<Vec<_>>())
}

fn slots(slots: &[OpenSlot]) -> String {
    let line = |slot: &OpenSlot| format!("{} {}: {}", slot.cluster, slot.token, slot.action);
    list(&slots.iter().map(line).collect::<Vec<_>>())
}

pub(super) fn warn(paper: &mut Paper, warnings: &[String]) {
    for warning in warnings {
        paper.toned(Tone::Warn, format!("warning: {warning}"));
    }
}

impl View for Collection {
    fn draw(&self, paper: &mut Paper) {
        paper.line(format_args!(
            "Coordinator {} is suspended until `recover apply` or `recover abort`.",
            self.coordinator
        ));
        paper.facts(&[
            ("suspended agents", names(&self.agents)),
            ("origin", self.origin.clone()),
            ("certified", format!("{} entries, {}", self.certified, paper.time(self.certified_ms))),
            ("uncertified", format!("{} entries", self.stored.saturating_sub(self.certified))),
        ]);
        warn(paper, &self.warnings);
    }
}

/// A plan, as operators review it.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct PlanView {
    origin: String,
    old_origin: String,
    epoch: u64,
    reason: String,
    kept: u64,
    root: String,
    coordinators: Vec<u64>,
    removed_coordinators: Vec<u64>,
    /// Cosigning keys that the old charter does not list.
    new_keys: Vec<String>,
    /// Whether the old hosts would form a quorum again if they booted.
    wipe_old_hosts: bool,
    faults: u32,
    signed_by: Vec<String>,
    missing_signatures: u32,
    report: Report,
    /// The registers that the new charter sets.
    settles: Vec<String>,
    declarations: Vec<BundleView>,
    abandons: Vec<AbandonView>,
    /// For each cluster, the leaf up to which the agents' reports of joins are carried over.
    roster_known: BTreeMap<String, u64>,
    /// The effects of a higher rules version. They follow from the signed charter, unlike the report.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    upgrade: Vec<String>,
    /// Whether `declare-dead` shows it, which lacks the options of `recover plan`.
    #[serde(skip)]
    is_guided: bool,
    #[serde(skip)]
    duty_to_wipe: Option<String>,
    #[serde(skip)]
    abandoned: Vec<String>,
}

/// An abandon that is signed with a plan.
#[derive(Serialize)]
struct AbandonView {
    proposal: String,
    cluster: String,
    target: String,
    /// The attestation of how the executors were stopped.
    params: Vec<String>,
}

impl PlanView {
    pub(crate) fn of(plan: &IncarnationPlan) -> Self {
        let (statement, new) = (plan.incarnation(), plan.charter());
        let abandons = plan.abandons().iter().map(|it| it.proposal()).map(|it| AbandonView {
            proposal: it.id().to_string(),
            cluster: it.cluster.to_string(),
            target: it.target.to_string(),
            params: it.param.iter().map(ToString::to_string).collect(),
        });
        let known = new.cluster.iter().map(|line| (&line.name, new.roster_known(&line.name)));
        let known = known.filter(|(_, index)| *index > LeafIndex::MIN);
        Self {
            is_guided: false,
            upgrade: plan.upgrade(),
            abandons: abandons.collect(),
            roster_known: known
                .map(|(cluster, index)| (cluster.to_string(), index.get()))
                .collect(),
            origin: statement.origin.to_string(),
            old_origin: statement.old_origin.to_string(),
            epoch: statement.epoch.get(),
            reason: statement.reason.to_text(),
            kept: statement.size.get(),
            root: super::hex(statement.root.as_bytes()),
            coordinators: new.node_ids().collect(),
            removed_coordinators: plan.removed_coordinators(),
            new_keys: plan.new_keys(),
            wipe_old_hosts: plan.duty_to_wipe().is_some(),
            duty_to_wipe: plan.duty_to_wipe(),
            abandoned: plan.abandoned(),
            faults: new.faults,
            signed_by: plan.signers().iter().map(ToString::to_string).collect(),
            missing_signatures: plan.missing_signatures(),
            report: plan.report().clone(),
            settles: quorate_ops::settle::describe(new),
            declarations: plan
                .declarations()
                .iter()
                .filter_map(|it| BundleView::of(it, new))
                .collect(),
        }
    }

    /// Leaves out the advice that only `recover plan` can follow.
    pub(crate) fn guided(self) -> Self {
        Self { is_guided: true, ..self }
    }
}

impl View for PlanView {
    fn draw(&self, paper: &mut Paper) {
        let report = &self.report;
        let (kept, time) = (self.kept, paper.time(report.certified_ms));
        let (entries, proposals) = (report.lost_entries, report.open_proposals);
        paper.facts(&[
            ("old origin", self.old_origin.clone()),
            ("new origin", format!("{}, epoch {}", self.origin, self.epoch)),
            ("reason", self.reason.clone()),
            ("coordinators", format!("{} (f = {})", list(&self.coordinators), self.faults)),
            ("removed", list(&self.removed_coordinators)),
            ("new keys", list(&self.new_keys)),
            ("kept", format!("{kept} entries from {}, certified {time}", report.source)),
            ("lost", format!("{entries} later entries, {proposals} open proposals")),
            ("unknown", "anything that only the removed coordinators certified".to_owned()),
            ("tombstones kept", list(&report.tombstones)),
            ("open slots", slots(&report.open_slots)),
            ("signed by", names(&self.signed_by)),
            ("signatures missing", self.missing_signatures.to_string()),
        ]);
        for leaf in &report.lost {
            paper.line(format_args!("lost entry {}: {}", leaf.index, leaf.summary));
        }
        for (cluster, index) in &self.roster_known {
            paper.line(format_args!(
                "carried over: older agents of {cluster} know all joins up to leaf {index}"
            ));
        }
        for abandon in &self.abandoned {
            paper.line(format_args!("abandoned with this plan: {abandon}"));
        }
        for it in &report.obstacles {
            paper.line(format_args!("{} would wait for {}: {}", it.cluster, it.cause, it.remedy));
        }
        warn(paper, &self.upgrade);
        warn(paper, &report.warnings);
        warn(paper, self.duty_to_wipe.as_slice());
        report.settlement.iter().for_each(|it| draw_listing(it, self.is_guided, paper));
        self.settles.iter().for_each(|line| paper.line(format_args!("The plan sets {line}")));
        self.declarations.iter().for_each(|declaration| declaration.draw(paper));
        if self.missing_signatures > 0 {
            let removed = list(&self.removed_coordinators);
            paper.line(format_args!(
                "Power off these coordinators' hosts before signing: {removed}"
            ));
        }
    }
}

impl View for Applied {
    fn draw(&self, paper: &mut Paper) {
        paper.line(format_args!(
            "Coordinator {} is in the new incarnation. If it is not running, start it.",
            self.coordinator
        ));
        paper.facts(&[
            ("origin", format!("{}, epoch {}", self.origin, self.epoch)),
            ("kept", format!("{} entries", self.kept)),
            ("old store", self.old_store.display().to_string()),
        ]);
    }
}

impl View for Verified {
    fn draw(&self, paper: &mut Paper) {
        let trust =
            if self.pinned { "against the pinned charter" } else { "without a pinned charter" };
        paper.toned(Tone::Good, format!("✔ recovered log verified {trust}"));
        paper.facts(&[
            ("origin", format!("{}, epoch {}", self.origin, self.epoch)),
            ("entries", format!("{}, of which {} were kept", self.size, self.kept)),
            ("coordinators", list(&self.coordinators)),
            ("agents following", names(&self.agents_following)),
            ("agents not heard yet", names(&self.agents_silent)),
            ("tombstones", list(&self.tombstones)),
            ("open slots", slots(&self.open_slots)),
        ]);
        let unsettled = self.agents_unsettled.iter().map(|agent| last(agent).to_owned());
        OpenSettlement::of(unsettled.collect()).iter().for_each(|open| open.draw(paper));
        if self.coordinators.len() < 3 {
            let advice = "these coordinators tolerate no failure; add more with `quorate apply`";
            warn(paper, &[advice.to_owned()]);
        }
    }
}

/// A signed abort.
#[derive(Serialize)]
pub(crate) struct AbortView {
    origin: String,
    suspension: String,
    note: String,
}

impl AbortView {
    /// Describes `signed`.
    pub(crate) fn of(signed: &Signed<Abort>) -> Self {
        Self {
            origin: signed.statement.origin.to_string(),
            suspension: signed.statement.suspension.to_string(),
            note: String::from_utf8_lossy(&signed.to_bytes()).into_owned(),
        }
    }
}

impl View for AbortView {
    fn draw(&self, paper: &mut Paper) {
        paper.line("The suspension has ended. No plan that names it can be applied.");
        paper.facts(&[("origin", self.origin.clone()), ("suspension", self.suspension.clone())]);
    }
}
