//! Proposals, votes, vetoes, late and repeated reports, failing members, refused decisions and restarts from snapshots,
//! in random order.

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::leaf::Decision;
use quorate_attest::log_time::Span;
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_attest::vote::VoteChoice;
use quorate_core::Body;

use super::replicas::Replicas;
use crate::seed::Seed;
use crate::sim::draft::Draft;
use crate::sim::genesis::{MEMBERS, OPERATORS, cluster, set_rule};

/// How much happens.
const STEPS: u64 = 900;
/// The most proposals that voters track.
const BOARD_MAX: usize = 6;
/// Most members that do not work.
const SICK_MAX: usize = 2;
/// Agents speak so often.
const OBSERVE_EVERY: Span = Span::from_secs(4);

pub(super) fn play(mut chance: Seed) -> Vec<String> {
    // More than a majority, which another rule keeps; or nothing, and that rule is alone.
    let least = if chance.below(2) == 0 { "4" } else { "0" };
    let replicas = Replicas::found(chance, |charter| set_rule(charter, "min-healthy", least));
    let mut scene =
        Lifecycle { observed: replicas.now, board: Vec::new(), closed: Vec::new(), replicas };
    scene.replicas.observe();
    (0..STEPS).for_each(|_| scene.step());
    scene.replicas.into_violations()
}

struct Lifecycle {
    replicas: Replicas,
    /// The proposals that voters take to be open.
    board: Vec<Proposal>,
    /// The vetoed proposals.
    closed: Vec<Proposal>,
    observed: quorate_attest::log_time::LogTime,
}

impl Lifecycle {
    fn below(&mut self, limit: usize) -> usize {
        let limit = u64::try_from(limit).expect("small");
        usize::try_from(self.replicas.chance.below(limit)).expect("small")
    }

    fn pick<T: Clone>(&mut self, of: &[T]) -> Option<T> {
        if of.is_empty() { None } else { Some(of[self.below(of.len())].clone()) }
    }

    fn step(&mut self) {
        let pause = self.below(900);
        self.replicas.pass(Span::from_millis(pause as u64));
        if self.replicas.now >= self.observed.saturating_add(OBSERVE_EVERY) {
            self.observed = self.replicas.now;
            self.replicas.observe();
        }
        let now = self.replicas.now;
        self.board.retain(|proposal| proposal.expires > now);
        match self.below(40) {
            0..=5 if self.board.len() < BOARD_MAX => self.open(),
            0..=19 => self.vote(),
            20 | 21 => self.veto(),
            22..=29 => self.report(),
            30 | 31 => self.claim(),
            32 => self.refuse(),
            33..=35 => self.go_on(),
            36 => self.member(),
            37 => self.ask_again(),
            38 => self.replicas.restart([2]),
            _ => self.replicas.restart([1, 2, 3]),
        }
    }

    fn open(&mut self) {
        let member = self.pick(&MEMBERS).expect("members");
        let by = self.pick(&OPERATORS).expect("operators");
        let target = format!("member:{member}");
        let two = if member == "n1" { ["n1", "n2"] } else { ["n1", member] };
        let (kind, target, executors, params): (_, &str, &[&str], &[&str]) = match self.below(9) {
            0 | 1 => (Kind::Restart, &target, &[member], &[]),
            2 => (Kind::CleanDisk, &target, &two, &[]),
            3 => (Kind::BanPeer, "peer:7", &MEMBERS[1..4], &["ttl-ms 5000"]),
            4 => (Kind::Halt, "service:s1", &two, &[]),
            5 => (Kind::IsolateMember, &target, &[member], &["ttl-ms 20000"]),
            6 => (Kind::UnisolateMember, &target, &[member], &[]),
            _ => (Kind::Resync, &target, &[member], &[]),
        };
        let lasts = Span::from_secs(20 + self.below(60) as u64);
        let draft = Draft { by, kind, target, executors, params };
        let proposal = self.replicas.draft(&draft, lasts);
        if self.replicas.apply(Body::Open(proposal.clone())).is_err() {
            return;
        }
        if self.below(4) == 0 {
            // It lifts that rule alone.
            drop(self.replicas.lift("gap", &proposal));
        }
        self.board.push(proposal);
    }

    fn vote(&mut self) {
        let Some(proposal) = self.pick(&self.board.clone()) else { return };
        let voters = [&MEMBERS[..], &OPERATORS[..]].concat();
        let voter = self.pick(&voters).expect("voters");
        let verdict = if self.below(25) == 0 { VoteChoice::Reject } else { VoteChoice::Approve };
        // Many have voted before, or have no voice.
        drop(self.replicas.vote(voter, &proposal, verdict));
    }

    fn veto(&mut self) {
        let Some(proposal) = self.pick(&self.board.clone()) else { return };
        let by = self.pick(&OPERATORS).expect("operators");
        self.replicas.veto(by, &proposal);
        self.closed.push(proposal);
    }

    /// Opens a vetoed proposal again with the same text, and has all voters approve it.
    fn ask_again(&mut self) {
        let Some(proposal) = self.pick(&self.closed.clone()) else { return };
        self.replicas.put_to_vote(&proposal, &[&MEMBERS[..], &OPERATORS[..]].concat());
    }

    /// One of the newest decisions, and one of its executors.
    fn duty(&mut self) -> Option<(Decision, &'static str)> {
        let newest: Vec<Decision> =
            self.replicas.decisions.iter().rev().take(3).map(|(_, it)| it.clone()).collect();
        let decision = self.pick(&newest)?;
        let executor = self.pick(&decision.proposal.executor)?;
        let label = MEMBERS.into_iter().find(|label| executor.as_str().ends_with(label))?;
        Some((decision, label))
    }

    fn report(&mut self) {
        let Some((decision, by)) = self.duty() else { return };
        // Some executors are slow, and report only after the decision is re-issued.
        let is_slow = decision.number.get() % 5 == 0 && decision.continues.is_none();
        if is_slow && self.replicas.now <= decision.expires.saturating_add(Span::from_secs(4)) {
            return;
        }
        let (answer, effect) = match self.below(8) {
            0 => (Answer::Failed, Effect::Ineffective),
            1 => (Answer::Applied, Effect::Harmful),
            2 => (Answer::Unknown, Effect::Inconclusive),
            _ => (Answer::Applied, Effect::Effective),
        };
        if let (Effect::Harmful, Some(member)) =
            (effect, decision.proposal.target.as_str().strip_prefix("member:"))
        {
            // The member does not come back, and no agent has observed it since.
            self.replicas.down.entry(member.to_owned()).or_insert(self.replicas.now);
        }
        self.replicas.report(by, &decision, answer, effect);
    }

    fn claim(&mut self) {
        if let Some((decision, by)) = self.duty() {
            drop(self.replicas.claim(by, &decision));
        }
    }

    /// Coordinators refuse the newest decision: too late, as a rule.
    fn refuse(&mut self) {
        if let Some((leaf, decision)) = self.replicas.decisions.last().cloned() {
            drop(self.replicas.refuse(&decision, leaf));
        }
    }

    /// Re-issues or abandons a decision that can no longer start.
    fn go_on(&mut self) {
        let Some((_, decision)) = self.replicas.decisions.last().cloned() else { return };
        if self.below(3) > 0 {
            let again = Body::Continue { cluster: cluster(), number: decision.number };
            drop(self.replicas.apply(again));
            return;
        }
        let target = format!("decision:{}", decision.number);
        let params = ["stopped power"];
        let kind = Kind::Abandon;
        let draft = Draft { by: "ana", kind, target: &target, executors: &[], params: &params };
        let abandon = self.replicas.draft(&draft, Span::from_secs(10));
        self.replicas.put_to_vote(&abandon, &OPERATORS);
    }

    /// A member stops, or works again.
    fn member(&mut self) {
        if self.replicas.down.len() >= SICK_MAX {
            self.replicas.down.pop_first();
        } else {
            let member = self.pick(&MEMBERS).expect("members").to_owned();
            self.replicas.down.entry(member).or_insert(self.replicas.now);
        }
        // Agents tell changes at once; two observations of one moment would be one.
        self.replicas.pass(Span::from_millis(1));
        self.replicas.observe();
    }
}
