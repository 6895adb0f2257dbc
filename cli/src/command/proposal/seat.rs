//! The seat of a declaration with method `reseat`, filled in from the agents' reports.

use quorate_attest::remediation::Kind;
use quorate_node::observe::PLACE_FACT;
use quorate_proto::error_code::ErrorCode;
use tokio::time::Instant;

use super::CreateArgs;
use super::rejoin::{PATIENCE, POLL, typed};
use crate::command::Env;
use crate::failure::Failure;

const KEYS: [&str; 3] = ["member", "host", "directory"];

/// Adds the seat's parameters that were not typed. The seat is the first dead member whose agent runs.
pub(super) async fn complete(mut args: CreateArgs, env: &Env) -> Result<CreateArgs, Failure> {
    let is_reseat = typed(&args.params, "method").is_none_or(|method| method == "reseat");
    let is_typed = KEYS.iter().all(|key| typed(&args.params, key).is_some());
    if args.kind != Kind::DeclareDead || args.declare.dead.is_empty() || !is_reseat || is_typed {
        return Ok(args);
    }
    let session = env.session()?;
    let charter = session.charter().await?;
    let cluster = session.cluster(args.cluster.as_ref(), &charter)?;
    let adapter = charter.cluster(&cluster).map(|line| line.adapter.as_str());
    if adapter != Some("inferadb-ledger") || !charter.is_v2() {
        return Ok(args);
    }
    let dead = args.declare.dead.iter().filter_map(|word| word.split('=').next());
    let candidates: Vec<String> = match typed(&args.params, "member") {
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
            let Some(place) = facts.into_iter().find(|fact| fact.key == PLACE_FACT && fact.fresh)
            else {
                continue;
            };
            for (key, value) in KEYS.into_iter().zip([member].into_iter().chain(&place.values)) {
                if typed(&args.params, key).is_none() {
                    args.params.push(format!("{key}={value}"));
                }
            }
            return Ok(args);
        }
        tokio::time::sleep(POLL).await;
    }
    let names = candidates.join(" or ");
    let message = format!("a reseat needs a seat, and no agent of {names} reports a host for it");
    let help = format!(
        "give a replacement host the address and the agent folder of {names}; there run `quorate \
         agent enrol MEMBER --new-journal agent.toml --reason 'new host'` and `quorate agent run \
         --config agent.toml`; then repeat this command"
    );
    Err(Failure::known(ErrorCode::StaleEvidence, message).with("member", names).help(help))
}
