//! `readmit`: lets a member start again on a named host and directory. Alone it only marks the empty
//! directory, which opens the gate. With `method join` it is a rejoin, one procedure for every system:
//!
//! ```text
//! check ─► stop ─► the old data goes aside ─► prepare ─► the gate opens ─► remove the old entries
//!     ─► enter ─► it takes part, and holds the cluster's data
//! ```
//! * The cluster is not changed before the gate opens. After a crash, an unchanged marker therefore
//!   shows that nothing here belongs to this rejoin.
//! * Old data is set aside, or the rejoin is refused. Only what a join has made is deleted, and only once
//!   the cluster is known not to list the member (*last-copy*).
//! * A member that may have a vote runs until its removal is confirmed, because the quorum may depend on
//!   it. For the same reason it is not reported ineffective, which would tombstone and stop it.
//!
//! [`check`]: the preconditions. [`place`]: host, directory and marker. [`old_data`]: what is kept or
//! deleted. [`steps`]: joining and undoing. [`verdict`]: the effect. A system supplies a
//! [`Joiner`].

mod check;
mod old_data;
pub(crate) mod place;
mod steps;
#[cfg(test)]
mod tests;
mod verdict;

use std::time::Duration;

use quorate_attest::declaration::{CONTENTS, EMPTY, REPLACEABLE};
use quorate_attest::id::AdapterName;
use quorate_attest::remediation::Kind;
use quorate_member::host::GateConfig;
use quorate_member::membership::Joiner;
use quorate_member::primitive::{Action, Observation, Parameter, Parameters, PrepareRefused};

use self::place::empty_place_conditions;
use super::declare::check_copy_param;
use crate::action::{
    Adapter, Assessment, Case, Description, Execution, MeasuredEffect, Order, Plan, Prepared,
    plan_of,
};

const METHOD: &str = "method";

const PARAMETERS: Parameters = Parameters {
    kinds: &[Kind::Readmit],
    known: &[
        Parameter::optional(Kind::Readmit, METHOD, "join, to add and start the member as well"),
        Parameter::optional(Kind::Readmit, "peer-url", "its peer URL").only_with(METHOD, "join"),
        Parameter::optional(Kind::Readmit, CONTENTS, "empty or replaceable, to refuse other data"),
    ],
    hands_on: false,
};

/// The rejoin of this agent's member.
#[derive(Debug)]
struct Rejoin {
    /// The table of the system's adapter.
    table: AdapterName,
    member: String,
    gate: GateConfig,
    joiner: Joiner,
}

/// The adapter that readmits this agent's member.
#[derive(Debug)]
pub struct ReadmitAdapter {
    member: String,
    gate: GateConfig,
    rejoin: Option<Rejoin>,
}

impl ReadmitAdapter {
    /// Creates the adapter for the agent beside `member`, whose system cannot join.
    #[must_use]
    pub fn new(member: &str, gate: GateConfig) -> Self {
        Self { member: member.to_owned(), gate, rejoin: None }
    }

    /// Lets it also rejoin, with the primitives of the system in `table`.
    #[must_use]
    pub fn joining(self, table: AdapterName, joiner: Joiner) -> Self {
        let (member, gate) = (self.member.clone(), self.gate.clone());
        Self { rejoin: Some(Rejoin { table, member, gate, joiner }), ..self }
    }

    /// Returns the rejoin if the action asks for it.
    fn rejoin_of(&self, action: &Action) -> Option<&Rejoin> {
        self.rejoin.as_ref().filter(|_| action.param(METHOD) == Some("join"))
    }

    fn check(&self, action: &Action, plan: &Plan) -> Result<(), PrepareRefused> {
        let kind = action.kind;
        if kind != Kind::Readmit {
            return Err(PrepareRefused::KindUnknown { kind });
        }
        if action.param("member") != Some(self.member.as_str()) {
            return Err(action.refuse_target(format!(
                "this agent runs beside {}; leave out --executor",
                self.member
            )));
        }
        if action.param(CONTENTS).is_some_and(|value| value != EMPTY && value != REPLACEABLE) {
            return Err(action.refuse_param(CONTENTS, "its values are empty and replaceable"));
        }
        check_copy_param(action)?;
        // The plan names the charter's adapter, and only that one may act.
        let is_voted = |rejoin: &Rejoin| plan_of(&rejoin.table, action).digest == plan.digest;
        let why = match action.param(METHOD) {
            None => return Ok(()),
            Some("join") if self.rejoin.as_ref().is_some_and(is_voted) => return Ok(()),
            Some("join") => {
                "the charter's adapter is not configured on this agent, or cannot join a member; \
                 configure it, or propose `readmit` and then `add-member`"
            }
            Some(_) => "the only method is join",
        };
        Err(action.refuse_param(METHOD, why))
    }
}

#[quorate_macros::async_impl]
impl Adapter for ReadmitAdapter {
    fn describe(&self) -> Description {
        // No other agent can inspect that host's directory.
        Description::not_judging("gate", PARAMETERS.kinds, &[])
    }

    fn parameters(&self) -> Option<Parameters> {
        Some(PARAMETERS)
    }

    async fn probe(&self, _: &Action, _: Duration) -> Observation {
        Observation::of(&place::measure(&self.gate))
    }

    async fn assess(&self, case: Case<'_>) -> Result<Assessment, PrepareRefused> {
        let Case { action, plan, .. } = case;
        self.check(action, plan)?;
        Ok(match self.rejoin_of(action) {
            Some(rejoin) => rejoin.assess(case).await,
            None => Assessment::new(
                place::measure(&self.gate),
                empty_place_conditions(&self.gate, action),
            ),
        })
    }

    async fn execute(&self, prepared: &Prepared, order: &Order) -> Execution {
        match self.rejoin_of(&prepared.action) {
            Some(rejoin) => rejoin.execute(prepared, order).await,
            None => place::readmit(&self.gate, &prepared.action, order.token),
        }
    }

    async fn verify(&self, prepared: &Prepared, deadline: Duration) -> MeasuredEffect {
        match self.rejoin_of(&prepared.action) {
            Some(rejoin) => rejoin.verify(prepared, deadline).await,
            None => place::verify(&self.gate, prepared),
        }
    }

    async fn clean_up(&self, prepared: &Prepared) {
        if let Some(rejoin) = self.rejoin_of(&prepared.action)
            && let Err(why) = rejoin.settle(prepared).await
        {
            tracing::warn!(%why, "cannot clean up after an interrupted rejoin");
        }
    }

    fn device_time(&self, action: &Action) -> Duration {
        self.rejoin_of(action).map_or(Duration::ZERO, |rejoin| rejoin.joiner.undo)
    }

    fn copies(&self, _: Kind) -> bool {
        self.rejoin.as_ref().is_some_and(|rejoin| rejoin.joiner.copies)
    }

    async fn rollback(&self, _: &Prepared, _: &Order) -> Execution {
        Execution::refused("a re-admission has no rollback")
    }
}
