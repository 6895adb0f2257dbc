//! The replicated state: the ledger, and everything that is not yet a leaf.
//!
//! It has only ordered maps, and no floats or clocks, so replicas that applied the same entries
//! have the same bytes. [`State::validate`] checks its invariants.

pub(crate) mod bar;
pub(crate) mod claim;
pub(crate) mod inputs;
pub(crate) mod preflight;
pub(crate) mod refusal;
pub(crate) mod request;
pub(crate) mod snapshot;
pub(crate) mod start_time;
pub(crate) mod times;
pub(crate) mod v2;
pub(crate) mod version;
pub(crate) mod vetoes;

use std::collections::{BTreeMap, BTreeSet};

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::agent_statement::Report;
use quorate_attest::id::{ClusterId, Digest, KeyName, ProposalId};
use quorate_attest::log_time::LogTime;
use quorate_attest::number::{DecisionNumber, LeafIndex};
use quorate_attest::shared::{Shared, SharedMap, Until};
use quorate_attest::signed::Signed;

use crate::encoding::versioned_borsh;
use crate::ledger::Ledger;
use crate::message::command::LogId;
use crate::notify::{Drafts, Outbox};
use crate::observation::Observations;
use crate::proposal::open::OpenProposals;
use crate::proposal::{OPEN_PER_CLUSTER, OPEN_PER_PROPOSER, OpenProposal};
use crate::state::claim::Claims;
use crate::state::inputs::DecisionInputs;
use crate::state::refusal::Refusals;
use crate::state::request::Requests;
use crate::state::v2::V2;
use crate::state::version::Versions;

/// Reports that are remembered per cluster, so that a repetition gets its first answer and a
/// conflict leaves evidence.
pub(crate) const REPORTS_KEPT: usize = 64;

/// An accepted report.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct TakenReport {
    /// The report.
    pub report: Signed<Report>,
    /// Its leaf; an inconclusive one has none.
    pub index: Option<LeafIndex>,
}

/// The replicated state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct State {
    pub(crate) applied: LogId,
    pub(crate) time: LogTime,
    pub(crate) versions: Versions,
    pub(crate) ledger: Option<Ledger>,
    pub(crate) open: OpenProposals,
    pub(crate) observations: Observations,
    pub(crate) claims: Claims,
    pub(crate) requests: Requests,
    pub(crate) refusals: Refusals,
    pub(crate) reports: Shared<BTreeMap<(ClusterId, DecisionNumber, KeyName), TakenReport>>,
    /// Operator statements that became leaves, until they expire, so that a repeat gets the same
    /// answer.
    pub(crate) recorded: Until<Digest, LeafIndex>,
    /// Decisions whose alarm was raised.
    pub(crate) stuck: BTreeSet<(ClusterId, DecisionNumber)>,
    /// The inputs of each running decision, unaffected by later observations.
    pub(crate) decided_on: Shared<BTreeMap<ClusterId, DecisionInputs>>,
    pub(crate) v2: V2,
}

versioned_borsh!(State {
    applied,
    time,
    versions,
    ledger,
    open,
    observations,
    claims,
    requests,
    refusals,
    reports,
    recorded,
    stuck,
    decided_on
} v2 if is_v2);

impl Default for State {
    fn default() -> Self {
        Self {
            applied: LogId::default(),
            time: LogTime::MIN,
            versions: Versions::default(),
            ledger: None,
            open: OpenProposals::default(),
            observations: Observations::default(),
            claims: Claims::default(),
            requests: Requests::default(),
            refusals: Refusals::default(),
            reports: Shared::default(),
            recorded: Until::default(),
            stuck: BTreeSet::new(),
            decided_on: Shared::default(),
            v2: V2::default(),
        }
    }
}

/// A broken invariant. It indicates a bug in this crate, never bad input.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{invariant} does not hold: {found}")]
pub struct InvariantBroken {
    /// The invariant.
    pub invariant: &'static str,
    /// The offending value.
    pub found: String,
}

impl State {
    /// Returns whether the rules of version 2 apply.
    pub(crate) fn is_v2(&self) -> bool {
        self.ledger.as_ref().is_some_and(Ledger::is_v2)
    }

    /// Returns the last entry applied.
    #[must_use]
    pub fn applied(&self) -> LogId {
        self.applied
    }

    /// Returns the log time, which is the highest timestamp so far.
    #[must_use]
    pub fn time(&self) -> LogTime {
        self.time
    }

    /// Returns the rules version in force, and those that the coordinators support.
    #[must_use]
    pub fn versions(&self) -> &Versions {
        &self.versions
    }

    /// Returns the ledger, or `None` before the first charter.
    #[must_use]
    pub fn ledger(&self) -> Option<&Ledger> {
        self.ledger.as_ref()
    }

    /// Returns the open proposals.
    #[must_use]
    pub fn open(&self) -> &SharedMap<ProposalId, Shared<OpenProposal>> {
        &self.open
    }

    /// Returns the agents' observations.
    #[must_use]
    pub fn observations(&self) -> &Observations {
        &self.observations
    }

    /// Returns the inputs of a cluster's running decision.
    #[must_use]
    pub fn decided_on(&self, cluster: &ClusterId) -> Option<&DecisionInputs> {
        self.decided_on.get(cluster)
    }

    /// Returns the claims.
    #[must_use]
    pub fn claims(&self) -> &Claims {
        &self.claims
    }

    /// Returns the outbox, which is empty under rules version 1.
    #[must_use]
    pub fn outbox(&self) -> &Shared<Outbox> {
        &self.v2.sections.outbox
    }

    /// Returns the drafts that alerts have opened.
    #[must_use]
    pub fn drafts(&self) -> &Drafts {
        &self.v2.sections.drafts
    }

    /// Returns the reports on a decision.
    pub fn reports<'a>(
        &'a self,
        cluster: &'a ClusterId,
        number: DecisionNumber,
    ) -> impl Iterator<Item = &'a TakenReport> {
        self.reports
            .iter()
            .filter(move |((of, on, _), _)| of == cluster && *on == number)
            .map(|(_, taken)| taken)
    }

    /// Checks the invariants that hold after every entry.
    pub fn validate(&self) -> Result<(), InvariantBroken> {
        let broken = |invariant, found: String| Err(InvariantBroken { invariant, found });
        if !self.requests.is_consistent() {
            return broken("requests are indexed by age", self.requests.len().to_string());
        }
        if !self.claims.is_consistent() {
            return broken("every claim has its agent's journal", String::new());
        }
        let Some(ledger) = &self.ledger else {
            return if self.open.is_empty() {
                Ok(())
            } else {
                broken("nothing is open before the first charter", self.open.len().to_string())
            };
        };
        for (id, open) in self.open.iter() {
            if open.id() != *id {
                return broken("a proposal is filed under its id", id.to_string());
            }
            if open.proposal().epoch != ledger.charter().epoch {
                return broken("an open proposal is of the epoch in force", id.to_string());
            }
            if ledger.history().ended(id).is_some() {
                return broken("an open proposal has not ended (veto-final)", id.to_string());
            }
            if self.open_in(&open.proposal().cluster) > OPEN_PER_CLUSTER
                || self.open_by(&open.proposal().proposer) > OPEN_PER_PROPOSER
            {
                return broken("open proposals are bounded", self.open.len().to_string());
            }
        }
        for (cluster, grounds) in self.decided_on.iter() {
            if !ledger.running(cluster).is_some_and(|running| running.has(grounds.number())) {
                return broken("decision inputs belong to a running decision", cluster.to_string());
            }
        }
        for (cluster, running) in ledger.all_running() {
            let slot = ledger.slot(cluster).map(|slot| (slot.token, slot.orders));
            if slot != Some((running.token(), running.orders(running.newest()))) {
                return broken(
                    "the running decision holds the slot (single-effect)",
                    cluster.to_string(),
                );
            }
        }
        Ok(())
    }

    pub(crate) fn open_in(&self, cluster: &ClusterId) -> usize {
        self.open.values().filter(|open| open.proposal().cluster == *cluster).count()
    }

    pub(crate) fn open_by(&self, proposer: &KeyName) -> usize {
        self.open.values().filter(|open| open.proposal().proposer == *proposer).count()
    }
}
