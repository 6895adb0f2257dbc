//! The rules for bans in a BFT cluster of five: voting power, peer minimums, enforcers, and the
//! ways in which a ban ends.

use std::net::IpAddr;

use quorate_attest::agent_statement::{Answer, Effect, Fact};
use quorate_attest::chain_facts::{PeerMinimum, VotingPower};
use quorate_attest::charter::Charter;
use quorate_attest::id::MemberId;
use quorate_attest::leaf::Decision;
use quorate_attest::log_time::Span;
use quorate_attest::remediation::{Class, Kind};
use quorate_core::Body;

use super::replicas::Replicas;
use crate::seed::Seed;
use crate::sim::draft::Draft;
use crate::sim::genesis::{MEMBERS, OPERATORS, cluster, set_rule};

const TTL: &[&str] = &["ttl-ms 600000"];

/// The replicas, and what has gone wrong so far.
struct Chain {
    replicas: Replicas,
    broken: Vec<String>,
}

impl Chain {
    /// Founds a cluster with this kind of quorum, `ban-cap f` and no `min-healthy`, as `init` does.
    fn found(chance: Seed, quorum: &str, change: impl FnOnce(&mut Charter)) -> Self {
        let mut replicas = Replicas::found(chance, |charter| {
            charter.rule.retain(|line| line.rule.as_str() != "min-healthy");
            set_rule(charter, "ban-cap", "f");
            set_rule(charter, "quorum", quorum);
            change(charter);
        });
        replicas.live(Span::from_secs(5));
        Self { replicas, broken: Vec::new() }
    }

    /// Lets every open proposal and cooldown end. Each agent then reports its own member as up, and `more`.
    fn observe(&mut self, more: impl Fn(&str) -> Vec<Fact>) {
        self.replicas.pass(Span::from_secs(6));
        for agent in MEMBERS {
            let facts = [vec![fact(&format!("member {agent} up"))], more(agent)].concat();
            let observe = self.replicas.observation(agent, self.replicas.now.get(), facts);
            self.replicas.apply(Body::Observe(observe)).expect("a fresh observation");
        }
    }

    /// Returns the decision, if the approvals of `voters` lead to one at once.
    fn decide(&mut self, draft: &Draft<'_>, voters: &[&str]) -> Option<Decision> {
        let proposal = self.replicas.draft(draft, Span::from_secs(2));
        self.replicas.put_to_vote(&proposal, voters).then(|| self.newest())
    }

    /// Returns whether an action that n1 proposes and executes is decided at once. It is then effective.
    fn carry_out(&mut self, kind: Kind, target: &str, params: &[&str]) -> bool {
        let draft = Draft { by: "n1", kind, target, executors: &["n1"], params };
        let Some(decision) = self.decide(&draft, &MEMBERS) else { return false };
        self.report(&["n1"], &decision, Effect::Effective);
        true
    }

    /// Returns whether n5 is banned at once. The ban is then lifted again.
    fn bans_n5(&mut self) -> bool {
        self.carry_out(Kind::BanPeer, "member:n5", TTL)
            && self.carry_out(Kind::UnbanPeer, "member:n5", &[])
    }

    fn report(&mut self, agents: &[&str], decision: &Decision, effect: Effect) {
        for agent in agents {
            self.replicas.report(agent, decision, Answer::Applied, effect);
        }
    }

    fn newest(&self) -> Decision {
        self.replicas.decisions.last().expect("a decision").1.clone()
    }

    fn counted_bans(&self) -> usize {
        let ledger = self.replicas.machine().state().ledger().expect("a ledger");
        ledger.outages().of(&cluster(), self.replicas.now).count()
    }

    fn require(&mut self, holds: bool, violation: &str) {
        if !holds {
            self.broken.push(violation.to_owned());
        }
    }

    fn into_violations(self) -> Vec<String> {
        [self.broken, self.replicas.into_violations()].concat()
    }
}

fn fact(line: &str) -> Fact {
    line.parse().expect("a fact")
}

fn id(member: &str) -> MemberId {
    member.parse().expect("a member")
}

/// Returns the facts of a validator set in which n1 to n5 have these powers.
fn powers(of: [u64; 5]) -> Vec<Fact> {
    let mut set = VotingPower::new(MEMBERS.map(id));
    for (member, power) in MEMBERS.into_iter().zip(of) {
        set.add(Some(&id(member)), power, true);
    }
    set.facts()
}

/// Returns `facts`, and that the member of `agent` is idle if that is `idle`.
fn with_idle(mut facts: Vec<Fact>, agent: &str, idle: &str) -> Vec<Fact> {
    facts.extend((agent == idle).then(|| fact(&format!("idle {idle}"))));
    facts
}

/// A large and a small validator are to be banned, while one agent lies.
pub(super) fn power(chance: Seed) -> Vec<String> {
    const LARGE: [u64; 5] = [15, 15, 15, 15, 40];
    const SMALL: [u64; 5] = [33, 33, 32, 1, 1];
    let mut chain = Chain::found(chance, "bft", |_| {});
    chain.observe(|agent| powers(if agent == "n2" { SMALL } else { LARGE }));
    let is_banned = chain.bans_n5();
    chain.require(!is_banned, "floor: a ban takes 40 % of the voting power");
    chain.observe(|agent| with_idle(powers(LARGE), agent, "n5"));
    let is_banned = chain.bans_n5();
    chain.require(!is_banned, "floor: an offender's agent gets its ban through by calling it idle");
    chain.observe(|agent| {
        with_idle(if agent == "n2" { powers(SMALL) } else { Vec::new() }, agent, "n4")
    });
    let is_banned = chain.bans_n5();
    chain.require(!is_banned, "floor: one agent's word lets a ban leave three of five validators");
    chain.observe(|agent| if agent == "n5" { powers(LARGE) } else { Vec::new() });
    let is_banned = chain.bans_n5();
    chain.require(is_banned, "progress: an offender's agent blocks its ban by claiming power");
    chain.observe(|agent| with_idle(powers(SMALL), agent, "n4"));
    let is_banned = chain.bans_n5();
    chain.require(is_banned, "progress: a ban waits although 98 % of the power remain");
    chain.into_violations()
}

/// Each node has the four others as peers, and needs first four and then three of them.
pub(super) fn peer_minimum(chance: Seed) -> Vec<String> {
    let node = |agent: &str, minimum: usize| {
        let others = (1..=5).zip(MEMBERS).filter(|(_, member)| *member != agent);
        let peers: Vec<_> =
            others.map(|(at, it): (u8, _)| (IpAddr::from([192, 0, 2, at]), Some(id(it)))).collect();
        PeerMinimum::new("MinPeers", minimum, &peers).expect("a setting").facts()
    };
    let mut chain = Chain::found(chance, "bft", |_| {});
    chain.observe(|agent| node(agent, 4));
    let is_banned = chain.bans_n5();
    chain.require(!is_banned, "floor: a ban leaves every node below its minimum of peers");
    chain.observe(|agent| node(agent, 3));
    let is_banned = chain.bans_n5();
    chain.require(is_banned, "progress: a ban waits although every node keeps its minimum");
    chain.into_violations()
}

/// n5 is an enforcer. First a validator is idle, and then the enforcer's host is lost.
pub(super) fn enforcer(chance: Seed) -> Vec<String> {
    let mut chain = Chain::found(chance, "majority", |charter| {
        charter.set_enforcer(&cluster(), &id("n5")).expect("a short name")
    });
    chain.observe(|agent| with_idle(Vec::new(), agent, "n3"));
    let is_banned = chain.carry_out(Kind::BanPeer, "member:n4", TTL);
    chain.require(!is_banned, "floor: an enforcer makes up for a missing validator");
    if is_banned {
        return chain.into_violations();
    }
    chain.replicas.power_off("n5");
    chain.replicas.live(Span::from_secs(20));
    let (kind, target, executors) = (Kind::BanPeer, "member:n4", &["n1", "n2", "n5"]);
    if let Some(ban) =
        chain.decide(&Draft { by: "n1", kind, target, executors, params: TTL }, &MEMBERS)
    {
        chain.report(&["n1", "n2"], &ban, Effect::Effective);
        chain.replicas.live(Span::from_secs(8));
        let reissue = chain.newest();
        chain.report(&["n1", "n2"], &reissue, Effect::Effective);
    }
    let is_over = chain.counted_bans() == 1 && chain.carry_out(Kind::UnbanPeer, target, &[]);
    chain.require(is_over, "progress: a lost enforcer holds a ban up");
    chain.into_violations()
}

/// One executor of a ban reports harm while another is silent. Later a rollback fails on one host.
pub(super) fn harm(chance: Seed) -> Vec<String> {
    let mut chain = Chain::found(chance, "bft", |_| {});
    let (kind, target, executors) = (Kind::BanPeer, "member:n5", &["n1", "n2", "n3"]);
    for (at_n3, counted) in [(Effect::Effective, 0), (Effect::Ineffective, 1)] {
        chain.observe(|_| Vec::new());
        let draft = Draft { by: "n1", kind, target, executors, params: TTL };
        let ban = chain.decide(&draft, &MEMBERS).expect("nothing holds the ban back");
        chain.report(&["n1"], &ban, Effect::Effective);
        chain.report(&["n2"], &ban, Effect::Harmful);
        let rollback = chain.newest();
        if rollback.continues != Some(ban.number) {
            chain.require(false, "no-harm: a harmful ban stays while an executor is silent");
            break;
        }
        chain.report(&["n1", "n2"], &rollback, Effect::Effective);
        chain.report(&["n3"], &rollback, at_n3);
        let bans = chain.counted_bans();
        chain.require(bans >= counted, "floor: a ban that one host still enforces is not counted");
        chain.require(bans <= counted, "progress: a ban that was rolled back is still counted");
    }
    chain.into_violations()
}

/// Bans meet their cap, and are followed at once by view changes and unbans.
pub(super) fn undo(chance: Seed) -> Vec<String> {
    let mut chain = Chain::found(chance, "majority", |_| {});
    let mut bans = 0;
    for target in ["peer:a", "peer:b", "peer:c"] {
        chain.observe(|_| Vec::new());
        bans += usize::from(chain.carry_out(Kind::BanPeer, target, TTL));
    }
    chain.require(bans <= 2, "floor: more peers are banned than the quorum can spare");
    chain.require(bans >= 2, "progress: fewer peers can be banned than the quorum can spare");
    // The observers abstain.
    chain.observe(|_| Vec::new());
    let (kind, target) = (Kind::UnbanPeer, "peer:a");
    let draft = Draft { by: "ana", kind, target, executors: &["n1"], params: &[] };
    match chain.decide(&draft, &OPERATORS[..2]) {
        Some(unban) => chain.report(&["n1"], &unban, Effect::Effective),
        None => chain.require(false, "progress: two of three operators cannot lift a ban"),
    }
    chain.observe(|_| Vec::new());
    chain.carry_out(Kind::BanPeer, "peer:d", TTL);
    let is_changed = chain.carry_out(Kind::ForceViewChange, "member:n1", &["height 7"]);
    chain.require(is_changed, "progress: a ban's cooldown holds a view change back");
    // The budget's checker objects if these are decided.
    chain.carry_out(Kind::ForceViewChange, "member:n1", &["height 8"]);
    chain.carry_out(Kind::UnbanPeer, "peer:never-banned", &[]);
    chain.into_violations()
}

/// Keys are banned in a row. The budget's checker objects if too many are.
pub(super) fn clients(chance: Seed) -> Vec<String> {
    let ban =
        |chain: &mut Chain, key: u8| chain.carry_out(Kind::BanPeer, &format!("pubkey:{key}"), TTL);
    let mut relays =
        Chain::found(chance.clone(), "none", |charter| set_rule(charter, "ban-cap", "1"));
    relays.observe(|_| Vec::new());
    let banned = (0..8).filter(|key| ban(&mut relays, *key)).count();
    relays.require(banned >= 3, "progress: one flooder's ban holds back the next");

    let mut chain = Chain::found(chance, "majority", |charter| set_rule(charter, "ban-cap", "1"));
    for key in 0..2 {
        chain.observe(|_| Vec::new());
        ban(&mut chain, key);
    }
    let bans = chain.counted_bans();
    chain.require(bans == 1, "floor: the cap does not count keys that may be validators'");
    [chain.into_violations(), relays.into_violations()].concat()
}

/// The observers abstain, and the class `local` needs four approvals. The checker of authority objects if
/// too few operators decide.
pub(super) fn operators(chance: Seed) -> Vec<String> {
    let mut chain = Chain::found(chance, "bft", |charter| {
        let local = charter.class.iter_mut().filter(|line| line.class == Class::Local);
        local.for_each(|line| line.policy.min = 4);
    });
    let (kind, target, executors) = (Kind::BanPeer, "peer:a", &["n1"]);
    let ban = Draft { by: "ana", kind, target, executors, params: TTL };
    chain.observe(|_| Vec::new());
    match chain.decide(&ban, &OPERATORS[..2]) {
        Some(ban) => chain.report(executors, &ban, Effect::Effective),
        None => chain.require(false, "progress: two of three operators cannot ban a peer"),
    }
    chain.observe(|_| Vec::new());
    let drill = Draft { by: "ana", kind: Kind::Drill, target: "member:n1", executors, params: &[] };
    chain.decide(&drill, &OPERATORS);
    chain.into_violations()
}

/// Another action follows on a banned member, and then the ban expires.
pub(super) fn expiry(chance: Seed) -> Vec<String> {
    let mut chain = Chain::found(chance, "bft", |_| {});
    let (target, executors) = ("member:n5", &["n1"]);
    for (kind, params) in [(Kind::BanPeer, TTL), (Kind::Drill, &[][..])] {
        chain.observe(|_| Vec::new());
        let draft = Draft { by: "ana", kind, target, executors, params };
        let decision = chain.decide(&draft, &MEMBERS).expect("nothing holds the action back");
        chain.report(executors, &decision, Effect::Effective);
    }
    let before = chain.counted_bans();
    chain.require(before == 1, "floor: another action on its target ends the count of a ban");
    chain.replicas.pass(Span::from_secs(601));
    let after = chain.counted_bans();
    chain.require(after == 0, "progress: a ban that has expired is still counted");
    chain.into_violations()
}
