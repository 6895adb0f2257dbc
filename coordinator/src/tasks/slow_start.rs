//! The further time that an action gets, before any page or alert, while its member is starting.

use quorate_attest::{
    agent_statement::FactKind,
    log_time::{LogTime, Span},
    proposal::Proposal,
    remediation::Kind,
};
use quorate_core::Machine;

use super::presence::Presence;

/// The greatest `action.verify_ms`. A member that keeps crashing may always seem to be starting.
pub(crate) const START_MAX: Span = Span::from_secs(3_600);

/// Returns whether `proposal` starts a member whose own agent says that it is still starting. A time
/// that the operators have set is never extended.
pub(crate) fn extends_deadline(
    machine: &Machine,
    presence: &Presence,
    proposal: &Proposal,
    now: LogTime,
) -> bool {
    let Some(ledger) = machine.state().ledger() else { return false };
    let (charter, observations) = (ledger.charter(), machine.state().observations());
    let member = charter.member_named(&proposal.cluster, &proposal.target);
    matches!(proposal.kind, Kind::Restart | Kind::Readmit)
        && charter.rule(&proposal.cluster, "stuck").is_none()
        && charter
            .agents(&proposal.cluster)
            .filter(|line| member.as_ref() == Some(&line.member))
            .filter_map(|line| observations.latest(line.key.name()))
            .filter(|observe| presence.is_current(charter, observe, now))
            .any(|observe| observe.has(FactKind::Starting))
}
