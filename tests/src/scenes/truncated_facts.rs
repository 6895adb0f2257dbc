//! The survivor's agent truncates its observation at 16 facts, as released agents do, and a live member that it omits
//! is listed as dead (*floor*).

use quorate_attest::agent_statement::UNVERSIONED_FACTS_MAX;
use quorate_attest::log_time::Span;
use quorate_core::Body;

use super::replicas::Replicas;
use crate::seed::Seed;
use crate::sim::genesis::{MEMBERS, OPERATORS};

pub(super) fn play(chance: Seed) -> Vec<String> {
    let mut replicas = Replicas::found(chance, |_| {});
    replicas.pass(Span::from_secs(130));
    report_without_n5(&mut replicas);
    let mut params = vec!["survivor n1".to_owned()];
    for member in &MEMBERS[1..] {
        params.extend([format!("dead {member} attest:power-off"), format!("identity {member} -")]);
    }
    let proposal = replicas.declaration("n1", &params, Span::from_secs(600));
    let is_decided = replicas.put_to_vote(&proposal, &[&["n1"], &OPERATORS[..]].concat());
    let fault = "floor: n5 is declared dead, although nobody observes it";
    Vec::from_iter(is_decided.then(|| fault.to_owned()))
}

fn report_without_n5(replicas: &mut Replicas) {
    let before = (0..UNVERSIONED_FACTS_MAX - 4).map(|other| format!("m{other:02} unreachable"));
    let own = ["n1 up", "n2 unreachable", "n3 unreachable", "n4 unreachable"].map(str::to_owned);
    let fact = |words| format!("member {words}").parse().expect("a fact");
    let facts = before.chain(own).map(fact).collect();
    let observe = replicas.observation("n1", replicas.now.get(), facts);
    replicas.apply(Body::Observe(observe)).expect("it is recorded");
}
