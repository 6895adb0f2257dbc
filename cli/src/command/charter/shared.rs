//! Amendments that collect their signatures in the coordinators' mailboxes.

use std::collections::BTreeSet;
use std::path::PathBuf;

use clap::Args;
use quorate_attest::charter::Charter;
use quorate_attest::id::CharterId;
use quorate_attest::shell;
use quorate_attest::signed::{Signatures, Signed};
use quorate_ops::amendment::Review;
use quorate_ops::failure::Failure;
use quorate_ops::guide::confirm::{Danger, Question};
use quorate_ops::join::check_successor;
use quorate_ops::mailbox::Mailboxes;
use quorate_ops::signing::Signer;
use quorate_proto::names::last;
use quorate_proto::pb::v1::AmendCharterResponse;

use super::{Submission, base, review, send};
use crate::env::Env;
use crate::exit::{CommandResult, Exit};
use crate::view::settlement::ATTEST_ONE_WRITER;

/// Arguments of `charter approve`.
#[derive(Debug, Args)]
pub(crate) struct ApproveArgs {
    /// The amendment's id, as its first signer's command has printed it
    id: CharterId,
    /// The key to sign with [default: key.pem of the identity]
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    #[command(flatten)]
    submission: Submission,
}

fn topic(id: CharterId) -> String {
    format!("amendment/{id}").replace(':', "-")
}

/// How far an amendment has come.
pub(super) enum Progress {
    /// A dry run has shown it.
    Shown,
    /// It waits in the mailboxes for further signatures.
    Shared(Signed<Charter>),
    InForce(Signed<Charter>, Box<AmendCharterResponse>),
}

async fn share(signed: &Signed<Charter>, env: &Env) -> Result<(), Failure> {
    let topic = topic(signed.statement.id());
    Mailboxes::find(&env.session()?).await.post(&topic, &signed.to_bytes()).await
}

fn name_next_signer(signed: &Signed<Charter>, env: &Env) {
    env.printer.say("The amendment is not in force yet. Another operator runs:");
    let approve = shell::quorate("charter approve").argument(signed.statement.id());
    env.printer.say(format!("  {approve}"));
}

/// Posts `signed`, and prints the command of the next signer.
pub(super) async fn post(signed: &Signed<Charter>, env: &Env) -> CommandResult {
    share(signed, env).await?;
    name_next_signer(signed, env);
    Ok(Exit::Ok)
}

/// Runs [`advance`], and prints its result.
pub(in crate::command) async fn sign_and_pass_on(
    old: &Charter,
    next: Signed<Charter>,
    keys: &[PathBuf],
    args: &Submission,
    env: &Env,
) -> CommandResult {
    match advance(old, next, keys, args, env).await? {
        Progress::Shown => {}
        Progress::Shared(signed) => name_next_signer(&signed, env),
        Progress::InForce(_, answer) => env.printer.print(&*answer)?,
    }
    Ok(Exit::Ok)
}

/// Shows the changes from `old` to `next` and asks. Only then does it sign with `keys`, or else with the
/// identity's key. It submits the amendment if that has enough signatures, and otherwise posts it.
pub(super) async fn advance(
    old: &Charter,
    next: Signed<Charter>,
    keys: &[PathBuf],
    args: &Submission,
    env: &Env,
) -> Result<Progress, Failure> {
    let (next, mut lines) = (next.statement, next.lines);
    review::show(old, &next, &review::playbooks(&args.playbooks, &next)?, env);
    if args.mutation.dry_run {
        return Ok(Progress::Shown);
    }
    let settles = next.settlement().is_some_and(|it| !it.entries.is_empty());
    let impact = ["ends        all open proposals"].into_iter();
    let act = format!("signing epoch {}", next.epoch);
    let impact = impact.chain(settles.then_some(ATTEST_ONE_WRITER)).map(str::to_owned).collect();
    let question = Question::new(Danger::Irreversible, &old.origin.network, act, impact);
    question.settle_for_network(&args.confirmation.confirm, env)?;
    for key in keys.iter().map(|key| Some(key.as_path())).chain(keys.is_empty().then_some(None)) {
        lines.extend(Signer::of(key, &env.context()?)?.sign(next.clone())?.lines);
    }
    lines.sort_by(|one, other| one.name.cmp(&other.name));
    lines.dedup_by(|one, other| one.name == other.name);
    let signed = Signed::new(next, lines);
    Review::check_owners_signed(old, &signed)?;
    if check_successor(old, &signed).is_err() {
        share(&signed, env).await?;
        return Ok(Progress::Shared(signed));
    }
    let (mut inner, mut confirmed) = (env.clone(), Submission::confirmed(old));
    inner.printer = env.printer.nested();
    (confirmed.mutation, confirmed.expect) = (args.mutation.clone(), args.expect.clone());
    let answer = send(&signed, &confirmed, None, &inner).await?.result;
    Ok(Progress::InForce(signed, Box::new(answer)))
}

/// Returns the short names of those who have signed.
pub(super) fn signers(signed: &Signed<Charter>) -> Vec<String> {
    let names = BTreeSet::from_iter(signed.lines.iter().map(|line| last(&line.name)));
    names.into_iter().map(str::to_owned).collect()
}

/// Returns the amendment `id` of `old` with all signatures that the mailboxes hold, and names the signers.
pub(super) async fn fetch(
    mailboxes: &Mailboxes,
    old: &Charter,
    id: CharterId,
    env: &Env,
) -> Result<Option<Signed<Charter>>, Failure> {
    let letters = mailboxes.read(&topic(id)).await?;
    let notes = letters.iter().filter_map(|letter| Signed::<Charter>::parse(&letter.body).ok());
    let notes = Vec::from_iter(notes.filter(|note| {
        (note.statement.id(), note.statement.previous) == (id, Some(old.id()))
            && note.verify_strict(Signatures::Verify, |line| old.operator_of_line(line)).is_ok()
    }));
    let Some(next) = notes.first().map(|note| note.statement.clone()) else { return Ok(None) };
    let next = Signed::new(next, notes.into_iter().flat_map(|note| note.lines).collect());
    env.printer.explain(format!("Signed by {}.", signers(&next).join(", ")));
    Ok(Some(next))
}

pub(super) async fn approve(args: &ApproveArgs, env: &Env) -> CommandResult {
    let (session, old) = (env.session()?, base(None, env).await?);
    if old.id() == args.id {
        env.printer.say("This amendment is in force already.");
        return Ok(Exit::Ok);
    }
    let mailboxes = Mailboxes::find(&session).await;
    mailboxes.check_any()?;
    let next = fetch(&mailboxes, &old, args.id, env).await?.ok_or_else(|| {
        Failure::usage(format!(
            "no mailbox holds {} as an amendment of epoch {}",
            args.id, old.epoch
        ))
        .help("ask its first signer to repeat their command with --share")
    })?;
    sign_and_pass_on(&old, next, args.key.as_slice(), &args.submission, env).await
}
