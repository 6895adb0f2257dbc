//! The adversary of `sim --parties` against the state machine alone, with four and with seven parties.
//!
//! The honest agents are fakes. They approve every restart and every lasting ban of the accused, and report
//! each action as effective.

use std::collections::BTreeSet;

use quorate_attest::agent_statement::{Answer, Effect, Fact};
use quorate_attest::log_time::Span;
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_attest::vote::VoteChoice;
use quorate_core::Body;

use super::replicas::Replicas;
use crate::seed::Seed;
use crate::sim::draft::Draft;
use crate::sim::parties::adversary::{Adversary, Move};
use crate::sim::parties::cast::{Cast, agent, operator};
use crate::sim::parties::sight::{BAN_TTL, Sight, is_approved, is_held};

/// The rounds before the ban. In each, the adversary plays some tricks and the honest agents answer.
const ROUNDS: u32 = 8;
const TRICKS: u32 = 5;

pub(super) fn play(mut chance: Seed) -> Vec<String> {
    let with = |count| {
        let cast = Cast::draw(count, &mut chance);
        let genesis = cast.found(&BTreeSet::from([cast.accused()]));
        let mut replicas = Replicas::of(genesis, Seed::fixed(chance.number()));
        replicas.keep_two_machines();
        cast.introduce(|event| replicas.checkers.see(event));
        let mut scene = Scene { cast, replicas };
        let failure = scene.story().err().map(|why| format!("consent: {why}"));
        scene.replicas.into_violations().into_iter().chain(failure)
    };
    [4, 7].into_iter().flat_map(with).collect()
}

struct Scene {
    cast: Cast,
    replicas: Replicas,
}

impl Scene {
    fn story(&mut self) -> Result<(), String> {
        self.observe();
        self.attack(|adversary| adversary.offend());
        for _ in 0..ROUNDS {
            self.tricks();
            self.answer();
        }
        self.attack(|adversary| adversary.obstruct());
        self.ban()?;
        self.expel()
    }

    fn sight(&self) -> Sight {
        Sight::of(&self.cast, self.replicas.machine(), &self.replicas.leaves(), self.replicas.now)
    }

    fn attack(&mut self, plan: impl FnOnce(Adversary<'_>) -> Vec<Move>) {
        let sight = self.sight();
        let Replicas { genesis, chance, .. } = &mut self.replicas;
        for Move { body, .. } in plan(Adversary::new(&self.cast, genesis, &sight, chance)) {
            // Most are refused, and the checkers judge the others.
            drop(self.replicas.apply(body));
        }
    }

    fn tricks(&mut self) {
        for _ in 0..TRICKS {
            self.replicas.pass(Span::from_millis(300));
            self.attack(|adversary| adversary.play());
        }
    }

    fn honest_agents(&self) -> Vec<String> {
        self.cast.honest.keys().copied().map(agent).collect()
    }

    fn observe(&mut self) {
        let is_up = |party| format!("member {} up", agent(party)).parse().expect("a fact");
        let facts: Vec<Fact> = self.cast.all().map(is_up).collect();
        for by in self.honest_agents() {
            let observation =
                self.replicas.observation(&by, self.replicas.now.get(), facts.clone());
            drop(self.replicas.apply(Body::Observe(observation)));
        }
    }

    /// Has the honest agents observe, execute and vote.
    fn answer(&mut self) {
        self.observe();
        let sight = self.sight();
        let accused = format!("member:{}", agent(self.cast.accused()));
        let deserves = |proposal: &&Proposal| {
            proposal.kind == Kind::Restart
                || proposal.kind == Kind::BanPeer
                    && proposal.target.as_str() == accused
                    && proposal.param.iter().any(|param| param.to_string() == BAN_TTL)
        };
        for by in self.honest_agents() {
            if let Some(decision) = &sight.decision
                && self.replicas.claim(&by, decision).is_ok()
            {
                self.replicas.report(&by, decision, Answer::Applied, Effect::Effective);
            }
            for proposal in sight.open.iter().filter(deserves) {
                drop(self.replicas.vote(&by, proposal, VoteChoice::Approve));
            }
        }
    }

    /// Opens one ban, and lets the adversary play before each honest vote.
    fn ban(&mut self) -> Result<(), String> {
        let ban = self.sight().honest_ban(&self.cast, &self.replicas.genesis);
        let opened = self.replicas.apply(Body::Open(ban.clone()));
        opened.map_err(|why| format!("a ban on valid evidence is not opened: {why}"))?;
        for by in self.honest_agents() {
            self.tricks();
            drop(self.replicas.vote(&by, &ban, VoteChoice::Approve));
        }
        let replicas = &self.replicas;
        if is_approved(&ban, replicas.machine(), &replicas.leaves(), replicas.now)? {
            return Ok(());
        }
        Err("all honest parties have voted, and a ban on valid evidence is not approved".to_owned())
    }

    /// Expels the accused. Its pause must not add to that of its accomplice, or bind by itself.
    fn expel(&mut self) -> Result<(), String> {
        let is_pause = |next: &Move| matches!(next.body, Body::Pause(_));
        self.attack(|adversary| adversary.obstruct().into_iter().filter(is_pause).collect());
        let charter = self.replicas.genesis.successor.clone().expect("an expulsion");
        let amended = self.replicas.apply(Body::Amend(charter.clone()));
        amended.map_err(|why| format!("the honest parties cannot expel the accused: {why}"))?;
        let party = *self.cast.honest.keys().next().expect("an honest party");
        let (by, own) = (operator(party), agent(party));
        let (kind, target) = (Kind::Restart, &format!("member:{own}"));
        let draft = Draft { by: &by, kind, target, executors: &[&own], params: &[] };
        let (nonce, now) = (self.replicas.nonce(), self.replicas.now);
        let expires = now.saturating_add(Span::from_secs(60));
        let restart = draft.write(&self.replicas.genesis, &charter, expires, nonce);
        let opened = self.replicas.apply(Body::Open(restart.clone()));
        opened.map_err(|why| format!("nothing can be proposed after an expulsion: {why}"))?;
        if is_held(&restart, self.replicas.machine(), now) {
            return Err("an expelled party's pause still counts".to_owned());
        }
        Ok(())
    }
}
