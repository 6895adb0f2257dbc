//! The closing checklist of an incident: automatic checks, and the operator's sign-off of the rest.
//!
//! A check passes automatically only on fresh observations whose agent signatures were verified
//! here, never on silence or a coordinator's assertion. An operator must name every other check to
//! close the incident, and those names become part of the signed act.

mod sign_off;
mod signed;

use std::collections::BTreeSet;

use quorate_attest::agent_statement::Observe;
use quorate_attest::charter::Charter;
use quorate_attest::closing::{CheckResult, Checklist, is_fresh};
use quorate_attest::id::{ClusterId, MemberId};
use serde::Serialize;

use crate::clock;
use crate::failure::Failure;
use crate::session::Session;

pub use self::sign_off::sign_off;
pub use self::signed::observations;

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

/// The incident's cluster and target, from the trusted charter and log.
#[allow(missing_docs, reason = "the names describe the fields")]
pub struct Of<'a> {
    /// The trusted charter.
    pub charter: &'a Charter,
    pub cluster: &'a ClusterId,
    pub dead: &'a BTreeSet<MemberId>,
    pub incident: &'a str,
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
    let (mut observed, now) = (observations(session, of.charter, of.cluster).await?, clock::now()?);
    observed.retain(|observe| is_fresh(observe, of.charter, now));
    Ok(judge(of, closing, &observed))
}

fn judge(of: &Of<'_>, closing: &[String], observed: &[Observe]) -> Vec<Checked> {
    let Of { charter, cluster, dead, incident, target } = *of;
    let observations = &Vec::from_iter(observed);
    let checklist = Checklist { charter, cluster, dead, incident, target, observations };
    let checked = |check: &String| {
        let judged = checklist.judge(check);
        Checked {
            check: check.clone(),
            standing: match judged.result {
                CheckResult::Passed => CheckStatus::Passed,
                CheckResult::Failed => CheckStatus::Failed,
                CheckResult::Unknown => CheckStatus::NotMeasured,
            },
            value: judged.value,
            by: judged.by.iter().map(ToString::to_string).collect(),
            at: judged.at.map(Into::into),
        }
    };
    closing.iter().map(checked).collect()
}

#[cfg(test)]
mod tests {
    use quorate_attest::leaf::Leaf;
    use quorate_attest::log_time::LogTime;
    use quorate_attest::number::Sequence;

    use super::CheckStatus::{Failed, NotMeasured, Passed};
    use super::*;

    pub(super) fn charter() -> Charter {
        let leaf = include_bytes!("../../../proto/attest/tests/vectors/examples/charter.leaf");
        let Ok(Leaf::Charter(signed)) = Leaf::parse(leaf) else { panic!("the example's charter") };
        signed.statement
    }

    /// Returns the checks of the first member's incident. Before `change`, all members are up.
    fn standing(change: impl Fn(&mut Vec<Observe>, &mut BTreeSet<MemberId>)) -> Vec<CheckStatus> {
        let charter = charter();
        let first = charter.agent.first().unwrap();
        let cluster = &first.cluster;
        let up = || charter.members(cluster).map(|it| format!("member {} up", it.member));
        let mut observed: Vec<Observe> = charter
            .agents(cluster)
            .map(|agent| Observe {
                origin: charter.origin.clone(),
                epoch: charter.epoch,
                cluster: cluster.clone(),
                agent: agent.key.name().clone(),
                sequence: Sequence::MIN,
                observed: now(),
                fact: up().map(|line| line.parse().unwrap()).collect(),
            })
            .collect();
        let mut dead = BTreeSet::new();
        change(&mut observed, &mut dead);
        let target = format!("member:{}", first.member);
        let words = ["alerts-resolved", "members-healthy", "rpc-answers", "write-succeeds"];
        let of = Of { charter: &charter, cluster, dead: &dead, incident: "i", target: &target };
        let judged = judge(&of, &words.map(str::to_owned), &observed);
        judged.into_iter().map(|one| one.standing).collect()
    }

    pub(super) fn now() -> LogTime {
        LogTime::new(1_800_000_000_000).unwrap()
    }

    /// Changes the state of the last member, and returns its name.
    fn last_is(observe: &mut Observe, word: &str) -> MemberId {
        let fact = observe.fact.last_mut().unwrap();
        fact.extra = word.parse().ok();
        fact.value.as_str().parse().unwrap()
    }

    #[test]
    fn a_check_passes_by_fresh_signed_facts_and_never_by_silence() {
        assert_eq!(standing(|_, _| ()), [Passed, Passed, Passed, NotMeasured]);
        assert_eq!(standing(|all, _| all.clear()), [Failed, Failed, Failed, NotMeasured]);
        let down = standing(|all, _| drop(last_is(all.last_mut().unwrap(), "down")));
        assert_eq!(down, [Failed, Failed, Passed, NotMeasured]);
        let unseen = standing(|all, _| all.iter_mut().for_each(|one| drop(one.fact.pop())));
        assert_eq!(unseen, [Passed, Failed, Passed, NotMeasured]);
        assert_eq!(standing(|all, _| drop(all.pop())), [Failed, Failed, Passed, NotMeasured]);
        let tombstoned =
            standing(|all, dead| dead.extend(all.iter_mut().map(|it| last_is(it, "unreachable"))));
        assert_eq!(tombstoned, [Passed, Passed, Passed, NotMeasured]);
    }

    #[test]
    fn a_measured_check_needs_the_own_agent_or_two_others_and_no_failure() {
        for (results, wanted) in [
            (["passed", "", ""], Passed),
            (["", "passed", "passed"], Passed),
            (["unknown", "passed", "passed"], Passed),
            (["", "passed", ""], Failed),
            (["unknown", "unknown", "unknown"], Failed),
            (["passed", "passed", "failed"], Failed),
        ] {
            let checks = standing(|all, _| {
                for (observe, result) in all.iter_mut().zip(results) {
                    observe
                        .fact
                        .push(format!("check i/write-succeeds {result}:1").parse().unwrap());
                }
            });
            assert_eq!(checks[3], wanted, "{results:?}");
        }
    }
}
