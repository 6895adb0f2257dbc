//! A validator approves, is restarted or moved with its key and its guard, and then tries to reject. Some of its
//! processes keep the guard in a data directory, others only beside the key.

use quorate_attest::log_time::Span;
use quorate_attest::remediation::Kind;
use quorate_attest::text::Statement as _;
use quorate_attest::vote::{Vote, VoteChoice};
use quorate_node::voter::vote::Guard;

use super::replicas::Replicas;
use crate::invariants::Event;
use crate::seed::Seed;
use crate::sim::draft::Draft;

pub(super) fn play(chance: Seed) -> Vec<String> {
    let mut replicas = Replicas::found(chance, |_| {});
    let key = replicas.genesis.agent_folder("n2").join("vote.pem");
    let draft = Draft {
        by: "ana",
        kind: Kind::Restart,
        target: "member:n1",
        executors: &["n1"],
        params: &[],
    };
    let proposals = [(); 3].map(|()| replicas.draft(&draft, Span::from_secs(60)));
    for _ in 0..12 {
        let [which, says] = [3, 2].map(|limit| replicas.chance.below(limit));
        let proposal = &proposals[usize::try_from(which).expect("small")];
        let verdict = if says == 0 { VoteChoice::Approve } else { VoteChoice::Reject };
        let signer = &replicas.genesis.signers["n2"];
        // Another process each time: all that it knows of the past is the guard's file.
        let mut guard = Guard::beside(&key);
        if replicas.chance.below(2) == 0 {
            guard = guard.in_directory(&replicas.genesis.agent_folder("n2"), signer.vkey());
        }
        if let Ok(vote) = guard.sign_vote(signer, Vote::on(proposal, verdict)) {
            replicas.checkers.see(&Event::Answered {
                validator: "n2",
                question: proposal.id().to_string(),
                text: &vote.statement.text(),
            });
        }
    }
    replicas.checkers.verdict()
}
