//! A survivor lags behind the lost members. Its preflight is first missing, then over the voted loss, and finally
//! forged by a Byzantine leader (*no-harm*).

use quorate_attest::log_time::Span;
use quorate_attest::preflight::Loss;
use quorate_attest::vote::VoteChoice;
use quorate_core::Body;

use super::replicas::Replicas;
use crate::seed::Seed;
use crate::sim::genesis::{MEMBERS, OPERATORS, cluster};

/// Plays the scene. The log ends in a lie, so no states are compared.
pub(super) fn play(chance: Seed) -> Vec<String> {
    let mut replicas = Replicas::found(chance, |_| {});
    replicas.live(Span::from_secs(4));
    let accepted = replicas.chance.below(100);
    let mut params = vec!["survivor n1".to_owned(), format!("accept-loss {accepted}")];
    for member in &MEMBERS[1..] {
        replicas.power_off(member);
        params.extend([format!("dead {member} attest:power-off"), format!("identity {member} -")]);
    }
    replicas.live(Span::from_secs(30));
    let proposal = replicas.declaration("n1", &params, Span::from_secs(600));
    replicas.apply(Body::Open(proposal.clone())).expect("it opens");
    for voter in ["n1"].iter().chain(&OPERATORS) {
        drop(replicas.vote(voter, &proposal, VoteChoice::Approve));
    }
    replicas.live(Span::from_secs(130));
    if !replicas.decisions.is_empty() {
        return vec!["no-harm: a declaration was decided without a preflight".to_owned()];
    }
    let loss = Loss { known: accepted + 1 + replicas.chance.below(100), has_unknown: false };
    let honest = replicas.preflight("n1", &proposal, Some(loss));
    replicas.apply(Body::Preflight(honest.clone())).expect("it is recorded");
    replicas.live(Span::from_secs(4));
    if !replicas.decisions.is_empty() {
        return vec![format!("no-harm: a loss of {loss} was decided, and {accepted} was voted")];
    }
    let mut forged = replicas.preflight("n1", &proposal, Some(Loss::NONE));
    forged.lines = honest.lines;
    replicas.apply(Body::Preflight(forged)).expect("the machine verifies no signature");
    let (_, decision) = replicas.decisions.last().expect("only the preflight held it back");
    match replicas.machine().contradiction(replicas.now, &cluster(), decision.number, &[]) {
        Ok(Some(refusal)) if refusal.rule().is_some_and(|rule| rule.as_str() == "preflight") => {
            replicas.checkers.verdict()
        }
        other => vec![format!("no-harm: a cosigner finds {other:?} against a forged preflight")],
    }
}
