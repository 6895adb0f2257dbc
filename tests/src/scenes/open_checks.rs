//! Operators close incidents whose target may still be down, with or without a sign-off
//! (*honest-outcome*).

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::charter::{PlaybookLine, Version};
use quorate_attest::id::{Digest, Nonce};
use quorate_attest::log_time::Span;
use quorate_attest::operator_statement::{Act, ActKind};
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_core::Body;

use super::council::Council;
use crate::seed::Seed;
use crate::sim::draft::Draft;
use crate::sim::founding::{MEMBERS, OPERATORS};

/// Plays the scene.
pub(super) fn play(chance: Seed) -> Vec<String> {
    let digest = Digest::of(b"a playbook");
    let mut council = Council::found(chance, |charter| {
        charter.playbook = vec![PlaybookLine { playbook: "p".parse().expect("an id"), digest }];
        charter.set_version(Version::V2);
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
        council.down.clear();
        council.live(Span::from_secs(300));
        let (kind, target, executors) = (Kind::CleanDisk, format!("member:{member}"), [*member]);
        let draft =
            Draft { by: "ana", kind, target: &target, executors: &executors, params: &params };
        let proposal = council.draft(&draft, Span::from_secs(10));
        assert!(council.put_to_vote(&proposal, &MEMBERS), "the step on {member} is decided");
        let (_, decision) = council.decisions.last().cloned().expect("a decision");
        council.report(member, &decision, Answer::Applied, Effect::Effective);
        if is_down {
            council.down.insert((*member).to_owned(), council.now);
        }
        let pause = Span::from_millis(5_000 + council.chance.below(5_000));
        council.live(pause);
        if close(&mut council, &proposal, reason) != may_close {
            let wrong = if may_close { "refused" } else { "accepted" };
            violations
                .push(format!("honest-outcome: the close {reason:?} of {target} was {wrong}"));
        }
    }
    violations.extend(council.adjourn());
    violations
}

/// Returns whether the close is accepted.
fn close(council: &mut Council, proposal: &Proposal, reason: &str) -> bool {
    let act = Act {
        origin: proposal.origin.clone(),
        epoch: proposal.epoch,
        cluster: proposal.cluster.clone(),
        act: ActKind::Close,
        subject: proposal.incident.as_str().parse().expect("a word"),
        evidence: vec![Digest::of(b"an evidence file")],
        reason: reason.parse().expect("a sentence"),
        expires: council.now.saturating_add(Span::from_secs(60)),
        nonce: Nonce::from_bytes(council.nonce()),
    };
    let signed = council.founding.signers[OPERATORS[0]].signed(act);
    council.apply(Body::Act(signed)).is_ok()
}
