//! The consent that is in force on one host.

use std::sync::{Arc, OnceLock};

use quorate_attest::charter::Charter;
use quorate_attest::id::{ClusterId, KeyName, ProposalId};
use quorate_attest::key::VerifierKey;
use quorate_attest::leaf::{Decision, Leaf};
use quorate_attest::mutant;
use quorate_attest::number::DecisionNumber;
use quorate_attest::preflight;
use quorate_attest::proof::TlogProof;
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signed;
use quorate_attest::vote::Vote;
use tokio::sync::watch;

use super::{Consent, Facts, Refusal, is_verifiable};
use crate::log::quorum::Quorum;

/// A host's settings, and the operators that it has adopted for lack of any. Clones share those.
#[derive(Debug, Clone, Default)]
pub(crate) struct HostConsent {
    settings: Option<Arc<Consent>>,
    /// The operators of the host's party in the first charter with parties. Before that charter the
    /// host obeyed any decision, so believing it widens nothing.
    adopted: Arc<OnceLock<Vec<VerifierKey>>>,
    /// The newest decision that the settings have refused since the agent started, for `doctor`.
    last_refused: watch::Sender<Option<String>>,
}

impl HostConsent {
    pub(crate) fn new(settings: Consent) -> Self {
        Self { settings: Some(Arc::new(settings)), ..Self::default() }
    }

    /// Remembers that the settings have refused `decision`.
    pub(crate) fn note_refused(&self, decision: &Decision) {
        let Proposal { kind, target, .. } = &decision.proposal;
        let text = format!("decision {} ({kind} {target})", decision.token());
        self.last_refused.send_replace(Some(text));
    }

    /// Describes the decision that they have refused last.
    pub(crate) fn last_refused(&self) -> Option<String> {
        self.last_refused.borrow().clone()
    }

    /// Returns the adopted operators, once a charter has had parties.
    pub(crate) fn adopted(&self) -> Option<&[VerifierKey]> {
        self.adopted.get().map(Vec::as_slice)
    }

    /// Restores the operators that an earlier run has adopted.
    pub(crate) fn restore(&self, operators: Vec<VerifierKey>) {
        self.adopted.get_or_init(|| operators);
    }

    /// Adopts the operators of the party of `agent`, unless the host knows its own already.
    pub(crate) fn follow(&self, charter: &Charter, agent: &KeyName) {
        let is_listed = self.settings.as_ref().is_some_and(|it| it.operators.is_some());
        if !is_listed && let Some(operators) = operators_of(charter, agent) {
            self.restore(operators);
        }
    }

    /// Returns the rules of the host of `agent`, or `None` if it executes every decision.
    pub(crate) fn in_force(&self, charter: &Charter, agent: &KeyName) -> Option<Consent> {
        self.follow(charter, agent);
        if self.settings.is_none() && self.adopted().is_none() {
            return None;
        }
        let mut consent = self.settings.as_deref().cloned().unwrap_or_default();
        consent.operators = consent.operators.or_else(|| self.adopted.get().cloned());
        if mutant::is("consent-by-charter") {
            consent.operators = Some(operators_of(charter, agent)?);
        }
        Some(consent)
    }

    /// Returns the owner's refusal of a `run` that has these `votes`. It comes before the check, which gets the
    /// proposed values too.
    pub(crate) fn refusal_of_run(
        &self,
        (charter, agent): (&Charter, &KeyName),
        proposal: &Proposal,
        votes: Option<&Signed<Vote>>,
    ) -> Option<Refusal> {
        let consent = self.in_force(charter, agent).filter(|_| proposal.kind == Kind::Run)?;
        let is_approved = votes.is_some_and(|votes| consent.is_approved(proposal, votes));
        consent.judge_all(proposal, Facts { is_approved, is_verified: false }).err()
    }

    /// Returns why `agent` must not vote for `proposal`: its host would refuse the decision.
    pub(crate) fn bars_vote(
        &self,
        charter: &Charter,
        agent: &KeyName,
        proposal: &Proposal,
    ) -> Option<Refusal> {
        // The other hosts may need this vote for their own bans.
        let is_shared = proposal.kind.changes_bans() && proposal.executor.len() > 1;
        if is_shared || !proposal.executor.contains(agent) {
            return None;
        }
        // A binding preflight holds the decision back until the own operator has voted. The voter
        // verifies the grounds anyway.
        let is_approved = preflight::is_required(charter, proposal);
        let facts = Facts { is_approved, is_verified: true };
        self.in_force(charter, agent)?.judge(proposal.kind, facts).err()
    }

    /// Returns why `agent` must not open `proposal` by itself. Refused decisions would use up the
    /// target's retry cap, which the owner's own action then needs.
    pub(crate) fn bars_opening(
        &self,
        charter: &Charter,
        agent: &KeyName,
        proposal: &Proposal,
    ) -> Option<String> {
        if proposal.executor.contains(agent) {
            return self.bars_vote(charter, agent, proposal).map(|why| why.to_string());
        }
        let is_foreign = charter.has_parties() && !is_verifiable(proposal.kind);
        is_foreign.then(|| "only its executor knows whether that host's owner allows it".to_owned())
    }

    /// Returns whether the host of `agent` takes a part in decision `number` that is no execution.
    pub(crate) async fn allows_decided(
        &self,
        (charter, agent): (&Charter, &KeyName),
        quorum: &dyn Quorum,
        (cluster, number, id): (&ClusterId, DecisionNumber, ProposalId),
        kind: Kind,
    ) -> bool {
        let Some(consent) = self.in_force(charter, agent) else { return true };
        let judge = |is_approved| consent.judge(kind, Facts { is_approved, is_verified: false });
        let Err(Refusal::NeedsOperator { .. }) = judge(false) else { return judge(false).is_ok() };
        let decision = decision_of(quorum, cluster, number, id).await;
        decision.is_some_and(|it| consent.is_approved(&it.proposal, &it.votes))
    }

    /// Decides whether the host of `agent` takes a part in the open `proposal`, by its votes so far.
    pub(crate) async fn judge_open(
        &self,
        (charter, agent): (&Charter, &KeyName),
        quorum: &dyn Quorum,
        proposal: &Proposal,
    ) -> Result<(), Refusal> {
        let Some(consent) = self.in_force(charter, agent) else { return Ok(()) };
        let judge =
            |is_approved| consent.judge_all(proposal, Facts { is_approved, is_verified: false });
        let Err(Refusal::NeedsOperator { .. }) = judge(false) else { return judge(false) };
        let votes = quorum.approvals(&proposal.id()).await;
        judge(votes.is_some_and(|votes| consent.is_approved(proposal, &votes)))
    }
}

/// Returns the operators with full rights in the party of `agent`, if it has a party.
fn operators_of(charter: &Charter, agent: &KeyName) -> Option<Vec<VerifierKey>> {
    let party = charter.party_of(agent)?;
    let own = charter.operator.iter().filter(|line| {
        line.domain.as_ref() == Some(&party) && !charter.only_votes(line.key.name())
    });
    Some(own.map(|line| line.key.clone()).collect())
}

/// Fetches the decision on the proposal `id`, which the caller has from the verified log. The id binds
/// the proposal's text, and the caller verifies the votes that it relies on.
pub(crate) async fn decision_of(
    quorum: &dyn Quorum,
    cluster: &ClusterId,
    number: DecisionNumber,
    id: ProposalId,
) -> Option<Decision> {
    let offered = quorum.certificate(cluster, number).await.ok()?;
    let proof = TlogProof::parse(&offered.bytes).ok()?;
    let Ok(Leaf::Decision(decision)) = Leaf::parse(proof.entry().ok()?) else { return None };
    (decision.proposal.id() == id).then_some(decision)
}
