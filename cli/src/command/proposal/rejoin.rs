//! `proposal create rejoin`: a `readmit` with `method join`, whose parameters are filled in.

use clap::Args;
use quorate_attest::remediation::Kind;
use quorate_ops::failure::Failure;
use quorate_ops::proposal::place::{SEAT_KEYS, add_seat, reported, typed};

use super::CreateArgs;
use crate::env::Env;

/// The word that stands for `readmit` with `method join`.
pub(super) const REJOIN: &str = "rejoin";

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
        let place = reported(&env.session()?, args.cluster.as_ref(), &member).await?;
        for (key, value) in ["host", "directory"].into_iter().zip(place) {
            if typed(&args.params, key).is_none() {
                add(&mut args.params, key, &value)?;
            }
        }
    }
    Ok(args)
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

/// Adds the seat's parameters that were not typed.
pub(super) async fn complete_seat(mut args: CreateArgs, env: &Env) -> Result<CreateArgs, Failure> {
    let is_reseat = typed(&args.params, "method").is_none_or(|method| method == "reseat");
    let is_typed = SEAT_KEYS.iter().all(|key| typed(&args.params, key).is_some());
    if args.kind != Kind::DeclareDead || args.declare.dead.is_empty() || !is_reseat || is_typed {
        return Ok(args);
    }
    let session = env.session()?;
    add_seat(&session, args.cluster.as_ref(), &args.declare.dead, &mut args.params).await?;
    Ok(args)
}
