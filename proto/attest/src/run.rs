//! The voted text of `run`: an action that each host maps to its own commands (rules version 5).
//!
//! * No command travels. The text has only the action's name and values, which stay text. With a command in it,
//!   whoever wins one vote could run anything on every host.
//! * Every valid text has one spelling, and no parameter that voters could overlook (*authority*).
//! * The text says how many of its hosts must be ready, and in which order they act. The state machine and each
//!   agent read that here, so they cannot disagree.
//! * A passing check lapses, because it describes a host as it was, and a vote of people can take much longer.

use std::collections::{BTreeMap, BTreeSet};

use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use thiserror::Error;

use crate::agent_statement::{Answer, Report};
use crate::charter::{Charter, WORK_PARAM};
use crate::id::{KeyName, Word};
use crate::ladder;
use crate::log_time::{LogTime, Span};
use crate::preflight::Preflight;
use crate::proposal::{Param, Proposal};
use crate::remediation::Kind;

/// The charter's adapter of a group of hosts that guard no system, and only run actions.
pub const ADAPTER: &str = "run";
/// The name of that group, unless its agents configure another.
pub const HOSTS: &str = "hosts";

/// The beginning of a run's target. The action's name follows.
pub const TARGET_PREFIX: &str = "action:";
/// The most bytes of an action's name, and of a key.
pub const NAME_BYTES_MAX: usize = 32;
/// The most values of one run.
pub const VALUES_MAX: usize = 32;
/// The most bytes of one value.
pub const VALUE_BYTES_MAX: usize = 4_096;
/// The most bytes of all values as they are signed, which leaves room for the rest of a proposal.
const SIGNED_BYTES_MAX: usize = 32_768;

/// The time for which a host's passing check counts. It is repeated after half of that.
pub const CHECK_LASTS: Span = Span::from_secs(120);

/// The time that one host's turn may take by default: an agent's limits for `check`, `command` and `verify`.
const TURN_MS: usize = 30_000 + 60_000 + 120_000;

const READY: &str = "ready";
const ORDER: &str = "order";
const TURN: &str = "turn";
const VALUE: &str = "value";
const END_HALT: &str = "ends-halt";

/// The bytes that a value escapes, besides all that are not ASCII.
const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'%');
/// The most bytes of a [`Word`], and so of one part of an escaped value.
const PART_BYTES: usize = 200;

/// The action of a `run`, and the terms on which its hosts execute it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Run {
    /// The action's name.
    pub name: String,
    /// The values, by their [`key`].
    pub values: BTreeMap<String, String>,
    /// The number of hosts whose signed checks must pass before it is decided.
    pub ready: usize,
    /// The hosts in the order in which they act; empty if they act together.
    pub turns: Vec<String>,
    /// Whether each host that acts also ends its halt.
    pub ends_halt: bool,
}

/// The reason why a text is no valid `run`.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum RunInvalid {
    #[error("`run` needs rules version 5; each operator runs `quorate upgrade` first")]
    OldRules,
    #[error("an action's name has up to {NAME_BYTES_MAX} lower-case letters, digits, - and _")]
    Name,
    #[error("a key has up to {NAME_BYTES_MAX} letters, digits, - and _, and begins with a letter")]
    Key,
    #[error("an action takes at most {VALUES_MAX} values")]
    TooManyValues,
    #[error("the value of {key} must be text of at most {VALUE_BYTES_MAX} bytes, without a NUL")]
    Value { key: String },
    #[error(
        "the values have more than {SIGNED_BYTES_MAX} bytes together, where a space or a byte that \
         is not ASCII counts three times; pass a file's name and digest instead"
    )]
    TooLong,
    #[error("the number of hosts that must be ready is from 1 to the {hosts} that are named")]
    Ready { hosts: usize },
    #[error(
        "hosts that act in turn must all be ready, and have one turn each; name only those that \
         are to act"
    )]
    Turns,
    #[error("the parameters are not those of a run; propose it with `quorate run NAME KEY=VALUE`")]
    Params,
}

/// Returns whether `name` can be an action's name.
pub fn is_name(name: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "-_".contains(c);
    (1..=NAME_BYTES_MAX).contains(&name.len()) && name.chars().all(is_plain)
}

/// Returns the one spelling of a key. Two spellings would name the same variable.
pub fn key(typed: &str) -> Result<String, RunInvalid> {
    let key = typed.to_ascii_lowercase().replace('-', "_");
    let is_valid = is_name(&key) && key.starts_with(|c: char| c.is_ascii_lowercase());
    if is_valid { Ok(key) } else { Err(RunInvalid::Key) }
}

/// Returns the name of an agent's host: the last part of its key's name.
pub fn host_of(agent: &KeyName) -> &str {
    agent.as_str().rsplit('/').next().unwrap_or_default()
}

/// Returns whether a parameter is one that any kind may have.
fn is_general(param: &Param) -> bool {
    param.key.as_str() == WORK_PARAM || ladder::PARAMS.contains(&param.key.as_str())
}

impl Run {
    /// Returns the run that `proposal` asks for, if it is one.
    pub fn of(proposal: &Proposal) -> Option<Self> {
        (proposal.kind == Kind::Run).then(|| Self::read(&proposal.target, &proposal.param).ok())?
    }

    /// Reads a run from its target and parameters, which must be exactly those that it writes.
    pub fn read(target: &Word, params: &[Param]) -> Result<Self, RunInvalid> {
        let name = target.as_str().strip_prefix(TARGET_PREFIX).ok_or(RunInvalid::Params)?;
        let lines = |key: &'static str| params.iter().filter(move |it| it.key.as_str() == key);
        let extra = |param: &Param| param.extra.as_ref().map(Word::to_string).unwrap_or_default();
        let number = |text: &str| text.parse::<usize>().map_err(|_| RunInvalid::Params);

        let mut turns = BTreeMap::new();
        for line in lines(TURN) {
            turns.insert(number(line.value.as_str())?, extra(line));
        }
        let run = Self {
            name: name.to_owned(),
            values: values_of(params),
            ready: number(lines(READY).next().map_or("", |line| line.value.as_str()))?,
            turns: turns.into_values().collect(),
            ends_halt: lines(END_HALT).next().is_some(),
        };

        // The reading above is lenient, and voters see only what it has read. Writing that again and comparing
        // refuses every other spelling, and every line that they would sign unseen.
        let own: BTreeSet<&Param> = params.iter().filter(|it| !is_general(it)).collect();
        let written = run.params()?;
        if own == BTreeSet::from_iter(&written) { Ok(run) } else { Err(RunInvalid::Params) }
    }

    /// Returns the proposal's target.
    pub fn target(&self) -> String {
        format!("{TARGET_PREFIX}{}", self.name)
    }

    /// Checks the name and the values, and writes the proposal's parameters.
    pub fn params(&self) -> Result<Vec<Param>, RunInvalid> {
        if !is_name(&self.name) {
            return Err(RunInvalid::Name);
        }
        let order = if self.turns.is_empty() { "together" } else { "in-turn" };
        let mut lines = vec![format!("{READY} {}", self.ready), format!("{ORDER} {order}")];
        let turns = self.turns.iter().zip(1_usize..);
        lines.extend(turns.map(|(host, turn)| format!("{TURN} {turn} {host}")));
        lines.extend(self.ends_halt.then(|| format!("{END_HALT} yes")));
        let terms = lines.iter().map(|line| line.parse().map_err(|_| RunInvalid::Params));
        terms.chain(value_params(&self.values)?.into_iter().map(Ok)).collect()
    }

    /// Checks the number of ready hosts and the turns against the hosts that are named.
    ///
    /// In turn, a host waits for the success of all before it. So one that need not be ready could
    /// only end the sequence.
    pub fn check_hosts<'a>(&self, hosts: impl Iterator<Item = &'a str>) -> Result<(), RunInvalid> {
        let hosts: BTreeSet<&str> = hosts.collect();
        if !(1..=hosts.len()).contains(&self.ready) {
            return Err(RunInvalid::Ready { hosts: hosts.len() });
        }
        let is_sequence = self.ready == hosts.len()
            && self.turns.len() == hosts.len()
            && hosts == self.turns.iter().map(String::as_str).collect();
        if self.turns.is_empty() || is_sequence { Ok(()) } else { Err(RunInvalid::Turns) }
    }

    /// Returns whether the final `reports` show a success: enough hosts succeeded, and none that began failed.
    pub fn has_succeeded<'a>(&self, reports: impl Iterator<Item = &'a Report>) -> bool {
        // A host that has declined has changed nothing, so it fails the run only if too few others are left.
        let begun: Vec<_> = reports.filter(|report| !report.is_untouched()).collect();
        begun.len() >= self.ready && begun.iter().all(|report| report.is_success())
    }

    /// Describes the run for voters, as labels and texts. Each value is quoted, and takes one line.
    /// So does each of the text's `params` that is not the run's own.
    pub fn describe<'a>(
        &'a self,
        params: &[Param],
        hosts: impl Iterator<Item = &'a str>,
    ) -> Vec<(&'static str, String)> {
        let hosts = if self.turns.is_empty() {
            let hosts = Vec::from_iter(hosts).join(", ");
            format!("{hosts}; together, with at least {} ready", self.ready)
        } else {
            format!("{}; in turn", self.turns.join(", then "))
        };
        let mut lines = vec![("action", self.name.clone())];
        lines.extend(self.values.iter().map(|(key, value)| ("value", format!("{key}={value:?}"))));
        lines.push(("hosts", hosts));
        lines.extend(self.ends_halt.then(|| ("halt", "ends on each host that acts".to_owned())));
        lines.extend(params.iter().filter(|it| is_general(it)).map(|it| ("param", it.to_string())));
        lines
    }
}

/// Returns the defaults of the parameters that a text of `kind` states, given those that were `asked` for.
/// All `hosts` of a run must be ready, and they act together unless they are given turns.
pub(crate) fn default_params(kind: Kind, asked: &[Param], hosts: usize) -> Vec<Param> {
    if kind != Kind::Run {
        return Vec::new();
    }
    let turns = asked.iter().filter(|param| param.key.as_str() == TURN).count();
    let order = if turns == 0 { "together" } else { "in-turn" };
    let mut lines = vec![format!("{READY} {hosts}"), format!("{ORDER} {order}")];
    // The last host claims only after all the others have worked.
    lines.extend((turns > 1).then(|| format!("{WORK_PARAM} {}", (turns - 1) * TURN_MS)));
    lines.iter().filter_map(|line| line.parse().ok()).collect()
}

/// Checks named texts, and writes them as `value` parameters.
pub fn value_params(values: &BTreeMap<String, String>) -> Result<Vec<Param>, RunInvalid> {
    if values.len() > VALUES_MAX {
        return Err(RunInvalid::TooManyValues);
    }
    let mut lines = Vec::new();
    for (name, value) in values {
        if key(name)? != *name {
            return Err(RunInvalid::Key);
        }
        if value.len() > VALUE_BYTES_MAX || value.contains('\0') {
            return Err(RunInvalid::Value { key: name.clone() });
        }
        lines.extend(value_lines(name, value));
    }
    if lines.iter().map(String::len).sum::<usize>() > SIGNED_BYTES_MAX {
        return Err(RunInvalid::TooLong);
    }
    lines.iter().map(|line| line.parse().map_err(|_| RunInvalid::Params)).collect()
}

/// Reads the named texts in the `value` parameters. [`Run::read`] also checks their spelling.
pub fn values_of(params: &[Param]) -> BTreeMap<String, String> {
    let mut parts: BTreeMap<&str, BTreeMap<usize, &str>> = BTreeMap::new();
    for line in params.iter().filter(|param| param.key.as_str() == VALUE) {
        let label = line.value.as_str();
        let (key, part) = label.split_once('.').unwrap_or((label, "1"));
        if let Ok(part) = part.parse() {
            parts
                .entry(key)
                .or_default()
                .insert(part, line.extra.as_ref().map_or("", Word::as_str));
        }
    }
    let decode = |(key, parts): (&str, BTreeMap<usize, &str>)| {
        let escaped: String = parts.into_values().collect();
        (key.to_owned(), percent_decode_str(&escaped).decode_utf8_lossy().into_owned())
    };
    parts.into_iter().map(decode).collect()
}

/// Writes `value KEY TEXT`, and `value KEY.2 TEXT` and so on for the rest of a long value.
fn value_lines(key: &str, value: &str) -> Vec<String> {
    if value.is_empty() {
        return vec![format!("{VALUE} {key}")];
    }
    let escaped = utf8_percent_encode(value, ESCAPED).to_string();
    let parts = escaped.as_bytes().chunks(PART_BYTES).map(String::from_utf8_lossy);
    let line = |(text, part)| match part {
        1 => format!("{VALUE} {key} {text}"),
        _ => format!("{VALUE} {key}.{part} {text}"),
    };
    parts.zip(1_usize..).map(line).collect()
}

impl Report {
    /// Returns whether this report on a run that [ends a halt](Proposal::ends_halt) shows a host that has left
    /// it. One whose command has failed stays halted.
    pub fn has_ended_halt(&self) -> bool {
        self.answer == Answer::Applied || self.is_success()
    }
}

impl Proposal {
    /// Returns whether this is a run that ends the halt of each host whose command succeeds.
    pub fn ends_halt(&self) -> bool {
        Run::of(self).is_some_and(|run| run.ends_halt)
    }

    /// Returns the number of executors that must be ready: all, unless a run asks for fewer.
    pub fn executors_needed(&self) -> usize {
        Run::of(self).map_or(self.executor.len(), |run| run.ready)
    }
}

impl Preflight {
    /// Returns whether this is the check of a run, and too old to count at `now`.
    pub fn has_lapsed(&self, kind: Kind, now: LogTime) -> bool {
        kind == Kind::Run
            && now.since(self.time) > CHECK_LASTS
            && !crate::mutant::is("old-check-counts")
    }

    /// Returns whether this is the check of a run, and due to be repeated at `now`.
    pub fn is_due(&self, kind: Kind, now: LogTime) -> bool {
        kind == Kind::Run && now.since(self.time).get() > CHECK_LASTS.get() / 2
    }
}

impl Charter {
    /// Checks the text of a proposal of the kind `run`.
    pub(crate) fn check_run(&self, proposal: &Proposal) -> Result<(), RunInvalid> {
        if !self.is_v5() {
            return Err(RunInvalid::OldRules);
        }
        let run = Run::read(&proposal.target, &proposal.param)?;
        run.check_hosts(proposal.executor.iter().map(host_of))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn with_value(value: &str) -> Run {
        let values = BTreeMap::from([("note".to_owned(), value.to_owned())]);
        Run { name: "deploy".to_owned(), values, ready: 2, turns: Vec::new(), ends_halt: false }
    }

    fn read(lines: &[&str]) -> Result<Run, RunInvalid> {
        let params: Vec<Param> = lines.iter().map(|line| line.parse().unwrap()).collect();
        Run::read(&"action:deploy".parse().unwrap(), &params)
    }

    proptest! {
        #[test]
        fn every_value_reads_back_in_any_order_of_its_lines(value in "[^\0]{0,1024}") {
            let run = with_value(&value);
            let mut params = run.params().unwrap();
            params.sort();
            prop_assert_eq!(Run::read(&run.target().parse().unwrap(), &params), Ok(run));
        }
    }

    #[test]
    fn a_value_is_signed_as_one_escaped_word() {
        let lines = ["ready 2", "order together", "value note it's%20100%25%0A$(id)%C3%BC"];
        assert_eq!(read(&lines), Ok(with_value("it's 100%\n$(id)ü")));
    }

    #[test]
    fn another_spelling_or_an_unknown_parameter_is_refused() {
        for other in [
            "value note %41",
            "value note %0a",
            "value note %FF",
            "value note.1 a",
            "value note.2 a",
            "ready 3",
            "turn 1 n1",
            "ends-halt no",
            "height 5",
        ] {
            let refused = read(&["ready 2", "order together", other]);
            assert_eq!(refused, Err(RunInvalid::Params), "{other}");
        }
        assert_eq!(read(&["ready 2", "order together", "value Note a"]), Err(RunInvalid::Key));
    }

    #[test]
    fn a_value_that_no_variable_can_hold_is_refused() {
        assert!(with_value(&"x".repeat(VALUE_BYTES_MAX)).params().is_ok());
        for value in ["a\0b".to_owned(), "x".repeat(VALUE_BYTES_MAX + 1)] {
            assert_eq!(with_value(&value).params(), Err(RunInvalid::Value { key: "note".into() }));
        }
    }

    #[test]
    fn values_that_no_proposal_could_hold_are_refused_as_such() {
        let values = |count| (0..count).map(|at| (format!("k{at}"), " ".repeat(4_096))).collect();
        assert!(value_params(&values(2)).is_ok());
        assert_eq!(value_params(&values(3)), Err(RunInvalid::TooLong));
    }

    #[test]
    fn voters_see_the_general_parameters_too() {
        let (run, params) = (with_value("a"), ["work-ms 86400000".parse().unwrap()]);
        let lines = run.describe(&params, ["n1", "n2"].into_iter());
        assert_eq!(lines.last(), Some(&("param", "work-ms 86400000".to_owned())));
    }

    #[test]
    fn the_turns_must_name_every_host_once() {
        let check = |ready, turns: &[&str]| {
            let turns = turns.iter().map(ToString::to_string).collect();
            Run { ready, turns, ..with_value("") }.check_hosts(["n1", "n2"].into_iter())
        };
        assert_eq!((check(2, &["n2", "n1"]), check(1, &[])), (Ok(()), Ok(())));
        assert_eq!(check(0, &[]), Err(RunInvalid::Ready { hosts: 2 }));
        assert_eq!(check(3, &[]), Err(RunInvalid::Ready { hosts: 2 }));
        assert_eq!(check(1, &["n1", "n2"]), Err(RunInvalid::Turns));
        assert_eq!(check(2, &["n1", "n1"]), Err(RunInvalid::Turns));
        assert_eq!(check(2, &["n1", "n2", "n1"]), Err(RunInvalid::Turns));
    }
}
