//! `set-limits`: sets one configured limit to a number within its configured range.

use std::ops::RangeInclusive;
use std::time::Duration;

use quorate_attest::agent_statement::Answer;
use quorate_member::host::program::Program;
use quorate_member::primitive::{Action, Measure, Precondition, PrepareRefused, Witness};
use quorate_member::table::{AdapterConfigError, Table};
use serde::Deserialize;

use super::trial::Trial;
use super::{ASK, Change, Remedy};
use crate::action::{Execution, Order};
use crate::remediations::site::AgentSite;
use crate::remediations::undo_timer::UndoFile;

pub(super) const LIMIT: &str = "limit";
pub(super) const VALUE: &str = "value";

/// A table `[adapter.host.limit.NAME]`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct LimitTable {
    get: Vec<String>,
    set: Vec<String>,
    check: Option<Vec<String>>,
    min: u64,
    max: u64,
}

#[derive(Debug)]
pub(super) struct Limit {
    name: String,
    get: Program,
    set: Program,
    /// Succeeds while the limit causes no trouble.
    check: Option<Program>,
    range: RangeInclusive<u64>,
    undo: UndoFile,
}

impl Limit {
    pub(super) fn new(
        site: &AgentSite<'_>,
        table: &Table,
        name: &str,
        config: LimitTable,
    ) -> Result<Self, AdapterConfigError> {
        let command = |key, words: &[String]| Program::configured(site, table, key, words);
        let set = command("limit.set", &config.set)?;
        if !set.takes_value() {
            let why = format!("no argument of the limit {name} contains {{value}}");
            return Err(table.refuse("limit.set", set.name(), why));
        }
        if config.min > config.max {
            let why = format!("it is above the max of the limit {name}");
            return Err(table.refuse("limit.min", config.min.to_string(), why));
        }
        Ok(Self {
            name: name.to_owned(),
            get: command("limit.get", &config.get)?,
            set,
            check: config.check.map(|words| command("limit.check", &words)).transpose()?,
            range: config.min..=config.max,
            undo: UndoFile::new(site.data_dir, &format!("limit-{name}")),
        })
    }

    fn wanted(&self, action: &Action) -> Result<String, String> {
        let value = action.param(VALUE).and_then(|value| value.parse::<u64>().ok());
        let (min, max) = (self.range.start(), self.range.end());
        let why = || format!("{} takes a whole number from {min} to {max}", self.name);
        value.filter(|it| self.range.contains(it)).map(|it| it.to_string()).ok_or_else(why)
    }
}

#[quorate_macros::async_impl]
impl Remedy for Limit {
    async fn measure(
        &self,
        action: &Action,
        deadline: Duration,
    ) -> Result<(Witness, Vec<Precondition>), PrepareRefused> {
        let wanted = self.wanted(action).map_err(|why| action.refuse_param(VALUE, why))?;
        let now = self.get.about(action).value(deadline).await;
        let now = now.map_err(PrepareRefused::no_witness)?;
        let in_range = Precondition::of("in-range", Ok(format!("from {now} to {wanted}")));
        let witness = Witness::default().with(&format!("limit.{}", self.name), Measure::Value(now));
        Ok((witness, vec![in_range]))
    }

    async fn is_cured(&self, action: &Action, deadline: Duration) -> Result<String, String> {
        let (now, wanted) = (self.get.about(action).value(deadline).await?, self.wanted(action)?);
        if now != wanted {
            return Err(format!("{} is {now}, not {wanted}", self.name));
        }
        if let Some(check) = &self.check {
            check.about(action).succeeds(deadline).await?;
        }
        Ok(format!("{} is {now}", self.name))
    }

    async fn is_needed(&self, action: &Action, deadline: Duration) -> Result<(), String> {
        let Some(check) = &self.check else {
            return Err(format!("the limit {} has no check", self.name));
        };
        match check.about(action).succeeds(deadline).await {
            Ok(_) => Err(format!("the check of the limit {} passes", self.name)),
            Err(_) => Ok(()),
        }
    }

    async fn change(&self, action: &Action, _order: &Order) -> Result<Change, String> {
        let (now, wanted) = (self.get.about(action).value(ASK).await?, self.wanted(action)?);
        if now == wanted {
            return Ok(Change::Made(Execution::new(
                Answer::AlreadyApplied,
                format!("it is {now}"),
            )));
        }
        let set = self.set.about(action);
        let (change, undo) = (set.with_value(&wanted), set.with_value(&now));
        Ok(Change::OnTrial(Box::new(Trial { change, undo, file: self.undo.clone() })))
    }

    fn undo_file(&self) -> Option<&UndoFile> {
        Some(&self.undo)
    }
}
