//! `quorate charter`: shows, signs and amends the charter, which is the root of trust.

pub(super) mod edit;
pub(super) mod review;
mod shared;
pub(super) mod upgrade;

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use quorate_attest::charter::{Charter, Version};
use quorate_attest::log_time::LogTime;
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signed;
use quorate_attest::text::Statement;
use quorate_ops::amendment::Review;
use quorate_ops::failure::{Failure, chain};
use quorate_ops::files::playbook;
use quorate_ops::guide::confirm::{Danger, Question};
use quorate_ops::signing::Signer;
use quorate_ops::{amendment, files};
use quorate_proto::names::short;
use quorate_proto::pb::v1;
use quorate_proto::pb::v1::{
    AmendCharterRequest, GetCharterRequest, ListActionsRequest, ListProposalsRequest,
    ProposalState, View,
};

use self::review::{Comparison, ReviewedResult};
pub(super) use self::shared::sign_and_pass_on;
use crate::args::{Confirmation, Expect, Mutation};
use crate::env::Env;
use crate::exit::{CommandResult, Exit};

/// Subcommands of `charter`.
#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// Show the current charter, that of an earlier epoch, or one in a file
    #[command(after_help = "\
Examples:
  quorate charter show
  quorate charter show --file prod/charter.leaf
  quorate charter show --epoch 1 --note > charter.leaf")]
    Show(ShowArgs),
    /// List the charter's settings by name, with their values
    #[command(after_help = "\
Examples:
  quorate charter settings
  quorate charter settings --file prod/charter.leaf -o json")]
    Settings(edit::SettingsArgs),
    /// Change settings by name: print a draft to sign, or with --key sign and submit it
    #[command(after_help = "\
Examples:
  quorate charter set grace=90s budget.local.burst=5 > next.charter
  quorate charter set shop/hold=30s storm=unset --key ana.pem --key ben.pem

`quorate charter settings` lists the names. CLUSTER/NAME sets a value for one cluster, and the
value `unset` removes an optional one.")]
    Set(edit::SetArgs),
    /// Show what a draft changes, and warn if it prevents or delays a recovery
    #[command(after_help = "\
Examples:
  quorate charter diff next.charter
  quorate charter diff next.charter --previous prod/charter.leaf --playbook own.toml")]
    Diff(review::DiffArgs),
    /// Print a draft of the next epoch's charter, to edit and sign
    #[command(after_help = "\
Examples:
  quorate charter next --playbook deploy/playbooks/s35-node-crash.toml > next.charter
  quorate charter next --file prod/charter.leaf --playbook s35.toml --playbook s36.toml")]
    Next(NextArgs),
    /// Show what a charter changes, sign it and print the signed note; works offline
    #[command(after_help = "\
Examples:
  quorate charter sign --key ana.pem next.charter > ana.note
  quorate charter sign --key ben.pem ana.note > both.note")]
    Sign(SignArgs),
    /// Show an amendment that another operator has shared, sign it, and submit it or pass it on
    #[command(after_help = "\
Examples:
  quorate charter approve sha256:5f0e0d0c0b0a090807060504030201005f0e0d0c0b0a09080706050403020100
  quorate charter approve sha256:5f0e0d0c0b0a090807060504030201005f0e0d0c0b0a09080706050403020100 --confirm=example.org/prod

The first signer's command prints this line if it has --share.")]
    Approve(shared::ApproveArgs),
    /// Submit the signed charter of the next epoch; this ends all open proposals
    #[command(after_help = "\
Examples:
  quorate charter amend --note ana.note --note ben.note --dry-run
  quorate charter amend --note both.note --confirm=example.org/prod")]
    Amend(AmendArgs),
    /// Set the log's time back to this host's clock, after the coordinators' clocks ran ahead
    #[command(after_help = "\
Examples:
  quorate charter reset-time --key ana.pem --key ben.pem
  quorate charter reset-time --key ana.pem --key ben.pem --confirm=example.org/prod

Signs and submits an amendment. If the keys are on different machines, use
`charter next --reset-time`, `charter sign` and `charter amend`.")]
    ResetTime(ResetTimeArgs),
}

/// Arguments of `charter show`.
#[derive(Debug, Args)]
pub(crate) struct ShowArgs {
    /// Show the charter of this epoch [default: the current one]
    #[arg(long, value_name = "EPOCH", conflicts_with = "file")]
    epoch: Option<u64>,
    /// Read the charter, signed or not, from this file instead of the coordinators
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Print only the exact signed note
    #[arg(long)]
    note: bool,
    /// Print the exact text without signatures, to edit and sign
    #[arg(long, conflicts_with = "note")]
    text: bool,
}

/// Arguments of `charter next`.
#[derive(Debug, Args)]
pub(crate) struct NextArgs {
    /// The charter to start from [default: the current one]
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Playbook to pin by its digest; it replaces one with the same id
    #[arg(long = "playbook", value_name = "FILE")]
    playbooks: Vec<PathBuf>,
    /// Raise the rules to the newest version, as `quorate upgrade` does without files
    #[arg(long)]
    upgrade: bool,
    /// Set the log's time back to this host's clock
    #[arg(long)]
    reset_time: bool,
}

/// Arguments of `charter reset-time`.
#[derive(Debug, Args)]
pub(crate) struct ResetTimeArgs {
    /// An operator's key; repeat it for as many operators as an amendment needs
    #[arg(long = "key", value_name = "FILE", required = true)]
    keys: Vec<PathBuf>,
    /// Also raise the rules to the newest version, which a charter below version 4 needs
    #[arg(long)]
    upgrade: bool,
    #[command(flatten)]
    submission: Submission,
}

/// Arguments of `charter sign`.
#[derive(Debug, Args)]
pub(crate) struct SignArgs {
    /// The charter, unsigned or signed by others; `-` for standard input
    charter: PathBuf,
    /// The key to sign with
    #[arg(long, value_name = "FILE")]
    key: PathBuf,
    /// Leave the note with the coordinators for `charter approve`, instead of printing it
    #[arg(long)]
    share: bool,
    #[command(flatten)]
    comparison: Comparison,
}

/// Arguments of `charter amend`.
#[derive(Debug, Args)]
pub(crate) struct AmendArgs {
    /// Signed notes of the same charter; their signatures are combined
    #[arg(long = "note", value_name = "FILE", required = true)]
    notes: Vec<PathBuf>,
    #[command(flatten)]
    submission: Submission,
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
    /// Returns the options for an amendment that its signers have confirmed already.
    pub(super) fn confirmed(charter: &Charter) -> Self {
        Self {
            mutation: Mutation { dry_run: false, request_id: None },
            expect: Expect {
                expect_epoch: None,
                expect_leader: None,
                expect_token: None,
                expect_answering: None,
            },
            confirmation: Confirmation { confirm: Some(Some(charter.origin.network.to_string())) },
            playbooks: Vec::new(),
        }
    }
}

pub(crate) async fn run(verb: Verb, env: &Env) -> CommandResult {
    match verb {
        Verb::Show(args) => show(&args, env).await,
        Verb::Next(args) => next(&args, env).await,
        Verb::Settings(args) => edit::settings(&args, env).await,
        Verb::Set(args) => edit::set(&args, env).await,
        Verb::Diff(args) => review::diff(&args, env).await,
        Verb::Sign(args) => sign(&args, env).await,
        Verb::Approve(args) => Box::pin(shared::approve(&args, env)).await,
        Verb::Amend(args) => amend(args, env).await,
        Verb::ResetTime(args) => reset_time(args, env).await,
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
async fn next(args: &NextArgs, env: &Env) -> CommandResult {
    let old = base(args.file.as_deref(), env).await?;
    let mut charter = successor(&old, args.upgrade)?;
    if args.reset_time {
        set_reset_time(&mut charter)?;
    }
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
    if args.upgrade || args.reset_time || !args.playbooks.is_empty() {
        explain(&old, &charter, env);
    }
    env.printer.raw(charter.text().as_bytes())?;
    Ok(Exit::Ok)
}

/// Returns the same charter for the next epoch.
fn successor(charter: &Charter, upgrade: bool) -> Result<Charter, Failure> {
    let mut charter = amendment::next(charter)?;
    if upgrade {
        charter.set_version(Version::LATEST);
    }
    Ok(charter)
}

/// Makes `charter` set the log's time back to now, and returns that time.
fn set_reset_time(charter: &mut Charter) -> Result<LogTime, Failure> {
    if charter.is_upgrade_pending() {
        let version = charter.version();
        return Err(Failure::usage(format!(
            "cannot reset the log's time under rules version {version}"
        ))
        .help("upgrade every coordinator and agent, then add --upgrade"));
    }
    let now = quorate_ops::clock::now()?;
    charter.set_reset_time(now);
    Ok(now)
}

async fn reset_time(args: ResetTimeArgs, env: &Env) -> CommandResult {
    let mut charter = successor(&base(None, env).await?, args.upgrade)?;
    let now = set_reset_time(&mut charter)?;
    let impact = format!("log time    set back to {}, if it is later", now.utc());
    submit(&signed_by(charter, &args.keys)?, &args.submission, Some(impact), env).await
}

/// Prints the changes from `old` to `new`, and their risks, on standard error.
pub(super) fn explain(old: &Charter, new: &Charter, env: &Env) {
    review::show(old, new, &[], env);
}

pub(super) fn signed_by(charter: Charter, keys: &[PathBuf]) -> Result<Signed<Charter>, Failure> {
    let mut lines = Vec::new();
    for key in keys {
        lines.extend(Signer::open(key)?.sign(charter.clone())?.lines);
    }
    Ok(Signed::new(charter, lines))
}

/// Returns the charter in `file`, or else the one in force.
pub(super) async fn base(file: Option<&Path>, env: &Env) -> Result<Charter, Failure> {
    match file {
        Some(path) => Ok(files::read_amendment(path)?.statement),
        None => amendment::current(&env.session()?).await,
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

async fn sign(args: &SignArgs, env: &Env) -> CommandResult {
    let read = files::read_amendment(&args.charter)?;
    let signer = Signer::open(&args.key)?;
    let compared = args.comparison.explain(&read.statement, env).await?;
    if read.statement.previous.is_none() {
        amendment::describe_parties(&read.statement).iter().for_each(|it| env.printer.explain(it));
    } else if compared.is_none() && read.statement.has_parties() {
        return Err(Failure::usage(
            "the charter has parties, so its changes must be checked first",
        )
        .help("add --previous FILE; `quorate charter show --note` prints the charter in force"));
    }
    if read.statement.settlement().is_some_and(|it| !it.entries.is_empty()) {
        env.printer.explain(crate::view::settlement::ATTEST_ONE_WRITER);
    }
    let own = signer.sign(read.statement)?;
    let signed = Signed::new(own.statement, [read.lines, own.lines].concat());
    if let Some((_, old)) = &compared {
        Review::check_owners_signed(old, &signed)?;
    }
    let (id, epoch) = (signed.statement.id(), signed.statement.epoch);
    env.printer.say(format!("{} signed charter {id} of epoch {epoch}", signer.name()));
    warn(&signed.statement, env);
    if args.share {
        return shared::post(&signed, env).await;
    }
    env.printer.raw(&signed.to_bytes())?;
    Ok(Exit::Ok)
}

async fn amend(args: AmendArgs, env: &Env) -> CommandResult {
    submit(&combine(&args.notes)?, &args.submission, None, env).await
}

/// Combines the signatures of several notes of one charter.
pub(super) fn combine(notes: &[PathBuf]) -> Result<Signed<Charter>, Failure> {
    let mut joined: Option<Signed<Charter>> = None;
    for path in notes {
        let next = files::read_amendment(path)?;
        joined = Some(match joined {
            None => next,
            Some(before) if before.statement == next.statement => {
                let lines = before.lines.into_iter().chain(next.lines).collect();
                Signed::new(before.statement, lines)
            }
            Some(_) => {
                return Err(Failure::unverified(format!(
                    "{}: signs a different charter than the first note",
                    path.display()
                )));
            }
        });
    }
    joined.ok_or_else(|| Failure::usage("no note"))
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
pub(super) async fn send(
    signed: &Signed<Charter>,
    args: &Submission,
    impact: Option<String>,
    env: &Env,
) -> Result<ReviewedResult<v1::AmendCharterResponse>, Failure> {
    let session = env.session()?;
    let comparison = Comparison { previous: None, playbooks: args.playbooks.clone() };
    // An outer command has shown the changes before its own prompt.
    let is_shown = env.printer.is_nested();
    let review = if is_shown { None } else { comparison.explain(&signed.statement, env).await? };
    let review = review.map(|(review, _)| review);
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
