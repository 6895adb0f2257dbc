//! Plans a first or cold start from the readings and the log.
//!
//! A plan binds nothing: the coordinators and the survivor's agent check the proposal again.

mod plan;

use std::collections::BTreeSet;

use quorate_attest::declaration::Declaration;
use quorate_attest::export::{ExportVerifier, Root};
use quorate_attest::history::History;
use quorate_attest::id::{ClusterId, Digest, KeyName, MemberId};
use quorate_attest::leaf::{CanonicalLeaf, Leaf};
use quorate_attest::log_time::{CosignTime, LogTime};
use quorate_attest::number::LeafIndex;
use quorate_attest::proposal::Proposal;
use quorate_attest::reading::{ClusterReadings, ReadingNote, Source};
use quorate_attest::remediation::Kind;
use quorate_attest::start::{DISK_PENDING, HAS_RUN_WORD, StartKind};
use quorate_attest::text::Statement as _;
use quorate_node::observe::STOPPED_FACT;
use quorate_proto::pb::v1::{
    self as pb, AgentState, ClusterStatus, DecisionState, Fact, GetStatusRequest,
    ListDecisionsRequest, ListProposalsRequest, MemberState, MemberStatus, ProposalState, View,
};

pub use self::plan::{Choices, Part, Plan};
use super::{DECLARATIONS_READ, Step, advice, has_word, readings};
use crate::audit::export_to;
use crate::failure::{Failure, chain};
use crate::proposal;
use crate::session::Session;

/// The state of one cluster at one moment.
#[derive(Debug)]
pub struct Survey {
    status: ClusterStatus,
    facts: Vec<Fact>,
    readings: ClusterReadings,
    /// The open starts, newest first.
    open: Vec<(Proposal, pb::Proposal)>,
}

/// A cluster's past, according to the log. It changes only with a decision or its outcome.
#[derive(Debug)]
pub struct Past {
    cluster: ClusterId,
    history: History,
    /// The leaf of the newest start or declaration; 0 without one.
    declared: LeafIndex,
    /// The agents whose members have failed as survivors since the cluster last served.
    failed: BTreeSet<String>,
}

/// The start that a cluster needs, if any.
#[derive(Debug)]
#[non_exhaustive]
pub enum Need {
    /// Nothing: it serves.
    Nothing,
    /// Its members simply start. The text says why.
    Members(String, Vec<Step>),
    /// One member starts alone.
    Start(StartKind),
}

impl Past {
    /// Reads and verifies the log.
    pub async fn read(session: &Session, cluster: &ClusterId) -> Result<Self, Failure> {
        let invalid = |error: &dyn std::error::Error| Failure::unverified(chain(error));
        let mut verifier = ExportVerifier::new(Root::OwnCharter);
        let mut declared = LeafIndex::MIN;
        let mut note = |index: LeafIndex, leaf: &CanonicalLeaf| {
            if let Leaf::Decision(decision) = &**leaf
                && decision.cluster == *cluster
                && Declaration::declares(&decision.proposal)
            {
                declared = index;
            }
        };
        let mut push = |bytes: &[u8]| verifier.push(bytes, &mut note).map_err(|it| invalid(&it));
        export_to(session, &mut push).await?;
        let history = verifier.finish(CosignTime::MAX).map_err(|it| invalid(&it))?.history;
        let request = ListDecisionsRequest {
            page_size: DECLARATIONS_READ,
            cluster: cluster.to_string(),
            kind: Kind::DeclareDead.to_string(),
            consistency: session.consistency,
            ..Default::default()
        };
        let newest_first = session.client.list_decisions(request).await?.decisions;
        let since = newest_first
            .iter()
            .take_while(|it| it.state() != DecisionState::Effective || it.rollback);
        let failed = since.filter(|it| advice::has_failed(it)).flat_map(|it| &it.executions);
        let failed = failed.map(|execution| execution.agent.clone()).collect();
        Ok(Self { cluster: cluster.clone(), history, declared, failed })
    }
}

impl Survey {
    /// Asks the coordinators.
    pub async fn take(session: &Session, cluster: &ClusterId) -> Result<Self, Failure> {
        let (name, consistency) = (cluster.as_str(), session.consistency);
        let request = ListProposalsRequest {
            cluster: name.to_owned(),
            states: vec![ProposalState::Open.into(), ProposalState::Approved.into()],
            consistency,
            view: View::Full.into(),
            ..Default::default()
        };
        // Proposals before the slot: one that is decided in between is then seen twice, not missed.
        let listed = proposal::list(session, request, usize::MAX).await?.proposals;
        let parse = |shown: pb::Proposal| {
            Some((Proposal::parse(std::str::from_utf8(&shown.text).ok()?).ok()?, shown))
        };
        let open = listed.into_iter().filter(advice::is_start).filter_map(parse).collect();
        let request = GetStatusRequest { consistency, with_hashes: false };
        let clusters = session.client.get_status(request).await?.clusters;
        let status = clusters.into_iter().find(|it| it.name == name).ok_or_else(|| {
            Failure::usage(format!("the charter has no cluster {name}")).help("quorate status")
        })?;
        let facts = session.newest_facts(name, "").await?;
        Ok(Self { readings: readings(session, &status).await, status, facts, open })
    }

    /// Returns the open starts with their texts, newest first.
    pub fn open_starts(&self) -> &[(Proposal, pb::Proposal)] {
        &self.open
    }

    /// Returns the declaration or start that holds the slot.
    pub fn under_way(&self) -> Option<&pb::Decision> {
        let decision = self.status.action.as_ref()?.decision.as_ref();
        decision.filter(|it| it.kind == Kind::DeclareDead.as_str())
    }

    /// Returns whether the cluster takes writes. Without readings, a majority that answers counts.
    pub fn serves(&self) -> bool {
        let members = &self.status.members;
        let up = members.iter().filter(|it| it.health() == MemberState::Up).count();
        let has_readings =
            self.readings.iter().any(|(_, it)| it.is_some_and(|it| !it.is_position()));
        // Agents that have just started see members answer before they have read them.
        let awaits_readings = self.unheard().len() == members.len()
            || StartKind::ALL.iter().any(|kind| has_word(&self.facts, kind.as_str()));
        self.readings.serves() == Some(true)
            || !has_readings && !awaits_readings && 2 * up > members.len()
    }

    /// Returns the time of the newest reading by which a member serves.
    pub fn last_served(&self) -> Option<LogTime> {
        let notes = self.readings.iter().filter_map(|(_, note)| note);
        notes.filter(|it| it.reading.serving == Some(true)).map(|it| it.observed).max()
    }

    /// Lists the members whose agents have not reported lately. They may be starting.
    pub fn unheard(&self) -> Vec<&str> {
        let unheard = self.status.members.iter().filter(|one| !self.is_heard(one));
        unheard.map(|one| one.member.as_str()).collect()
    }

    /// Lists the members that the newest start has brought back, and that do not participate yet.
    pub fn joining(&self, past: &Past) -> Vec<String> {
        let Some(start) = past.history.newest_start(&past.cluster) else { return Vec::new() };
        let waits = |one: &&MemberStatus| {
            let has_joined = self.note(one).is_some_and(|it| it.decided >= start.number.get());
            // A host that has replaced another since then comes back by a rejoin.
            let agent = one.agent.parse::<KeyName>();
            let is_new = agent.is_ok_and(|it| past.history.joined_at(&it) > past.declared);
            start.returning.contains(one.member.as_str()) && !has_joined && !is_new
        };
        let describe =
            |one: &MemberStatus| match self.note(one).and_then(|it| it.reading.problem.as_ref()) {
                Some(problem) => format!("{} ({problem})", one.member),
                None => one.member.clone(),
            };
        self.status.members.iter().filter(waits).map(describe).collect()
    }

    /// Works out what is due.
    pub fn need(&self, past: &Past) -> Need {
        if self.serves() {
            return Need::Nothing;
        }
        let needs = |kind: StartKind| has_word(&self.facts, kind.as_str());
        let holders = self.status.members.iter().filter(|one| self.position(one) > Some(0));
        let holders: Vec<&str> = holders.map(|one| one.member.as_str()).collect();
        let has_run = self.has_run(past);
        if needs(StartKind::First) && !has_run && holders.is_empty() {
            return Need::Start(StartKind::First);
        }
        if needs(StartKind::Cold) && (has_run || !holders.is_empty()) {
            return Need::Start(StartKind::Cold);
        }
        // The plan refuses this one, and says why.
        if needs(StartKind::First) && self.status.members.iter().all(|one| self.is_emptied(one)) {
            return Need::Start(StartKind::First);
        }
        let mut why = "needs no member to start alone".to_owned();
        if needs(StartKind::First) && !has_run {
            why += &format!(
                ": there is data on {}. If it is left from a failed first start, move it aside and \
                 run this command again",
                holders.join(", ")
            );
        }
        Need::Members(why, advice::start_members(&self.status))
    }

    fn has_run(&self, past: &Past) -> bool {
        past.history.has_run(&past.cluster) || has_word(&self.facts, HAS_RUN_WORD)
    }

    fn is_live(member: &MemberStatus) -> bool {
        member.agent_state() == AgentState::Live
    }

    fn is_heard(&self, member: &MemberStatus) -> bool {
        Self::is_live(member) && self.facts.iter().any(|fact| fact.agent == member.agent)
    }

    fn note(&self, member: &MemberStatus) -> Option<&ReadingNote> {
        self.readings.of(&member.member.parse::<MemberId>().ok()?)
    }

    fn position(&self, member: &MemberStatus) -> Option<u64> {
        self.note(member)?.reading.position
    }

    /// Returns whether the member is stopped, and no disk with data can be read there.
    fn is_emptied(&self, member: &MemberStatus) -> bool {
        self.is_read(member) && !(self.has_disk(member) && self.position(member) > Some(0))
    }

    /// Returns the digest of the member's signed stop.
    fn stop(&self, member: &MemberStatus) -> Option<Digest> {
        let own = self.facts.iter().filter(|it| it.agent == member.agent && it.key == STOPPED_FACT);
        own.filter_map(|fact| fact.values.get(1)?.parse().ok()).next()
    }

    /// Returns whether the member is stopped, and its disk has been read or has proved unreadable.
    fn is_read(&self, member: &MemberStatus) -> bool {
        self.note(member).is_some_and(|note| {
            let is_unreadable = note.source == Source::Memory
                && note.reading.participating == Some(false)
                && note.reading.problem.as_deref() != Some(DISK_PENDING);
            note.is_fresh(self.readings.now()) && (note.source == Source::Disk || is_unreadable)
        })
    }

    fn has_disk(&self, member: &MemberStatus) -> bool {
        self.note(member)
            .is_some_and(|it| it.source == Source::Disk && it.reading.problem.is_none())
    }
}

#[cfg(test)]
mod tests;
