//! `quorate data restore`: the declaration by which a backup replaces the data of every member.
//!
//! The first operator's run chooses the survivor and proposes. Any other run finds that proposal, shows
//! the same screen, and votes. The agents stop and return the other members by the same vote.

use std::path::PathBuf;

use quorate_attest::charter::Charter;
use quorate_attest::id::{ClusterId, Digest, MemberId};
use quorate_attest::log_time::Span;
use quorate_attest::preflight::AcceptedLoss;
use quorate_attest::shell;
use quorate_proto::error_code::ErrorCode;
use quorate_proto::names::{last, short};
use quorate_proto::pb::v1::{BackupStatus, DecisionState, MemberState, Proposal, ProposalState};
use quorate_proto::planner::{
    Agenda, BACKUP, ClusterState, Member, StopEvidence, backup_of, takes_precedence,
};
use quorate_systems as systems;

use super::reporter::{Reporter, Turn};
use super::{Guide, Options, RunMemory};
use crate::advice::read;
use crate::clock::{now_ms, timestamp_ms};
use crate::failure::Failure;
use crate::failure::exit::{CommandResult, Exit};
use crate::guide::console::Console;
use crate::guide::intent::parse_param;
use crate::guide::snapshot::Snapshot;
use crate::guide::submission::Known;
use crate::guide::tally::operators_needed;
use crate::proposal::fetch;

/// The time after a restore in which a repeated command is taken to mean that one.
const MEANT_FOR: Span = Span::from_secs(3_600);

/// The data that a restore brings back.
#[derive(Debug, Clone)]
pub enum Source {
    /// One of Quorate's backups, or a snapshot that another operator has sent.
    Digest(Digest),
    /// A snapshot that the system's own tool has made.
    File(PathBuf),
}

/// The choices of the operator who restores.
pub(super) struct Restore {
    /// The data; `None` for whatever is proposed, or else the newest verified backup.
    digest: Option<Digest>,
    snapshot: Option<Snapshot>,
    member: Option<MemberId>,
    is_again: bool,
}

impl Restore {
    /// Returns the digest that the operator has named, or else that of the `stranded` proposal.
    fn meant(&self, stranded: Option<&Proposal>) -> Option<String> {
        let proposed = stranded.and_then(backup_of).map(str::to_owned);
        self.digest.map(|it| it.to_string()).or(proposed)
    }
}

/// The options of `data restore` that `declare-dead` lacks.
#[derive(Debug)]
pub struct RestoreOptions {
    /// The data, unless it is whatever is proposed, or else the newest verified backup.
    pub source: Option<Source>,
    /// The member that starts first.
    pub member: Option<MemberId>,
    /// Whether to propose a restore that seems to repeat the last one.
    pub again: bool,
}

/// Restores the cluster of `args`.
pub async fn restore(
    (mut args, RestoreOptions { source, member, again }): (Options, RestoreOptions),
    reports: &dyn Console,
    console: &dyn Console,
) -> CommandResult {
    let (digest, snapshot) = match source {
        None => (None, None),
        Some(Source::Digest(digest)) => (Some(digest), None),
        Some(Source::File(path)) => {
            let snapshot = Snapshot::read(path).await?;
            (Some(snapshot.digest), Some(snapshot))
        }
    };
    if args.params.iter().any(|param| param.key.as_str() == BACKUP) {
        return Err(
            Failure::usage("--param backup does not apply").help("give the digest as the argument")
        );
    }
    // As a parameter of the caller, it limits every vote.
    args.params.extend(digest.map(|it| parse_param(&format!("{BACKUP}={it}"))).transpose()?);
    let session = console.session()?;
    let charter = session.charter().await.map_err(without_coordinators)?;
    let cluster = session.cluster(args.cluster.as_ref(), &charter)?;
    check_system(&charter, &cluster)?;
    let mut reporter = Reporter::new(&args, reports);
    reporter.cluster = Some(cluster.clone());
    let restore = Restore { digest, snapshot, member, is_again: again };
    let guide = Guide {
        args: &args,
        console,
        session: &session,
        cluster,
        restore: Some(&restore),
        reporter,
        memory: RunMemory { has_quorum: true, ..RunMemory::default() },
    };
    Box::pin(guide.lead()).await.map_err(without_coordinators)
}

fn without_coordinators(failure: Failure) -> Failure {
    if failure.kind != Exit::NoQuorum {
        return failure;
    }
    failure.help("start the coordinators; if most are lost, run `quorate declare-dead` first")
}

/// Refuses a cluster that Quorate does not restore as a whole.
fn check_system(charter: &Charter, cluster: &ClusterId) -> Result<(), Failure> {
    let Some(line) = charter.cluster(cluster) else { return Ok(()) };
    if systems::declaration(line.adapter.as_str()).is_none_or(|it| it.backup_method.is_none()) {
        let message = format!("the members of {} are restored one at a time", line.adapter);
        return Err(Failure::usage(message)
            .help("on the member's host, `quorate data list` prints the command"));
    }
    if charter.is_watched(cluster) {
        let message = format!("{cluster} is only watched, so Quorate changes none of its data");
        return Err(Failure::usage(message).help(
            "restore it with the system's own tools, which Quorate then reports; or arm it first",
        ));
    }
    Ok(())
}

/// Refuses a command that names other data than `proposal`, which restores `backup`. Its caller may have
/// voted for that already, so no later vote would show the difference.
fn other_data(proposal: &Proposal, backup: &str) -> Failure {
    if proposal.state() == ProposalState::Decided {
        let message = format!("the operators have decided to restore {backup} instead");
        return Failure::known(ErrorCode::SlotBusy, message)
            .help("`quorate data restore` without an argument follows that restore");
    }
    let by = last(&proposal.proposer);
    let veto = shell::quorate("proposal veto").argument(short(&proposal.id));
    let veto = veto.option("--reason", "other data");
    Failure::known(
        ErrorCode::SlotBusy,
        format!("{by} has proposed to restore other data: {backup}"),
    )
    .help(format!("to restore yours instead, run `{veto}`, and repeat this command"))
}

/// Returns the one of several restores on which all operators vote.
fn foremost(restores: Vec<&Proposal>) -> Option<&Proposal> {
    restores.into_iter().reduce(|first, it| if takes_precedence(it, first) { it } else { first })
}

impl Guide<'_> {
    /// Takes one turn of a restore.
    pub(super) async fn restore_turn(&mut self, restore: &Restore) -> Result<Turn, Failure> {
        let charter = self.session.charter().await?;
        let state = Box::new(Box::pin(read::state(self.session, &charter, &self.cluster)).await?);
        let mut agenda = Box::new(Agenda::of(&state));
        if self.memory.has_recovered {
            return self.conclude_restore(&agenda).await;
        }
        let answers = &state.answers;
        self.memory.known = Known::of(answers);
        let restores = answers.running.iter().chain(&answers.proposals);
        let restores = restores.filter(|it| backup_of(it).is_some());
        // One that waits for a silent agent is replaced, but only by a run that begins afterwards.
        let (stranded, pursued): (Vec<_>, Vec<_>) = restores.partition(|it| state.is_stranded(it));
        let stranded = foremost(stranded);
        let target = format!("cluster:{}", self.cluster);
        let Some(first) = foremost(pursued) else {
            if self.memory.awaited.is_empty() && self.memory.targets.is_empty() {
                let meant = restore.meant(stranded);
                let done = self.done_already(restore, meant.as_deref(), &state, &agenda);
                if let Some(id) = Box::pin(done).await? {
                    self.memory.awaited.insert(target.clone(), id);
                    return Box::pin(self.follow(target)).await;
                }
                let proposing = self.propose_restore(restore, stranded, &charter, &state, &agenda);
                return Box::pin(proposing).await;
            }
            // The proposal of this run has ended before this run could look at it.
            if self.memory.awaited.is_empty() {
                return Err(Failure::known(
                    ErrorCode::ProposalClosed,
                    "the restore has ended already, or waits for a silent agent",
                )
                .help("`quorate proposal list` shows which"));
            }
            return Box::pin(self.follow(target)).await;
        };
        agenda.spare.retain(|it| it.id != first.id);
        Box::pin(self.withdraw_spare(&agenda, &charter)).await?;
        let backup = backup_of(first).unwrap_or_default();
        if restore.digest.is_some_and(|digest| digest.to_string() != backup) {
            return Err(other_data(first, backup));
        }
        let line = shell::quorate("data restore").argument(backup);
        self.reporter.own_line = Some(if answers.has_other_clusters {
            line.option("--cluster", &self.cluster)
        } else {
            line
        });
        self.memory.awaited.insert(target.clone(), first.id.clone());
        if Box::pin(self.vote(first)).await? {
            Ok(Turn::Again)
        } else if operators_needed(first) > 0 {
            Box::pin(self.ask_for_votes(first, &charter)).await
        } else {
            Box::pin(self.follow(target)).await
        }
    }

    /// Returns the proposal of the last restore, if this run only repeats its command. A second restore
    /// would give up every write since the first.
    async fn done_already(
        &self,
        restore: &Restore,
        meant: Option<&str>,
        state: &ClusterState,
        agenda: &Agenda,
    ) -> Result<Option<String>, Failure> {
        let last = state.answers.declarations.first().filter(|_| !restore.is_again);
        let Some(last) = last.filter(|it| it.state() == DecisionState::Effective && !it.rollback)
        else {
            return Ok(None);
        };
        let (_, proposal) = fetch(self.session, &last.proposal_id).await?;
        let Some(backup) = backup_of(&proposal) else { return Ok(None) };
        let age = Span::from_secs(
            now_ms().saturating_sub(timestamp_ms(last.time.as_ref()).unwrap_or(0)) / 1_000,
        );
        if !meant.map_or(age < MEANT_FOR, |digest| digest == backup) {
            return Ok(None);
        }
        // The result of that restore says nothing about a cluster that has lived, or failed, since.
        if age >= MEANT_FOR || !agenda.serves {
            let message = format!("{} was restored to {backup} {} ago", self.cluster, age.words());
            return Err(Failure::usage(message).help("for another restore, add --again"));
        }
        self.console.explain(&format!(
            "{} was restored to {backup} {} ago, so this proposes nothing. For another restore, add --again.",
            self.cluster,
            age.words()
        ));
        Ok(Some(last.proposal_id.clone()))
    }

    /// Chooses the data and the survivor, shows the screen, and proposes, perhaps in place of `stranded`.
    async fn propose_restore(
        &mut self,
        restore: &Restore,
        stranded: Option<&Proposal>,
        charter: &Charter,
        state: &ClusterState,
        agenda: &Agenda,
    ) -> Result<Turn, Failure> {
        if agenda.is_unsure && self.is_settling() {
            return self.reporter.pause().await;
        }
        if agenda.serves && !agenda.dead.is_empty() && agenda.dead.len() + 1 == state.members.len()
        {
            let grow = shell::quorate("declare-dead").argument(&self.cluster);
            return Err(Failure::known(
                ErrorCode::RuleRefused,
                "a survivor that runs alone cannot be restored",
            )
            .help(format!("first bring one other member back, with `{grow}`")));
        }
        // A missing key must show before a snapshot is sent.
        self.keys()?;
        if let Some(Proposal { id, .. }) = stranded {
            self.console.explain(&format!(
                "Proposal {} waits for an agent that has fallen silent. If that host is only \
                 restarting, wait for it and repeat this command. Otherwise this replaces it.",
                short(id)
            ));
        }
        let (survivor, digest) = Box::pin(self.choose(restore, stranded, state)).await?;
        let declare = state.going_on_from(survivor);
        if let Some(snapshot) = &restore.snapshot {
            Box::pin(snapshot.send(&survivor.status, self.args.limit, self.session, self.console))
                .await?;
        }
        let attested = declare.stopped_by(StopEvidence::Attested);
        let are_silent =
            state.members.iter().all(|it| !it.has_agent() || !attested.contains(&it.id));
        let saved = (are_silent && !attested.is_empty())
            .then(|| charter.survivor_wait_seconds(&self.cluster));
        let mut intent = self.declaring(&declare);
        // A cluster that serves takes writes during the vote, so no number would cover the loss.
        intent.accept_loss = self.args.accept_loss.or(agenda.serves.then_some(AcceptedLoss::Any));
        intent.params.extend(restore.digest.is_none().then(|| format!("{BACKUP}={digest}")));
        Box::pin(self.open_declaration(intent, saved, charter, agenda)).await
    }

    /// Returns the member that starts first, and the digest of its new data.
    async fn choose<'s>(
        &self,
        restore: &Restore,
        stranded: Option<&Proposal>,
        state: &'s ClusterState,
    ) -> Result<(&'s Member, String), Failure> {
        let listed = self.session.client.cluster_readings().await?;
        let read = listed.iter().filter(|it| it.cluster == self.cluster.as_str());
        let read = Vec::from_iter(read.flat_map(|it| &it.members));
        let offered = |member: &Member| -> Option<&BackupStatus> {
            let status = read.iter().find(|it| it.member == member.id.as_str())?.backups.as_ref();
            status.filter(|it| !it.restorable.is_empty())
        };
        let is_wanted = |it: &Member| restore.member.as_ref().is_none_or(|name| *name == it.id);
        let able =
            state.members.iter().filter(|it| is_wanted(it) && it.has_agent() && !it.status.removed);
        let able = Vec::from_iter(able);
        let newest = able.iter().filter_map(|it| offered(it));
        let newest =
            newest.max_by_key(|it| it.restorable_taken.map(|time| (time.seconds, time.nanos)));
        let digest = restore.meant(stranded).or_else(|| newest.map(|it| it.restorable.clone()));
        let survivor = able.into_iter().min_by_key(|it| {
            // Each host may have a store of its own.
            let has_it = offered(it).is_some_and(|own| Some(&own.restorable) == digest.as_ref())
                || stranded.is_some_and(|proposal| {
                    backup_of(proposal) == digest.as_deref()
                        && proposal.executors.contains(&it.status.agent)
                });
            let is_out = !it.status.tombstoned_by.is_empty() || it.is_held;
            (is_out, !has_it, it.status.health() != MemberState::Up)
        });
        let survivor = survivor.ok_or_else(|| {
            let which =
                restore.member.as_ref().map(|name| format!(" named {name}")).unwrap_or_default();
            Failure::known(
                ErrorCode::UnknownTarget,
                format!("no member{which} has an agent that runs"),
            )
            .help("start the agent of one member; `quorate status` lists them")
        })?;
        let digest = digest.ok_or_else(|| {
            Failure::usage("no agent reports a verified backup").help(
                "name a snapshot's file, or a digest that `quorate data list` shows on a member's host",
            )
        })?;
        Ok((survivor, digest))
    }

    /// Reports the end, once the coordinators see the cluster serve.
    async fn conclude_restore(&mut self, agenda: &Agenda) -> Result<Turn, Failure> {
        let is_returning = agenda.dead.iter().any(|it| !agenda.lost.contains(it));
        if (!agenda.serves && self.is_settling()) || (is_returning && self.is_settling_for(5)) {
            return self.reporter.pause().await;
        }
        if !agenda.serves {
            let summary = format!(
                "The restore has taken effect, but {} is not seen to serve; `quorate status` has the next step.",
                self.cluster
            );
            return self.reporter.end(("failed", summary), Vec::new(), Exit::Negative);
        }
        if !agenda.dead.is_empty() {
            // Lost hosts are replaced as after any declaration.
            self.reporter.own_line = None;
            return Box::pin(self.with_quorum()).await;
        }
        let (cluster, budget) = (&self.cluster, self.budget_note().await);
        let summary = format!(
            "Cluster {cluster} is restored. Each member's old data is set aside on its host.{budget}"
        );
        self.reporter.end(("done", summary), Vec::new(), Exit::Ok)
    }
}
