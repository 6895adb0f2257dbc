//! Seven operators and five agents vote: a decision needs the agents' threshold or the operators' majority
//! (*authority*). The checker objects to each decision with too few votes, and the scenes to each that is
//! missing.

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::log_time::Span;
use quorate_attest::remediation::Kind;
use quorate_attest::vote::VoteChoice;
use quorate_core::Body;
use quorate_member::probe::Reading;
use quorate_member::probe::detect::{Agreement, Liveness, Settings};
use quorate_node::playbook::Registry;
use quorate_node::voter::vote::{Ballot, Ground, VoteContext};

use super::replicas::Replicas;
use crate::seed::Seed;
use crate::sim::draft::Draft;
use crate::sim::genesis::{Genesis, MEMBERS, SEVEN_OPERATORS, cluster};

const BAN: Draft<'static> = Draft {
    by: "ana",
    kind: Kind::BanPeer,
    target: "peer:outsider",
    executors: &["n1"],
    params: &["ttl-ms 1000"],
};
const RESYNC: Draft<'static> =
    Draft { kind: Kind::Resync, target: "member:n1", params: &[], ..BAN };
const LOSSY_FAILOVER: Draft<'static> =
    Draft { kind: Kind::Failover, target: "member:n5", params: &["accept-loss 5"], ..BAN };

/// The numbers of voters. The last operators reject, and then the first operators and agents approve.
#[derive(Debug, Clone, Copy)]
struct Votes {
    rejecting: usize,
    operators: usize,
    agents: usize,
}

pub(super) fn play(mut chance: Seed) -> Vec<String> {
    let votes = |rejecting, operators, agents| Votes { rejecting, operators, agents };
    let mut broken = Vec::new();
    for (draft, votes, is_enough) in [
        (BAN, votes(0, 2, 0), false),
        (BAN, votes(5, 2, 0), false),
        (BAN, votes(0, 3, 3), false),
        (BAN, votes(4, 0, 5), false),
        (BAN, votes(3, 4, 0), true),
        (BAN, votes(3, 0, 4), true),
        (RESYNC, votes(0, 3, 5), false),
        (RESYNC, votes(0, 4, 0), true),
        (LOSSY_FAILOVER, votes(0, 3, 5), false),
        (LOSSY_FAILOVER, votes(0, 4, 0), true),
    ] {
        let mut replicas = found(Seed::fixed(chance.number()));
        if !decide(&mut replicas, &draft, votes) && is_enough {
            broken.push(format!("progress: {} is not decided by {votes:?}", draft.kind));
        }
        broken.extend(replicas.into_violations());
    }
    broken
}

/// Three agents are the threshold only if the agent of n5 is not counted.
pub(super) fn spelling(chance: Seed) -> Vec<String> {
    let mut replicas = found(chance);
    let key = format!("key:{}", replicas.genesis.signers["n5"].vkey().name());
    let votes = Votes { rejecting: 0, operators: 0, agents: 3 };
    let decided = ["member:n5", "peer:n5", &key]
        .map(|target| decide(&mut replicas, &Draft { target, ..BAN }, votes));
    let mut broken = replicas.into_violations();
    if decided != [true; 3] {
        broken.push(format!("authority: the threshold depends on the target's name: {decided:?}"));
    }
    broken
}

/// The real voter is asked for actions that nothing calls for. An adapter's preconditions would then decide.
pub(super) fn no_fault(chance: Seed) -> Vec<String> {
    let mut replicas = found(chance);
    let quiesce = Draft { kind: Kind::Quiesce, target: "service:chain", params: &[], ..BAN };
    let proposals = [quiesce, RESYNC].map(|draft| replicas.draft(&draft, Span::from_secs(60)));
    let (now, freshness) = (replicas.now, Span::from_secs(15));
    let mut liveness = Liveness::new(Settings { failures: 2, freshness });
    for member in MEMBERS {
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
    let approved = proposals.iter().filter(|proposal| {
        matches!(
            observer.judge(proposal),
            Ok(Ballot::Approve | Ballot::ByAdapter(_, Ground::Fault))
        )
    });
    approved.map(|it| format!("authority: an agent finds a fault for {}", it.kind)).collect()
}

fn found(chance: Seed) -> Replicas {
    let mut replicas =
        Replicas::of(Genesis::with_operators(&SEVEN_OPERATORS, (3, 0), None, |_| {}), chance);
    replicas.keep_two_machines();
    replicas.live(Span::from_secs(1));
    replicas
}

/// Returns whether `votes` decide the action, which is then effective. No cooldown is left afterwards.
fn decide(replicas: &mut Replicas, draft: &Draft<'_>, votes: Votes) -> bool {
    let proposal = replicas.draft(draft, Span::from_secs(5));
    replicas.apply(Body::Open(proposal.clone())).expect("it opens");
    for operator in SEVEN_OPERATORS.iter().rev().take(votes.rejecting) {
        // The last one may find the proposal lost.
        drop(replicas.vote(operator, &proposal, VoteChoice::Reject));
    }
    let approving = [&SEVEN_OPERATORS[..votes.operators], &MEMBERS[..votes.agents]].concat();
    replicas.put_to_vote(&proposal, &approving);
    // The veto window passes.
    replicas.live(Span::from_secs(4));
    let newest = replicas.decisions.last().map(|(_, decision)| decision.clone());
    let Some(decision) = newest.filter(|it| it.proposal == proposal) else { return false };
    replicas.report("n1", &decision, Answer::Applied, Effect::Effective);
    replicas.live(Span::from_secs(4));
    true
}
