//! The statements of operators, agents and coordinators, signed and appended to the replicas' log.

use quorate_attest::agent_statement::{Answer, Claim, Effect, Fact, Observe, Report};
use quorate_attest::id::{Digest, JournalInstance, Nonce};
use quorate_attest::leaf::Decision;
use quorate_attest::log_time::Span;
use quorate_attest::number::{LeafIndex, Sequence};
use quorate_attest::operator_statement::Override;
use quorate_attest::preflight::{self, Check, CheckResult, Loss, Preflight, Purpose};
use quorate_attest::proposal::Proposal;
use quorate_attest::refusal::{Cause, Refusal};
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signed;
use quorate_attest::vote::{Vote, VoteChoice};
use quorate_core::{Body, Outcome, Rejection};

use super::replicas::Replicas;
use crate::history::Act;
use crate::invariants::Event;
use crate::sim::draft::Draft;
use crate::sim::genesis::{MEMBERS, OPERATORS, cluster};
use crate::statements;

type ApplyResult = Result<Outcome, Rejection>;

impl Replicas {
    /// Returns a nonce that is unique in this scene.
    pub fn nonce(&mut self) -> [u8; 16] {
        let halves = [self.chance.number(), self.chance.number()];
        let mut nonce = [0; 16];
        nonce[..8].copy_from_slice(&halves[0].to_be_bytes());
        nonce[8..].copy_from_slice(&halves[1].to_be_bytes());
        nonce
    }

    /// Returns an unopened proposal that expires after `lasts`.
    pub fn draft(&mut self, draft: &Draft<'_>, lasts: Span) -> Proposal {
        let nonce = self.nonce();
        draft.write(&self.genesis, &self.genesis.charter, self.now.saturating_add(lasts), nonce)
    }

    /// Returns an unopened declaration by ana, which the agent of `survivor` is to carry out.
    pub fn declaration(&mut self, survivor: &str, params: &[String], lasts: Span) -> Proposal {
        let params: Vec<&str> = params.iter().map(String::as_str).collect();
        let (kind, target) = (Kind::DeclareDead, "cluster:east");
        let draft = Draft { by: "ana", kind, target, executors: &[survivor], params: &params };
        self.draft(&draft, lasts)
    }

    /// Casts a vote, and records its acknowledgement.
    pub fn vote(&mut self, by: &str, proposal: &Proposal, verdict: VoteChoice) -> ApplyResult {
        let signer = &self.genesis.signers[by];
        let vote = signer.signed(Vote::on(proposal, verdict));
        let act =
            Act::Vote { proposal: proposal.id(), voter: signer.vkey().name().clone(), verdict };
        let outcome = self.apply(Body::Vote(vote))?;
        self.checkers.see(&Event::Acknowledged(&act));
        Ok(outcome)
    }

    /// Opens a proposal and has all `voters` approve it. Returns whether it was decided.
    pub fn put_to_vote(&mut self, proposal: &Proposal, voters: &[&str]) -> bool {
        // A voter without a voice is refused, and a decision may come before the last vote.
        drop(self.apply(Body::Open(proposal.clone())));
        if preflight::is_required(&self.genesis.charter.statement, proposal) {
            for agent in &proposal.executor {
                let label = agent.as_str().rsplit('/').next().unwrap_or_default();
                drop(self.apply(Body::Preflight(self.preflight(label, proposal, None))));
            }
        }
        for voter in voters {
            drop(self.vote(voter, proposal, VoteChoice::Approve));
        }
        self.decisions.last().is_some_and(|(_, decision)| decision.proposal == *proposal)
    }

    /// Signs an agent's preflight of an open proposal, whose one check passes.
    #[must_use]
    pub fn preflight(
        &self,
        by: &str,
        proposal: &Proposal,
        loss: Option<Loss>,
    ) -> Signed<Preflight> {
        let signer = &self.genesis.signers[by];
        let agent = signer.vkey().name().clone();
        let mut preflight = Preflight::of(proposal, agent, Purpose::Opened, self.now);
        preflight.check.push(Check::new(CheckResult::Passed, "witness", "taken"));
        preflight.loss = loss;
        signer.signed(preflight)
    }

    /// Submits an operator's veto, and records its acknowledgement.
    pub fn veto(&mut self, by: &str, proposal: &Proposal) {
        let veto = statements::veto(&self.genesis.signers[by], proposal, "planned maintenance");
        if self.apply(Body::Veto(veto)).is_ok() {
            self.checkers.see(&Event::Acknowledged(&Act::Veto(proposal.id())));
        }
    }

    /// Signs what an agent observes now.
    #[must_use]
    pub fn observation(&self, by: &str, sequence: u64, facts: Vec<Fact>) -> Signed<Observe> {
        let (signer, charter) = (&self.genesis.signers[by], &self.genesis.charter.statement);
        statements::observation(signer, charter, cluster(), sequence, self.now, facts)
    }

    /// Submits the signed stop of `member`, and returns the digest of its hold.
    pub fn sign_stop(&mut self, member: &str) -> Digest {
        let hold = Digest::of(b"hold");
        let fact = format!("stopped {member} {hold}").parse().expect("a fact");
        let stop = self.observation(member, self.now.get(), vec![fact]);
        self.apply(Body::Observe(stop)).expect("a fresh observation");
        hold
    }

    /// Submits an observation of each agent whose host is on.
    pub fn observe(&mut self) {
        let word = |by: &str, member: &str| match self.down.contains_key(member) {
            false => "up",
            true if by == member => "down",
            true => "unreachable",
        };
        let voter = |name: &String| -> Fact {
            format!("voter {name} unreachable").parse().expect("a fact")
        };
        let address = |member: &&str| -> Fact {
            format!("address {member} {member}.example").parse().expect("a fact")
        };
        let addressed = if self.reports_addresses { &MEMBERS[..] } else { &[] };
        self.checkers.see(&Event::OutsideVoters(self.outside.len()));
        let observe = |by: &&str| {
            let fact = |member: &&str| -> Fact {
                format!("member {member} {}", word(by, member)).parse().expect("a fact")
            };
            let busy =
                self.busy.get(*by).map(|own| format!("no-restart {own}").parse().expect("a fact"));
            let idle = self.idle.get(*by).map(|own| format!("idle {own}").parse().expect("a fact"));
            let facts = addressed
                .iter()
                .map(address)
                .chain(idle)
                .chain(MEMBERS.iter().map(fact))
                .chain(busy);
            let stop = |own| format!("stopped {own} {}", Digest::of(b"hold"));
            let facts =
                facts.chain(self.held.get(*by).map(|own| stop(own).parse().expect("a fact")));
            let facts = facts.chain(self.outside.iter().map(voter));
            self.observation(by, self.now.get(), facts.collect())
        };
        let said: Vec<Signed<Observe>> =
            MEMBERS.iter().filter(|member| !self.dark.contains(**member)).map(observe).collect();
        for observe in said {
            // One at the same time as the last is refused.
            drop(self.apply(Body::Observe(observe)));
        }
    }

    /// Lets time pass, with observations every four seconds.
    pub fn live(&mut self, span: Span) {
        let end = self.now.saturating_add(span);
        while self.now < end {
            self.observe();
            self.pass(end.since(self.now).min(Span::from_secs(4)));
        }
    }

    /// An agent claims a decision, with a journal that is new to the coordinators each time.
    pub fn claim(&mut self, by: &str, decision: &Decision) -> ApplyResult {
        let signer = &self.genesis.signers[by];
        let claim = signer.signed(Claim {
            origin: decision.origin.clone(),
            epoch: decision.epoch,
            cluster: decision.cluster.clone(),
            number: decision.number,
            agent: signer.vkey().name().clone(),
            instance: JournalInstance::from_bytes([7; 16]),
            sequence: Sequence::new(self.now.get()).expect("a sequence"),
            nonce: Nonce::from_bytes([7; 16]),
        });
        self.apply(Body::Claim(claim))
    }

    /// Submits an agent's report, and records its acknowledgement.
    pub fn report(&mut self, by: &str, decision: &Decision, answer: Answer, effect: Effect) {
        let signer = &self.genesis.signers[by];
        let report = Report {
            origin: decision.origin.clone(),
            epoch: decision.epoch,
            cluster: decision.cluster.clone(),
            number: decision.number,
            proposal: decision.proposal.id(),
            agent: signer.vkey().name().clone(),
            answer,
            effect,
            witness: Digest::of(b"before"),
            evidence: vec![Digest::of(b"after")],
            started: None,
            finished: self.now,
        };
        let report = signer.signed(report.naming(Digest::of(b"record")));
        if let Ok(Outcome::Reported { index: Some(_), .. }) = self.apply(Body::Report(report)) {
            let number = decision.number.get();
            self.checkers.see(&Event::Acknowledged(&Act::Outcome { number }));
        }
    }

    /// Coordinators refuse to certify a decision: with two of three it is void.
    pub fn refuse(&mut self, decision: &Decision, leaf: LeafIndex) -> ApplyResult {
        let refusal = Refusal {
            origin: decision.origin.clone(),
            epoch: decision.epoch,
            cluster: decision.cluster.clone(),
            number: decision.number,
            leaf,
            cause: Cause::Clock,
        };
        let time = self.now.to_cosign_time();
        let sign = |id| {
            let line = self.genesis.cosigner(id).refuse(&refusal, time);
            Signed::new(refusal.clone(), vec![line])
        };
        let refusals = [1, 2].map(sign).to_vec();
        self.apply(Body::Refuse(refusals))
    }

    /// Operators lift one rule for one proposal, for a minute.
    pub fn lift(&mut self, rule: &str, proposal: &Proposal) -> ApplyResult {
        let statement = Override {
            origin: proposal.origin.clone(),
            epoch: proposal.epoch,
            cluster: proposal.cluster.clone(),
            rule: rule.parse().expect("a rule"),
            scope: proposal.id(),
            reason: "it must be".parse().expect("a sentence"),
            expires: self.now.saturating_add(Span::from_secs(60)),
            nonce: Nonce::from_bytes(self.nonce()),
        };
        let sign = |label: &&str| self.genesis.signers[*label].sign(&statement);
        let lines = OPERATORS.iter().map(sign).collect();
        self.apply(Body::Override(Signed::new(statement, lines)))
    }
}
