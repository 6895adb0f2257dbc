//! The parties vote on `run` actions while honest agents and coordinators crash (*consent*, *no-double-execution*).
//!
//! 1. During the storm, operators of both sides propose runs on random hosts and terms. Each honest operator
//!    approves only some. The Byzantine keys sign votes, checks, claims, reports and re-issues at will.
//! 2. Then the Byzantine parties fall silent, and a run on all hosts must start and leave the slot. The honest
//!    owners ignore a Byzantine leader that delays it.
//!
//! Each host's script is the fake of [`guarded`](crate::sim::guarded). The rest of its agent is real.

use std::time::Duration;

use quorate_attest::leaf::Decision;
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_attest::vote::{Vote, VoteChoice};
use quorate_core::Body;
use quorate_rig::torn::Chance;
use tokio::time::{Instant, sleep};

use super::Run;
use super::adversary::{Adversary, Move};
use super::cast::{Cast, agent, operator};
use super::clients::Clients;
use crate::invariants::text::Leaf;
use crate::seed::Seed;
use crate::sim::draft::Draft;
use crate::sim::genesis::{Genesis, cluster, host};
use crate::sim::guarded::SCRIPT;
use crate::sim::stage::{Phase, log_time};

/// The time for which a proposal stays open.
const OPEN_FOR: Span = Span::from_secs(8);

/// The hosts of a run, and the terms on which they act.
#[derive(Debug, Clone)]
pub struct Terms {
    /// The hosts, in the order of their turns.
    pub hosts: Vec<String>,
    /// The number of hosts that must be ready, or `None` if they act in turn.
    pub ready: Option<u64>,
}

impl Terms {
    /// Draws some hosts of any party. A third of the runs are in turn.
    pub(super) fn draw(cast: &Cast, chance: &mut Seed) -> Self {
        let mut hosts: Vec<String> = cast.all().map(agent).collect();
        hosts.sort_by_cached_key(|_| chance.number());
        let is_in_turn = chance.below(3) == 0;
        let count = if is_in_turn { 2 } else { 1 + chance.below(hosts.len() as u64) };
        hosts.truncate(usize::try_from(count).expect("few"));
        Self { hosts, ready: (!is_in_turn).then(|| 1 + chance.below(count.min(2))) }
    }

    /// Returns the proposal of this run.
    #[must_use]
    pub fn proposal(&self, genesis: &Genesis, by: &str, now: LogTime, nonce: [u8; 16]) -> Proposal {
        let params = if let Some(ready) = self.ready {
            vec![format!("ready {ready}"), "order together".to_owned()]
        } else {
            let turns = self.hosts.iter().zip(1..).map(|(host, at)| format!("turn {at} {host}"));
            turns
                .chain([format!("ready {}", self.hosts.len()), "order in-turn".to_owned()])
                .collect()
        };
        let params = &Vec::from_iter(params.iter().map(String::as_str));
        let mut executors = Vec::from_iter(self.hosts.iter().map(String::as_str));
        executors.sort_unstable();
        let draft = Draft { by, kind: Kind::Run, target: SCRIPT, executors: &executors, params };
        draft.write(genesis, &genesis.charter, now.saturating_add(OPEN_FOR), nonce)
    }
}

impl Run {
    /// Plays the phases. Returns when the last one began.
    pub(super) fn play_runs(&mut self, storm: Duration) -> Duration {
        self.until(Phase::Storm, "liveness", "the log is founded");
        let storm_ends = self.stage.now() + storm;
        while self.stage.now() < storm_ends {
            self.wait(3_000);
            let crashed = self.crash();
            self.wait(1_500);
            self.sim.bounce(crashed);
        }
        self.faulty.tell(None);
        self.stage.enter(Phase::Calm);
        let begun = self.stage.now();
        self.until(Phase::Over, "progress", "a run starts, and ends without the silent hosts");
        begun
    }

    fn wait(&mut self, most_ms: u64) {
        let end = self.stage.now() + Duration::from_millis(100 + self.chance.below(most_ms));
        while self.stage.now() < end {
            self.step();
        }
    }

    /// Kills an honest agent, or cuts an honest coordinator's power. Returns the host's name.
    fn crash(&mut self) -> String {
        let at = usize::try_from(self.chance.below(self.honest.len() as u64)).expect("few");
        let party = self.honest[at];
        let (kind, name) = if self.chance.below(4) == 0 {
            self.stage.live.borrow_mut().remove(&party);
            let disk = &self.disks[&party];
            disk.crash(&mut Chance::new(self.chance.number()), self.chance.below(101));
            disk.mend();
            ("power-loss", host(party))
        } else {
            ("agent-kill", agent(party))
        };
        self.stage.note("fault", format_args!("{kind} {name}"));
        *self.counts.borrow_mut().faults.entry(kind.to_owned()).or_default() += 1;
        self.sim.crash(name.as_str());
        name
    }
}

impl Clients {
    /// Plays the Byzantine parties' keys until the storm is over.
    pub(super) async fn attack_runs(mut self) -> turmoil::Result {
        while self.stage.phase() < Phase::Calm {
            let sight = self.sight().filter(|_| self.stage.phase() == Phase::Storm);
            if let Some(sight) = sight {
                let adversary =
                    Adversary::new(&self.cast, &self.stage.genesis, &sight, &mut self.chance);
                let moves = adversary.play_with_runs();
                self.play(moves).await;
            }
            sleep(Duration::from_millis(50 + self.chance.below(500))).await;
        }
        Ok(())
    }

    /// Plays the honest operators.
    pub(super) async fn vote_on_runs(mut self) -> turmoil::Result {
        while self.stage.leaves.borrow().is_empty() {
            sleep(Duration::from_millis(100)).await;
        }
        self.stage.enter(Phase::Storm);
        while self.stage.phase() < Phase::Calm {
            sleep(Duration::from_secs(1)).await;
            self.end_stuck_run().await;
            let open = self.sight().map(|sight| sight.open).unwrap_or_default();
            let proposal = match open.first().filter(|_| self.chance.below(2) == 0) {
                Some(proposal) => proposal.clone(),
                None => {
                    let terms = Terms::draw(&self.cast, &mut self.chance);
                    self.open_run(&terms).await
                }
            };
            let mut voters = Vec::from_iter(self.cast.honest.keys().copied());
            voters.retain(|_| self.chance.below(5) != 0);
            self.approve(&proposal, voters).await;
        }
        self.run_on_all_hosts().await;
        self.stage.note("owners", "a run has ended without the silent hosts");
        self.stage.enter(Phase::Over);
        Ok(())
    }

    /// Proposes a run on all hosts, again if need be, until one has started and has left the slot.
    async fn run_on_all_hosts(&mut self) {
        let terms = Terms { hosts: self.cast.all().map(agent).collect(), ready: Some(1) };
        let begun = Instant::now();
        loop {
            self.end_stuck_run().await;
            let proposal = self.open_run(&terms).await;
            self.approve(&proposal, self.cast.honest.keys().copied().collect()).await;
            while log_time() < proposal.expires
                || self.slot().is_some_and(|decision| decision.proposal == proposal)
            {
                if self.is_released(&proposal) {
                    return;
                }
                self.wait_since(begun).await;
            }
            if self.is_released(&proposal) {
                return;
            }
        }
    }

    /// Returns whether the log has a started script of `proposal`, and the release of its other hosts.
    fn is_released(&self, proposal: &Proposal) -> bool {
        let (id, leaves) = (proposal.id().to_string(), self.stage.leaves.borrow());
        let leaves = Vec::from_iter(leaves.iter().map(|bytes| Leaf::read(0, bytes)));
        let has_acted = |leaf: &Leaf| {
            !leaf.is_decline() && leaf.part("report").is_some_and(|it| it.word("proposal") == id)
        };
        let is_release =
            |leaf: &Leaf| leaf.cancelled().is_some() && leaf.proposal().as_ref() == Some(&id);
        leaves.iter().any(has_acted) && leaves.iter().any(is_release)
    }

    /// Re-issues or abandons a run whose start window is over. A Byzantine host may claim and never report.
    async fn end_stuck_run(&mut self) {
        let is_stuck = |it: &Decision| it.expires.saturating_add(Span::from_secs(3)) < log_time();
        let Some(Decision { number, .. }) = self.slot().filter(is_stuck) else { return };
        let by = operator(self.first_honest());
        if self.stage.phase() == Phase::Storm && self.chance.below(2) == 0 {
            self.submit(Move { by, body: Body::Continue { cluster: cluster(), number } }).await;
            return;
        }
        let (target, params) = (&format!("decision:{number}"), &["stopped power-off"]);
        let draft = Draft { by: &by, kind: Kind::Abandon, target, executors: &[], params };
        let (nonce, genesis) = (self.nonce(), &self.stage.genesis);
        let proposal =
            draft.write(genesis, &genesis.charter, log_time().saturating_add(OPEN_FOR), nonce);
        self.submit(Move { by, body: Body::Open(proposal.clone()) }).await;
        self.approve(&proposal, self.cast.honest.keys().copied().collect()).await;
    }

    async fn open_run(&mut self, terms: &Terms) -> Proposal {
        let (by, nonce) = (operator(self.first_honest()), self.nonce());
        let proposal = terms.proposal(&self.stage.genesis, &by, log_time(), nonce);
        self.submit(Move { by, body: Body::Open(proposal.clone()) }).await;
        proposal
    }

    async fn approve(&mut self, proposal: &Proposal, parties: Vec<u64>) {
        for by in parties.into_iter().map(operator) {
            let vote = Vote::on(proposal, VoteChoice::Approve);
            let body = Body::Vote(self.stage.genesis.signers[&by].signed(vote));
            self.submit(Move { by, body }).await;
        }
    }

    /// Returns the decision in the slot.
    fn slot(&self) -> Option<Decision> {
        self.read(|machine, _| Some(machine.state().ledger()?.running(&cluster())?.head().clone()))?
    }

    fn nonce(&mut self) -> [u8; 16] {
        u128::from(self.chance.number()).to_be_bytes()
    }
}
