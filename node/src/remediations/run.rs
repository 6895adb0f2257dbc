//! The capability `run`: each table `[adapter.run.NAME]` maps a voted name to this host's own commands.
//!
//! * The voted text names no program, so a vote only chooses among what this host's owner has written down.
//! * Its values reach the commands only as variables, and no shell of Quorate's reads them. Put into a command
//!   line, a value could become an option or a second command.
//! * A value that the table does not allow reaches no command, not even the check. The check may run before the
//!   vote, on values that the proposer alone has chosen.
//! * Without `verify`, the outcome says that nothing was measured (*honest-outcome*). An exit status of 0 shows
//!   only that the command has ended.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::mutant;
use quorate_attest::remediation::Kind;
use quorate_attest::run::{self, Run};
use quorate_member::host::orphan::kill_orphans;
use quorate_member::host::program::Program;
use quorate_member::primitive::{Action, Measure, Parameters, PrepareRefused, Witness};
use quorate_member::table::{AdapterConfigError, Table};
use quorate_member::text::list;
use regex_lite::Regex;
use serde::Deserialize;

use super::commands::{self, Checked, Commands, checked};
use super::named::check_name;
use super::site::AgentSite;
use crate::action::{Built, Description, Execution, MeasuredEffect, Order, Prepared};

/// The log's rules check its parameters.
pub(crate) const PARAMETERS: Parameters =
    Parameters { kinds: &[Kind::Run], known: &[], hands_on: true };

/// The time limit of `check`. It must leave time to claim within a start window of a minute.
const CHECK_MAX: Duration = Duration::from_secs(30);
/// The end of the message for a `command` that has used up its time.
const LIMIT_HINT: &str = "; its limit is `action.execute_ms` in agent.toml";
const CHECK: &str = "check";
const VERIFY: &str = "verify";

/// A table `[adapter.run.NAME]`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ScriptTable {
    command: Vec<String>,
    check: Option<Vec<String>>,
    verify: Option<Vec<String>>,
    values: Option<BTreeMap<String, String>>,
    directory: Option<PathBuf>,
}

#[derive(Debug)]
struct Script {
    command: Program,
    check: Option<Program>,
    verify: Option<Program>,
    /// The only keys that it takes, each with the pattern of its whole value.
    values: Option<BTreeMap<String, Pattern>>,
}

#[derive(Debug)]
struct Pattern {
    /// The pattern as the owner wrote it, for messages.
    typed: String,
    /// The same between anchors.
    whole: Regex,
}

#[derive(Debug)]
struct Scripts {
    by_name: BTreeMap<String, Script>,
    /// The most time from the beginning of this host's turn to its report.
    turn: Duration,
}

pub(crate) fn build(site: &AgentSite<'_>, table: Table) -> Built {
    let mut by_name = BTreeMap::new();
    for (name, config) in table.clone().read::<BTreeMap<String, ScriptTable>>()? {
        check_name(&table, &name)?;
        let directory = config.directory.unwrap_or_else(|| ".".into());
        let program = |key, words: &[String]| {
            let program = Program::configured_in(site, &table, key, words, &directory)?;
            Ok::<_, AdapterConfigError>(Program { cuts_output: true, ..program })
        };
        let script = Script {
            command: Program {
                // The command may start a daemon. And killing it with its agent would leave its work half done,
                // since it is never repeated.
                leaves_children: true,
                outlives_agent: true,
                ..program("command", &config.command)?
            },
            check: config.check.map(|words| program(CHECK, &words)).transpose()?,
            verify: config.verify.map(|words| program(VERIFY, &words)).transpose()?,
            values: config.values.map(|values| patterns(&table, values)).transpose()?,
        };
        by_name.insert(name, script);
    }
    Ok(commands::adapter(Scripts { by_name, turn: CHECK_MAX + site.execute + site.verify }))
}

fn patterns(
    table: &Table,
    values: BTreeMap<String, String>,
) -> Result<BTreeMap<String, Pattern>, AdapterConfigError> {
    let mut patterns = BTreeMap::new();
    for (typed, pattern) in values {
        let key =
            run::key(&typed).map_err(|why| table.refuse("values", &typed, why.to_string()))?;
        // Compiled alone first, or `a)|(b` would escape from the anchors.
        let whole = Regex::new(&pattern).and_then(|_| Regex::new(&format!(r"\A(?:{pattern})\z")));
        let whole = whole.map_err(|why| table.refuse("values", &pattern, why.to_string()))?;
        if patterns.insert(key, Pattern { typed: pattern, whole }).is_some() {
            return Err(table.refuse("values", typed, "another key names the same variable"));
        }
    }
    Ok(patterns)
}

impl Script {
    /// Checks the values against the owner's patterns. A missing value counts as an empty one.
    fn allows(&self, action: &Action, run: &Run) -> Result<(), PrepareRefused> {
        let Some(patterns) = &self.values else { return Ok(()) };
        // Such a key would reach the commands as a variable that no pattern has checked.
        if let Some(key) = run.values.keys().find(|key| !patterns.contains_key(*key)) {
            let why =
                format!("{} takes only these on this host: {}", run.name, list(patterns.keys()));
            return Err(action.refuse_param(key, why));
        }
        for (key, pattern) in patterns {
            let value = run.values.get(key);
            if !pattern.whole.is_match(value.map_or("", String::as_str)) {
                let problem = if value.is_some() { "it does not match" } else { "it is missing" };
                let why = format!("{problem}; this host requires {}", pattern.typed);
                return Err(action.refuse_param(key, why));
            }
        }
        Ok(())
    }
}

impl Scripts {
    /// Returns the script that `action` names, if it allows the values.
    fn chosen(&self, action: &Action) -> Result<(&Script, Run), PrepareRefused> {
        let run = Run::read(&action.target, &action.params);
        let run = run.map_err(|why| action.refuse_target(why))?;
        let Some(script) = self.by_name.get(&run.name) else {
            let known = list(self.by_name.keys());
            return Err(action.refuse_target(format!("[adapter.run] on this host has {known}")));
        };
        if !mutant::is("patterns-are-ignored") {
            script.allows(action, &run)?;
        }
        Ok((script, run))
    }
}

/// Runs a program that changes nothing. Either side is its exit status, with its last line.
async fn ask(program: &Program, action: &Action, limit: Duration) -> Result<String, String> {
    let name = program.name();
    let output = program.about(action).ask(limit).await.map_err(|why| format!("{name}: {why}"))?;
    let fact = format!("{name} ended with {}", output.summary());
    if output.status.success() { Ok(fact) } else { Err(fact) }
}

fn witness_of(name: &str, result: &Result<String, String>) -> Witness {
    let word = if result.is_ok() { "passed" } else { "failed" };
    Witness::default().with(name, Measure::Value(word.to_owned()))
}

#[quorate_macros::async_impl]
impl Commands for Scripts {
    const IS_AWAITED: bool = true;

    fn describe(&self) -> Description {
        Description::not_judging("run", PARAMETERS.kinds, &[])
    }

    fn actions(&self) -> Vec<String> {
        self.by_name.keys().map(|name| format!("{}{name}", run::TARGET_PREFIX)).collect()
    }

    fn checks_any_value(&self, action: &Action) -> bool {
        self.chosen(action).is_ok_and(|(script, run)| {
            script.check.is_some() && script.values.is_none() && !run.values.is_empty()
        })
    }

    async fn check(&self, action: &Action, _deadline: Duration) -> Result<Checked, PrepareRefused> {
        let (script, run) = self.chosen(action)?;
        // A missing program must fail the preflight. Later, other hosts may have acted already.
        let mut programs = std::iter::once(&script.command).chain(&script.verify);
        let result = match (programs.find(|it| !it.is_executable()), &script.check) {
            (Some(program), _) => Err(format!(
                "{} is missing or not executable; install it, or run `chmod +x` on it",
                program.name()
            )),
            (None, Some(check)) => ask(check, action, CHECK_MAX).await,
            (None, None) => Ok(format!("it has no `check`; {} exists", script.command.name())),
        };
        let (witness, mut preflight) = checked(witness_of(CHECK, &result), CHECK, result);
        // The proposer lengthens the start window by the turns that come before the last one.
        preflight.estimate = (!run.turns.is_empty()).then_some(self.turn);
        Ok((witness, preflight))
    }

    async fn command(&self, action: &Action, order: &Order) -> Execution {
        let step = order.step();
        let execution: Execution = match self.chosen(action) {
            Ok((script, _)) => script.command.about(action).perform(&step).await.into(),
            Err(why) => Execution::refused(why),
        };
        if matches!(execution.answer, Answer::Failed | Answer::Unknown) {
            // Only a script that has succeeded may leave a daemon behind.
            kill_orphans(&order.proposal);
            // A script that was killed has not finished its work, whatever `verify` finds.
            let limit = if step.left().is_zero() { LIMIT_HINT } else { "" };
            return Execution::failed(format!("{}{limit}", execution.detail));
        }
        execution
    }

    async fn verify(&self, prepared: &Prepared, limit: Duration) -> MeasuredEffect {
        let action = &prepared.action;
        let script = self.chosen(action).ok();
        let Some(verify) = script.and_then(|(script, _)| script.verify.as_ref()) else {
            let difference = "nothing was measured, because the action has no `verify`".to_owned();
            let after = Witness::default().with(VERIFY, Measure::Absent);
            return MeasuredEffect { effect: Effect::Unmeasured, after, difference };
        };
        let result = ask(verify, action, limit).await;
        let effect = if result.is_ok() { Effect::Effective } else { Effect::Ineffective };
        let after = witness_of(VERIFY, &result);
        MeasuredEffect { effect, after, difference: result.unwrap_or_else(|why| why) }
    }
}
