//! The stages of a proposal and its decision in words, and the printer that says each of them once.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_attest::shell;
use quorate_ops::guide::tally::{is_undecided, operators_needed};
use quorate_proto::pb::v1::{
    Decision, DecisionState, Execution, Proposal, ProposalState, Refusal, RemedyKind, Tally,
    ValidatorRole,
};
use tokio::time::Instant;

use crate::output::time::span;
use crate::view::proposal::obstacle;
use crate::view::{decision_outcome, last, lasts, ms, next_votes, progress, short, word};

/// A wait that usually ends by itself names its next step only after this time.
const PATIENCE: Duration = Duration::from_secs(10);
/// The interval at which an executor's progress, such as the bytes copied, is printed.
const PROGRESS_EVERY: Duration = Duration::from_secs(10);

/// One thing that holds now, such as a state or a wait.
#[derive(Debug, Default)]
pub(super) struct Stage {
    /// The stage's identity. Unlike the lines, it omits the time left.
    key: String,
    lines: Vec<String>,
    /// The time for which the stage must last to be printed.
    delay: Duration,
    /// It is printed again when its lines have changed.
    is_progress: bool,
}

impl Stage {
    /// Creates a stage of one line that never changes.
    pub(super) fn line(line: String) -> Self {
        Self { key: line.clone(), lines: vec![line], ..Self::default() }
    }

    fn keyed(key: &str, lines: Vec<String>) -> Self {
        Self { key: key.to_owned(), lines, ..Self::default() }
    }

    fn if_it_lasts(self) -> Self {
        Self { delay: PATIENCE, ..self }
    }

    /// Creates the stage in which nothing is known.
    pub(super) fn unreachable() -> Self {
        Self::line("waiting: the coordinators do not answer; `quorate status` says why".to_owned())
    }
}

/// The stages that hold now: since when, and when each was last printed with which lines.
#[derive(Default)]
pub(super) struct Ticker(BTreeMap<String, (Instant, Option<Printed>)>);

type Printed = (Instant, Vec<String>);

impl Ticker {
    /// Replaces the current stages, and returns the lines that are due.
    pub(super) fn advance(&mut self, stages: Vec<Stage>, now: Instant) -> Vec<String> {
        self.0.retain(|key, _| stages.iter().any(|stage| stage.key == *key));
        stages.into_iter().flat_map(|stage| self.add(stage, now)).collect()
    }

    /// Adds a stage to the current ones, and returns its lines if they are due.
    pub(super) fn add(&mut self, stage: Stage, now: Instant) -> Vec<String> {
        let (since, printed) = self.0.entry(stage.key).or_insert((now, None));
        let is_due = match printed.as_ref() {
            None => now.duration_since(*since) >= stage.delay,
            Some((at, lines)) => {
                stage.is_progress
                    && *lines != stage.lines
                    && now.duration_since(*at) >= PROGRESS_EVERY
            }
        };
        if !is_due {
            return Vec::new();
        }
        *printed = Some((now, stage.lines.clone()));
        stage.lines
    }
}

/// Returns the state of a proposal and what it waits for, or its end. `contexts` are the client's.
pub(super) fn of_proposal(proposal: &Proposal, contexts: &[String], now: u64) -> Vec<Stage> {
    let votes = proposal.tally.as_ref().map(|tally| format!("votes {}  ", progress(tally)));
    let state = word!(ProposalState, proposal.state, "PROPOSAL_STATE_");
    let head = format!("{}proposal {}  {state}", votes.unwrap_or_default(), short(&proposal.id));
    if !proposal.token.is_empty() {
        let (number, token) = (proposal.decision_number, &proposal.token);
        return vec![Stage::line(format!("{head}  → decision {number}, token {token}"))];
    }
    if !is_undecided(proposal) {
        return vec![Stage::line(format!("{head}  {}", proposal.end_detail).trim_end().to_owned())];
    }
    let expires = ms(proposal.expires.as_ref());
    let left = expires.map(|time| format!("  expires in {}", span(time.saturating_sub(now))));
    let mut stages = vec![Stage::keyed(&head, vec![format!("{head}{}", left.unwrap_or_default())])];
    if let Some(tally) = proposal.tally.as_ref().filter(|_| proposal.state() == ProposalState::Open)
    {
        stages.extend(missing_votes(
            tally,
            operators_needed(proposal),
            &next_votes(proposal, contexts),
        ));
    }
    stages.extend(proposal.waiting_for.iter().map(|it| refused(it, proposal, now)));
    stages
}

/// Says who can still vote, and gives the operators' commands: at once if the observers are too few.
fn missing_votes(tally: &Tally, needed: usize, commands: &[String]) -> Vec<Stage> {
    let names: Vec<&str> = tally.missing.iter().map(|voter| voter.name.as_str()).collect();
    let has_agent = tally.missing.iter().any(|voter| voter.role() == ValidatorRole::Observer);
    let unasked = if has_agent { "; agents vote by themselves" } else { "" };
    let waiting = format!("  waiting: more votes, which {} can give{unasked}", lasts(&names));
    let mut stages = vec![Stage::keyed("votes", vec![waiting])];
    if commands.is_empty() {
        return stages;
    }
    let mut lines = vec!["Next, for each operator whose vote is missing:".to_owned()];
    lines.extend(commands.iter().map(|command| format!("  {command}")));
    let operators = Stage::keyed("operators", lines);
    stages.push(if needed > 0 { operators } else { operators.if_it_lasts() });
    stages
}

/// Describes one obstacle of an approved proposal, with the time left and the way past it.
fn refused(refusal: &Refusal, proposal: &Proposal, now: u64) -> Stage {
    let id = short(&proposal.id);
    let ends = ms(refusal.next_allowed.as_ref());
    let is_too_late = ends.zip(ms(proposal.expires.as_ref())).is_some_and(|(end, last)| end > last);
    let mut line = format!("  waiting: {}", obstacle(refusal));
    if let Some(end) = ends {
        line += &format!(", {} left", span(end.saturating_sub(now)));
    }
    if is_too_late {
        line += "; the proposal expires before that";
    }
    let command = refusal.command.as_str();
    let next = if ends.is_some() && !is_too_late {
        // A wait that ends in time is a safeguard, so no override is suggested for it.
        if command.is_empty()
            || !matches!(refusal.remedy(), RemedyKind::Command | RemedyKind::Advice)
        {
            let veto = shell::quorate("proposal veto").argument(id).option("--reason", "WHY");
            format!("it goes on by itself; `{veto}` stops it")
        } else {
            format!("it goes on by itself, or sooner after `{command}`")
        }
    } else if !command.is_empty() {
        command.to_owned()
    } else if is_too_late {
        "propose it again after that time".to_owned()
    } else {
        format!("`{}` tells more", shell::quorate("proposal show").argument(id))
    };
    let awaits_facts = refusal.metadata.contains_key(Refusal::REFRESHING);
    let who = refusal.metadata.get("who").or(refusal.metadata.get("key"));
    let key = format!("{} {} {who:?} {next} {awaits_facts}", refusal.reason, refusal.rule);
    let stage = Stage::keyed(&key, vec![line, format!("    {next}")]);
    // A running agent reports its preflight and its facts within moments.
    if refusal.is_pending_preflight() || awaits_facts { stage.if_it_lasts() } else { stage }
}

/// Returns the state of a decision and what it waits for, or its outcome with the cause.
pub(super) fn of_decision(decision: &Decision, now: u64) -> Vec<Stage> {
    let name = format!("decision {}/{}", decision.cluster, decision.number);
    let head = format!("{name}  {}", decision_outcome(decision));
    let current = shell::quorate("status").option("--cluster", &decision.cluster);
    let hint = |what: &str| Stage::line(format!("    `{current}` shows {what}"));
    let left = |time| ms(time).and_then(|time| time.checked_sub(now)).map(span);
    let state = decision.state();
    if state == DecisionState::Decided {
        let late = Stage::line("    `quorate status` shows which one lags".to_owned());
        let waiting = format!("{head}  waiting: the coordinators' cosignatures");
        return vec![Stage::line(waiting), late.if_it_lasts()];
    }
    if !matches!(state, DecisionState::Certified | DecisionState::Executing) {
        let line = format!("{head}  {}", decision.cause);
        let mut stages = vec![Stage::line(line.trim_end().to_owned())];
        if state == DecisionState::Inconclusive {
            stages.push(hint("how to end it, if the executor cannot find out"));
        }
        return stages;
    }
    let (claimed, unclaimed): (Vec<&Execution>, Vec<&Execution>) =
        decision.executions.iter().partition(|one| one.claimed);
    let mut stages = vec![Stage::line(match claimed.first() {
        Some(_) => format!("{name}  claimed"),
        None => head,
    })];
    if let Some(left) = left(decision.not_before.as_ref()) {
        let line = format!(
            "  waiting: until the old permissions to start have expired, {left} left; it goes on \
             by itself"
        );
        stages.push(Stage::keyed("not before", vec![line]));
        return stages;
    }
    if !unclaimed.is_empty() {
        let names: Vec<&str> = unclaimed.iter().map(|one| one.agent.as_str()).collect();
        let left = left(decision.expires.as_ref()).map(|left| format!(", {left} left to start"));
        let line = format!("  waiting: the claim of {}{}", lasts(&names), left.unwrap_or_default());
        stages.push(Stage::keyed("claim", vec![line]));
    }
    stages.extend(decision.executions.iter().filter_map(at_work));
    stages.push(hint("its deadline, and what to do after it").if_it_lasts());
    stages
}

/// Describes what an executor does, or why it does not start.
fn at_work(execution: &Execution) -> Option<Stage> {
    let step = match execution.detail.as_str() {
        _ if execution.terminal => return None,
        "" if !execution.claimed => return None,
        "" | "executing" => "working",
        detail => detail,
    };
    let agent = last(&execution.agent);
    let words = step.replace(|letter: char| letter.is_ascii_digit(), "");
    let stage = Stage::keyed(&format!("{agent} {words}"), vec![format!("  {agent}: {step}")]);
    Some(Stage { is_progress: true, ..stage })
}

#[cfg(test)]
mod tests {
    use quorate_proto::pb::v1::Voter;
    use quorate_proto::wkt::Timestamp;

    use super::*;

    const ID: &str = "sha256:9f3c41aabbccddeeff";
    const NOW: u64 = 1_790_000_000_000;

    fn in_seconds(seconds: i64) -> Timestamp {
        Timestamp { seconds: 1_790_000_000 + seconds, nanos: 0 }
    }

    fn proposal(state: ProposalState) -> Proposal {
        let (id, expires) = (ID.to_owned(), Some(in_seconds(600)));
        Proposal { id, state: state.into(), expires, ..Proposal::default() }
    }

    fn voter(name: &str, role: ValidatorRole) -> Voter {
        Voter { name: format!("example.org/{name}"), role: role.into(), ..Voter::default() }
    }

    /// Returns what is printed in a minute, with one look each second.
    fn minute(stages: impl Fn(u64) -> Vec<Stage>) -> Vec<(u64, String)> {
        let (mut ticker, start) = (Ticker::default(), Instant::now());
        let look = |second| {
            let lines = ticker.advance(stages(second), start + Duration::from_secs(second));
            lines.into_iter().map(move |line| (second, line))
        };
        (0..60).flat_map(look).collect()
    }

    fn times(printed: &[(u64, String)], part: &str) -> Vec<u64> {
        printed.iter().filter(|(_, line)| line.contains(part)).map(|(at, _)| *at).collect()
    }

    #[test]
    fn operators_are_asked_at_once_only_if_the_observers_are_too_few() {
        for (need, asked) in [(2, 0), (1, PATIENCE.as_secs())] {
            let missing = vec![
                voter("agent/n1", ValidatorRole::Observer),
                voter("operator/ben", ValidatorRole::Operator),
            ];
            let tally = Some(Tally { need, missing, ..Tally::default() });
            let open = Proposal { tally, ..proposal(ProposalState::Open) };
            let printed = minute(|at| of_proposal(&open, &["ben".to_owned()], NOW + at * 1_000));
            assert_eq!(times(&printed, "which n1 ben can give; agents vote by themselves"), [0]);
            assert_eq!(times(&printed, "--context ben"), [asked]);
        }
    }

    #[test]
    fn a_floor_that_only_awaits_idle_agents_is_no_refusal_and_shows_only_if_it_lasts() {
        let refusal = Refusal {
            reason: "RULE_REFUSED".to_owned(),
            message: "power_after=0".to_owned(),
            metadata: [(Refusal::REFRESHING.to_owned(), "n1,n2".to_owned())].into(),
            ..Refusal::default()
        };
        let held = Proposal { waiting_for: vec![refusal], ..proposal(ProposalState::Approved) };
        let printed = minute(|at| of_proposal(&held, &[], NOW + at * 1_000));
        assert_eq!(times(&printed, "idle agents of n1, n2"), [PATIENCE.as_secs()]);
        assert!(times(&printed, "RULE_REFUSED").is_empty() && times(&printed, "power").is_empty());
    }

    #[test]
    fn an_override_is_suggested_only_for_a_wait_that_outlasts_the_proposal() {
        for (ends, suggested) in [(60, &[][..]), (86_000, &[0])] {
            let refusal = Refusal {
                next_allowed: Some(in_seconds(ends)),
                command: "quorate override sign --rule budget".to_owned(),
                remedy: RemedyKind::Override.into(),
                ..Refusal::default()
            };
            let held = Proposal { waiting_for: vec![refusal], ..proposal(ProposalState::Approved) };
            let printed = minute(|at| of_proposal(&held, &[], NOW + at * 1_000));
            assert_eq!(times(&printed, " left"), [0]);
            assert_eq!(times(&printed, "quorate override sign"), suggested);
            assert_eq!(times(&printed, "expires before that"), suggested);
        }
    }

    #[test]
    fn each_stage_of_a_decision_is_printed_once_and_progress_when_it_changes() {
        let decision = |at: u64| {
            let detail = match at {
                0..20 => String::new(),
                20..35 => "executing".to_owned(),
                35..50 => format!("copied {at} MiB"),
                _ => "verifying the effect".to_owned(),
            };
            let (agent, claimed) = ("example.org/agent/n1".to_owned(), at >= 18);
            let state = if claimed { DecisionState::Executing } else { DecisionState::Certified };
            Decision {
                state: state.into(),
                not_before: Some(in_seconds(15)),
                executions: vec![Execution { agent, claimed, detail, ..Execution::default() }],
                ..Decision::default()
            }
        };
        let printed = minute(|at| of_decision(&decision(at), NOW + at * 1_000));
        for (part, expected) in [
            ("certified", &[0][..]),
            ("old permissions to start have expired, 15s left", &[0]),
            ("the claim of n1", &[16]),
            ("claimed", &[18]),
            ("n1: working", &[18]),
            ("quorate status --cluster", &[26]),
            ("n1: copied", &[35, 45]),
            ("n1: verifying", &[50]),
        ] {
            assert_eq!(times(&printed, part), expected, "{part}: {printed:?}");
        }
    }
}
