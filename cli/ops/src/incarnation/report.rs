//! The report in a plan: the state that a new incarnation keeps, and the state that it loses.

use std::collections::BTreeSet;
use std::path::Path;

use quorate_attest::history::History;
use quorate_proto::shell;
use serde::{Deserialize, Serialize};

use super::collection::{Collection, Log, LostLeaf};
use crate::settle::Listing;

/// The consequences of a plan. It is not signed; `recover plan` on the same files reproduces it.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    /// The name of the file with the kept log.
    pub source: String,
    /// The time of the kept log's head, in Unix milliseconds. Later decisions are unknown.
    pub certified_ms: u64,
    /// The number of later entries that survivors hold or know of.
    pub lost_entries: u64,
    /// The lost leaves that survivors listed, at most a hundred each.
    pub lost: Vec<LostLeaf>,
    /// The number of open proposals that are lost with their votes.
    pub open_proposals: usize,
    /// The tombstoned members, as `CLUSTER/MEMBER`. They stay dead.
    pub tombstones: Vec<String>,
    /// The decisions that keep their slots.
    pub open_slots: Vec<OpenSlot>,
    /// Further risks, each with its remedy.
    pub warnings: Vec<String>,
    /// Whether a survivor's log comes from a backup instead of its store.
    #[serde(default)]
    pub restored: bool,
    /// The comparison with what agents and operators have verified, if it was made.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub settlement: Option<Listing>,
    /// The rules and budgets that would hold up the plan's proposals.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub obstacles: Vec<Obstacle>,
    /// The ids of the declarations that the kept log has decided.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) declared: Vec<String>,
}

/// A rule or budget that would hold up one of a plan's proposals.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Obstacle {
    /// The guarded cluster.
    pub cluster: String,
    /// The rule's name; `budget` for budgets and cooldowns.
    pub rule: String,
    /// The refusal that the coordinators would give.
    pub cause: String,
    /// What the plan or the operators do about it.
    pub remedy: String,
}

/// A decision of an earlier incarnation that holds its cluster's slot. It can no longer start.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct OpenSlot {
    /// The guarded cluster.
    pub cluster: String,
    /// The fencing token.
    pub token: String,
    /// The kind and target.
    pub action: String,
    /// The command that frees the slot if no executor reports, once the executors are stopped.
    pub abandon: String,
}

impl OpenSlot {
    /// Lists the slots that decisions up to the incarnation `last` hold.
    pub(super) fn all(history: &History, last: u64) -> Vec<Self> {
        let slots = history.clusters().filter_map(|(name, it)| Some((name, it.slot()?)));
        slots
            .filter(|(_, slot)| slot.token.incarnation.get() <= last)
            .map(|(cluster, slot)| Self {
                cluster: cluster.to_string(),
                token: slot.token.to_string(),
                action: format!("{} {}", slot.kind, slot.target),
                abandon: shell::quorate("action abandon")
                    .argument(format!("{cluster}/{}", slot.token.number))
                    .option("--stopped", "powered-off")
                    .option("--reason", "interrupted by the recovery")
                    .into(),
            })
            .collect()
    }
}

/// Lists the tombstoned members as `CLUSTER/MEMBER`.
pub(super) fn tombstones(history: &History) -> Vec<String> {
    let clusters = history.clusters().map(|(name, _)| (name, history.tombstoned(name)));
    clusters
        .flat_map(|(name, dead)| dead.into_iter().map(move |it| format!("{name}/{it}")))
        .collect()
}

impl Report {
    /// Compares the kept log, from the file `source`, with all survivors' summaries.
    pub(super) fn of(source: &Path, kept: &Log, survivors: &[&Collection]) -> Self {
        let history = &kept.export.history;
        let size = history.size().get();
        let origin = history.origin().to_string();
        let current = || survivors.iter().filter(|one| one.origin == origin);
        let lost = current().flat_map(|one| &one.uncertified).filter(|leaf| leaf.index >= size);
        let certified = current().map(|one| one.largest_head).fold(size, u64::max);
        let mut warnings = Vec::new();
        if certified > size {
            warnings.push(format!(
                "{certified} entries were certified, but only {size} survive here. Agents may have \
                 acted on the others; the settlement lists what they remember, and one that does \
                 not follow needs `quorate agent enrol`. Add a newer collection or export if there is one"
            ));
        }
        if survivors.iter().any(|one| one.restored) {
            let risk = "a restore suspends no old host, so together they would certify the old log";
            warnings.push(format!(
                "{risk}; keep them off or fenced, and wipe them once every cluster serves"
            ));
        }
        for one in survivors {
            let id = one.coordinator;
            let replaced_by = one.replaced_by.as_ref().and_then(|it| it.parse().ok());
            if let Some(newer) = replaced_by.filter(|it| kept.last_kept_of(it).is_none()) {
                warnings.push(format!(
                    "the host of coordinator {id} has seen {newer}, whose decisions this plan lacks. \
                     If an export or a collection of that log exists, collect with `--from FILE`"
                ));
            }
            warnings.extend(one.warnings.iter().map(|why| format!("coordinator {id}: {why}")));
        }
        Self {
            source: source.file_name().unwrap_or_default().to_string_lossy().into_owned(),
            certified_ms: kept.export.head.as_of().get().saturating_mul(1_000),
            lost_entries: current().map(|one| one.stored).fold(certified, u64::max) - size,
            lost: lost.cloned().collect::<BTreeSet<_>>().into_iter().collect(),
            open_proposals: current().map(|one| one.open_proposals).max().unwrap_or(0),
            tombstones: tombstones(history),
            open_slots: OpenSlot::all(history, history.origin().incarnation.get()),
            warnings,
            restored: survivors.iter().any(|one| one.restored),
            settlement: None,
            obstacles: Vec::new(),
            declared: kept.declared.clone(),
        }
    }
}
