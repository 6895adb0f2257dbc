//! `quorate ban`: leads through the ban of a peer, with or without evidence.

mod evidence;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use quorate_attest::charter::Charter;
use quorate_attest::id::ClusterId;
use quorate_attest::proposal::TTL_PARAM;
use quorate_attest::reading::AlarmKind;
use quorate_attest::remediation::Kind;
use quorate_ops::failure::Failure;
use quorate_ops::guide::intent::Intent;
use quorate_ops::guide::late_vote;
use quorate_ops::guide::propose::propose;
use quorate_ops::guide::vote::resume;
use quorate_ops::session::Session;
use quorate_proto::evidence::DEFAULT_BAN_TTL;
use quorate_proto::pb::v1::{
    ActiveBan, ClusterReading, DecisionRef, ListChartersRequest, ProposalState,
};
use serde::Serialize;

use super::proposal::guide::{self, Guiding};
use crate::env::Env;
use crate::exit::{CommandResult, Exit};
use crate::output::time::{ms_of, parse_span};
use crate::output::{Paper, View};
use crate::view::at;

/// Arguments of `ban`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  quorate ban
  quorate ban n4 --evidence commits.txt
  quorate ban n4 --reason 'floods its peers' --ttl 1h --confirm

The observers verify evidence and vote without operators. Without evidence, operators vote. If the
agents or another operator have proposed the ban, this approves that proposal. It is safe to
interrupt and to repeat, and it prints the command that lifts the ban.")]
pub(crate) struct BanArgs {
    /// The member, also an expelled one, or another target such as peer:192.0.2.7 [default: the one that the agents accuse]
    member: Option<String>,
    /// The guarded cluster; optional if there is only one
    #[arg(long, value_name = "NAME")]
    cluster: Option<ClusterId>,
    /// Evidence in the format of the agents' `[evidence]` table, up to 64 KiB, or a whole block that holds it; - is standard input
    #[arg(long, value_name = "FILE", conflicts_with_all = ["dry_run", "key", "expect_answering"])]
    evidence: Option<PathBuf>,
    /// Submit the evidence although a ban of this target is running or in force
    #[arg(long, requires = "evidence")]
    again: bool,
    /// The duration of the ban [default: 24h]
    #[arg(long, value_name = "SPAN", value_parser = parse_span)]
    ttl: Option<Duration>,
    /// The reason, in any language, up to 1,000 characters [default: the agents' alarm]
    #[arg(long, value_name = "SENTENCE")]
    reason: Option<String>,
    #[command(flatten)]
    guiding: Guiding,
}

/// A ban in force.
#[derive(Serialize)]
#[serde(transparent)]
struct Banned(ActiveBan);

impl View for Banned {
    fn draw(&self, paper: &mut Paper) {
        let ActiveBan { summary, until, command, .. } = &self.0;
        let end = at(paper, until.as_ref());
        paper.line(format_args!("{summary}."));
        paper.facts(&[("ends", end)]);
        paper.line("To lift it:");
        paper.line(format_args!("  {command}"));
    }
}

pub(crate) async fn run(args: BanArgs, env: &Env) -> CommandResult {
    Box::pin(ban(&args, env)).await.map_err(guide::with_next_step)
}

async fn ban(args: &BanArgs, env: &Env) -> CommandResult {
    let evidence = args.evidence.as_deref().map(evidence::read).transpose()?;
    let session = env.session()?;
    let charter = session.charter().await?;
    let cluster = guide::cluster(&session, args.cluster.as_ref(), &charter)?;
    let target = Box::pin(target(args, &session, (&charter, &cluster), env)).await?;
    let found = guide::find(&session, &cluster, Kind::BanPeer, |it| it.target == target).await?;
    // Read after the search, so that a ban that has ended in between is in one of the two.
    let reading = guide::reading(&session, &cluster).await?;
    let is_running = found.as_ref().is_some_and(|it| it.state() == ProposalState::Decided);
    let vote_late = async |Banned(ban): &Banned| {
        // The decision of a very old ban is not found.
        if ban.decision == 0 {
            return Ok(());
        }
        let of = DecisionRef { cluster: cluster.to_string(), number: ban.decision };
        let mut submit = args.guiding.submission();
        submit.limits.ttl = args.ttl;
        Box::pin(late_vote::approve(&session, &charter, (of, &target), &submit, env)).await
    };
    if let Some(ban) = in_force(&reading, &target).filter(|_| !is_running && !args.again) {
        vote_late(&ban).await?;
        env.printer.print(&ban)?;
        return Ok(if ban.0.verified { Exit::Ok } else { Exit::Negative });
    }
    // New evidence may convince observers that abstain. The same evidence gets the same proposal.
    let resumes = evidence.is_none() || is_running && !args.again;
    let exit = if let Some(found) = found.filter(|_| resumes) {
        let mut submit = args.guiding.submission();
        submit.limits.ttl = args.ttl;
        Box::pin(resume(&session, &found, &submit, env)).await?
    } else if let Some(bytes) = evidence {
        Box::pin(evidence::submit(args, bytes, &session, (&charter, &cluster, &target), env))
            .await?
    } else {
        let ttl = args.ttl.map_or(DEFAULT_BAN_TTL.get(), ms_of);
        let reason = reason(args, &reading, &target)?;
        let mut intent = Intent::new(Kind::BanPeer, target.clone(), &cluster, &reason);
        intent.params.push(format!("{TTL_PARAM}={ttl}"));
        propose(intent, &args.guiding.submission(), env).await?
    };
    // The outcome stands even if this read fails; `status` shows the same.
    let after = guide::reading(&session, &cluster).await.unwrap_or_default();
    if let Some(ban) = in_force(&after, &target).filter(|_| args.guiding.limit().is_some()) {
        if let Err(why) = vote_late(&ban).await {
            env.printer.explain(format!("warning: your late vote is not given: {}", why.message));
        }
        env.printer.explain_view(&ban);
    }
    Ok(exit)
}

fn in_force(reading: &ClusterReading, target: &str) -> Option<Banned> {
    reading.bans.iter().find(|ban| ban.target == target).cloned().map(Banned)
}

/// Lists the members that have signed two conflicting votes, by the agents' alarms.
fn accused(reading: &ClusterReading) -> BTreeSet<&str> {
    let alarms = reading.agent_alarms.iter().filter(|it| it.kind == AlarmKind::DoubleSign.as_str());
    alarms.map(|alarm| alarm.subject.as_str()).filter(|it| it.starts_with("member:")).collect()
}

/// Returns the typed target, or else the only one that is accused or has a proposal, or else asks.
async fn target(
    args: &BanArgs,
    session: &Session,
    (charter, cluster): (&Charter, &ClusterId),
    env: &Env,
) -> Result<String, Failure> {
    if let Some(typed) = &args.member {
        return target_of(typed, session, (charter, cluster)).await;
    }
    let reading = guide::reading(session, cluster).await?;
    let proposed = guide::find_all(session, cluster, Kind::BanPeer).await?;
    let mut suspects = accused(&reading);
    suspects.extend(proposed.iter().map(|proposal| proposal.target.as_str()));
    let suspects = Vec::from_iter(suspects);
    let why = match suspects.as_slice() {
        [only] => {
            env.printer.explain(format!("Only {only} is accused."));
            return Ok((*only).to_owned());
        }
        [] => format!("the agents of {cluster} accuse no member"),
        several => format!("several are accused: {}", several.join(", ")),
    };
    let mut missing = vec!["MEMBER"];
    if suspects.is_empty() && args.reason.is_none() && args.evidence.is_none() {
        missing.extend(["--reason", "WHY"]);
    }
    let typed = args.guiding.ask(&why, "Which member is to be banned?", &missing)?;
    target_of(&typed, session, (charter, cluster)).await
}

/// Returns the target that `typed` names. A member of an earlier charter is now a peer like any other,
/// whose address the agents still have under its name.
async fn target_of(
    typed: &str,
    session: &Session,
    (charter, cluster): (&Charter, &ClusterId),
) -> Result<String, Failure> {
    let unknown = match guide::target_of(typed, charter, cluster) {
        Ok(target) => return Ok(target),
        Err(unknown) => unknown,
    };
    let name = typed.strip_prefix("member:").unwrap_or(typed);
    let mut request =
        ListChartersRequest { consistency: session.consistency, ..Default::default() };
    loop {
        let page = Box::pin(session.client.list_charters(request.clone())).await?;
        let clusters = page.charters.iter().flat_map(|charter| &charter.clusters);
        let mut members =
            clusters.filter(|it| it.name == cluster.as_str()).flat_map(|it| &it.members);
        if members.any(|member| member == name) {
            return Ok(format!("peer:{name}"));
        }
        if page.next_page_token.is_empty() {
            return Err(unknown);
        }
        request.page_token = page.next_page_token;
    }
}

fn reason(args: &BanArgs, reading: &ClusterReading, target: &str) -> Result<String, Failure> {
    match &args.reason {
        Some(typed) => Ok(typed.clone()),
        None if accused(reading).contains(target) => {
            Ok(format!("{target} signed two conflicting votes"))
        }
        None => args.guiding.ask(
            &format!("the agents have no evidence against {target}, and --evidence gives none"),
            "What is the reason for the ban?",
            &["--reason", "WHY"],
        ),
    }
}
