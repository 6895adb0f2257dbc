//! The closing checklist of an incident, evaluated on agents' signed observations.
//!
//! The CLI shows the result, and under rules version 2 the state machine enforces it. A check passes
//! only on fresh facts, never on silence. An operator signs off any other check in the reason of the
//! close.

use std::collections::BTreeSet;

use crate::agent_statement::{FactKind, Observe};
use crate::charter::Charter;
use crate::id::{ClusterId, KeyName, MemberId};
use crate::log_time::LogTime;
use crate::note::SignatureLine;
use crate::signed::{Signatures, Signed};
use crate::text::words;
use crate::wording::{self, SignOff};

/// The start of each note of an execution record that holds such measurements.
pub const SAMPLE_NOTE: &str = wording::SAMPLE_NOTE;
/// The start of the sign-off, which ends the reason of a close.
pub const SIGN_OFF: &str = wording::SIGN_OFF;

/// The number of observers whose reports stand in for that of the member's own agent.
const OBSERVERS: usize = 2;

words! {
    /// The result of a check, by one agent or by all.
    pub enum CheckResult {
        /// The measurements confirm it.
        Passed => "passed",
        /// They contradict it, or there are too few.
        Failed => "failed",
        /// It was not measured.
        Unknown => "unknown",
    }
}

/// A check's result with its grounds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Judged {
    /// The result.
    pub result: CheckResult,
    /// The measured values.
    pub value: String,
    /// The agents that reported them.
    pub by: BTreeSet<KeyName>,
    /// The time of the oldest report.
    pub at: Option<LogTime>,
}

impl Judged {
    fn new<'a>(passed: bool, value: String, on: impl IntoIterator<Item = &'a Observe>) -> Self {
        let on: Vec<&Observe> = on.into_iter().collect();
        Self {
            result: if passed { CheckResult::Passed } else { CheckResult::Failed },
            value,
            by: on.iter().map(|observe| observe.agent.clone()).collect(),
            at: on.iter().map(|observe| observe.observed).min(),
        }
    }
}

/// The inputs of one incident's checks.
#[derive(Debug, Clone, Copy)]
pub struct Checklist<'a> {
    /// The charter in force.
    pub charter: &'a Charter,
    /// The incident's cluster.
    pub cluster: &'a ClusterId,
    /// Its tombstoned members.
    pub dead: &'a BTreeSet<MemberId>,
    /// The incident.
    pub incident: &'a str,
    /// The incident's target.
    pub target: &'a str,
    /// The cluster's fresh observations.
    pub observations: &'a [&'a Observe],
}

impl Checklist<'_> {
    /// Evaluates one check. If it is both built in and measured by the playbook, both must pass.
    pub fn judge(&self, check: &str) -> Judged {
        match (self.built_in(check), self.measured(check)) {
            (Some(mut first), Some(second)) => {
                if second.result != CheckResult::Passed {
                    first.result = CheckResult::Failed;
                }
                Judged { value: format!("{}; {}", first.value, second.value), ..first }
            }
            (Some(only), None) | (None, Some(only)) => only,
            (None, None) => {
                Judged { result: CheckResult::Unknown, ..Judged::new(false, String::new(), []) }
            }
        }
    }

    fn built_in(&self, check: &str) -> Option<Judged> {
        match check {
            "members-healthy" => Some(self.members_healthy()),
            "alerts-resolved" => Some(self.nobody_suspected()),
            "rpc-answers" => Some(self.target_answers()),
            // No close is accepted without the digest of its evidence file.
            "incident-documented" => {
                Some(Judged::new(true, "the close names its evidence file".to_owned(), []))
            }
            _ => None,
        }
    }

    /// Passes if the target's own agent or two others report a pass, and none a failure.
    fn measured(&self, check: &str) -> Option<Judged> {
        let subject = format!("{}/{check}", self.incident);
        let mut reports = Vec::new();
        for observe in self.observations {
            let member = self.member_of(observe).filter(|member| !self.dead.contains(*member));
            let said =
                said(observe, FactKind::Check, &subject).and_then(|word| word.split_once(':'));
            if let (Some(member), Some((result, value))) = (member, said)
                && let Ok(result) = result.parse::<CheckResult>()
            {
                reports.push((*observe, member, result, value));
            }
        }
        if reports.is_empty() {
            return None;
        }
        let with = |wanted| reports.iter().filter(move |(_, _, result, _)| *result == wanted);
        let passed: BTreeSet<&KeyName> = with(CheckResult::Passed).map(|it| &it.0.agent).collect();
        let is_enough = passed.len() >= OBSERVERS.min(self.living().count()).max(1)
            || with(CheckResult::Passed).any(|it| Some(it.1.as_str()) == self.target_member());
        let values: Vec<String> =
            reports.iter().map(|(_, member, _, value)| format!("{member}: {value}")).collect();
        let passes = is_enough && with(CheckResult::Failed).next().is_none();
        Some(Judged::new(passes, values.join(", "), reports.iter().map(|it| it.0)))
    }

    /// Checks that two observers see each member without a tombstone as up, and that none disagrees.
    fn members_healthy(&self) -> Judged {
        let says = |member: &MemberId, up: bool| {
            let has = |observe: &&&Observe| {
                state(observe, member.as_str()).is_some_and(|word| (word == "up") == up)
            };
            let agents = self.observations.iter().filter(has).map(|observe| &observe.agent);
            agents.collect::<BTreeSet<_>>().len()
        };
        let sick = self.living().filter(|one| says(one, true) < OBSERVERS || says(one, false) > 0);
        let sick: Vec<&str> = sick.map(MemberId::as_str).collect();
        let all = self.living().count();
        let value = match sick.as_slice() {
            [] => format!("{all} of {all} members up"),
            sick => format!("{} of {all} members up, not {}", all - sick.len(), sick.join(" ")),
        };
        self.by_everybody(sick.is_empty() && all > 0, value)
    }

    /// Checks that no agent reports a live member as unhealthy.
    fn nobody_suspected(&self) -> Judged {
        let mut ill = BTreeSet::new();
        for member in self.living() {
            let words = self.observations.iter().filter_map(|it| state(it, member.as_str()));
            ill.extend(words.filter(|word| *word != "up").map(|word| format!("{member} {word}")));
        }
        if ill.is_empty() {
            return self.by_everybody(true, "no open suspicion".to_owned());
        }
        self.by_everybody(false, Vec::from_iter(ill).join(", "))
    }

    /// Passes only if every live member's agent has a fresh report, since a missing one might
    /// disagree.
    fn by_everybody(&self, passed: bool, value: String) -> Judged {
        let probes = |observe: &&Observe| observe.has(FactKind::Member);
        let reports = || self.observations.iter().copied().filter(probes);
        let silent: Vec<&str> = self
            .charter
            .quorum_agents(self.cluster)
            .filter(|line| !self.dead.contains(&line.member))
            .filter(|line| !reports().any(|observe| observe.agent == *line.key.name()))
            .map(|line| line.member.as_str())
            .collect();
        let value = match silent.as_slice() {
            [] => value,
            silent => format!("{value}; no recent report from {}", silent.join(" ")),
        };
        Judged::new(passed && silent.is_empty(), value, reports())
    }

    /// Checks that the target responds to its own agent.
    fn target_answers(&self) -> Judged {
        let member = self.target_member().unwrap_or_default();
        let own = self.observations.iter().find_map(|observe| {
            self.member_of(observe).filter(|own| own.as_str() == member)?;
            Some((*observe, state(observe, member)?))
        });
        match own {
            Some((by, word)) => Judged::new(word == "up", format!("{member} {word}"), [by]),
            None => Judged::new(false, "no recent report from its own agent".to_owned(), []),
        }
    }

    fn living(&self) -> impl Iterator<Item = &MemberId> {
        let members = self.charter.quorum_members(self.cluster).map(|line| &line.member);
        members.filter(|member| !self.dead.contains(*member))
    }

    fn member_of(&self, observe: &Observe) -> Option<&MemberId> {
        self.charter.agent(&observe.agent).map(|line| &line.member)
    }

    fn target_member(&self) -> Option<&str> {
        self.target.strip_prefix("member:")
    }
}

fn state<'a>(observe: &'a Observe, member: &str) -> Option<&'a str> {
    said(observe, FactKind::Member, member)
}

/// Returns the last word of the fact `<key> <subject> <word>`.
fn said<'a>(observe: &'a Observe, key: FactKind, subject: &str) -> Option<&'a str> {
    Some(observe.facts(key).find(|fact| fact.value.as_str() == subject)?.extra.as_ref()?.as_str())
}

/// Returns whether an agent of `cluster` has signed this observation under `charter`.
pub fn is_genuine(signed: &Signed<Observe>, charter: &Charter, cluster: &ClusterId) -> bool {
    let observe = &signed.statement;
    let own = |line: &SignatureLine| {
        charter.agent_of_line(line).filter(|key| *key.name() == observe.agent)
    };
    charter.agent(&observe.agent).is_some_and(|line| line.cluster == *cluster)
        && observe.cluster == *cluster
        && observe.origin == charter.origin
        && signed.verify_strict(Signatures::Verify, own).is_ok()
}

/// Returns whether an observation is of the epoch in force, and recent enough to count at `now`.
pub fn is_fresh(observe: &Observe, charter: &Charter, now: LogTime) -> bool {
    observe.epoch == charter.epoch
        && now.since(observe.observed) <= charter.freshness(&observe.cluster)
        && observe.observed <= now.saturating_add(charter.skew)
}

/// Returns whether the reason of a close signs off `check`.
///
/// Such a reason ends in `(signed off: A B)`, `(signed off: all N checks)` or
/// `(signed off: all but A B)`.
pub fn is_signed_off(reason: &str, check: &str) -> bool {
    match SignOff::decode(reason) {
        SignOff::Only(named) => named.contains(&check),
        SignOff::AllBut(except) => !except.contains(&check),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sign_off_counts_only_at_the_end_of_the_reason() {
        for (reason, signed) in [
            ("done (signed off: space-free height-grows)", true),
            ("done (signed off: all 6 checks)", true),
            ("done (signed off: all but space-free)", true),
            ("done (signed off: all but height-grows)", false),
            ("done (signed off: space-free)", false),
            ("(signed off: height-grows) is not what I did", false),
            ("height-grows", false),
        ] {
            assert_eq!(is_signed_off(reason, "height-grows"), signed, "{reason}");
        }
    }
}
