//! Decisions, proposals and incidents as several pages show them.

use askama::{Template, filters::HtmlSafe};
use quorate_attest::{
    preflight::{Extent, Loss},
    shell,
};
use quorate_proto::names::{last, short};
use quorate_proto::{
    cost::Cost,
    pb::v1::{self as pb, ActionClass, AgentState, DecisionState, ProposalState, ValidatorRole},
};

use super::{
    Options,
    frame::Frame,
    verifier::Finding,
    widgets::{Badge, Chip, Command, Facts, Time, Tone, lasts, word},
};

pub(super) fn badge(decision: &pb::Decision, frame: &Frame) -> Badge {
    let finding = match &frame.verifier {
        _ if decision.leaf_index >= frame.certified => Finding::Uncertified,
        Some(verifier) => verifier.check(decision),
        None => Finding::Unverified,
    };
    Badge::new(decision, finding)
}

/// Returns a decision's outcome, or its state before it has one.
pub(super) fn outcome(decision: &pb::Decision) -> Chip {
    let tone = match decision.state() {
        DecisionState::Effective if decision.outcome.is_empty() => Tone::Good,
        DecisionState::Decided | DecisionState::Certified | DecisionState::Executing => Tone::Busy,
        DecisionState::Effective | DecisionState::Inconclusive | DecisionState::Abandoned => {
            Tone::Warn
        }
        DecisionState::Ineffective | DecisionState::Harmful => Tone::Bad,
        DecisionState::Voided
        | DecisionState::Continued
        | DecisionState::None
        | DecisionState::Unspecified => Tone::Quiet,
    };
    match (decision.outcome.as_str(), decision.state()) {
        ("", DecisionState::None) => Chip::new(tone, "nothing changed"),
        ("", state) => Chip::new(tone, word(state.as_str_name())),
        (outcome, _) => Chip::new(tone, outcome),
    }
}

/// Describes each executor's progress, those that have not finished first.
pub(super) fn executions(decision: &pb::Decision) -> Vec<String> {
    let describe = |execution: &pb::Execution| {
        let state = match (execution.answer.as_str(), execution.claimed) {
            ("", false) => "not started".to_owned(),
            ("", true) => "claimed, no report yet".to_owned(),
            (answer, _) => format!("{answer}, {}", execution.effect),
        };
        match execution.detail.as_str() {
            "" => format!("{}: {state}", last(&execution.agent)),
            detail => format!("{}: {state} ({detail})", last(&execution.agent)),
        }
    };
    let mut executions: Vec<_> = decision.executions.iter().collect();
    executions.sort_by_key(|execution| execution.terminal);
    executions.into_iter().map(describe).collect()
}

/// One line about a decision.
#[derive(Template)]
#[template(path = "parts/decision.html")]
pub(super) struct DecisionRow {
    pub(super) decision: pb::Decision,
    outcome: Chip,
    time: Option<Time>,
    pub(super) badge: Badge,
}

impl HtmlSafe for DecisionRow {}

impl DecisionRow {
    pub(super) fn new(decision: pb::Decision, frame: &Frame) -> Self {
        let time = Time::of(decision.time, frame.now_ms);
        Self { outcome: outcome(&decision), time, badge: badge(&decision, frame), decision }
    }
}

/// Returns the command that acknowledges a decision, unless that was done.
pub(super) fn acknowledge(decision: &pb::Decision) -> Option<Command> {
    let name = format!("{}/{}", decision.cluster, decision.number);
    let line = shell::quorate("decision ack").argument(name).option("--comment", "reviewed");
    (!decision.acknowledged).then(|| Command::new("Acknowledge", line))
}

/// The claim of a proposal on an operator's attention, the strongest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Weight {
    /// It cannot be undone, or may lose data.
    Grave,
    Cluster,
    Local,
    /// It concerns one member, whose agent is silent or which is declared dead, so it cannot run.
    Moot,
}

impl Weight {
    fn of(proposal: &pb::Proposal, has_cost: bool, clusters: &[pb::ClusterStatus]) -> Self {
        let cluster = clusters.iter().filter(|it| it.name == proposal.cluster);
        let is_lost = |member: &pb::MemberStatus| {
            proposal.executors == std::slice::from_ref(&member.agent)
                && (member.agent_state() == AgentState::Silent || !member.tombstoned_by.is_empty())
        };
        let is_moot = cluster.flat_map(|it| &it.members).any(is_lost);
        match proposal.class() {
            ActionClass::Local if is_moot => Self::Moot,
            ActionClass::Local => Self::Local,
            ActionClass::Cluster if !has_cost => Self::Cluster,
            ActionClass::Cluster
            | ActionClass::Irreversible
            | ActionClass::Charter
            | ActionClass::Abandon
            | ActionClass::Unspecified => Self::Grave,
        }
    }
}

/// A proposal with its cost and tally, and the commands of the operators who have not voted.
#[derive(Template)]
#[template(path = "parts/proposal.html")]
pub(super) struct ProposalCard {
    proposal: pb::Proposal,
    short_id: String,
    state: Chip,
    pub(super) weight: Weight,
    cost: Option<CostBox>,
    votes: Facts,
    facts: Facts,
    waits: Vec<Wait>,
    commands: Vec<Command>,
}

impl HtmlSafe for ProposalCard {}

/// The members and the data that an approval gives up.
struct CostBox {
    tone: Tone,
    facts: Facts,
}

impl CostBox {
    fn new(cost: &Cost) -> Self {
        let tone = match cost.measured() {
            Some(_) if cost.extent() == Some(Extent::Unrelated) => Tone::Bad,
            Some(Loss::NONE) => Tone::Quiet,
            Some(Loss::UNKNOWN) | None => Tone::Warn,
            Some(_) => Tone::Bad,
        };
        let add = |facts: Facts, (label, text): (&'static str, String)| facts.text(label, text);
        Self { tone, facts: cost.lines().into_iter().fold(Facts::default(), add) }
    }
}

/// A condition that holds a proposal back.
struct Wait {
    message: String,
    until: Option<Time>,
    command: Option<Command>,
}

impl ProposalCard {
    /// Returns whether the proposal can change without a new entry in the log.
    pub(super) fn is_live(&self) -> bool {
        self.proposal.leaf_index.is_none()
    }

    pub(super) fn new(proposal: pb::Proposal, frame: &Frame, options: &Options) -> Self {
        let now = frame.now_ms;
        let state = match proposal.state() {
            ProposalState::Open => Chip::new(Tone::Warn, "needs votes"),
            ProposalState::Approved => Chip::new(Tone::Busy, "approved, waiting"),
            state @ (ProposalState::Decided
            | ProposalState::Rejected
            | ProposalState::Vetoed
            | ProposalState::Withdrawn
            | ProposalState::Expired
            | ProposalState::Superseded
            | ProposalState::EpochEnded
            | ProposalState::Unspecified) => Chip::new(Tone::Quiet, word(state.as_str_name())),
        };
        let is_live = proposal.leaf_index.is_none();
        let wait = |refusal: &pb::Refusal| Wait {
            message: refusal.message.clone(),
            until: Time::of(refusal.next_allowed, now),
            command: Command::of_refusal(refusal),
        };
        let failed = proposal.preflights.iter().filter(|preflight| !preflight.passed);
        let failed: Vec<_> =
            failed.map(|it| format!("{}: {}", last(&it.agent), it.failure)).collect();
        let facts = Facts::default()
            .text("Proposed by", last(&proposal.proposer))
            .text("Ended", proposal.end_detail.as_str())
            .text("Preflight failed", failed.join("; "))
            .time("Veto window ends", proposal.veto_until, now)
            .time("Expires", proposal.expires.filter(|_| is_live), now);
        let cost = Cost::of_message(&proposal, now);
        Self {
            short_id: short(&proposal.id).to_owned(),
            state,
            weight: Weight::of(&proposal, cost.is_some(), &frame.status.clusters),
            cost: cost.as_ref().map(CostBox::new),
            votes: proposal.tally.as_ref().map(votes).unwrap_or_default(),
            facts,
            waits: proposal.waiting_for.iter().map(wait).collect(),
            commands: vote_commands(&proposal, frame, options),
            proposal,
        }
    }
}

fn votes(tally: &pb::Tally) -> Facts {
    let names = |voters: &[pb::Voter]| {
        let name = |voter: &pb::Voter| match (voter.excluded.as_str(), voter.domain.as_str()) {
            ("", "" | "-") => last(&voter.name).to_owned(),
            ("", note) | (note, _) => format!("{} ({note})", last(&voter.name)),
        };
        voters.iter().map(name).collect::<Vec<_>>().join(", ")
    };
    Facts::default()
        .text("Approved", names(&tally.approved))
        .text("Rejected", names(&tally.rejected))
        .text(
            if tally.state() == pb::TallyState::Won { "Not voted" } else { "Missing" },
            names(&tally.missing),
        )
        .text("Not counted", names(&tally.excluded))
}

/// Returns a command for each operator whose approval decides, or ends the veto window.
fn vote_commands(proposal: &pb::Proposal, frame: &Frame, options: &Options) -> Vec<Command> {
    let can_veto =
        Time::of(proposal.veto_until, frame.now_ms).is_some_and(|it| it.ms > frame.now_ms);
    // Without a quorum no vote is recorded, and the proposal may have ended meanwhile.
    if !frame.is_current || (proposal.state() != ProposalState::Open && !can_veto) {
        return Vec::new();
    }
    let missing = proposal.tally.iter().flat_map(|tally| &tally.missing);
    let operators = missing.filter(|voter| voter.role() == ValidatorRole::Operator);
    let (known, others): (Vec<_>, Vec<_>) = operators
        .map(|voter| &voter.name)
        .partition(|name| options.contexts.iter().any(|context| context == last(name)));
    let approve = || shell::quorate("vote approve").argument(short(&proposal.id));
    let as_context =
        |name: &String| Command::new(last(name), approve().option("--context", last(name)));
    let mut commands: Vec<_> = known.into_iter().map(as_context).collect();
    if !others.is_empty() {
        commands.push(Command::new(lasts(others), approve()));
    }
    if can_veto {
        let veto = shell::quorate("proposal veto").argument(short(&proposal.id));
        commands.push(Command::new("To stop it", veto.option("--reason", "vetoed")));
    }
    commands
}

/// An incident with its playbook step and deadlines.
#[derive(Template)]
#[template(path = "parts/incident.html")]
pub(super) struct IncidentCard {
    incident: pb::Incident,
    state: Option<Chip>,
    facts: Facts,
    close: Option<Command>,
}

impl HtmlSafe for IncidentCard {}

impl IncidentCard {
    pub(super) fn new(incident: pb::Incident, frame: &Frame) -> Self {
        let needs_closing = incident.escalated.or(incident.unverified).is_some();
        let is_solved = incident.ended == "effective";
        let state = if incident.closed {
            Some(Chip::new(Tone::Quiet, "closed"))
        } else if incident.escalated.is_some() {
            Some(Chip::new(Tone::Bad, "escalated to operators"))
        } else if !incident.overdue.is_empty() {
            Some(Chip::new(Tone::Bad, format!("overdue: {}", incident.overdue.join(", "))))
        } else if incident.unverified.is_some() {
            Some(Chip::new(Tone::Warn, "recovered, unverified"))
        } else if is_solved {
            Some(Chip::new(Tone::Good, "recovered"))
        } else {
            (!incident.playbook.is_empty()).then(|| Chip::new(Tone::Busy, "in progress"))
        };
        let playbook = match (incident.playbook.as_str(), incident.ended.as_str()) {
            ("", _) => String::new(),
            (playbook, "") => format!("{playbook}, {}", incident.attempt),
            (playbook, ended) => format!("{playbook}, {}: {ended}", incident.attempt),
        };
        let (now, is_running) = (frame.now_ms, !is_solved && !incident.closed);
        let due = |deadline: Option<_>| deadline.filter(|_| is_running);
        let facts = Facts::default()
            .text("Target", incident.target.as_str())
            .text("Playbook", playbook)
            .time("Since", incident.since, now)
            .time("Recovery target", due(incident.rto_target), now)
            .time("Recovery limit", due(incident.rto_max), now)
            .time(
                "First response due",
                due(incident.first_response.filter(|_| !incident.answered)),
                now,
            )
            .time("Resolution due", due(incident.resolution), now)
            .text("Contacts", incident.asked.join(", "));
        let close = shell::quorate("incident close").argument(&incident.id);
        let close = close.option("--cluster", &incident.cluster).option("--reason", "solved");
        let close = (needs_closing && !incident.closed).then(|| Command::new("Once solved", close));
        Self { incident, state, facts, close }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_vote_that_loses_data_comes_first_and_the_restart_of_a_lost_host_last() {
        let member = |agent: &str, state: AgentState, tombstoned_by: &str| pb::MemberStatus {
            agent: agent.to_owned(),
            agent_state: state.into(),
            tombstoned_by: tombstoned_by.to_owned(),
            ..Default::default()
        };
        let members = vec![
            member("n1", AgentState::Live, ""),
            member("n2", AgentState::Silent, ""),
            member("n3", AgentState::Live, "1.4"),
        ];
        let clusters = [pb::ClusterStatus { members, ..Default::default() }];
        let weights = [
            (ActionClass::Irreversible, "n2", false),
            (ActionClass::Cluster, "n1", true),
            (ActionClass::Cluster, "n2", false),
            (ActionClass::Local, "n1", false),
            (ActionClass::Local, "n2", false),
            (ActionClass::Local, "n3", false),
        ]
        .map(|(class, executor, has_cost)| {
            let executors = vec![executor.to_owned()];
            let proposal = pb::Proposal { class: class.into(), executors, ..Default::default() };
            Weight::of(&proposal, has_cost, &clusters)
        });
        use Weight::{Cluster, Grave, Local, Moot};
        assert_eq!(weights, [Grave, Grave, Cluster, Local, Moot, Moot]);
        assert!(weights.is_sorted());
    }
}
