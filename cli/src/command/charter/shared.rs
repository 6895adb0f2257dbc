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
use quorate_ops::names::last;
use quorate_ops::signing::Signer;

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

/// Posts `signed`, and prints the command of the next signer.
pub(super) async fn post(signed: &Signed<Charter>, env: &Env) -> CommandResult {
    let id = signed.statement.id();
    Mailboxes::find(&env.session()?).await.post(&topic(id), &signed.to_bytes()).await?;
    env.printer.say("The amendment is not in force yet. Another operator runs:");
    env.printer.say(format!("  {}", shell::quorate("charter approve").argument(id)));
    Ok(Exit::Ok)
}

/// Shows the changes from `old` to `next` and asks. Only then does it sign with `keys`, or else with the
/// identity's key. It submits the amendment if that has enough signatures, and otherwise posts it.
pub(in crate::command) async fn sign_and_pass_on(
    old: &Charter,
    next: Signed<Charter>,
    keys: &[PathBuf],
    args: &Submission,
    env: &Env,
) -> CommandResult {
    let (next, mut lines) = (next.statement, next.lines);
    review::show(old, &next, &review::playbooks(&args.playbooks, &next)?, env);
    if args.mutation.dry_run {
        return Ok(Exit::Ok);
    }
    let settles = next.settlement().is_some_and(|it| !it.entries.is_empty());
    let impact = ["ends        all open proposals"].into_iter();
    let question = Question {
        danger: Danger::Irreversible,
        cluster: old.origin.network.to_string(),
        act: format!("signing epoch {}", next.epoch),
        impact: impact.chain(settles.then_some(ATTEST_ONE_WRITER)).map(str::to_owned).collect(),
        answering: None,
    };
    question.settle_for_network(&args.confirmation.confirm, env)?;
    for key in keys.iter().map(|key| Some(key.as_path())).chain(keys.is_empty().then_some(None)) {
        lines.extend(Signer::of(key, &env.context()?)?.try_sign(next.clone())?.lines);
    }
    lines.sort_by(|one, other| one.name.cmp(&other.name));
    lines.dedup_by(|one, other| one.name == other.name);
    let signed = Signed::new(next, lines);
    Review::check_owners_signed(old, &signed, &[])?;
    if check_successor(old, &signed).is_err() {
        return post(&signed, env).await;
    }
    let (mut inner, mut confirmed) = (env.clone(), Submission::confirmed(old));
    inner.printer = env.printer.nested();
    (confirmed.mutation, confirmed.expect) = (args.mutation.clone(), args.expect.clone());
    env.printer.print(&send(&signed, &confirmed, None, &inner).await?)?;
    Ok(Exit::Ok)
}

pub(super) async fn approve(args: &ApproveArgs, env: &Env) -> CommandResult {
    let (session, old) = (env.session()?, base(None, env).await?);
    if old.id() == args.id {
        env.printer.say("This amendment is in force already.");
        return Ok(Exit::Ok);
    }
    let mailboxes = Mailboxes::find(&session).await;
    mailboxes.check_any()?;
    let letters = mailboxes.read(&topic(args.id)).await?;
    let notes = letters.iter().filter_map(|letter| Signed::<Charter>::parse(&letter.body).ok());
    let notes = Vec::from_iter(notes.filter(|note| {
        (note.statement.id(), note.statement.previous) == (args.id, Some(old.id()))
            && note.verify_strict(Signatures::Verify, |line| old.operator_of_line(line)).is_ok()
    }));
    let next = notes.first().map(|note| note.statement.clone()).ok_or_else(|| {
        Failure::usage(format!(
            "no mailbox holds {} as an amendment of epoch {}",
            args.id, old.epoch
        ))
        .help("ask its first signer to repeat their command with --share")
    })?;
    let lines = Vec::from_iter(notes.into_iter().flat_map(|note| note.lines));
    let signers = BTreeSet::from_iter(lines.iter().map(|line| last(&line.name)));
    env.printer.explain(format!("Signed by {}.", Vec::from_iter(signers).join(", ")));
    let next = Signed::new(next, lines);
    sign_and_pass_on(&old, next, args.key.as_slice(), &args.submission, env).await
}
