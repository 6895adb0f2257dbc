//! The screen and the prompt before a charter is signed, in a file or in the coordinators' mailboxes.

use std::path::PathBuf;

use clap::Args;
use quorate_attest::charter::Charter;
use quorate_attest::id::CharterId;
use quorate_attest::shell;
use quorate_ops::amendment::{Review, describe_parties};
use quorate_ops::failure::Failure;
use quorate_ops::guide::confirm::{Danger, Question};
use quorate_ops::mailbox::Mailboxes;
use quorate_ops::round::{Round, Source};
use quorate_proto::pb::v1::AmendCharterResponse;

use super::{Submission, base, review, send, warn};
use crate::args::{Expect, Mutation};
use crate::command::round;
use crate::command::sign::SignArgs;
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

/// How far an amendment has come.
pub(super) enum Progress {
    /// A dry run has shown it.
    Shown,
    /// It waits in the mailboxes for further signatures.
    Shared,
    InForce(Box<AmendCharterResponse>),
}

fn settles(charter: &Charter) -> bool {
    charter.settlement().is_some_and(|it| !it.entries.is_empty())
}

/// Signs with `keys`, or else with the identity's key.
pub(in crate::command) fn sign(
    round: &mut Round<Charter>,
    keys: &[PathBuf],
    env: &Env,
) -> Result<(), Failure> {
    let keys = keys.iter().map(|key| Some(key.as_path())).chain(keys.is_empty().then_some(None));
    round.sign(&keys.map(|key| round::signer(key, env)).collect::<Result<Vec<_>, _>>()?)
}

/// Shows the charter in `source`, and signs it. This works offline.
pub(in crate::command) async fn sign_file(
    source: &Source,
    args: &SignArgs,
    env: &Env,
) -> CommandResult {
    let (next, previous) = (source.parse::<Charter>()?.statement, args.previous.as_deref());
    let playbooks = review::playbooks(&args.playbooks, &next)?;
    let whole = || Review::of_first(&next, &playbooks);
    let attestation = settles(&next).then_some(ATTEST_ONE_WRITER);
    if args.dry_run {
        attestation.iter().for_each(|line| env.printer.explain(line));
        let old = review::predecessor(&next, previous, env).await?;
        return env.succeed(&old.map_or_else(whole, |old| Review::of(&old, &next, &playbooks)));
    }
    let signer = args.signer(env)?;
    let old = review::basis(&next, previous, env).await?;
    let mut round = Round::<Charter>::merge(std::slice::from_ref(source), old.as_ref())?;
    if let Some(old) = &old {
        review::show(old, &next, &playbooks, env);
    } else if next.previous.is_some() && next.has_parties() {
        return Err(Failure::usage(
            "the charter has parties, so its changes must be checked first",
        )
        .help("add --previous FILE; `quorate charter show --note` prints the charter in force"));
    } else {
        env.printer.explain(format!("All of epoch {}:", next.epoch));
        whole().lines().iter().for_each(|line| env.printer.explain(format!("  {line}")));
        describe_parties(&next).iter().for_each(|line| env.printer.explain(line));
    }
    attestation.iter().for_each(|line| env.printer.explain(line));
    warn(&next, env);
    round::ask("charter", &args.signing.confirmation.confirm, env)?;
    round.sign([&signer])?;
    env.printer.say(format!(
        "{} signed charter {} of epoch {}",
        signer.name(),
        next.id(),
        next.epoch
    ));
    args.outlet.take(&mut round, &source.path, env).await
}

/// Runs [`advance`], and prints its result.
pub(super) async fn pass_on(
    old: &Charter,
    mut round: Round<Charter>,
    keys: &[PathBuf],
    args: &Submission,
    env: &Env,
) -> CommandResult {
    match advance(old, &mut round, keys, args, env).await? {
        Progress::Shown => {}
        Progress::Shared => {
            let needs = round.missing().map(|it| format!(": it needs {it}")).unwrap_or_default();
            env.printer
                .say(format!("The amendment is not in force yet{needs}. The next one runs:"));
            let approve = shell::quorate("charter approve").argument(round.id());
            env.printer.say(format!("  {approve}"));
        }
        Progress::InForce(answer) => env.printer.print(&*answer)?,
    }
    Ok(Exit::Ok)
}

/// Shows the changes to `old` and asks. Only then does it sign with `keys`, or else with the identity's
/// key. It submits the amendment if that has enough signatures, and otherwise posts it.
pub(super) async fn advance(
    old: &Charter,
    round: &mut Round<Charter>,
    keys: &[PathBuf],
    args: &Submission,
    env: &Env,
) -> Result<Progress, Failure> {
    let (next, signers) = (round.text(), round.signers());
    if !signers.is_empty() {
        env.printer.explain(format!("Signed by {}.", signers.join(", ")));
    }
    review::show(old, next, &review::playbooks(&args.playbooks, next)?, env);
    if args.mutation.dry_run {
        return Ok(Progress::Shown);
    }
    let impact = ["ends        all open proposals"].into_iter();
    let act = format!("signing epoch {}", next.epoch);
    let impact = impact.chain(settles(next).then_some(ATTEST_ONE_WRITER));
    let impact = impact.map(str::to_owned).collect();
    let question = Question::new(Danger::Irreversible, &old.origin.network, act, impact);
    question.settle_for_network(&args.confirmation.confirm, env)?;
    sign(round, keys, env)?;
    if !round.is_complete() {
        round::post(round, env).await?;
        return Ok(Progress::Shared);
    }
    let (mut inner, mut confirmed) = (env.clone(), Submission::confirmed(old));
    inner.printer = env.printer.nested();
    (confirmed.mutation, confirmed.expect) = (args.mutation.clone(), args.expect.clone());
    Ok(Progress::InForce(Box::new(send(round.signed(), &confirmed, None, &inner).await?.result)))
}

/// Runs `charter approve` with the options of `sign`.
pub(in crate::command) async fn sign_shared(
    id: CharterId,
    args: &SignArgs,
    env: &Env,
) -> CommandResult {
    let submission = Submission {
        mutation: Mutation { dry_run: args.dry_run, request_id: None },
        expect: Expect::default(),
        confirmation: args.signing.confirmation.clone(),
        playbooks: args.playbooks.clone(),
    };
    approve(&ApproveArgs { id, key: args.signing.key.clone(), submission }, env).await
}

pub(super) async fn approve(args: &ApproveArgs, env: &Env) -> CommandResult {
    let (session, old, id) = (env.session()?, base(None, env).await?, args.id);
    if old.id() == id {
        env.printer.say("This amendment is in force already.");
        return Ok(Exit::Ok);
    }
    let mailboxes = Mailboxes::find(&session).await;
    mailboxes.check_any()?;
    let round = Round::named(&mailboxes, id.digest(), &old).await?.ok_or_else(|| {
        Failure::usage(format!("no mailbox holds {id} as an amendment of epoch {}", old.epoch))
            .help("ask its first signer to repeat their command with --share")
    })?;
    pass_on(&old, round, args.key.as_slice(), &args.submission, env).await
}
