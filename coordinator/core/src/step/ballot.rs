//! Applies votes.
//!
//! A key counts once. A conflicting vote by the same key is equivocation: its evidence becomes a
//! leaf and neither vote counts, in whichever order they arrived.

use quorate_attest::evidence::{Evidence, EvidenceKind};
use quorate_attest::id::ProposalId;
use quorate_attest::key::VerifierKey;
use quorate_attest::leaf::{Leaf, VoidCause};
use quorate_attest::note::{Note, SignatureLine};
use quorate_attest::number::LeafIndex;
use quorate_attest::quorum::Electorate;
use quorate_attest::shared::Shared;
use quorate_attest::signed::Signed;
use quorate_attest::text::Statement;
use quorate_attest::vote::Vote;

use crate::evaluate::Count;
use crate::message::effect::{Alarm, Effect};
use crate::message::outcome::{Novelty, Outcome, ProposalStatus};
use crate::message::rejection::Rejection;
use crate::proposal::OPEN_FOR_MAX;
use crate::step::Step;

/// The result of counting one signature of a vote.
enum CountResult {
    New,
    Repeated,
    Equivocation(Rejection),
}

impl Step<'_> {
    /// Counts the lines of a vote.
    pub(crate) fn vote(&mut self, signed: &Signed<Vote>) -> Result<Outcome, Rejection> {
        let vote = &signed.statement;
        self.check_in_force(&vote.origin, vote.epoch)?;
        let id = vote.proposal;
        let (electorate, voters) = self.voters(signed, id)?;
        let (mut novelty, mut equivocation) = (Novelty::Repeated, None);
        for (key, line) in voters.iter().zip(&signed.lines) {
            match self.count(vote, key, line)? {
                CountResult::New => novelty = Novelty::New,
                CountResult::Repeated => {}
                CountResult::Equivocation(rejection) => equivocation = Some(rejection),
            }
        }
        let standing = self.recount(id, &electorate)?;
        match equivocation {
            Some(rejection) => Err(rejection),
            None => Ok(Outcome::Voted { proposal: id, novelty, standing }),
        }
    }

    /// Returns the electorate and the vote's signers, each of which must be known and eligible.
    fn voters(
        &self,
        signed: &Signed<Vote>,
        id: ProposalId,
    ) -> Result<(Shared<Electorate>, Vec<VerifierKey>), Rejection> {
        let open = self.state.open.get(&id).ok_or_else(|| self.closed(id))?;
        let ledger = self.ledger()?;
        let cluster = &open.proposal().cluster;
        let electorate =
            open.electorate(ledger).ok_or(Rejection::UnknownProposal { proposal: id })?;
        let expected = open.vote(signed.statement.verdict);
        let mut voters = Vec::with_capacity(signed.lines.len());
        for line in &signed.lines {
            let key = ledger
                .charter()
                .validator_of_line(cluster, line)
                .ok_or_else(|| self.unknown_validator(&line.name))?;
            if !electorate.has(key.name()) {
                return Err(Rejection::RoleNotAllowed {
                    name: key.name().to_string(),
                    admits: "the proposal's electorate".to_owned(),
                });
            }
            // A first vote must match the proposal exactly. A second one may be evidence instead.
            if signed.statement != expected && open.votes().of(key.name()).is_none() {
                let (have, min) = (signed.statement.expires, self.now());
                let max = min.saturating_add(OPEN_FOR_MAX);
                if have < min || max < have {
                    return Err(Rejection::ExpiryOutOfRange { have, min, max });
                }
                return Err(Rejection::WrongProposal { proposal: id, field: "expires".to_owned() });
            }
            voters.push(key.clone());
        }
        if voters.is_empty() {
            return Err(Rejection::malformed("signature", "a vote has at least one line"));
        }
        Ok((electorate, voters))
    }

    fn count(
        &mut self,
        vote: &Vote,
        key: &VerifierKey,
        line: &SignatureLine,
    ) -> Result<CountResult, Rejection> {
        let id = vote.proposal;
        let open = self.state.open.get(&id).ok_or_else(|| self.closed(id))?;
        if let Some(evidence) = open.struck(key.name()) {
            let key = key.name().clone();
            return Ok(CountResult::Equivocation(Rejection::Equivocation {
                key,
                proposal: id,
                evidence,
            }));
        }
        let Some((said, first)) = open.votes().of(key.name()) else {
            let limit = self.charter()?.version().limits().votes;
            if open.number_of(vote.verdict) >= limit {
                return Err(Rejection::Overloaded {
                    cluster: open.proposal().cluster.clone(),
                    limit: limit as u64,
                    next_allowed: open.proposal().expires,
                });
            }
            let (name, verdict) = (key.name().clone(), vote.verdict);
            self.state.open.change(id, |open| open.count(name, verdict, line));
            return Ok(CountResult::New);
        };
        let before = open.vote(said);
        if before == *vote {
            return Ok(CountResult::Repeated);
        }
        let first = Note { text: before.text(), lines: vec![first] };
        let second = Note { text: vote.text(), lines: vec![line.clone()] };
        let evidence = self.evidence(EvidenceKind::Vote, key, first, second)?;
        self.state.open.change(id, |open| open.strike(key.name(), evidence));
        let key = key.name().clone();
        Ok(CountResult::Equivocation(Rejection::Equivocation { key, proposal: id, evidence }))
    }

    /// Records two conflicting statements of one key.
    pub(super) fn evidence(
        &mut self,
        kind: EvidenceKind,
        key: &VerifierKey,
        first: Note,
        second: Note,
    ) -> Result<LeafIndex, Rejection> {
        let (a, b) = if first.text < second.text { (first, second) } else { (second, first) };
        let charter = self.charter()?;
        let leaf = Leaf::Evidence(Evidence {
            origin: charter.origin.clone(),
            epoch: charter.epoch,
            time: self.now(),
            kind,
            key: key.clone(),
            prefix: None,
            proof: Vec::new(),
            a,
            b,
        });
        let index = self.append(&leaf)?;
        let alarm = Alarm::Equivocation { key: key.name().clone(), evidence: index };
        self.effects.push(Effect::Raise(alarm));
        Ok(index)
    }

    /// Updates the approval, or ends a lost proposal, after its votes changed. Votes and evidence
    /// do not change the electorate, so the caller's is reused.
    fn recount(
        &mut self,
        id: ProposalId,
        electorate: &Electorate,
    ) -> Result<ProposalStatus, Rejection> {
        let open = self.state.open.get(&id).ok_or_else(|| self.closed(id))?;
        let count = Count::of(self.ledger()?, open, electorate);
        let is_lost = count.tally.is_lost();
        self.set_approved(id, count.tally.is_won());
        let open = self.state.open.get(&id).ok_or_else(|| self.closed(id))?;
        let standing = count.standing(self.state, self.ledger()?, open, self.now());
        if is_lost {
            self.end(id, VoidCause::Rejected, "-", None)?;
        }
        Ok(standing)
    }

    /// Recounts the votes after the electorate shrank.
    pub(super) fn note_approval(&mut self, id: ProposalId) {
        let (Some(ledger), Some(open)) = (&self.state.ledger, self.state.open.get(&id)) else {
            return;
        };
        let electorate = open.electorate(ledger);
        let is_won = electorate.is_some_and(|it| Count::of(ledger, open, &it).tally.is_won());
        self.set_approved(id, is_won);
    }

    /// Keeps the time of the approval in step with the tally. A proposal that stays as it is is not
    /// copied.
    fn set_approved(&mut self, id: ProposalId, is_won: bool) {
        let now = self.now();
        let changes = self.state.open.get(&id).is_some_and(|it| it.approved().is_some() != is_won);
        if changes {
            self.state.open.change(id, |open| open.set_approved(is_won.then_some(now)));
        }
    }
}
