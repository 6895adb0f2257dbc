//! `quorate restart`: planned restarts, one member at a time.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use quorate_attest::charter::Charter;
use quorate_attest::id::{ClusterId, MemberId, Sentence};
use quorate_attest::proposal::PLANNED_PARAM;
use quorate_attest::remediation::Kind;
use quorate_attest::shell;
use quorate_attest::text::Statement as _;
use quorate_node::observe::STOPPED_FACT;
use quorate_proto::pb::v1::{GetStatusRequest, MemberState, MemberStatus, OpenProposalRequest};

use super::{Draft, open, open_draft, wait_for};
use crate::Done;
use crate::args::Confirmation;
use crate::command::Env;
use crate::confirm::{Danger, Question};
use crate::connect::Session;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::time::parse_span;
use crate::signing::{Signer, sentence};
use crate::view::{next_votes, short};

/// Arguments of `restart`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  quorate restart n2 --reason 'new certificate'
  quorate restart --all --reason 'upgrade to 3.5.17' --confirm

Each member is restarted by its own decision, and must pass its stability window before the next one.
The command stops at the first member that is refused or fails, and prints how to continue.")]
pub(crate) struct RestartArgs {
    /// Members to restart, in this order
    #[arg(value_name = "MEMBER", required_unless_present = "all", value_delimiter = ',',
        value_parser = parse_member)]
    members: Vec<MemberId>,
    /// Restart every member that is not dead, removed or held; failing ones first
    #[arg(long, conflicts_with = "members")]
    all: bool,
    /// The guarded cluster; optional if there is only one
    #[arg(long, value_name = "NAME")]
    cluster: Option<ClusterId>,
    /// The reason, in any language, up to 1,000 characters
    #[arg(long, value_name = "SENTENCE")]
    reason: String,
    /// How long each restart may wait for votes, floors and budgets
    #[arg(long, value_name = "SPAN", default_value = "1m", value_parser = parse_span)]
    expires: Duration,
    /// How long to wait for each outcome beyond that
    #[arg(long, value_name = "SPAN", default_value = "10m", value_parser = parse_span)]
    outcome_timeout: Duration,
    /// The key to sign your votes with [default: key.pem of the identity]
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    #[command(flatten)]
    confirmation: Confirmation,
}

fn parse_member(word: &str) -> Result<MemberId, String> {
    word.strip_prefix("member:").unwrap_or(word).parse().map_err(|error| format!("{error}"))
}

/// The inputs that all steps share.
struct Rollout<'a> {
    args: &'a RestartArgs,
    env: &'a Env,
    session: Session,
    signer: Signer,
    cluster: ClusterId,
    reason: Sentence,
}

/// Restarts the members in turn, and stops at the first that does not come back.
pub(crate) async fn run(args: RestartArgs, env: &Env) -> Done {
    let session = env.session()?;
    let charter = session.charter().await?;
    let rollout = Rollout {
        args: &args,
        env,
        signer: Signer::of(args.key.as_deref(), &session.context)?,
        cluster: session.cluster(args.cluster.as_ref(), &charter)?,
        reason: sentence("--reason", &args.reason, &charter)?,
        session,
    };
    let members = rollout.members(&charter).await?;
    let act = format!("restart {}, one at a time", names(&members));
    let (danger, cluster) = (Danger::Local, rollout.cluster.to_string());
    let question = Question { danger, cluster, act, impact: Vec::new(), answering: None };
    question.settle(&args.confirmation, None, &env.printer)?;
    for (at, member) in members.iter().enumerate() {
        env.printer.say(format!("restarting {member} ({} of {})", at + 1, members.len()));
        let done = Box::pin(rollout.step(member)).await;
        if !matches!(done, Ok(Exit::Ok)) {
            rollout.explain_stop(&members[..at], member, &members[at + 1..]);
            return done;
        }
    }
    env.printer.say(format!("restarted {}", names(&members)));
    Ok(Exit::Ok)
}

fn names(members: &[MemberId]) -> String {
    members.iter().map(MemberId::as_str).collect::<Vec<_>>().join(", ")
}

impl Rollout<'_> {
    /// Returns the members in the order of their restarts. All are checked before the first one stops.
    async fn members(&self, charter: &Charter) -> Result<Vec<MemberId>, Failure> {
        let (session, cluster) = (&self.session, self.cluster.as_str());
        let request = GetStatusRequest { consistency: session.consistency, with_hashes: false };
        let clusters = session.client.get_status(request).await?.clusters;
        let found = clusters.into_iter().find(|it| it.name == cluster);
        let mut all = found.map(|it| it.members).unwrap_or_default();
        let facts = session.newest_facts(cluster, "").await?;
        let obstacle = |it: &MemberStatus| {
            let mut stops = facts.iter().filter(|fact| fact.key == STOPPED_FACT);
            if !it.tombstoned_by.is_empty() || it.removed {
                Some("is dead or removed; `quorate proposal create rejoin` brings it back")
            } else if stops.any(|fact| fact.values.first() == Some(&it.member)) {
                Some("is held; run `quorate agent release` on its host")
            } else {
                it.agent.is_empty().then_some("has no agent that could restart it")
            }
        };
        let mut members = self.args.members.clone();
        for (at, member) in members.iter().enumerate() {
            let why = match all.iter().find(|it| it.member == member.as_str()) {
                None => Some("is not a member of this cluster; `quorate status` lists them"),
                Some(_) if members[..at].contains(member) => Some("is named twice"),
                Some(status) => obstacle(status),
            };
            if let Some(why) = why {
                return Err(Failure::usage(format!("nothing was restarted: {member} {why}")));
            }
        }
        if self.args.all {
            // The floors may refuse a healthy member while another one is failing.
            all.sort_by_key(|it| it.health() == MemberState::Up);
            for status in &all {
                match obstacle(status) {
                    Some(why) => self.env.printer.say(format!("skipped: {} {why}", status.member)),
                    None => members.extend(status.member.parse::<MemberId>().ok()),
                }
            }
        }
        if members.is_empty() {
            return Err(Failure::usage(format!("{cluster} has no member in service"))
                .help("quorate status"));
        }
        if !charter.is_v2() {
            self.env.printer.say(
                "under rules version 1 each restart needs a second operator's vote, and waits for \
                 budgets and cooldowns: give a longer --expires, or run `quorate charter next --upgrade`",
            );
        }
        Ok(members)
    }

    /// Opens and approves the restart of one member, and waits for its outcome.
    async fn step(&self, member: &MemberId) -> Done {
        let Self { args, env, session, signer, .. } = self;
        let invalid = |_| Failure::usage(format!("{member} cannot be a target"));
        let draft = Draft {
            kind: Kind::Restart,
            target: format!("member:{member}").parse().map_err(invalid)?,
            cluster: self.cluster.clone(),
            reason: self.reason.clone(),
            incident: None,
            params: format!("{PLANNED_PARAM} yes").parse().into_iter().collect(),
            executors: Vec::new(),
            evidence: Vec::new(),
            expires: Some(args.expires),
        };
        // An amendment may have taken effect since the last step.
        let charter = session.charter().await?;
        let proposal = open_draft(draft, &charter, open::proposer(session)?)?;
        let request = OpenProposalRequest {
            text: proposal.text().into_bytes(),
            request_id: uuid::Uuid::new_v4().to_string(),
            ..OpenProposalRequest::default()
        };
        let mut response = session.client.open_proposal(request).await?;
        open::approve(&proposal, signer, session, &mut response, env).await?;
        if let Some(shown) = response.proposal.as_ref().filter(|_| !charter.is_v2()) {
            next_votes(shown, &session.context.contexts).iter().for_each(|it| env.printer.say(it));
        }
        let id = proposal.id().to_string();
        let done = wait_for(session, &id, args.expires.saturating_add(args.outcome_timeout), env);
        let exit = done.await?;
        if exit != Exit::Ok {
            let show = shell::quorate("proposal show").argument(short(&id));
            env.printer.say(format!("details: {show}"));
        }
        Ok(exit)
    }

    /// Prints what has been restarted, and the commands that continue.
    fn explain_stop(&self, done: &[MemberId], failed: &MemberId, rest: &[MemberId]) {
        let printer = &self.env.printer;
        let command = |first: Option<&MemberId>| {
            let members = first.into_iter().chain(rest);
            let command = members.fold(shell::quorate("restart"), |all, one| all.argument(one));
            command.option("--cluster", &self.cluster).option("--reason", &self.args.reason)
        };
        let done = if done.is_empty() { "none".to_owned() } else { names(done) };
        printer.say(format!("stopped at {failed}; restarted before it: {done}"));
        printer.say(format!(
            "Check `quorate status` and remove the cause. To retry {failed} and continue:"
        ));
        printer.say(format!("  {}", command(Some(failed))));
        if !rest.is_empty() {
            printer.say(format!("To continue without {failed}:"));
            printer.say(format!("  {}", command(None)));
        }
    }
}
