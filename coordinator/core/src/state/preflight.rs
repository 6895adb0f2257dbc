//! Replicated preflights and positions, and the rule that nothing irreversible and no loss is decided without a
//! passing preflight of every executor (*no-harm*). A `run` needs as many recent ones as its text says.
//!
//! The rule cannot be overridden: operators who accept a larger loss say so in the text they vote on.

use std::collections::BTreeMap;

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::charter::Charter;
use quorate_attest::id::{KeyName, ProposalId};
use quorate_attest::log_time::LogTime;
use quorate_attest::mutant;
use quorate_attest::position::Position;
use quorate_attest::preflight::{self, AcceptedLoss, Preflight, PreflightFailure};
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_attest::shared::{Shared, SharedMap};
use quorate_attest::signed::Signed;

use crate::ledger::{Ledger, Running};
use crate::message::rejection::{PREFLIGHT_RULE, Rejection, RuleRefused};
use crate::rule::rule_name;
use crate::state::State;

/// The preflights of open and running proposals, and the last positions of members that stopped
/// reporting.
#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct Preflights {
    /// At most one of each executor.
    #[borsh(deserialize_with = "crate::encoding::read_shared_map")]
    pub(crate) of_proposal: Shared<BTreeMap<ProposalId, Shared<Vec<Signed<Preflight>>>>>,
    pub(crate) positions: SharedMap<KeyName, Shared<Signed<Position>>>,
}

impl State {
    /// Returns the preflights of a proposal that is open or holds a slot. `apply` has not verified
    /// their signatures.
    #[must_use]
    pub fn preflights(&self, proposal: &ProposalId) -> &[Signed<Preflight>] {
        self.v2.preflights.of_proposal.get(proposal).map_or(&[], |all| all.as_slice())
    }

    /// Returns the loss that `proposal` accepts under the charter in force.
    #[must_use]
    pub fn accepted_loss(&self, proposal: &Proposal) -> AcceptedLoss {
        let charter = self.ledger.as_ref().map(Ledger::charter);
        charter.map_or_else(|| AcceptedLoss::of(proposal), |it| it.accepted_loss(proposal))
    }

    /// Returns the newest replicated position that `agent` signed.
    #[must_use]
    pub fn position(&self, agent: &KeyName) -> Option<&Signed<Position>> {
        self.v2.preflights.positions.get(agent).map(|signed| &**signed)
    }

    /// Drops the preflights of proposals that are neither open nor running.
    pub(crate) fn forget_preflights(&mut self) {
        let Some(ledger) = &self.ledger else { return };
        let open = &self.open;
        self.v2.preflights.of_proposal.keep(|id, _| {
            open.contains_key(id)
                || ledger.all_running().any(|(_, running)| running.proposal_id() == *id)
        });
    }
}

impl Rejection {
    /// Returns whether this only says that an executor has not submitted its preflight yet.
    #[must_use]
    pub fn is_pending_preflight(&self) -> bool {
        matches!(self, Self::Rule(refused) if refused.rule.as_str() == PREFLIGHT_RULE
            && refused.facts.iter().any(|(name, value)| name == "state" && value == "pending"))
    }
}

/// Returns the refusal for the first executor whose preflight is missing or does not permit the
/// decision, unless enough others do.
pub(crate) fn refusal<'p>(
    charter: &Charter,
    (proposal, id): (&Proposal, ProposalId),
    now: LogTime,
    preflights: impl Iterator<Item = &'p Signed<Preflight>> + Clone,
) -> Option<Rejection> {
    if !preflight::is_required(charter, proposal) || mutant::is("decided-without-preflight") {
        return None;
    }
    let accepted = if mutant::is("accepted-loss-ignored") {
        AcceptedLoss::Any
    } else {
        charter.accepted_loss(proposal)
    };
    let result = |agent: &KeyName| {
        let own = preflights.clone().find(|signed| signed.statement.agent == *agent);
        let own = own.filter(|signed| !signed.statement.has_lapsed(proposal.kind, now));
        own.map(|signed| signed.statement.permits(accepted))
    };
    let ready = proposal.executor.iter().filter(|agent| result(agent) == Some(Ok(()))).count();
    let needed =
        if mutant::is("one-ready-host-is-enough") { 1 } else { proposal.executors_needed() };
    if ready >= needed {
        return None;
    }
    proposal.executor.iter().find_map(|agent| {
        let mut facts = vec![("agent", agent.to_string())];
        if proposal.kind == Kind::Run {
            facts.push(("ready", format!("{ready} of {needed}")));
        }
        match result(agent) {
            Some(Ok(())) => return None,
            None => facts.push(("state", "pending".to_owned())),
            Some(Err(PreflightFailure::Loss { loss, accepted })) => facts.extend([
                ("state", "loss-exceeded".to_owned()),
                ("loss", loss.to_string()),
                ("accepted", accepted.to_string()),
            ]),
            Some(Err(failure)) => {
                facts.extend([("state", "failed".to_owned()), ("cause", failure.to_string())]);
            }
        }
        Some(RuleRefused::new(rule_name(PREFLIGHT_RULE), &proposal.cluster, Some(id), facts).into())
    })
}

/// Evaluates the rule for a running decision by verified signatures only, as a cosigner does: the
/// leader may have made a preflight up.
pub(crate) fn refusal_by_signatures(
    state: &State,
    ledger: &Ledger,
    running: &Running,
    decided: LogTime,
) -> Option<Rejection> {
    let charter = ledger.history().charter_of_epoch(running.head().epoch)?;
    let id = running.proposal_id();
    let is_genuine = |signed: &&Signed<Preflight>| {
        signed.is_genuine(charter) || mutant::is("forged-preflight-counts")
    };
    let genuine = state.preflights(&id).iter().filter(is_genuine);
    refusal(charter, (running.proposal(), id), decided, genuine)
}
