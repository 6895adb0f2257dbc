//! The capability `modes`: `halt`, `throttle`, `quiesce` and `resume`, by configured commands.
//!
//! A mode is a state of the guarded system that can be switched on and off, such as "read-only". Its
//! undo is stored before it is switched on, and with `for-ms` an [undo timer](crate::remediations::undo_timer) ends
//! it. The log refuses `ttl-ms` on these kinds, and its undo would need the agent and a quorum.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::proposal::Param;
use quorate_attest::remediation::Kind;
use quorate_member::host::program::Program;
use quorate_member::primitive::{
    Action, Measure, Parameter, Parameters, Precondition, Preflight, PrepareRefused, Witness,
};
use quorate_member::table::Table;
use quorate_platform::wait::Wait;
use serde::Deserialize;

use crate::action::{Built, Description, Execution, MeasuredEffect, Order, Prepared};
use crate::remediations::commands::{self, Checked, Commands};
use crate::remediations::named::{OwnTargets, check_name, choose};
use crate::remediations::site::AgentSite;
use crate::remediations::undo_timer::{Undo, UndoFile};

const MODE: &str = "mode";
const FOR_MS: &str = "for-ms";
const WHICH: &str = "the mode's name, if several fit";
const HOW_LONG: &str = "milliseconds until it ends by itself";

pub(crate) const PARAMETERS: Parameters = Parameters {
    kinds: &[Kind::Throttle, Kind::Quiesce, Kind::Halt, Kind::Resume],
    known: &[
        Parameter::optional(Kind::Throttle, MODE, WHICH),
        Parameter::required(Kind::Throttle, FOR_MS, HOW_LONG),
        Parameter::optional(Kind::Quiesce, MODE, WHICH),
        Parameter::required(Kind::Quiesce, FOR_MS, HOW_LONG),
        Parameter::optional(Kind::Halt, MODE, WHICH),
        Parameter::optional(Kind::Halt, FOR_MS, HOW_LONG),
        Parameter::optional(Kind::Resume, MODE, "the mode to end; without it, all"),
    ],
    hands_on: false,
};

/// The shortest `for-ms`.
const FOR_MS_MIN: u64 = 1_000;
/// A mode is not extended this close to its end, when its undo may be about to run.
const ENDING: Duration = Duration::from_secs(10);
/// The time limit of a command that measures, outside `prepare`.
const ASK: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(500);

/// A table `[adapter.modes.NAME]`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct ModeTable {
    kinds: Vec<String>,
    enable: Vec<String>,
    disable: Vec<String>,
    check: Vec<String>,
    save: Option<Vec<String>>,
    control: Option<Vec<String>>,
    max_ms: Option<u64>,
}

#[derive(Debug)]
struct Mode {
    kinds: Vec<Kind>,
    enable: Program,
    disable: Program,
    /// Exits with 0 while the mode is on, and with 1 while it is off.
    check: Program,
    /// Prints the `{value}` that `disable` restores.
    save: Option<Program>,
    /// Must succeed while the mode is on.
    control: Option<Program>,
    max_ms: u64,
    undo: UndoFile,
}

#[derive(Debug)]
struct Modes {
    modes: BTreeMap<String, Mode>,
    own: OwnTargets,
}

pub(crate) fn build(site: &AgentSite<'_>, table: Table) -> Built {
    let mut modes = BTreeMap::new();
    for (name, config) in table.clone().read::<BTreeMap<String, ModeTable>>()? {
        check_name(&table, &name)?;
        let kinds: Option<Vec<Kind>> = config.kinds.iter().map(|it| it.parse().ok()).collect();
        let is_mode = |kind: &Kind| *kind != Kind::Resume && PARAMETERS.kinds.contains(kind);
        let Some(kinds) = kinds.filter(|kinds| !kinds.is_empty() && kinds.iter().all(is_mode))
        else {
            let why = format!("the mode {name} must list some of halt, quiesce and throttle");
            return Err(table.refuse("kinds", config.kinds.join(", "), why));
        };
        let command = |key, words: &[String]| Program::configured(site, &table, key, words);
        let mode = Mode {
            kinds,
            enable: command("enable", &config.enable)?,
            disable: command("disable", &config.disable)?,
            check: command("check", &config.check)?,
            save: config.save.map(|words| command("save", &words)).transpose()?,
            control: config.control.map(|words| command("control", &words)).transpose()?,
            max_ms: config.max_ms.unwrap_or(86_400_000),
            undo: UndoFile::new(site.data_dir, &format!("mode-{name}")),
        };
        if mode.save.is_some() != mode.disable.takes_value() {
            let why =
                format!("in the mode {name}, `save` and {{value}} in `disable` need each other");
            return Err(table.refuse("disable", mode.disable.name(), why));
        }
        modes.insert(name, mode);
    }
    Ok(commands::adapter(Modes { modes, own: OwnTargets::of(site) }))
}

impl Mode {
    async fn is_on(&self, action: &Action, deadline: Duration) -> Result<bool, String> {
        let (check, name) = (self.check.about(action), self.check.name());
        let output = check.ask(deadline).await.map_err(|why| format!("{name}: {why}"))?;
        match output.status.code() {
            Some(0) => Ok(true),
            Some(1) => Ok(false),
            Some(_) | None => Err(format!("{name} ended with {}", output.summary())),
        }
    }

    /// Returns how long `action` keeps the mode on; `None` until it is resumed.
    fn duration(&self, action: &Action) -> Result<Option<Duration>, PrepareRefused> {
        if action.param(FOR_MS).is_none() && action.kind == Kind::Halt {
            return Ok(None);
        }
        let advice = format!("add --param {FOR_MS}=N, from {FOR_MS_MIN} to {}", self.max_ms);
        let ms = action.number(FOR_MS, FOR_MS_MIN..=self.max_ms, &advice)?;
        Ok(Some(Duration::from_millis(ms)))
    }

    /// Checks that the mode may be switched on, and returns the stored undo that it takes over.
    fn may_enable(&self, is_on: bool, is_timed: bool) -> Result<Option<Undo>, String> {
        let stored = self.undo.read()?;
        match stored.as_ref().and_then(Undo::remaining) {
            Some(left) if left < ENDING => Err(format!(
                "its undo is about to run or keeps failing ({}); try again, or decide `resume`",
                self.undo.path().display()
            )),
            None if is_on && is_timed => {
                Err("it is on without a time limit, which this would end; decide `resume`".into())
            }
            Some(_) | None => Ok(stored.filter(|_| is_on)),
        }
    }

    async fn enable(&self, action: &Action, order: &Order) -> Result<Execution, String> {
        let duration = self.duration(action).map_err(|why| why.to_string())?;
        let is_on = self.is_on(action, ASK).await?;
        let stored = self.may_enable(is_on, duration.is_some())?;
        if is_on && stored.as_ref().is_none_or(|undo| undo.due_ms.is_none()) {
            return Ok(Execution::new(Answer::AlreadyApplied, "it is on without a time limit"));
        }
        let disable = self.disable.about(action);
        let disable = match (stored, &self.save) {
            // The value from before the first decision, not the mode's own.
            (Some(stored), _) => stored.command,
            (None, Some(save)) => {
                disable.with_value(&save.about(action).value(ASK).await?).stored()
            }
            (None, None) => disable.stored(),
        };
        let check = self.check.about(action).stored();
        let undo = Undo::new(&order.proposal, duration, disable, Some(check));
        // The wait begins after the change, when this is first polled.
        let confirm =
            async { Wait::at_most(order.deadline / 4, POLL).retry(|| self.works(action)).await };
        Ok(self.undo.apply(&undo, &self.enable.about(action), order, confirm).await)
    }

    /// Checks that the mode is on and that the control command succeeds.
    async fn works(&self, action: &Action) -> Result<(), String> {
        if !self.is_on(action, ASK).await? {
            return Err("the mode is off".to_owned());
        }
        match &self.control {
            Some(control) => control.about(action).succeeds(ASK).await.map(drop),
            None => Ok(()),
        }
    }

    async fn disable(&self, action: &Action, order: &Order) -> Result<(), String> {
        let undo = match self.undo.read()? {
            Some(stored) => stored,
            None if self.is_on(action, ASK).await == Ok(false) => return Ok(()),
            None if self.save.is_some() => {
                return Err(
                    "no decision switched it on, so no earlier value is stored; switch it \
                            off by hand"
                        .to_owned(),
                );
            }
            None => {
                let (disable, check) = (self.disable.about(action), self.check.about(action));
                Undo::new(&order.proposal, None, disable.stored(), Some(check.stored()))
            }
        };
        self.undo.undo_now(&undo, order.deadline / 2).await
    }
}

impl Modes {
    /// Returns the modes that an action concerns: one, or all for a `resume` that names none.
    fn chosen(
        &self,
        kind: Kind,
        params: &[Param],
    ) -> Result<Vec<(&String, &Mode)>, PrepareRefused> {
        let fitting =
            self.modes.iter().filter(|(_, it)| kind == Kind::Resume || it.kinds.contains(&kind));
        if kind == Kind::Resume && !params.iter().any(|param| param.key.as_str() == MODE) {
            return Ok(fitting.collect());
        }
        choose(fitting, (kind, params), MODE).map(|one| vec![one])
    }

    async fn measure(&self, action: &Action, deadline: Duration) -> Witness {
        let mut witness = Witness::default();
        for (name, mode) in self.chosen(action.kind, &action.params).unwrap_or_default() {
            let state = match mode.is_on(action, deadline).await {
                Ok(is_on) => Measure::Value(if is_on { "on" } else { "off" }.to_owned()),
                Err(_) => Measure::Unreachable,
            };
            let due = mode.undo.read().ok().flatten().and_then(|undo| undo.due_ms);
            let due = due.map_or(Measure::Absent, |ms| Measure::Value(ms.to_string()));
            witness = witness.with(&format!("mode.{name}"), state).with(&due_key(name), due);
        }
        witness
    }
}

fn due_key(mode: &str) -> String {
    format!("mode.{mode}.undo-due-ms")
}

#[quorate_macros::async_impl]
impl Commands for Modes {
    /// The command has waited for the mode already.
    const IS_AWAITED: bool = false;

    fn describe(&self) -> Description {
        let each = self.modes.values().flat_map(|mode| mode.kinds.iter().chain(&[Kind::Resume]));
        let kinds: BTreeSet<Kind> = each.copied().collect();
        let gap = "after a reboot, an undo that is due waits for the agent's start";
        // That a mode is off is no reason to switch it on, so only operators and signals approve.
        Description::not_judging("modes", &Vec::from_iter(kinds), &[gap])
    }

    fn check_params(&self, kind: Kind, params: &[Param]) -> Result<(), PrepareRefused> {
        let names_one = params.iter().any(|param| param.key.as_str() == MODE);
        if names_one { self.chosen(kind, params).map(drop) } else { Ok(()) }
    }

    async fn check(&self, action: &Action, deadline: Duration) -> Result<Checked, PrepareRefused> {
        self.own.check(action, &["member", "cluster", "service", "dependency"])?;
        let mut preconditions = Vec::new();
        for (name, mode) in self.chosen(action.kind, &action.params)? {
            let checked = if action.kind == Kind::Resume {
                // Ending a mode never waits for a measurement.
                Ok(())
            } else {
                let is_timed = mode.duration(action)?.is_some();
                let is_on = mode.is_on(action, deadline).await;
                let is_on = is_on.map_err(PrepareRefused::no_witness)?;
                mode.may_enable(is_on, is_timed).map(drop)
            };
            let fact = checked.map(|()| "it can be switched".to_owned());
            preconditions.push(Precondition::of(&format!("mode-{name}"), fact));
        }
        Ok((self.measure(action, deadline).await, Preflight::new(preconditions)))
    }

    async fn command(&self, action: &Action, order: &Order) -> Execution {
        let chosen = match self.chosen(action.kind, &action.params) {
            Ok(chosen) => chosen,
            Err(why) => return Execution::refused(why),
        };
        let mut failures = Vec::new();
        for (name, mode) in chosen {
            if action.kind != Kind::Resume {
                return Box::pin(mode.enable(action, order))
                    .await
                    .unwrap_or_else(Execution::refused);
            }
            let failure = Box::pin(mode.disable(action, order)).await.err();
            failures.extend(failure.map(|why| format!("{name}: {why}")));
        }
        if failures.is_empty() {
            return Execution::applied("switched off");
        }
        Execution::failed(failures.join("; "))
    }

    /// A mode that is on keeps its timer.
    fn is_in_force(&self, witness: &Witness) -> bool {
        witness.iter().any(|(_, it)| it.value() == Some("on"))
    }

    async fn verify(&self, prepared: &Prepared, _deadline: Duration) -> MeasuredEffect {
        let action = &prepared.action;
        let after = self.measure(action, ASK).await;
        let (mut effect, mut facts) = (Effect::Effective, Vec::new());
        for (name, mode) in self.chosen(action.kind, &action.params).unwrap_or_default() {
            let (state, due) = (after.get(&format!("mode.{name}")), after.get(&due_key(name)));
            let (found, fact) = match (state.value(), action.kind == Kind::Resume) {
                (None, _) => (Effect::Inconclusive, "cannot be checked".to_owned()),
                (Some("off"), true) => (Effect::Effective, "is off".to_owned()),
                (Some("off"), false) => (Effect::Ineffective, "is off".to_owned()),
                (Some(_), true) => (Effect::Ineffective, "is still on".to_owned()),
                (Some(_), false) => judge_enabled(mode, prepared, name, due).await,
            };
            effect = if effect == Effect::Effective { found } else { effect };
            facts.push(format!("{name} {fact}"));
        }
        if facts.is_empty() {
            (effect, facts) =
                (Effect::Inconclusive, vec!["the mode is no longer configured".into()]);
        }
        MeasuredEffect { effect, after, difference: facts.join("; ") }
    }
}

/// Judges a mode that is on: it must have the end that was voted on, and pass its control.
async fn judge_enabled(
    mode: &Mode,
    prepared: &Prepared,
    name: &str,
    due: &Measure,
) -> (Effect, String) {
    let is_new = due != prepared.witness.get(&due_key(name));
    let fact = match (prepared.action.param(FOR_MS), due.value()) {
        (None, None) => "is on until `resume`".to_owned(),
        (Some(ms), Some(_)) if is_new => format!("is on, and its undo is armed for {ms} ms"),
        (_, _) => return (Effect::Ineffective, "is on, but not for the decided time".to_owned()),
    };
    match mode.works(&prepared.action).await {
        Ok(()) => (Effect::Effective, fact),
        Err(why) => (Effect::Harmful, format!("{fact}, but {why}")),
    }
}
