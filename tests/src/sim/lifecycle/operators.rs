//! Two operators, who decide actions and amend the charter through the coordinators' API.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use quorate_attest::charter::Charter;
use quorate_attest::declaration::STAYS_OFF;
use quorate_attest::history::History;
use quorate_attest::id::Nonce;
use quorate_attest::key::NoteSigner;
use quorate_attest::log_time::Span;
use quorate_attest::operator_statement::{Act, ActKind};
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signed;
use quorate_attest::text::Statement as _;
use quorate_attest::vote::{Vote, VoteChoice};
use quorate_node::gate::GateState;
use quorate_ops::session::Session;
use quorate_platform::identity::Role;
use quorate_proto::client::CallError;
use quorate_proto::pb::v1::{self as pb, DecisionState, ProposalState};
use quorate_proto::planner::{Operation, plan};

use super::Step;
use super::world::{Host, MEMBERS, World};
use crate::sim::advice;
use crate::sim::draft::Draft;
use crate::sim::genesis::{CLUSTER, OPERATORS, cluster, seed_of};
use crate::sim::party::Party;
use crate::sim::stage::log_time;
use crate::statements;

/// The time within which each step must succeed (*progress*).
const WITHIN: Duration = Duration::from_secs(150);
const POLL: Duration = Duration::from_secs(1);
/// The operators who sign. The key of the third one is rotated.
pub(super) const SIGNERS: [&str; 2] = [OPERATORS[0], OPERATORS[1]];

/// The operators, and what they know.
pub(super) struct Operators {
    pub(super) world: Rc<World>,
    pub(super) party: Party,
    pub(super) session: Session,
    /// The newest charter that they have signed.
    pub(super) charter: RefCell<Charter>,
    /// The seed of the third operator's key.
    pub(super) third_key: Cell<u8>,
    /// The hosts on which they let no old disk return.
    taken: RefCell<Vec<Rc<Host>>>,
}

/// Returns the state of a decision that has ended.
async fn end_of(party: &Party, number: u64) -> Option<DecisionState> {
    let decision = Some(pb::DecisionRef { cluster: CLUSTER.to_owned(), number });
    let request = pb::GetDecisionRequest { decision, ..Default::default() };
    let state = party.client.get_decision(request).await.ok()?.decision?.state();
    let runs = [DecisionState::Decided, DecisionState::Certified, DecisionState::Executing];
    (!runs.contains(&state)).then_some(state)
}

/// Repeats `attempt` until it succeeds, or fails with its last error.
pub(super) async fn until<T>(what: &str, mut attempt: impl AsyncFnMut() -> Step<T>) -> Step<T> {
    let end = tokio::time::Instant::now() + WITHIN;
    loop {
        match attempt().await {
            Err(_) if tokio::time::Instant::now() < end => tokio::time::sleep(POLL).await,
            ended => return ended.map_err(|why| format!("{what}: {why}")),
        }
    }
}

/// Fails with `why` unless the condition `holds`.
pub(super) fn require(holds: bool, why: impl Into<String>) -> Step {
    if holds { Ok(()) } else { Err(why.into()) }
}

fn text(error: CallError) -> String {
    error.to_string()
}

impl Operators {
    pub(super) fn new(world: &Rc<World>) -> Self {
        let party = Party::new(&world.stage, Role::Operator, SIGNERS[0], world.fork());
        Self {
            world: Rc::clone(world),
            session: advice::session(&party),
            party,
            charter: RefCell::new(world.stage.genesis.charter.statement.clone()),
            third_key: Cell::new(seed_of(OPERATORS[2])),
            taken: RefCell::default(),
        }
    }

    fn signers(&self) -> [&NoteSigner; 2] {
        SIGNERS.map(|label| &self.world.stage.genesis.signers[label])
    }

    /// Keeps `host` as it is until [`Self::release`].
    pub(super) async fn take(&self, host: &Rc<Host>) {
        if self.taken.borrow().iter().all(|taken| taken.name != host.name) {
            host.machine.take().await;
            self.taken.borrow_mut().push(Rc::clone(host));
        }
    }

    pub(super) fn release(&self) {
        self.taken.take().iter().for_each(|host| host.machine.is_taken.set(false));
    }

    /// Makes an attestation about `host` true until [`Self::release`].
    pub(super) async fn keep_off(&self, host: &Rc<Host>) {
        self.take(host).await;
        host.power_off().await;
    }

    /// Powers `host` on, and returns the log once its agent has verified all of it.
    pub(super) async fn follow(&self, host: &Rc<Host>) -> Step<History> {
        self.take(host).await;
        host.machine.switch(true).await;
        until(&format!("the agent on {} follows the log", host.name), async || {
            let size = self.certified().await?;
            let history = host.view().and_then(|view| view.history().cloned());
            let is_whole =
                |it: &History| *it.charter() == *self.charter.borrow() && it.size().get() >= size;
            history.filter(is_whole).ok_or_else(|| "it is behind".to_owned())
        })
        .await
    }

    async fn certified(&self) -> Step<u64> {
        let found = self.session.client.get_checkpoint(pb::GetCheckpointRequest::default()).await;
        Ok(found.map_err(text)?.head.ok_or("no head is certified")?.size)
    }

    /// Waits until the planner advises an operation that `accept` takes. The agent on `host` will execute it.
    pub(super) async fn advised<T>(
        &self,
        host: &Rc<Host>,
        accept: impl Fn(&Operation) -> Option<T>,
    ) -> Step<T> {
        self.prepare(host).await?;
        until(&format!("the planner has a step for {}", host.name), async || {
            let charter = self.charter.borrow().clone();
            let state = advice::state(&self.session, &charter).await?;
            let steps = plan(&state).map(|plan| plan.steps).unwrap_or_default();
            let advised = advice::describe(&steps);
            self.world.stage.note("planner", &advised);
            let accepted = steps.iter().find_map(|step| accept(&step.operation));
            accepted.ok_or_else(|| format!("it advises {advised}"))
        })
        .await
    }

    /// Makes the agent on `host` ready to execute, and returns its log.
    async fn prepare(&self, host: &Rc<Host>) -> Step<History> {
        self.take(host).await;
        if host.needs_enrolment.get() {
            self.enrol(host).await?;
        }
        self.follow(host).await
    }

    /// Gives the agent on `host` a new journal, as `quorate agent enrol --new-journal --replace` does.
    pub(super) async fn enrol(&self, host: &Rc<Host>) -> Step {
        self.keep_off(host).await;
        self.world.event("new-journal", &host.name);
        let journal =
            quorate_node::journal::Journal::open(&host.journal(), &self.world.owner(host));
        if let Some(pinned) = journal.expect("a journal").pinned() {
            let (state, member) = (GateState::path(&host.agent_folder()), host.member.parse());
            GateState::keep(&state, &cluster(), &member.expect("a member"), pinned)
                .expect("a file");
        }
        std::fs::remove_file(host.journal()).expect("a journal");
        let instance = self.world.new_journal(host);
        let Charter { origin, epoch, .. } = self.charter.borrow().clone();
        let subject = format!("{}+{instance}", self.world.key_name(host.member));
        let act = Act {
            origin,
            epoch,
            cluster: cluster(),
            act: ActKind::Enrol,
            subject: subject.parse().expect("a word"),
            evidence: Vec::new(),
            reason: "a new journal".parse().expect("a sentence"),
            expires: log_time().saturating_add(Span::from_secs(WITHIN.as_secs())),
            nonce: Nonce::from_bytes(self.party.nonce()),
        };
        let note = self.signers()[0].signed(act).to_bytes();
        let request_id = self.party.request_id();
        let request = pb::SubmitActRequest { note, request_id, ..Default::default() };
        let client = &self.session.client;
        until("enrol", async || client.submit_act(request.clone()).await.map_err(text)).await?;
        host.needs_enrolment.set(false);
        host.machine.switch(true).await;
        Ok(())
    }

    /// Signs `charter`, and waits until it is certified.
    pub(super) async fn amend(&self, charter: Charter) -> Step<Signed<Charter>> {
        let lines = self.signers().iter().map(|signer| signer.sign(&charter)).collect();
        let signed = Signed::new(charter.clone(), lines);
        let (note, request_id) = (signed.to_bytes(), self.party.request_id());
        let request = pb::AmendCharterRequest { note, request_id, ..Default::default() };
        let client = &self.session.client;
        until("amend", async || client.amend_charter(request.clone()).await.map_err(text)).await?;
        self.charter.replace(charter);
        self.world.rest(1_000, 1_500).await;
        Ok(signed)
    }

    /// Has the agent on `host` execute an action, and returns whether it was effective. The former hosts that the
    /// rules ask about are powered off and attested.
    pub(super) async fn act(
        &self,
        kind: Kind,
        target: &str,
        host: &Rc<Host>,
        mut params: Vec<String>,
    ) -> Step<bool> {
        let history = self.prepare(host).await?;
        let executors = [host.member];
        let stays_off = params.iter().any(|param| param.ends_with(STAYS_OFF));
        let how = if stays_off { STAYS_OFF } else { "power-off" };
        for former in history.unattested_hosts(&self.draft(kind, target, &executors, &params)) {
            let key =
                |it: &Host| self.world.signer(it.member, it.key.get()).vkey().id().to_string();
            let found = self.world.hosts().into_iter().find(|it| key(it) == former.key);
            // A restored log may know a host by a key that it had before a rotation.
            let all = self.world.hosts().into_iter().filter(|it| it.is_replaced.get());
            for it in found.map_or_else(|| all.collect(), |it| vec![it]) {
                require(it.is_replaced.get(), format!("{} counts as replaced", it.name))?;
                self.keep_off(&it).await;
            }
            params.push(format!("former {former} attest:{how}"));
        }
        // Cosigners refuse a decision if they see a member go down first. Then it is proposed again.
        let state = until(kind.as_str(), async || {
            let state = self.decide(kind, target, &executors, &params).await?;
            require(state != DecisionState::Voided, "its decision is voided").map(|()| state)
        })
        .await?;
        self.world.rest(500, 1_000).await;
        self.follow(host).await?;
        Ok(state == DecisionState::Effective)
    }

    fn draft(&self, kind: Kind, target: &str, executors: &[&str], params: &[String]) -> Proposal {
        let params: Vec<&str> = params.iter().map(String::as_str).collect();
        let draft = Draft { by: SIGNERS[0], kind, target, executors, params: &params };
        let charter = Signed::new(self.charter.borrow().clone(), Vec::new());
        let expires = log_time().saturating_add(Span::from_secs(WITHIN.as_secs() * 2));
        draft.write(&self.world.stage.genesis, &charter, expires, self.party.nonce())
    }

    /// Proposes and approves an action until it is decided, and returns how it ended.
    pub(super) async fn decide(
        &self,
        kind: Kind,
        target: &str,
        executors: &[&str],
        params: &[String],
    ) -> Step<DecisionState> {
        let (what, mut open) = (format!("{kind} {target}"), None);
        self.world.stage.note("operator", format_args!("proposes {what}"));
        let number = until(&what, async || {
            let proposal = open.get_or_insert_with(|| self.draft(kind, target, executors, params));
            let found = self.approve(proposal).await?;
            if found.state() == ProposalState::Decided {
                return Ok(found.decision_number);
            }
            if !matches!(found.state(), ProposalState::Open | ProposalState::Approved) {
                open = None;
            } else if found.waiting_for.iter().any(|it| it.rule == "survivor-known") {
                self.withdraw(proposal).await?;
                open = None;
                self.start_other_agents(executors).await?;
            }
            let waits: Vec<_> = found.waiting_for.iter().map(|it| it.message.as_str()).collect();
            let votes = found.tally.as_ref().map(|it| (it.have, it.need));
            Err(format!("{:?} with {votes:?} votes {} {waits:?}", found.state(), found.end_detail))
        })
        .await?;
        let no_end = || format!("decision {number} does not end");
        until(&what, async || end_of(&self.party, number).await.ok_or_else(no_end)).await
    }

    async fn withdraw(&self, proposal: &Proposal) -> Step {
        let veto = statements::veto(self.signers()[0], proposal, "its hosts will be powered on");
        let (note, request_id) = (veto.to_bytes(), self.party.request_id());
        let request = pb::VetoProposalRequest { note, request_id, ..Default::default() };
        self.session.client.veto_proposal(request).await.map(drop).map_err(text)
    }

    /// Runs the other members' agents until they have reported the roster, as `survivor-known` advises.
    async fn start_other_agents(&self, executors: &[&str]) -> Step {
        for member in MEMBERS.into_iter().filter(|it| !executors.contains(it)) {
            let host = self.world.host(member);
            if !host.is_revoked.get() {
                self.world.event("roster-report", &host.name);
                self.follow(&host).await?;
                self.world.rest(3_000, 5_000).await;
                host.power_off().await;
            }
        }
        Ok(())
    }

    /// Opens `proposal` and votes on it, as far as that is still to do.
    async fn approve(&self, proposal: &Proposal) -> Step<pb::Proposal> {
        let client = &self.session.client;
        let id = proposal.id().to_string();
        let get = pb::GetProposalRequest { id, view: pb::View::Full.into(), ..Default::default() };
        let found = client.get_proposal(get.clone()).await.ok().and_then(|it| it.proposal);
        match found {
            Some(found) if found.state() != ProposalState::Open => return Ok(found),
            Some(_) => {}
            None => {
                let (text, request_id) = (proposal.text().into_bytes(), self.party.request_id());
                let request = pb::OpenProposalRequest { text, request_id, ..Default::default() };
                client.open_proposal(request).await.map_err(self::text)?;
            }
        }
        for signer in self.signers() {
            let note = signer.signed(Vote::on(proposal, VoteChoice::Approve)).to_bytes();
            let request_id = self.party.request_id();
            let request = pb::SubmitVoteRequest { note, request_id, ..Default::default() };
            drop(client.submit_vote(request).await);
        }
        Ok(client.get_proposal(get).await.map_err(text)?.proposal.ok_or("it is unknown")?)
    }
}
