//! `quorate declare-dead`: leads from a lost quorum to a cluster of full size.
//!
//! Each turn derives the stage from the deployment and its mailboxes, and does what these keys can do.
//! A run keeps no progress on its machine, so it can be interrupted and repeated.

mod admission;
mod attested;
mod consent;
mod coordinators;
mod decisions;
mod growth;
mod materials;
mod remote;
mod reporter;
mod restore;
mod screen;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use quorate_attest::charter::Charter;
use quorate_attest::id::{CharterId, ClusterId, Digest, KeyName, MemberId};
use quorate_attest::preflight::AcceptedLoss;
use quorate_attest::proposal::Param;
use quorate_attest::remediation::Kind;
use quorate_attest::shell;
use quorate_proto::error_code::ErrorCode;
use quorate_proto::names::last;
use quorate_proto::planner::{Agenda, ClusterState, Renderer};
use tokio::time::Instant;

use self::attested::Attested;
use self::reporter::{Reporter, Turn};
use self::restore::Restore;
pub use self::restore::{RestoreOptions, Source, restore};
use crate::failure::exit::{CommandResult, Exit};
use crate::failure::{Failure, LocalReason};
use crate::files;
use crate::guide::confirm::Confirm;
use crate::guide::console::Console;
use crate::guide::intent::typed_param;
use crate::guide::limits::Limits;
use crate::guide::recovery_plan;
use crate::guide::report::{Next, Place};
use crate::guide::submission::Known;
use crate::session::Session;

/// The time for which a failure that usually passes, such as an election, is tried again.
const RETRY_FOR: Duration = Duration::from_secs(30);
/// The alternative to every step that gives the lost hosts up.
const START_THEM: &str =
    "If the lost hosts can come back soon, start them instead: nothing is lost then.";

/// The options of `declare-dead`, whose help describes them.
#[derive(Debug, Default)]
#[allow(missing_docs, reason = "the fields are the flags of the command")]
pub struct Options {
    pub cluster: Option<ClusterId>,
    pub powered_off: Vec<String>,
    pub stays_off: Vec<String>,
    pub keys: Vec<PathBuf>,
    pub no_wait: bool,
    pub reason: String,
    pub accept_loss: Option<AcceptedLoss>,
    pub params: Vec<Param>,
    pub own_ca: bool,
    pub suspend: bool,
    pub new_plan: bool,
    pub details: bool,
    pub abort: Vec<PathBuf>,
    pub survivor_destroyed: bool,
    pub fingerprints: Vec<Digest>,
    pub confirm: Confirm,
    /// The limit of each wait.
    pub limit: Duration,
    pub deployment: Option<PathBuf>,
}

impl Options {
    /// Returns the limits on a vote for a proposal of `kind`. Only the loss concerns a rejoin too.
    fn limits(&self, kind: Kind) -> Limits {
        let mut limits = Limits { accept_loss: self.accept_loss, ..Limits::default() };
        if kind == Kind::DeclareDead {
            limits.params.clone_from(&self.params);
            limits.off = self.powered_off.iter().chain(&self.stays_off).cloned().collect();
        }
        limits
    }
}

/// Does what is due on this machine. The reports go to `reports`, and all else to `console`.
pub async fn run(args: &Options, reports: &dyn Console, console: &dyn Console) -> CommandResult {
    let mut reporter = Reporter::new(args, reports);
    let session = console.session()?;
    let cluster = cluster(args, &session, console).await?;
    reporter.cluster = Some(cluster.clone());
    let memory = RunMemory::default();
    let guide =
        Guide { args, console, session: &session, cluster, restore: None, reporter, memory };
    Box::pin(guide.lead()).await
}

/// Returns the named cluster, or else the context's, or else the only one.
async fn cluster(
    args: &Options,
    session: &Session,
    console: &dyn Console,
) -> Result<ClusterId, Failure> {
    if let Some(cluster) = args.cluster.as_ref().or(session.context.cluster.as_ref()) {
        return Ok(cluster.clone());
    }
    let charter = match session.charter().await {
        Err(failure) if failure.kind == Exit::NoQuorum => {
            recovery_plan::pinned(console)?.ok_or(failure)?
        }
        charter => charter?,
    };
    if let [only] = charter.cluster.as_slice() {
        return Ok(only.name.clone());
    }
    let names = Vec::from_iter(charter.cluster.iter().map(|line| line.name.as_str()));
    Err(Failure::usage(format!("there are several clusters: {}", names.join(", ")))
        .help("name one: quorate declare-dead CLUSTER; `quorate status` shows which is down"))
}

/// The progress of one run, which keeps it from repeating a step.
#[derive(Default)]
struct RunMemory {
    has_quorum: bool,
    has_planned: bool,
    /// The coordinators that this run has found suspended through their mailboxes.
    survivors: Vec<u64>,
    /// The terms of the plan that an operator has last agreed to.
    agreed: Vec<String>,
    /// The charters of the posted plans that do not continue the survivors' log.
    false_plans: Vec<CharterId>,
    /// Whether this run has asked for the stopped members' disks.
    has_read_disks: bool,
    /// The undecided proposals and the newest declaration at the start of this turn.
    known: Known,
    /// The id of each proposal whose outcome is awaited, by its target.
    awaited: BTreeMap<String, String>,
    /// The targets for which this run has proposed, or followed a proposal to its end.
    targets: BTreeSet<String>,
    /// The proposals that each key has approved.
    votes: BTreeSet<(String, PathBuf)>,
    /// The spare proposals that this run has tried to withdraw.
    withdrawn: BTreeSet<String>,
    /// Whether this run has waited for an outcome.
    has_followed: bool,
    /// The targets of the rejoins that `--confirm` covers even after a wait.
    rejoins: BTreeSet<String>,
    /// Whether a declaration has taken effect. The rejoins are then left to another run.
    has_recovered: bool,
    growth: growth::Progress,
    /// The start of the wait for the agents' reports to catch up.
    settling: Option<Instant>,
    /// Whether that wait began while the cluster still seemed to serve.
    has_watched: bool,
}

/// The cluster at one turn, and what the planner makes of it.
struct Outlook {
    state: ClusterState,
    agenda: Agenda,
    renderer: Renderer,
}

impl Outlook {
    fn summary(&self) -> String {
        self.renderer.summary(&self.state, self.agenda.plan.as_ref())
    }

    /// Returns the planned steps, without the declaration that this command proposes itself.
    fn advice(&self) -> Vec<Next> {
        self.agenda.other_steps().map(|step| Next::advised(step, &self.renderer)).collect()
    }
}

fn names(members: &[MemberId]) -> Vec<String> {
    members.iter().map(ToString::to_string).collect()
}

/// Returns the operators of `charter` whose signature would still count: one for each party, if it has
/// parties.
fn unsigned(charter: &Charter, has_signed: impl Fn(&KeyName) -> bool) -> Vec<&str> {
    let mut parties = charter.parties_of(charter.full_operators().filter(|name| has_signed(name)));
    let others = charter.full_operators().filter(|name| !has_signed(name));
    let counting = others.filter(|name| charter.party_of(name).is_none_or(|it| parties.insert(it)));
    counting.map(KeyName::as_str).collect()
}

/// One run on an operator's machine.
struct Guide<'a> {
    args: &'a Options,
    console: &'a dyn Console,
    session: &'a Session,
    cluster: ClusterId,
    /// The restore that this run leads, instead of a recovery.
    restore: Option<&'a Restore>,
    reporter: Reporter<'a>,
    memory: RunMemory,
}

impl Guide<'_> {
    async fn lead(mut self) -> CommandResult {
        let mut failing: Option<Instant> = None;
        loop {
            let turn = if let Some(restore) = self.restore {
                Box::pin(self.restore_turn(restore)).await
            } else if self.memory.has_quorum {
                Box::pin(self.with_quorum()).await
            } else {
                Box::pin(self.without_quorum()).await
            };
            match turn {
                Ok(Turn::End(exit)) => return Ok(exit),
                Ok(Turn::Again) => failing = None,
                Err(failure) => {
                    let since = failing.get_or_insert_with(Instant::now);
                    if !self.may_pass(&failure) || since.elapsed() > RETRY_FOR {
                        return Err(self.reporter.with_same_command(failure));
                    }
                    // The coordinators may have lost their quorum since the first look.
                    let has_begun =
                        !self.memory.awaited.is_empty() || !self.memory.targets.is_empty();
                    self.memory.has_quorum &= has_begun || failure.kind != Exit::NoQuorum;
                    if !self.memory.has_quorum {
                        self.notice_loss();
                    }
                    self.reporter.note(format!("trying again: {}", failure.message));
                    tokio::time::sleep(reporter::POLL * 4).await;
                }
            }
        }
    }

    /// Returns whether `failure` comes from an election, a changed count of members, another operator's
    /// proposal, or a daemon that has only just started.
    fn may_pass(&self, failure: &Failure) -> bool {
        let has_quorum = self.memory.has_quorum;
        let is_starting = if has_quorum {
            self.memory.growth.has_newcomers
        } else {
            self.reporter.has_reported()
        };
        let is_starting = is_starting
            || (!has_quorum && !self.memory.survivors.is_empty() && failure.kind == Exit::NoQuorum);
        failure.reason == ErrorCode::ExpectationFailed.reason()
            || failure.reason == LocalReason::NotKnownYet.word()
            || (failure.kind == Exit::NoQuorum && (has_quorum || is_starting))
            || (failure.kind == Exit::Precondition && is_starting)
    }

    /// Gives the reports about a loss their full time, however late the loss shows.
    fn notice_loss(&mut self) {
        if std::mem::take(&mut self.memory.has_watched) {
            self.memory.settling = None;
        }
    }

    /// Returns whether to look again before a conclusion, because the agents' reports lag.
    fn is_settling(&mut self) -> bool {
        self.is_settling_for(if self.memory.targets.is_empty() { 10 } else { 30 })
    }

    fn is_settling_for(&mut self, seconds: u64) -> bool {
        let since = self.memory.settling.get_or_insert_with(Instant::now);
        since.elapsed() < Duration::from_secs(seconds)
    }

    fn own_name(&self) -> Option<KeyName> {
        self.session.identity.as_ref().map(|it| it.key_name())
    }

    /// Returns the keys to sign with and their names. The caller's own is first.
    fn keys(&self) -> Result<Vec<(PathBuf, KeyName)>, Failure> {
        let mut paths = self.args.keys.clone();
        if paths.is_empty() {
            let folder = self.session.context.identity.as_ref().map(|it| it.join("key.pem"));
            paths.push(folder.filter(|it| it.exists()).ok_or_else(|| {
                Failure::usage("the next step needs an operator's signing key")
                    .help("add --context NAME or --key FILE")
            })?);
        }
        let mut keys = Vec::new();
        for path in paths {
            let name = files::read_public(&path)?.name().clone();
            keys.push((path, name));
        }
        let own = self.own_name();
        keys.sort_by_key(|(_, name)| Some(name) != own.as_ref());
        Ok(keys)
    }

    /// Returns the step in which the operator `name` runs this command.
    fn by_operator(&self, name: &str, why: &str) -> Next {
        let mut line = self.reporter.line();
        if self.session.context.contexts.iter().any(|context| context == name) {
            line = line.option("--context", name);
        }
        Next::new(Place::Operator, Some(name), why, &line)
            .answered(self.reporter.answers(&Attested::NONE))
    }

    /// Returns the step in which the caller runs this command again, and is asked again.
    fn by_caller(&self, why: &str) -> Next {
        self.by_caller_as(self.reporter.line(), why)
    }

    /// Like [`Self::by_caller`], for a `line` that has further options.
    fn by_caller_as(&self, line: shell::Command, why: &str) -> Next {
        let line = line
            .options("--context", self.console.options().context)
            .options("--key", self.args.keys.iter().map(|it| it.display()))
            .options("--accept-loss", self.args.accept_loss)
            .options("--deployment", self.args.deployment.iter().map(|it| it.display()));
        let line = if self.args.own_ca { line.flag("--own-ca") } else { line };
        // The line of a restore has its backup as the argument.
        let is_option = |it: &&Param| self.restore.is_none() || it.key.as_str() != "backup";
        let params = self.args.params.iter().filter(is_option).map(typed_param);
        let line = line.options("--param", params);
        let name = self.own_name();
        let name = name.as_ref().map(|it| last(it.as_str()));
        Next::new(Place::Operator, name, why, &line)
            .answered(self.reporter.answers(&Attested::NONE))
    }

    /// Returns a step for each of the operators `names`, of whom the first `needed` must run it.
    fn by_each(&self, names: &[&str], needed: usize, why: &str) -> Vec<Next> {
        let step = |(at, name): (usize, &&str)| {
            let why = if at < needed { why } else { "Or another operator does:" };
            self.by_operator(last(name), why).optional(at >= needed)
        };
        names.iter().enumerate().map(step).collect()
    }
}
