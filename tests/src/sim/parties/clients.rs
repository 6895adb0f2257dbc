//! The Byzantine parties' keys and the honest parties' operators, as clients of the real coordinators.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use quorate_attest::remediation::Kind;
use quorate_attest::text::Statement as _;
use quorate_attest::vote::{Vote, VoteChoice};
use quorate_coordinator::replica::handle::Handle;
use quorate_coordinator::storage::ignored;
use quorate_core::{Body, Machine};
use quorate_platform::identity::Role;
use quorate_proto::client::{CallError, Route};
use quorate_proto::error_code::ErrorCode;
use quorate_proto::pb::v1 as pb;
use tokio::time::{Instant, sleep, timeout};

use super::adversary::{Adversary, Move};
use super::cast::{Cast, agent, operator};
use super::sight::{Sight, is_approved};
use crate::client::reason;
use crate::seed::Seed;
use crate::sim::genesis::host;
use crate::sim::party::{Party, told};
use crate::sim::stage::{Phase, Stage, log_time};

/// The adversary's time to prepare against the ban. A Byzantine leader may delay its own side's calls too.
const OBSTRUCT_WITHIN: Duration = Duration::from_secs(10);
/// After so long without progress under a Byzantine leader, the honest owners ignore that leader.
const PATIENCE: Duration = Duration::from_secs(5);
/// A flood ends once the coordinators have refused so many of its proposals as too many.
const LIMITED_MAX: u32 = 8;
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// The record of the clients' actions in one run.
#[derive(Debug, Default)]
pub(super) struct Counts {
    /// The adversary's statements by kind, and the leaders that were ignored.
    pub(super) faults: BTreeMap<String, u64>,
    pub(super) accepted: u64,
    pub(super) refused: u64,
}

/// The callers on one simulated host.
pub(super) struct Clients {
    pub(super) stage: Rc<Stage>,
    pub(super) cast: Cast,
    counts: Rc<RefCell<Counts>>,
    pub(super) chance: Seed,
    by_label: BTreeMap<String, Party>,
}

impl Clients {
    pub(super) fn new(stage: &Rc<Stage>, counts: &Rc<RefCell<Counts>>, chance: Seed) -> Self {
        let cast = stage.cast.clone().expect("a run with parties");
        let (stage, counts) = (Rc::clone(stage), Rc::clone(counts));
        Self { stage, cast, counts, chance, by_label: BTreeMap::new() }
    }

    /// Plays the Byzantine parties' keys until the run is over.
    pub(super) async fn attack(mut self) -> turmoil::Result {
        while self.stage.phase() < Phase::Over {
            sleep(Duration::from_millis(50 + self.chance.below(250))).await;
            let Some(sight) = self.sight() else { continue };
            let adversary =
                Adversary::new(&self.cast, &self.stage.genesis, &sight, &mut self.chance);
            match self.stage.phase() {
                Phase::Start if sight.evidence.is_some() => self.stage.enter(Phase::Storm),
                Phase::Start => {
                    let moves = adversary.offend();
                    self.play(moves).await;
                }
                Phase::Quiet => {
                    let moves = adversary.obstruct();
                    let _cut_short = timeout(OBSTRUCT_WITHIN, self.play(moves)).await;
                    self.stage.enter(Phase::Calm);
                }
                Phase::Storm | Phase::Calm | Phase::Over | Phase::Audited => {
                    let moves = adversary.play();
                    self.play(moves).await;
                }
            }
        }
        Ok(())
    }

    /// Plays the honest operators. After the storm they get the offender banned and the Byzantine
    /// parties expelled.
    pub(super) async fn defend(mut self) -> turmoil::Result {
        while self.stage.phase() < Phase::Calm {
            sleep(Duration::from_secs(1)).await;
            self.approve_own_restarts().await;
        }
        if let Err(why) = self.ban().await {
            self.stage.violated("consent", why);
        }
        self.expel().await;
        self.stage.enter(Phase::Over);
        Ok(())
    }

    /// Has each honest operator approve some of the restarts of its own member.
    async fn approve_own_restarts(&mut self) {
        let open = self.sight().map(|sight| sight.open).unwrap_or_default();
        for proposal in open.iter().filter(|proposal| proposal.kind == Kind::Restart) {
            let is_target = |party: &u64| proposal.target.as_str().ends_with(&agent(*party));
            let owner = self.cast.honest.keys().copied().find(is_target);
            if let Some(owner) = owner.filter(|_| self.chance.below(3) == 0) {
                let by = operator(owner);
                let vote =
                    self.stage.genesis.signers[&by].signed(Vote::on(proposal, VoteChoice::Approve));
                self.submit(Move { by, body: Body::Vote(vote) }).await;
            }
        }
    }

    /// Opens one ban, in place of an agent that has found the evidence. The real agents vote on it.
    async fn ban(&mut self) -> Result<(), String> {
        let sight = self.sight().ok_or("no honest coordinator runs")?;
        let ban = sight.honest_ban(&self.cast, &self.stage.genesis);
        let by = agent(self.first_honest());
        let begun = Instant::now();
        loop {
            let state = self.read(|machine, leaves| {
                let is_open = machine.state().open().contains_key(&ban.id());
                (is_open, is_approved(&ban, machine, leaves, log_time()))
            });
            let (is_open, is_approved) = state.ok_or("no honest coordinator runs")?;
            if is_approved? {
                self.stage.note(&by, "the ban is approved");
                return Ok(());
            }
            if !is_open {
                self.submit(Move { by: by.clone(), body: Body::Open(ban.clone()) }).await;
            }
            self.wait_since(begun).await;
        }
    }

    async fn expel(&mut self) {
        let amendment = self.stage.genesis.successor.clone().expect("an expulsion");
        let (by, honest) = (operator(self.first_honest()), self.stage.coordinators());
        let begun = Instant::now();
        while !self.handles().iter().all(|it| it.raft_view().voters == [honest.as_slice()]) {
            if self.stage.charter().statement.epoch != amendment.statement.epoch {
                self.submit(Move { by: by.clone(), body: Body::Amend(amendment.clone()) }).await;
            }
            self.wait_since(begun).await;
        }
        self.stage.note(&by, "the Byzantine parties are expelled");
    }

    /// Waits a moment. If a Byzantine leader has delayed the work too long, every honest owner ignores it.
    pub(super) async fn wait_since(&self, begun: Instant) {
        sleep(LOOK_EVERY).await;
        let leader = self.handles().iter().find_map(Handle::leader);
        let leader = leader.filter(|id| self.cast.byzantine.contains(id));
        let Some(leader) = leader.filter(|_| begun.elapsed() > PATIENCE) else { return };
        for id in self.cast.honest.keys() {
            let data_dir = self.stage.genesis.config(*id).data_dir;
            if !ignored::path(&data_dir, leader).exists() {
                ignored::set(&data_dir, leader, true).expect("a file");
                self.stage.note(&host(*id), format_args!("ignores {}", host(leader)));
                *self.counts.borrow_mut().faults.entry("ignored-leader".into()).or_default() += 1;
            }
        }
    }

    pub(super) async fn play(&mut self, moves: Vec<Move>) {
        let mut limited = 0;
        for next in moves {
            let kind = format!("byzantine-{}", kind_of(&next.body));
            *self.counts.borrow_mut().faults.entry(kind).or_default() += 1;
            limited += u32::from(self.submit(next).await == Some(ErrorCode::CallerLimited));
            if limited > LIMITED_MAX {
                return;
            }
        }
    }

    /// Submits a statement to an honest coordinator, and returns the reason if that refuses it.
    pub(super) async fn submit(&mut self, Move { by, body }: Move) -> Option<ErrorCode> {
        let role = if by.starts_with('n') { Role::Agent } else { Role::Operator };
        let (first, chance) = (self.first_honest(), Seed::fixed(self.chance.number()));
        let caller = self.by_label.entry(by.clone()).or_insert_with(|| {
            let mut caller = Party::new(&self.stage, role, &by, chance);
            caller.client = caller.client_of([first]);
            caller
        });
        let answer = send(caller, &body).await;
        let mut counts = self.counts.borrow_mut();
        *(if answer.is_ok() { &mut counts.accepted } else { &mut counts.refused }) += 1;
        let said = answer.as_ref().map_or_else(told, |()| "ok".to_owned());
        self.stage.note(&by, format_args!("{}: {said}", describe(&body)));
        reason(&answer.err()?)
    }

    pub(super) fn first_honest(&self) -> u64 {
        *self.cast.honest.keys().next().expect("an honest party")
    }

    fn handles(&self) -> Vec<Handle> {
        let live = self.stage.live.borrow();
        self.cast.honest.keys().filter_map(|id| Some(live.get(id)?.handle.clone())).collect()
    }

    pub(super) fn read<T>(&self, read: impl FnOnce(&Machine, &[Vec<u8>]) -> T) -> Option<T> {
        let leaves = self.stage.leaves.borrow();
        self.handles().first()?.machine(|machine| read(machine, &leaves)).ok()
    }

    pub(super) fn sight(&self) -> Option<Sight> {
        self.read(|machine, leaves| Sight::of(&self.cast, machine, leaves, log_time()))
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "no client submits the other commands")]
async fn send(caller: &Party, body: &Body) -> Result<(), CallError> {
    let (client, request_id) = (&caller.client, caller.request_id());
    macro_rules! call {
        ($method:ident, $request:ident, $signed:expr) => {{
            let mut request = pb::$request::default();
            (request.note, request.request_id) = ($signed.to_bytes(), request_id);
            Box::pin(client.$method(request)).await.map(drop)
        }};
    }
    match body {
        Body::Open(proposal) => {
            let text = proposal.text().into_bytes();
            let request = pb::OpenProposalRequest { text, request_id, ..Default::default() };
            client.open_proposal(request).await.map(drop)
        }
        Body::Observe(observation) => {
            let request = pb::ObserveRequest { note: observation.to_bytes() };
            let answers = client.observe_everywhere(request).await;
            answers.into_iter().try_for_each(|(_, answer)| answer.map(drop))
        }
        Body::Veto(veto) => {
            // Cosigners hold a veto apart from the log, so it goes to each of them.
            let note = veto.to_bytes();
            let request = pb::VetoProposalRequest { note, request_id, ..Default::default() };
            let answers =
                caller.client_of(caller.stage.coordinators()).veto_everywhere(request).await;
            answers.into_iter().try_for_each(|(_, answer)| answer.map(drop))
        }
        Body::Preflight(preflight) => {
            let request = pb::SubmitPreflightRequest { preflight: preflight.to_bytes() };
            client.submit_preflight(Route::Leader, request).await.map(drop)
        }
        Body::Continue { cluster, number } => {
            let decision =
                Some(pb::DecisionRef { cluster: cluster.to_string(), number: number.get() });
            let request = pb::ReissueActionRequest { decision, request_id, ..Default::default() };
            client.reissue_action(request).await.map(drop)
        }
        Body::Vote(vote) => call!(submit_vote, SubmitVoteRequest, vote),
        Body::Claim(claim) => call!(claim, ClaimRequest, claim),
        Body::Report(report) => call!(report, ReportRequest, report),
        Body::Override(statement) => call!(submit_override, SubmitOverrideRequest, statement),
        Body::Act(act) => call!(submit_act, SubmitActRequest, act),
        Body::Pause(pause) => call!(submit_pause, SubmitPauseRequest, pause),
        Body::Amend(charter) => call!(amend_charter, AmendCharterRequest, charter),
        other => panic!("a client cannot submit {other:?}"),
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "no client submits the other commands")]
const fn kind_of(body: &Body) -> &'static str {
    match body {
        Body::Open(_) => "proposal",
        Body::Observe(_) => "observation",
        Body::Veto(_) => "veto",
        Body::Vote(_) => "vote",
        Body::Claim(_) => "claim",
        Body::Report(_) => "report",
        Body::Override(_) => "override",
        Body::Act(_) => "act",
        Body::Pause(_) => "pause",
        Body::Amend(_) => "amendment",
        Body::Preflight(_) => "preflight",
        Body::Continue { .. } => "re-issue",
        _ => "command",
    }
}

fn describe(body: &Body) -> String {
    if let Body::Open(proposal) = body {
        return format!("opens {} {}", proposal.kind, proposal.target);
    }
    kind_of(body).to_owned()
}
