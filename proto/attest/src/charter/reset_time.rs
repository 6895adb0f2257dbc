//! The line `rule * reset-time <ms>`, which sets log time back (rules version 2).
//!
//! A reset would revive expired statements that the log has dropped. It is therefore an amendment,
//! which ends the epoch that those statements name (*veto-final*).

use super::{Charter, RuleLine};
use crate::log_time::LogTime;
use crate::operator_statement::Scope;

const RULE: &str = "reset-time";

impl Charter {
    /// Returns the time of the `reset-time` line, if this charter has one and is of version 2.
    pub fn reset_time(&self) -> Option<LogTime> {
        let line = self.rule.iter().find(|line| is_reset(line)).filter(|_| self.is_v2())?;
        line.value.as_str().parse().ok()
    }

    /// Returns the time that this charter sets the log back to when it replaces `previous`. A line
    /// that is carried over resets nothing.
    pub fn resets_time_after(&self, previous: &Self) -> Option<LogTime> {
        self.reset_time().filter(|time| previous.reset_time() != Some(*time))
    }

    /// Sets the `reset-time` line, keeping the `rule` lines in canonical order.
    pub fn set_reset_time(&mut self, time: LogTime) {
        self.set_valid(Scope::All, RULE, time);
    }

    /// Returns a `reset-time` line that would be ignored: it is for one cluster, or has no time.
    pub fn invalid_reset_time(&self) -> Option<&RuleLine> {
        let mut lines = self.rule.iter().filter(|line| line.rule.as_str() == RULE && self.is_v2());
        lines.find(|line| !is_reset(line) || line.value.as_str().parse::<LogTime>().is_err())
    }
}

fn is_reset(line: &RuleLine) -> bool {
    line.rule.as_str() == RULE && line.scope == Scope::All
}
