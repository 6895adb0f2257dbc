//! `quorate status`: the overview of coordinators and clusters.

use std::time::Duration;

use clap::Args;
use quorate_attest::id::ClusterId;
use quorate_attest::reading::Cause;
use quorate_client::Filter;
use quorate_node::app::drift;
use quorate_ops::advice::{Condition, Recovery, examine, restrictions, ungated_hosts};
use quorate_ops::clock::{ms_of, now_ms, timestamp_ms};
use quorate_ops::declare_dead::Quorum;
use quorate_ops::failure::Failure;
use quorate_ops::session::Session;
use quorate_ops::settle;
use quorate_proto::pb::v1::{
    AgentState, ClusterReading, ClusterVerdict, GetStatusRequest, GetStatusResponse, ServiceState,
};
use quorate_proto::planner::in_context;

use super::log::filter;
use super::proposal::overrides_in_force;
use crate::env::Env;
use crate::exit::{CommandResult, Exit};
use crate::output::time::parse_span;
use crate::output::{self, Format, View};
use crate::view::settlement::{OpenSettlement, Unheard};
use crate::view::status::{DueUpgrade, StatusPage};
use crate::view::verdict;

/// The time that the remaining coordinators get for their verdicts, after there was no quorum.
const SURVIVORS_WITHIN: Duration = Duration::from_secs(2);
/// The time by which a lost host's last check-in may follow its coordinator's last heartbeat.
const LAST_CHECK_IN_WITHIN: Duration = Duration::from_secs(1);

/// Arguments of `status`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  quorate status --watch
  quorate status --stale -o json
  quorate status --check

The page begins with each cluster's verdict: serving, degraded, not serving or unknown, with the
reason and the next command. It shows each running action, and how to free a stuck one. It ends with
all steps of a recovery that is due.")]
pub(crate) struct StatusArgs {
    /// Only this cluster
    #[arg(long, value_name = "NAME")]
    cluster: Option<ClusterId>,
    /// Refresh repeatedly: redraws on a terminal, otherwise prints JSON lines [default interval:
    /// 2s]
    #[arg(long, num_args = 0..=1, require_equals = true, value_name = "SPAN",
        value_parser = watch_span)]
    watch: Option<Option<Duration>>,
    /// Exit with the worst verdict: 0 serving, 10 degraded, 11 unknown, 12 not serving
    #[arg(long, conflicts_with = "watch")]
    check: bool,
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
        let worst = Box::pin(once(&session, &args, env)).await?;
        return Ok(if args.check { worst } else { Exit::Ok });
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
        if let Err(failure) = Box::pin(once(session, args, env)).await {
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

/// Prints one page, and returns the exit code of the worst verdict.
async fn once(session: &Session, args: &StatusArgs, env: &Env) -> CommandResult {
    let request = GetStatusRequest { consistency: session.consistency, with_hashes: args.hashes };
    let status = match session.client.get_status(request).await.map_err(Failure::from) {
        Ok(status) => status,
        Err(failure) if failure.kind == Exit::NoQuorum => {
            return Box::pin(without_quorum(session, args, env, failure)).await;
        }
        Err(failure) => return Err(failure),
    };
    if is_skewed(&status.version, env!("CARGO_PKG_VERSION")) {
        env.printer.say(format!(
            "warning: the coordinator is version {}, but this CLI is {}",
            status.version,
            env!("CARGO_PKG_VERSION")
        ));
    }
    let mut status = Box::pin(page(session, status, env)).await;
    if let Some(cluster) = &args.cluster {
        status.keep_only(cluster.as_str());
        if status.status.clusters.is_empty() {
            filter::check(session, &Filter::new().cluster(cluster.as_str())).await?;
        }
    }
    if args.watch.is_none() {
        env.printer.print(&status)?;
        if env.printer.format() == Format::Table {
            Box::pin(note_watched(session, env)).await;
        }
    } else if env.printer.is_live() {
        let mut paper = env.printer.paper();
        status.draw(&mut paper);
        // Move the cursor home, then clear each line and the rest of the screen, to redraw without
        // flicker.
        let page = paper.into_text().replace('\n', "\u{1b}[K\n");
        env.printer.raw(format!("\u{1b}[H{page}\u{1b}[J").as_bytes())?;
    } else {
        env.printer.event(&status)?;
    }
    // Such a member serves, but its next start is unguarded or fails.
    let mut causes = status.conditions.iter().filter_map(|it| it.cause.as_deref());
    let set_up =
        if causes.any(|it| drift::CAUSES.contains(&it)) { Exit::Degraded } else { Exit::Ok };
    Ok(worst(&status.readings).max(set_up))
}

/// Names the clusters in which nothing is repaired automatically, and their former hosts.
async fn note_watched(session: &Session, env: &Env) {
    let Ok(charter) = session.charter().await else { return };
    for line in charter.cluster.iter().filter(|line| charter.is_watched(&line.name)) {
        let cluster = &line.name;
        env.printer.explain(format!(
            "Cluster {cluster} is only watched, so nothing is repaired; see `armed` in quorate.toml."
        ));
        for (fact, remedy) in ungated_hosts(&charter, cluster) {
            env.printer.explain(format!("In {cluster}, {fact}; {remedy}."));
        }
    }
}

/// Returns the exit code of the worst verdict.
fn worst(readings: &[ClusterReading]) -> Exit {
    let exit = |read: &ClusterReading| match read.verdict.as_ref().map(|it| it.state()) {
        Some(ServiceState::Serving) => Exit::Ok,
        Some(ServiceState::Degraded) => Exit::Degraded,
        Some(ServiceState::NotServing) => Exit::NotServing,
        Some(ServiceState::Unknown | ServiceState::Unspecified) | None => Exit::Unknown,
    };
    readings.iter().map(exit).max().unwrap_or(Exit::Unknown)
}

/// Shows the verdicts of a coordinator that still answers, and then fails with `failure`. Programs find
/// the verdicts in its metadata. For `--check`, an outage outweighs the failure.
async fn without_quorum(
    session: &Session,
    args: &StatusArgs,
    env: &Env,
    mut failure: Failure,
) -> CommandResult {
    let session = session.stale(SURVIVORS_WITHIN.min(env.global.connection.timeout));
    let (client, asked_ms) = (&session.client, now_ms());
    let (answers, readings) =
        tokio::join!(Box::pin(client.status_everywhere()), Box::pin(client.cluster_readings()));
    failure = Quorum::check_disks(&answers).err().unwrap_or(failure);
    let mut readings = readings.unwrap_or_default();
    readings.retain(|it| args.cluster.as_ref().is_none_or(|only| only.as_str() == it.cluster));
    let now = coordinators_time(&readings).unwrap_or(asked_ms);
    for survivor in answers.iter().filter_map(|(_, answer)| answer.as_ref().ok()) {
        readings.iter_mut().for_each(|read| withdraw_outdated(read, survivor, now));
    }
    let page = if readings.is_empty() {
        None
    } else {
        Box::pin(last_known(&session, &readings, args.cluster.as_ref(), env)).await
    };
    let (status, (recovery, conditions)) = page.unwrap_or_default();
    for Condition { cluster, member, condition, cause, .. } in &conditions {
        failure = failure.with(&format!("condition.{cluster}.{member}"), condition);
        if let Some(cause) = cause {
            failure = failure.with(&format!("cause.{cluster}.{member}"), cause);
        }
    }
    let context = env.global.connection.context.as_deref();
    for read in &readings {
        let (name, Some(one)) = (&read.cluster, &read.verdict) else { continue };
        let words = format!("{}: {}", one.headline(name), one.summary);
        failure = failure.with(&format!("verdict.{name}"), words);
        if let Some(command) = verdict::own_command(one) {
            failure = failure.with(&format!("next.{name}"), in_context(command, context));
        }
    }
    if env.printer.is_live() || env.printer.format() == Format::Table && args.watch.is_none() {
        let mut paper = env.printer.paper();
        verdict::draw_without_quorum(&mut paper, &readings, &status, &recovery, context);
        env.printer.raw(paper.into_text().as_bytes())?;
    }
    if args.check && worst(&readings) == Exit::NotServing {
        env.printer.fail(&failure);
        return Ok(Exit::NotServing);
    }
    Err(failure)
}

/// Returns the time at which a coordinator has listed `readings`, by its own clock.
fn coordinators_time(readings: &[ClusterReading]) -> Option<u64> {
    let times = readings.iter().flat_map(|it| &it.members).filter_map(|it| {
        timestamp_ms(it.measured.as_ref())?.checked_add(ms_of(it.age?.try_into().ok()?))
    });
    times.min()
}

/// Makes a verdict unknown if it rests on agents that the `survivor` has not heard since it lost its quorum.
/// They count as live for some more seconds, but may have been lost with the coordinators. Agents on other
/// hosts check in again, which restores the verdict. Only a verdict that the cluster serves can mislead.
fn withdraw_outdated(read: &mut ClusterReading, survivor: &GetStatusResponse, now_ms: u64) {
    use ServiceState::{Degraded, Serving};
    let verdict = read.verdict.as_mut().filter(|it| matches!(it.state(), Serving | Degraded));
    let age = survivor.read.as_ref().and_then(|it| Duration::try_from(it.age?).ok());
    // An election may have ended since the failure.
    let age = age.filter(|age| *age > LAST_CHECK_IN_WITHIN);
    let (Some(verdict), Some(age)) = (verdict, age) else { return };
    let after_loss = now_ms.saturating_sub(ms_of(age)).saturating_add(ms_of(LAST_CHECK_IN_WITHIN));
    let cluster = survivor.clusters.iter().filter(|it| it.name == read.cluster);
    let unheard = cluster.flat_map(|it| &it.members).filter(|it| {
        it.agent_state() == AgentState::Live
            && timestamp_ms(it.agent_heard.as_ref()) < Some(after_loss)
    });
    let unheard = Vec::from_iter(unheard.map(|it| it.member.as_str())).join(", ");
    if !unheard.is_empty() {
        *verdict = ClusterVerdict {
            state: ServiceState::Unknown.into(),
            cause: Cause::Unconfirmed.to_string(),
            summary: format!(
                "coordinator {} has just lost its quorum, and has yet to hear from {unheard}; look \
                 again in a few seconds",
                survivor.coordinator_id
            ),
            ..ClusterVerdict::default()
        };
    }
}

/// Returns the status, the advice and the conditions as far as the stale `session` knows them.
async fn last_known(
    session: &Session,
    readings: &[ClusterReading],
    only: Option<&ClusterId>,
    env: &Env,
) -> Option<(GetStatusResponse, (Vec<Recovery>, Vec<Condition>))> {
    let request = GetStatusRequest { consistency: session.consistency, with_hashes: false };
    let mut status = session.client.get_status(request).await.ok()?;
    status.clusters.retain(|it| only.is_none_or(|only| only.as_str() == it.name));
    let context = env.global.connection.context.as_deref();
    let (mut advice, mut conditions) = (Vec::new(), Vec::new());
    for cluster in &status.clusters {
        // The failure that follows explains why an answer may be missing.
        if let Ok(found) = examine(session, &status, cluster, readings, context).await {
            advice.extend(found.0);
            conditions.extend(found.1);
        }
    }
    Some((status, (advice, conditions)))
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
    let (mut readings, overrides) =
        tokio::join!(readings(session, env), overrides_in_force(session, String::new(), env));
    let restrictions = restrictions(&readings, context);
    let restrictions = restrictions.unwrap_or_else(|failure| {
        env.printer.say(format!("warning: {}; run `quorate status` again", failure.message));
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
    let (recovery, conditions) = recovery(session, &status, &mut readings, env).await;
    let upgrade = DueUpgrade::of(&status, context);
    let context = context.map(str::to_owned);
    let unheard = Unheard::of(&status);
    StatusPage {
        status,
        recovery,
        readings,
        conditions,
        restrictions,
        overrides,
        settlement,
        unheard,
        upgrade,
        context,
    }
}

async fn readings(session: &Session, env: &Env) -> Vec<ClusterReading> {
    session.client.cluster_readings().await.unwrap_or_else(|error| {
        env.printer.say(format!(
            "warning: verdicts and readings are not shown: {error}; run `quorate status` again"
        ));
        Vec::new()
    })
}

/// Returns the advice and the members' conditions. A failed call is a warning: the status page is
/// still worth printing.
async fn recovery(
    session: &Session,
    status: &GetStatusResponse,
    readings: &mut [ClusterReading],
    env: &Env,
) -> (Vec<Recovery>, Vec<Condition>) {
    let (mut all, mut conditions) = (Vec::new(), Vec::new());
    let context = env.global.connection.context.as_deref();
    for cluster in &status.clusters {
        match examine(session, status, cluster, readings, context).await {
            Ok((advice, own, verdict)) => {
                let read = readings.iter_mut().find(|it| it.cluster == cluster.name);
                if let Some(shown) = read.and_then(|it| it.verdict.as_mut()) {
                    *shown = verdict;
                }
                all.extend(advice);
                conditions.extend(own);
            }
            Err(failure) => env.printer.say(format!(
                "warning: no recovery advice for {}: {}; run `quorate status` again",
                cluster.name, failure.message
            )),
        }
    }
    (all, conditions)
}

#[cfg(test)]
mod tests {
    use quorate_proto::pb::v1::{ClusterStatus, MemberStatus, ReadState};
    use quorate_proto::wkt::Timestamp;

    use super::*;

    #[test]
    fn the_check_gives_the_worst_verdict_and_unknown_without_one() {
        use ServiceState::{Degraded, NotServing, Serving, Unknown};
        let code = |states: &[ServiceState]| {
            let read = |state: &ServiceState| ClusterReading {
                verdict: Some(ClusterVerdict { state: (*state).into(), ..Default::default() }),
                ..ClusterReading::default()
            };
            worst(&Vec::from_iter(states.iter().map(read))).code()
        };
        assert_eq!(code(&[Serving, Serving]), 0);
        assert_eq!(code(&[Degraded, Serving]), 10);
        assert_eq!(code(&[Degraded, Unknown]), 11);
        assert_eq!(code(&[NotServing, Unknown, Degraded]), 12);
        assert_eq!(code(&[]), 11);
    }

    #[test]
    fn without_a_quorum_a_cluster_serves_only_by_check_ins_since_the_loss() {
        use AgentState::{Live, Silent};
        use ServiceState::{Degraded, NotServing, Serving, Unknown};
        // It is now second 105, and the quorum was lost `age` seconds ago.
        let shown = |state: ServiceState, (agent, seconds): (AgentState, i64), age| {
            let member = |name: &str, agent: AgentState, seconds| MemberStatus {
                member: name.to_owned(),
                agent_state: agent.into(),
                agent_heard: Some(Timestamp { seconds, nanos: 0 }),
                ..MemberStatus::default()
            };
            let members = vec![member("n1", Live, 104), member("n2", agent, seconds)];
            let age = Some(Duration::from_secs(age).into());
            let survivor = GetStatusResponse {
                clusters: vec![ClusterStatus { members, ..ClusterStatus::default() }],
                read: Some(ReadState { age, ..ReadState::default() }),
                ..GetStatusResponse::default()
            };
            let verdict = Some(ClusterVerdict { state: state.into(), ..Default::default() });
            let mut read = ClusterReading { verdict, ..ClusterReading::default() };
            withdraw_outdated(&mut read, &survivor, 105_000);
            read.verdict.unwrap()
        };
        for (given, other, expected) in [
            (Serving, (Live, 100), Unknown),
            (Degraded, (Live, 99), Unknown),
            (Serving, (Live, 103), Serving),
            (Degraded, (Silent, 50), Degraded),
            (NotServing, (Live, 99), NotServing),
        ] {
            assert_eq!(shown(given, other, 5).state(), expected, "{given:?} with {other:?}");
        }
        assert!(shown(Serving, (Live, 99), 5).summary.contains("yet to hear from n2;"));
        assert_eq!(shown(Serving, (Live, 103), 0).state(), Serving, "it has a quorum again");
        assert_eq!(shown(Unknown, (Live, 99), 5).summary, "", "its own cause stands");
    }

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
