//! `quorate sign`: recognises a document, shows it, and adds one operator's signature.

use std::path::PathBuf;
use std::slice;

use clap::Args;
use quorate_attest::id::{CharterId, Digest};
use quorate_attest::operator_statement::{Act, Override, Pause};
use quorate_ops::failure::Failure;
use quorate_ops::mailbox::Mailboxes;
use quorate_ops::permit::REQUEST_PREFIX;
use quorate_ops::round::{Kind, Round, Source, kind_of};
use quorate_ops::signing::Signer;

use super::recover::PlanSigningArgs;
use super::round::{self, Order, Outlet, STANDARD, Screen};
use super::{charter, hosts, permit, recover, vote};
use crate::args::Mutation;
use crate::env::Env;
use crate::exit::CommandResult;

/// Arguments of `sign`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  quorate sign next.charter --dry-run
  quorate sign recovery.plan --key ben.pem --confirm=example.org/prod
  quorate sign sha256:5f0e0d0c0b0a090807060504030201005f0e0d0c0b0a09080706050403020100
  quorate sign proposal.txt --key ana.pem --out ana.vote

A charter, a recovery plan, an override, a resume, an act or a hosts' permit is signed in its
file, offline too; `quorate submit` hands it in. An ID names a document that another operator has
left with the coordinators, and the signature that completes it also submits it. The text of a
proposal (`quorate proposal show ID --text`) and the request of a waiting gate are answered by a
note, which is printed.

The guard file beside the key prevents two verdicts on one proposal, two recoveries of one log,
and a permit that contradicts either, so always move it with the key. If the key's directory is
read-only, set QUORATE_GUARD_DIR to a directory for the guard.")]
pub(crate) struct SignArgs {
    /// The document's file, or `-` for standard input; its ID; or the request that a gate has printed
    #[arg(value_name = "FILE|ID")]
    document: PathBuf,
    /// Show what would happen, without changing anything
    #[arg(long)]
    pub(super) dry_run: bool,
    #[command(flatten)]
    pub(super) outlet: Outlet,
    #[command(flatten)]
    pub(super) signing: PlanSigningArgs,
    /// Attest yourself that the hosts which a declaration lists as stays-off are powered off, and stay
    /// off until the survivor has started
    #[arg(long)]
    pub(super) stays_off: bool,
    /// Vote against the proposal
    #[arg(long)]
    pub(super) reject: bool,
    /// The charter that the document amends [default: the pinned one, or fetched from a coordinator]
    #[arg(long, value_name = "FILE")]
    pub(super) previous: Option<PathBuf>,
    /// A pinned playbook of your own, to check the charter against its time limits
    #[arg(long = "playbook", value_name = "FILE")]
    pub(super) playbooks: Vec<PathBuf>,
    /// Another agent's gate.state, to show the guard that a declaration ended undecided
    #[arg(long, value_name = "FILE")]
    pub(super) state: Option<PathBuf>,
    /// The charter to verify --state or a permit's --abort with [default: the context's]
    #[arg(long, value_name = "FILE")]
    pub(super) charter: Option<PathBuf>,
}

impl SignArgs {
    /// Opens the signing key.
    pub(super) fn signer(&self, env: &Env) -> Result<Signer, Failure> {
        round::signer(self.signing.key.as_deref(), env)
    }

    /// Shows `screen`, and asks a person whether to sign the `noun`.
    pub(super) fn review(&self, noun: &str, screen: &Screen, env: &Env) -> Result<(), Failure> {
        env.printer.explain_view(screen);
        round::ask(noun, &self.signing.confirmation.confirm, env)
    }

    /// Refuses each option that a document of `kind` would ignore: `--reject` must never sign one.
    fn check_options(&self, kind: Kind, is_shared: bool) -> Result<(), Failure> {
        let is_guarded = matches!(kind, Kind::Plan | Kind::HostPermit);
        let is_printed = self.outlet.out.as_ref().is_some_and(|out| out == STANDARD);
        let needs_file = is_guarded || matches!(kind, Kind::Proposal | Kind::Vote);
        let options = [
            ("--out", self.outlet.out.is_some(), !(is_shared || is_printed && kind == Kind::Plan)),
            ("--share", self.outlet.share, !needs_file),
            ("--abort", !self.signing.abort.is_empty(), is_guarded),
            ("--survivor-destroyed", self.signing.survivor_destroyed, is_guarded),
            ("--stays-off", self.stays_off, matches!(kind, Kind::Plan | Kind::Proposal)),
            ("--reject", self.reject, kind == Kind::Proposal),
            ("--previous", self.previous.is_some(), kind == Kind::Charter && !is_shared),
            ("--playbook", !self.playbooks.is_empty(), kind == Kind::Charter),
            ("--state", self.state.is_some(), kind == Kind::StartRequest),
            ("--charter", self.charter.is_some(), self.state.is_some() || kind == Kind::HostPermit),
        ];
        match options.into_iter().find(|(_, is_given, applies)| *is_given && !applies) {
            None => Ok(()),
            Some((flag, ..)) => Err(Failure::usage(format!(
                "{flag} does not apply to this document"
            ))
            .help("nothing is signed; check the document with --dry-run, without that option")),
        }
    }
}

pub(crate) async fn run(args: &SignArgs, env: &Env) -> CommandResult {
    let word = args.document.to_string_lossy();
    if word.starts_with(REQUEST_PREFIX) {
        args.check_options(Kind::StartRequest, false)?;
        return permit::sign(&quorate_ops::permit::parse_request(&word)?, args, env).await;
    }
    if word.starts_with("sha256:") {
        let id = word.parse().map_err(|why| {
            Failure::usage(format!("the ID is invalid: {why}"))
                .help("copy it whole from the first signer's output")
        })?;
        return Box::pin(shared(id, args, env)).await;
    }
    let source = Source::read(&args.document)?;
    let kind = source.kind()?;
    args.check_options(kind, false)?;
    match kind {
        Kind::Charter => charter::sign_file(&source, args, env).await,
        Kind::Plan => recover::sign_file(&source.path, args, env),
        Kind::Proposal | Kind::Vote => vote::sign(&source, args, env),
        Kind::StartRequest => permit::sign(&source.parse()?.statement, args, env).await,
        Kind::HostPermit => hosts::sign_file(&source, args, env),
        Kind::Override => in_file::<Override>(&source, args, env).await,
        Kind::Pause => in_file::<Pause>(&source, args, env).await,
        Kind::Act => in_file::<Act>(&source, args, env).await,
    }
}

/// Signs the round that the mailboxes hold under `id`.
async fn shared(id: Digest, args: &SignArgs, env: &Env) -> CommandResult {
    let mailboxes = Mailboxes::find(&env.session()?).await;
    mailboxes.check_any()?;
    let kind = kind_of(&mailboxes, id).await?.ok_or_else(|| not_held(id))?;
    args.check_options(kind, true)?;
    match kind {
        Kind::Charter => charter::sign_shared(CharterId(id), args, env).await,
        Kind::Override => in_mail::<Override>(&mailboxes, id, args, env).await,
        Kind::Pause => in_mail::<Pause>(&mailboxes, id, args, env).await,
        Kind::Act => in_mail::<Act>(&mailboxes, id, args, env).await,
        Kind::Plan | Kind::Proposal | Kind::Vote | Kind::StartRequest | Kind::HostPermit => {
            Err(not_held(id))
        }
    }
}

fn not_held(id: Digest) -> Failure {
    Failure::usage(format!("no mailbox holds {id} with an operator's signature")).help(
        "ask its first signer to repeat their command; for a proposal, run `quorate vote approve ID`",
    )
}

async fn in_file<D: Order>(source: &Source, args: &SignArgs, env: &Env) -> CommandResult {
    source.parse::<D>()?.statement.check_unguarded()?;
    // Adding a signature needs no coordinator, only the count does.
    let basis = async { round::brief_session(env)?.charter().await }.await.ok();
    let mut round = Round::<D>::merge(slice::from_ref(source), basis.as_ref())?;
    if args.dry_run {
        return env.succeed(&screen(&round, env));
    }
    sign(&mut round, args, env)?;
    args.outlet.take(&mut round, &source.path, env).await
}

async fn in_mail<D: Order>(
    mailboxes: &Mailboxes,
    id: Digest,
    args: &SignArgs,
    env: &Env,
) -> CommandResult {
    let session = env.session()?;
    let round = Round::<D>::named(mailboxes, id, &session.charter().await?).await?;
    let mut round = round.ok_or_else(|| not_held(id))?;
    if args.dry_run {
        return env.succeed(&screen(&round, env));
    }
    sign(&mut round, args, env)?;
    if !round.is_complete() {
        return round::share(&round, env).await;
    }
    D::submit(round.signed(), &session, &Mutation { dry_run: false, request_id: None }, env).await
}

fn screen<D: Order>(round: &Round<D>, env: &Env) -> Screen {
    let mut facts = round.text().facts(&env.printer.aside());
    facts.push(("signers", round.signers().join(", ")));
    Screen { facts }
}

fn sign<D: Order>(round: &mut Round<D>, args: &SignArgs, env: &Env) -> Result<(), Failure> {
    let signer = args.signer(env)?;
    args.review(round.text().noun(), &screen(round, env), env)?;
    round.sign([&signer])
}
