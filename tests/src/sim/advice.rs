//! The recovery planner as the simulated operators use it: the product reads the state, and these functions turn
//! the planned operations into the simulator's proposals.

use std::time::Duration;

use quorate_attest::charter::Charter;
use quorate_attest::declaration::Declaration;
use quorate_attest::export::{ExportVerifier, Root};
use quorate_attest::leaf::{CanonicalLeaf, Leaf};
use quorate_attest::log_time::CosignTime;
use quorate_attest::number::LeafIndex;
use quorate_ops::advice::read;
use quorate_ops::audit::export_to;
use quorate_ops::session::{Options, Session};
use quorate_proto::planner::{ClusterState, Declare, PlannedStep, StopEvidence, VerifiedLog};

use super::genesis::cluster;
use super::party::Party;

/// Returns a session of `party` on the simulated network.
pub(super) fn session(party: &Party) -> Session {
    let config = party.stage.genesis.agent_folder("operators").join("config.toml");
    std::fs::write(&config, "").expect("a file");
    // Neither the timeout nor the address is used, because the client is replaced.
    let mut options = Options::new(Duration::from_secs(1));
    (options.endpoints, options.client_config) = (vec!["1=127.0.0.1:1".to_owned()], Some(config));
    let mut session = Session::open(&options).expect("a session");
    session.client = party.client_of(party.stage.genesis.ids());
    session
}

/// Reads the cluster's state. A failure is given by its reason, because messages name ports and times.
pub(super) async fn state(session: &Session, charter: &Charter) -> Result<ClusterState, String> {
    let read = Box::pin(read::state(session, charter, &cluster())).await;
    let mut state = read.map_err(|failure| failure.reason.clone())?;
    // The simulated system has no profile that could say so.
    state.answers.system.rejoins = true;
    Ok(state)
}

/// Downloads and verifies the log.
pub(super) async fn log(session: &Session) -> Option<VerifiedLog> {
    let (mut verifier, mut declared) = (ExportVerifier::new(Root::OwnCharter), LeafIndex::MIN);
    let mut note = |index: LeafIndex, leaf: &CanonicalLeaf| {
        if matches!(&**leaf, Leaf::Decision(it) if Declaration::declares(&it.proposal)) {
            declared = index;
        }
    };
    let mut push = |bytes: &[u8]| {
        verifier.push(bytes, &mut note).expect("the log of honest coordinators");
        Ok(())
    };
    export_to(session, &mut push).await.ok()?;
    Some(VerifiedLog::new(verifier.finish(CosignTime::MAX).ok()?.history, declared))
}

/// Describes `steps` for the trace.
pub(super) fn describe(steps: &[PlannedStep]) -> String {
    let describe = |step: &PlannedStep| {
        let member = step.operation.member().map(|member| format!(" {member}")).unwrap_or_default();
        format!("{}{member} ({})", step.operation.word(), step.when.as_str())
    };
    format!("[{}]", Vec::from_iter(steps.iter().map(describe)).join(", "))
}

/// Describes for the trace what the approved proposals wait for.
pub(super) fn obstacles(state: &ClusterState) -> String {
    let mut parts = Vec::new();
    for proposal in &state.answers.proposals {
        for wait in &proposal.waiting_for {
            let name = if wait.rule.is_empty() { &wait.reason } else { &wait.rule };
            let facts = wait.metadata.get("facts").map_or("", String::as_str);
            parts.push(format!("; {} waits for {name} ({facts})", proposal.kind));
        }
    }
    parts.concat()
}

/// Returns the parameters of `declare` with the attestation `how`, without the members' identities. Returns
/// `None` if it rests on other evidence, which a simulated host that is off cannot give.
pub(super) fn declaration(declare: &Declare, how: &str) -> Option<Vec<String>> {
    let mut params = vec![format!("survivor {}", declare.survivor)];
    for other in &declare.others {
        if other.evidence != StopEvidence::Attested {
            return None;
        }
        let key = if other.is_fenced { "fenced" } else { "dead" };
        params.push(format!("{key} {} attest:{how}", other.member));
    }
    Some(params)
}

/// Returns the parameters that rejoin `member` in `directory` on `host`.
pub(super) fn rejoin(member: &str, host: &str, directory: &str) -> Vec<String> {
    vec![
        format!("directory {directory}"),
        format!("host {host}"),
        format!("member {member}"),
        "method join".to_owned(),
    ]
}
