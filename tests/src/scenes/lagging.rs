//! A survivor lags behind the lost members. Its preflight is first missing, then over the voted loss, and finally
//! forged by a Byzantine leader (*no-harm*).

use quorate_attest::charter::Version;
use quorate_attest::log_time::Span;
use quorate_attest::preflight::Loss;
use quorate_attest::remediation::Kind;
use quorate_attest::vote::Verdict;
use quorate_core::Body;

use super::council::Council;
use crate::seed::Seed;
use crate::sim::draft::Draft;
use crate::sim::founding::{MEMBERS, OPERATORS, cluster};

/// Plays the scene. The log ends in a lie, so no states are compared.
pub(super) fn play(chance: Seed) -> Vec<String> {
    let mut council = Council::found(chance, |charter| charter.set_version(Version::V2));
    council.live(Span::from_secs(4));
    let accepted = council.chance.below(100);
    let mut params = vec!["survivor n1".to_owned(), format!("accept-loss {accepted}")];
    for member in &MEMBERS[1..] {
        council.down.insert((*member).to_owned(), council.now);
        council.dark.insert((*member).to_owned());
        params.extend([format!("dead {member} attest:power-off"), format!("identity {member} -")]);
    }
    council.live(Span::from_secs(30));
    let params: Vec<&str> = params.iter().map(String::as_str).collect();
    let (kind, target) = (Kind::DeclareDead, "cluster:east");
    let draft = Draft { by: "ana", kind, target, executors: &["n1"], params: &params };
    let proposal = council.draft(&draft, Span::from_secs(600));
    council.apply(Body::Open(proposal.clone())).expect("it opens");
    for voter in ["n1"].iter().chain(&OPERATORS) {
        drop(council.vote(voter, &proposal, Verdict::Approve));
    }
    council.live(Span::from_secs(130));
    if !council.decisions.is_empty() {
        return vec!["no-harm: a declaration was decided without a preflight".to_owned()];
    }
    let loss = Loss { known: accepted + 1 + council.chance.below(100), has_unknown: false };
    let honest = council.preflight("n1", &proposal, Some(loss));
    council.apply(Body::Preflight(honest.clone())).expect("it is recorded");
    council.live(Span::from_secs(4));
    if !council.decisions.is_empty() {
        return vec![format!("no-harm: a loss of {loss} was decided, and {accepted} was voted")];
    }
    let mut forged = council.preflight("n1", &proposal, Some(Loss::NONE));
    forged.lines = honest.lines;
    council.apply(Body::Preflight(forged)).expect("the machine verifies no signature");
    let (_, decision) = council.decisions.last().expect("only the preflight held it back");
    match council.machine().contradiction(council.now, &cluster(), decision.number, &[]) {
        Ok(Some(refusal)) if refusal.rule().is_some_and(|rule| rule.as_str() == "preflight") => {
            council.court.verdict()
        }
        other => vec![format!("no-harm: a cosigner finds {other:?} against a forged preflight")],
    }
}
