//! The closing checklist of an incident: automatic checks, and the operator's sign-off of the rest.
//!
//! A check passes automatically only on fresh observations whose agent signatures were verified
//! here, never on silence or a coordinator's assertion. An operator must name every other check to
//! close the incident, and those names become part of the signed act.

mod sign_off;
mod signed;

use std::collections::BTreeSet;

use quorate_attest::charter::Charter;
use quorate_attest::id::{ClusterId, MemberId};
use quorate_proto::pb::v1::{Consistency, ListFactsRequest};
use serde::Serialize;

use self::signed::{Said, signed_facts};
use crate::clock;
use crate::failure::Failure;
use crate::session::Session;

pub use self::sign_off::sign_off;

/// The number of observers that must report a member as up.
const OBSERVERS: usize = 2;

/// The result of a check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum CheckStatus {
    /// Fresh signed facts confirm it.
    Passed,
    /// The facts contradict it, or there are too few.
    Failed,
    /// No agent measures it.
    NotMeasured,
}

/// One check and its result.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Checked {
    /// The name of the check.
    pub check: String,
    /// Its result.
    pub standing: CheckStatus,
    /// The measured value.
    pub value: String,
    /// The agents that reported it.
    pub by: Vec<String>,
    /// The time of the oldest supporting fact.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at: Option<quorate_proto::wkt::Timestamp>,
}

/// The inputs of the checks.
struct Seen<'s> {
    charter: &'s Charter,
    cluster: &'s ClusterId,
    /// The target of the incident's playbook.
    target: &'s str,
    /// The members without a tombstone.
    living: Vec<&'s MemberId>,
    /// Fresh, verified facts.
    facts: Vec<Said>,
}

/// The incident's cluster and target, from the trusted charter and log.
pub struct Of<'a> {
    /// The trusted charter.
    pub charter: &'a Charter,
    /// The guarded cluster.
    pub cluster: &'a ClusterId,
    /// Its tombstoned members.
    pub dead: &'a BTreeSet<MemberId>,
    /// The target of its playbook.
    pub target: &'a str,
}

/// Evaluates an incident's checklist, which is empty if the log holds none for its playbook. The
/// coordinator can omit facts but cannot forge them.
pub async fn of(
    session: &Session,
    of: &Of<'_>,
    closing: &[String],
) -> Result<Vec<Checked>, Failure> {
    if closing.is_empty() {
        return Ok(Vec::new());
    }
    let request = ListFactsRequest {
        cluster: of.cluster.to_string(),
        // Unchanged observations are not replicated, so only a stale read returns them.
        consistency: Consistency::Stale.into(),
        ..ListFactsRequest::default()
    };
    let notes = session.client.list_facts(request).await?.notes;
    Ok(judge(of, closing, signed_facts(of, &notes, clock::now()?)))
}

fn judge(of: &Of<'_>, closing: &[String], facts: Vec<Said>) -> Vec<Checked> {
    let members = of.charter.members(of.cluster).map(|line| &line.member);
    let living = members.filter(|member| !of.dead.contains(*member)).collect();
    let seen = Seen { charter: of.charter, cluster: of.cluster, target: of.target, living, facts };
    closing.iter().map(|check| seen.check(check)).collect()
}

impl Seen<'_> {
    fn check(&self, check: &str) -> Checked {
        match check {
            "members-healthy" => self.members_healthy(check),
            "alerts-resolved" => self.nobody_suspected(check),
            "rpc-answers" => self.target_answers(check),
            _ => Checked {
                check: check.to_owned(),
                standing: CheckStatus::NotMeasured,
                value: String::new(),
                by: Vec::new(),
                at: None,
            },
        }
    }

    /// Checks that two observers see each member without a tombstone as up, and that none
    /// disagrees.
    fn members_healthy(&self, check: &str) -> Checked {
        let says = |member: &MemberId, up: bool| {
            let of = self.facts.iter().filter(|said| said.member == member.as_str());
            let of = of.filter(|said| (said.word == "up") == up);
            of.map(|said| &said.agent).collect::<BTreeSet<_>>().len()
        };
        let is_sick = |one: &&&MemberId| says(one, true) < OBSERVERS || says(one, false) > 0;
        let sick: Vec<&str> =
            self.living.iter().filter(is_sick).map(|member| member.as_str()).collect();
        let all = self.living.len();
        let value = match sick.as_slice() {
            [] => format!("{all} of {all} members up"),
            sick => format!("{} of {all} members up, not {}", all - sick.len(), sick.join(" ")),
        };
        self.by_everybody(check, (sick.is_empty() && all > 0, value))
    }

    /// Checks that no agent reports a live member as unhealthy.
    fn nobody_suspected(&self, check: &str) -> Checked {
        let is_ill = |said: &&Said| {
            said.word != "up" && self.living.iter().any(|member| member.as_str() == said.member)
        };
        let ill = self.facts.iter().filter(is_ill);
        let ill: BTreeSet<String> =
            ill.map(|said| format!("{} {}", said.member, said.word)).collect();
        let (none, some) = (ill.is_empty(), ill.into_iter().collect::<Vec<_>>().join(", "));
        let value = if none { "no open suspicion".to_owned() } else { some };
        self.by_everybody(check, (none, value))
    }

    /// Passes only if every live member's agent has a fresh report, since a missing one might
    /// disagree.
    fn by_everybody(&self, check: &str, (passed, value): (bool, String)) -> Checked {
        let agents = self.charter.agents(self.cluster);
        let living = agents.filter(|line| self.living.contains(&&line.member));
        let silent: Vec<&str> = living
            .filter(|line| !self.facts.iter().any(|said| said.agent == *line.key.name()))
            .map(|line| line.member.as_str())
            .collect();
        let value = match silent.as_slice() {
            [] => value,
            silent => format!("{value}; no recent report from {}", silent.join(" ")),
        };
        self.checked(check, (passed && silent.is_empty(), value), |_| true)
    }

    /// Checks that the target responds to its own agent.
    fn target_answers(&self, check: &str) -> Checked {
        let member = self.target.strip_prefix("member:").unwrap_or_default();
        let beside = |said: &Said| {
            let line = self.charter.agent(&said.agent);
            line.is_some_and(|line| line.member.as_str() == member) && said.member == member
        };
        let word = self.facts.iter().find(|said| beside(said)).map(|said| said.word.as_str());
        let value = match word {
            Some(word) => format!("{member} {word}"),
            None => "no recent report from its own agent".to_owned(),
        };
        self.checked(check, (word == Some("up"), value), beside)
    }

    fn checked(
        &self,
        check: &str,
        (passed, value): (bool, String),
        rests_on: impl Fn(&Said) -> bool,
    ) -> Checked {
        let on: Vec<_> = self.facts.iter().filter(|said| rests_on(said)).collect();
        let by: BTreeSet<_> = on.iter().map(|said| said.agent.to_string()).collect();
        Checked {
            check: check.to_owned(),
            standing: if passed { CheckStatus::Passed } else { CheckStatus::Failed },
            value,
            by: by.into_iter().collect(),
            at: on.iter().map(|said| said.observed).min().map(Into::into),
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_attest::charter::AgentLine;
    use quorate_attest::leaf::Leaf;
    use quorate_attest::log_time::LogTime;

    use super::*;

    pub(super) fn charter() -> Charter {
        let leaf = include_bytes!("../../../proto/attest/tests/vectors/examples/charter.leaf");
        let Ok(Leaf::Charter(signed)) = Leaf::parse(leaf) else { panic!("the example's charter") };
        signed.statement
    }

    /// Returns the first member's incident, all facts, and the status of the checks.
    fn standing(change: impl Fn(&mut Vec<Said>, &mut BTreeSet<MemberId>)) -> Vec<CheckStatus> {
        let charter = charter();
        let first = charter.agent.first().unwrap();
        let cluster = &first.cluster;
        let up = |agent: &AgentLine, member: &MemberId| Said {
            agent: agent.key.name().clone(),
            member: member.to_string(),
            word: "up".to_owned(),
            observed: now(),
        };
        let members = charter.members(cluster).map(|line| &line.member);
        let mut facts: Vec<_> = members
            .flat_map(|member| charter.agents(cluster).map(move |agent| up(agent, member)))
            .collect();
        let mut dead = BTreeSet::new();
        change(&mut facts, &mut dead);
        let target = format!("member:{}", first.member);
        let words = ["alerts-resolved", "members-healthy", "rpc-answers", "write-succeeds"];
        let of = Of { charter: &charter, cluster, dead: &dead, target: &target };
        let judged = judge(&of, &words.map(str::to_owned), facts);
        judged.into_iter().map(|one| one.standing).collect()
    }

    pub(super) fn now() -> LogTime {
        LogTime::new(1_800_000_000_000).unwrap()
    }

    #[test]
    fn a_check_passes_by_fresh_signed_facts_and_never_by_silence() {
        use CheckStatus::{Failed, NotMeasured, Passed};
        assert_eq!(standing(|_, _| ()), [Passed, Passed, Passed, NotMeasured]);
        assert_eq!(standing(|facts, _| facts.clear()), [Failed, Failed, Failed, NotMeasured]);
        let down = |facts: &mut Vec<Said>, _: &mut BTreeSet<MemberId>| {
            facts.last_mut().unwrap().word = "down".to_owned();
        };
        assert_eq!(standing(down), [Failed, Failed, Passed, NotMeasured]);
        // One observer alone is not enough, and a tombstoned member need not be up.
        let silent = |facts: &mut Vec<Said>, _: &mut BTreeSet<MemberId>| {
            let gone = facts.last().unwrap().member.clone();
            facts.retain(|said| said.member != gone);
        };
        assert_eq!(standing(silent), [Passed, Failed, Passed, NotMeasured]);
        let left_out = |facts: &mut Vec<Said>, _: &mut BTreeSet<MemberId>| {
            let gone = facts.last().unwrap().agent.clone();
            facts.retain(|said| said.agent != gone);
        };
        assert_eq!(standing(left_out), [Failed, Failed, Passed, NotMeasured]);
        let tombstoned = |facts: &mut Vec<Said>, dead: &mut BTreeSet<MemberId>| {
            let last = facts.last().unwrap().member.clone();
            facts.iter_mut().filter(|said| said.member == last).for_each(|said| {
                said.word = "unreachable".to_owned();
            });
            dead.insert(last.parse().unwrap());
        };
        assert_eq!(standing(tombstoned), [Passed, Passed, Passed, NotMeasured]);
    }
}
