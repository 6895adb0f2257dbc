//! The ledger's part of a preflight: its position, and the risks that its known defects bring.

use std::time::Duration;

use quorate_attest::remediation::Kind;

use super::LedgerAdapter;
use super::cluster::{Version, heights};
use crate::action::{Measure, Precondition, Preflight, Prepared, Witness};

/// The most blocks that version A was seen to catch up on. It crashed at 30.
const CATCH_UP_MAX: u64 = 20;
/// A start, an election, a membership change and the verification.
pub(super) const ESTIMATE: Duration = Duration::from_secs(30);

/// The way on for a ledger that cannot get a new node.
pub(super) const EXPORT: &str =
    "restart no running node, and export the data through their read API into a new cluster";

/// Explains why a new node would crash, if `witness` shows that. Such a node still votes, and can stop the others.
pub(super) fn too_long_for_new_node(witness: &Witness) -> Option<String> {
    let is_a = |(name, version): (&str, &Measure)| {
        name.starts_with("version:") && version.value() == Some(Version::A.name())
    };
    let blocks = heights(witness, None).into_values().fold(0, u64::saturating_add);
    (blocks > CATCH_UP_MAX && witness.iter().any(is_a)).then(|| {
        format!(
            "a new node must catch up on {blocks} blocks, and version A crashes on more than \
             {CATCH_UP_MAX}"
        )
    })
}

/// Returns a failed condition if a new node would crash.
pub(super) fn cannot_catch_up(witness: &Witness) -> Option<Precondition> {
    let why = too_long_for_new_node(witness)?;
    Some(Precondition::check("catch-up", false, format!("{why}; {EXPORT}")))
}

/// Adds that condition to an action with a new node.
pub(super) fn check_catch_up(mut prepared: Prepared) -> Prepared {
    let action = &prepared.action;
    let is_reseat = action.kind == Kind::DeclareDead && action.param("method") == Some("reseat");
    if is_reseat || action.kind == Kind::AddMember {
        prepared.preconditions.extend(cannot_catch_up(&prepared.witness));
    }
    prepared
}

impl LedgerAdapter {
    pub(super) fn preflight_of(&self, prepared: Prepared) -> Preflight {
        let Prepared { action, witness, preconditions, .. } = prepared;
        let mut preflight = Preflight::new(preconditions);
        preflight.estimate = Some(ESTIMATE);
        if let (Kind::DeclareDead, Some(declare)) = (action.kind, &self.declare) {
            let position = witness.get(&format!("position:{}", self.member));
            preflight.position = position.value().and_then(|sum| sum.parse().ok());
            preflight.warnings.extend(declare.warnings(&action, &witness, &self.member));
        }
        preflight
    }
}
