//! Checks of a decision that need no history: text, votes and times (R1 to R4, R6, R12).
//!
//! Log validation and certificate verification share them, so they cannot disagree (*authority*).

use std::collections::BTreeSet;

use super::{LeafRefused, can_be_vetoed};
use crate::charter::Charter;
use crate::declaration::{Declaration, How, Readmission};
use crate::id::{CharterId, KeyName, MemberId, Origin, ProposalId};
use crate::ladder::Rung;
use crate::leaf::Decision;
use crate::number::Epoch;
use crate::proposal::{Proposal, TTL_PARAM, Target};
use crate::quorum::{Electorate, Silenced, Tally};
use crate::remediation::Kind;
use crate::signed::{Signatures, Signed};
use crate::start::StartKind;
use crate::vote::{Vote, VoteChoice};

/// R1: origin and epoch in force.
pub(crate) fn check_in_force(
    charter: &Charter,
    origin: &Origin,
    epoch: Epoch,
) -> Result<(), LeafRefused> {
    if *origin != charter.origin {
        let (expected, found) = (charter.origin.clone(), origin.clone());
        return Err(LeafRefused::OtherOrigin { expected, found });
    }
    if epoch != charter.epoch {
        return Err(LeafRefused::OtherEpoch { expected: charter.epoch, found: epoch });
    }
    Ok(())
}

/// Validates a proposal without the log, as the state machine does before opening it.
///
/// # Errors
/// It names another charter, an unknown executor or member, a parameter of another kind or an
/// invalid time to live, or it breaks R12.
pub fn judge_proposal(
    charter: &Charter,
    charter_id: CharterId,
    proposal: &Proposal,
) -> Result<(), LeafRefused> {
    check_in_force(charter, &proposal.origin, proposal.epoch)?;
    if proposal.charter != charter_id {
        let (expected, found) = (charter_id, proposal.charter);
        return Err(LeafRefused::OtherCharter { expected, found });
    }
    charter.check_reason(&proposal.reason).map_err(crate::leaf::LeafError::from)?;
    let cluster = &proposal.cluster;
    if charter.cluster(cluster).is_none() {
        return Err(LeafRefused::UnknownCluster { cluster: cluster.clone() });
    }
    let (kind, found) = (proposal.kind, proposal.executor.len());
    if (kind == Kind::Abandon) != (found == 0) {
        return Err(LeafRefused::Executors { kind, found });
    }
    for executor in &proposal.executor {
        if charter.agent(executor).is_none_or(|agent| agent.cluster != *cluster) {
            let (executor, cluster) = (executor.clone(), cluster.clone());
            return Err(LeafRefused::ExecutorUnknown { executor, cluster });
        }
    }
    validate_target(charter, proposal)?;
    validate_params(charter, proposal)?;
    if kind == Kind::Run {
        charter.check_run(proposal)?;
    }
    if kind == Kind::Abandon {
        if !matches!(proposal.target(), Target::Decision(_)) {
            return Err(LeafRefused::NothingToAbandon { holder: None });
        }
        if proposal.single("stopped").is_none() {
            return Err(LeafRefused::AbandonWithoutStop);
        }
    }
    Declaration::of(charter, proposal)?;
    if let Some(start) = StartKind::of(charter, proposal) {
        let stops = Declaration::hows(proposal).filter(|(_, how)| matches!(how, How::Stop(_)));
        if let Some(param) = start.forbidden(proposal, &stops.map(|(member, _)| member).collect()) {
            return Err(LeafRefused::ParamElsewhere { kind, param });
        }
    }
    Readmission::of(charter, proposal)?;
    Ok(())
}

/// Requires a member target to be `member:<id>` and in the roster, unless it is being added. The
/// floor, electorate and tombstones depend on that form (*floor*, *dead-stays-dead*).
fn validate_target(charter: &Charter, proposal: &Proposal) -> Result<(), LeafRefused> {
    let (kind, target) = (proposal.kind, &proposal.target);
    let known = |member: &MemberId| charter.member(&proposal.cluster, member).is_some();
    let reads = match proposal.target() {
        Target::Member(member) => kind == Kind::AddMember || known(&member),
        Target::Key(_) | Target::Decision(_) => !kind.acts_on_a_member(),
        Target::Other => {
            let is_bare = target.as_str().parse().is_ok_and(|member| known(&member));
            let is_misspelt = target.as_str().starts_with("member:");
            !kind.acts_on_a_member() && !is_bare && !is_misspelt
        }
    };
    if reads { Ok(()) } else { Err(LeafRefused::TargetNoMember { kind, target: target.clone() }) }
}

/// Allows a parameter that rules read only on the kinds that they read it for, so that it has no
/// effect that voters cannot see (*authority*, *floor*). Other parameters belong to adapters.
fn validate_params(charter: &Charter, proposal: &Proposal) -> Result<(), LeafRefused> {
    let kind = proposal.kind;
    let declares = Declaration::declares(proposal);
    let belongs = [
        ("dead", declares),
        ("fenced", declares),
        ("identity", declares),
        ("survivor", declares),
        ("stopped", kind == Kind::Abandon),
        (TTL_PARAM, kind.may_end_by_itself()),
    ];
    for (param, belongs) in belongs {
        if !belongs && proposal.params(param).next().is_some() {
            return Err(LeafRefused::ParamElsewhere { kind, param });
        }
    }
    if let Some(rung) = Rung::of(proposal)? {
        let mut pinned = charter.playbook.iter();
        if !pinned.any(|line| line.playbook == rung.playbook && line.digest == rung.digest) {
            let (playbook, digest) = (rung.playbook, rung.digest);
            return Err(LeafRefused::PlaybookNotPinned { playbook, digest });
        }
    }
    if proposal.lacks_ttl() { Err(LeafRefused::TimeToLive { kind }) } else { Ok(()) }
}

/// Validates a decision without the log: R1 except log time, R2, R3, R4, R6 and R12.
///
/// `silenced` and `equivocators` are the voters that the log excludes.
pub fn judge_authority(
    charter: &Charter,
    charter_id: CharterId,
    decision: &Decision,
    silenced: Silenced<'_>,
    equivocators: &BTreeSet<KeyName>,
    signatures: Signatures,
) -> Result<Tally, LeafRefused> {
    let known = (decision, decision.proposal.id());
    validate_authority_known(charter, charter_id, known, silenced, equivocators, signatures)
}

/// Like [`judge_authority`], with the proposal's id already computed.
pub(super) fn validate_authority_known(
    charter: &Charter,
    charter_id: CharterId,
    (decision, id): (&Decision, ProposalId),
    silenced: Silenced<'_>,
    equivocators: &BTreeSet<KeyName>,
    signatures: Signatures,
) -> Result<Tally, LeafRefused> {
    check_in_force(charter, &decision.origin, decision.epoch)?;
    let proposal = &decision.proposal;
    if proposal.cluster != decision.cluster {
        let (leaf, inner) = (decision.cluster.clone(), proposal.cluster.clone());
        return Err(LeafRefused::OtherCluster { leaf, inner });
    }
    judge_proposal(charter, charter_id, proposal)?;
    let approvers =
        validate_votes(charter, (proposal, id), &decision.votes, VoteChoice::Approve, signatures)?;
    let Some(electorate) = Electorate::of_proposal(charter, proposal, silenced) else {
        return Err(LeafRefused::UnknownCluster { cluster: decision.cluster.clone() });
    };
    let tally = electorate.tally(&approvers, &BTreeSet::new(), equivocators);
    let unconfirmed = charter.unconfirmed_members(proposal, |agent| approvers.contains(agent));
    if !tally.is_won() || !unconfirmed.is_empty() {
        let missing = u32::try_from(unconfirmed.len()).unwrap_or(u32::MAX);
        return Err(LeafRefused::TooFewApprovals {
            kind: proposal.kind,
            have: tally.have,
            need: tally.need.max(tally.have.saturating_add(missing)),
            operators_have: tally.operators_have,
            operators_need: tally.operators_need,
        });
    }
    validate_times(charter, decision, &electorate, &approvers)?;
    let attests = Declaration::of(charter, proposal)?.is_some_and(|told| told.needs_attestation());
    let attests = attests || charter.attests_hosts(proposal);
    let (need, found) = (charter.operators_needed(2), tally.operators_have);
    if attests && found < need {
        return Err(if charter.has_parties() {
            LeafRefused::TooFewOperators { need, found }
        } else {
            LeafRefused::AttestationUnsupported { found }
        });
    }
    Ok(tally)
}

/// R2 and R3: checks the vote text and returns its signers.
pub(super) fn validate_votes(
    charter: &Charter,
    (proposal, id): (&Proposal, ProposalId),
    votes: &Signed<Vote>,
    verdict: VoteChoice,
    signatures: Signatures,
) -> Result<BTreeSet<KeyName>, LeafRefused> {
    if votes.statement != Vote::on_known(id, proposal, verdict) {
        return Err(LeafRefused::OtherVote { verdict });
    }
    let what = match verdict {
        VoteChoice::Approve => "approve note",
        VoteChoice::Reject => "reject note",
    };
    let signers = votes
        .verify_strict(signatures, |line| charter.validator_of_line(&proposal.cluster, line))
        .map_err(|source| LeafRefused::Lines { what, source })?;
    Ok(signers.into_iter().map(|key| key.name().clone()).collect())
}

/// R6, the start window of the class, and the delay of a declaration.
fn validate_times(
    charter: &Charter,
    decision: &Decision,
    electorate: &Electorate,
    approvers: &BTreeSet<KeyName>,
) -> Result<(), LeafRefused> {
    let Decision { time, approved, not_before, expires, ref proposal, .. } = *decision;
    if !(approved <= time && time <= not_before && not_before < expires) {
        return Err(LeafRefused::TimesOutOfOrder { approved, time, not_before, expires });
    }
    let ends = approved.saturating_add(electorate.policy.veto);
    if time < ends && can_be_vetoed(charter, proposal, |name| approvers.contains(name)) {
        return Err(LeafRefused::VetoWindowOpen { ends, time });
    }
    if decision.continues.is_none() {
        let (outlives, found) = if charter.keeps_start_window(proposal) {
            (time >= proposal.expires, time)
        } else {
            (expires > proposal.expires, expires)
        };
        if outlives {
            return Err(LeafRefused::OutlivesProposal { max: proposal.expires, found });
        }
    }
    let max = not_before.saturating_add(charter.start_window(proposal));
    if expires > max {
        return Err(LeafRefused::OutlivesWindow { class: electorate.class, max, found: expires });
    }
    let min = charter.earliest_start(proposal, time);
    // Only the log shows whether a continuation is a rollback, which does not wait again.
    let may_roll_back = decision.continues.is_some() && charter.is_v2();
    if not_before < min && !may_roll_back {
        return Err(LeafRefused::StartsTooEarly { min, found: not_before });
    }
    Ok(())
}
