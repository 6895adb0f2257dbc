//! What a signature on a recovery plan attests and gives up, in the words that its signer reads.

use quorate_attest::proposal::{FORMER_PARAM, Param};
use quorate_attest::watch::UNGATED_PARAM;

use super::plan_file::IncarnationPlan;
use crate::proposal::bundle::{Bundle, Review};
use crate::proposal::former;
use crate::proposal::start_wait::{attest_staying_off, attest_ungated};
use crate::settle;

fn overridden(review: &Review) -> impl Iterator<Item = String> {
    review.overrides.iter().map(|(rule, reason)| format!("You override {rule}: {reason}."))
}

fn declared(bundle: &Bundle, review: &Review) -> Vec<String> {
    let (proposal, Review { survivor, accepted, .. }) = (bundle.proposal(), review);
    let (cluster, dead) = (&proposal.cluster, listed(&review.dead, ", "));
    let mut lines = vec![
        format!(
            "You declare {dead} of {cluster} dead. They must stay off until {survivor} has started."
        ),
        format!("You accept a data loss of {accepted} in {cluster}."),
    ];
    let replaced =
        |host: &Param| format!("You attest that the replaced host {} is off.", host.value);
    lines.extend(proposal.params(FORMER_PARAM).map(replaced));
    lines.extend(attest_staying_off(&former::staying_off(proposal)));
    lines.extend(proposal.params(UNGATED_PARAM).map(|it| attest_ungated(it.value.as_str())));
    lines.extend(overridden(review));
    lines
}

fn listed(items: &[impl ToString], separator: &str) -> String {
    let words = Vec::from_iter(items.iter().map(ToString::to_string));
    if words.is_empty() { "none".to_owned() } else { words.join(separator) }
}

impl IncarnationPlan {
    /// Returns the ids of the coordinators that it removes.
    pub fn removed_coordinators(&self) -> Vec<u64> {
        let (old, new) = (self.previous_charter(), self.charter());
        let removed = old.coordinator.iter().filter(|key| !new.coordinator.contains(key));
        removed.filter_map(|key| old.node_id(key.name())).collect()
    }

    /// Returns the cosigning keys that the old charter does not list.
    pub fn new_keys(&self) -> Vec<String> {
        let is_new = |key: &&_| !self.previous_charter().coordinator.contains(key);
        self.charter().coordinator.iter().filter(is_new).map(ToString::to_string).collect()
    }

    /// Returns the operators' duty, if the old hosts would form a quorum again when they boot.
    pub fn duty_to_wipe(&self) -> Option<String> {
        let duty = "Keep the old hosts off, and wipe them once the cluster serves again: together \
                    they would certify the old log and start their members.";
        let do_wait = self.previous_charter().shares_hosts() && self.new_keys().is_empty();
        (!do_wait).then(|| duty.to_owned())
    }

    /// Describes each action that it abandons, with the attestation of how its executors were stopped.
    pub fn abandoned(&self) -> Vec<String> {
        let abandons = self.abandons().iter().map(|it| it.proposal());
        abandons
            .map(|it| format!("{} of {} ({})", it.target, it.cluster, listed(&it.param, "; ")))
            .collect()
    }

    /// Returns the facts that an operator attests by signing.
    pub fn attestation(&self) -> Vec<String> {
        let mut lines = vec![
            format!(
                "You attest that the hosts of the removed coordinators ({}) are powered off,",
                listed(&self.removed_coordinators(), ", ")
            ),
            "or suspended by `recover collect`. Disconnected or paused is not enough.".to_owned(),
        ];
        lines.extend(self.side_effects(&[]));
        lines.extend(self.reviews().flat_map(|(bundle, review)| declared(bundle, &review)));
        lines
    }

    /// Returns what a signer gives up or risks besides the declarations and the hosts that are off.
    pub(crate) fn concessions(&self) -> Vec<String> {
        let (mut lines, report) = (self.side_effects(&self.powered_off()), self.report());
        lines.extend(
            self.new_keys().iter().map(|key| format!("You trust the new coordinator {key}")),
        );
        self.reviews().for_each(|(_, review)| lines.extend(overridden(&review)));
        lines.extend(report.lost.iter().map(|leaf| format!("Quorate forgets {}", leaf.summary)));
        if report.open_proposals > 0 {
            lines.push(format!("Open proposals that end: {}.", report.open_proposals));
        }
        for it in &report.obstacles {
            lines.push(format!("{} would wait for {}: {}", it.cluster, it.cause, it.remedy));
        }
        lines.extend(report.warnings.iter().map(|warning| format!("warning: {warning}")));
        lines
    }

    fn reviews(&self) -> impl Iterator<Item = (&Bundle, Review)> {
        self.declarations().iter().filter_map(|it| Some((it, it.review(self.charter()).ok()?)))
    }

    /// The hosts that are `off` need no word about their agents' silence.
    fn side_effects(&self, off: &[String]) -> Vec<String> {
        let mut lines = Vec::from_iter(self.duty_to_wipe().into_iter().chain(self.upgrade()));
        if let Some(mut listing) = self.report().settlement.clone() {
            listing.unknown.retain(|unknown| !off.contains(&unknown.agent));
            lines.extend(settle::attest_plan(&listing));
        }
        lines.extend(settle::describe(self.charter()).iter().map(|it| format!("You settle {it}")));
        let abandon =
            |it| format!("You abandon {it}: its executors on the lost hosts act no more.");
        lines.extend(self.abandoned().into_iter().map(abandon));
        lines
    }
}
