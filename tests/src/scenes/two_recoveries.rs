//! Two survivors plan a recovery each. One may abort before its signed plan is applied.

use quorate_attest::id::{Nonce, Origin};
use quorate_attest::incarnation::Release;
use quorate_attest::operator_statement::IncarnationStatement;
use quorate_attest::text::Statement as _;
use quorate_node::voter::vote::Guard;

use super::replicas::Replicas;
use crate::invariants::Event;
use crate::seed::Seed;

pub(super) fn play(chance: Seed) -> Vec<String> {
    let mut replicas = Replicas::found(chance, |_| {});
    // Each round loses the quorum of another incarnation.
    let mut old = replicas.genesis.charter.statement.origin.clone();
    for is_aborted in [false, true] {
        let nonces = [(); 2].map(|()| Nonce::from_bytes(replicas.nonce()));
        let plans = [(1, nonces[0]), (2, nonces[1])].map(|it| plan(&replicas, &old, it));
        let mut suspensions = nonces.map(Some);
        let mut release = Release::default();
        let first_is_signed = is_signed(&replicas, ["ana", "ben"], &plans[0], &release);
        if is_aborted {
            release.aborted.insert((1, nonces[0]));
            // The host may have been collected again since.
            let again = Nonce::from_bytes(replicas.nonce());
            suspensions[0] = (replicas.chance.below(2) == 0).then_some(again);
        }
        let signed = [first_is_signed, is_signed(&replicas, ["cyd", "ben"], &plans[1], &release)];
        for (id, (plan, (is_signed, suspension))) in
            (1..).zip(plans.iter().zip(signed.into_iter().zip(suspensions)))
        {
            if is_signed && plan.may_apply(id, suspension) {
                let (question, text) = (format!("the successor of {old}"), &plan.text());
                replicas.checkers.see(&Event::Answered {
                    validator: "the operators",
                    question,
                    text,
                });
            }
        }
        old = plans[0].origin.clone();
    }
    replicas.checkers.verdict()
}

fn plan(replicas: &Replicas, old: &Origin, suspension: (u64, Nonce)) -> IncarnationStatement {
    let history = replicas.machine().state().ledger().expect("a ledger").history();
    let incarnation = old.incarnation.next().expect("a small counter");
    let reason = "quorum lost".parse().expect("a sentence");
    IncarnationStatement {
        origin: Origin { incarnation, salt: *suspension.1.as_bytes(), ..old.clone() },
        epoch: history.epoch().next().expect("a small epoch"),
        old_origin: old.clone(),
        size: history.size(),
        root: history.root(),
        charter: history.charter_id(),
        reason: IncarnationStatement::reason_naming(&reason, &[suspension]).expect("a sentence"),
    }
}

/// Returns whether the guards of both operators sign.
fn is_signed(
    replicas: &Replicas,
    operators: [&str; 2],
    plan: &IncarnationStatement,
    release: &Release,
) -> bool {
    operators.into_iter().all(|name| {
        let guard = Guard::beside(&replicas.genesis.agent_folder(name).join("key.pem"));
        guard.sign_incarnation(&replicas.genesis.signers[name], plan.clone(), release).is_ok()
    })
}
