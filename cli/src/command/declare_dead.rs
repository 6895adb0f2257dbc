//! `quorate declare-dead`: leads from a lost quorum to a cluster of full size.
//!
//! Each turn derives the stage from the deployment and from the files in the current directory, and
//! does what this machine and these keys can do. A run can therefore be interrupted and repeated.

mod attested;
mod consent;
mod coordinators;
mod decisions;
mod growth;
mod new_host;
mod report;
mod survivor;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_attest::id::{ClusterId, KeyName, NetworkName};
use quorate_attest::preflight::AcceptedLoss;
use quorate_attest::proposal::Param;
use quorate_attest::shell;
use quorate_ops::deployment::HostPort;
use quorate_ops::failure::{Failure, FailureKind};
use quorate_ops::files::{self, COORDINATOR_CONFIG};
use quorate_ops::join::MemberName;
use quorate_ops::session::Session;
use quorate_proto::error_code::ErrorCode;
use quorate_proto::identity::Role;
use tokio::time::Instant;

use self::attested::Attested;
use self::report::{Next, Place, Reporter, Turn};
use self::survivor::Survivor;
use super::join::approve::DeploymentArg;
use super::join::newcomer::{parse_agent, parse_coordinator};
use super::recover_declaration::parse_param;
use super::recover_settlement;
use crate::args::Confirmation;
use crate::confirm::can_ask;
use crate::env::Env;
use crate::exit::CommandResult;
use crate::output::time::parse_span;
use crate::view::last;

/// The limit of each wait, unless `--wait` gives another.
const WAIT_DEFAULT: Duration = Duration::from_secs(15 * 60);
/// The time for which a failure that usually passes, such as an election, is tried again.
const RETRY_FOR: Duration = Duration::from_secs(30);

/// Arguments of `declare-dead`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  quorate declare-dead shop
  quorate declare-dead shop --context ben
  quorate declare-dead shop --powered-off n2,n3 --confirm=shop --no-wait -o json

If the lost hosts can come back soon, start them instead: nothing is lost.

Each run does what is due on this machine, and prints who runs what next and which file to copy. It
is safe to interrupt and to repeat. If the coordinators have lost their quorum too, it recovers them
first. Once the cluster serves, it joins new hosts and rejoins their members. Its files are in the
current directory, and hold no secret.

A host that a fence device reports as off needs no attestation; this command powers nothing off. For
any other, the survivor waits until an old permission to start has expired (64 s by default), unless
both operators attest with --stays-off, or at the prompt, that nothing can boot it in the meantime.

--confirm, --powered-off, --stays-off and --suspend answer only what is due when a run begins, and
the rejoins of the members that are dead then. It asks again for anything that comes up later.")]
pub(crate) struct Args {
    /// The guarded cluster; optional if there is only one
    cluster: Option<ClusterId>,
    /// Attest that these members' hosts are powered off, and that their members do not run until the
    /// survivor has restarted; a paused or disconnected host is not off
    #[arg(long, value_delimiter = ',', value_name = "MEMBER,…")]
    powered_off: Vec<String>,
    /// Attest that these members' hosts, former ones too, are powered off and STAY off until the survivor
    /// has started. If that holds for all, the survivor does not wait; if one boots, two clusters may take writes
    #[arg(long, value_delimiter = ',', value_name = "MEMBER,…")]
    stays_off: Vec<String>,
    #[command(flatten)]
    confirmation: Confirmation,
    /// An operator's key; repeat it to sign for several [default: key.pem of the identity]
    #[arg(long = "key", value_name = "FILE")]
    keys: Vec<PathBuf>,
    /// The limit of each wait [default: 15m]
    #[arg(long, num_args = 0..=1, require_equals = true, value_name = "SPAN",
        value_parser = parse_span)]
    wait: Option<Option<Duration>>,
    /// Exit instead of waiting for another operator or host; a decision that needs nobody else is
    /// still followed
    #[arg(long)]
    no_wait: bool,
    /// The reason of the declaration, which becomes part of the log
    #[arg(long, value_name = "SENTENCE", default_value = "quorum lost")]
    reason: String,
    /// The most data that may be lost: N, unknown, N+unknown or any [default: the loss that is shown]
    #[arg(long, value_name = "LOSS")]
    accept_loss: Option<AcceptedLoss>,
    /// A parameter of the declaration, such as bump-revision=N for clients like Kubernetes
    #[arg(long = "param", value_name = "KEY=VALUE", value_parser = parse_param)]
    params: Vec<Param>,
    #[command(flatten)]
    deployment: DeploymentArg,
    /// Issue no certificates; the new hosts get theirs from your own authority
    #[arg(long)]
    own_ca: bool,
    /// On a surviving coordinator's host: its configuration
    #[arg(long, value_name = "FILE", help_heading = "Lost coordinators")]
    config: Option<PathBuf>,
    /// Suspend that host without a prompt; --confirm does not imply it
    #[arg(long, help_heading = "Lost coordinators")]
    suspend: bool,
    /// A file from `recover abort`, one per survivor of a plan that this key signed
    #[arg(long, value_name = "FILE", help_heading = "Lost coordinators")]
    abort: Vec<PathBuf>,
    /// Attest that the survivors of a plan that this key signed before are destroyed
    #[arg(long, help_heading = "Lost coordinators")]
    survivor_destroyed: bool,
    /// On a new host: its member, with the client address unless that is unchanged
    #[arg(long, value_name = "MEMBER[=HOST:PORT]", value_parser = parse_agent,
        conflicts_with_all = ["config", "suspend"], help_heading = "New host")]
    join: Option<(MemberName, Option<HostPort>)>,
    /// The deployment's network, such as example.org/prod
    #[arg(long, value_name = "NAME", requires = "join", help_heading = "New host")]
    network: Option<NetworkName>,
    /// Also run a coordinator at this address [default port: 7700]
    #[arg(long, value_name = "HOST[:PORT]", value_parser = parse_coordinator, requires = "join",
        help_heading = "New host")]
    coordinator: Option<HostPort>,
    /// The directory for the new keys and folders [default: quorate-MEMBER]
    #[arg(long, value_name = "DIR", requires = "join", help_heading = "New host")]
    into: Option<PathBuf>,
}

impl Args {
    fn limit(&self) -> Duration {
        self.wait.flatten().unwrap_or(WAIT_DEFAULT)
    }
}

/// Returns the directory of the files that the machines exchange.
fn here() -> &'static Path {
    Path::new("")
}

pub(crate) async fn run(args: &Args, env: &Env) -> CommandResult {
    let mut inner = env.clone();
    inner.printer = env.printer.nested();
    // A stale read would hide a lost quorum.
    inner.global.connection.stale = false;
    let mut reporter = Reporter::new(args, env.printer);
    if let Some(member) = &args.join {
        return new_host::run(member, args, &mut reporter).await;
    }
    let session = inner.session();
    let identity = session.as_ref().ok().and_then(|session| session.identity.as_ref());
    let is_operator = identity.is_some_and(|it| it.role() == Role::Operator);
    let installed = Path::new(COORDINATOR_CONFIG);
    let is_host = args.suspend || (session.is_err() && installed.exists());
    let config = args.config.as_deref().or(is_host.then_some(installed));
    let host = config.map(|config| Survivor::open(config, args)).transpose()?;
    let may_sign = is_operator && (can_ask() || args.confirmation.confirm.is_some());
    let host = match host {
        Some(host) if !may_sign => return Box::pin(host.run(&mut reporter, &inner)).await,
        host => host,
    };
    let session = session?;
    let cluster = cluster(args, &session, &inner).await?;
    reporter.cluster = Some(cluster.clone());
    let memory = Memory::default();
    let guide = Guide { args, env: &inner, session: &session, cluster, host, reporter, memory };
    Box::pin(guide.lead()).await
}

/// Returns the named cluster, or else the context's, or else the only one.
async fn cluster(args: &Args, session: &Session, env: &Env) -> Result<ClusterId, Failure> {
    if let Some(cluster) = args.cluster.as_ref().or(session.context.cluster.as_ref()) {
        return Ok(cluster.clone());
    }
    let charter = match session.charter().await {
        Err(failure) if failure.kind == FailureKind::NoQuorum => {
            recover_settlement::pinned(env)?.ok_or(failure)?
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
struct Memory {
    has_quorum: bool,
    has_planned: bool,
    /// The id of each proposal whose outcome is awaited, by its target.
    awaited: BTreeMap<String, String>,
    /// The targets for which this run has proposed, or followed a proposal to its end.
    targets: BTreeSet<String>,
    /// The proposals that each key has approved.
    votes: BTreeSet<(String, PathBuf)>,
    /// Whether this run has waited for an outcome.
    has_followed: bool,
    /// The targets of the rejoins that `--confirm` covers even after a wait.
    rejoins: BTreeSet<String>,
    /// Whether a declaration has taken effect. The rejoins are then left to another run.
    has_recovered: bool,
    /// The operator who drafted an amendment that this run signed, and who also proposes the rejoins.
    drafter: Option<String>,
    /// Whether this run passed an amendment on to an operator, whose run then waits to vote.
    has_second: bool,
    /// Whether new hosts were starting during this run.
    has_newcomers: bool,
    /// The start of the wait for the agents' reports to catch up.
    settling: Option<Instant>,
}

/// One run on an operator's machine.
struct Guide<'a> {
    args: &'a Args,
    /// The environment of the commands that it runs as its steps.
    env: &'a Env,
    session: &'a Session,
    cluster: ClusterId,
    /// This machine, if it is a surviving coordinator's host too.
    host: Option<Survivor<'a>>,
    reporter: Reporter<'a>,
    memory: Memory,
}

impl Guide<'_> {
    async fn lead(mut self) -> CommandResult {
        let mut failing: Option<Instant> = None;
        loop {
            let turn = if self.memory.has_quorum {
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
                        return Err(report::with_same_command(failure));
                    }
                    // The coordinators may have lost their quorum since the first look.
                    let has_begun =
                        !self.memory.awaited.is_empty() || !self.memory.targets.is_empty();
                    self.memory.has_quorum &= has_begun || failure.kind != FailureKind::NoQuorum;
                    self.reporter.note(format!("trying again: {}", failure.message));
                    tokio::time::sleep(report::POLL * 4).await;
                }
            }
        }
    }

    /// Returns whether `failure` comes from an election, a changed count of members, or a daemon that
    /// has only just started.
    fn may_pass(&self, failure: &Failure) -> bool {
        let has_quorum = self.memory.has_quorum;
        let is_starting =
            if has_quorum { self.memory.has_newcomers } else { self.reporter.has_reported() };
        failure.reason == ErrorCode::ExpectationFailed.reason()
            || (failure.kind == FailureKind::NoQuorum && (has_quorum || is_starting))
            || (failure.kind == FailureKind::Precondition && is_starting)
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
        let contexts = self.env.global.connection.context.iter();
        let line = contexts.fold(line, |line, it| line.option("--context", it));
        let line = self.args.keys.iter().fold(line, |line, it| line.option("--key", it.display()));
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
