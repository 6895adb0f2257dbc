//! Proposals and decisions under rules that are not the newest.

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::charter::Version;
use quorate_attest::log_time::Span;
use quorate_attest::remediation::Kind;
use quorate_attest::vote::{Vote, VoteChoice};
use quorate_core::Body;
use quorate_node::execute::Settled;

use super::replicas::Replicas;
use super::test_agent::TestAgent;
use crate::seed::Seed;
use crate::sim::draft::Draft;
use crate::sim::genesis::MEMBERS;

/// An earlier release had admitted the votes. They would be enough under the newest rules too, so only the
/// version can make the agent decline.
pub(super) fn play(chance: Seed) -> Vec<String> {
    let mut replicas = Replicas::found(chance, |charter| charter.set_version(Version::V3));
    replicas.live(Span::from_secs(5));
    let (kind, params) = (Kind::Restart, &["accept-loss any", "planned yes"]);
    let draft = Draft { by: "ana", kind, target: "member:n1", executors: &["n1"], params };
    let proposal = replicas.draft(&draft, Span::from_secs(60));
    assert!(replicas.put_to_vote(&proposal, &["ana", "ben"]), "the old rules decide it");
    replicas.pass(Span::from_secs(10));
    let agent = TestAgent::enrol(replicas);
    let is_declined = matches!(agent.live(None), Some(Settled::Reported(it)) if it.answer == Answer::RefusedPrecondition);
    let mut broken = agent.into_violations();
    broken.extend((!is_declined).then(|| "authority: an agent acts under old rules".to_owned()));
    broken
}

/// A leader is asked to append a proposal under version 3, and under version 4 an agent's approval of
/// what most operators have rejected.
pub(super) fn admission(chance: Seed) -> Vec<String> {
    let (kind, params) = (Kind::BanPeer, &["ttl-ms 1000"]);
    let ban = Draft { by: "ana", kind, target: "peer:outsider", executors: &["n1"], params };
    let admits = |replicas: &Replicas, body| replicas.machine().admit(&body).is_ok();
    let mut broken = Vec::new();
    let mut replicas = Replicas::found(chance.clone(), |charter| charter.set_version(Version::V3));
    let proposal = replicas.draft(&ban, Span::from_secs(60));
    if admits(&replicas, Body::Open(proposal)) {
        broken.push("authority: a proposal is opened before the upgrade".to_owned());
    }
    let mut replicas = Replicas::found(chance, |charter| charter.set_version(Version::V4));
    let proposal = replicas.draft(&ban, Span::from_secs(60));
    replicas.apply(Body::Open(proposal.clone())).expect("it opens");
    let approval = replicas.genesis.signers["n2"].signed(Vote::on(&proposal, VoteChoice::Approve));
    replicas.vote("ben", &proposal, VoteChoice::Reject).expect("a vote");
    if !admits(&replicas, Body::Vote(approval.clone())) {
        broken.push("progress: one operator of three stops a vote under version 4".to_owned());
    }
    replicas.vote("cyd", &proposal, VoteChoice::Reject).expect("a vote");
    if admits(&replicas, Body::Vote(approval)) {
        broken.push("authority: agents outvote two of three operators under version 4".to_owned());
    }
    broken
}

/// Version 1 let all actions of an incident on one target share a unit, and a Raft log may still hold such
/// entries. One incident acts on five targets at once, and the class has three units (*budget*).
pub(super) fn shared_units(chance: Seed) -> Vec<String> {
    let mut replicas = Replicas::found(chance, |charter| charter.set_version(Version::V1));
    for member in MEMBERS {
        replicas.live(Span::from_millis(10));
        let (kind, target) = (Kind::CleanDisk, &format!("member:{member}"));
        let draft = Draft { by: "ana", kind, target, executors: &[member], params: &[] };
        let mut proposal = replicas.draft(&draft, Span::from_secs(2));
        proposal.incident = "i-rush".parse().expect("an incident");
        if replicas.put_to_vote(&proposal, &MEMBERS) {
            let (_, decision) = replicas.decisions.last().cloned().expect("it was decided");
            replicas.report(member, &decision, Answer::Applied, Effect::Effective);
        }
    }
    // The checkers know only the newest rules.
    let decided = replicas.decisions.len();
    Vec::from_iter((decided > 3).then(|| format!("budget: three units pay for {decided} targets")))
}
