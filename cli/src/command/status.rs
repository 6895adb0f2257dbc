//! `quorate status`: the overview of coordinators and clusters.

use std::time::Duration;

use clap::Args;
use quorate_ops::failure::Failure;
use quorate_ops::recovery::{Action, Recovery, advise, restrictions};
use quorate_ops::session::Session;
use quorate_ops::settle;
use quorate_proto::client::CallError;
use quorate_proto::pb::v1::{ClusterReading, GetStatusRequest, GetStatusResponse};

use crate::env::Env;
use crate::exit::{CommandResult, Exit};
use crate::output::time::parse_span;
use crate::output::{self, View};
use crate::view::settlement::{OpenSettlement, Unheard};
use crate::view::status::StatusPage;

/// Arguments of `status`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  quorate status --watch
  quorate status --stale -o json

For a cluster that has lost a member or its quorum, or needs a first or cold start, the page ends
with the next command.")]
pub(crate) struct StatusArgs {
    /// Refresh repeatedly: redraws on a terminal, otherwise prints JSON lines [default interval:
    /// 2s]
    #[arg(long, num_args = 0..=1, require_equals = true, value_name = "SPAN",
        value_parser = watch_span)]
    watch: Option<Option<Duration>>,
    /// Also compute the state hashes
    #[arg(long)]
    hashes: bool,
    /// With --watch, stop after this many refreshes
    #[arg(long, value_name = "N", requires = "watch")]
    count: Option<u64>,
}

/// Parses the interval. A plain number is in seconds.
fn watch_span(text: &str) -> Result<Duration, String> {
    match text.parse() {
        Ok(seconds) => Ok(Duration::from_secs(seconds)),
        Err(_) => parse_span(text),
    }
}

pub(crate) async fn run(args: StatusArgs, env: &Env) -> CommandResult {
    let session = env.session()?;
    let Some(span) = args.watch else {
        once(&session, &args, env).await?;
        return Ok(Exit::Ok);
    };
    let span = span.unwrap_or(Duration::from_secs(2)).max(Duration::from_millis(100));
    tokio::select! {
        biased;
        () = output::closed() => {}
        () = watch(&session, &args, span, env) => {}
    }
    Ok(Exit::Ok)
}

async fn watch(session: &Session, args: &StatusArgs, span: Duration, env: &Env) {
    let mut looks = 0;
    loop {
        if let Err(failure) = once(session, args, env).await {
            // A watch continues without a quorum, which is when it is needed most.
            env.printer.fail(&failure);
        }
        looks += 1;
        if args.count.is_some_and(|count| looks >= count) {
            return;
        }
        tokio::time::sleep(span).await;
    }
}

async fn once(session: &Session, args: &StatusArgs, env: &Env) -> Result<(), Failure> {
    let request = GetStatusRequest { consistency: session.consistency, with_hashes: args.hashes };
    let status = session.client.get_status(request).await?;
    if is_skewed(&status.version, env!("CARGO_PKG_VERSION")) {
        env.printer.say(format!(
            "warning: the coordinator is version {}, but this CLI is {}",
            status.version,
            env!("CARGO_PKG_VERSION")
        ));
    }
    let status = Box::pin(page(session, status, env)).await;
    if args.watch.is_none() {
        return env.printer.print(&status);
    }
    if env.printer.is_live() {
        let mut paper = env.printer.paper();
        status.draw(&mut paper);
        // Move the cursor home, then clear each line and the rest of the screen, to redraw without
        // flicker.
        let page = paper.into_text().replace('\n', "\u{1b}[K\n");
        return env.printer.raw(format!("\u{1b}[H{page}\u{1b}[J").as_bytes());
    }
    env.printer.event(&status)
}

/// Returns whether two versions differ by more than one minor version. An unparsable version does
/// not count.
fn is_skewed(one: &str, other: &str) -> bool {
    let parse = |version: &str| {
        let mut parts = version.split('.');
        let mut next = || parts.next()?.parse::<u64>().ok();
        Some((next()?, next()?))
    };
    match (parse(one), parse(other)) {
        (Some((major, minor)), Some(theirs)) => major != theirs.0 || minor.abs_diff(theirs.1) > 1,
        _ => false,
    }
}

/// Adds the readings, the restrictions and the advice to the coordinator's answer.
async fn page(session: &Session, status: GetStatusResponse, env: &Env) -> StatusPage {
    let context = env.global.connection.context.as_deref();
    let restrictions = restrictions(session, &status, context).await.unwrap_or_else(|failure| {
        env.printer.say(format!(
            "warning: halts and isolations are not shown: {}; run `quorate status` again",
            failure.message
        ));
        Vec::new()
    });
    let unsettled = settle::open(session, &status).await.unwrap_or_else(|failure| {
        env.printer.say(format!(
            "warning: an open settlement is not shown: {}; run `quorate status` again",
            failure.message
        ));
        Vec::new()
    });
    let settlement = OpenSettlement::of(unsettled);
    let mut recovery = recovery(session, &status, env).await;
    for one in restrictions.iter().filter(|one| one.state == "isolated") {
        // The gate would refuse the start.
        let member = one.target.strip_prefix("member:");
        for advice in recovery.iter_mut().filter(|advice| advice.cluster == one.cluster) {
            advice
                .next
                .retain(|it| it.action != Action::StartMember || it.member.as_deref() != member);
        }
    }
    let readings = readings(session, env).await;
    let unheard = Unheard::of(&status);
    StatusPage { status, recovery, readings, restrictions, settlement, unheard }
}

async fn readings(session: &Session, env: &Env) -> Vec<ClusterReading> {
    session.client.cluster_readings().await.unwrap_or_else(|error| {
        if !matches!(error, CallError::NotServed { .. }) {
            env.printer.say(format!(
                "warning: roles, lag and backups are not shown: {error}; run `quorate status` again"
            ));
        }
        Vec::new()
    })
}

/// Returns advice for every cluster that needs it. A failed call is a warning: the status page is
/// still worth printing.
async fn recovery(session: &Session, status: &GetStatusResponse, env: &Env) -> Vec<Recovery> {
    let mut all = Vec::new();
    let context = env.global.connection.context.as_deref();
    for cluster in &status.clusters {
        match advise(session, status, cluster, context).await {
            Ok(advice) => all.extend(advice),
            Err(failure) => env.printer.say(format!(
                "warning: no recovery advice for {}: {}; run `quorate status` again",
                cluster.name, failure.message
            )),
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adjacent_minor_versions_cause_no_warning() {
        for (one, other, skewed) in [
            ("0.1.0", "0.1.9", false),
            ("0.1.0", "0.2.0", false),
            ("0.1.0", "0.3.0", true),
            ("1.0.0", "0.9.0", true),
            ("", "0.1.0", false),
        ] {
            assert_eq!(is_skewed(one, other), skewed, "{one} and {other}");
        }
    }
}
