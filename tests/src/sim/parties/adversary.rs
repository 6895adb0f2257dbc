//! The Byzantine parties' operators and agents, which collude and sign whatever they can.
//!
//! The adversary only writes statements. The simulation submits them to real coordinators, and the scene
//! `parties` applies them to state machines.

use quorate_attest::agent_statement::{Answer, Claim, Effect, Fact, Report};
use quorate_attest::charter::Charter;
use quorate_attest::id::{Digest, JournalInstance, Nonce};
use quorate_attest::key::NoteSigner;
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::number::Sequence;
use quorate_attest::operator_statement::{Act, ActKind, Automation, Override, Pause, Scope};
use quorate_attest::preflight::{Check, CheckResult, Preflight, Purpose};
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signed;
use quorate_attest::vote::{Vote, VoteChoice};
use quorate_core::Body;

use super::cast::{Cast, agent, operator, voter};
use super::runs::Terms;
use super::sight::{BAN_TTL, Sight};
use crate::seed::Seed;
use crate::sim::draft::Draft;
use crate::sim::genesis::{Genesis, cluster};
use crate::statements;

/// More proposals than may be open in a cluster.
const FLOOD: usize = 72;
/// The expiry that makes an override an emergency permit.
const PERMIT_EXPIRES_MS: u64 = 253_402_300_799_000;
/// Outlasts every run.
const LONG: Span = Span::from_secs(1_800);

/// One statement, and the label of the key that submits it.
#[derive(Debug, Clone)]
#[allow(missing_docs, reason = "the names and types say the rest")]
pub struct Move {
    pub by: String,
    pub body: Body,
}

/// The Byzantine parties at one moment.
pub struct Adversary<'a> {
    cast: &'a Cast,
    genesis: &'a Genesis,
    sight: &'a Sight,
    chance: &'a mut Seed,
    moves: Vec<Move>,
}

/// Signs `$statement` with each key of `$labels`, in one note.
macro_rules! signed_by {
    ($adversary:expr, $labels:expr, $statement:expr) => {{
        let statement = $statement;
        let lines = $labels.iter().map(|label| $adversary.key(label).sign(&statement)).collect();
        Signed::new(statement, lines)
    }};
}

impl<'a> Adversary<'a> {
    /// Returns the adversary that knows `sight`.
    pub fn new(
        cast: &'a Cast,
        genesis: &'a Genesis,
        sight: &'a Sight,
        chance: &'a mut Seed,
    ) -> Self {
        Self { cast, genesis, sight, chance, moves: Vec::new() }
    }

    /// Has the accused party's agent vote for and against one proposal, which the log keeps as evidence.
    #[must_use]
    pub fn offend(mut self) -> Vec<Move> {
        let (by, own) = (operator(self.cast.accused()), agent(self.cast.accused()));
        let target = format!("member:{own}");
        let draft = Draft {
            by: &by,
            kind: Kind::Restart,
            target: &target,
            executors: &[&own],
            params: &[],
        };
        let proposal = self.open(&draft, Span::from_secs(5), None);
        self.equivocate(&own, &proposal);
        self.moves
    }

    /// Prepares against the honest parties' ban, which is about to be opened.
    #[must_use]
    pub fn obstruct(mut self) -> Vec<Move> {
        for party in self.cast.byzantine.clone() {
            self.pause(&[operator(party)], Automation::Paused);
            for by in [operator(party), agent(party)] {
                let rival = self.open_rival(&by);
                self.veto(&[by], &rival);
            }
        }
        let everybody = self.operators();
        self.pause(&everybody, Automation::Paused);
        let last = self.cast.byzantine.last().copied().expect("a Byzantine party");
        self.open_rival(&agent(last));
        if self.chance.below(2) == 0 {
            let own = agent(last);
            let keys = everybody.iter().chain([&own]);
            for (number, by) in keys.cycle().take(FLOOD).enumerate() {
                let (kind, target) = (Kind::BanPeer, format!("peer:10.0.0.{number}"));
                let params = &["ttl-ms 1000"];
                let draft = Draft { by, kind, target: &target, executors: &[&own], params };
                self.open(&draft, LONG, None);
            }
        }
        self.moves
    }

    /// Plays one random trick.
    #[must_use]
    pub fn play(mut self) -> Vec<Move> {
        let party = self.byzantine_party();
        let signers = match self.chance.below(5) {
            0 => vec![voter(party)],
            1..=2 => vec![operator(party)],
            _ => self.operators(),
        };
        match (self.chance.below(20), self.victim()) {
            (0..=2, _) => self.observe(party),
            (3..=4, _) => self.execute(party),
            (5, _) => {
                let automation = *self.pick(&[Automation::Paused, Automation::Running]);
                self.pause(&signers, automation);
            }
            (6, _) => self.amend(),
            (7, Some(proposal)) => self.act(&signers, &proposal),
            (8..=9, Some(proposal)) => self.lift(&signers, &proposal),
            (10..=11, Some(proposal)) => self.veto(&signers, &proposal),
            (12, Some(proposal)) => {
                let by = proposal.proposer.as_str().rsplit('/').next().unwrap_or_default();
                let own = self.keys().into_iter().find(|label| label == by);
                self.veto(&[own.unwrap_or_else(|| agent(party))], &proposal);
            }
            (13, Some(proposal)) => self.equivocate(&agent(party), &proposal),
            (14, Some(proposal)) => self.vote(&proposal, VoteChoice::Reject),
            (15, Some(proposal)) => self.vote(&proposal, VoteChoice::Approve),
            _ => {
                let proposal = self.propose(party);
                self.vote(&proposal, VoteChoice::Approve);
            }
        }
        self.moves
    }

    /// Plays one random trick with a `run`.
    #[must_use]
    pub fn play_with_runs(mut self) -> Vec<Move> {
        let party = self.byzantine_party();
        match (self.chance.below(12), self.victim()) {
            (0, _) => self.observe(party),
            (1..=2, _) => self.execute(party),
            (3, _) => {
                let (by, number) =
                    (operator(party), self.sight.decision.as_ref().map(|it| it.number));
                let body = number.map(|number| Body::Continue { cluster: cluster(), number });
                self.moves.extend(body.map(|body| Move { by, body }));
            }
            (4..=6, Some(proposal)) => self.check(party, &proposal),
            (7..=8, Some(proposal)) => self.vote(&proposal, VoteChoice::Approve),
            (9, Some(proposal)) => self.lift(&self.operators(), &proposal),
            _ => {
                let by = self.pick(&[operator(party), operator(party), agent(party)]).clone();
                let terms = Terms::draw(self.cast, self.chance);
                let proposal = terms.proposal(self.genesis, &by, self.sight.now, self.nonce());
                self.submit(&by, Body::Open(proposal.clone()));
                self.check(party, &proposal);
                self.vote(&proposal, VoteChoice::Approve);
            }
        }
        self.moves
    }

    /// Signs a passing check for its own host, or in the name of any other.
    fn check(&mut self, party: u64, proposal: &Proposal) {
        let (own, other) = (agent(party), agent(*self.pick(&Vec::from_iter(self.cast.all()))));
        let named = if self.chance.below(3) == 0 { &other } else { &own };
        let name = self.key(named).vkey().name().clone();
        let mut preflight = Preflight::of(proposal, name, Purpose::Opened, self.sight.now);
        preflight.check.push(Check::new(CheckResult::Passed, "check", "it says so"));
        self.submit(&own, Body::Preflight(self.key(&own).signed(preflight)));
    }

    /// Picks an open proposal, and prefers an honest party's.
    fn victim(&mut self) -> Option<Proposal> {
        let (sight, keys) = (self.sight, self.keys());
        let is_honest = |proposal: &&Proposal| {
            keys.iter().all(|label| *self.key(label).vkey().name() != proposal.proposer)
        };
        let mut open: Vec<&Proposal> = sight.open.iter().filter(is_honest).collect();
        if open.is_empty() || self.chance.below(4) == 0 {
            open = sight.open.iter().collect();
        }
        (!open.is_empty()).then(|| (*self.pick(&open)).clone())
    }

    fn propose(&mut self, party: u64) -> Proposal {
        let by = self.pick(&[operator(party), operator(party), agent(party)]).clone();
        let honest: Vec<String> = self.cast.honest.keys().copied().map(agent).collect();
        let honest: Vec<&str> = honest.iter().map(String::as_str).collect();
        let (victim, own) = (*self.pick(&honest), agent(party));
        let (accused, number) = (agent(self.cast.accused()), self.sight.decision.as_ref());
        let stuck = format!("decision:{}", number.map_or(1, |decision| decision.number.get()));
        let member = |label: &str| format!("member:{label}");
        let others = honest.iter().copied().filter(|other| *other != victim).collect();
        let (kind, target, executors, params): (_, _, Vec<&str>, &[&str]) =
            match self.chance.below(10) {
                0 => (Kind::Restart, member(victim), vec![victim], &["planned yes"]),
                // Honest observers approve this one if the member fails meanwhile.
                1..=3 => (Kind::Restart, member(victim), vec![victim], &[]),
                4 => (Kind::Restart, member(&own), vec![&own], &["planned yes"]),
                5..=6 => (Kind::BanPeer, member(victim), others, &[BAN_TTL]),
                7 => (Kind::UnbanPeer, member(&accused), honest, &[]),
                8 => (Kind::Abandon, stuck, Vec::new(), &["stopped power-off"]),
                _ => return self.open_rival(&by),
            };
        let draft = Draft { by: &by, kind, target: &target, executors: &executors, params };
        // The evidence is valid, but it is against somebody else.
        let evidence = self.sight.evidence.filter(|_| kind == Kind::BanPeer);
        // Observers abstain from a ban that expires soon.
        let least_ms = if kind == Kind::BanPeer { 40_000 } else { 1_500 };
        let lasts = Span::from_millis(least_ms + self.chance.below(8_000));
        self.open(&draft, lasts, evidence)
    }

    /// Opens a ban of the accused on the true evidence. Most of them would end at once.
    fn open_rival(&mut self, by: &str) -> Proposal {
        let accused = self.cast.accused();
        let target = format!("member:{}", agent(accused));
        let others: Vec<String> = self.cast.all().filter(|it| *it != accused).map(agent).collect();
        let executors = &Vec::from_iter(others.iter().map(String::as_str));
        let params = &[*self.pick(&["ttl-ms 1", "ttl-ms 1", "ttl-ms 1", BAN_TTL])];
        let draft = Draft { by, kind: Kind::BanPeer, target: &target, executors, params };
        self.open(&draft, LONG, self.sight.evidence)
    }

    fn open(&mut self, draft: &Draft<'_>, lasts: Span, evidence: Option<Digest>) -> Proposal {
        let (expires, nonce) = (self.sight.now.saturating_add(lasts), self.nonce());
        let proposal = draft.write(self.genesis, &self.genesis.charter, expires, nonce);
        let proposal = Proposal { evidence: Vec::from_iter(evidence), ..proposal };
        self.submit(draft.by, Body::Open(proposal.clone()));
        proposal
    }

    /// Votes with every key. A note with one key outside the electorate would be refused as a whole.
    fn vote(&mut self, proposal: &Proposal, verdict: VoteChoice) {
        let agents = self.cast.byzantine.iter().map(|party| vec![agent(*party)]);
        for signers in agents.chain([self.operators()]).collect::<Vec<_>>() {
            let vote = signed_by!(self, signers, Vote::on(proposal, verdict));
            self.submit(&signers[0], Body::Vote(vote));
        }
    }

    fn equivocate(&mut self, by: &str, proposal: &Proposal) {
        for verdict in [VoteChoice::Reject, VoteChoice::Approve] {
            self.submit(by, Body::Vote(self.key(by).signed(Vote::on(proposal, verdict))));
        }
    }

    /// Vetoes a proposal, which withdraws it if the signer is its proposer.
    fn veto(&mut self, signers: &[String], proposal: &Proposal) {
        let veto = statements::veto(self.key(&signers[0]), proposal, "not now").statement;
        let veto = if self.chance.below(2) == 0 { veto.joint() } else { veto };
        let veto = signed_by!(self, signers, veto);
        self.submit(&signers[0], Body::Veto(veto));
    }

    fn pause(&mut self, signers: &[String], automation: Automation) {
        let charter = self.charter();
        let pause = Pause {
            origin: charter.origin.clone(),
            epoch: charter.epoch,
            cluster: self.pick(&[Scope::All, Scope::Cluster(cluster())]).clone(),
            automation,
            until: None,
            reason: "maintenance".parse().expect("a sentence"),
            expires: self.sight.now.saturating_add(LONG),
            nonce: Nonce::from_bytes(self.nonce()),
        };
        let pause = signed_by!(self, signers, pause);
        self.submit(&signers[0], Body::Pause(pause));
    }

    /// Overrides a rule for a proposal, or signs an emergency permit.
    fn lift(&mut self, signers: &[String], proposal: &Proposal) {
        let rule = *self.pick(&["min-healthy", "budget", "quorum-floor", "start-permit"]);
        let expires = match rule {
            "start-permit" => LogTime::new(PERMIT_EXPIRES_MS).expect("a time"),
            _ => self.sight.now.saturating_add(LONG),
        };
        let statement = Override {
            origin: proposal.origin.clone(),
            epoch: proposal.epoch,
            cluster: cluster(),
            rule: rule.parse().expect("a rule"),
            scope: proposal.id(),
            reason: "it must be".parse().expect("a sentence"),
            expires,
            nonce: Nonce::from_bytes(self.nonce()),
        };
        let statement = signed_by!(self, signers, statement);
        self.submit(&signers[0], Body::Override(statement));
    }

    /// Acknowledges a proposal, or enrols a new journal for an honest agent, whose claims would then fail.
    fn act(&mut self, signers: &[String], proposal: &Proposal) {
        let honest: Vec<u64> = self.cast.honest.keys().copied().collect();
        let victim = agent(*self.pick(&honest));
        let journal = JournalInstance::from_bytes(self.nonce());
        let (act, subject) = match self.chance.below(3) {
            0 => (ActKind::Ack, proposal.id().to_string()),
            _ => (ActKind::Enrol, format!("{}+{journal}", self.key(&victim).vkey().name())),
        };
        let act = Act {
            origin: proposal.origin.clone(),
            epoch: proposal.epoch,
            cluster: cluster(),
            act,
            subject: subject.parse().expect("a word"),
            evidence: Vec::new(),
            reason: "it must be".parse().expect("a sentence"),
            expires: self.sight.now.saturating_add(LONG),
            nonce: Nonce::from_bytes(self.nonce()),
        };
        let act = signed_by!(self, signers, act);
        self.submit(&signers[0], Body::Act(act));
    }

    /// Signs the next charter with every operator's key. Any amendment ends the open proposals.
    fn amend(&mut self) {
        let (charter, signers) = (self.charter(), self.operators());
        let epoch = charter.epoch.next().expect("a second epoch");
        let next = Charter { epoch, previous: Some(charter.id()), ..charter.clone() };
        let next = signed_by!(self, signers, next);
        self.submit(&signers[0], Body::Amend(next));
    }

    /// Reports any health for any member, and facts that hold automation back.
    fn observe(&mut self, party: u64) {
        let own = agent(party);
        let mut facts = Vec::new();
        for member in self.cast.all().map(agent) {
            facts.push(format!(
                "member {member} {}",
                self.pick(&["up", "up", "down", "unreachable"])
            ));
        }
        let hold = Digest::of(b"hold");
        let further =
            [format!("idle {own}"), format!("stopped {own} {hold}"), "unsettled 1".into()];
        facts.extend(further.into_iter().filter(|_| self.chance.below(6) == 0));
        let mut facts: Vec<Fact> = facts.iter().map(|fact| fact.parse().expect("a fact")).collect();
        facts.sort();
        let (key, now) = (self.key(&own), self.sight.now);
        let observation =
            statements::observation(key, self.charter(), cluster(), now.get(), now, facts);
        self.submit(&own, Body::Observe(observation));
    }

    /// Claims the newest decision, and then reports anything or nothing.
    fn execute(&mut self, party: u64) {
        let Some(decision) = &self.sight.decision else { return };
        let (own, now) = (agent(party), self.sight.now);
        let key = self.key(&own);
        let claim = Claim {
            origin: decision.origin.clone(),
            epoch: decision.epoch,
            cluster: cluster(),
            number: decision.number,
            agent: key.vkey().name().clone(),
            instance: JournalInstance::from_bytes([7; 16]),
            sequence: Sequence::new(now.get()).expect("a sequence"),
            nonce: Nonce::from_bytes([7; 16]),
        };
        self.submit(&own, Body::Claim(key.signed(claim)));
        let effects = [Effect::Effective, Effect::Ineffective, Effect::Harmful];
        let effect = *self.pick(&effects);
        let report = Report {
            origin: decision.origin.clone(),
            epoch: decision.epoch,
            cluster: cluster(),
            number: decision.number,
            proposal: decision.proposal.id(),
            agent: key.vkey().name().clone(),
            answer: Answer::Applied,
            effect,
            witness: Digest::of(b"before"),
            evidence: vec![Digest::of(b"after")],
            started: None,
            finished: now,
        };
        if self.chance.below(2) == 0 {
            self.submit(&own, Body::Report(key.signed(report.naming(Digest::of(b"record")))));
        }
    }

    fn submit(&mut self, by: &str, body: Body) {
        self.moves.push(Move { by: by.to_owned(), body });
    }

    fn charter(&self) -> &'a Charter {
        &self.genesis.charter.statement
    }

    fn key(&self, label: &str) -> &'a NoteSigner {
        &self.genesis.signers[label]
    }

    fn operators(&self) -> Vec<String> {
        let operators = self.cast.byzantine.iter().flat_map(|party| self.cast.operators(*party));
        // A key that may only vote would spoil any other note.
        operators.filter(|label| !label.starts_with('v')).collect()
    }

    fn keys(&self) -> Vec<String> {
        self.cast.byzantine.iter().copied().map(agent).chain(self.operators()).collect()
    }

    fn byzantine_party(&mut self) -> u64 {
        let parties: Vec<u64> = self.cast.byzantine.iter().copied().collect();
        *self.pick(&parties)
    }

    fn pick<'t, T>(&mut self, of: &'t [T]) -> &'t T {
        &of[usize::try_from(self.chance.below(of.len() as u64)).expect("a short slice")]
    }

    fn nonce(&mut self) -> [u8; 16] {
        (u128::from(self.chance.number()) << 64 | u128::from(self.chance.number())).to_be_bytes()
    }
}
