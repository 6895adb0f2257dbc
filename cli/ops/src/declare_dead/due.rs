//! The acts that are due for one cluster while the coordinators have a quorum.

use std::collections::{BTreeMap, BTreeSet};

use quorate_attest::charter::Charter;
use quorate_attest::declaration::STAYS_OFF;
use quorate_attest::id::ClusterId;
use quorate_attest::number::FencingToken;
use quorate_attest::remediation::Kind;
use quorate_node::systems;
use quorate_proto::error_code::ErrorCode;
use quorate_proto::pb::v1::{
    AgentState, ClusterStatus, ClusterVerdict, DecisionRef, GetDecisionRequest, GetStatusRequest,
    ListProposalsRequest, MemberState, MemberStatus, Proposal, ProposalState, ServiceState, View,
};

use crate::failure::{Failure, FailureKind};
use crate::recovery::{self, Action, Recovery, Step};
use crate::session::Session;
use crate::{join, proposal};

/// The cause in the verdict on a cluster that serves nobody for a moment.
const ELECTING: &str = "electing";
/// The text between a member and the word of its attestation.
const ATTESTS: &str = "=attest:";

/// A declaration that can be proposed now.
#[derive(Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Choice {
    /// The member that the advice recommends.
    pub survivor: String,
    /// The members that do not answer, each as `MEMBER=HOW` with the best evidence that exists.
    pub dead: Vec<String>,
    /// The same for those that answer.
    pub fenced: Vec<String>,
    /// The members whose evidence is the operators' word that their hosts are off.
    pub attested: Vec<String>,
    /// The survivor and those attested members whose agents run, so that their hosts are on.
    pub running: Vec<String>,
    /// The advice's warnings.
    pub cautions: Vec<String>,
    /// Whether the system recovers by a reseat, for which a dead member's agent runs on a new host.
    pub reseats: bool,
}

impl Choice {
    /// Returns the options of `proposal create declare-dead`. With `stays_off`, the operators attest
    /// that the attested hosts stay off until the survivor has started.
    pub fn options(&self, stays_off: bool) -> Vec<String> {
        let mut options = vec![format!("--survivor={}", self.survivor)];
        for (flag, members) in [("--dead", &self.dead), ("--fenced", &self.fenced)] {
            options.extend(members.iter().map(|it| match it.split_once(ATTESTS) {
                Some((member, _)) if stays_off => format!("{flag}={member}{ATTESTS}{STAYS_OFF}"),
                Some(_) | None => format!("{flag}={it}"),
            }));
        }
        options
    }
}

/// The state of one cluster's recovery.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Due {
    /// The situation in one sentence.
    pub summary: String,
    /// Whether the cluster serves.
    pub serves: bool,
    /// The number of members that answer, on which the advice rests.
    pub answering: u32,
    /// Whether the coordinators have just started, and do not know yet which agents run.
    pub is_unsure: bool,
    /// Whether a declaration is proposed, even if it is not due because the cluster seems to serve.
    pub is_proposed: bool,
    /// The declaration, or else the rejoins, that are running or undecided. A running one is first.
    pub proposals: Vec<Proposal>,
    /// The declaration to propose.
    pub choice: Option<Choice>,
    /// The advice, without the step that `choice` replaces.
    pub steps: Vec<Step>,
    /// The members that are declared dead.
    pub dead: Vec<String>,
    /// The dead members whose rejoin can be proposed.
    pub returned: Vec<String>,
    /// The dead members whose new hosts have joined, but run no agent yet.
    pub joined: Vec<String>,
    /// The other dead members without an agent.
    pub lost: Vec<String>,
}

/// The coordinators' report on one cluster.
#[derive(Default)]
struct Sight {
    cluster: ClusterStatus,
    advice: Option<Recovery>,
    /// Whether the rules are of version 1, which count the members that answer by the replicated facts.
    is_v1: bool,
    verdict: Option<ClusterVerdict>,
    /// The proposal in the slot, then the undecided ones, oldest first.
    proposals: Vec<Proposal>,
    enforcers: BTreeSet<String>,
    /// The dead members whose agent has another key than when they were declared dead.
    replaced: BTreeSet<String>,
}

impl Due {
    /// Reads the state of the cluster `name`. The advice's commands repeat `context`.
    ///
    /// # Errors
    /// The coordinators have no quorum, or know no such cluster.
    pub async fn read(
        session: &Session,
        charter: &Charter,
        name: &ClusterId,
        context: Option<&str>,
    ) -> Result<Self, Failure> {
        let request = GetStatusRequest { consistency: session.consistency, with_hashes: false };
        let status = session.client.get_status(request).await?;
        let Some(cluster) = status.clusters.iter().find(|it| it.name == name.as_str()) else {
            let names = Vec::from_iter(status.clusters.iter().map(|it| it.name.as_str()));
            return Err(Failure::known(
                ErrorCode::UnknownTarget,
                format!("no cluster is named {name}"),
            )
            .help(format!("name one of these: {}", names.join(", "))));
        };
        // The advice before the proposals: one that is opened in between is then not proposed again.
        let readings = session.client.cluster_readings().await.unwrap_or_default();
        let advice =
            Box::pin(recovery::advise_by(session, &status, cluster, &readings, context)).await?;
        let request = ListProposalsRequest {
            cluster: name.to_string(),
            states: vec![ProposalState::Open.into(), ProposalState::Approved.into()],
            consistency: session.consistency,
            ..ListProposalsRequest::default()
        };
        let mut proposals = proposal::list(session, request, usize::MAX).await?.proposals;
        proposals.sort_by_key(|it| it.opened.as_ref().map(|time| (time.seconds, time.nanos)));
        if let Some(decision) = cluster.action.as_ref().and_then(|it| it.decision.as_ref()) {
            proposals.retain(|it| it.id != decision.proposal_id);
            match proposal::fetch(session, &decision.proposal_id).await {
                Ok((_, running)) => proposals.insert(0, running),
                // A recovery of the coordinators keeps decisions, but not their proposals.
                Err(failure) if failure.reason == ErrorCode::UnknownProposal.reason() => {}
                Err(failure) => return Err(failure),
            }
        }
        Ok(Self::of(Sight {
            advice,
            is_v1: !charter.is_v2(),
            verdict: readings
                .into_iter()
                .find(|it| it.cluster == cluster.name)
                .and_then(|it| it.verdict),
            proposals,
            enforcers: charter.enforcers(name).iter().map(ToString::to_string).collect(),
            replaced: Box::pin(replaced(session, charter, cluster)).await?,
            cluster: cluster.clone(),
        }))
    }

    fn of(mut sight: Sight) -> Self {
        let members = &sight.cluster.members;
        let counted = members.iter().filter(|it| !sight.enforcers.contains(&it.member));
        let up = counted.clone().filter(|it| is_up(it)).count();
        let replicated = counted.clone().filter(|it| it.state() == MemberState::Up).count();
        let answering = if sight.is_v1 { replicated } else { up };
        let has_majority = 2 * up > counted.filter(|it| !it.removed && !is_dead(it)).count();
        let is_serving = sight.verdict.as_ref().map_or(has_majority, |it| match it.state() {
            ServiceState::Serving | ServiceState::Degraded => it.cause != ELECTING,
            ServiceState::NotServing => false,
            // A probe does not show that it serves, but suffices to go on with the rejoins.
            ServiceState::Unknown => has_majority && members.iter().any(is_dead),
            ServiceState::Unspecified => has_majority,
        });
        let mut due = Self {
            summary: sight.summary(),
            serves: is_serving && !sight.advice.as_ref().is_some_and(|it| it.quorum_lost),
            answering: u32::try_from(answering).unwrap_or(u32::MAX),
            is_unsure: members
                .iter()
                .any(|it| !it.agent.is_empty() && it.agent_state() == AgentState::Unspecified),
            is_proposed: sight.proposals.iter().any(|it| it.kind == Kind::DeclareDead.as_str()),
            dead: members.iter().filter(|it| is_dead(it)).map(|it| it.member.clone()).collect(),
            ..Self::default()
        };
        if !sight.is_blocked() {
            due.proposals = sight.under_way(due.serves);
            if due.serves {
                due.sort_dead(&sight);
            } else if due.proposals.is_empty() {
                due.choice = sight.choice();
            }
        }
        due.steps = sight.advice.take().map(|it| it.next).unwrap_or_default();
        if due.choice.is_some() {
            due.steps.retain(|it| it.action != Action::Declare);
        }
        due
    }

    /// Sorts the dead members without a rejoin by what they still need.
    fn sort_dead(&mut self, sight: &Sight) {
        for member in sight.cluster.members.iter().filter(|it| is_dead(it)) {
            let name = &member.member;
            let is_proposed = self.proposals.iter().any(|it| is_target(it, member));
            let is_advised = |it: &Step| it.member.as_ref() == Some(name);
            if member.agent_state() != AgentState::Live {
                let list =
                    if sight.replaced.contains(name) { &mut self.joined } else { &mut self.lost };
                list.push(name.clone());
            } else if !is_proposed && sight.steps(Action::Rejoin).any(is_advised) {
                self.returned.push(name.clone());
            }
        }
    }
}

impl Sight {
    fn steps(&self, action: Action) -> impl Iterator<Item = &Step> {
        self.advice.iter().flat_map(|it| &it.next).filter(move |it| it.action == action)
    }

    fn summary(&self) -> String {
        let name = &self.cluster.name;
        match (&self.advice, &self.verdict) {
            (Some(advice), _) => advice.summary.clone(),
            (None, Some(verdict)) => format!("{}: {}", verdict.headline(name), verdict.summary),
            (None, None) => format!("Cluster {name} misses no member"),
        }
    }

    /// Returns whether a stuck action holds the slot, so that nothing else can be decided.
    fn is_blocked(&self) -> bool {
        self.steps(Action::Abandon).chain(self.steps(Action::Reissue)).next().is_some()
            || self.proposals.iter().any(|it| it.kind == Kind::Abandon.as_str())
    }

    /// Returns the one declaration that all operators vote on, or else the dead members' rejoins.
    fn under_way(&self, serves: bool) -> Vec<Proposal> {
        let is_running = |it: &Proposal| it.state() == ProposalState::Decided;
        let of = |kind: Kind| self.proposals.iter().filter(move |it| it.kind == kind.as_str());
        // An interrupted `system start` leaves a proposal that only that command can complete.
        let needs_votes = !serves && self.steps(Action::Start).next().is_none();
        if let Some(declaration) = of(Kind::DeclareDead).find(|it| needs_votes || is_running(it)) {
            return vec![declaration.clone()];
        }
        let dead = || self.cluster.members.iter().filter(|it| is_dead(it));
        let is_due = |it: &&Proposal| is_running(it) || dead().any(|one| is_target(it, one));
        of(Kind::Readmit).filter(|it| serves && is_due(it)).cloned().collect()
    }

    /// Returns the advised declaration, which there is not while a member must be held first.
    fn choice(&self) -> Option<Choice> {
        let step = self.steps(Action::Declare).next()?;
        let survivor = step.member.clone()?;
        let values = |flag: &str| -> Vec<String> {
            let pairs = step.arguments.iter().zip(step.arguments.iter().skip(1));
            pairs.filter(|(word, _)| *word == flag).map(|(_, value)| value.clone()).collect()
        };
        let (dead, fenced) = (values("--dead"), values("--fenced"));
        let attested = dead.iter().chain(&fenced).filter_map(|it| it.split_once(ATTESTS));
        let attested = Vec::from_iter(attested.map(|(member, _)| member.to_owned()));
        let live = self.cluster.members.iter().filter(|it| it.agent_state() == AgentState::Live);
        let running = live.map(|it| it.member.clone());
        let running = running.filter(|it| *it == survivor || attested.contains(it)).collect();
        // The guide offers that attestation in its own words.
        let cautions = step.why.lines().filter(|line| !line.contains(STAYS_OFF));
        let cautions = cautions.map(str::to_owned).collect();
        let reseats = systems::declaration(&self.cluster.adapter).is_some_and(|it| it.reseats());
        Some(Choice { survivor, dead, fenced, attested, running, cautions, reseats })
    }
}

fn is_up(member: &MemberStatus) -> bool {
    member.health() == MemberState::Up
}

fn is_dead(member: &MemberStatus) -> bool {
    !member.tombstoned_by.is_empty() && !member.removed
}

fn is_target(proposal: &Proposal, member: &MemberStatus) -> bool {
    proposal.target.strip_prefix("member:") == Some(member.member.as_str())
}

/// Returns the dead members without a running agent whose agent's key was replaced since their declaration.
async fn replaced(
    session: &Session,
    charter: &Charter,
    cluster: &ClusterStatus,
) -> Result<BTreeSet<String>, Failure> {
    let mut by_decision = BTreeMap::<u64, Vec<&str>>::new();
    for member in cluster.members.iter().filter(|it| it.agent_state() != AgentState::Live) {
        if let Ok(token) = member.tombstoned_by.parse::<FencingToken>() {
            by_decision.entry(token.number.get()).or_default().push(&member.member);
        }
    }
    let mut found = BTreeSet::new();
    for (number, members) in by_decision {
        let request = GetDecisionRequest {
            decision: Some(DecisionRef { cluster: cluster.name.clone(), number }),
            consistency: session.consistency,
            view: View::Basic.into(),
        };
        let epoch = match session.client.get_decision(request).await.map_err(Failure::from) {
            Ok(response) => response.decision.unwrap_or_default().epoch,
            // A settlement brings back tombstones without their decisions.
            Err(failure) if failure.kind != FailureKind::NoQuorum => continue,
            Err(failure) => return Err(failure),
        };
        if epoch >= charter.epoch.get() {
            continue;
        }
        let then = join::signed_charter(session, epoch).await?.statement;
        let own = charter.agent.iter().filter(|line| {
            line.cluster.as_str() == cluster.name && members.contains(&line.member.as_str())
        });
        let new = own.filter(|line| then.agent.iter().all(|old| old.key != line.key));
        found.extend(new.map(|line| line.member.to_string()));
    }
    Ok(found)
}

#[cfg(test)]
mod tests;
