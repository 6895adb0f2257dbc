//! Members of a cluster with a majority quorum are banned one by one, by their addresses (*floor*).

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::log_time::Span;
use quorate_attest::remediation::Kind;

use super::replicas::Replicas;
use crate::seed::Seed;
use crate::sim::draft::Draft;
use crate::sim::genesis::MEMBERS;

pub(super) fn play(chance: Seed) -> Vec<String> {
    let mut replicas = Replicas::found(chance, |_| {});
    replicas.reports_addresses = true;
    for member in &MEMBERS[1..] {
        replicas.live(Span::from_secs(10));
        let (target, params) = (&format!("peer:{member}.example"), &["ttl-ms 600000"]);
        let draft = Draft { by: "ana", kind: Kind::BanPeer, target, executors: &["n1"], params };
        let proposal = replicas.draft(&draft, Span::from_secs(60));
        if replicas.put_to_vote(&proposal, &MEMBERS)
            && let Some((_, decision)) = replicas.decisions.last().cloned()
        {
            replicas.report("n1", &decision, Answer::Applied, Effect::Effective);
        }
    }
    assert!(replicas.decisions.len() >= 2, "five members can spare two");
    replicas.into_violations()
}
