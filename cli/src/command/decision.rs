//! `quorate decision`: lists, shows, proves and acknowledges decisions.

mod evidence;
mod measurements;

use clap::{Args, Subcommand};
use quorate_attest::id::ClusterId;
use quorate_attest::number::FencingToken;
use quorate_attest::operator_statement::ActKind;
use quorate_attest::shell;
use quorate_client::{Filter, query};
use quorate_ops::evidence::loss::OutcomeLoss;
use quorate_ops::failure::Failure;
use quorate_ops::proposal::{fetch, resolve};
use quorate_ops::session::Session;
use quorate_proto::pb::v1::get_certificate_request::Of;
use quorate_proto::pb::v1::watch_decisions_response::Event;
use quorate_proto::pb::v1::{
    Decision, DecisionRef, GetCertificateRequest, GetDecisionRequest, ListDecisionsRequest, View,
    WatchDecisionsRequest,
};

use super::agent;
use super::log::filter::{self, PeriodArgs};
use crate::args::{Mutation, Wait};
use crate::env::Env;
use crate::exit::{CommandResult, Exit};
use crate::output::Format;
use crate::view::{Plain, WithLosses};

/// Subcommands of `decision`.
#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// List decisions, newest first
    #[command(after_help = "\
Examples:
  quorate decision list
  quorate decision list --kind ban-peer --target member:n4 --since 7d
  quorate decision list --unacknowledged -o json")]
    List(ListArgs),
    /// Show a decision's fencing token, votes, executors and outcome, or print its evidence
    #[command(after_help = "\
Examples:
  quorate decision show 1
  quorate decision show 1 --wait
  quorate decision show chain/7 --evidence > commits.txt")]
    Show(ShowArgs),
    /// Stream new and changed decisions, and measurements while one runs, until Ctrl-C
    #[command(after_help = "\
Examples:
  quorate decision watch
  quorate decision watch --from 42 -o jsonl")]
    Watch(WatchArgs),
    /// Acknowledge a decision or an ended proposal, so that automation can act on its target again
    #[command(after_help = "\
Examples:
  quorate decision ack 1 --comment 'disk replaced, CHG-1234'
  quorate decision ack sha256:4bc34386b30d --comment 'seen'

Acknowledging a decision ends its cooldown. Acknowledging a vetoed, rejected or withdrawn proposal
lets automation propose the same action again.")]
    Ack(AckArgs),
    /// Print a decision's certificate, a C2SP tlog-proof file that can be verified offline
    #[command(after_help = "\
Examples:
  quorate decision certificate 1 > 1.tlog-proof
  quorate decision certificate shop/1 -o json")]
    Certificate(CertificateArgs),
}

/// Arguments of `decision list`.
#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    /// Only this cluster
    #[arg(long, value_name = "NAME")]
    cluster: Option<ClusterId>,
    /// Only this kind, such as ban-peer
    #[arg(long, value_name = "KIND")]
    kind: Option<String>,
    /// Only this target, such as member:n4
    #[arg(long, value_name = "TARGET")]
    target: Option<String>,
    /// Only unacknowledged decisions
    #[arg(long)]
    unacknowledged: bool,
    #[command(flatten)]
    period: PeriodArgs,
    /// Maximum number of results
    #[arg(long, default_value_t = 50, value_name = "N")]
    limit: u32,
}

/// Arguments of `decision show`.
#[derive(Debug, Args)]
pub(crate) struct ShowArgs {
    /// NUMBER, CLUSTER/NUMBER, or the fencing token INCARNATION.NUMBER
    decision: String,
    /// Print the exact evidence of a ban; its digest (sha256:…) may stand for the decision
    #[arg(long, conflicts_with = "wait")]
    evidence: bool,
    #[command(flatten)]
    wait: Wait,
}

/// Arguments of `decision certificate`.
#[derive(Debug, Args)]
pub(crate) struct CertificateArgs {
    /// NUMBER, CLUSTER/NUMBER, or the fencing token INCARNATION.NUMBER
    decision: String,
}

/// Arguments of `decision watch`.
#[derive(Debug, Args)]
pub(crate) struct WatchArgs {
    /// Leaf index to start from; the last line printed says where to resume
    #[arg(long, default_value_t = 0, value_name = "INDEX")]
    from: u64,
    /// Only this cluster
    #[arg(long, value_name = "NAME")]
    cluster: Option<ClusterId>,
    /// Stop after this many events
    #[arg(long, value_name = "N")]
    count: Option<u64>,
    /// Print the measurements in a pipe and in JSON too; they do not count as events
    #[arg(long)]
    measurements: bool,
}

/// Arguments of `decision ack`.
#[derive(Debug, Args)]
pub(crate) struct AckArgs {
    /// NUMBER, CLUSTER/NUMBER, the fencing token INCARNATION.NUMBER, or a proposal id sha256:…
    decision: String,
    /// Your findings and actions; signed and stored in the log
    #[arg(long, value_name = "SENTENCE")]
    comment: String,
    /// The key to sign with [default: key.pem of the identity]
    #[arg(long, value_name = "FILE")]
    key: Option<std::path::PathBuf>,
    #[command(flatten)]
    mutation: Mutation,
}

pub(crate) async fn run(verb: Verb, env: &Env) -> CommandResult {
    match verb {
        Verb::List(args) => list(&args, env).await,
        Verb::Show(args) => show(&args, env).await,
        Verb::Watch(args) => watch(&args, env).await,
        Verb::Ack(args) => ack(args, env).await,
        Verb::Certificate(args) => certificate(&args, env).await,
    }
}

/// Resolves a decision number or fencing token.
pub(super) async fn named(
    session: &Session,
    typed: &str,
    cluster: Option<&ClusterId>,
) -> Result<DecisionRef, Failure> {
    let (cluster, rest) = match typed.split_once('/') {
        Some((cluster, rest)) => {
            let cluster = ClusterId::new(cluster)
                .map_err(|error| Failure::usage(format!("decision {typed}: {error}")))?;
            (Some(cluster), rest)
        }
        None => (cluster.cloned(), typed),
    };
    let number = match rest.parse::<FencingToken>() {
        Ok(token) => token.number.get(),
        Err(_) => rest.parse().ok().filter(|number| *number > 0).ok_or_else(|| {
            Failure::usage(format!(
                "{typed:?} is not a decision; expected NUMBER, CLUSTER/NUMBER or TOKEN"
            ))
        })?,
    };
    let cluster = match cluster.or_else(|| session.context.cluster.clone()) {
        Some(cluster) => cluster,
        None => session.cluster(None, &session.charter().await?)?,
    };
    Ok(DecisionRef { cluster: cluster.to_string(), number })
}

async fn list(args: &ListArgs, env: &Env) -> CommandResult {
    let period = args.period.period()?;
    let session = env.session()?;
    let limit = usize::try_from(args.limit).unwrap_or(usize::MAX);
    let wanted = Filter::new()
        .cluster(args.cluster.as_ref().map_or("", ClusterId::as_str))
        .kind(args.kind.as_deref().unwrap_or_default())
        .target(args.target.as_deref().unwrap_or_default());
    let request = ListDecisionsRequest {
        cluster: wanted.cluster.clone(),
        kind: wanted.kind.clone(),
        target: wanted.target.clone(),
        unacknowledged: args.unacknowledged,
        consistency: session.consistency,
        ..ListDecisionsRequest::default()
    };
    let found = query::decisions(&session.client, request, period, limit).await?;
    if found.decisions.is_empty() {
        filter::check(&session, &wanted).await?;
    }
    env.printer.print(&found)?;
    env.printer.note_more(&found.next_page_token);
    Ok(Exit::Ok)
}

pub(super) async fn one(
    session: &Session,
    of: DecisionRef,
    view: View,
) -> Result<Decision, Failure> {
    let response = session
        .client
        .get_decision(GetDecisionRequest {
            decision: Some(of),
            consistency: session.consistency,
            view: view.into(),
        })
        .await?;
    Ok(response.decision.unwrap_or_default())
}

async fn show(args: &ShowArgs, env: &Env) -> CommandResult {
    let session = env.session()?;
    if args.evidence {
        return evidence::print(&session, &args.decision, env).await;
    }
    let of = named(&session, &args.decision, None).await?;
    if let Some(limit) = args.wait.span() {
        return super::proposal::wait_for_outcome(&session, of, limit, env).await;
    }
    let decision = one(&session, of, View::Full).await?;
    let losses = OutcomeLoss::fetch(&session, &decision, false).await;
    let shown = WithLosses { result: decision, losses };
    env.printer.print(&shown)?;
    super::notify::show_deliveries(&shown.result, &session, env).await;
    Ok(Exit::Ok)
}

async fn watch(args: &WatchArgs, env: &Env) -> CommandResult {
    let session = env.session()?;
    let cluster = args.cluster.as_ref().map(ToString::to_string).unwrap_or_default();
    filter::check(&session, &Filter::new().cluster(&cluster)).await?;
    let mut watch = session.client.watch(WatchDecisionsRequest {
        from_index: args.from,
        cluster: cluster.clone(),
        view: View::Basic.into(),
        ..WatchDecisionsRequest::default()
    });
    let mut seen = 0;
    let measures =
        args.measurements || (env.printer.format() == Format::Table && env.printer.is_live());
    let mut samples = Box::pin(measurements::follow(&session, cluster, env));
    while args.count.is_none_or(|count| seen < count) {
        let event = tokio::select! {
            event = watch.next() => event?,
            failure = &mut samples, if measures => return Err(failure),
            () = crate::output::closed() => break,
            stopped = tokio::signal::ctrl_c() => {
                let from = watch.position().from_index;
                let resume = shell::quorate("decision watch").option("--from", from);
                env.printer.say(format!("resume with: {resume}"));
                return Err(crate::env::interrupted(stopped.err()));
            }
        };
        if let Some(Event::Decision(decision)) = event.event {
            env.printer.event(&decision)?;
            seen += 1;
        }
    }
    Ok(Exit::Ok)
}

async fn ack(args: AckArgs, env: &Env) -> CommandResult {
    let session = env.session()?;
    let (cluster, subject) = if args.decision.starts_with("sha256:") {
        let id = resolve(&session, &args.decision).await?;
        let (statement, _) = fetch(&session, &id).await?;
        (statement.cluster.to_string(), id)
    } else {
        let of = named(&session, &args.decision, None).await?;
        let decision = one(&session, of, View::Basic).await?;
        (decision.cluster, decision.token)
    };
    let act = agent::ActOf {
        cluster: Some(cluster),
        act: ActKind::Ack,
        subject,
        evidence: Vec::new(),
        reason: args.comment,
        key: args.key,
    };
    agent::submit_act(&session, act, &args.mutation, env).await
}

async fn certificate(args: &CertificateArgs, env: &Env) -> CommandResult {
    let session = env.session()?;
    let of = named(&session, &args.decision, None).await?;
    let response = session
        .client
        .get_certificate(GetCertificateRequest {
            of: Some(Of::Decision(of)),
            consistency: session.consistency,
        })
        .await?;
    match env.printer.format() {
        // By default the output is the file itself; JSON output adds its context.
        Format::Table => env.printer.document(&response.certificate)?,
        Format::Json | Format::Jsonl | Format::Yaml => env.printer.print(&Plain(&response))?,
    }
    Ok(Exit::Ok)
}
