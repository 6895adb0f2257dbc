//! `quorate charter`: shows and amends the charter, which is the root of trust.

pub(super) mod edit;
pub(super) mod review;
mod signing;
pub(super) mod upgrade;

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use quorate_attest::charter::{Charter, Version};
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signed;
use quorate_attest::text::Statement;
use quorate_ops::failure::{Failure, chain};
use quorate_ops::files::playbook;
use quorate_ops::guide::confirm::{Danger, Question};
use quorate_ops::{amendment, files};
use quorate_proto::names::short;
use quorate_proto::pb::v1;
use quorate_proto::pb::v1::{
    AmendCharterRequest, GetCharterRequest, ListActionsRequest, ListProposalsRequest,
    ProposalState, View,
};

use self::review::ReviewedResult;
pub(super) use self::signing::{sign, sign_file, sign_shared};
use crate::args::{self, Confirmation, Expect, Mutation};
use crate::env::Env;
use crate::exit::{CommandResult, Exit};

/// Subcommands of `charter`.
#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// Show the current charter, that of an earlier epoch, or one in a file
    #[command(after_help = "\
Examples:
  quorate charter show
  quorate charter show --settings --file prod/charter.leaf
  quorate charter show --epoch 1 --note > charter.leaf
  quorate charter show --next --playbook deploy/playbooks/s35-node-crash.toml > next.charter")]
    Show(ShowArgs),
    /// Change settings by name: print a draft to sign, or with --key sign and submit it
    #[command(after_help = "\
Examples:
  quorate charter set grace=90s budget.local.burst=5 > next.charter
  quorate charter set shop/hold=30s storm=unset --key ana.pem --key ben.pem

`quorate charter show --settings` lists the names. CLUSTER/NAME sets a value for one cluster, and
the value `unset` removes an optional one.")]
    Set(edit::SetArgs),
    /// Show an amendment that another operator has shared, sign it, and submit it or pass it on
    #[command(after_help = "\
Examples:
  quorate charter approve sha256:5f0e0d0c0b0a090807060504030201005f0e0d0c0b0a09080706050403020100
  quorate charter approve sha256:5f0e0d0c0b0a090807060504030201005f0e0d0c0b0a09080706050403020100 --confirm=example.org/prod

This is `quorate sign ID` for an amendment, with the options for scripts.")]
    Approve(signing::ApproveArgs),
    /// Set the log's time back to this host's clock, after the coordinators' clocks ran ahead
    #[command(after_help = "\
Examples:
  quorate charter reset-time --key ana.pem --key ben.pem
  quorate charter reset-time --key ana.pem --key ben.pem --confirm=example.org/prod

If the keys are on different machines, add --share; or leave --key out, and get a draft for
`quorate sign` and `quorate submit`.")]
    ResetTime(ResetTimeArgs),
}

/// Arguments of `charter show`.
#[derive(Debug, Args)]
#[allow(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(crate) struct ShowArgs {
    /// Show the charter of this epoch [default: the current one]
    #[arg(long, value_name = "EPOCH", conflicts_with = "file")]
    epoch: Option<u64>,
    /// Read the charter, signed or not, from this file instead of the coordinators
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Print only the exact signed note
    #[arg(long, group = "form")]
    note: bool,
    /// Print the exact text without signatures
    #[arg(long, group = "form")]
    text: bool,
    /// List the settings by name, with their values
    #[arg(long, group = "form", conflicts_with = "epoch")]
    settings: bool,
    /// Print the text of the next epoch, to edit and sign
    #[arg(long, group = "form", conflicts_with = "epoch")]
    next: bool,
    /// Playbook for that text to pin by its digest; it replaces one with the same id
    #[arg(long = "playbook", value_name = "FILE", requires = "next",
        conflicts_with_all = ["note", "text", "settings", "epoch"])]
    playbooks: Vec<PathBuf>,
}

/// Arguments of `charter reset-time`.
#[derive(Debug, Args)]
pub(crate) struct ResetTimeArgs {
    /// Also raise the rules to the newest version, which a charter below version 4 needs
    #[arg(long)]
    upgrade: bool,
    #[command(flatten)]
    drafting: edit::DraftArgs,
}

/// Options of the subcommands that submit an amendment.
#[derive(Debug, Args)]
pub(super) struct Submission {
    #[command(flatten)]
    pub(super) mutation: Mutation,
    #[command(flatten)]
    expect: Expect,
    #[command(flatten)]
    pub(super) confirmation: Confirmation,
    /// A pinned playbook of your own, to check the charter against its time limits
    #[arg(long = "playbook", value_name = "FILE")]
    playbooks: Vec<PathBuf>,
}

impl Submission {
    /// Returns those options of `submit` that an amendment has.
    pub(super) fn of(options: &args::Submission, playbooks: &[PathBuf]) -> Self {
        let args::Submission { mutation, expect, confirmation, .. } = options.clone();
        Self { mutation, expect, confirmation, playbooks: playbooks.to_vec() }
    }

    /// Returns the options for an amendment that its signers have confirmed already.
    fn confirmed(charter: &Charter) -> Self {
        Self {
            mutation: Mutation { dry_run: false, request_id: None },
            expect: Expect::default(),
            confirmation: Confirmation { confirm: Some(Some(charter.origin.network.to_string())) },
            playbooks: Vec::new(),
        }
    }
}

pub(crate) async fn run(verb: Verb, env: &Env) -> CommandResult {
    match verb {
        Verb::Show(args) if args.next => next(&args, env).await,
        Verb::Show(args) if args.settings => edit::settings(args.file.as_deref(), env).await,
        Verb::Show(args) => show(&args, env).await,
        Verb::Set(args) => edit::set(&args, env).await,
        Verb::Approve(args) => Box::pin(signing::approve(&args, env)).await,
        Verb::ResetTime(args) => {
            args.drafting.run(|old| reset_time(old, args.upgrade, env), env).await
        }
    }
}

/// Converts a charter to the API message, so that files and coordinators give the same output.
fn message(signed: &Signed<Charter>) -> v1::Charter {
    let note = if signed.lines.is_empty() { Vec::new() } else { signed.to_bytes() };
    v1::Charter { note, ..v1::Charter::of(&signed.statement, 0) }
}

async fn show(args: &ShowArgs, env: &Env) -> CommandResult {
    if let Some(path) = &args.file {
        let signed = files::read_amendment(path)?;
        if args.text {
            env.printer.raw(signed.statement.text().as_bytes())?;
        } else if args.note {
            env.printer.raw(&signed.to_bytes())?;
        } else {
            env.printer
                .print(&v1::GetCharterResponse { charter: Some(message(&signed)), read: None })?;
            warn(&signed.statement, env);
        }
        return Ok(Exit::Ok);
    }
    let session = env.session()?;
    let response = session
        .client
        .get_charter(GetCharterRequest {
            epoch: args.epoch.unwrap_or(0),
            consistency: session.consistency,
            view: View::Full.into(),
        })
        .await?;
    if !args.note && !args.text {
        return env.succeed(&response);
    }
    let bytes = response.charter.unwrap_or_default().note;
    if args.note {
        env.printer.document(&bytes)?;
    } else {
        let signed = Signed::<Charter>::parse(&bytes);
        let signed = signed.map_err(|error| Failure::unverified(chain(&error)))?;
        env.printer.document(signed.statement.text().as_bytes())?;
    }
    Ok(Exit::Ok)
}

/// Prints the next epoch's charter for review and signing.
async fn next(args: &ShowArgs, env: &Env) -> CommandResult {
    let old = base(args.file.as_deref(), env).await?;
    let mut charter = amendment::next(&old)?;
    for path in &args.playbooks {
        let (playbook, _) = playbook::read(path)?;
        for line in &charter.cluster {
            playbook.check(&charter, &line.name).map_err(|why| playbook::refused(path, &why))?;
        }
        charter.playbook.retain(|line| line.playbook != playbook.id);
        charter.playbook.push(playbook.pinned_by());
    }
    // Validate the draft before anyone signs it.
    let charter = Charter::parse(&charter.text())
        .map_err(|error| Failure::usage(format!("invalid charter: {error}")))?;
    if !args.playbooks.is_empty() {
        explain(&old, &charter, env);
    }
    env.printer.raw(charter.text().as_bytes())?;
    Ok(Exit::Ok)
}

/// Returns the amendment of `old` that sets the log's time back to now.
fn reset_time(old: &Charter, upgrade: bool, env: &Env) -> Result<Charter, Failure> {
    let mut charter = amendment::next(old)?;
    if upgrade {
        charter.set_version(Version::LATEST);
    }
    if charter.is_upgrade_pending() {
        let version = charter.version();
        return Err(Failure::usage(format!(
            "cannot reset the log's time under rules version {version}"
        ))
        .help("upgrade every coordinator and agent, then add --upgrade"));
    }
    let now = quorate_ops::clock::now()?;
    charter.set_reset_time(now);
    env.printer.explain(format!("The log's time is set back to {}, if it is later.", now.utc()));
    amendment::finish(&charter)
}

/// Prints the changes from `old` to `new`, and their risks, on standard error.
pub(super) fn explain(old: &Charter, new: &Charter, env: &Env) {
    review::show(old, new, &[], env);
}

/// Returns the charter in `file`, or else the one in force.
pub(super) async fn base(file: Option<&Path>, env: &Env) -> Result<Charter, Failure> {
    match file {
        Some(path) => Ok(files::read_amendment(path)?.statement),
        None => env.session()?.charter().await,
    }
}

/// Warns of exceeded limits, and of classes that the loss of one operator or member would block.
fn warn(charter: &Charter, env: &Env) {
    for warning in quorate_ops::deployment::warning_lines(&charter.warnings()) {
        env.printer.say(format!("warning: {warning}"));
    }
    for warning in charter.party_warnings() {
        env.printer.explain(format!("warning: {warning}"));
    }
    for excess in charter.excesses() {
        env.printer.explain(format!("warning: {excess}"));
    }
}

/// Submits an amendment after its diff, a dry run and a confirmation, which also shows `impact`.
pub(super) async fn submit(
    signed: &Signed<Charter>,
    args: &Submission,
    impact: Option<String>,
    env: &Env,
) -> CommandResult {
    env.succeed(&send(signed, args, impact, env).await?)
}

/// Refuses a settlement that leaves two writers, and shows the data of the members that it ends.
async fn review_settlement(
    session: &quorate_ops::Session,
    next: &Charter,
    env: &Env,
) -> Result<(), Failure> {
    if next.settlement().is_some_and(|it| !it.entries.is_empty()) {
        let replay = quorate_ops::settle::read(session, &session.charter().await?).await?;
        for sentence in quorate_ops::settle::members::review(session, &replay, next).await? {
            env.printer.explain(sentence);
        }
    }
    Ok(())
}

/// Does the work of [`submit`], and returns the answer instead of printing it.
async fn send(
    signed: &Signed<Charter>,
    args: &Submission,
    impact: Option<String>,
    env: &Env,
) -> Result<ReviewedResult<v1::AmendCharterResponse>, Failure> {
    let session = env.session()?;
    let next = &signed.statement;
    // An outer command has shown the changes before its own prompt.
    let old = if env.printer.is_nested() { None } else { review::basis(next, None, env).await? };
    let playbooks = review::playbooks(&args.playbooks, next)?;
    let review = old.map(|old| review::show(&old, next, &playbooks, env));
    let request = |validate_only, request_id: String| AmendCharterRequest {
        note: signed.to_bytes(),
        validate_only,
        request_id,
        expect: Some(args.expect.message(None)),
    };
    let assessed = session.client.amend_charter(request(true, String::new())).await?;
    warn_of_actions(&session, &assessed.ended_proposals, env).await;
    Box::pin(review_settlement(&session, &signed.statement, env)).await?;
    if args.mutation.dry_run {
        return Ok(ReviewedResult { result: assessed, review });
    }
    let ended = assessed.ended_proposals.len();
    let act = format!("amending the charter to epoch {}", signed.statement.epoch);
    let impact = [
        format!("charter     {}", signed.statement.id()),
        format!("ends        {ended} open proposals"),
    ]
    .into_iter()
    .chain(impact)
    .collect();
    let question =
        Question::new(Danger::Irreversible, &signed.statement.origin.network, act, impact);
    question.settle_for_network(&args.confirmation.confirm, env)?;
    let response = session.client.amend_charter(request(false, args.mutation.request_id())).await?;
    Ok(ReviewedResult { result: response, review })
}

/// Warns of each decision in a slot and each open declaration: neither can start under another epoch.
///
/// The warnings go to standard error in every output format.
async fn warn_of_actions(session: &quorate_ops::Session, ended: &[String], env: &Env) {
    let consistency = session.consistency;
    let request = ListActionsRequest { cluster: String::new(), consistency };
    // An amendment that resets the log's time must work while reads fail.
    let actions = session.client.list_actions(request).await.map(|it| it.actions);
    for decision in actions.into_iter().flatten().filter_map(|action| action.decision) {
        let (cluster, number, kind) = (&decision.cluster, decision.number, &decision.kind);
        env.printer.say(format!(
            "warning: decision {cluster}/{number} ({kind}) is under way. Unless it has started, this \
             amendment ends it; `quorate decision show {cluster}/{number} --wait` waits for it"
        ));
    }
    if ended.is_empty() {
        return;
    }
    let states = vec![ProposalState::Open.into(), ProposalState::Approved.into()];
    let request = ListProposalsRequest { states, consistency, ..ListProposalsRequest::default() };
    let open = quorate_ops::proposal::list(session, request, usize::MAX).await;
    let open = open.into_iter().flat_map(|page| page.proposals);
    for proposal in open.filter(|it| it.kind == Kind::DeclareDead.to_string()) {
        let (cluster, id) = (&proposal.cluster, short(&proposal.id));
        env.printer.say(format!(
            "warning: this amendment ends the open declaration {id} of {cluster}, which must then \
             be proposed and approved again; amend the charter after its outcome instead"
        ));
    }
}
