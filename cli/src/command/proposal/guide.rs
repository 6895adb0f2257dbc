//! The shared steps of the three decisions' commands. Each continues the proposal for its act if there
//! is one, and otherwise opens it, so an interrupted run can be repeated.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser};
use quorate_attest::charter::Charter;
use quorate_attest::id::ClusterId;
use quorate_attest::remediation::Kind;
use quorate_ops::failure::{Failure, FailureKind};
use quorate_ops::proposal::{fetch, list};
use quorate_ops::session::Session;
use quorate_ops::signing::Signer;
use quorate_proto::error_code::ErrorCode;
use quorate_proto::pb::v1::{
    ClusterReading, ListActionsRequest, ListProposalsRequest, Proposal, ProposalState, View,
};

use super::stage::is_undecided;
use super::{CreateArgs, Verb, danger_of, wait_for};
use crate::args::{Confirmation, Expect, Mutation, Submission, Wait};
use crate::command::parse::typed_words;
use crate::command::vote;
use crate::confirm::{self, Danger, Question};
use crate::env::Env;
use crate::exit::{CommandResult, Exit};
use crate::output::time::parse_span;
use crate::view::{last, next_votes, short};

/// Options of a command that leads through one decision.
#[derive(Debug, Clone, Args)]
pub(crate) struct Guiding {
    /// The key to approve with [default: key.pem of the identity]
    #[arg(long, value_name = "FILE")]
    pub key: Option<PathBuf>,
    /// Show what would be proposed, without changing anything
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub confirmation: Confirmation,
    /// Fail unless exactly this many members have answered recently
    #[arg(long, value_name = "N")]
    pub expect_answering: Option<u32>,
    /// Stop following after this time [default: follow to the end]
    #[arg(long, num_args = 0..=1, require_equals = true, value_name = "SPAN",
        value_parser = parse_span)]
    pub wait: Option<Option<Duration>>,
    /// Return once your vote is cast; the same command later follows the decision
    #[arg(long, conflicts_with = "wait")]
    pub no_wait: bool,
}

impl Guiding {
    /// Returns the options for one vote by `key`, after which the caller follows the decision itself.
    pub(crate) const fn one_vote(key: PathBuf, confirmation: Confirmation) -> Self {
        let key = Some(key);
        Self {
            key,
            dry_run: false,
            confirmation,
            expect_answering: None,
            wait: None,
            no_wait: true,
        }
    }

    /// Returns how long to follow, or `None` not to.
    pub(crate) fn limit(&self) -> Option<Duration> {
        (!self.no_wait && !self.dry_run).then(|| self.wait.flatten().unwrap_or(Duration::MAX))
    }

    /// Asks a person for what Quorate cannot know, because of `why`.
    ///
    /// # Errors
    /// There is no terminal or no answer. The help is the typed command with the `missing` words.
    pub(crate) fn ask(
        &self,
        why: &str,
        question: &str,
        missing: &[&str],
    ) -> Result<String, Failure> {
        if confirm::can_ask() {
            let answer = confirm::ask(&format!("{question} ({why}) "))?;
            if !answer.is_empty() {
                return Ok(answer);
            }
        }
        let is_confirmed = self.confirmation.confirm.is_some() || self.dry_run;
        let more = missing.iter().copied().chain((!is_confirmed).then_some("--confirm"));
        let command = command_with(typed_words().collect(), more.map(str::to_owned));
        Err(Failure::usage(format!("{why}; add {}", missing.join(" "))).help(command))
    }

    fn submission(&self, limit: Option<Duration>) -> Submission {
        Submission {
            mutation: Mutation { dry_run: self.dry_run, request_id: None },
            expect: Expect {
                expect_epoch: None,
                expect_leader: None,
                expect_token: None,
                expect_answering: self.expect_answering,
            },
            confirmation: self.confirmation.clone(),
            wait: Wait { wait: limit.map(Some) },
        }
    }
}

/// Returns the named cluster or the only one. The refusal of an unknown name lists the known ones.
pub(in crate::command) fn cluster(
    session: &Session,
    named: Option<&ClusterId>,
    charter: &Charter,
) -> Result<ClusterId, Failure> {
    let cluster = session.cluster(named, charter).map_err(|failure| {
        let more = ["--cluster", "NAME"].map(str::to_owned);
        failure.help(command_with(typed_words().collect(), more))
    })?;
    if charter.cluster(&cluster).is_some() {
        return Ok(cluster);
    }
    let known: Vec<&str> = charter.cluster.iter().map(|line| line.name.as_str()).collect();
    let why = format!("the charter has no cluster {cluster}; it has {}", known.join(", "));
    Err(Failure::usage(why).known_as(ErrorCode::UnknownTarget).with("name", cluster))
}

/// Returns the target for a member's name. A target with a prefix, such as `peer:`, stays as it is.
pub(in crate::command) fn target_of(
    typed: &str,
    charter: &Charter,
    cluster: &ClusterId,
) -> Result<String, Failure> {
    let name = typed.strip_prefix("member:").unwrap_or(typed);
    if name.contains(':') {
        return Ok(typed.to_owned());
    }
    let members: Vec<&str> = charter.members(cluster).map(|line| line.member.as_str()).collect();
    if members.contains(&name) {
        return Ok(format!("member:{name}"));
    }
    let why = format!("{cluster} has no member {name:?}; it has {}", members.join(", "));
    Err(Failure::usage(why).known_as(ErrorCode::UnknownTarget).with("name", name))
}

/// Returns the readings, alarms and bans of one cluster.
pub(in crate::command) async fn reading(
    session: &Session,
    cluster: &ClusterId,
) -> Result<ClusterReading, Failure> {
    let all = session.client.cluster_readings().await?;
    Ok(all.into_iter().find(|it| it.cluster == cluster.as_str()).unwrap_or_default())
}

/// Returns the first of [`find_all`] that `is_same` accepts.
pub(in crate::command) async fn find(
    session: &Session,
    cluster: &ClusterId,
    kind: Kind,
    is_same: impl Fn(&Proposal) -> bool,
) -> Result<Option<Proposal>, Failure> {
    Ok(find_all(session, cluster, kind).await?.into_iter().find(is_same))
}

/// Lists the proposals of `kind` that have not ended: the running one, then the approved and the open
/// ones. The oldest come first, so that all operators vote on the same.
pub(in crate::command) async fn find_all(
    session: &Session,
    cluster: &ClusterId,
    kind: Kind,
) -> Result<Vec<Proposal>, Failure> {
    // The undecided ones are read first, so that one that is decided meanwhile is not missed.
    let request = ListProposalsRequest {
        cluster: cluster.to_string(),
        states: vec![ProposalState::Open.into(), ProposalState::Approved.into()],
        kind: kind.to_string(),
        consistency: session.consistency,
        view: View::Full.into(),
        ..ListProposalsRequest::default()
    };
    let mut all = list(session, request, usize::MAX).await?.proposals;
    all.sort_by_key(|proposal| (proposal.state() == ProposalState::Open, proposal.opened));
    let request =
        ListActionsRequest { cluster: cluster.to_string(), consistency: session.consistency };
    let actions = session.client.list_actions(request).await?.actions;
    let running = actions.into_iter().filter_map(|action| action.decision);
    for decision in running.filter(|decision| decision.kind == kind.as_str()) {
        all.insert(0, fetch(session, &decision.proposal_id).await?.1);
    }
    Ok(all)
}

/// The grammar of `proposal create` alone.
#[derive(Parser)]
struct Create {
    #[command(flatten)]
    args: CreateArgs,
}

/// Parses `words` as the arguments of `proposal create`.
pub(in crate::command) fn creation(words: Vec<String>) -> Result<CreateArgs, Failure> {
    let parsed = Create::try_parse_from(std::iter::once("create".to_owned()).chain(words));
    parsed.map(|create| create.args).map_err(|error| {
        let error = error.to_string();
        Failure::usage(error.lines().next().unwrap_or_default().trim_start_matches("error: "))
    })
}

/// Opens and approves a proposal as `proposal create` does, and follows it.
pub(in crate::command) async fn open(
    mut create: CreateArgs,
    guiding: &Guiding,
    env: &Env,
) -> CommandResult {
    (create.approve, create.key) = (true, guiding.key.clone());
    create.submit = guiding.submission(guiding.limit());
    Box::pin(super::run(Verb::Create(Box::new(create)), env)).await
}

/// Approves a proposal from [`find`] unless this key has done so, and follows it.
pub(in crate::command) async fn resume(
    session: &Session,
    proposal: &Proposal,
    guiding: &Guiding,
    env: &Env,
) -> CommandResult {
    let Proposal { id, kind, target, proposer, .. } = proposal;
    let (name, by) = (short(id), last(proposer));
    env.printer.explain(format!("{kind} {target} is already proposed as {name}, by {by}."));
    if is_undecided(proposal) && !guiding.dry_run {
        Box::pin(approve_once(session, proposal, guiding, env)).await?;
    }
    if let Some(limit) = guiding.limit() {
        return wait_for(session, id, limit, env).await;
    }
    let (_, shown) = fetch(session, id).await?;
    env.printer.print(&shown)?;
    let votes = next_votes(&shown, &session.context.contexts);
    if shown.state() == ProposalState::Open && !votes.is_empty() {
        env.printer.say("Next, for each operator whose vote is missing:");
        votes.iter().for_each(|vote| env.printer.say(format!("  {vote}")));
    }
    Ok(Exit::Ok)
}

async fn approve_once(
    session: &Session,
    shown: &Proposal,
    guiding: &Guiding,
    env: &Env,
) -> Result<(), Failure> {
    let signer = Signer::of(guiding.key.as_deref(), &session.context)?;
    let mut approvers = shown.tally.iter().flat_map(|tally| &tally.approved);
    if approvers.any(|voter| voter.name == signer.name().as_str()) {
        return Ok(());
    }
    let (text, _) = fetch(session, &shown.id).await?;
    // Its parameters may differ from what this operator typed. `vote approve` itself asks only
    // before what is irreversible.
    if danger_of(text.kind.class()) < Danger::Irreversible {
        let mut impact = vec![format!("reason      {}", text.reason.to_text())];
        impact.extend(text.param.iter().map(|param| format!("param       {param}")));
        let (cluster, act) =
            (text.cluster.to_string(), format!("approve {} {}", text.kind, text.target));
        let question = Question { danger: Danger::Cluster, cluster, act, impact, answering: None };
        question.settle(&guiding.confirmation, None, &env.printer)?;
    }
    Box::pin(approve(&shown.id, guiding, env)).await
}

/// Approves the proposal `id` as `vote approve` does, without following it.
pub(in crate::command) async fn approve(
    id: &str,
    guiding: &Guiding,
    env: &Env,
) -> Result<(), Failure> {
    let cast = vote::CastArgs::on(id.to_owned(), guiding.key.clone(), guiding.submission(None));
    match vote::run(vote::Verb::Approve(cast), env).await {
        // The other votes were enough, or the proposal has ended; what follows says which.
        Err(failure) if failure.reason == ErrorCode::ProposalClosed.reason() => Ok(()),
        voted => voted.map(drop),
    }
}

/// Gives a missing confirmation the typed command line with the flags that confirm it, and a
/// timeout or an unknown outcome the advice to repeat the command.
pub(in crate::command) fn with_next_step(failure: Failure) -> Failure {
    let mut words: Vec<String> = typed_words().collect();
    let flags = failure.metadata.get("flags").cloned();
    match flags.filter(|_| failure.kind == FailureKind::NotConfirmed) {
        Some(flags) => {
            words.retain(|word| !word.starts_with("--confirm"));
            let has_count = words.iter().any(|word| word.starts_with("--expect-answering"));
            let flags = flags.split(' ').take(if has_count { 1 } else { usize::MAX });
            failure.help(command_with(words, flags.map(str::to_owned)))
        }
        None if failure.kind == FailureKind::WaitTimedOut
            || failure.reason == ErrorCode::OutcomeUnknown.reason() =>
        {
            failure.help(command_with(words, []))
        }
        None => failure,
    }
}

/// Returns the command line of `words` with `more` added, before a `--` if there is one.
pub(in crate::command) fn command_with(
    mut words: Vec<String>,
    more: impl IntoIterator<Item = String>,
) -> String {
    let rest = words.split_off(words.iter().position(|word| word == "--").unwrap_or(words.len()));
    let program = std::iter::once("quorate".to_owned());
    quorate_attest::shell::command(program.chain(words).chain(more).chain(rest))
}
