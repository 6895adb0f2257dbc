//! The host and directory of a returning member, from the agents' reports.

use std::time::Duration;

use quorate_attest::agent_statement::FactKind;
use quorate_attest::id::ClusterId;
use quorate_proto::error_code::ErrorCode;
use quorate_proto::planner::START_AGENT;
use tokio::time::Instant;

use crate::failure::Failure;
use crate::session::Session;

/// How long an agent that was just started may take to report its place.
const PATIENCE: Duration = Duration::from_secs(15);
const POLL: Duration = Duration::from_millis(250);

/// Waits for the host and the directory that the member's agent reports. The agent checks both again
/// before it acts, so a wrong answer here cannot start the member elsewhere.
pub(crate) async fn reported(
    session: &Session,
    cluster: Option<&ClusterId>,
    member: &str,
) -> Result<Vec<String>, Failure> {
    let charter = session.charter().await?;
    let cluster = session.cluster(cluster, &charter)?;
    let Some(agent) = charter.agents(&cluster).find(|line| line.member.as_str() == member) else {
        return Err(Failure::usage(format!("{cluster} has no member {member} with an agent"))
            .known_as(ErrorCode::UnknownTarget)
            .with("name", member)
            .help("quorate agent list"));
    };
    let end = Instant::now() + PATIENCE;
    loop {
        let facts = session.newest_facts(cluster.as_str(), agent.key.name().as_str()).await?;
        let is_late = Instant::now() >= end;
        // An idle agent does not repeat itself, so an old report is used if no newer one comes.
        let place =
            facts.into_iter().find(|fact| fact.key == FactKind::Place && (fact.fresh || is_late));
        match place.filter(|place| place.values.len() == 2) {
            Some(place) => return Ok(place.values),
            None if is_late => break,
            None => tokio::time::sleep(POLL).await,
        }
    }
    let message = format!(
        "the agent of {member} reported no host and data directory within {} s: it is not running, \
         its configuration has no [gate] directory, or {member} is up and needs no rejoin",
        PATIENCE.as_secs()
    );
    let help = format!(
        "on the host of {member}, start the agent with {START_AGENT}; on a new host, first run \
         `quorate agent enrol --new-journal agent.toml`; or add --host and --directory"
    );
    Err(Failure::known(ErrorCode::StaleEvidence, message).with("member", member).help(help))
}

/// Returns the value of `key` among `KEY=VALUE` pairs.
pub(crate) fn typed<'a>(params: &'a [String], key: &str) -> Option<&'a str> {
    params.iter().find_map(|param| param.strip_prefix(key)?.strip_prefix('='))
}
