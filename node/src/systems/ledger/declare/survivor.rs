//! The survivor's part. For a reseat it keeps running; for a procedure it is stopped and copied.
//!
//! Nothing changes before the stop. After it the member is down with its disk untouched, and a crash leaves it so: the
//! executor probes, and operators decide whether to start it.

use std::time::Duration;

use quorate_attest::agent_statement::Answer;
use tokio::time::Instant;

use super::super::LedgerAdapter;
use super::act::{Declaration, Method};
use super::{ASK, Declare, POLL};
use crate::action::{Adapter as _, Execution, Interruption, Order, Precondition, Prepared};
use crate::host::Running;
use crate::member::wait::Wait;
use crate::remediations::external::exec::ExecAdapter;

impl LedgerAdapter {
    pub(super) async fn keep(
        &self,
        declare: &Declare,
        declared: &Declaration,
        prepared: &Prepared,
        order: &Order,
    ) -> Execution {
        let (began, now) = (Instant::now(), self.measured(declare, declared, ASK).await);
        let conditions = self.before(declared, declared.ended(), &now, ASK).await;
        if let Err(why) = Precondition::require(&conditions) {
            return Execution::refused(why);
        }
        if let Method::Reseat(_) = declared.method {
            return declare.leave_running(order).await;
        }
        if let Err(failure) = declare.copies.room() {
            return Execution::refused(failure);
        }
        // Lost hosts use up three waits on an idle host too.
        let rest = match order.after_checks(began.elapsed().saturating_sub(ASK * 3)) {
            Ok(rest) => rest,
            Err(refusal) => return refusal,
        };
        match rest.unless_abandoned(self.stop_copy_start(declare, declared, prepared, &rest)).await
        {
            Some(done) => done,
            None => declare.abandoned().await,
        }
    }

    async fn stop_copy_start(
        &self,
        declare: &Declare,
        declared: &Declaration,
        prepared: &Prepared,
        order: &Order,
    ) -> Execution {
        if let Err(stopped_not) = declare.stop(Instant::now() + order.deadline).await {
            return stopped_not;
        }
        let copy = declare.copies.keep(&order.proposal, order.copy).await;
        let end = Instant::now() + order.deadline;
        // Until here the gate has refused every start. The survivor does not start as a single node.
        if let Err(refused) = declare.permits.forgo(order.token) {
            return Execution::failed(format!("{refused}; it is stopped"));
        }
        let copy = match copy {
            Ok(copy) => copy,
            // Nothing goes on without one: it runs again as before.
            Err(why) => {
                let again = self.start_again(declare, declared, end).await;
                return Execution::failed(format!("{why}; {}", again.detail));
            }
        };
        let done = match &declare.procedure {
            Some(procedure) => proceed(procedure, prepared, order, end).await,
            None => Execution::failed("no procedure is configured"),
        };
        Execution { detail: format!("{}; forensic copy {copy}", done.detail), ..done }
    }

    async fn start_again(
        &self,
        declare: &Declare,
        declared: &Declaration,
        end: Instant,
    ) -> Execution {
        let running = match declare.supervisor.start().await {
            Ok(running) => running,
            Err(failure) => return Execution::failed(failure),
        };
        loop {
            let now = self.measured(declare, declared, ASK).await;
            if now.survivor().is_some() {
                return Execution::applied("restarted with its normal command");
            }
            if !declare.still(running) {
                return Execution::failed("the process ended during its start");
            }
            if !Wait::until(end, POLL).again().await {
                return Execution::unknown("started, no answer within the deadline");
            }
        }
    }
}

/// The operator's procedure, by the `exec` adapter's documents. The member is stopped and copied by
/// now, so what the program refuses is no refusal any more.
async fn proceed(
    procedure: &ExecAdapter,
    prepared: &Prepared,
    order: &Order,
    end: Instant,
) -> Execution {
    let deadline = end.saturating_duration_since(Instant::now());
    let done = procedure.execute(prepared, &Order { deadline, ..order.clone() }).await;
    let answer = match done.answer {
        Answer::RefusedPrecondition | Answer::RefusedStaleFence => Answer::Failed,
        answered
        @ (Answer::Applied | Answer::AlreadyApplied | Answer::Failed | Answer::Unknown) => answered,
    };
    Execution { answer, detail: format!("the procedure says {}: {}", done.answer, done.detail) }
}

impl Declare {
    /// Tries to copy the running survivor's disk. A reseat does not depend on the copy, which fails if
    /// the node writes meanwhile, as it does during elections.
    async fn leave_running(&self, order: &Order) -> Execution {
        let detail =
            match order.unless_abandoned(self.copies.keep(&order.proposal, order.copy)).await {
                Some(Ok(copy)) => format!("left running; forensic copy {copy}"),
                Some(Err(why)) => format!("left running; no forensic copy: {why}"),
                None => return Execution::failed(Interruption::Abandoned),
            };
        Execution::applied(detail)
    }

    /// Whether the member's process runs, as far as this agent's supervisor knows it.
    pub(super) fn runs(&self) -> bool {
        self.supervisor.find().is_some()
    }

    pub(super) fn still(&self, running: Running) -> bool {
        self.supervisor.find() == Some(running)
    }

    /// Stops the member gracefully. One that is still draining at the deadline is left to it.
    pub(super) async fn stop(&self, end: Instant) -> Result<(), Execution> {
        let unknown = |why: String| Err(Execution::unknown(why));
        match tokio::time::timeout_at(end, self.remains.stop_within(Duration::MAX)).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(why)) => unknown(why),
            Err(_) => unknown("it did not stop within the deadline; nothing was started".into()),
        }
    }

    pub(super) async fn abandoned(&self) -> Execution {
        if let Err(failure) = self.remains.stop_within(Duration::ZERO).await {
            tracing::error!(%failure, "the member cannot be stopped");
        }
        Execution::unknown("abandoned; the member was killed")
    }
}

/// Returns the time until `end`, at most [`ASK`].
pub(super) fn left(end: Instant) -> Duration {
    until(end, ASK)
}

/// Returns the time until `end`, but no more than `limit`.
pub(super) fn until(end: Instant, limit: Duration) -> Duration {
    end.saturating_duration_since(Instant::now()).min(limit)
}
