//! The halts and isolations that no later decision has ended.
//!
//! A coordinator lists them with the readings. For a released one, they are derived here from the
//! newest decisions. They bind nothing: the agents enforce them.

use quorate_attest::agent_statement::Effect;
use quorate_attest::leaf::Leaf;
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_attest::shell;
use quorate_proto::pb::v1::{
    ClusterReading, Decision, DecisionState, Execution, GetStatusResponse, ListDecisionsRequest,
    View,
};
use serde::Serialize;

use crate::clock::now_ms;
use crate::failure::Failure;
use crate::names::last;
use crate::session::Session;
use crate::settle;

/// The number of decisions that are searched.
const DECISIONS_MAX: usize = 500;
/// The most calls for them. One call searches a bounded part of the log.
const PAGES_MAX: usize = 10;

/// A halt or an isolation that is still in force.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Restriction {
    /// The cluster's name.
    pub cluster: String,
    /// `halted` or `isolated`.
    pub state: &'static str,
    /// The target of the action that ends it.
    pub target: String,
    /// The situation in one sentence.
    pub summary: String,
    /// The command line that ends it, quoted for a POSIX shell.
    pub command: String,
}

/// Adds the caller's `--context` to a command that a coordinator has suggested.
pub fn in_context(command: &str, context: Option<&str>) -> String {
    let option = match context.filter(|_| !command.is_empty()) {
        None => return command.to_owned(),
        Some(name) if name.starts_with('-') => shell::command([format!("--context={name}")]),
        Some(name) => shell::command(["--context", name]),
    };
    // In a shell, only arguments follow `--`.
    match command.split_once(" -- ") {
        Some((options, arguments)) => format!("{options} {option} -- {arguments}"),
        None => format!("{command} {option}"),
    }
}

/// Returns the restrictions of all clusters, oldest first. Their commands repeat `context`.
pub async fn restrictions(
    session: &Session,
    status: &GetStatusResponse,
    context: Option<&str>,
) -> Result<Vec<Restriction>, Failure> {
    let readings = session.client.cluster_readings().await.unwrap_or_default();
    Box::pin(restrictions_by(session, status, &readings, context)).await
}

/// Like [`restrictions`], for a caller that has the readings.
pub async fn restrictions_by(
    session: &Session,
    status: &GetStatusResponse,
    readings: &[ClusterReading],
    context: Option<&str>,
) -> Result<Vec<Restriction>, Failure> {
    if readings.is_empty() || readings.iter().any(|it| it.restrictions_unknown) {
        return Box::pin(derive(session, status, context)).await;
    }
    let listed = readings.iter().flat_map(|read| {
        read.restrictions.iter().map(move |one| Restriction {
            cluster: read.cluster.clone(),
            state: if one.state == "isolated" { "isolated" } else { "halted" },
            target: one.target.clone(),
            summary: one.summary.clone(),
            command: in_context(&one.command, context),
        })
    });
    Ok(listed.collect())
}

async fn derive(
    session: &Session,
    status: &GetStatusResponse,
    context: Option<&str>,
) -> Result<Vec<Restriction>, Failure> {
    let has_none = status.clusters.iter().all(|cluster| cluster.token.is_empty());
    let decisions = if has_none { Vec::new() } else { newest(session).await? };
    let mut standing = ActiveRestrictions::default();
    for decision in decisions.iter().rev() {
        if let Ok(Leaf::Decision(leaf)) = Leaf::parse(&decision.leaf) {
            standing.note(decision, &leaf.proposal);
        }
    }
    let mut found = Vec::new();
    let complete = |mut command: shell::Command, cluster: &str| {
        if status.clusters.len() > 1 {
            command = command.option("--cluster", cluster);
        }
        context.into_iter().fold(command, |it, context| it.option("--context", context))
    };
    for (subject, (decided, is_closed)) in settle::isolations(session, status, &decisions).await? {
        let cluster = subject.cluster().map(|name| name.to_string()).unwrap_or_default();
        let target = format!("member:{}", subject.name());
        let is_on_it = |it: &Decision| it.cluster == cluster && it.target == target;
        let has_returned = decisions.iter().filter(|it| is_on_it(it)).any(|it| {
            it.number > decided
                && it.kind == Kind::UnisolateMember.as_str()
                && it.state() == DecisionState::Effective
        });
        let is_entry = |it: &Entry<'_>| {
            it.halt.is_none() && it.decision.cluster == cluster && it.target == target
        };
        standing.0.retain(|it| !is_entry(it) || it.decision.number > decided);
        if is_closed && !has_returned && !standing.0.iter().any(is_entry) {
            found.push(Restriction {
                state: "isolated",
                summary: format!("{target} is isolated by the settlement of a restore"),
                command: complete(unisolate(&target), &cluster).into(),
                cluster,
                target,
            });
        }
    }
    for one in standing.0 {
        let command = complete(one.ending(), &one.decision.cluster);
        found.push(Restriction {
            cluster: one.decision.cluster.clone(),
            state: if one.halt.is_some() { "halted" } else { "isolated" },
            summary: one.summary(),
            command: command.into(),
            target: one.target,
        });
    }
    Ok(found)
}

fn unisolate(target: &str) -> shell::Command {
    let command = shell::quorate("proposal create unisolate-member").argument(target);
    command.option("--reason", "repaired").flag("--approve")
}

async fn newest(session: &Session) -> Result<Vec<Decision>, Failure> {
    let mut request = ListDecisionsRequest {
        page_size: i32::try_from(DECISIONS_MAX).unwrap_or_default(),
        consistency: session.consistency,
        view: View::Full.into(),
        ..Default::default()
    };
    let mut decisions = Vec::new();
    for _ in 0..PAGES_MAX {
        let page = session.client.list_decisions(request.clone()).await?;
        decisions.extend(page.decisions);
        if page.next_page_token.is_empty() || decisions.len() >= DECISIONS_MAX {
            break;
        }
        request.page_token = page.next_page_token;
    }
    Ok(decisions)
}

/// The part of a halt that is not resumed.
struct Halt<'a> {
    mode: Option<String>,
    agents: Vec<&'a str>,
}

/// One halt, or else the isolation of one member.
struct Entry<'a> {
    decision: &'a Decision,
    target: String,
    halt: Option<Halt<'a>>,
}

impl Entry<'_> {
    fn summary(&self) -> String {
        let Decision { number, kind, .. } = self.decision;
        let Some(Halt { mode, agents }) = &self.halt else {
            return format!("{} is isolated by decision {number} ({kind})", self.target);
        };
        let mode = mode.as_ref().map(|mode| format!(" ({mode})")).unwrap_or_default();
        format!("{} is halted{mode} by decision {number}, on {}", self.target, agents.join(", "))
    }

    fn ending(&self) -> shell::Command {
        let Some(halt) = &self.halt else { return unisolate(&self.target) };
        let mut command = shell::quorate("proposal create resume").argument(&self.target);
        if let Some(mode) = &halt.mode {
            command = command.option("--param", format_args!("mode={mode}"));
        }
        // Only these targets imply their executors.
        if !self.target.starts_with("member:") && !self.target.starts_with("cluster:") {
            command = halt.agents.iter().fold(command, |it, agent| it.option("--executor", agent));
        }
        command.option("--reason", "cause found").flag("--approve")
    }
}

#[derive(Default)]
struct ActiveRestrictions<'a>(Vec<Entry<'a>>);

fn param<'a>(proposal: &'a Proposal, key: &str) -> Option<&'a str> {
    proposal.single(key).map(|param| param.value.as_str())
}

impl<'a> ActiveRestrictions<'a> {
    fn note(&mut self, decision: &'a Decision, proposal: &Proposal) {
        let is_effective = decision.state() == DecisionState::Effective;
        let kind = proposal.kind;
        if matches!(kind, Kind::Halt | Kind::Resume) {
            self.switch(decision, proposal);
        } else if kind == Kind::UnisolateMember && is_effective {
            self.0.retain(|it| !Self::isolates(it, decision, &decision.target));
        } else if matches!(kind, Kind::IsolateMember | Kind::Failover | Kind::ActivateRegion) {
            // A gate stays closed if an executor may have acted, whatever the outcome.
            let may_have_acted =
                |it: &Execution| !it.effect.is_empty() && it.effect != Effect::None.to_string();
            let is_lasting = if param(proposal, "gate") == Some("closed") {
                matches!(decision.state(), DecisionState::Abandoned | DecisionState::Continued)
                    || decision.executions.iter().any(may_have_acted)
            } else {
                kind == Kind::IsolateMember && is_effective && proposal.ttl().is_none()
            };
            if is_lasting {
                self.isolate(decision, proposal);
            }
        }
    }

    fn isolates(entry: &Entry<'_>, decision: &Decision, target: &str) -> bool {
        entry.halt.is_none() && entry.decision.cluster == decision.cluster && entry.target == target
    }

    fn isolate(&mut self, decision: &'a Decision, proposal: &Proposal) {
        let targets = if proposal.kind == Kind::ActivateRegion {
            let lost = proposal.params("lost").flat_map(|param| param.value.as_str().split(','));
            lost.map(|member| format!("member:{member}")).collect()
        } else {
            vec![decision.target.clone()]
        };
        for target in targets {
            if !self.0.iter().any(|it| Self::isolates(it, decision, &target)) {
                self.0.push(Entry { decision, target, halt: None });
            }
        }
    }

    /// Records a halt or a resume. Each replaces the earlier halts of its mode on its executors.
    fn switch(&mut self, decision: &'a Decision, proposal: &Proposal) {
        let effective = Effect::Effective.to_string();
        let done = decision.executions.iter().filter(|it| it.effect == effective);
        let agents: Vec<&str> = done.clone().map(|it| last(&it.agent)).collect();
        let mode = param(proposal, "mode").map(str::to_owned);
        self.0.retain_mut(|entry| {
            let Some(halt) = &mut entry.halt else { return true };
            let is_same = mode.is_none() || halt.mode.is_none() || halt.mode == mode;
            if is_same && entry.decision.cluster == decision.cluster {
                halt.agents.retain(|agent| !agents.contains(agent));
            }
            !halt.agents.is_empty()
        });
        let finished = done.filter_map(|it| u64::try_from(it.finished?.seconds).ok()).max();
        let span = param(proposal, "for-ms").and_then(|ms| ms.parse::<u64>().ok());
        let is_over = span.zip(finished).is_some_and(|(span, finished)| {
            finished.saturating_mul(1_000).saturating_add(span) < now_ms()
        });
        if proposal.kind == Kind::Halt && !decision.rollback && !agents.is_empty() && !is_over {
            let (target, halt) = (decision.target.clone(), Some(Halt { mode, agents }));
            self.0.push(Entry { decision, target, halt });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_context_is_quoted_and_precedes_arguments_that_look_like_flags() {
        for (command, context, expected) in [
            ("quorate status", None, "quorate status"),
            ("", Some("ben"), ""),
            ("quorate status", Some("b n"), "quorate status --context 'b n'"),
            (
                "quorate declare-dead -- -kv",
                Some("ben"),
                "quorate declare-dead --context ben -- -kv",
            ),
        ] {
            assert_eq!(in_context(command, context), expected);
        }
    }
}
