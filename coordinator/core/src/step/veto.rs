//! Applies vetoes and withdrawals.
//!
//! With parties, a veto is kept until f + 1 of them have signed one text (*consent*).

use std::collections::{BTreeMap, BTreeSet};

use quorate_attest::charter::Charter;
use quorate_attest::history::{count_vetoes, effect_of_vetoes};
use quorate_attest::id::{KeyName, ProposalId, Sentence};
use quorate_attest::leaf::VoidCause;
use quorate_attest::mutant;
use quorate_attest::note::SignatureLine;
use quorate_attest::number::LeafIndex;
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signed;
use quorate_attest::vote::{Veto, VoteChoice};

use crate::evaluate;
use crate::message::outcome::{Novelty, Outcome};
use crate::message::rejection::Rejection;
use crate::step::Step;

/// Ends a summary that was shortened.
const CUT: &str = "...";

/// The signatures under one text, by signer.
type Lines = BTreeMap<KeyName, SignatureLine>;

impl Step<'_> {
    /// Ends a proposal by a veto, or by its proposer's withdrawal.
    pub(crate) fn veto(&mut self, signed: &Signed<Veto>) -> Result<Outcome, Rejection> {
        let veto = &signed.statement;
        self.check_in_force(&veto.origin, veto.epoch)?;
        let id = veto.proposal;
        let open = self.state.open.get(&id).ok_or_else(|| self.closed(id))?;
        let (charter, proposal) = (self.charter()?, open.proposal());
        let mut lines = Lines::new();
        for line in &signed.lines {
            lines.insert(self.vetoer(line, &proposal.proposer)?, line.clone());
        }
        let mut all = signed.lines.clone();
        let mut signers: BTreeSet<KeyName> = lines.keys().cloned().collect();
        for (signer, earlier) in self.state.v2.sections.vetoes.of(id) {
            if earlier.statement == *veto && signers.insert(signer.clone()) {
                all.extend(earlier.lines.iter().cloned());
            }
        }
        let approvers = open.voters(VoteChoice::Approve);
        let Some(cause) = effect_of_vetoes(charter, proposal, &signers, &approvers) else {
            lines.retain(|signer, _| count_vetoes(charter, proposal, [signer]) > 0);
            if lines.is_empty() {
                return Err(not_admitted(charter, proposal, signed));
            }
            return self.keep_veto(veto, lines);
        };
        if open.approved().is_some() && mutant::is("veto-ignored-after-approval") {
            let ending = super::ending_of(cause);
            return Ok(Outcome::Ended { proposal: id, ending, index: LeafIndex::MIN });
        }
        let detail = if cause == VoidCause::Vetoed { self.reasons(id) } else { String::new() };
        let detail = if detail.is_empty() { "-" } else { &detail };
        // A note that nothing was added to goes into the leaf as it came.
        let is_joined = all.len() > signed.lines.len();
        let note = if is_joined { Signed::new(veto.clone(), all) } else { signed.clone() };
        let (ending, index) = self.end(id, cause, detail, Some(note))?;
        Ok(Outcome::Ended { proposal: id, ending, index })
    }

    /// Keeps a veto that does not bind yet. The proposal stays open, as after a vote.
    fn keep_veto(&mut self, veto: &Veto, lines: Lines) -> Result<Outcome, Rejection> {
        let (proposal, mut novelty) = (veto.proposal, Novelty::Repeated);
        for (signer, line) in lines {
            if self.state.v2.sections.vetoes.keep(veto, signer, &line) {
                novelty = Novelty::New;
            }
        }
        let open = self.state.open.get(&proposal);
        let standing = open.and_then(|open| evaluate::standing(self.state, open, self.now()));
        let standing = standing.ok_or(Rejection::UnknownProposal { proposal })?;
        Ok(Outcome::Voted { proposal, novelty, standing })
    }

    /// Summarizes the reasons that parties have given for their vetoes, since the joint text has none.
    /// The fixed beginning keeps a reason from reading as the detail of a refusal or a cancellation.
    fn reasons(&self, id: ProposalId) -> String {
        let given = self.state.pending_vetoes(id).filter(|(_, veto)| **veto != veto.joint());
        let reason = |(signer, veto): (&KeyName, &Veto)| {
            let name = signer.as_str().rsplit('/').next().unwrap_or_default();
            format!("by {name}: {}", veto.reason.as_str())
        };
        let all = given.map(reason).collect::<Vec<_>>().join("; ");
        if all.len() <= Sentence::BYTES_MAX {
            return all;
        }
        // The signed form of a reason is ASCII.
        all.chars().take(Sentence::BYTES_MAX - CUT.len()).chain(CUT.chars()).collect()
    }

    fn vetoer(&self, line: &SignatureLine, proposer: &KeyName) -> Result<KeyName, Rejection> {
        let charter = self.charter()?;
        if let Some(key) = charter.operator_of_line(line) {
            return Ok(key.name().clone());
        }
        match charter.agent_of_line(line) {
            Some(key) if key.name() == proposer => Ok(key.name().clone()),
            Some(key) => Err(Rejection::NotYours {
                name: key.name().to_string(),
                owner: proposer.to_string(),
            }),
            None => Err(self.unknown_validator(&line.name)),
        }
    }
}

fn not_admitted(charter: &Charter, proposal: &Proposal, signed: &Signed<Veto>) -> Rejection {
    let first = signed.lines.first();
    let key = first.and_then(|line| charter.operator_of_line(line));
    let admits = match (proposal.kind == Kind::Abandon, charter.has_parties()) {
        (true, false) => "its proposer, who withdraws it; others vote to reject it",
        (true, true) => "its proposer, until another party has approved; others vote to reject it",
        _ if key.is_some_and(|key| charter.only_votes(key.name())) => {
            "operators with full rights; this key may only vote"
        }
        (false, false) => "operators whose key the proposal does not name, and its proposer",
        (false, true) => {
            "operators of other parties than the target's, and its proposer until another party \
             has approved"
        }
    };
    let name = first.map_or_else(String::new, |line| line.name.clone());
    Rejection::RoleNotAllowed { name, admits: admits.to_owned() }
}
