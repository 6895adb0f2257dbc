//! The vote that a drill rehearses: a `restore-backup` of one member under a drill origin.

use std::collections::BTreeSet;
use std::str::FromStr;

use super::facts;
use crate::agent_statement::{Fact, FactKind, Observe};
use crate::charter::Charter;
use crate::id::{Digest, KeyName, Nonce, Origin, Word};
use crate::key::NoteSigner;
use crate::log_time::{LogTime, Span};
use crate::mutant;
use crate::note::SignatureLine;
use crate::plan::plan;
use crate::proposal::Proposal;
use crate::quorum::{Electorate, Silenced};
use crate::remediation::Kind;
use crate::text::{Statement as _, UnknownWord};
use crate::vote::{Vote, VoteChoice};

/// The time from a drill's start to the expiry of its proposal.
const OPEN_FOR: Span = Span::from_secs(600);

/// One agent's request to rehearse a vote. Every party derives the proposal from its own charter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rehearsal {
    /// The agent that runs the drill.
    pub agent: KeyName,
    /// The backup that it restores.
    pub backup: Digest,
    /// The start of the drill.
    pub started: LogTime,
}

/// An observer's signature of the rehearsed vote.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
#[display("{agent} {signature}")]
pub struct Approval {
    /// The observer.
    pub agent: KeyName,
    /// The key id and the signature in Base64, as in a note.
    pub signature: Word,
}

/// The count of a rehearsed vote. Operators do not take part.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Votes {
    /// The observers whose signatures verify.
    pub observers: BTreeSet<KeyName>,
    /// The fewest operators that would win the vote with them; `None` if all would not.
    pub operators_needed: Option<usize>,
    /// Whether that is at most a majority of the operators, or the number that the class demands.
    pub is_enough: bool,
}

impl Rehearsal {
    /// Reads the request in an agent's observation.
    pub fn of(observe: &Observe) -> Option<Self> {
        let (backup, started) = facts(observe, FactKind::DrillAsk).next()?;
        let agent = observe.agent.clone();
        Some(Self { agent, backup: backup.parse().ok()?, started: started.parse().ok()? })
    }

    /// Returns the fact that asks the observers to vote.
    pub fn fact(&self) -> Option<Fact> {
        FactKind::DrillAsk.fact(format!("{} {}", self.backup, self.started))
    }

    /// Returns the rehearsed proposal; `None` if the charter has no such agent.
    pub fn proposal(&self, charter: &Charter) -> Option<Proposal> {
        let line = charter.agent(&self.agent)?;
        let adapter = &charter.cluster(&line.cluster)?.adapter;
        let target: Word = format!("member:{}", line.member).parse().ok()?;
        let param = vec![format!("backup {}", self.backup).parse().ok()?];
        let seed = format!("quorate-drill {} {} {}", charter.origin, self.agent, self.started);
        let salt = *Digest::of(seed.as_bytes()).as_bytes().first_chunk::<16>()?;
        // A network's name has at most 120 bytes.
        let network = format!("{:.114}/drill", charter.origin.network).parse().ok()?;
        let origin = if mutant::is("drill-under-real-origin") {
            charter.origin.clone()
        } else {
            Origin { network, incarnation: charter.origin.incarnation, salt }
        };
        Some(Proposal {
            origin,
            epoch: charter.epoch,
            charter: charter.id(),
            cluster: line.cluster.clone(),
            incident: format!("drill-{}", self.started).parse().ok()?,
            kind: Kind::RestoreBackup,
            plan: plan(adapter, Kind::RestoreBackup, &target, &param).digest,
            target,
            proposer: self.agent.clone(),
            executor: vec![self.agent.clone()],
            param,
            reason: "drill".parse().ok()?,
            evidence: Vec::new(),
            expires: self.started.saturating_add(OPEN_FOR),
            nonce: Nonce::from_bytes(salt),
        })
    }

    /// Signs the rehearsed vote, and returns it with the fact that delivers it.
    pub fn approve(&self, charter: &Charter, signer: &NoteSigner) -> Option<(Approval, Fact)> {
        let proposal = self.proposal(charter)?;
        let line = signer.sign(&Vote::on(&proposal, VoteChoice::Approve)).to_string();
        let signature: Word = line.rsplit_once(' ')?.1.parse().ok()?;
        let fact = FactKind::DrillVote.fact(format!("{} {signature}", proposal.id()))?;
        Some((Approval { agent: signer.vkey().name().clone(), signature }, fact))
    }

    /// Returns the valid approvals that the observations deliver.
    pub fn approvals(&self, charter: &Charter, observations: &[Observe]) -> Vec<Approval> {
        let Some(proposal) = self.proposal(charter) else { return Vec::new() };
        let (id, vote) =
            (proposal.id().to_string(), Vote::on(&proposal, VoteChoice::Approve).text());
        let delivered = observations.iter().filter_map(|observe| {
            let (_, signature) = facts(observe, FactKind::DrillVote).find(|(of, _)| *of == id)?;
            Some(Approval { agent: observe.agent.clone(), signature: signature.parse().ok()? })
        });
        delivered.filter(|approval| approval.signs(charter, &vote)).collect()
    }

    /// Counts `approvals`; `None` if one of them does not verify under `charter`.
    pub fn count(&self, charter: &Charter, approvals: &[Approval]) -> Option<Votes> {
        let proposal = self.proposal(charter)?;
        let vote = Vote::on(&proposal, VoteChoice::Approve).text();
        if !approvals.iter().all(|approval| approval.signs(charter, &vote)) {
            return None;
        }
        let electorate = Electorate::of_proposal(charter, &proposal, Silenced::NOBODY)?;
        let voters = approvals.iter().map(|approval| approval.agent.clone());
        let observers: BTreeSet<KeyName> = voters.filter(|name| electorate.has(name)).collect();
        let (operators, nobody) = (&electorate.operators, BTreeSet::new());
        let operators_needed = (0..=operators.len()).find(|count| {
            let all = observers.iter().chain(operators.iter().take(*count)).cloned().collect();
            electorate.tally(&all, &nobody, &nobody).is_won()
        });
        let demanded = usize::try_from(electorate.policy.operators).ok()?;
        let at_hand = (operators.len() / 2 + 1).max(demanded);
        let is_enough = operators_needed.is_some_and(|needed| needed <= at_hand);
        Some(Votes { observers, operators_needed, is_enough })
    }
}

impl Approval {
    /// Returns it as the signature line of a vote.
    pub fn line(&self) -> Option<SignatureLine> {
        format!("\u{2014} {self}").parse().ok()
    }

    fn signs(&self, charter: &Charter, vote: &str) -> bool {
        let signer = charter.agent(&self.agent).zip(self.line());
        signer.is_some_and(|(agent, line)| line.signs_text(&agent.key, vote))
    }
}

impl FromStr for Approval {
    type Err = UnknownWord;

    fn from_str(line: &str) -> Result<Self, UnknownWord> {
        let read = line.split_once(' ').and_then(|(agent, signature)| {
            Some(Self { agent: agent.parse().ok()?, signature: signature.parse().ok()? })
        });
        read.ok_or_else(|| UnknownWord::new("Approval", line))
    }
}
