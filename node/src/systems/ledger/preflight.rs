//! The ledger's part of a preflight: its position, and the risks that its known defects bring.

use std::time::Duration;

use quorate_attest::remediation::Kind;

use super::LedgerAdapter;
use super::cluster::{Version, heights};
use crate::action::{Preflight, Prepared};

/// The most blocks that version A was seen to catch up on. It crashed at 30.
const CATCH_UP_MAX: u64 = 20;
/// A start, an election, a membership change and the verification.
const ESTIMATE: Duration = Duration::from_secs(30);

impl LedgerAdapter {
    pub(super) fn preflight_of(&self, prepared: Prepared) -> Preflight {
        let Prepared { action, witness, preconditions, .. } = prepared;
        let mut preflight = Preflight::new(preconditions);
        preflight.estimate = Some(ESTIMATE);
        let is_a = |(name, version): (&str, &crate::action::Measure)| {
            name.starts_with("version:") && version.value() == Some(Version::A.name())
        };
        let blocks = heights(&witness, None).into_values().fold(0, u64::saturating_add);
        let is_reseat =
            action.kind == Kind::DeclareDead && action.param("method") == Some("reseat");
        let catches_up = is_reseat || matches!(action.kind, Kind::AddMember | Kind::Readmit);
        if catches_up && blocks > CATCH_UP_MAX && witness.iter().any(is_a) {
            preflight.warnings.push(format!(
                "The new node must catch up on {blocks} blocks. Version A was seen to manage \
                 {CATCH_UP_MAX} and to crash at 30, so expect this to be ineffective. The running \
                 members keep their data: do not restart them, and export it through their read API."
            ));
        }
        if let (Kind::DeclareDead, Some(declare)) = (action.kind, &self.declare) {
            let position = witness.get(&format!("position:{}", self.member));
            preflight.position = position.value().and_then(|sum| sum.parse().ok());
            preflight.warnings.extend(declare.warnings(&action, &witness, &self.member));
        }
        preflight
    }
}
