//! Votes that cannot matter at present. Each is requested as soon as it can.

use quorate_attest::{
    id::KeyName,
    log_time::LogTime,
    proposal::Proposal,
    reading::{Cause, Source},
    remediation::Kind,
};
use quorate_core::{Ledger, OpenProposal, Rejection};
use quorate_proto::pb::v1::AgentState;

use super::Inputs;

/// The rules that no vote satisfies. Any other may be waiting for an operator's.
const BLOCKING: [&str; 13] = [
    "ban-cap",
    "fail-closed",
    "held",
    "min-healthy",
    "once-open",
    "one-survivor",
    "partition-not-death",
    "pause",
    "peer-minimum",
    "preflight",
    "quorum-floor",
    "starting",
    "view-forward",
];

/// Returns whether approving `open` would achieve nothing. `blockers` would hold it back then.
pub(super) fn is_moot(
    scene: &Inputs,
    ledger: &Ledger,
    open: &OpenProposal,
    blockers: &[Rejection],
) -> bool {
    let proposal = open.proposal();
    // Until an agent has reported, the rules refuse for the lack of facts.
    let mut observed = scene.machine.state().observations().signed();
    let has_facts = observed.any(|signed| signed.statement.cluster == proposal.cluster);
    let is_up = proposal.target_member().and_then(|it| scene.is_up(&proposal.cluster, &it));
    let present = proposal.executor.iter().filter(|agent| !is_lost(scene, ledger, proposal, agent));
    (open.is_repair() && is_up != Some(false))
        || present.count() < proposal.executors_needed()
        || (proposal.kind == Kind::Restart && is_futile_restart(scene, ledger, proposal))
        || (has_facts && blockers.iter().any(|blocker| lasts(blocker, proposal.expires)))
}

/// Returns whether a needed executor is silent. An operator may propose before any agent has started.
fn is_lost(scene: &Inputs, ledger: &Ledger, proposal: &Proposal, agent: &KeyName) -> bool {
    let charter = ledger.charter();
    let (state, heard) = scene.presence.liveness(agent);
    state == AgentState::Silent
        && (heard.is_some() || charter.agent(&proposal.proposer).is_some())
        && !charter.can_spare(proposal, agent)
}

/// Returns whether a declaration supersedes the restart, or automation restarts a member that
/// answers and only lacks a quorum.
fn is_futile_restart(scene: &Inputs, ledger: &Ledger, proposal: &Proposal) -> bool {
    let cluster = &proposal.cluster;
    let open = scene.machine.state().open().values().map(|open| open.proposal());
    let mut all = open.chain(ledger.running(cluster).map(|running| running.proposal()));
    let service = scene.services.get(cluster);
    let has_lost_quorum = service.is_some_and(|it| it.has_cause(Cause::QuorumLost));
    let is_left = |agent: &KeyName| {
        let line = ledger.charter().agent(agent);
        let note = line.and_then(|line| scene.presence.readings.of(line)).map(|it| it.0.statement);
        note.is_some_and(|it| it.source == Source::Running && it.reading.participating.is_some())
    };
    all.any(|it| it.kind == Kind::DeclareDead && it.cluster == *cluster)
        || (has_lost_quorum
            && ledger.charter().agent(&proposal.proposer).is_some()
            && proposal.executor.iter().all(is_left))
}

/// Returns whether neither a vote nor the time before the proposal expires ends `blocker`.
fn lasts(blocker: &Rejection, expires: LogTime) -> bool {
    if let Some(time) = blocker.next_allowed() {
        return time >= expires;
    }
    let is_blocking = blocker.rule().is_some_and(|rule| BLOCKING.contains(&rule.as_str()));
    (is_blocking && !blocker.is_pending_preflight())
        || matches!(blocker, Rejection::DeclaredDead { .. } | Rejection::BreakerOpen { .. })
}

#[cfg(test)]
mod tests {
    use quorate_core::{Lift, RuleRefused};

    use super::*;
    use crate::notify::page::fixture::at;

    /// Returns whether a rule's refusal outlasts a proposal that expires at second 600.
    fn outlasts(rule: &str, state: &str, ends: Option<u64>) -> bool {
        let refused = RuleRefused {
            rule: rule.parse().unwrap(),
            cluster: "kv".parse().unwrap(),
            proposal: None,
            facts: vec![("state".to_owned(), state.to_owned())],
            next_allowed: ends.map(at),
            lifted_by: Lift::Nothing,
        };
        lasts(&Rejection::from(refused), at(600))
    }

    #[test]
    fn a_vote_matters_if_its_blocker_ends_before_the_proposal_does() {
        assert!(!outlasts("partition-not-death", "", Some(60)), "operators vote during the grace");
        assert!(outlasts("partition-not-death", "", None));
        assert!(outlasts("gap", "", Some(600)));
    }

    #[test]
    fn a_vote_matters_if_the_blocker_awaits_an_operator_or_a_preflight() {
        assert!(!outlasts("planned", "", None) && !outlasts("storm", "", None));
        assert!(!outlasts("preflight", "pending", None));
        assert!(outlasts("preflight", "failed", None) && outlasts("quorum-floor", "", None));
    }

    #[test]
    fn no_vote_repairs_a_member_that_is_declared_dead() {
        let (cluster, member) = ("kv".parse().unwrap(), "n2".parse().unwrap());
        let dead = Rejection::DeclaredDead { cluster, member, decision: "1".parse().unwrap() };
        assert!(lasts(&dead, at(600)));
    }
}
