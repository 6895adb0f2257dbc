//! A playbook's response targets: deadlines, severity increases, contacts and closing checks.
//!
//! Like the [attempt](crate::ladder), they are proposal parameters that each observer computes from
//! the pinned file and votes on, so the log alone shows what is overdue (*replay-equal*). They do
//! not affect what the action does, so they are not part of a plan.

use borsh::{BorshDeserialize, BorshSerialize};

use super::{param, read};
use crate::id::ParamKey;
use crate::ladder::{RungRefused, Severity};
use crate::log_time::Span;
use crate::proposal::{Param, Proposal};

/// `param timers <first response ms> <resolution ms>`.
pub const TIMERS_PARAM: &str = "timers";
/// `param rise p1|p2|p3|p4 <after ms>`, up to four.
pub const RISE_PARAM: &str = "rise";
/// `param people <place> <name>`: up to nine contacts, in escalation order from 1.
pub const PEOPLE_PARAM: &str = "people";
/// `param closing <check>`, as many as the playbook has.
pub const CLOSING_PARAM: &str = "closing";

/// Every parameter that terms are written with.
pub const PARAMS: [&str; 4] = [TIMERS_PARAM, RISE_PARAM, PEOPLE_PARAM, CLOSING_PARAM];

/// Most timed rises of severity.
pub const RISES_MAX: usize = 4;
/// Most contacts.
pub const PEOPLE_MAX: usize = 9;

/// The response targets of an incident.
///
/// Invariants of a parsed value: the first response is not due after the resolution; one to nine
/// contacts; at most four severity increases.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Terms {
    /// The deadline for an operator's first response.
    pub first_response: Span,
    /// The deadline for resolution.
    pub resolution: Span,
    /// Minimum severities, each with the incident's age from which it applies.
    pub rise: Vec<(Severity, Span)>,
    /// The contacts, in escalation order.
    pub people: Vec<ParamKey>,
    /// The checks that must pass before closing, sorted by name.
    pub closing: Vec<ParamKey>,
}

impl Terms {
    /// Parses a proposal's terms; `None` if it has none.
    pub fn of(proposal: &Proposal) -> Result<Option<Self>, RungRefused> {
        if PARAMS.iter().all(|key| proposal.params(key).next().is_none()) {
            return Ok(None);
        }
        let refused = |param, why| RungRefused { param, why };
        let timers =
            proposal.single(TIMERS_PARAM).ok_or(refused(TIMERS_PARAM, "it must occur once"))?;
        let terms = Self {
            first_response: read(TIMERS_PARAM, timers.value.as_str())?,
            resolution: read(TIMERS_PARAM, extra(TIMERS_PARAM, timers)?)?,
            rise: rises(proposal)?,
            people: people(proposal)?,
            closing: closing(proposal)?,
        };
        if terms.first_response > terms.resolution {
            return Err(refused(TIMERS_PARAM, "the first response is due after the resolution"));
        }
        Ok(Some(terms))
    }

    /// Encodes them as proposal parameters.
    pub fn params(&self) -> Vec<Param> {
        let ms = |span: Span| span.get().to_string();
        let mut lines = vec![(TIMERS_PARAM, ms(self.first_response), Some(ms(self.resolution)))];
        let rise =
            self.rise.iter().map(|(to, after)| (RISE_PARAM, to.to_string(), Some(ms(*after))));
        let people = self.people.iter().enumerate();
        let people =
            people.map(|(at, name)| (PEOPLE_PARAM, (at + 1).to_string(), Some(name.to_string())));
        let closing = self.closing.iter().map(|check| (CLOSING_PARAM, check.to_string(), None));
        lines.extend(rise.chain(people).chain(closing));
        // None of these values has a blank or is empty, so none is left out.
        lines
            .into_iter()
            .filter_map(|(key, value, extra)| param(key, &value, extra.as_deref()))
            .collect()
    }
}

fn rises(proposal: &Proposal) -> Result<Vec<(Severity, Span)>, RungRefused> {
    let rise = proposal.params(RISE_PARAM).map(|param| {
        Ok((read(RISE_PARAM, param.value.as_str())?, read(RISE_PARAM, extra(RISE_PARAM, param)?)?))
    });
    let rise: Vec<_> = rise.collect::<Result<_, _>>()?;
    if rise.len() > RISES_MAX {
        return Err(RungRefused { param: RISE_PARAM, why: "there are more than four" });
    }
    Ok(rise)
}

/// Lines are sorted bytewise, and places have one digit: so they come in their order.
fn people(proposal: &Proposal) -> Result<Vec<ParamKey>, RungRefused> {
    let refused = |why| Err(RungRefused { param: PEOPLE_PARAM, why });
    let mut people = Vec::new();
    for param in proposal.params(PEOPLE_PARAM) {
        let place = people.len() + 1;
        if place > PEOPLE_MAX || param.value.as_str() != place.to_string() {
            return refused("the positions must count up from 1, to at most 9");
        }
        people.push(read(PEOPLE_PARAM, extra(PEOPLE_PARAM, param)?)?);
    }
    if people.is_empty() { refused("no contact is named") } else { Ok(people) }
}

fn closing(proposal: &Proposal) -> Result<Vec<ParamKey>, RungRefused> {
    let check = |param: &Param| match &param.extra {
        None => read(CLOSING_PARAM, param.value.as_str()),
        Some(_) => Err(RungRefused { param: CLOSING_PARAM, why: "it must have one word" }),
    };
    proposal.params(CLOSING_PARAM).map(check).collect()
}

fn extra<'p>(key: &'static str, param: &'p Param) -> Result<&'p str, RungRefused> {
    let extra = param.extra.as_ref().map(crate::id::Word::as_str);
    extra.ok_or(RungRefused { param: key, why: "it must have two words" })
}
