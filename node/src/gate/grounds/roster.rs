//! The fact `roster <leaf index>`, by which an agent reports that it knows of newer members.

use quorate_attest::agent_statement::{Fact, FactKind};
use quorate_attest::id::ClusterId;
use quorate_attest::number::LeafIndex;

use crate::log::trust::View;

/// Adds the fact to an observation's facts, once the cluster's roster has changed. The rule
/// `survivor-known` reads it.
pub fn report_roster(view: &View, cluster: &ClusterId, facts: &mut Vec<Fact>) {
    let index = view.history().map(|history| history.roster_index(cluster));
    if let Some(index) = index.filter(|index| *index > LeafIndex::MIN) {
        facts.extend(FactKind::Roster.fact(index));
        facts.sort_by_key(ToString::to_string);
    }
}
