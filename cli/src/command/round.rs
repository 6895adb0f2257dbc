//! The steps that all signed documents share: the prompt, passing a round on, and naming who is missing.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use quorate_attest::signed::Signed;
use quorate_ops::failure::Failure;
use quorate_ops::guide::confirm::{Confirm, Danger, Question};
use quorate_ops::guide::console::Console as _;
use quorate_ops::mailbox::Mailboxes;
use quorate_ops::round::{Document, Missing, Round};
use quorate_ops::session::Session;
use quorate_ops::signing::Signer;
use quorate_proto::shell;
use serde::Serialize;

use crate::args::Mutation;
use crate::env::Env;
use crate::exit::{CommandResult, Exit};
use crate::output::{Paper, View};
use crate::view::recover::Step;

/// The path that stands for standard input or output.
pub(super) const STANDARD: &str = "-";
/// The longest wait for a charter, because signing must also work offline.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);

/// A statement that the coordinators take once enough operators have signed it.
pub(super) trait Order: Document {
    /// Returns all that a signer agrees to.
    fn facts(&self, paper: &Paper) -> Vec<(&'static str, String)>;

    /// Submits it, and prints the answer.
    async fn submit(
        signed: &Signed<Self>,
        session: &Session,
        mutation: &Mutation,
        env: &Env,
    ) -> CommandResult;
}

/// Where a signature goes that others must add to.
#[derive(Debug, Args)]
pub(super) struct Outlet {
    /// Put the signed document into this file, beside any signatures there; `-` prints it
    #[arg(long, value_name = "FILE")]
    pub(super) out: Option<PathBuf>,
    /// Leave the signed document with the coordinators, for the other operators
    #[arg(long, conflicts_with = "out")]
    pub(super) share: bool,
}

impl Outlet {
    /// Shares `round`, or saves it at `--out`, or else at `default`.
    pub(super) async fn take<D: Document>(
        &self,
        round: &mut Round<D>,
        default: &Path,
        env: &Env,
    ) -> CommandResult {
        if self.share {
            return share(round, env).await;
        }
        save(round, self.out.as_deref().unwrap_or(default), env)
    }
}

/// What a signer reads of a short document.
#[derive(Serialize)]
#[serde(transparent)]
pub(super) struct Screen {
    #[serde(serialize_with = "as_map")]
    pub(super) facts: Vec<(&'static str, String)>,
}

fn as_map<S: serde::Serializer>(facts: &[(&str, String)], to: S) -> Result<S::Ok, S::Error> {
    to.collect_map(facts.iter().map(|(name, value)| (name, value)))
}

impl View for Screen {
    fn draw(&self, paper: &mut Paper) {
        paper.facts_with_prose(&self.facts, "reason");
    }
}

/// How far a round has come.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Progress {
    document: &'static str,
    id: String,
    signed_by: Vec<String>,
    complete: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    missing: Option<Missing>,
}

impl View for Progress {
    fn draw(&self, paper: &mut Paper) {
        paper.facts(&[
            (self.document, self.id.clone()),
            ("signed by", self.signed_by.join(", ")),
            ("needs", self.missing.as_ref().map(ToString::to_string).unwrap_or_default()),
        ]);
    }
}

fn report<D: Document>(round: &Round<D>, next: Vec<shell::Command>, env: &Env) -> CommandResult {
    let result = Progress {
        document: round.text().noun(),
        id: round.id().to_string(),
        signed_by: round.signers(),
        complete: round.is_complete(),
        missing: round.missing(),
    };
    env.succeed(&Step { result, next_steps: next.into_iter().map(String::from).collect() })
}

/// Opens `key`, or else the identity's. A named key needs no client configuration.
pub(super) fn signer(key: Option<&Path>, env: &Env) -> Result<Signer, Failure> {
    key.map_or_else(|| Signer::of(None, &env.context()?), Signer::open)
}

/// Prepares calls that a signer can do without, and therefore waits only briefly for.
pub(super) fn brief_session(env: &Env) -> Result<Session, Failure> {
    let mut options = env.options();
    options.timeout = options.timeout.min(FETCH_TIMEOUT);
    Session::open(&options)
}

/// Lets a person who has just seen the screen decline. A script has named the document, and is not asked.
pub(super) fn ask(noun: &str, confirm: &Confirm, env: &Env) -> Result<(), Failure> {
    if env.can_ask() {
        let question = Question::new(Danger::Local, "", format!("sign this {noun}"), Vec::new());
        question.settle(confirm, None, env)?;
    }
    Ok(())
}

/// Writes `round` to `path`, and names the next steps.
pub(super) fn save<D: Document>(round: &mut Round<D>, path: &Path, env: &Env) -> CommandResult {
    if path == STANDARD {
        env.printer.document(round.to_text().as_bytes())?;
        round.missing().iter().for_each(|missing| env.printer.explain(missing.progress()));
        return Ok(Exit::Ok);
    }
    round.write(path)?;
    let is_open = !round.is_complete() && round.text().check_unguarded().is_ok();
    let sign = is_open.then(|| shell::quorate("sign").argument(path.display()));
    // Only a first charter rests on no other, and nobody runs yet who could take it.
    let hand_in = if round.text().rests_on(None) {
        shell::quorate("apply").option("--out", path.display())
    } else {
        shell::quorate("submit").argument(path.display())
    };
    report(round, sign.into_iter().chain([hand_in]).collect(), env)
}

/// Leaves `round` in the mailboxes, and returns the command of the next signer.
pub(super) async fn post<D: Document>(
    round: &Round<D>,
    env: &Env,
) -> Result<shell::Command, Failure> {
    round.post(&Mailboxes::find(&env.session()?).await).await?;
    Ok(shell::quorate("sign").argument(round.id()))
}

/// Runs [`post`], and prints the result.
pub(super) async fn share<D: Document>(round: &Round<D>, env: &Env) -> CommandResult {
    report(round, vec![post(round, env).await?], env)
}
