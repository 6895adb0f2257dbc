//! The options and searches of `ban` and `view-change`. Each continues the proposal for its act if there
//! is one, and otherwise opens it, so an interrupted run can be repeated.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use quorate_attest::charter::Charter;
use quorate_attest::id::ClusterId;
use quorate_attest::remediation::Kind;
use quorate_ops::failure::Failure;
use quorate_ops::guide::console::command_with;
use quorate_ops::guide::submission::Submission;
use quorate_ops::proposal::{fetch, list};
use quorate_ops::session::Session;
use quorate_proto::error_code::ErrorCode;
use quorate_proto::pb::v1::{
    ClusterReading, Expectations, ListActionsRequest, ListProposalsRequest, Proposal,
    ProposalState, View,
};

use crate::args::Confirmation;
use crate::command::parse::typed_words;
use crate::confirm;
use crate::exit::Exit;
use crate::output::time::parse_span;

/// Options of a command that leads through one decision.
#[derive(Debug, Clone, Args)]
pub(crate) struct Guiding {
    /// The key to sign with [default: key.pem of the identity]
    #[arg(long, value_name = "FILE")]
    pub key: Option<PathBuf>,
    /// Show what would happen, without changing anything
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

    pub(crate) fn submission(&self) -> Submission {
        Submission {
            key: self.key.clone(),
            dry_run: self.dry_run,
            expect: Expectations { answering: self.expect_answering, ..Expectations::default() },
            confirm: self.confirmation.confirm.clone(),
            wait: self.limit(),
            joins_earlier: true,
            ..Submission::default()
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

/// Gives a missing confirmation the typed command line with the flags that confirm it, and a
/// timeout or an unknown outcome the advice to repeat the command.
pub(in crate::command) fn with_next_step(failure: Failure) -> Failure {
    let mut words: Vec<String> = typed_words().collect();
    let flags = failure.metadata.get("flags").cloned();
    match flags.filter(|_| failure.kind == Exit::NotConfirmed) {
        Some(flags) => {
            words.retain(|word| !word.starts_with("--confirm"));
            let has_count = words.iter().any(|word| word.starts_with("--expect-answering"));
            let flags = flags.split(' ').take(if has_count { 1 } else { usize::MAX });
            failure.help(command_with(words, flags.map(str::to_owned)))
        }
        None if failure.kind == Exit::WaitTimedOut
            || failure.reason == ErrorCode::OutcomeUnknown.reason() =>
        {
            failure.help(command_with(words, []))
        }
        None => failure,
    }
}
