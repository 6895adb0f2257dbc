//! A declaration that is built and approved offline, and opened once there is a quorum again.
//!
//! When coordinators share hosts with members, one loss takes both quorums. The operators then sign
//! the declaration together with the new incarnation. The bundle gives no shortcut: it is opened like
//! any proposal, gets its own preflight, and waits for the grace and the veto window.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_attest::charter::Charter;
use quorate_attest::declaration::{Declaration, How};
use quorate_attest::id::{ClusterId, KeyName, MemberId, Sentence};
use quorate_attest::position::Position;
use quorate_attest::preflight::{ACCEPT_LOSS_PARAM, AcceptedLoss, Loss, MemberPosition};
use quorate_attest::proposal::{Param, Proposal};
use quorate_attest::remediation::Kind;
use quorate_attest::signed::{Signatures, Signed};
use quorate_attest::text::Statement;
use quorate_attest::vote::{Verdict, Vote};
use quorate_node::vote::Guard;
use quorate_proto::error_code::ErrorCode;
use quorate_proto::pb::v1::{OpenProposalRequest, ProposalState, SubmitVoteRequest};
use quorate_proto::shell;
use serde::{Deserialize, Serialize};

use super::declare::{DeclareOptions, add_default_method};
use super::{Draft, fetch, open_draft};
use crate::clock;
use crate::deployment::system::System;
use crate::failure::Failure;
use crate::names::last;
use crate::session::Session;
use crate::signing::Signer;

/// The default time in which a bundle must be opened: operators may be hours apart.
pub const VALID_FOR: Duration = Duration::from_secs(12 * 3_600);
/// The evidence for each dead member. The incarnation attests the same of its host.
const ATTESTATION: &str = "attest:powered-off";

/// The inputs of a bundle.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Request {
    /// The guarded cluster.
    pub cluster: ClusterId,
    /// The member that restarts alone. All others are declared dead.
    pub survivor: MemberId,
    /// The operator who will open the proposal.
    pub proposer: KeyName,
    /// The operators' reason.
    pub reason: Sentence,
    /// The accepted loss, or `None` for the loss that the positions show.
    pub accept_loss: Option<AcceptedLoss>,
    /// The time in which the proposal must be opened.
    pub valid_for: Duration,
}

impl Request {
    /// Creates a request with the default loss and validity.
    pub fn new(cluster: ClusterId, survivor: MemberId, by: KeyName, reason: Sentence) -> Self {
        Self { cluster, survivor, proposer: by, reason, accept_loss: None, valid_for: VALID_FOR }
    }
}

/// A `declare-dead` proposal, the positions that its loss rests on, and the approvals so far.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Stored", into = "Stored")]
pub struct Bundle {
    proposal: Proposal,
    positions: Vec<Signed<Position>>,
    votes: Option<Signed<Vote>>,
}

/// The stored form: the exact texts.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Stored {
    proposal: String,
    positions: Vec<String>,
    votes: Option<String>,
}

impl From<Bundle> for Stored {
    fn from(bundle: Bundle) -> Self {
        let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
        Self {
            proposal: bundle.proposal.text(),
            positions: bundle.positions.iter().map(|signed| text(signed.to_bytes())).collect(),
            votes: bundle.votes.map(|signed| text(signed.to_bytes())),
        }
    }
}

impl TryFrom<Stored> for Bundle {
    type Error = String;

    fn try_from(stored: Stored) -> Result<Self, String> {
        fn note<S: Statement>(text: &str) -> Result<Signed<S>, String> {
            Signed::parse(text.as_bytes()).map_err(|error| format!("{}: {error}", S::FIRST_LINE))
        }
        Ok(Self {
            proposal: Proposal::parse(&stored.proposal)
                .map_err(|error| format!("the declaration: {error}"))?,
            positions: stored.positions.iter().map(|it| note(it)).collect::<Result<_, _>>()?,
            votes: stored.votes.as_deref().map(note).transpose()?,
        })
    }
}

/// The content of a bundle, verified against the charter under which it will be opened.
#[derive(Debug)]
#[non_exhaustive]
pub struct Review {
    /// The member that restarts alone.
    pub survivor: MemberId,
    /// The members that are declared dead.
    pub dead: Vec<MemberId>,
    /// Every member's last known position.
    pub positions: Vec<MemberPosition>,
    /// The loss that follows from them.
    pub loss: Loss,
    /// The loss that the proposal accepts.
    pub accepted: AcceptedLoss,
    /// The operators who have approved.
    pub approved_by: Vec<KeyName>,
}

/// Returns whether a bundle can recover `cluster`. Other systems need parameters for a new host.
pub fn is_supported(charter: &Charter, cluster: &ClusterId) -> bool {
    let system = charter.cluster(cluster).and_then(|line| System::of(line.adapter.as_str()));
    system == Some(System::Etcd) && charter.fails_closed(cluster)
}

/// Returns the only member of `cluster` that is left, if all others were on the `lost` hosts.
///
/// `kept` and `lost` are coordinator ids. A member on any other host may be running, and one that is
/// `tombstoned` counts as neither left nor lost.
pub fn sole_survivor(
    charter: &Charter,
    cluster: &ClusterId,
    (kept, lost): (&[u64], &[u64]),
    tombstoned: &BTreeSet<MemberId>,
) -> Option<MemberId> {
    let is_on = |hosts: &[u64], member: &MemberId| {
        let mut agents = charter.agents(cluster).filter(|line| line.member == *member);
        agents.any(|line| charter.host_of(line.key.name()).is_some_and(|id| hosts.contains(&id)))
    };
    let members = charter.members(cluster).map(|line| &line.member);
    let (gone, left): (Vec<&MemberId>, Vec<&MemberId>) = members
        .filter(|member| !tombstoned.contains(*member))
        .partition(|member| is_on(lost, member));
    let [survivor] = left[..] else { return None };
    (!gone.is_empty() && is_on(kept, survivor)).then(|| survivor.clone())
}

impl Bundle {
    /// Builds the declaration under `charter`. Of `positions`, each agent's newest genuine one counts.
    ///
    /// # Errors
    /// The declaration is invalid, or the known loss exceeds the accepted one.
    pub fn new(
        request: Request,
        charter: &Charter,
        positions: &[Signed<Position>],
    ) -> Result<Self, Failure> {
        let Request { cluster, survivor, proposer, reason, accept_loss, valid_for } = request;
        let mut positions = positions.to_vec();
        positions.retain(|signed| member_of(signed, charter, &cluster).is_some());
        let known = last_known(charter, &cluster, &positions);
        let loss = loss_of(&known, &survivor);
        let accepted = accept_loss.unwrap_or(AcceptedLoss::UpTo(loss));
        if !accepted.covers(loss) {
            let message = format!("the data loss would be {loss}, and the plan accepts {accepted}");
            return Err(Failure::known(ErrorCode::RuleRefused, message)
                .with("rule", "preflight")
                .with("loss", loss)
                .help(format!("give --accept-loss {loss}, or leave the option out")));
        }
        let dead = || known.iter().filter(|line| line.member != survivor);
        let options = DeclareOptions {
            survivor: Some(survivor.clone()),
            dead: dead().map(|line| format!("{}={ATTESTATION}", line.member)).collect(),
            ..DeclareOptions::default()
        };
        // The new incarnation knows no positions, so the binding preflight takes them from the text.
        let heights = dead().filter_map(|line| {
            line.last_known.map(|(position, _)| format!("height {} {position}", line.member))
        });
        let accepts = charter.is_v2().then(|| format!("{ACCEPT_LOSS_PARAM} {accepted}"));
        let invalid = |error: String| Failure::usage(format!("invalid declaration: {error}"));
        let target = format!("cluster:{cluster}").parse();
        let target = target.map_err(|error| invalid(format!("{error}")))?;
        let mut draft = Draft::new(Kind::DeclareDead, target, cluster, reason);
        draft.params = options.params()?;
        for line in heights.chain(accepts) {
            draft.params.push(line.parse::<Param>().map_err(|error| invalid(error.to_string()))?);
        }
        draft.expires = Some(valid_for);
        add_default_method(&mut draft, charter);
        Ok(Self { proposal: open_draft(draft, charter, proposer)?, positions, votes: None })
    }

    /// Returns the proposal.
    pub fn proposal(&self) -> &Proposal {
        &self.proposal
    }

    /// Verifies the bundle against `charter` and summarises it. The file may have been edited.
    ///
    /// # Errors
    /// It is not a declaration under that charter, or a signature is invalid.
    pub fn review(&self, charter: &Charter) -> Result<Review, Failure> {
        let proposal = &self.proposal;
        let wrong = |why: &str| {
            Failure::unverified(format!("the declaration for {} {why}", proposal.cluster))
                .help("use an unedited copy of the plan")
        };
        if (&proposal.origin, proposal.charter) != (&charter.origin, charter.id()) {
            return Err(wrong("belongs to another charter"));
        }
        let declaration = Declaration::of(charter, proposal)
            .map_err(|refused| wrong(&format!("is invalid: {refused}")))?
            .filter(|it| proposal.kind == Kind::DeclareDead && it.fenced.is_empty())
            .filter(|it| it.dead.values().all(|dead| matches!(dead.how, How::Attest(_))))
            .ok_or_else(|| wrong("is not a declare-dead with attestations"))?;
        let is_forged = |signed| member_of(signed, charter, &proposal.cluster).is_none();
        if self.positions.iter().any(is_forged) {
            return Err(wrong("has a position that its agent did not sign"));
        }
        let mut approved_by = Vec::new();
        if let Some(votes) = &self.votes {
            let keys = votes.verify_strict(Signatures::Verify, |it| charter.operator_of_line(it));
            let keys =
                keys.ok().filter(|_| votes.statement == Vote::on(proposal, Verdict::Approve));
            let keys = keys.ok_or_else(|| wrong("has an invalid approval"))?;
            approved_by.extend(keys.into_iter().map(|key| key.name().clone()));
        }
        let positions = last_known(charter, &proposal.cluster, &self.positions);
        Ok(Review {
            loss: loss_of(&positions, &declaration.survivor),
            accepted: AcceptedLoss::of(proposal),
            survivor: declaration.survivor,
            dead: declaration.dead.into_keys().collect(),
            positions,
            approved_by,
        })
    }

    /// Adds an operator's approval, which `guard` records first. Signing twice changes nothing.
    ///
    /// # Errors
    /// The guard refuses.
    pub fn approve(&mut self, signer: &Signer, guard: &Guard) -> Result<(), Failure> {
        let own = guard.sign_vote_on(signer.inner(), &self.proposal, Verdict::Approve)?;
        self.add(own);
        Ok(())
    }

    /// Returns the number of approvals.
    pub fn approvals(&self) -> usize {
        self.votes.as_ref().map_or(0, |votes| votes.lines.len())
    }

    /// Adds the approvals of another copy. A bundle that was just built yields to an earlier one
    /// that asks the same and is still valid, so that repeating a command loses no approval.
    pub fn merge(&mut self, other: &Self) {
        let (own, theirs) = (&self.proposal, &other.proposal);
        let asks_the_same = (own.charter, &own.cluster, &own.proposer, &own.param)
            == (theirs.charter, &theirs.cluster, &theirs.proposer, &theirs.param);
        if let Some(votes) = other.votes.clone().filter(|_| own == theirs) {
            self.add(votes);
        } else if asks_the_same && self.votes.is_none() && theirs.expires.get() > clock::now_ms() {
            self.clone_from(other);
        }
    }

    fn add(&mut self, mut votes: Signed<Vote>) {
        votes.lines.extend(self.votes.take().into_iter().flat_map(|before| before.lines));
        self.votes = Some(Signed::new(votes.statement, votes.lines));
    }

    /// Opens the proposal and submits its approvals. Steps that are done already are skipped.
    ///
    /// # Errors
    /// The caller is not the proposer, or the coordinators refuse.
    pub async fn submit(&self, session: &Session) -> Result<(), Failure> {
        let id = self.proposal.id().to_string();
        let state = match fetch(session, &id).await {
            Ok((_, shown)) => shown.state(),
            Err(failure) if failure.reason == ErrorCode::UnknownProposal.reason() => {
                self.open(session).await?;
                ProposalState::Open
            }
            Err(failure) => return Err(failure),
        };
        if let Some(votes) = self.votes.as_ref().filter(|_| state == ProposalState::Open) {
            let request = SubmitVoteRequest { note: votes.to_bytes(), ..Default::default() };
            session.client.submit_vote(request).await?;
        }
        Ok(())
    }

    async fn open(&self, session: &Session) -> Result<(), Failure> {
        let proposer = &self.proposal.proposer;
        if session.identity.as_ref().is_none_or(|own| own.key_name() != *proposer) {
            let name = last(proposer.as_str());
            let message = format!("only {name}, who made the plan, can open its declaration");
            return Err(Failure::known(ErrorCode::RoleNotAllowed, message).help(format!(
                "run this command as {name}, or propose a new declaration as `{}` advises",
                shell::quorate("status")
            )));
        }
        let text = self.proposal.text().into_bytes();
        let opened =
            session.client.open_proposal(OpenProposalRequest { text, ..Default::default() });
        opened.await.map(drop).map_err(|error| {
            let failure = Failure::from(error);
            if failure.reason != ErrorCode::ExpiryOutOfRange.reason() {
                return failure;
            }
            let status = shell::quorate("status");
            failure.help(format!("the plan's declaration has expired; `{status}` prints a new one"))
        })
    }
}

/// Returns the member whose agent signed `position`. Its origin is that of the lost incarnation.
fn member_of<'c>(
    position: &Signed<Position>,
    charter: &'c Charter,
    cluster: &ClusterId,
) -> Option<&'c MemberId> {
    let said = &position.statement;
    let line = charter.agent(&said.agent).filter(|line| line.cluster == *cluster)?;
    let own = |signature: &_| charter.agent_of_line(signature).filter(|it| *it == &line.key);
    let is_genuine = said.cluster == *cluster
        && said.origin.network == charter.origin.network
        && position.verify_strict(Signatures::Verify, own).is_ok();
    is_genuine.then_some(&line.member)
}

/// Returns one line for each member of `cluster`, from positions that have been verified.
fn last_known(
    charter: &Charter,
    cluster: &ClusterId,
    positions: &[Signed<Position>],
) -> Vec<MemberPosition> {
    let line = |member: &MemberId| {
        let is_own = |it: &&Position| charter.agent(&it.agent).is_some_and(|a| a.member == *member);
        let own = positions.iter().map(|signed| &signed.statement).filter(is_own);
        let newest = own.max_by_key(|it| it.observed);
        MemberPosition {
            member: member.clone(),
            last_known: newest.map(|it| (it.position, it.observed)),
        }
    };
    charter.members(cluster).map(|it| line(&it.member)).collect()
}

fn loss_of(positions: &[MemberPosition], survivor: &MemberId) -> Loss {
    let number = |line: &MemberPosition| line.last_known.map(|(position, _)| position);
    let kept = positions.iter().find(|line| line.member == *survivor).and_then(number);
    Loss::between(kept, positions.iter().filter(|line| line.member != *survivor).map(number))
}
