//! `declare-dead` by `force-new-cluster`: the one survivor starts as a single-node cluster, once.
//!
//! ```text
//! every precondition holds ─► stop ─► forensic copy ─► the others are still silent
//!     ─► one permission offered ─► complete the log ─► start through the gate, which raises the revision
//!     ─► it is the only voter and leads ─► correct its peer URL, free space (if needed)
//!     ─► it holds the witness's keys and takes a write
//! ```
//!
//! A crash between two of these steps repeats none: the executor probes, and a survivor that has
//! not started by then never starts under this decision. A member that shows a sign of life during
//! the copy ends the declaration, and the survivor starts normally.

use std::time::Duration;

use quorate_attest::agent_statement::{Answer, Effect};
use tokio::time::Instant;
use tonic::Code;

use super::act::Declaration;
use super::client::CallFailed;
use super::intact::is_compacted;
use super::measure::{KeyspaceSummary, MemberState, revision_of};
use super::{EtcdAdapter, Liveness};
use crate::action::{Execution, Measure, MeasuredEffect, Order, Precondition, Prepared, Witness};
use crate::member::service::Service;
use crate::member::text::list;
use crate::member::wait::Wait;
use crate::remediations::declare::survivor::{Survivor, copy_time};

const POLL: Duration = Duration::from_millis(50);
/// The timeout of one call.
const ASK: Duration = Duration::from_secs(1);
/// The timeout of the test write, which may include a login.
const WRITE: Duration = Duration::from_secs(3);
/// The time that the survivor gets to shut down. Without a quorum it has nothing to finish, and would
/// wait for its clients' requests to time out. A busy survivor therefore uses all of this time.
/// Service managers take whole seconds.
const STOP_GRACE: Duration = Duration::from_secs(1);

impl EtcdAdapter {
    pub(super) async fn declare(
        &self,
        declared: &Declaration,
        prepared: &Prepared,
        order: &Order,
    ) -> Execution {
        let end = Instant::now() + order.deadline + order.copy;
        let service = match self.may_stop(declared, prepared, order).await {
            Ok(service) => service,
            Err(why) => return Execution::refused(why),
        };
        let copies = Box::pin(self.copies_with_log()).await;
        let survivor = Survivor { service, copies: &copies, permits: &self.permits };
        let revision = revision_of(&prepared.witness).unwrap_or(0);
        let kept = self.data_to_keep(revision).await;
        let raise = match declared.raise {
            Some(least) => Some(self.choose_raise(revision, least).await),
            None => None,
        };
        let recover = async {
            let silent = self.silent(declared.ended().collect(), ASK);
            let start = |end| async move {
                raise.map_or(Ok(()), |raise| raise.request(&self.copies.data_dir))?;
                let log = self.complete_log().await;
                self.start_and_lead(service, end).await.map(|alone| (alone, log))
            };
            match survivor.start_alone(order, STOP_GRACE, silent, start).await {
                Ok(((mut alone, log), done)) => {
                    self.note_fork(kept, raise, order).await;
                    let moved = self.correct_peer_urls(&mut alone).await;
                    let raised = raise.map(|raise| format!("revision raised by {}", raise.by));
                    let done: Vec<String> =
                        [Some(done), log, raised, moved].into_iter().flatten().collect();
                    let done = done.join("; ");
                    match self.repair(service, prepared, &alone, end).await {
                        Ok(more) => Execution::applied(format!("{done}{more}")),
                        Err(why) => Execution::failed(format!("{done}; {why}")),
                    }
                }
                Err(failed) if failed.answer == Answer::Failed => failed,
                // It may have started alone.
                Err(unknown) => {
                    self.note_fork(kept, raise, order).await;
                    unknown
                }
            }
        };
        match order.unless_abandoned(recover).await {
            Some(done) => done,
            None => survivor.abandon().await,
        }
    }

    /// Checks every precondition again, for the fenced members too.
    ///
    /// The answer is never `AlreadyApplied`: a survivor that already leads was started without this
    /// declaration's permission.
    async fn may_stop(
        &self,
        declared: &Declaration,
        prepared: &Prepared,
        order: &Order,
    ) -> Result<&Service, String> {
        if declared.survivor != self.member {
            let survivor = &declared.survivor;
            return Err(format!("{survivor} survives, this agent is beside {}", self.member));
        }
        let examined = Box::pin(self.examine(declared, declared.ended().collect(), ASK)).await;
        let preflight = examined.map_err(|refused| refused.to_string())?.preflight;
        Precondition::require(&preflight.preconditions)?;
        if KeyspaceSummary::of_witness(&prepared.witness).is_none() {
            return Err("the witness has no key count; propose the declaration again".to_owned());
        }
        let needed = copy_time(preflight.needed_bytes.unwrap_or(0));
        if order.copy < needed {
            return Err(format!(
                "the decision's window leaves {} s for a forensic copy that takes about {} s; \
                 propose the declaration again with a larger --param work-ms=N, \
                 or lower action.execute_ms",
                order.copy.as_secs(),
                needed.as_secs()
            ));
        }
        self.service.as_ref().ok_or_else(|| "this agent cannot start etcd".to_owned())
    }

    /// Starts the member and waits until it is the only voter and leads.
    pub(super) async fn start_and_lead(
        &self,
        service: &Service,
        end: Instant,
    ) -> Result<MemberState, String> {
        self.forget_peers()?;
        service.start().await?;
        loop {
            let seen = match self.membership(WRITE).await {
                Ok(now) if now.is_alone() && now.leads() => return Ok(now),
                Ok(now) => now.quorum(),
                Err(why) => why,
            };
            if !service.is_starting_or_running().await {
                return Err("the process ended during its start; see etcd's log".to_owned());
            }
            let late = format!("it did not become the only voter and leader in time: {seen}");
            Wait::until(end, POLL).again_or(late).await?;
        }
    }

    /// Frees space where needed. That discards history, so the keys are compared with the witness first.
    pub(super) async fn repair(
        &self,
        service: &Service,
        prepared: &Prepared,
        alone: &MemberState,
        end: Instant,
    ) -> Result<String, String> {
        let written = self.write(prepared).await;
        let is_full = written.is_err_and(|failed| failed.has(Code::ResourceExhausted));
        let was = KeyspaceSummary::of_witness(&prepared.witness);
        let Some(was) = was.filter(|_| is_full) else {
            return Ok(String::new());
        };
        let within = end.saturating_duration_since(Instant::now());
        let held = self.holds(was, alone.revision, within).await.map_err(|(_, why)| why)?;
        let freed = self.free_space(&service.launch().await?, end).await;
        Ok(format!("; {held}; {}", freed.map_err(|it| format!("cannot free space: {it}"))?))
    }

    /// Verifies that the survivor is the only voter, holds the witness's keys and takes a write.
    pub(super) async fn verify_declaration(
        &self,
        declared: &Declaration,
        prepared: &Prepared,
        deadline: Duration,
    ) -> MeasuredEffect {
        let end = Instant::now() + deadline;
        let Some(was) = KeyspaceSummary::of_witness(&prepared.witness) else {
            return MeasuredEffect::unmeasured("the witness cannot be read");
        };
        if declared.restores && !self.is_restored(prepared) {
            let (after, difference) = (Witness::default(), "the backup is not in place".to_owned());
            return MeasuredEffect { effect: Effect::Ineffective, after, difference };
        }
        // Comparing the keys scans them all, so it is not repeated once it has passed.
        let mut held = None;
        loop {
            let verdict = match self.membership(WRITE).await {
                Ok(now) => {
                    let judged = self.judge(declared, prepared, (was, &now), &mut held, end);
                    let (effect, difference) = Box::pin(judged).await;
                    let held = held.as_ref().map(|held| Measure::Value(held.clone()));
                    let after =
                        now.witness().with("compared", held.unwrap_or(Measure::Unreachable));
                    MeasuredEffect { effect, after, difference }
                }
                Err(why) => {
                    let after = Witness::default().with("member", Measure::Unreachable);
                    if !self.runs().await {
                        let difference = "the survivor does not run".to_owned();
                        return MeasuredEffect { effect: Effect::Ineffective, after, difference };
                    }
                    MeasuredEffect { effect: Effect::Inconclusive, after, difference: why }
                }
            };
            let settled = matches!(verdict.effect, Effect::Effective | Effect::Harmful);
            if settled || !self.runs().await || !Wait::until(end, POLL).again().await {
                return verdict;
            }
        }
    }

    pub(super) async fn runs(&self) -> bool {
        match &self.service {
            Some(service) => service.is_starting_or_running().await,
            None => false,
        }
    }

    async fn judge(
        &self,
        declared: &Declaration,
        prepared: &Prepared,
        (was, now): (KeyspaceSummary, &MemberState),
        held: &mut Option<String>,
        end: Instant,
    ) -> (Effect, String) {
        let is_alone = now.is_alone() && now.leads();
        if !is_alone && now.revision >= was.revision {
            return (Effect::Ineffective, now.quorum());
        }
        let compared = match held.clone() {
            Some(compared) if now.revision >= was.revision => compared,
            Some(_) | None => {
                let within = end.saturating_duration_since(Instant::now());
                match self.holds(was, now.revision, within).await {
                    Ok(compared) => held.insert(compared).clone(),
                    Err(failed) => return failed,
                }
            }
        };
        if let Some(beside) = self.beside(declared).await {
            return beside;
        }
        match self.write(prepared).await {
            Ok(true) => self.reused_revisions(declared, was, now).await.unwrap_or_else(|| {
                (Effect::Effective, format!("the only voter, and it takes writes; {compared}"))
            }),
            Ok(false) => (Effect::Ineffective, "what was written is not what is read".to_owned()),
            Err(failed) if failed.has(Code::ResourceExhausted) => {
                let next = "raise quota-backend-bytes, restart it and run `etcdctl alarm disarm`";
                (Effect::Ineffective, format!("it leads, but refuses writes: {failed}; {next}"))
            }
            Err(failed) => (Effect::Inconclusive, format!("the test write failed: {failed}")),
        }
    }

    /// Checks that a client which resumes at an old revision gets an error, if the declaration needs that.
    async fn reused_revisions(
        &self,
        declared: &Declaration,
        was: KeyspaceSummary,
        now: &MemberState,
    ) -> Option<(Effect, String)> {
        let is_far_enough = now.revision >= was.revision.saturating_add(declared.raise?);
        match self.own.get(&[b"quorate/verify/"], was.revision, WRITE).await {
            Err(failed) if !is_compacted(&failed) => {
                Some((Effect::Inconclusive, format!("an old revision cannot be read: {failed}")))
            }
            Err(_) if is_far_enough => None,
            Ok(_) | Err(_) => {
                let why = "its revision was not raised, so clients may miss changes; restart etcd's \
                           clients, and give the gate the agent's version of quorate";
                Some((Effect::Ineffective, why.to_owned()))
            }
        }
    }

    /// Looks for signs of life from the dead and the fenced. One with a leader is a second cluster.
    async fn beside(&self, declared: &Declaration) -> Option<(Effect, String)> {
        let answering = self.answering(declared.ended(), ASK).await;
        let effect = answering.values().filter_map(|one| match one {
            Liveness::WithLeader => Some(Effect::Harmful),
            Liveness::Alone | Liveness::Unknown => Some(Effect::Inconclusive),
            Liveness::No => None,
        });
        let split = effect.reduce(|one, other| if one == Effect::Harmful { one } else { other })?;
        let states = answering.iter().map(|(name, it)| format!("{name} {}", it.text()));
        Some((split, format!("beside the survivor, {}", list(states))))
    }

    async fn write(&self, prepared: &Prepared) -> Result<bool, CallFailed> {
        let digest = prepared.plan.digest.to_string();
        self.own.write_and_read(&format!("quorate/verify/{digest}"), &digest, WRITE).await
    }
}
