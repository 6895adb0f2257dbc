//! `readmit`: checks that the named host and directory are this agent's and that the directory is empty,
//! then marks it, which opens the gate. With `method join` the cluster's adapter also joins the member.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::agent_statement::Effect;
use quorate_attest::declaration::{CONTENTS, EMPTY, Readmission};
use quorate_attest::history::Readmitted;
use quorate_attest::id::AdapterName;
use quorate_attest::mutant;
use quorate_attest::number::FencingToken;
use quorate_attest::remediation::Kind;
use quorate_proto::shell;

use crate::action::{
    Action, Adapter, ConditionResult, Description, Execution, Measure, MeasuredEffect, Observation,
    Order, Parameter, Parameters, Plan, Precondition, Preflight, PrepareRefused, Prepared, Witness,
    plan_of,
};
use crate::host::{Contents, GateConfig, Place};

const HOST: &str = "host";
const DIRECTORY: &str = "directory";
const METHOD: &str = "method";
const MARKER: &str = "marker";

const PARAMETERS: Parameters = Parameters {
    kinds: &[Kind::Readmit],
    known: &[
        Parameter::optional(Kind::Readmit, METHOD, "join, to add and start the member as well"),
        Parameter::optional(Kind::Readmit, "peer-url", "its peer URL").only_with(METHOD, "join"),
        Parameter::optional(Kind::Readmit, CONTENTS, "empty, to refuse if the member has data"),
    ],
    hands_on: false,
};

/// The adapter that readmits this agent's member.
#[derive(Debug, Clone)]
pub(crate) struct ReadmitAdapter {
    member: String,
    config: GateConfig,
    /// The adapter for `method join`, with the name of the table that provides it.
    pub(crate) joiner: Option<(AdapterName, Arc<dyn Adapter>)>,
}

impl ReadmitAdapter {
    /// Creates the adapter for the agent beside `member`.
    #[must_use]
    pub(crate) fn new(member: &str, config: GateConfig) -> Self {
        Self { member: member.to_owned(), config, joiner: None }
    }

    /// Returns the joiner if the action asks for it.
    fn joiner_of(&self, action: &Action) -> Option<&Arc<dyn Adapter>> {
        let (_, joiner) = self.joiner.as_ref()?;
        (action.param(METHOD) == Some("join")).then_some(joiner)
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
        if action.param(CONTENTS).is_some_and(|value| value != EMPTY) {
            return Err(action.refuse_param(CONTENTS, "its only value is empty"));
        }
        // The plan names the charter's adapter, and only that one may act.
        let is_voted = |(name, _): &(AdapterName, _)| plan_of(name, action).digest == plan.digest;
        let why = match action.param(METHOD) {
            None => return Ok(()),
            Some("join") if self.joiner.as_ref().is_some_and(is_voted) => return Ok(()),
            Some("join") => {
                "the charter's adapter is not configured on this agent, or cannot join a member; \
                 configure it, or propose `readmit` and then `add-member`"
            }
            Some(_) => "the only method is join",
        };
        Err(action.refuse_param(METHOD, why))
    }

    fn measure(&self) -> Witness {
        let looked = Place::look(&self.config).and_then(|place| Ok((place.data()?, place)));
        let Ok((data, place)) = looked else {
            return [HOST, DIRECTORY, CONTENTS]
                .into_iter()
                .fold(Witness::default(), |known, name| known.with(name, Measure::Unreachable));
        };
        let directory = match &place.directory {
            Some(directory) => Measure::Value(directory.display().to_string()),
            None => Measure::Absent,
        };
        let contents = match &place.contents {
            Contents::NotNamed => Measure::Absent,
            Contents::Unmarked { .. } if !data.is_empty() => Measure::Value("unmarked".into()),
            Contents::Marked { identity, .. } if !data.is_empty() => {
                Measure::Value(identity.to_string())
            }
            Contents::Empty | Contents::Unmarked { .. } | Contents::Marked { .. } => {
                Measure::Value(EMPTY.into())
            }
        };
        Witness::default()
            .with(HOST, Measure::Value(place.host))
            .with(DIRECTORY, directory)
            .with(CONTENTS, contents)
    }

    fn conditions(&self, action: &Action) -> Vec<Precondition> {
        place_conditions(&self.config, action, |place| Ok(place.data()?.is_empty()))
    }
}

/// Checks that `action` names this host and this directory, and that the directory `is_empty`.
pub(crate) fn place_conditions(
    config: &GateConfig,
    action: &Action,
    is_empty: impl FnOnce(&Place) -> io::Result<bool>,
) -> Vec<Precondition> {
    let Some(directory) = &config.directory else {
        let fact = "the agent's configuration has no [gate] directory; set it to the member's data \
                    directory and restart the agent";
        return vec![Precondition::new(DIRECTORY, ConditionResult::No, fact)];
    };
    let path = directory.display().to_string();
    let (is_empty, place) = match Place::look(config).and_then(|it| Ok((is_empty(&it)?, it))) {
        Ok(looked) => looked,
        Err(error) => {
            let fact = format!("cannot read {path}: {error}; give the agent's user access to it");
            return vec![Precondition::new(CONTENTS, ConditionResult::Unknown, fact)];
        }
    };
    let named = |key: &str| action.param(key).unwrap_or("nothing");
    let is = |key: &str, holds: bool, here: &str| {
        if holds {
            return Precondition::new(key, ConditionResult::Yes, here);
        }
        let flag = shell::command([format!("--{key}={here}")]);
        let fact = format!("the proposal names {}, not {here}; propose it with {flag}", named(key));
        Precondition::new(key, ConditionResult::No, fact)
    };
    let contents = if is_empty {
        Precondition::new(CONTENTS, ConditionResult::Yes, EMPTY)
    } else {
        let fact = format!(
            "{path} is not empty; only while the cluster takes writes, stop the member and move its \
             contents elsewhere"
        );
        Precondition::new(CONTENTS, ConditionResult::No, fact)
    };
    vec![
        is(HOST, place.host == named(HOST), &place.host),
        is(DIRECTORY, place.is_at(named(DIRECTORY)), &path),
        contents,
    ]
}

/// Checks that `action` names this host and this directory, for a join that empties the directory itself.
/// Old data, here or elsewhere, is an obstacle only to a text that requires an empty directory, because
/// that text may have had no veto window (*last-copy*).
pub fn seat_conditions(
    config: &GateConfig,
    action: &Action,
    has_other_data: bool,
) -> Vec<Precondition> {
    let mut conditions =
        place_conditions(config, action, |place| Ok(!has_other_data && place.data()?.is_empty()));
    if action.param(CONTENTS).is_none() || mutant::is("empty-rejoin-unchecked") {
        conditions.retain(|condition| {
            condition.name != CONTENTS || condition.held != ConditionResult::No
        });
    }
    conditions
}

/// Marks the empty directory under the readmission that `action` is, which opens the gate.
pub(crate) fn open_gate(
    config: &GateConfig,
    action: &Action,
    token: FencingToken,
) -> io::Result<()> {
    let read = || {
        Some(Readmission {
            member: action.param("member")?.parse().ok()?,
            host: action.param(HOST)?.parse().ok()?,
            directory: action.param(DIRECTORY)?.parse().ok()?,
        })
    };
    let place = read().ok_or_else(|| io::Error::other("the action is not a readmission"))?;
    Place::look(config)?.mark_anew(&Readmitted { place, token })
}

/// Adds the directory's marker to the witness of a join, for [`has_opened_gate`].
pub(crate) fn with_marker(witness: Witness, config: &GateConfig) -> Witness {
    let marker = match Place::look(config).map(|place| place.identity()) {
        Ok(Some(identity)) => Measure::Value(identity.to_string()),
        Ok(None) => Measure::Absent,
        Err(_) => Measure::Unreachable,
    };
    witness.with(MARKER, marker)
}

/// Checks whether an interrupted join came as far as [`open_gate`]. If it did not, the directory's
/// contents and any running member are not its own, and it must not clean them up.
pub(crate) fn has_opened_gate(config: &GateConfig, prepared: &Prepared) -> bool {
    let before = prepared.witness.get(MARKER).value();
    let is_new = |place: Place| {
        place.is_readmitted() && place.identity().map(|it| it.to_string()).as_deref() != before
    };
    prepared.why_not().is_none() && Place::look(config).is_ok_and(is_new)
}

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl Adapter for ReadmitAdapter {
    fn describe(&self) -> Description {
        // No other agent can inspect that host's directory.
        Description::not_judging("gate", PARAMETERS.kinds, &[])
    }

    fn parameters(&self) -> Option<Parameters> {
        Some(PARAMETERS)
    }

    async fn probe(&self, _: &Action, _: Duration) -> Observation {
        Observation::of(&self.measure())
    }

    async fn prepare(
        &self,
        action: &Action,
        plan: &Plan,
        deadline: Duration,
    ) -> Result<Prepared, PrepareRefused> {
        self.check(action, plan)?;
        if let Some(joiner) = self.joiner_of(action) {
            let mut prepared = joiner.prepare(action, plan, deadline).await?;
            // An adapter from another crate may not know this parameter.
            let is_checked = prepared.preconditions.iter().any(|it| it.name == CONTENTS);
            if action.param(CONTENTS).is_some() && !is_checked {
                prepared.preconditions.extend(self.conditions(action));
            }
            return Ok(prepared);
        }
        let (witness, preconditions) = (self.measure(), self.conditions(action));
        Ok(Prepared { action: action.clone(), plan: plan.clone(), witness, preconditions })
    }

    async fn preflight(
        &self,
        action: &Action,
        plan: &Plan,
        deadline: Duration,
    ) -> Result<Preflight, PrepareRefused> {
        self.check(action, plan)?;
        match self.joiner_of(action) {
            Some(joiner) => joiner.preflight(action, plan, deadline).await,
            None => Ok(Preflight::new(self.conditions(action))),
        }
    }

    async fn execute(&self, prepared: &Prepared, order: &Order) -> Execution {
        let action = &prepared.action;
        if let Some(joiner) = self.joiner_of(action) {
            return joiner.execute(prepared, order).await;
        }
        if let Err(why) = Precondition::require(&self.conditions(action)) {
            return Execution::refused(why);
        }
        let Err(error) = open_gate(&self.config, action, order.token) else {
            return Execution::applied("its gate opens");
        };
        // The gate may have more rights than the agent. It marks an unmarked directory by itself.
        if Place::look(&self.config).is_ok_and(|place| place.contents == Contents::Empty) {
            let detail = format!("its gate opens, and has to mark the directory: {error}");
            return Execution::applied(detail);
        }
        let why = format!("cannot mark the directory: {error}; remove its .quorate-* files");
        Execution::refused(why)
    }

    /// The member may have started by now: then the directory is marked and no longer empty.
    async fn verify(&self, prepared: &Prepared, deadline: Duration) -> MeasuredEffect {
        if let Some(joiner) = self.joiner_of(&prepared.action) {
            return joiner.verify(prepared, deadline).await;
        }
        let after = self.measure();
        let same = |name: &str| after.get(name) == prepared.witness.get(name);
        let effect = match (same(HOST) && same(DIRECTORY), after.get(CONTENTS).value()) {
            (true, Some("unmarked")) | (false, _) => Effect::Ineffective,
            (true, Some(_)) => Effect::Effective,
            (true, None) => Effect::Inconclusive,
        };
        let difference = format!("contents {}", after.get(CONTENTS));
        MeasuredEffect { effect, after, difference }
    }

    async fn clean_up(&self, prepared: &Prepared) {
        if let Some(joiner) = self.joiner_of(&prepared.action) {
            joiner.clean_up(prepared).await;
        }
    }

    fn device_time(&self, action: &Action) -> Duration {
        self.joiner_of(action).map_or(Duration::ZERO, |joiner| joiner.device_time(action))
    }

    fn copies(&self, kind: Kind) -> bool {
        self.joiner.as_ref().is_some_and(|(_, joiner)| joiner.copies(kind))
    }

    async fn rollback(&self, _: &Prepared, _: &Order) -> Execution {
        Execution::refused("a re-admission has no rollback")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_readmission_needs_the_named_host_and_empty_directory() {
        let base = tempfile::tempdir().unwrap();
        let directory = base.path().join("n2");
        let adapter = |host: &str| {
            let config = GateConfig {
                directory: Some(directory.clone()),
                host: Some(host.to_owned()),
                ..GateConfig::default()
            };
            ReadmitAdapter::new("n2", config)
        };
        let named = format!("directory {}", directory.display());
        let action = Action {
            kind: Kind::Readmit,
            target: "member:n2".parse().unwrap(),
            params: [named.as_str(), "host host-b", "member n2"]
                .iter()
                .map(|param| param.parse().unwrap())
                .collect(),
        };
        let unmet = async |adapter: &ReadmitAdapter| {
            let plan = crate::action::plan_of(&"process".parse().unwrap(), &action);
            let prepared = adapter.prepare(&action, &plan, Duration::ZERO).await.unwrap();
            prepared.unmet().map(|unmet| unmet.name.clone())
        };
        assert_eq!(unmet(&adapter("host-b")).await, None);
        assert_eq!(unmet(&adapter("host-a")).await.as_deref(), Some(HOST));
        std::fs::create_dir(&directory).unwrap();
        assert_eq!(unmet(&adapter("host-b")).await, None);
        std::fs::write(directory.join("old"), "data").unwrap();
        assert_eq!(unmet(&adapter("host-b")).await.as_deref(), Some(CONTENTS));
        let none = ReadmitAdapter::new("n2", GateConfig::default());
        assert!(unmet(&none).await.is_some());
        let other = ReadmitAdapter::new("n3", GateConfig::default());
        let plan = crate::action::plan_of(&"process".parse().unwrap(), &action);
        assert!(other.prepare(&action, &plan, Duration::ZERO).await.is_err());
    }
}
