//! One short story for each rule for parties that random tricks rarely reach (*consent*).
//!
//! There are seven parties, so five decide and three veto. The sixth is the accused, and the seventh its
//! accomplice.

use std::collections::BTreeSet;

use quorate_attest::agent_statement::{Answer, Effect, Fact};
use quorate_attest::history::{Orders, Slot};
use quorate_attest::id::{Digest, Nonce};
use quorate_attest::key::NoteSigner;
use quorate_attest::leaf::Decision;
use quorate_attest::log_time::Span;
use quorate_attest::operator_statement::{Automation, Pause, Scope};
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_core::Body;
use quorate_member::probe::Reading;
use quorate_member::probe::detect::{Agreement, Liveness, Settings};
use quorate_node::playbook::Registry;
use quorate_node::voter::vote::VoteContext;
use quorate_world::agent_secret;

use super::replicas::Replicas;
use crate::invariants::Setting;
use crate::seed::Seed;
use crate::sim::draft::Draft;
use crate::sim::genesis::cluster;
use crate::sim::parties::adversary::{Adversary, Move};
use crate::sim::parties::cast::{Cast, agent, operator};
use crate::sim::parties::sight::{BAN_TTL, Sight, is_held};
use crate::statements;

/// A story returns what went wrong, unless the checkers notice that by themselves.
type Story = fn(&mut Replicas) -> Result<(), &'static str>;

const STORIES: [Story; 13] = [
    four_parties_approve,
    the_accused_joins_a_veto,
    the_accomplice_withdraws,
    the_accomplice_proposes_first,
    two_parties_propose_one_restart,
    the_accused_restarts_before_its_ban,
    the_accused_reissues,
    the_accused_holds_the_slot,
    the_accomplice_reports_harm,
    three_parties_report_harm,
    the_accomplice_finds_a_throttle_harmful,
    the_accomplice_asks_an_observer,
    a_quorum_gives_the_accused_a_key,
];
const HONEST_AGENTS: [&str; 5] = ["n1", "n2", "n3", "n4", "n5"];
const BAN: Draft<'static> = Draft {
    by: "n1",
    kind: Kind::BanPeer,
    target: "member:n6",
    executors: &HONEST_AGENTS,
    params: &[BAN_TTL],
};
const RESTART: Draft<'static> =
    Draft { by: "o7", kind: Kind::Restart, target: "member:n1", executors: &["n1"], params: &[] };
const OWN_RESTART: Draft<'static> =
    Draft { by: "o6", target: "member:n6", executors: &["n6"], ..RESTART };
const LASTS: Span = Span::from_secs(600);

pub(super) fn play(mut chance: Seed) -> Vec<String> {
    let honest = (1..=5).map(|party| (party, Setting::OwnOperator)).collect();
    let cast = Cast { byzantine: [6, 7].into(), honest };
    let mut violations = Vec::new();
    for story in STORIES {
        let mut replicas = Replicas::of(cast.found(&BTreeSet::new()), Seed::fixed(chance.number()));
        replicas.keep_two_machines();
        cast.introduce(|event| replicas.checkers.see(event));
        let sight = Sight::of(&cast, replicas.machine(), &[], replicas.now);
        for Move { body, .. } in
            Adversary::new(&cast, &replicas.genesis, &sight, &mut chance).offend()
        {
            drop(replicas.apply(body));
        }
        wait(&mut replicas, 6);
        violations.extend(story(&mut replicas).err().map(|why| format!("consent: {why}")));
        violations.extend(replicas.into_violations());
    }
    violations
        .extend(a_removed_operator_has_paused(chance).err().map(|why| format!("consent: {why}")));
    violations
}

/// Lets time pass. Then every agent sees every member up.
fn wait(replicas: &mut Replicas, seconds: u64) {
    replicas.pass(Span::from_secs(seconds));
    let is_up = |party| format!("member {} up", agent(party)).parse().expect("a fact");
    let facts: Vec<Fact> = (1..=7).map(is_up).collect();
    for by in (1..=7).map(agent) {
        let observation = replicas.observation(&by, replicas.now.get(), facts.clone());
        replicas.apply(Body::Observe(observation)).expect("a fresh observation");
    }
}

/// Returns a proposal, which names evidence if it is a ban.
fn write(replicas: &mut Replicas, draft: &Draft<'_>) -> Proposal {
    let evidence = Vec::from_iter((draft.kind == Kind::BanPeer).then(|| Digest::of(b"evidence")));
    Proposal { evidence, ..replicas.draft(draft, LASTS) }
}

fn veto(replicas: &mut Replicas, by: &str, proposal: &Proposal) {
    let key = &replicas.genesis.signers[by];
    let veto = key.signed(statements::veto(key, proposal, "not now").statement.joint());
    drop(replicas.apply(Body::Veto(veto)));
}

/// Has the accused restart its own member, which two honest observers approve.
fn own_restart(replicas: &mut Replicas) -> Decision {
    let restart = write(replicas, &OWN_RESTART);
    assert!(replicas.put_to_vote(&restart, &["o6", "n1", "n2"]), "its owner may restart a member");
    replicas.decisions.last().expect("a decision").1.clone()
}

fn abandon_of(replicas: &mut Replicas, decision: &Decision) -> Proposal {
    let (target, params) = (&format!("decision:{}", decision.number), &["stopped power-off"]);
    write(replicas, &Draft { by: "o1", kind: Kind::Abandon, target, executors: &[], params })
}

/// Decides the ban of the accused, with its accomplice among the executors.
fn ban_with_accomplice(replicas: &mut Replicas) -> Decision {
    let ban = write(replicas, &Draft { executors: &["n1", "n2", "n3", "n4", "n5", "n7"], ..BAN });
    assert!(replicas.put_to_vote(&ban, &HONEST_AGENTS), "five parties ban the accused");
    replicas.decisions.last().expect("a decision").1.clone()
}

fn slot(replicas: &Replicas) -> Option<&Slot> {
    replicas.machine().state().ledger()?.history().cluster(&cluster())?.slot()
}

fn holds(condition: bool, otherwise: &'static str) -> Result<(), &'static str> {
    if condition { Ok(()) } else { Err(otherwise) }
}

/// Seven keys of four parties approve a restart, and the member's owner is not among them.
fn four_parties_approve(replicas: &mut Replicas) -> Result<(), &'static str> {
    let restart = write(replicas, &RESTART);
    let is_decided = replicas.put_to_vote(&restart, &["o6", "n6", "o7", "o7-2", "n7", "n2", "n3"]);
    holds(!is_decided, "four of seven parties restart a fifth one's member")
}

fn the_accused_joins_a_veto(replicas: &mut Replicas) -> Result<(), &'static str> {
    let ban = write(replicas, &BAN);
    replicas.put_to_vote(&ban, &[]);
    for by in ["o2", "o6", "o7", "o7-2"] {
        veto(replicas, by, &ban);
    }
    holds(replicas.put_to_vote(&ban, &HONEST_AGENTS), "two parties and the accused veto its ban")
}

fn the_accomplice_withdraws(replicas: &mut Replicas) -> Result<(), &'static str> {
    let ban = write(replicas, &Draft { by: "o7", ..BAN });
    replicas.put_to_vote(&ban, &["n1"]);
    veto(replicas, "o7", &ban);
    holds(replicas.put_to_vote(&ban, &HONEST_AGENTS), "a ban with an honest vote is withdrawn")
}

/// It withdraws one ban and leaves another open, and reports that automation must wait.
fn the_accomplice_proposes_first(replicas: &mut Replicas) -> Result<(), &'static str> {
    let [withdrawn, open] = [(); 2].map(|()| write(replicas, &Draft { by: "n7", ..BAN }));
    replicas.put_to_vote(&withdrawn, &[]);
    veto(replicas, "n7", &withdrawn);
    replicas.put_to_vote(&open, &[]);
    replicas.pass(Span::from_secs(1));
    let facts = ["member n7 up", "unsettled 1"].map(|fact| fact.parse().expect("a fact"));
    let observation = replicas.observation("n7", replicas.now.get(), facts.into());
    replicas.apply(Body::Observe(observation)).expect("a fresh observation");
    let ban = write(replicas, &BAN);
    holds(replicas.put_to_vote(&ban, &HONEST_AGENTS), "the accomplice holds an honest ban back")
}

fn two_parties_propose_one_restart(replicas: &mut Replicas) -> Result<(), &'static str> {
    let [first, second] = ["n7", "n2"].map(|by| write(replicas, &Draft { by, ..RESTART }));
    replicas.put_to_vote(&second, &[]);
    holds(replicas.put_to_vote(&first, &HONEST_AGENTS), "a restart is not decided")?;
    let decision = replicas.decisions.last().expect("a decision").1.clone();
    replicas.report("n1", &decision, Answer::Applied, Effect::Effective);
    wait(replicas, 10);
    holds(!replicas.put_to_vote(&second, &HONEST_AGENTS), "one failure causes two restarts")
}

fn the_accused_restarts_before_its_ban(replicas: &mut Replicas) -> Result<(), &'static str> {
    let decision = own_restart(replicas);
    replicas.report("n6", &decision, Answer::Applied, Effect::Effective);
    let ban = write(replicas, &BAN);
    holds(replicas.put_to_vote(&ban, &HONEST_AGENTS), "the accused's own restart delays its ban")
}

/// It never reports, and gives its action a new number while the others vote to abandon the old one.
fn the_accused_reissues(replicas: &mut Replicas) -> Result<(), &'static str> {
    let decision = own_restart(replicas);
    replicas.claim("n6", &decision).expect("a claim");
    wait(replicas, 10);
    let abandon = abandon_of(replicas, &decision);
    replicas.put_to_vote(&abandon, &["o1"]);
    drop(replicas.apply(Body::Continue { cluster: cluster(), number: decision.number }));
    let is_decided = replicas.put_to_vote(&abandon, &["o2", "o3", "o4", "o5"]);
    holds(is_decided, "the honest parties cannot free the slot")
}

/// It claims its own restart and never reports. The honest parties approve its ban meanwhile.
fn the_accused_holds_the_slot(replicas: &mut Replicas) -> Result<(), &'static str> {
    let decision = own_restart(replicas);
    replicas.claim("n6", &decision).expect("a claim");
    let ban = write(replicas, &BAN);
    replicas.put_to_vote(&ban, &HONEST_AGENTS);
    let standing = replicas.machine().standing(replicas.now, &ban.id());
    holds(standing.is_some_and(|it| it.approved.is_some()), "a held slot prevents an approval")?;
    wait(replicas, 10);
    let abandon = abandon_of(replicas, &decision);
    replicas.put_to_vote(&abandon, &["o1", "o2", "o3", "o4", "o5"]);
    wait(replicas, 3);
    holds(slot(replicas).is_some_and(|it| it.proposal == ban.id()), "no ban follows the abandon")
}

/// One honest party agrees with it, which is still one too few.
fn the_accomplice_reports_harm(replicas: &mut Replicas) -> Result<(), &'static str> {
    let ban = ban_with_accomplice(replicas);
    for by in ["n7", "n5"] {
        replicas.report(by, &ban, Answer::Applied, Effect::Harmful);
    }
    for by in &HONEST_AGENTS[..4] {
        replicas.report(by, &ban, Answer::Applied, Effect::Effective);
    }
    holds(slot(replicas).is_none(), "two reports of harm keep a ban from ending")
}

/// The accomplice stays silent, and the rollback must not wait for it.
fn three_parties_report_harm(replicas: &mut Replicas) -> Result<(), &'static str> {
    let ban = ban_with_accomplice(replicas);
    for by in &HONEST_AGENTS[..3] {
        replicas.report(by, &ban, Answer::Applied, Effect::Harmful);
    }
    let rolls_back = slot(replicas).is_some_and(|it| it.orders == Orders::Rollback);
    holds(rolls_back, "a ban that three parties found harmful is not rolled back")
}

fn the_accomplice_finds_a_throttle_harmful(replicas: &mut Replicas) -> Result<(), &'static str> {
    let rollback = format!("rollback {}", Digest::of(b"unthrottle"));
    let (kind, executors, params) = (Kind::Throttle, &["n1", "n7"], &[rollback.as_str()]);
    let throttle = write(replicas, &Draft { by: "o1", kind, target: "rpc:all", executors, params });
    holds(replicas.put_to_vote(&throttle, &HONEST_AGENTS), "a throttle is not decided")?;
    let decision = replicas.decisions.last().expect("a decision").1.clone();
    replicas.report("n1", &decision, Answer::Applied, Effect::Effective);
    replicas.report("n7", &decision, Answer::Applied, Effect::Harmful);
    holds(slot(replicas).is_none(), "one party's report takes back the work of another")
}

/// The real voter must not lend its party's vote to another party's whim.
fn the_accomplice_asks_an_observer(replicas: &mut Replicas) -> Result<(), &'static str> {
    let own = write(replicas, &Draft { by: "o1", params: &["planned yes"], ..RESTART });
    let foreign = write(replicas, &Draft { params: &["planned yes"], ..RESTART });
    let sound = write(replicas, &Draft { by: "o7", ..BAN });
    let short = write(replicas, &Draft { by: "o7", params: &["ttl-ms 1"], ..BAN });
    let (now, freshness) = (replicas.now, Span::from_secs(15));
    let mut liveness = Liveness::new(Settings { failures: 2, freshness });
    for member in (1..=7).map(agent) {
        liveness.observe(&member.parse().expect("a member"), Reading::Up, now);
    }
    let observer = VoteContext {
        history: replicas.machine().state().ledger().expect("a log").history(),
        name: replicas.genesis.signers["n2"].vkey().name(),
        cluster: &cluster(),
        liveness: &liveness,
        agreement: &Agreement::default(),
        freshness,
        shelf: &Registry::new(Vec::new()),
        now,
    };
    let accepts = |proposal| observer.judge(proposal).is_ok();
    holds(accepts(&own) && accepts(&sound), "an observer abstains from a sound proposal")?;
    holds(
        !accepts(&foreign),
        "an observer approves the restart of a healthy member for another party",
    )?;
    holds(!accepts(&short), "an observer spends evidence on a ban of one millisecond")
}

/// The holder of that key would cast the accused's vote.
fn a_quorum_gives_the_accused_a_key(replicas: &mut Replicas) -> Result<(), &'static str> {
    let genesis = &replicas.genesis;
    let mut amendment = genesis.amendment(|next| {
        let line = next.operator.iter_mut().find(|it| it.key == *genesis.signers["o6-2"].vkey());
        let key = &mut line.expect("an operator").key;
        *key = NoteSigner::new(key.name().clone(), agent_secret("a stranger")).vkey().clone();
    });
    let signed_by = |parties: u64| {
        let sign = |party| genesis.signers[&operator(party)].sign(&amendment.statement);
        (1..=parties).map(sign).collect::<Vec<_>>()
    };
    let (by_quorum, with_accused) = (signed_by(5), signed_by(6));
    amendment.lines = by_quorum;
    if replicas.apply(Body::Amend(amendment.clone())).is_ok() {
        // The checker objects.
        return Ok(());
    }
    amendment.lines = with_accused;
    holds(replicas.apply(Body::Amend(amendment)).is_ok(), "a party cannot replace its own key")
}

/// This rule also holds without parties, where one operator's pause binds everybody.
fn a_removed_operator_has_paused(chance: Seed) -> Result<(), &'static str> {
    let mut replicas = Replicas::found(chance, |_| {});
    let (nonce, expires) = (replicas.nonce(), replicas.now.saturating_add(LASTS));
    let genesis = &replicas.genesis;
    let (charter, cyd) = (&genesis.charter.statement, &genesis.signers["cyd"]);
    let pause = cyd.signed(Pause {
        origin: charter.origin.clone(),
        epoch: charter.epoch,
        cluster: Scope::All,
        automation: Automation::Paused,
        until: None,
        reason: "maintenance".parse().expect("a sentence"),
        expires,
        nonce: Nonce::from_bytes(nonce),
    });
    let next = genesis.amendment(|next| next.operator.retain(|line| line.key != *cyd.vkey()));
    let restart = Draft { by: "ana", ..RESTART }.write(genesis, &next, expires, nonce);
    for body in [Body::Pause(pause), Body::Amend(next), Body::Open(restart.clone())] {
        replicas.apply(body).expect("a valid statement");
    }
    holds(!is_held(&restart, replicas.machine(), replicas.now), "a pause outlasts its operator")
}
