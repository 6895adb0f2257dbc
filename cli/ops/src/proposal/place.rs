//! The host and directory of a returning member or a new seat, from the agents' reports.

use std::time::Duration;

use quorate_attest::agent_statement::FactKind;
use quorate_attest::id::ClusterId;
use quorate_node::systems;
use quorate_proto::error_code::ErrorCode;
use quorate_proto::planner::START_AGENT;
use tokio::time::Instant;

use crate::failure::Failure;
use crate::session::Session;

/// How long an agent that was just started may take to report its place.
const PATIENCE: Duration = Duration::from_secs(15);
const POLL: Duration = Duration::from_millis(250);

/// The parameters that name a seat.
pub(crate) const SEAT_KEYS: [&str; 3] = ["member", "host", "directory"];

/// Adds the seat's missing parameters to a declaration with method `reseat`. The seat is the first
/// `dead` member whose agent runs. `params` and `dead` are `KEY=VALUE` pairs.
pub(crate) async fn add_seat(
    session: &Session,
    cluster: Option<&ClusterId>,
    dead: &[String],
    params: &mut Vec<String>,
) -> Result<(), Failure> {
    let charter = session.charter().await?;
    let cluster = session.cluster(cluster, &charter)?;
    let system = charter.cluster(&cluster).and_then(|it| systems::declaration(it.adapter.as_str()));
    if !system.is_some_and(|system| system.reseats()) {
        return Ok(());
    }
    let dead = dead.iter().filter_map(|word| word.split('=').next());
    let candidates: Vec<String> = match typed(params, "member") {
        Some(member) => vec![member.to_owned()],
        None => dead.map(str::to_owned).collect(),
    };
    let agents: Vec<(String, String)> = charter
        .agents(&cluster)
        .map(|line| (line.member.to_string(), line.key.name().to_string()))
        .filter(|(member, _)| candidates.contains(member))
        .collect();
    let end = Instant::now() + PATIENCE;
    while Instant::now() < end {
        for (member, agent) in &agents {
            let facts = session.newest_facts(cluster.as_str(), agent).await?;
            let Some(place) =
                facts.into_iter().find(|fact| fact.key == FactKind::Place && fact.fresh)
            else {
                continue;
            };
            for (key, value) in SEAT_KEYS.into_iter().zip([member].into_iter().chain(&place.values))
            {
                if typed(params, key).is_none() {
                    params.push(format!("{key}={value}"));
                }
            }
            return Ok(());
        }
        tokio::time::sleep(POLL).await;
    }
    let names = candidates.join(" or ");
    let message = format!("a reseat needs a seat, and no agent of {names} reports a host for it");
    let help = format!(
        "give a replacement host the address and the agent folder of {names}; there run `quorate \
         agent enrol MEMBER --new-journal agent.toml --reason 'new host'`, start the agent with \
         {START_AGENT}, and repeat this command"
    );
    Err(Failure::known(ErrorCode::StaleEvidence, message).with("member", names).help(help))
}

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
