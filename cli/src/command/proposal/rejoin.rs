//! `proposal create rejoin`: a `readmit` with `method join`, whose parameters are filled in.

use std::time::Duration;

use clap::Args;
use quorate_attest::remediation::Kind;
use quorate_node::observe::PLACE_FACT;
use quorate_proto::error_code::ErrorCode;
use tokio::time::Instant;

use super::CreateArgs;
use crate::command::Env;
use crate::failure::Failure;

/// The word that stands for `readmit` with `method join`.
pub(super) const REJOIN: &str = "rejoin";
/// How long an agent that was just started may take to report its place.
pub(super) const PATIENCE: Duration = Duration::from_secs(15);
pub(super) const POLL: Duration = Duration::from_millis(250);

/// The place of a member that comes back.
#[derive(Debug, Args)]
pub(crate) struct RejoinArgs {
    /// For rejoin and readmit: the host it comes back on [default: as its agent reports]
    #[arg(long, value_name = "HOST")]
    host: Option<String>,
    /// For rejoin and readmit: its empty data directory [default: as its agent reports]
    #[arg(long, value_name = "PATH")]
    directory: Option<String>,
    /// Set when the kind was typed as `rejoin`.
    #[arg(long, hide = true, default_value_if("kind", REJOIN, "true"))]
    join: bool,
}

/// Adds the parameters of a readmission that were not typed.
pub(super) async fn complete(mut args: CreateArgs, env: &Env) -> Result<CreateArgs, Failure> {
    let RejoinArgs { host, directory, join } = &args.rejoin;
    if args.kind != Kind::Readmit {
        if *join || host.is_some() || directory.is_some() {
            return Err(Failure::usage("--host and --directory are for rejoin and readmit only"));
        }
        return Ok(args);
    }
    let flags = [("host", host.clone()), ("directory", directory.clone())];
    if *join {
        add(&mut args.params, "method", "join")?;
    }
    for (key, value) in flags {
        value.map_or(Ok(()), |value| add(&mut args.params, key, &value))?;
    }
    let target = args.target.as_deref().unwrap_or_default();
    let member = typed(&args.params, "member").or_else(|| target.strip_prefix("member:"));
    let Some(member) = member.map(str::to_owned) else {
        return Err(Failure::usage(format!("target {target}: write it as member:{target}")));
    };
    add(&mut args.params, "member", &member)?;
    if ["host", "directory"].iter().any(|key| typed(&args.params, key).is_none()) {
        let place = reported(&args, &member, env).await?;
        for (key, value) in ["host", "directory"].into_iter().zip(place) {
            if typed(&args.params, key).is_none() {
                add(&mut args.params, key, &value)?;
            }
        }
    }
    Ok(args)
}

pub(super) fn typed<'a>(params: &'a [String], key: &str) -> Option<&'a str> {
    params.iter().find_map(|param| param.strip_prefix(key)?.strip_prefix('='))
}

fn add(params: &mut Vec<String>, key: &str, value: &str) -> Result<(), Failure> {
    match typed(params, key) {
        None => params.push(format!("{key}={value}")),
        Some(other) if other == value => {}
        Some(other) => {
            let message = format!("--param {key}={other} contradicts {key} {value}; leave it out");
            return Err(Failure::usage(message));
        }
    }
    Ok(())
}

/// Waits for the host and the directory that the member's agent reports. The agent checks both again
/// before it acts, so a wrong answer here cannot start the member elsewhere.
async fn reported(args: &CreateArgs, member: &str, env: &Env) -> Result<Vec<String>, Failure> {
    let session = env.session()?;
    let charter = session.charter().await?;
    let cluster = session.cluster(args.cluster.as_ref(), &charter)?;
    let Some(agent) = charter.agents(&cluster).find(|line| line.member.as_str() == member) else {
        return Err(Failure::usage(format!("{cluster} has no member {member} with an agent"))
            .known_as(ErrorCode::UnknownTarget)
            .with("name", member)
            .help("quorate agent list"));
    };
    if !charter.is_v2() {
        return Err(Failure::usage(
            "agents report their host and directory only under a charter with `rule * version 2`: \
             add --host and --directory",
        ));
    }
    let end = Instant::now() + PATIENCE;
    loop {
        let facts = session.newest_facts(cluster.as_str(), agent.key.name().as_str()).await?;
        let is_late = Instant::now() >= end;
        // An idle agent does not repeat itself, so an old report is used if no newer one comes.
        let place =
            facts.into_iter().find(|fact| fact.key == PLACE_FACT && (fact.fresh || is_late));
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
        "on the host of {member}: quorate agent run --config agent.toml (on a new host, first: \
         quorate agent enrol --new-journal agent.toml); or add --host and --directory"
    );
    Err(Failure::known(ErrorCode::StaleEvidence, message).with("member", member).help(help))
}
