//! Runs drills, on request or on schedule.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::agent_statement::FactKind;
use quorate_attest::charter::Charter;
use quorate_attest::drill::{Approval, DrillReport, Rehearsal, Restored, Standing};
use quorate_attest::id::Sentence;
use quorate_attest::key::NoteSigner;
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::preflight::printable;
use quorate_member::host::clock::span;
use quorate_platform::blocking;
use tokio::time::Instant;

use super::{Reports, rehearse_restore};
use crate::adapters::Adapters;
use crate::config::DrillConfig;
use crate::log::trust::View;
use crate::remediations::data::{Backups, Progress};
use crate::signal::Surroundings;

/// The time between two looks for a request, or for votes.
const POLL: Duration = Duration::from_secs(1);
/// The time that observers have to vote.
const VOTE_WITHIN: Duration = Duration::from_secs(60);
/// The time that the other observers have once the votes suffice.
const STRAGGLERS: Duration = Duration::from_secs(30);
/// The longest wait for the first scheduled drill, and after a failed one.
const RETRY: Span = Span::from_secs(3_600);

/// The task that runs this agent's drills.
pub(crate) struct DrillRunner {
    pub(crate) around: Surroundings,
    pub(crate) signer: Arc<NoteSigner>,
    pub(crate) adapters: Adapters,
    pub(crate) backups: Backups,
    pub(crate) config: DrillConfig,
    pub(crate) reports: Reports,
}

impl DrillRunner {
    pub(crate) async fn run(self) {
        let agent = self.adapters.agent();
        let (mut standing, mut next, mut has_begun) = (self.standing().await, None, false);
        loop {
            if !has_begun && !agent.is_unstarted() {
                (standing, next) = self.begin().await;
                has_begun = true;
            }
            self.publish(standing, None);
            tokio::time::sleep(POLL).await;
            let is_requested = self.reports.is_requested();
            let is_due = next.is_some_and(|next| self.around.clock.now() >= next);
            // A drill could fail for the member's outage, and be repeated only an hour later.
            if !is_requested
                && (!is_due || agent.is_member_down() || agent.view().is_upgrade_pending())
            {
                continue;
            }
            let Some(passed) = Box::pin(self.drill_unless_busy(standing)).await else { continue };
            standing = self.standing().await;
            next = self.next(self.around.clock.now(), passed);
            self.publish(standing, None);
            if is_requested && self.files(|reports| reports.end_request()).await.is_none() {
                // The request cannot be removed, and would repeat the drill at once.
                tokio::time::sleep(VOTE_WITHIN).await;
            }
        }
    }

    /// Starts the first drill's deadline. Returns the standing, and the time of the next drill.
    async fn begin(&self) -> (Standing, Option<LogTime>) {
        let now = self.around.clock.now();
        let since = if self.config.is_configured {
            self.files(move |reports| reports.begin(now)).await
        } else {
            None
        };
        let standing = self.standing().await;
        let next = match standing.last {
            Some(last) => self.next(last.finished, last.passed),
            None => self.next(since.unwrap_or(now), false),
        };
        (standing, next)
    }

    fn next(&self, after: LogTime, passed: bool) -> Option<LogTime> {
        let every = self.config.every?;
        Some(after.saturating_add(if passed { every } else { every.min(RETRY) }))
    }

    /// Runs one drill and returns whether it passed; `None` if it had to yield to a decision.
    async fn drill_unless_busy(&self, mut standing: Standing) -> Option<bool> {
        let mut views = self.around.view.clone();
        let is_busy = |view: &View| {
            let cluster = view.history().and_then(|it| it.cluster(&self.around.cluster));
            cluster.is_some_and(|cluster| cluster.slot().is_some())
        };
        let view = views.borrow().clone();
        let charter = view.history().filter(|_| !is_busy(&view))?.charter();
        standing.running = true;
        self.publish(standing, None);
        let mut report = self.blank(charter);
        let decided = async { views.wait_for(is_busy).await.is_ok() };
        let problem = tokio::select! {
            done = Box::pin(self.drill(charter, standing, &mut report)) => done.err(),
            _ = decided => {
                tracing::info!("the drill yields to a decision, and starts again after it");
                return None;
            }
        };
        report.problem = problem.and_then(|why| sentence(&why));
        let failures = report.failures(charter);
        let (signed, charter) = (self.signer.signed(report), charter.clone());
        let path = self.files(move |reports| reports.write(&signed, &charter)).await;
        if failures.is_empty() {
            tracing::info!(?path, "the drill passed");
        } else {
            tracing::warn!(?path, ?failures, "the drill failed");
        }
        Some(failures.is_empty() && path.is_some())
    }

    fn blank(&self, charter: &Charter) -> DrillReport {
        DrillReport {
            origin: charter.origin.clone(),
            epoch: charter.epoch,
            charter: charter.id(),
            cluster: self.around.cluster.clone(),
            agent: self.around.name.clone(),
            started: self.around.clock.now(),
            backup: None,
            vote_time: Span::ZERO,
            restore_time: Span::ZERO,
            recovery_target: self.config.recovery_target,
            data_age_target: self.config.data_age_target,
            vote: Vec::new(),
            checked: None,
            problem: None,
        }
    }

    async fn drill(
        &self,
        charter: &Charter,
        standing: Standing,
        report: &mut DrillReport,
    ) -> Result<(), String> {
        if charter.is_upgrade_pending() {
            return Err("the charter's rules are too old to vote by; run `quorate upgrade`".into());
        }
        let backup = self.backups.latest().await.map_err(|why| why.to_string())?;
        let backup = backup.ok_or("there is no backup; take one with `quorate data backup`")?;
        let taken = LogTime::new(backup.manifest.created_ms).map_err(|why| why.to_string())?;
        report.backup =
            Some(Restored { digest: backup.digest, taken, bytes: backup.manifest.data_bytes });
        if backup.known_age().is_none() {
            let why = "the backup is dated in the future; check this host's clock, and take a new \
                       one with `quorate data backup`";
            return Err(why.to_owned());
        }
        let (agent, started) = (report.agent.clone(), report.started);
        let rehearsal = Rehearsal { agent, backup: backup.digest, started };
        self.publish(standing, Some(&rehearsal));
        (report.vote, report.vote_time) = self.collect(charter, &rehearsal).await;
        self.publish(standing, None);
        let (began, progress) = (Instant::now(), Progress::default());
        let verified = self.backups.verify(&backup, &progress).await;
        report.restore_time = span(began.elapsed());
        report.checked = sentence(&verified.map_err(|why| why.to_string())?.summary);
        let own = (&self.around.cluster, &self.around.member);
        let refused = |why| format!("a restore would be refused: {why}");
        let preflight = rehearse_restore(&self.adapters, charter, own, &backup).await;
        let obstacles = preflight.map_err(refused)?.obstacles();
        for obstacle in &obstacles {
            tracing::warn!(obstacle.name, obstacle.fact, "a restore would be refused");
        }
        // A report holds one sentence.
        let Some((first, more)) = obstacles.split_first() else { return Ok(()) };
        let more = match more.len() {
            0 => String::new(),
            count => format!(" (and {count} more in the agent's log)"),
        };
        Err(refused(format!("{}{more}: {}", first.name, first.fact)))
    }

    /// Collects approvals until all observers have voted, or the time is over. Also returns how long it
    /// took until they sufficed.
    async fn collect(&self, charter: &Charter, rehearsal: &Rehearsal) -> (Vec<Approval>, Span) {
        let (began, observers) = (Instant::now(), charter.observers(&self.around.cluster).count());
        let own = rehearsal.approve(charter, &self.signer).map(|(own, _)| own);
        let (mut votes, mut sufficed) = (Vec::from_iter(own), None);
        loop {
            let (count, waited) = (rehearsal.count(charter, &votes), began.elapsed());
            if count.as_ref().is_some_and(|it| it.is_enough) {
                sufficed.get_or_insert(waited);
            }
            let is_complete = count.is_some_and(|it| it.observers.len() >= observers);
            let limit = sufficed.map_or(VOTE_WITHIN, |at| (at + STRAGGLERS).min(VOTE_WITHIN));
            if is_complete || waited >= limit {
                return (votes, span(sufficed.unwrap_or(waited)));
            }
            tokio::time::sleep(POLL).await;
            let others = self.around.others(charter, FactKind::DrillVote).await;
            votes.extend(rehearsal.approvals(charter, &others));
            votes.sort();
            votes.dedup_by(|one, other| one.agent == other.agent);
        }
    }

    fn publish(&self, standing: Standing, asks: Option<&Rehearsal>) {
        let mut facts = if standing == Standing::default() { Vec::new() } else { standing.facts() };
        facts.extend(asks.and_then(Rehearsal::fact));
        self.around.signals.send_modify(|signals| signals.drill = facts);
    }

    async fn standing(&self) -> Standing {
        let overdue = self.config.overdue;
        self.files(move |reports| reports.standing(overdue)).await.unwrap_or_default()
    }

    /// Works on the drills' files, and logs a failure.
    async fn files<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Reports) -> io::Result<T> + Send + 'static,
    ) -> Option<T> {
        let reports = self.reports.clone();
        let done = blocking::run(move || work(&reports)).await.ok()?;
        done.inspect_err(|why| tracing::warn!(%why, "cannot use the folder of drills")).ok()
    }
}

fn sentence(text: &str) -> Option<Sentence> {
    printable(text, Sentence::BYTES_MAX).trim().parse().ok()
}
