//! Members start without a fresh head while a declaration is made: on peer statements, with a
//! roster that has changed, and on the operators' permit (*dead-stays-dead*).
//!
//! Gates, givers and guards are the product's. The agents reach each other by calls instead of TLS.

pub(super) mod carried;
pub(super) mod failover;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::charter::Charter;
use quorate_attest::id::{KeyName, Nonce};
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::offline_start::StartRequest;
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signed;
use quorate_attest::vote::VoteChoice;
use quorate_core::Body;
use quorate_member::host::clock::Clock;
use quorate_node::gate::grounds::{
    Giver, PeerAgents, PermitFiles, StatementReply, StatementRequest, Statements, Uptime,
    report_roster,
};
use quorate_node::gate::{Gate, Means};
use quorate_node::log::trust::View;
use quorate_node::voter::vote::Guard;
use tokio::sync::watch;

use super::gates::write_state;
use super::replicas::Replicas;
use crate::invariants::Event;
use crate::seed::Seed;
use crate::sim::draft::Draft;
use crate::sim::gates::configure;
use crate::sim::genesis::{Genesis, MEMBERS, OPERATORS, SEVEN_OPERATORS, cluster};

/// Longer than the charter's max-age, its grace and the period of its budgets.
const LONG: Span = Span::from_secs(24);

/// A gate collects its statements just before the survivor's preflight, and is slow to use them.
/// Other gates ask after it.
pub(super) fn statements(chance: Seed) -> Vec<String> {
    let mut hosts = Hosts::new(chance);
    let slow = MEMBERS[usize::try_from(1 + hosts.replicas.chance.below(4)).expect("few")];
    assert!(hosts.start(slow), "nothing is declared yet");
    let (gate, peers) = hosts.gate(slow);
    peers.is_delayed.store(1, Ordering::SeqCst);
    let is_open = std::thread::scope(|scope| {
        let deciding = scope.spawn(|| gate.decide(Means::Ordinary).is_ok());
        peers.delay.wait();
        let declaration = hosts.declaration("n1", &[]);
        let wait = hosts.statements("n1").suspend(&declaration).expect("a file");
        hosts.live(Span::from_millis(u64::try_from(wait.as_millis()).expect("seconds")));
        let is_decided = hosts.decide(&declaration);
        peers.delay.wait();
        assert!(is_decided, "everybody approved");
        deciding.join().expect("the gate")
    });
    hosts.started(slow, is_open);
    // The survivor's agent is cut off at first, and then learns the tombstones.
    for _ in 0..2 {
        for member in &MEMBERS[1..] {
            hosts.start(member);
        }
        hosts.learn("n1");
    }
    hosts.replicas.checkers.verdict()
}

/// A member comes back while two others are cut off, and is then to be the survivor.
pub(super) fn newcomer(chance: Seed) -> Vec<String> {
    let mut hosts = Hosts::new(chance);
    let informed = &["n3", "n1"][..usize::try_from(hosts.replicas.chance.below(3)).expect("few")];
    choose_newcomer(hosts, informed)
}

/// Only the agents of the `informed` members learn that n2 has come back.
fn choose_newcomer(mut hosts: Hosts, informed: &[&'static str]) -> Vec<String> {
    let first = hosts.declaration("n1", &[]);
    hosts.carry_out("n1", &first);
    hosts.readmit("n3");
    for member in ["n1", "n3"] {
        hosts.learn(member);
    }
    hosts.readmit("n2");
    // The agent that answers as n2 is always the one on its former host.
    let is_reported = !informed.is_empty();
    for member in informed {
        hosts.learn(member);
    }
    for member in ["n1", "n3"] {
        hosts.report(member);
        hosts.replicas.power_off(member);
    }
    hosts.live(LONG);
    hosts.live(LONG);
    let second = hosts.declaration("n2", &["n1", "n3"]);
    let is_decided = hosts.decide(&second);
    assert!(is_decided || !is_reported, "an older member's agent has reported n2");
    let has_started = hosts.start("n1");
    assert!(has_started || is_reported, "n1 and n3 know the same roster");
    hosts.replicas.checkers.verdict()
}

/// Two operators approve a declaration. Then all three are asked for a permit for one of its dead,
/// and a permit from before the declaration turns up.
pub(super) fn permits(chance: Seed) -> Vec<String> {
    let mut hosts = Hosts::new(chance);
    let member = MEMBERS[usize::try_from(1 + hosts.replicas.chance.below(4)).expect("few")];
    hosts.views.clear();
    let (mut gate, _) = hosts.gate(member);
    let old = gate.request_permit().expect("a request");
    hosts.permit(&old);
    assert!(gate.decide(Means::Ordinary).is_ok(), "nothing is declared yet");
    let (mut waiting, _) = hosts.gate(member);
    hosts.permit(&waiting.request_permit().expect("a request"));
    assert!(!waiting.drop_old_request(), "the request is new");
    let declaration = hosts.declaration("n1", &[]);
    for operator in &OPERATORS[..2] {
        let signer = &hosts.replicas.genesis.signers[*operator];
        hosts
            .guard(operator)
            .sign_vote_on(signer, &declaration, VoteChoice::Approve)
            .expect("a vote");
    }
    let voters = [&OPERATORS[..2], &MEMBERS[..]].concat();
    hosts.replicas.put_to_vote(&declaration, &voters);
    hosts.live(LONG);
    assert!(!hosts.replicas.decisions.is_empty(), "two operators are enough");
    // A gate that has waited all along sees its permit only an hour later.
    hosts.uptime_ms.fetch_add(3_600_000, Ordering::SeqCst);
    waiting.drop_old_request();
    hosts.started(member, waiting.decide(Means::Ordinary).is_ok());
    // The host has been rebooted since: its gate has another nonce.
    let (mut gate, _) = hosts.gate(member);
    let request = gate.request_permit().expect("a request");
    let folder = hosts.replicas.genesis.agent_folder(member);
    let kept = folder.join(format!("permit-{}.used", old.nonce));
    std::fs::copy(kept, folder.join(format!("permit-{}.offered", request.nonce))).expect("a file");
    hosts.started(member, gate.decide(Means::Ordinary).is_ok());
    hosts.permit(&request);
    hosts.started(member, gate.decide(Means::Ordinary).is_ok());
    hosts.replicas.checkers.verdict()
}

/// The operators sign a permit, and then declare its member dead before anybody has applied it.
pub(super) fn fresh_permit(chance: Seed) -> Vec<String> {
    let mut hosts = Hosts::new(chance);
    hosts.views.clear();
    let (mut waiting, _) = hosts.gate("n2");
    let now = SystemTime::UNIX_EPOCH.elapsed().expect("a clock after 1970").as_secs() * 1_000;
    let request = waiting.request_permit().expect("a request");
    hosts.permit_at(&request, LogTime::new(now).expect("a time"));
    let declaration = hosts.declaration("n1", &[]);
    let approves = |operator: &&str| {
        let signer = &hosts.replicas.genesis.signers[*operator];
        hosts.guard(operator).sign_vote_on(signer, &declaration, VoteChoice::Approve).is_ok()
    };
    let voters = Vec::from_iter(OPERATORS.into_iter().filter(approves).chain(MEMBERS));
    hosts.replicas.put_to_vote(&declaration, &voters);
    hosts.live(LONG);
    hosts.started("n2", waiting.decide(Means::Ordinary).is_ok());
    hosts.replicas.checkers.verdict()
}

/// Four of seven operators can decide a declaration, of which the guards of the other three know nothing.
pub(super) fn minority_permit(chance: Seed) -> Vec<String> {
    let genesis = Genesis::with_operators(&SEVEN_OPERATORS, (3, 0), None, |_| {});
    let replicas = Replicas::of(genesis, chance);
    let history = replicas.machine().state().ledger().expect("a log").history();
    let member = "n2".parse().expect("a member");
    let request = StartRequest::new(history, &cluster(), &member, Nonce::from_bytes([1; 16]));
    let counts = |operators: &[&str]| {
        let sign = |it: &&str| replicas.genesis.signers[*it].signed(request.permit()).lines;
        let permit = Signed::new(request.permit(), operators.iter().flat_map(sign).collect());
        request.verify_permit(&permit, history.charter()).is_ok()
    };
    match (counts(&SEVEN_OPERATORS[4..]), counts(&SEVEN_OPERATORS[3..])) {
        (true, _) => vec!["dead-stays-dead: three of seven operators permit a start".to_owned()],
        (false, false) => vec!["progress: four of seven operators permit no start".to_owned()],
        (false, true) => Vec::new(),
    }
}

/// The members' hosts. An agent knows only what it was last told to learn.
struct Hosts {
    replicas: Replicas,
    /// The agents that answer their peers.
    views: BTreeMap<&'static str, View>,
    uptime_ms: Arc<AtomicU64>,
}

/// The agents that one gate reaches.
struct Peers {
    caller: KeyName,
    givers: BTreeMap<KeyName, Giver>,
    /// If it is not 0, the replies are held back between two waits at `delay`.
    is_delayed: AtomicU64,
    delay: std::sync::Barrier,
}

impl std::fmt::Debug for Peers {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_list().entries(self.givers.keys()).finish()
    }
}

impl PeerAgents for Peers {
    fn ask(
        &self,
        _: &Charter,
        agents: &[KeyName],
        request: &StatementRequest,
    ) -> Vec<Result<StatementReply, String>> {
        let reply = |agent: &KeyName| Some(self.givers.get(agent)?.reply(&self.caller, request));
        let replies = agents.iter().map(|agent| reply(agent).ok_or("down".to_owned())).collect();
        if self.is_delayed.load(Ordering::SeqCst) != 0 {
            self.delay.wait();
            self.delay.wait();
        }
        replies
    }
}

impl Hosts {
    /// Founds a log that every agent knows, and lets its head grow stale.
    fn new(chance: Seed) -> Self {
        Self::under(chance, |_| {})
    }

    fn under(chance: Seed, change: impl FnOnce(&mut Charter)) -> Self {
        let replicas = Replicas::found(chance, change);
        let mut hosts = Self { replicas, views: BTreeMap::new(), uptime_ms: Arc::default() };
        for member in MEMBERS {
            hosts.learn(member);
        }
        hosts.live(LONG);
        hosts
    }

    fn live(&mut self, span: Span) {
        self.replicas.live(span);
        self.uptime_ms.fetch_add(span.get(), Ordering::SeqCst);
    }

    fn learn(&mut self, member: &'static str) {
        let trust = self.replicas.trust();
        write_state(&trust, cluster(), member, &self.replicas.genesis.agent_folder(member));
        self.views.insert(member, trust.view());
    }

    /// Sends the agent's last observation, with the roster that it knows.
    fn report(&mut self, member: &str) {
        let mut fact = Vec::new();
        report_roster(&self.views[member], &cluster(), &mut fact);
        let observe = self.replicas.observation(member, self.replicas.now.get() + 1, fact);
        self.replicas.apply(Body::Observe(observe)).expect("an observation");
    }

    fn uptime(&self) -> Uptime {
        let ms = Arc::clone(&self.uptime_ms);
        Uptime::new(move || Duration::from_millis(ms.load(Ordering::SeqCst)))
    }

    fn statements(&self, member: &str) -> Statements {
        Statements::new(&self.replicas.genesis.agent_folder(member)).with_uptime(self.uptime())
    }

    fn gate(&self, member: &str) -> (Gate, Arc<Peers>) {
        let (genesis, now) = (&self.replicas.genesis, self.replicas.now);
        let name = |label: &str| genesis.signers[label].vkey().name().clone();
        let giver = |(label, view): (&&str, &View)| {
            let (view, fenced) =
                (watch::channel(view.clone()).1, watch::channel(BTreeMap::new()).1);
            let signer = Arc::new(genesis.signer(label));
            (name(label), Giver::new(signer, self.statements(label), view, fenced))
        };
        let peers = Arc::new(Peers {
            caller: name(member),
            givers: self.views.iter().map(giver).collect(),
            is_delayed: AtomicU64::new(0),
            delay: std::sync::Barrier::new(2),
        });
        let gate = Gate::of(&configure(genesis, member), Clock::new(move || now)).expect("a gate");
        (gate.with_peers(peers.clone(), self.uptime()), peers)
    }

    /// Runs the member's start command, and returns whether its gate opened.
    fn start(&mut self, member: &str) -> bool {
        let is_open = self.gate(member).0.decide(Means::Ordinary).is_ok();
        self.started(member, is_open);
        is_open
    }

    fn started(&mut self, member: &str, is_open: bool) {
        if is_open {
            let at_ms = self.replicas.now.get();
            self.replicas.checkers.see(&Event::MemberStarted { member, alone: false, at_ms });
        }
    }

    fn guard(&self, operator: &str) -> Guard {
        Guard::beside(&self.replicas.genesis.agent_folder(operator).join("key.pem"))
    }

    /// Offers the gate a permit with the signature of every operator whose guard allows it.
    fn permit(&self, request: &StartRequest) {
        self.permit_at(request, LogTime::MIN);
    }

    /// Like [`Self::permit`], at this time of the operators' clocks, which are the real ones.
    fn permit_at(&self, request: &StartRequest, time: LogTime) {
        let sign = |operator: &&str| {
            let signer = &self.replicas.genesis.signers[*operator];
            self.guard(operator).sign_permit(signer, request, None, time).ok()
        };
        let lines = OPERATORS.iter().filter_map(sign).flat_map(|note| note.lines).collect();
        let folder = self.replicas.genesis.agent_folder(request.member.as_str());
        PermitFiles::new(&folder).offer(&Signed::new(request.permit(), lines)).expect("a file");
    }

    /// Drafts a declaration that lists `dead` as dead and all others but the survivor as fenced.
    fn declaration(&mut self, survivor: &str, dead: &[&str]) -> Proposal {
        let mut params = vec![format!("survivor {survivor}")];
        for member in MEMBERS.iter().filter(|member| **member != survivor) {
            let set = if dead.contains(member) { "dead" } else { "fenced" };
            params.push(format!("{set} {member} attest:power-off"));
            params.push(format!("identity {member} -"));
        }
        self.replicas.declaration(survivor, &params, Span::from_secs(120))
    }

    fn readmit(&mut self, member: &str) {
        let target = format!("member:{member}");
        let params = ["directory /data", "host host", &format!("member {member}")];
        let (kind, executors) = (Kind::Readmit, &[member]);
        let draft = Draft { by: "ben", kind, target: &target, executors, params: &params };
        let proposal = self.replicas.draft(&draft, Span::from_secs(120));
        self.carry_out(member, &proposal);
    }

    fn decide(&mut self, proposal: &Proposal) -> bool {
        self.replicas.put_to_vote(proposal, &[&OPERATORS[..], &MEMBERS[..]].concat())
    }

    fn carry_out(&mut self, by: &str, proposal: &Proposal) {
        assert!(self.decide(proposal), "everybody approved");
        let decision = self.replicas.decisions.last().expect("a decision").1.clone();
        self.live(decision.not_before.since(self.replicas.now));
        self.replicas.claim(by, &decision).expect("a claim");
        self.replicas.report(by, &decision, Answer::Applied, Effect::Effective);
        self.live(LONG);
    }
}
