//! The measurements that agents publish while a decision runs, for `decision watch`.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_attest::agent_statement::FactKind;
use quorate_ops::failure::Failure;
use quorate_ops::session::Session;
use quorate_proto::pb::v1::{Consistency, Fact, ListFactsRequest};
use quorate_proto::wkt::Timestamp;
use serde::Serialize;

use crate::env::Env;
use crate::output::{Paper, View};
use crate::view::{at, lasts};

/// The time between two polls. Agents measure every five seconds.
const POLL: Duration = Duration::from_secs(2);

/// One agent's measurements, as a coordinator reports them.
#[derive(Serialize)]
struct Sample {
    cluster: String,
    agent: String,
    observed: Option<Timestamp>,
    measurements: BTreeMap<String, String>,
}

impl View for Sample {
    fn draw(&self, paper: &mut Paper) {
        let pairs = self.measurements.iter().map(|(name, value)| format!("{name} {value}"));
        let (agent, time) = (lasts(&[&self.agent]), at(paper, self.observed.as_ref()));
        paper.line(format_args!(
            "  {}/{agent} {time}: {}",
            self.cluster,
            Vec::from_iter(pairs).join(", ")
        ));
    }
}

/// Prints each new sample. It returns only if the output fails.
pub(super) async fn follow(session: &Session, cluster: String, env: &Env) -> Failure {
    let request = ListFactsRequest {
        cluster,
        consistency: Consistency::Stale.into(),
        // This leaves out the notes and most facts about members.
        about: vec!["-".to_owned()],
        ..ListFactsRequest::default()
    };
    let mut printed: BTreeMap<String, u64> = BTreeMap::new();
    loop {
        // The watch of decisions reports an outage, and reconnects.
        let mut facts = session.client.list_facts(request.clone()).await.unwrap_or_default().facts;
        facts.retain(|fact| fact.key == FactKind::Measure && fact.fresh);
        for own in facts.chunk_by(|one, next| one.agent == next.agent) {
            let Some(first) = own.first().filter(|it| printed.get(&it.agent) < Some(&it.sequence))
            else {
                continue;
            };
            printed.insert(first.agent.clone(), first.sequence);
            let pair =
                |fact: &Fact| Some((fact.values.first()?.clone(), fact.values.get(1)?.clone()));
            let sample = Sample {
                cluster: first.cluster.clone(),
                agent: first.agent.clone(),
                observed: first.observed,
                measurements: own.iter().filter_map(pair).collect(),
            };
            if let Err(failure) = env.printer.event(&sample) {
                return failure;
            }
        }
        tokio::time::sleep(POLL).await;
    }
}
