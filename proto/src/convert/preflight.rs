//! A signed preflight as the message that clients display.

use quorate_attest::preflight::{AcceptedLoss, Check, MemberPosition, Preflight, Purpose};
use quorate_attest::signed::Signed;

use crate::pb::v1 as pb;

impl pb::Preflight {
    /// Converts `signed`, and evaluates it against the loss that its proposal accepts.
    #[must_use]
    pub fn evaluated(signed: &Signed<Preflight>, accepted: AcceptedLoss) -> Self {
        let preflight = &signed.statement;
        let check = |check: &Check| pb::PreflightCheck {
            name: check.name.clone(),
            result: check.result.to_string(),
            fact: check.fact.clone(),
        };
        let position = |line: &MemberPosition| pb::MemberPosition {
            member: line.member.to_string(),
            position: line.last_known.map(|(position, _)| position),
            observed: line.last_known.map(|(_, time)| time.into()),
        };
        let failure = preflight.permits(accepted).err();
        Self {
            agent: preflight.agent.to_string(),
            dry_run: preflight.purpose == Purpose::DryRun,
            time: Some(preflight.time.into()),
            passed: failure.is_none(),
            failure: failure.map(|failure| failure.to_string()).unwrap_or_default(),
            loss: preflight.loss.map(|loss| loss.to_string()).unwrap_or_default(),
            free_bytes: preflight.free_bytes,
            needed_bytes: preflight.needed_bytes,
            estimate: preflight.estimate.map(Into::into),
            checks: preflight.check.iter().map(check).collect(),
            positions: preflight.position.iter().map(position).collect(),
            warnings: preflight.warning.clone(),
            omitted: preflight.omitted,
            note: signed.to_bytes(),
        }
    }
}

impl crate::pb::v1::Refusal {
    /// Whether a cooldown is the cause.
    #[must_use]
    pub fn is_cooldown(&self) -> bool {
        self.reason == crate::error_code::ErrorCode::Cooldown.reason()
    }

    /// The key of the metadata that names the idle agents whose next facts may end this refusal.
    pub const REFRESHING: &'static str = "refreshing";

    /// Returns whether it only waits for an executor's preflight.
    #[must_use]
    pub fn is_pending_preflight(&self) -> bool {
        self.preflight_state() == Some("pending")
    }

    /// Returns whether an executor has reported a preflight that does not permit the decision.
    pub(crate) fn is_failed_preflight(&self) -> bool {
        self.preflight_state().is_some_and(|state| state != "pending")
    }

    fn preflight_state(&self) -> Option<&str> {
        self.metadata.get("state").filter(|_| self.rule == "preflight").map(String::as_str)
    }
}
