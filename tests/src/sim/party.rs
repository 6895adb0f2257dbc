//! A signer on its own simulated host, which calls the coordinators and records their responses.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use quorate_attest::id::ProposalId;
use quorate_attest::key::NoteSigner;
use quorate_attest::log_time::Span;
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_attest::text::Statement as _;
use quorate_attest::vote::{Vote, VoteChoice};
use quorate_platform::identity::Role;
use quorate_proto::client::{CallError, Client, ClientOptions, Endpoint, Transport};
use quorate_proto::error_code::{ErrorCode, Retry};
use quorate_proto::pb::v1 as pb;

use super::draft::Draft;
use super::environment::dial;
use super::genesis::{PORTS, host};
use super::replayer::SignedStatement;
use super::stage::{Stage, log_time};
use crate::client::reason;
use crate::history::Act;
use crate::invariants::Event;
use crate::seed::Seed;
use crate::statements;

/// How long a caller tries.
pub(super) const CALL_WITHIN: Duration = Duration::from_secs(4);

/// An operator, or the process that signs for an agent.
#[derive(Clone)]
pub struct Party {
    /// Its label in the charter.
    pub label: String,
    /// The deployment.
    pub stage: Rc<Stage>,
    /// Its client.
    pub client: Client,
    transport: Transport,
    chance: Rc<RefCell<Seed>>,
}

impl Party {
    /// Returns a party with its own generator.
    #[must_use]
    pub fn new(stage: &Rc<Stage>, role: Role, label: &str, chance: Seed) -> Self {
        let transport = stage.genesis.transport(role, label);
        let client = client(&transport, stage.genesis.ids());
        let chance = Rc::new(RefCell::new(chance));
        Self { label: label.to_owned(), stage: Rc::clone(stage), client, transport, chance }
    }

    /// A client of some coordinators alone.
    #[must_use]
    pub fn client_of(&self, coordinators: impl IntoIterator<Item = u64>) -> Client {
        client(&self.transport, coordinators)
    }

    /// Its key.
    #[must_use]
    pub fn signer(&self) -> &NoteSigner {
        &self.stage.genesis.signers[&self.label]
    }

    /// A number below `limit`.
    pub fn below(&self, limit: u64) -> u64 {
        self.chance.borrow_mut().below(limit)
    }

    /// One of several.
    pub fn pick<'a, T>(&self, of: &'a [T]) -> &'a T {
        &of[usize::try_from(self.below(of.len() as u64)).expect("a short slice")]
    }

    /// Returns a nonce that is unique in this run.
    #[must_use]
    pub fn nonce(&self) -> [u8; 16] {
        let mut chance = self.chance.borrow_mut();
        let mut bytes = [0; 16];
        bytes[..8].copy_from_slice(&chance.number().to_be_bytes());
        bytes[8..].copy_from_slice(&chance.number().to_be_bytes());
        bytes
    }

    /// An id for one write, as a client of the product draws it.
    #[must_use]
    pub fn request_id(&self) -> String {
        let hex: String = self.nonce().iter().map(|byte| format!("{byte:02x}")).collect();
        let (a, b, c) = (&hex[..8], &hex[8..12], &hex[13..16]);
        format!("{a}-{b}-4{c}-8{}-{}", &hex[17..20], &hex[20..])
    }

    /// Waits between `least` and `most` milliseconds.
    pub async fn rest(&self, least: u64, most: u64) {
        let pause = least + self.below(most - least);
        tokio::time::sleep(Duration::from_millis(pause)).await;
    }

    /// A proposal of this party, not opened yet.
    #[must_use]
    pub fn draft(&self, kind: Kind, target: &str, executors: &[&str], params: &[&str]) -> Proposal {
        let nonce = self.nonce();
        let expires = log_time().saturating_add(Span::from_millis(15_000 + self.below(30_000)));
        let draft = Draft { by: &self.label, kind, target, executors, params };
        draft.write(&self.stage.genesis, self.stage.charter(), expires, nonce)
    }

    /// Opens a proposal and announces it to all parties, regardless of the response.
    pub async fn open(&self, proposal: Proposal) -> bool {
        let id = proposal.id();
        let what = format!("opens {} {} {}", proposal.kind, proposal.target, short(&id));
        let request_id = self.request_id();
        let request = pb::OpenProposalRequest {
            text: proposal.text().into_bytes(),
            request_id: request_id.clone(),
            ..Default::default()
        };
        self.stage.board.borrow_mut().push(proposal);
        let answered = self.client.open_proposal(request).await;
        if self.stage.is_lie(&request_id) {
            self.doubt(Act::Open(id), &what);
            return false;
        }
        self.keep(Act::Open(id), &what, &answered);
        if answered.is_ok() {
            self.read_back(id).await;
        }
        answered.is_ok()
    }

    /// Checks that an acknowledged proposal is found by every later current read.
    async fn read_back(&self, id: ProposalId) {
        let coordinators = self.stage.coordinators();
        let asked = self.client_of([*self.pick(&coordinators)]);
        let request = pb::GetProposalRequest { id: id.to_string(), ..Default::default() };
        let found = asked.get_proposal(request).await;
        if found.is_err_and(|error| reason(&error) == Some(ErrorCode::UnknownProposal)) {
            let what = format!("{} was opened, and a current read does not know it", short(&id));
            self.stage.violated("acknowledged-never-lost", what);
        }
    }

    /// Votes, and returns true if no retry is needed.
    pub async fn vote(&self, proposal: &Proposal, verdict: VoteChoice) -> bool {
        let id = proposal.id();
        let note = self.signer().signed(Vote::on(proposal, verdict)).to_bytes();
        self.stage.said.borrow_mut().push(SignedStatement::Vote(note.clone()));
        let request_id = self.request_id();
        let request =
            pb::SubmitVoteRequest { note, request_id: request_id.clone(), ..Default::default() };
        let voter = self.signer().vkey().name().clone();
        let sent = Act::Vote { proposal: id, voter: voter.clone(), verdict };
        self.stage.history.borrow_mut().send(sent);
        let answered = self.client.submit_vote(request).await;
        let what = format!("votes {verdict} on {}", short(&id));
        if self.stage.is_lie(&request_id) {
            self.doubt(Act::Vote { proposal: id, voter, verdict }, &what);
            return false;
        }
        self.keep(Act::Vote { proposal: id, voter, verdict }, &what, &answered);
        if let Some(decision) = answered.as_ref().ok().and_then(|answer| answer.decision.as_ref()) {
            let (number, leaf) = (decision.number, decision.leaf_index);
            self.stage.see(&Event::Acknowledged(&Act::Decide { proposal: id, number, leaf }));
        }
        let refused = answered.as_ref().err().and_then(CallError::problem);
        if refused.is_some_and(|problem| problem.code() == ErrorCode::ProposalClosed) {
            self.stage.board.borrow_mut().retain(|known| known.id() != id);
        }
        answered.is_ok() || refused.is_some_and(|problem| problem.code().retry() == Retry::Never)
    }

    /// Vetoes, or withdraws what it proposed itself.
    pub async fn veto(&self, proposal: &Proposal) {
        let note = statements::veto(self.signer(), proposal, "planned maintenance").to_bytes();
        self.stage.said.borrow_mut().push(SignedStatement::Veto(note.clone()));
        let request_id = self.request_id();
        let request =
            pb::VetoProposalRequest { note, request_id: request_id.clone(), ..Default::default() };
        let answered = self.client.veto_proposal(request).await;
        let id = proposal.id();
        let what = format!("vetoes {}", short(&id));
        // One that a coordinator only holds for its own signature has ended nothing yet.
        match &answered {
            Ok(veto) if veto.proposal.is_none() => {
                self.stage.note(&self.label, format_args!("{what}: held"));
            }
            _ if self.stage.is_lie(&request_id) => self.doubt(Act::Veto(id), &what),
            _ => self.keep(Act::Veto(id), &what, &answered),
        }
    }

    /// Records a response from a Byzantine coordinator. The client must check elsewhere and retry.
    fn doubt(&self, act: Act, what: &str) {
        self.stage.history.borrow_mut().lied(act);
        self.stage.note(&self.label, format_args!("{what}: a Byzantine response"));
    }

    /// Keeps what was answered, for the oracle and for the trace.
    pub fn keep<T>(&self, act: Act, what: &str, answered: &Result<T, CallError>) {
        if answered.is_ok() {
            self.stage.see(&Event::Acknowledged(&act));
        }
        self.stage.history.borrow_mut().note(act, answered);
        let said = match answered {
            Ok(_) => "ok".to_owned(),
            Err(error) => told(error),
        };
        self.stage.note(&self.label, format_args!("{what}: {said}"));
    }
}

fn client(transport: &Transport, coordinators: impl IntoIterator<Item = u64>) -> Client {
    let [port, _] = PORTS;
    let endpoint = |id| Endpoint { id, address: format!("{}:{port}", host(id)) };
    let options = ClientOptions { deadline: CALL_WITHIN, ..ClientOptions::default() };
    Client::with_dial(coordinators.into_iter().map(endpoint), transport, options, &dial())
        .expect("endpoints")
}

/// An error by its reason: texts may name ports and times.
#[must_use]
pub fn told(error: &CallError) -> String {
    match error {
        CallError::Refused(problem) => problem.code().reason().to_owned(),
        CallError::Unreachable { .. } => "nobody answers".to_owned(),
        CallError::OutcomeUnknown { .. } => "unknown".to_owned(),
        CallError::NotServed { .. } => "not served".to_owned(),
        CallError::Status(status) => format!("{:?}", status.code()),
    }
}

/// Returns the first digits of an id, for messages.
#[must_use]
pub fn short(id: &ProposalId) -> String {
    id.to_string().chars().skip("sha256:".len()).take(8).collect()
}
