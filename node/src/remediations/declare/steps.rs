//! The execution of a declaration, from its last checks to the steps after the start.

use std::path::Path;
use std::time::Duration;

use futures::future::BoxFuture;
use quorate_attest::agent_statement::Answer;
use quorate_member::host::patience;
use quorate_member::host::program::Program;
use quorate_member::primitive::Declared;
use quorate_member::primitive::alone::Attempt;
use quorate_member::service::Service;
use quorate_member::service::readiness::{POLL, until_up};
use quorate_platform::wait::Wait;
use tokio::time::Instant;

use super::keep::Keeping;
use super::old_data::OldData;
use super::survivor::{Survivor, is_up};
use crate::action::{Adapter as _, Execution, Interruption, Order, Prepared};
use crate::remediations::external::exec::{Caller, ExecAdapter};

const TOO_SLOW: &str = "the backup was not ready within the decision's window; propose it again \
                        with --param work-ms=MILLISECONDS";
/// The least time to shut down before a restore, which leaves the old data as the stop has left it.
const RESTORE_GRACE: Duration = Duration::from_secs(2);

/// One execution whose checks have passed.
struct Run<'a> {
    survivor: &'a Survivor<'a>,
    service: &'a Service,
    order: &'a Order,
    prepared: &'a Prepared,
    declared: Declared,
    attempt: Attempt,
    /// `None` if a backup replaces the data.
    keeping: Option<Keeping>,
    begun: Instant,
    /// Whether the data may have been prepared for the start alone.
    is_changed: bool,
    /// Whether the member has come up, so that it may have taken writes.
    is_up: bool,
}

impl Survivor<'_> {
    /// Makes the member go on alone.
    pub(crate) fn execute<'a>(
        &'a self,
        prepared: &'a Prepared,
        order: &'a Order,
    ) -> BoxFuture<'a, Execution> {
        Box::pin(async move {
            let staged = order.unless_abandoned(self.check_and_stage(prepared, order)).await;
            let mut run = match staged.unwrap_or_else(|| Err(Interruption::Abandoned.to_string())) {
                Ok(run) => run,
                Err(why) => {
                    self.old.discard(&prepared.witness);
                    return Execution::refused(format!("{why}; nothing was changed"));
                }
            };
            // An earlier attempt may have left the data prepared for a start alone. This one would keep that as the
            // old data, and a rollback would bring it back.
            if let Err(why) = self.take_back_unfinished(&prepared.witness, order.copy).await {
                return run.fail(why);
            }
            let done = match order.unless_abandoned(run.steps()).await {
                Some(done) => done,
                None => run.abandon().await,
            };
            // A gate that has taken the permission may still have refused the start.
            match self.take_back_unfinished(&prepared.witness, order.copy).await {
                Ok(()) => {
                    self.copies.discard_rewritten(&order.proposal);
                    done
                }
                Err(why) => Execution::new(done.answer, format!("{}; {why}", done.detail)),
            }
        })
    }

    async fn check_and_stage<'a>(
        &'a self,
        prepared: &'a Prepared,
        order: &'a Order,
    ) -> Result<Run<'a>, String> {
        let begun = Instant::now();
        let service = self.check_again(prepared, order).await?;
        let attempt = self.attempt(prepared, Some(order.proposal));
        let (declared, mut attempt) =
            attempt.map_err(|why| format!("{why}; propose the declaration again"))?;
        let keeping = if let OldData::Replaced(directory) = &self.old {
            // A restore has the time of the copy that it does not take.
            let end = begun + order.copy + order.deadline / 4;
            let staging = Box::pin(self.stage_backup(directory, &mut attempt, end));
            tokio::time::timeout_at(end, staging).await.map_err(|_| TOO_SLOW)??;
            None
        } else {
            if self.lacks_directory() {
                self.copies.create_directory()?;
            }
            let keeping = self.keeping(&prepared.action).await?;
            if self.restarts_on_own_data(&prepared.action).await {
                keeping.check(order.copy).await?;
            }
            Some(keeping)
        };
        let (survivor, is_changed, is_up) = (self, false, false);
        Ok(Run {
            survivor,
            service,
            order,
            prepared,
            declared,
            attempt,
            keeping,
            begun,
            is_changed,
            is_up,
        })
    }
}

impl Run<'_> {
    async fn steps(&mut self) -> Execution {
        let Self { survivor, service, order, .. } = *self;
        if let Some(config) = survivor.stays_running(&self.attempt).await {
            return self.without_restart(config).await;
        }
        let least = if survivor.old.is_replaced() { RESTORE_GRACE } else { Duration::ZERO };
        // The operator's procedure may need the files of an orderly shutdown.
        let is_own_procedure = survivor.settings.procedure_for(&self.attempt.action).is_some();
        let grace = survivor.settings.grace.filter(|_| !is_own_procedure);
        let grace = grace.map_or(Duration::MAX, |it| it.max(least));
        if let Err(why) = service.stop_within(grace).await {
            survivor.old.discard(&self.attempt.witness);
            return Execution::unknown(why);
        }
        let kept = match self.copy_and_prepare().await {
            Ok(kept) => kept,
            Err(why) => return self.start_normally(&why).await,
        };
        if let Some(program) = survivor.settings.procedure_for(&self.attempt.action) {
            return self.by_procedure(program, &kept).await;
        }
        // A restore has spent a part of its time already.
        let time = if survivor.old.is_replaced() { order.deadline / 2 } else { order.deadline };
        let permission = match survivor.permits.offer(order.token, time) {
            Ok(permission) => permission,
            Err(why) => return self.start_normally(&why.to_string()).await,
        };
        // From here on it may start alone, exactly once, whatever becomes of this process.
        let answered = self.start(time).await;
        // Withdrawing makes the answer final: a slow gate cannot take the permission after this.
        match (permission.withdraw(), answered) {
            (true, Ok(())) => self.finish(&format!("started alone; {kept}")).await,
            (true, Err(why)) => {
                // It may yet answer and take writes.
                self.note_fork().await;
                Execution::unknown(format!("{why}; {kept}"))
            }
            (false, answered) => {
                let why = answered.err().unwrap_or_else(|| "its gate was not asked".to_owned());
                self.keep_stopped(format!("it did not start alone: {why}")).await
            }
        }
    }

    /// Runs the steps on the stopped member. Returns where its old data is kept.
    async fn copy_and_prepare(&mut self) -> Result<String, String> {
        let Self { survivor, order, .. } = *self;
        let (system, is_replaced) = (survivor.system, survivor.old.is_replaced());
        let kept = survivor.old.keep(self.keeping.as_ref(), &self.attempt.witness, order).await?;
        // Without a reading, the verdict compares the positions after the start.
        if !is_replaced
            && let Some(held) = system.stage(&mut self.attempt, order.deadline).await?
            && let Some(voted) = self.attempt.kept.position
            && held < voted
        {
            // The accepted loss was measured from the voted position, so this disk would lose more.
            return Err(format!(
                "its disk holds position {held}, not {voted}; stop it, and declare again for the true loss"
            ));
        }
        // The copy may have taken minutes, in which a dead member may have come back.
        survivor.require_silence(&self.declared).await?;
        if is_replaced || survivor.settings.changes_data.contains(&self.attempt.start) {
            // The note precedes the change, so that a crash in the middle of it leaves no prepared data unnoticed.
            survivor.note_unfinished(order.proposal)?;
            self.is_changed = true;
        }
        survivor.old.replace(&self.attempt.witness)?;
        system.before(&mut self.attempt).await?;
        Ok(kept)
    }

    /// Starts the member, whose permission lasts for `time`, and waits until it is up.
    async fn start(&self, time: Duration) -> Result<(), String> {
        let (Survivor { system, settings, .. }, now) = (self.survivor, Instant::now());
        let (time, limit) = match settings.start_timeout {
            // Load extends the wait, but not beyond the permission.
            Some(own) => (patience::for_process(own, None).min(time).max(own), "start_timeout"),
            None => (time, "action.execute_ms"),
        };
        let wait = Wait::until(now + time, settings.pause.map_or(POLL, |it| it.min(POLL)));
        self.service.start().await?;
        let is_up = || is_up(*system, settings.probe.as_ref(), &self.attempt);
        until_up(Some(self.service), is_up, wait, limit).await
    }

    /// Leaves the start to the operator's program. The gate lets that start pass as an ordinary one.
    async fn by_procedure(&self, program: &Program, kept: &str) -> Execution {
        self.forgo();
        let done = match ExecAdapter::by(Caller::Program(program.clone()), &[], &[]) {
            Ok(procedure) => procedure.execute(self.prepared, self.order).await,
            Err(refused) => Execution::failed(refused),
        };
        // The member is stopped by now, so nothing is a refusal any more.
        let refuses =
            matches!(done.answer, Answer::RefusedPrecondition | Answer::RefusedStaleFence);
        let detail = format!("the procedure says {}: {}; {kept}", done.answer, done.detail);
        Execution::new(if refuses { Answer::Failed } else { done.answer }, detail)
    }

    /// Lets the running member go on alone. The gate judges that like a start, and uses the permission up.
    async fn without_restart(&mut self, config: &Path) -> Execution {
        let Self { survivor, service, order, .. } = *self;
        if let Err(why) = survivor.require_silence(&self.declared).await {
            return Execution::refused(why);
        }
        let permission = match survivor.permits.offer(order.token, order.deadline) {
            Ok(permission) => permission,
            Err(why) => return Execution::refused(why),
        };
        let answered = gate(service, config).await.succeeds_in(&order.step()).await;
        match (permission.withdraw(), answered) {
            (true, Ok(_)) => self.finish("permitted to go on alone").await,
            (_, answered) => {
                let why = answered.err().unwrap_or_else(|| "it took no permission".to_owned());
                self.fail(format!("the gate did not permit it: {why}"))
            }
        }
    }

    /// Runs the steps for a member that is up.
    async fn finish(&mut self, done: &str) -> Execution {
        self.is_up = true;
        self.note_fork().await;
        let Order { deadline, copy, .. } = *self.order;
        let left = (deadline + copy).saturating_sub(self.begun.elapsed()).max(deadline);
        let result = self.survivor.system.after(&mut self.attempt, left).await;
        let done = self.attempt.notes.iter().fold(done.to_owned(), |all, note| all + "; " + note);
        match result {
            Ok(()) => Execution::applied(done),
            Err(why) => Execution::failed(format!("{done}; {why}")),
        }
    }

    async fn note_fork(&self) {
        let (survivor, kept) = (self.survivor, &self.attempt.kept);
        if kept.history.is_some() && kept.position.is_some() {
            // A system with histories of its own is followed by the verdict.
            let now = match survivor.settings.histories {
                Some(_) => None,
                None => survivor.status(&self.attempt).await.history,
            };
            let now = now.or_else(|| kept.history.clone());
            survivor.note_fork(&self.attempt, now, self.order.token.number.get(), false);
        }
    }

    /// Ends an attempt before its permission, and starts the member as a part of its old cluster. Data that a
    /// backup was to replace may be wrong, so that member stays stopped.
    async fn start_normally(&self, why: &str) -> Execution {
        let why = format!("not started alone: {why}");
        if self.survivor.old.is_replaced() {
            return self.keep_stopped(why).await;
        }
        if let Err(left) = self.take_back().await {
            return self.fail(format!("{why}; {left}"));
        }
        self.forgo();
        Execution::failed(match self.service.start().await {
            Ok(()) => format!("{why}; started normally"),
            Err(failure) => format!("{why}; the member is stopped: {failure}"),
        })
    }

    /// Ends an attempt whose permission no gate has taken, and leaves the member stopped with its old data.
    async fn keep_stopped(&self, why: String) -> Execution {
        // Its manager may still be starting it, and nothing may run on the data while that is taken back.
        if let Err(left) = self.service.kill().await {
            return Execution::unknown(format!("{why}; {left}"));
        }
        let undone = self.take_back().await;
        self.fail(format!("{why}; {}", undone.err().as_deref().unwrap_or("it is stopped")))
    }

    /// Kills the member because operators abandoned the declaration.
    async fn abandon(&self) -> Execution {
        // A backup in which no client has written is taken out again in any case.
        let is_unused = self.survivor.old.is_replaced() && !self.is_up;
        let mut ended = self.service.kill().await;
        if ended.is_ok() && (is_unused || !self.survivor.permits.is_taken()) {
            ended = self.take_back().await;
        }
        let state = ended.err().unwrap_or_else(|| "the member was killed".to_owned());
        Execution::unknown(format!("abandoned; {state}"))
    }

    async fn take_back(&self) -> Result<(), String> {
        let (witness, order) = (&self.attempt.witness, self.order);
        if !self.is_changed {
            self.survivor.old.discard(witness);
            return Ok(());
        }
        let Survivor { system, copies, .. } = self.survivor;
        let restored = self.survivor.take_back(witness, &order.proposal, order.copy).await;
        if self.keeping.is_some() && !copies.has(&order.proposal) {
            system.take_back(&self.attempt).await?;
        }
        restored
    }

    /// Gives the permission up, which tells the gate and the verdict that the member does not go on alone.
    fn forgo(&self) {
        // A permission that is not armed keeps no gate closed either.
        let _not_armed = self.survivor.permits.forgo(self.order.token).err();
    }

    fn fail(&self, why: String) -> Execution {
        self.forgo();
        Execution::failed(why)
    }
}

/// Returns the member's gate, in front of a command that does nothing.
async fn gate(service: &Service, config: &Path) -> Program {
    let command = service.command().await.unwrap_or_default();
    let named = command.command.windows(2).find(|pair| pair[1] == "gate");
    let found = named.and_then(|pair| command.find(pair[0].as_ref()));
    let program = found.and_then(|it| std::path::absolute(it).ok());
    let program = program.or_else(|| std::env::current_exe().ok()).unwrap_or_default();
    let gate = Program::new([program]).args(["gate", "--config"]).args([config]);
    gate.args(["--", "/bin/sh", "-c", "exit 0"])
}
