//! Operators close incidents whose target may still be down, with or without a sign-off
//! (*honest-outcome*).

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::charter::PlaybookLine;
use quorate_attest::id::{Digest, Nonce};
use quorate_attest::log_time::Span;
use quorate_attest::operator_statement::{Act, ActKind};
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_core::Body;

use super::replicas::Replicas;
use crate::seed::Seed;
use crate::sim::draft::Draft;
use crate::sim::genesis::{MEMBERS, OPERATORS};

pub(super) fn play(chance: Seed) -> Vec<String> {
    let digest = Digest::of(b"a playbook");
    let mut replicas = Replicas::found(chance, |charter| {
        charter.playbook = vec![PlaybookLine { playbook: "p".parse().expect("an id"), digest }];
    });
    let playbook = format!("playbook p {digest}");
    let params = [
        playbook.as_str(),
        "rung 1 1/1",
        "rung-pause 0 600000",
        "on-failure escalate p2",
        "timers 60000 60000",
        "people 1 on-call",
        "closing rpc-answers",
    ];
    let mut violations = Vec::new();
    // Whether the target is down, the reason, and whether the close must be accepted.
    let cases = [
        (true, "fixed", false),
        (true, "fixed (signed off: height-grows)", false),
        (true, "retired (signed off: rpc-answers)", true),
        (false, "fixed", true),
    ];
    for (member, (is_down, reason, may_close)) in MEMBERS.iter().zip(cases) {
        replicas.down.clear();
        replicas.live(Span::from_secs(300));
        let (kind, target, executors) = (Kind::CleanDisk, format!("member:{member}"), [*member]);
        let draft =
            Draft { by: "ana", kind, target: &target, executors: &executors, params: &params };
        let proposal = replicas.draft(&draft, Span::from_secs(10));
        assert!(replicas.put_to_vote(&proposal, &MEMBERS), "the step on {member} is decided");
        let (_, decision) = replicas.decisions.last().cloned().expect("a decision");
        replicas.report(member, &decision, Answer::Applied, Effect::Effective);
        if is_down {
            replicas.down.insert((*member).to_owned(), replicas.now);
        }
        let pause = Span::from_millis(5_000 + replicas.chance.below(5_000));
        replicas.live(pause);
        if close(&mut replicas, &proposal, reason) != may_close {
            let wrong = if may_close { "refused" } else { "accepted" };
            violations
                .push(format!("honest-outcome: the close {reason:?} of {target} was {wrong}"));
        }
    }
    violations.extend(replicas.into_violations());
    violations
}

/// Returns whether the close is accepted.
fn close(replicas: &mut Replicas, proposal: &Proposal, reason: &str) -> bool {
    let act = Act {
        origin: proposal.origin.clone(),
        epoch: proposal.epoch,
        cluster: proposal.cluster.clone(),
        act: ActKind::Close,
        subject: proposal.incident.as_str().parse().expect("a word"),
        evidence: vec![Digest::of(b"an evidence file")],
        reason: reason.parse().expect("a sentence"),
        expires: replicas.now.saturating_add(Span::from_secs(60)),
        nonce: Nonce::from_bytes(replicas.nonce()),
    };
    let signed = replicas.genesis.signers[OPERATORS[0]].signed(act);
    replicas.apply(Body::Act(signed)).is_ok()
}
