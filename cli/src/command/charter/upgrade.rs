//! `quorate upgrade`: every operator's one command for the amendment to the newest rules.

use std::path::PathBuf;

use clap::Args;
use quorate_attest::charter::{Charter, Version};
use quorate_attest::id::ClusterId;
use quorate_attest::shell;
use quorate_ops::amendment::{Review, failing_over};
use quorate_ops::failure::Failure;
use quorate_ops::guide::console::Console as _;
use quorate_ops::mailbox::Mailboxes;
use quorate_ops::round::Round;
use quorate_ops::upgrade::{self, Lagging};
use serde::Serialize;

use super::Submission;
use super::review;
use super::signing::{self, Progress};
use crate::command::round;
use crate::env::Env;
use crate::exit::CommandResult;
use crate::output::{Paper, View};

const ALLOW_LOSS: &str = "--allow-failover-loss";

/// Arguments of `upgrade`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  quorate upgrade
  quorate upgrade --context ben --confirm=example.org/prod
  quorate upgrade --lost agent/n3,coordinator/3

Restart every coordinator and agent with this program first. Each operator then runs this command,
until enough have signed. It is safe to repeat.")]
pub(crate) struct UpgradeArgs {
    /// Go on without these daemons, whose hosts are lost for good; their agents leave the charter
    #[arg(long, value_delimiter = ',', value_name = "ROLE/ID")]
    lost: Vec<String>,
    /// Let an automatic failover of these clusters lose an unknown amount of writes, which it needs with
    /// asynchronous replication
    #[arg(long, value_delimiter = ',', value_name = "CLUSTER")]
    allow_failover_loss: Vec<ClusterId>,
    /// The key to sign with; repeat it for several operators [default: key.pem of the identity]
    #[arg(long = "key", value_name = "FILE")]
    keys: Vec<PathBuf>,
    /// Only write the draft to this file, for `quorate sign` with keys that are offline
    #[arg(long, value_name = "FILE", conflicts_with_all = ["keys", "dry_run", "request_id", "Expect"])]
    out: Option<PathBuf>,
    #[command(flatten)]
    submission: Submission,
}

#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
enum State {
    /// The newest rules were in force before this command.
    UpToDate,
    /// It was a dry run.
    Drafted,
    /// The amendment waits for further signatures.
    Shared,
    /// This command has put the amendment in force.
    Upgraded,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct UpgradeView {
    state: State,
    /// The version, the epoch and the id of the amendment, or else of the charter in force.
    version: u32,
    epoch: String,
    charter: String,
    signed_by: Vec<String>,
    lost: Vec<String>,
    ended_proposals: Vec<String>,
    /// The command of the next signer.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    review: Option<Review>,
}

impl UpgradeView {
    fn new(state: State, charter: &Charter) -> Self {
        Self {
            state,
            version: charter.version().number(),
            epoch: charter.epoch.to_string(),
            charter: charter.id().to_string(),
            signed_by: Vec::new(),
            lost: Vec::new(),
            ended_proposals: Vec::new(),
            next: None,
            review: None,
        }
    }
}

impl View for UpgradeView {
    fn draw(&self, paper: &mut Paper) {
        let (version, epoch, signers) = (self.version, &self.epoch, self.signed_by.join(", "));
        paper.line(match self.state {
            State::UpToDate => {
                format!("Nothing to do: the charter has the newest rules, version {version}.")
            }
            State::Drafted => "This was a dry run, so nothing is signed.".to_owned(),
            State::Shared => {
                format!(
                    "Signed by {signers}. The upgrade is not in force yet. Another operator runs:"
                )
            }
            State::Upgraded => {
                format!(
                    "Rules version {version} is in force, as epoch {epoch}. Signed by {signers}."
                )
            }
        });
        self.next.iter().for_each(|command| paper.line(format_args!("  {command}")));
        if matches!(self.state, State::Upgraded) && !self.lost.is_empty() {
            paper.line("`quorate status` names the steps that replace the lost hosts.");
        }
    }
}

pub(crate) async fn run(args: &UpgradeArgs, env: &Env) -> CommandResult {
    let session = env.session()?;
    let old = session.charter().await?;
    if old.version() == Version::LATEST {
        return env.succeed(&UpgradeView::new(State::UpToDate, &old));
    }
    let lost = upgrade::lagging(&session, &old).await?;
    upgrade::check_ready(&lost, &given_up(&old, &lost, args, env)?)?;
    let lossy = lossy(&old, args, env)?;
    let draft = upgrade::draft(&old, &lost, &lossy)?;
    let mut view = UpgradeView::new(State::Drafted, &draft);
    view.review = Some(Review::of(&old, &draft, &[]));
    view.lost = lost.iter().map(|it| it.name.clone()).collect();

    let mut round = Round::new(draft, Some(&old));
    if let Some(path) = &args.out {
        super::explain(&old, round.text(), env);
        return round::save(&mut round, path, env);
    }
    round.fetch(&Mailboxes::find(&session).await).await?;
    match Box::pin(signing::advance(&old, &mut round, &args.keys, &args.submission, env)).await? {
        Progress::Shown => {}
        Progress::Shared => {
            let mut command = shell::quorate("upgrade");
            if !lost.is_empty() {
                command = command.option("--lost", upgrade::names(&lost));
            }
            (view.state, view.next) =
                (State::Shared, Some(command.options(ALLOW_LOSS, &lossy).into()));
            view.signed_by = round.signers();
        }
        Progress::InForce(answer) => {
            (view.state, view.ended_proposals) = (State::Upgraded, answer.ended_proposals);
            view.signed_by = round.signers();
        }
    }
    env.succeed(&view)
}

/// Returns the daemons that the operator gives up, by `--lost` or at a prompt. `--confirm` alone gives up
/// none, because a script would then revoke the key of a host that is only restarting.
fn given_up(
    charter: &Charter,
    lagging: &[Lagging],
    args: &UpgradeArgs,
    env: &Env,
) -> Result<Vec<String>, Failure> {
    for name in &args.lost {
        let full = format!("{}/{name}", charter.origin.network);
        let mut keys = charter.agent.iter().map(|line| &line.key).chain(&charter.coordinator);
        if keys.all(|key| key.name().as_str() != full) {
            return Err(Failure::usage(format!("--lost: the charter has no daemon {name}"))
                .help("write agent/NAME or coordinator/ID; `quorate charter show` lists them"));
        }
    }
    let is_open = lagging.iter().any(|it| !args.lost.contains(&it.name));
    if is_open && may_ask(args, env) && lagging.iter().all(|it| it.is_silent) {
        env.printer.say(format!(
            "There is no answer from {}. The upgrade can go on without them, but an agent that is \
             left out loses its key, and its host must join again.",
            upgrade::names(lagging)
        ));
        if env.agrees("Are their hosts lost for good?")? {
            return Ok(lagging.iter().map(|it| it.name.clone()).collect());
        }
    }
    Ok(args.lost.clone())
}

/// Returns the clusters whose automatic failover the operator lets lose data, by option or at a prompt.
fn lossy(charter: &Charter, args: &UpgradeArgs, env: &Env) -> Result<Vec<ClusterId>, Failure> {
    let mut lossy = args.allow_failover_loss.clone();
    // With the option, the operator has decided, or repeats the first signer's command.
    let asks = lossy.is_empty() && may_ask(args, env);
    let playbooks = review::playbooks(&args.submission.playbooks, charter)?;
    for cluster in failing_over(charter, &playbooks) {
        if lossy.contains(cluster) {
            continue;
        }
        env.printer.say(format!(
            "Cluster {cluster} fails over automatically. After the upgrade it does so only if no write \
             can be lost, as with synchronous replication. With asynchronous replication it waits for \
             the operators, unless you allow that loss with {ALLOW_LOSS} {cluster}."
        ));
        if asks && env.agrees(&format!("May an automatic failover of {cluster} lose writes?"))? {
            lossy.push(cluster.clone());
        }
    }
    Ok(lossy)
}

fn may_ask(args: &UpgradeArgs, env: &Env) -> bool {
    args.submission.confirmation.confirm.is_none() && env.can_ask()
}
