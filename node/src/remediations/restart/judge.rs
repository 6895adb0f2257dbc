//! The part of a restart that concerns the member's data and its cluster.
//!
//! A system's [`RestartJudge`] reads its member and names what it finds, as a [`Return`]. The rules that
//! systems share stand here:
//!
//! * A member that takes part with less data than it had is harmful, because clients can read that data.
//!   One that does not take part yet is only late.
//! * A running member is restarted only if it would find a quorum, and nobody waits for one that cannot.
//! * A member without its data needs a rejoin instead.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::agent_statement::Effect;
use quorate_attest::remediation::Kind;
use quorate_attest::shell;
use tokio::time::Instant;

use super::SIGNING_STATE;
use crate::action::role::Roles;
use crate::action::{
    Action, Adapter, Description, Execution, MeasuredEffect, Observation, Order, Parameters, Plan,
    Precondition, PrepareRefused, Prepared, RestartJudge, Witness,
};
use crate::member::wait::Wait;

/// One reading of a restarted member, compared with the one before, and its description.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Return {
    /// It takes part, with all that it had.
    Complete(String),
    /// It does not take part yet.
    Awaited(String),
    /// It does not take part, and waiting would not help.
    Stuck(String),
    /// It takes part with less data or other data, which it may still fetch.
    Behind(String),
    /// It takes part with less than its own disk held. New writes would soon hide that.
    Lost(String),
}

impl Return {
    /// Compares the positions, within one history, of a member that takes part. A lower one is `fallen`.
    pub(crate) fn at<P: Ord + fmt::Display>(
        now: Option<P>,
        before: Option<P>,
        fallen: fn(String) -> Self,
    ) -> Self {
        let shown = |it: &Option<P>| it.as_ref().map_or("unknown".to_owned(), P::to_string);
        let fact =
            format!("it participates at position {}, before {}", shown(&now), shown(&before));
        match now {
            _ if now >= before => Self::Complete(fact),
            Some(_) => fallen(fact),
            None => Self::Awaited(fact),
        }
    }

    /// Returns the verdict, or pauses and returns `None` if the member is to be read again.
    pub(crate) async fn verdict(self, after: Witness, wait: Wait) -> Option<MeasuredEffect> {
        let (effect, difference, may_pass) = match self {
            Self::Complete(fact) => (Effect::Effective, fact, false),
            Self::Awaited(why) => (Effect::Ineffective, why, true),
            Self::Stuck(why) => (Effect::Ineffective, why, false),
            Self::Behind(why) => (Effect::Harmful, why, true),
            Self::Lost(why) => (Effect::Harmful, why, false),
        };
        let goes_on = may_pass && wait.again().await;
        (!goes_on).then_some(MeasuredEffect { effect, after, difference })
    }
}

/// The voters of the member's cluster, and how many of the others accept no connection.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Voters {
    pub(crate) all: usize,
    pub(crate) silent: usize,
}

impl Voters {
    fn have_quorum(self) -> bool {
        self.all - self.silent > self.all / 2
    }

    /// Checks that the member would find a quorum after its restart. Either side is the fact.
    pub(crate) fn allow_restart(self) -> Result<String, String> {
        if self.have_quorum() {
            return Ok(self.to_string());
        }
        Err(format!(
            "{self}: after a restart it would serve nothing; start the other members, or run \
             `quorate status` for the declare-dead command"
        ))
    }

    /// Returns the state of a restarted member that does not take part, for the reason `why`.
    pub(crate) fn awaited(self, why: String) -> Return {
        if self.have_quorum() {
            return Return::Awaited(why);
        }
        Return::Stuck(format!("it runs and waits for a quorum: {self}"))
    }
}

impl fmt::Display for Voters {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} of {} voters accept no connection", self.silent, self.all)
    }
}

/// The usual reason for [`needs_rejoin`].
pub(crate) const LOST_DATA: &str = "has lost its data, which no restart brings back";

/// Returns the failed condition of a `member` that only a rejoin brings back.
pub(crate) fn needs_rejoin(member: impl fmt::Display, why: &str) -> Precondition {
    let rejoin = shell::quorate("proposal create rejoin")
        .argument(format_args!("member:{member}"))
        .option("--reason", "data lost");
    Precondition::check("has-data", false, format!("{member} {why}: {rejoin}"))
}

/// Returns `conditions` as they count for `action`: a vote that adopts the data accepts lost signing state.
fn as_voted(action: &Action, mut conditions: Vec<Precondition>) -> Vec<Precondition> {
    for lost in conditions.iter_mut().filter(|it| it.name == SIGNING_STATE && action.adopts_data())
    {
        let fact = "it has lost its signing state; this vote accepts that it could sign twice";
        *lost = Precondition::check(SIGNING_STATE, true, fact);
    }
    conditions
}

/// An adapter that restarts the member, combined with its cluster's verifier.
#[derive(Debug)]
pub(crate) struct JudgedRestart {
    pub(crate) restarter: Arc<dyn Adapter>,
    pub(crate) judge: Arc<dyn RestartJudge>,
}

/// The minimum time for verification, even if the stability window has used up the deadline.
const JUDGING_MIN: Duration = Duration::from_secs(2);
/// The time allowed for checking the verifier's preconditions again, right before the restart.
const RECHECK: Duration = Duration::from_secs(2);

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl Adapter for JudgedRestart {
    fn describe(&self) -> Description {
        self.restarter.describe()
    }

    fn parameters(&self) -> Option<Parameters> {
        self.restarter.parameters()
    }

    fn roles(&self) -> Roles<'_> {
        self.restarter.roles()
    }

    async fn probe(&self, action: &Action, deadline: Duration) -> Observation {
        self.restarter.probe(action, deadline).await
    }

    async fn prepare(
        &self,
        action: &Action,
        plan: &Plan,
        deadline: Duration,
    ) -> Result<Prepared, PrepareRefused> {
        let (prepared, (witness, preconditions)) = tokio::join!(
            self.restarter.prepare(action, plan, deadline),
            self.judge.before(deadline)
        );
        let mut prepared = prepared?;
        prepared.witness = witness.merged(&prepared.witness);
        prepared.preconditions.extend(as_voted(action, preconditions));
        Ok(prepared)
    }

    async fn execute(&self, prepared: &Prepared, order: &Order) -> Execution {
        let (began, (_, preconditions)) = (Instant::now(), self.judge.before(RECHECK).await);
        if let Err(why) = Precondition::require(&as_voted(&prepared.action, preconditions)) {
            return Execution::refused(why);
        }
        self.judge.before_stop(order).await;
        match order.after_checks(began.elapsed().saturating_sub(RECHECK)) {
            Ok(rest) => self.restarter.execute(prepared, &rest).await,
            Err(refusal) => refusal,
        }
    }

    async fn verify(&self, prepared: &Prepared, deadline: Duration) -> MeasuredEffect {
        let start = Instant::now();
        let process = self.restarter.verify(prepared, deadline).await;
        if process.effect != Effect::Effective {
            return process;
        }
        let left = deadline.saturating_sub(start.elapsed()).max(JUDGING_MIN);
        let data = self.judge.after(&prepared.witness, left).await;
        let parts = [data.difference, process.difference].into_iter().filter(|it| !it.is_empty());
        MeasuredEffect {
            effect: data.effect,
            after: data.after.merged(&process.after),
            difference: parts.collect::<Vec<_>>().join("; "),
        }
    }

    fn goes_on(&self, kind: Kind) -> bool {
        self.restarter.goes_on(kind)
    }

    async fn rollback(&self, prepared: &Prepared, order: &Order) -> Execution {
        self.restarter.rollback(prepared, order).await
    }
}
