//! The preconditions of a rejoin: its place and old data, and then the system's own.

use std::time::Duration;

use quorate_attest::declaration::CONTENTS;
use quorate_member::membership::{Membership, OldData, Survey};
use quorate_member::primitive::{Action, ConditionResult, Measure, Precondition, Witness};

use super::Rejoin;
use super::old_data::check_room;
use super::place::{empty_place_conditions, place_conditions, seat_conditions, with_marker};
use crate::action::{Assessment, Case, Purpose};

/// The witness's name for the ids that the member had before.
const OLD_ID: &str = "old-id";

/// The limit of one call in a survey that has no deadline of its own.
pub(super) const EACH: Duration = Duration::from_secs(2);

/// A survey, and the steps that act on what it found.
pub(super) type Surveyed<'a> = (Survey, Box<dyn Membership + 'a>);

/// Returns the ids that the member had when `witness` was taken.
pub(super) fn old_ids(witness: &Witness) -> Vec<u64> {
    let ids = witness.get(OLD_ID).value().unwrap_or_default().split(' ');
    ids.filter_map(|id| id.parse().ok()).collect()
}

impl Rejoin {
    /// Takes the system's own measurements. `each` limits one call.
    pub(super) async fn survey(&self, action: &Action, each: Duration) -> Surveyed<'_> {
        self.joiner.system.survey(&self.gate, action.param("peer-url"), each).await
    }

    /// Measures all preconditions.
    pub(super) async fn check(&self, action: &Action, each: Duration) -> Surveyed<'_> {
        let (mut survey, system) = self.survey(action, each).await;
        Box::pin(check_room(&mut survey, action)).await;
        let place = match &mut survey.old_data {
            OldData::Refused { is_vacant } => match is_vacant.take() {
                Some(is_vacant) => place_conditions(&self.gate, action, |_| is_vacant),
                None => empty_place_conditions(&self.gate, action),
            },
            OldData::SetAside { has_other_directories, .. } => {
                seat_conditions(&self.gate, action, *has_other_directories)
            }
        };
        let conditions = &mut survey.preflight.preconditions;
        conditions.splice(0..0, place);
        if survey.donor.is_none() {
            // The data here may be the only copy.
            let full =
                |it: &&mut Precondition| it.name == CONTENTS && it.held == ConditionResult::No;
            for condition in conditions.iter_mut().filter(full) {
                "it is not empty; keep its data while no member has a leader"
                    .clone_into(&mut condition.fact);
            }
        }
        (survey, system)
    }

    pub(super) async fn assess(
        &self,
        Case { action, deadline, purpose, .. }: Case<'_>,
    ) -> Assessment {
        let (mut survey, _) = self.check(action, deadline).await;
        if purpose == Purpose::Preflight {
            survey.preflight.warnings.splice(0..0, survey.waits.into_iter().map(|wait| wait.fact));
            survey.preflight.warnings.extend(survey.doubts);
            return (survey.witness, survey.preflight).into();
        }
        let conditions = survey.conditions();
        let mut witness = with_marker(survey.witness, &self.gate);
        if !survey.old_ids.is_empty() {
            let ids = Vec::from_iter(survey.old_ids.iter().map(u64::to_string));
            witness = witness.with(OLD_ID, Measure::Value(ids.join(" ")));
        }
        Assessment::new(witness, conditions)
    }
}
