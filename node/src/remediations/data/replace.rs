//! Executes and verifies an action on a member's data.
//!
//! ```text
//! preconditions ─► build and check the new data ─► stop ─► exchange ─► start ─► it serves
//!                        │ fails                                                  │ fails
//!                  nothing changed                                    stop, put the old data back
//! ```

use std::time::Duration;

use quorate_attest::agent_statement::Effect;
use quorate_attest::preflight::ACCEPT_LOSS_PARAM;
use quorate_attest::reading::{Reading, Role};
use quorate_member::host::patience;
use quorate_member::primitive::{Precondition, Witness};
use quorate_member::probe;
use quorate_member::service::{MANAGERS, Service};
use tokio::time::Instant;

use super::error::on_a_thread;
use super::examine::{EXPECTED, EXPECTED_HISTORY, RAN};
use super::request::Request;
use super::stage::Job;
use super::swap::Swap;
use super::{Data, measure};
use crate::action::{Execution, Interruption, MeasuredEffect, Order, Prepared};

pub(super) const POLL: Duration = Duration::from_millis(250);
/// The time limit of one measurement.
pub(super) const ASK: Duration = Duration::from_secs(5);
/// The time for which a started member must keep serving.
pub(super) const STABLE: Duration = Duration::from_secs(2);
const TOO_SLOW: &str = "the new data was not ready within the decision's window; propose it again \
                        with --param work-ms=MILLISECONDS";

/// A member that does not serve its new data.
enum ServeError {
    Stopped,
    Silent,
    /// It serves a position below the expected one, or an unknown one.
    Behind(String),
}

impl ServeError {
    fn into_text(self) -> String {
        match self {
            Self::Stopped => "the member does not run; see its log".to_owned(),
            Self::Silent => "the member runs but does not answer".to_owned(),
            Self::Behind(fact) => fact,
        }
    }
}

impl Data {
    pub(super) async fn replace(&self, prepared: &Prepared, order: &Order) -> Execution {
        let end = Instant::now() + order.deadline / 4 + order.copy;
        let (request, kept) = match self.recheck(prepared).await {
            Ok(checked) => checked,
            Err(why) => return Execution::refused(why),
        };
        let Some(swap) = self.directory.swap_of(&prepared.witness) else {
            return Execution::refused(format!(
                "this agent is beside {}, not beside the target",
                self.member
            ));
        };
        let mut job = Job { request, prepared, order, swap, kept, signing: Vec::new(), end };
        if let Request::Replay { expected, .. } = &job.request {
            return self.replay(&job, self.replayed(expected)).await;
        }
        job.signing = match self.signing_files(&job.request, ASK).await {
            Ok(files) => files,
            Err(why) => return Execution::refused(why),
        };
        let Some(service) = &self.service else {
            return Execution::refused(format!("configure {MANAGERS}"));
        };
        // A repair copies the data, which must not change meanwhile.
        let is_repair = job.request == Request::Repair;
        let least = if is_repair { self.least_repaired(&job) } else { expected(&prepared.witness) };
        if is_repair && let Err(why) = service.stop().await {
            return Execution::unknown(why);
        }
        if let Err(why) = self.stage_in_time(&job).await {
            if is_repair {
                let state = self.start_as_before(service, prepared).await;
                return Execution::failed(format!("{why}; the data is unchanged{state}"));
            }
            return Execution::refused(format!("{why}; nothing was changed"));
        }
        match self.exchange(service, &job, &least).await {
            Ok(done) => Execution::applied(done),
            Err(why) => self.put_back(service, &job, &why).await,
        }
    }

    async fn recheck(&self, prepared: &Prepared) -> Result<(Request, Reading), String> {
        let examined = Box::pin(self.examine(&prepared.action, ASK, false)).await;
        let (_, found) = examined.map_err(|why| why.to_string())?;
        Precondition::require(&found.preconditions)?;
        let request = Request::of(&prepared.action).map_err(|why| why.to_string())?;
        Ok((request, found.kept.unwrap_or_default()))
    }

    /// Returns the position below which a repair is undone. Only a member without a role needs one: the
    /// cut data of any other has been compared with the cluster's before it starts.
    fn least_repaired(&self, job: &Job<'_>) -> Reading {
        let has_role = matches!(job.kept.role, Some(Role::Writer | Role::Follower));
        let is_accepted = job.prepared.action.param(ACCEPT_LOSS_PARAM).is_some();
        if has_role || is_accepted {
            return Reading::default();
        }
        let running = job.prepared.witness.get("position").value().and_then(|it| it.parse().ok());
        let mut least = self.last_reading();
        least.position = running.or(least.position);
        least
    }

    /// Builds the new data. After a failure, a timeout or an abandon, nothing of it is left.
    async fn stage_in_time(&self, job: &Job<'_>) -> Result<(), String> {
        let left = job.end.saturating_duration_since(Instant::now());
        let staged = match job.order.within(left, self.stage(job)).await {
            Ok(staged) => staged,
            Err(Interruption::TimedOut) => Err(TOO_SLOW.to_owned()),
            Err(why) => Err(why.to_string()),
        };
        if staged.is_err() {
            discard(job.swap.clone()).await;
        }
        staged
    }

    /// Builds a state from an event log. Only a complete one with the expected hash gets the name
    /// under which it can be promoted.
    async fn replay(&self, job: &Job<'_>, finished: Swap) -> Execution {
        discard(finished.clone()).await;
        let folder = finished.new_data();
        let replayed = match self.stage_in_time(job).await {
            Ok(()) => job.step("keep", move |swap| finished.adopt(swap)).await,
            Err(why) => Err(why),
        };
        match replayed {
            Ok(()) => Execution::applied(format!("replayed into {}", folder.display())),
            Err(why) => Execution::failed(format!("{why}; the partial state is deleted")),
        }
    }

    /// Stops the member, exchanges its data and starts it.
    async fn exchange(
        &self,
        service: &Service,
        job: &Job<'_>,
        least: &Reading,
    ) -> Result<String, String> {
        let Job { prepared, order, .. } = job;
        self.progress.step("stopping the member");
        service.stop().await?;
        // The download took time, in which a member that is declared dead may have come back.
        Precondition::require(&self.silent(&prepared.action, ASK).await)?;
        let signing = job.signing.clone();
        job.step("keep the signing state in", move |swap| swap.carry(&signing)).await?;
        job.step("install", |swap| swap.install().and_then(|()| swap.commit())).await?;
        let kept = format!("the old data is in {}", job.swap.old_data().display());
        if job.request == Request::Wipe {
            return Ok(format!("stopped and emptied; {kept}"));
        }
        self.progress.step("starting the member");
        self.start(service, order).await?;
        let limit = patience::for_process(self.start_limit, None);
        let end = (Instant::now() + limit).min(job.end + order.deadline / 2);
        let serving = self.await_serving(service, least, end);
        let Some(served) = order.unless_abandoned(serving).await else {
            return Ok(format!("abandoned during the start; {kept}"));
        };
        match served {
            Ok(fact) => Ok(format!("{fact}; {kept}")),
            // It may take longer to catch up; the verification waits for that.
            Err(ServeError::Behind(fact)) if matches!(job.request, Request::Resync { .. }) => {
                Ok(format!("{fact}; {kept}"))
            }
            Err(unwell) => Err(format!("on the new data, {}", unwell.into_text())),
        }
    }

    async fn start(&self, service: &Service, order: &Order) -> Result<(), String> {
        // A declaration reserves the gate for a start alone, which restored data does not need.
        let _not_a_declaration = self.permits.forgo(order.token).err();
        service.start().await
    }

    /// Returns to the old data after a failed exchange.
    async fn put_back(&self, service: &Service, job: &Job<'_>, why: &str) -> Execution {
        self.progress.step("putting the old data back");
        let has_run = job.swap.is_installed();
        // The member may have signed on the new data.
        let signing = if has_run { job.signing.clone() } else { Vec::new() };
        let undo = move |swap: &Swap| swap.carry(&signing).and_then(|()| swap.undo());
        let undone = match service.stop().await {
            Ok(()) => job.step("put back the data beside", undo).await,
            Err(failure) => Err(failure),
        };
        if let Err(failure) = undone {
            let old = job.swap.old_data();
            let why = format!("{why}; {failure}; look for the old data in {}", old.display());
            return Execution::unknown(why);
        }
        let mut done = format!("{why}; the old data is back");
        if has_run {
            done += &format!(", and the rejected data is in {}", job.swap.new_data().display());
        } else {
            discard(job.swap.clone()).await;
        }
        let _not_a_declaration = self.permits.forgo(job.order.token).err();
        Execution::failed(done + &self.start_as_before(service, job.prepared).await)
    }

    /// Starts the member on its old data if it ran before the action. Returns a clause for a message.
    async fn start_as_before(&self, service: &Service, prepared: &Prepared) -> String {
        let has_run = prepared.witness.get(RAN).value() == Some("true");
        if !has_run || service.is_starting_or_running().await {
            return String::new();
        }
        match service.start().await {
            Ok(()) => "; the member was started again".to_owned(),
            Err(why) => format!("; the member is stopped: {why}"),
        }
    }

    /// Ends what a crash has interrupted. A replacement that was not committed is undone.
    pub(super) async fn resume(&self, prepared: &Prepared) {
        let Some(swap) = self.directory.swap_of(&prepared.witness) else { return };
        let this = self.clone();
        let recovered = on_a_thread(move || {
            this.recover();
            Ok(())
        });
        drop(recovered.await);
        if swap.is_installed() {
            return;
        }
        discard(swap).await;
        let is_replay = matches!(Request::of(&prepared.action), Ok(Request::Replay { .. }));
        if let Some(service) = self.service.as_ref().filter(|_| !is_replay) {
            let state = self.start_as_before(service, prepared).await;
            tracing::warn!(
                "an interrupted {} left the data unchanged{state}",
                prepared.action.kind
            );
        }
    }

    /// Measures once whether the member serves at least the position of `least`.
    async fn serving(&self, service: &Service, least: &Reading) -> Result<String, ServeError> {
        if !service.is_starting_or_running().await {
            return Err(ServeError::Stopped);
        }
        if let Some(probe) = &self.probe
            && probe.read(ASK).await != probe::Reading::Up
        {
            return Err(ServeError::Silent);
        }
        let now = self.system.read(ASK).await.unwrap_or_default();
        // A system may begin a new history at a start, and count from the beginning or not at all.
        let has_no_count = now.position.is_none() && now.participating == Some(true);
        let is_new = !now.is_related_to(least) && now.position != Some(0);
        if (has_no_count || is_new) && !self.system.has("position") {
            return Ok("the member serves; it has no position to compare".to_owned());
        }
        match (now.position, least.position) {
            (Some(now), Some(least)) if now >= least => {
                Ok(format!("the member serves position {now}, expected {least}"))
            }
            (Some(now), Some(least)) => {
                Err(ServeError::Behind(format!("the member serves position {now}, below {least}")))
            }
            (None, Some(_)) => {
                Err(ServeError::Behind("the member's position is unknown".to_owned()))
            }
            (Some(now), None) => Ok(format!("the member serves position {now}")),
            (None, None) if self.system.has("position") => Err(ServeError::Silent),
            (None, None) => Ok("the member serves; it has no position to compare".to_owned()),
        }
    }

    /// Waits until the member has served for [`STABLE`], has stopped, or `end` has come.
    async fn await_serving(
        &self,
        service: &Service,
        least: &Reading,
        end: Instant,
    ) -> Result<String, ServeError> {
        let mut since = None;
        loop {
            match self.serving(service, least).await {
                Ok(fact) if since.get_or_insert_with(Instant::now).elapsed() >= STABLE => {
                    return Ok(fact);
                }
                Ok(_) => {}
                Err(ServeError::Stopped) => return Err(ServeError::Stopped),
                Err(unwell) if Instant::now() >= end => return Err(unwell),
                Err(_) => since = None,
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// Verifies that the new data is in place and that the member serves it.
    pub(super) async fn judge(&self, prepared: &Prepared, deadline: Duration) -> MeasuredEffect {
        let (effect, difference) = self.effect(prepared, Instant::now() + deadline / 2).await;
        let position = self.system.position(ASK.min(deadline / 4)).await;
        let after = Witness::default().with("position", measure(position));
        MeasuredEffect {
            effect,
            after: after.with("result", measure(Some(&difference))),
            difference,
        }
    }

    async fn effect(&self, prepared: &Prepared, end: Instant) -> (Effect, String) {
        let ineffective = |why: &str| (Effect::Ineffective, why.to_owned());
        let request = Request::of(&prepared.action).ok();
        if let Some(Request::Replay { expected, .. }) = &request {
            if self.replayed(expected).new_data().is_dir() {
                return (Effect::Effective, format!("the replayed state has the hash {expected}"));
            }
            return ineffective("there is no finished replay with the expected hash");
        }
        let swap = self.directory.swap_of(&prepared.witness).filter(Swap::is_installed);
        let (Some(swap), Some(service)) = (swap, &self.service) else {
            return ineffective("the data was not replaced");
        };
        let kept = format!("the old data is in {}", swap.old_data().display());
        if request == Some(Request::Wipe) {
            return match self.directory.contents() {
                Ok(names) if names.is_empty() => {
                    (Effect::Effective, format!("it is empty; {kept}"))
                }
                Ok(_) => ineffective("the directory is not empty; stop what writes to it"),
                Err(error) => (Effect::Inconclusive, error.to_string()),
            };
        }
        match self.await_serving(service, &expected(&prepared.witness), end).await {
            Ok(fact) => match self.await_following(request.as_ref(), end).await {
                Ok(()) => (Effect::Effective, format!("{fact}; {kept}")),
                Err((effect, why)) => (effect, format!("{why}; {kept}")),
            },
            Err(ServeError::Behind(fact)) if matches!(request, Some(Request::Resync { .. })) => {
                (Effect::Inconclusive, format!("it is catching up: {fact}"))
            }
            Err(unwell) => ineffective(&format!("{}; {kept}", unwell.into_text())),
        }
    }
}

/// Returns the history and the position that `witness` expects of the new data.
fn expected(witness: &Witness) -> Reading {
    let mut least = Reading::at(witness.get(EXPECTED).value().and_then(|it| it.parse().ok()));
    least.history = witness.get(EXPECTED_HISTORY).value().and_then(|it| it.parse().ok());
    least
}

async fn discard(swap: Swap) {
    drop(quorate_platform::blocking::on_a_thread(move || swap.discard()).await);
}
