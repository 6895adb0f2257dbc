//! `quorate agent`: runs, lists and enrols agents. Also submits operators' signed acts.

mod cure;
mod disk;
mod enrol;
mod hold;
mod start;

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Subcommand};
use quorate_attest::id::{ClusterId, Digest};
use quorate_attest::operator_statement::{Act, ActKind};
use quorate_attest::shell;
use quorate_attest::signed::Signed;
use quorate_attest::text::Statement;
use quorate_ops::clock;
use quorate_ops::failure::{Failure, LocalReason};
use quorate_ops::files::AGENT_CONFIG;
use quorate_ops::round::Round;
use quorate_ops::session::Session;
use quorate_ops::signing::{Signer, nonce, sentence};
use quorate_proto::error_code::ErrorCode;
use quorate_proto::pb::v1::{
    ListAgentsRequest, ListAgentsResponse, SubmitActRequest, SubmitActResponse,
};

use super::round::Order;
use crate::args::Mutation;
use crate::env::{Env, block_on};
use crate::exit::{CommandResult, Exit};
use crate::output::Paper;
use crate::service;
use crate::view::short;

/// The validity period of a signed act.
const ACT_VALIDITY: Duration = Duration::from_secs(600);
/// The same with parties, where the act may travel between organisations.
const COSIGN_WITHIN: Duration = Duration::from_hours(24);

/// Subcommands of `agent`.
#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// Run the agent of one member until SIGTERM or Ctrl-C
    #[command(after_help = "\
Examples:
  quorate agent run --config prod/agent-n4/agent.toml
  quorate agent run --config /etc/quorate/agent/agent.toml --log-format json
  quorate agent run --config prod/agent-n4/agent.toml --check

SIGHUP reloads log_level, the TLS files and the playbooks. Other settings need a restart.
QUORATE_LOG overrides log_level, for example QUORATE_LOG=debug.")]
    Run(RunArgs),
    /// List the charter's agents and when each last reported
    #[command(after_help = "\
Examples:
  quorate agent list
  quorate agent list --cluster shop -o json")]
    List(ListArgs),
    /// Register a new journal for an agent whose host or disk was replaced or restored
    #[command(after_help = "\
Examples:
  quorate agent enrol n4 --new-journal agent-n4/agent.toml --reason 'new host'
  quorate agent enrol --new-journal agent-n4/agent.toml
  quorate agent enrol n4 --instance 5f0c3d5e8f7a4b1c9d2e6f708192a3b4 --reason 'new disk'

Make sure first that no other agent with that key is running. The first line creates the journal
and enrols it; it needs the agent's folder and an operator's identity on one host. Otherwise run
the second line on the agent's host. It prints the third, which an operator runs anywhere.")]
    Enrol(enrol::EnrolArgs),
    /// Stop this host's member and keep it stopped; its agent signs a statement of that
    #[command(after_help = "\
Examples:
  quorate agent hold --config /etc/quorate/agent/agent.toml --reason 'rack 7 is given up' --wait
  quorate agent hold --reason 'rack 7 is given up' -o json

The gate refuses every start until the hold is released. A declare-dead proposal can then use
--dead MEMBER=stop. Run the command again to see the hold's progress.")]
    Hold(hold::HoldArgs),
    /// Release a hold, so that this host's member can start again
    #[command(after_help = "\
Examples:
  quorate agent release --config /etc/quorate/agent/agent.toml --wait
  quorate agent release -o json

The member can start once no proposal that relies on the stop can still be decided. A member that
was declared dead is not released; it needs `readmit`.")]
    Release(hold::ReleaseArgs),
    /// Start this host's member through its gate, as the agent would
    #[command(after_help = "\
Examples:
  quorate agent start-member --config prod/agent-n1/agent.toml
  quorate agent start-member -- inferadb-ledger --data /var/lib/ledger --single

Use it for the first start of a cluster, and after most of its members went down at once: automation
restarts single members only. It waits for missing hosts and coordinators until it is interrupted.")]
    StartMember(start::StartArgs),
    /// Run this host's own command for a cause that its member shows
    #[command(after_help = "\
Examples:
  quorate agent cure nospace-alarm
  quorate agent cure read-only --config prod/agent-n1/agent.toml --dry-run

The command comes from this host's files. Root runs it as the user who owns them. Nothing runs
unless the member shows that cause now.")]
    Cure(cure::CureArgs),
    /// Let this host's member start once on a disk that its gate cannot identify
    #[command(after_help = "\
Examples:
  quorate agent accept-disk --reason 'checked the serial number of the volume'
  quorate agent accept-disk --config prod/agent-n1/agent.toml --reason 'own copy'

Run it as root, and only if you know that the disk is the member's own: another cluster's data can
replace this cluster's. It ends a reading that runs, and a waiting gate then opens. It skips no
tombstone, hold or fence, and opens no gate on a disk that was found emptied, rolled back or
foreign. If the member runs without data that it held, this accepts that loss in `status`.")]
    AcceptDisk(disk::AcceptArgs),
    /// Read the member's disk as the agent's user; started by a gate that runs as root
    #[command(hide = true)]
    ReadDisk(disk::ReadArgs),
    /// Wait until a stored undo is due, and run it; started by the agent
    #[command(hide = true)]
    UndoTimer {
        /// The undo's file
        file: PathBuf,
    },
    /// Start a member and record its exit status; started by the agent and by start-member
    #[command(hide = true)]
    MemberParent,
}

/// Arguments of `agent run`.
#[derive(Debug, Args)]
pub(crate) struct RunArgs {
    /// Configuration file
    #[arg(long, value_name = "FILE", default_value = AGENT_CONFIG)]
    config: PathBuf,
    /// Log format [default: pretty on a terminal, otherwise json]
    #[arg(long, value_enum, value_name = "FORMAT")]
    log_format: Option<service::LogFormat>,
    /// Validate the configuration and the files it names, then exit; safe beside a running daemon
    #[arg(long)]
    check: bool,
}

/// Arguments of `agent list`.
#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    /// Only this cluster
    #[arg(long, value_name = "NAME")]
    cluster: Option<ClusterId>,
}

pub(crate) fn run(verb: Verb, env: &Env) -> CommandResult {
    quorate_member::host::enable_member_parents();
    match verb {
        Verb::Run(args) if args.check => service::check::agent(&args.config, env.printer),
        Verb::Run(args) => service::agent(&args.config, args.log_format, service::Purpose::Real),
        Verb::List(args) => block_on(list(&args, env)),
        Verb::Enrol(args) => block_on(enrol::run(args, env)),
        Verb::Hold(args) => hold::hold(&args, env),
        Verb::Release(args) => hold::release(&args, env),
        Verb::StartMember(args) => block_on(start::start(&args, env)),
        Verb::Cure(args) => block_on(cure::cure(&args, env)),
        Verb::AcceptDisk(args) => disk::accept(&args, env),
        Verb::ReadDisk(args) => disk::read(&args, env),
        Verb::UndoTimer { file } => block_on(async {
            let ended = Box::pin(quorate_node::adapters::run_undo_timer(&file)).await;
            ended.map(|()| Exit::Ok).map_err(|why| Failure::file(&file, why))
        }),
        Verb::MemberParent => block_on(member_parent()),
    }
}

/// Only the exit code reaches the agent, which takes any failure for a failed start.
async fn member_parent() -> CommandResult {
    match quorate_member::host::run_member_parent().await {
        Ok(true) => Ok(Exit::Ok),
        Ok(false) => Err(Failure::local(LocalReason::ServerFailed, "the member has ended")),
        Err(why) => Err(Failure::usage(format!("no member was started: {why}"))
            .help("to start a member, run `quorate agent start-member`")),
    }
}

async fn list(args: &ListArgs, env: &Env) -> CommandResult {
    let session = env.session()?;
    let mut request = ListAgentsRequest {
        page_size: 1_000,
        cluster: args.cluster.as_ref().map(ToString::to_string).unwrap_or_default(),
        consistency: session.consistency,
        ..ListAgentsRequest::default()
    };
    let mut found = ListAgentsResponse::default();
    loop {
        let page = session.client.list_agents(request.clone()).await?;
        found.agents.extend(page.agents);
        found.read = page.read;
        if page.next_page_token.is_empty() {
            break;
        }
        request.page_token = page.next_page_token;
    }
    env.succeed(&found)
}

/// An operator's act.
pub(super) struct ActOf {
    /// The cluster, or `None` for the only one.
    pub(super) cluster: Option<String>,
    pub(super) act: ActKind,
    pub(super) subject: String,
    /// The digest of the evidence file, when closing an incident.
    pub(super) evidence: Vec<Digest>,
    pub(super) reason: String,
    /// The signing key, or `None` for the identity's own.
    pub(super) key: Option<PathBuf>,
}

/// Signs an act, submits it and prints the answer.
pub(super) async fn submit_act(
    session: &Session,
    of: ActOf,
    mutation: &Mutation,
    env: &Env,
) -> CommandResult {
    env.succeed(&send_act(session, of, mutation).await?)
}

/// Signs an act and submits it. If it needs further parties, writes it to a file for them and fails.
pub(super) async fn send_act(
    session: &Session,
    of: ActOf,
    mutation: &Mutation,
) -> Result<SubmitActResponse, Failure> {
    let signer = Signer::of(of.key.as_deref(), &session.context)?;
    let charter = session.charter().await?;
    let named = of
        .cluster
        .map(ClusterId::new)
        .transpose()
        .map_err(|error| Failure::usage(error.to_string()))?;
    let flag = if of.act == ActKind::Ack { "--comment" } else { "--reason" };
    let act = Act {
        origin: charter.origin.clone(),
        epoch: charter.epoch,
        cluster: session.cluster(named.as_ref(), &charter)?,
        act: of.act,
        subject: of
            .subject
            .parse()
            .map_err(|error| Failure::usage(format!("{}: {error}", of.subject)))?,
        evidence: of.evidence,
        reason: sentence(flag, &of.reason, &charter)?,
        expires: clock::in_span(if charter.has_parties() { COSIGN_WITHIN } else { ACT_VALIDITY })?,
        nonce: nonce()?,
    };
    act.check().map_err(|error| Failure::usage(error.to_string()))?;
    let signed = signer.sign(act)?;
    // The coordinators explain why a key counts for nothing.
    if let Ok(mut round) = Round::of(&signed, Some(&charter))
        && let Some(missing) = round.missing().filter(|missing| missing.have > 0)
    {
        let own = if of.act == ActKind::Enrol { ", or the agent's own" } else { "" };
        let message = format!("this `{}` is not in force: {}{own}", of.act, missing.progress());
        let failure = Failure::known(ErrorCode::RoleNotAllowed, message);
        if mutation.dry_run {
            return Err(failure.help("without --dry-run, this writes a file for the other parties"));
        }
        let file = format!("act-{}.note", short(&round.id().to_string()));
        round.write(Path::new(&file))?;
        let [sign, submit] = ["sign", "submit"].map(|verb| shell::quorate(verb).argument(&file));
        let help = format!("send {file} to another party, which runs `{sign}` and `{submit}`");
        return Err(failure.help(help));
    }
    send_signed_act(session, &signed, mutation).await
}

impl Order for Act {
    fn facts(&self, paper: &Paper) -> Vec<(&'static str, String)> {
        vec![
            ("act", format!("{} {} in {}", self.act, self.subject, self.cluster)),
            ("evidence", Vec::from_iter(self.evidence.iter().map(Digest::to_string)).join(" ")),
            ("log", format!("{}, epoch {}", self.origin, self.epoch)),
            ("expires", paper.time(self.expires.get())),
            ("reason", self.reason.to_text()),
        ]
    }

    async fn submit(
        signed: &Signed<Self>,
        session: &Session,
        mutation: &Mutation,
        env: &Env,
    ) -> CommandResult {
        env.succeed(&send_signed_act(session, signed, mutation).await?)
    }
}

async fn send_signed_act(
    session: &Session,
    act: &Signed<Act>,
    mutation: &Mutation,
) -> Result<SubmitActResponse, Failure> {
    let request = SubmitActRequest {
        note: act.to_bytes(),
        validate_only: mutation.dry_run,
        request_id: mutation.request_id(),
    };
    Ok(session.client.submit_act(request).await?)
}
