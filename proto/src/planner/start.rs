//! A first or cold start: the member that starts alone, and those that come back with their data.

use quorate_attest::declaration::{Declaration, How};
use quorate_attest::id::{Digest, KeyName, MemberId};
use quorate_attest::log_time::LogTime;
use quorate_attest::preflight::Loss;
use quorate_attest::proposal::Proposal;
use quorate_attest::reading::ReadingProblem;
use quorate_attest::reading::data::DiskClass;
use quorate_attest::reading::{ReadingNote, Source, weigh};
use quorate_attest::start::StartKind;
use quorate_attest::text::Statement as _;

use super::answers::VerifiedLog;
use super::member::{Member, ids};
use super::service::Service;
use super::state::{ClusterState, is_start};
use crate::pb::v1 as pb;

/// The answer to an operator who asks to start a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StartNeed {
    /// The cluster runs.
    Nothing,
    /// The members simply start. The listed ones hold data, although the cluster has had no first start.
    Members(Vec<MemberId>),
    /// One member starts alone.
    Alone(StartKind),
}

/// A start that can be proposed.
#[derive(Debug, Clone)]
pub struct StartPlan {
    /// The member that starts alone.
    pub survivor: MemberId,
    /// The best of the members that join, in case the survivor fails its preflight.
    pub runner_up: Option<MemberId>,
    /// The part of every member.
    pub parts: Vec<StartPart>,
    /// The data that is lost.
    pub loss: Loss,
}

/// One member's part in a start.
#[derive(Debug, Clone)]
pub struct StartPart {
    /// The member's name.
    pub member: MemberId,
    /// The member's last known position.
    pub position: Option<u64>,
    /// Whether that position was read from the stopped disk.
    pub is_from_disk: bool,
    /// The evidence that the member has stopped.
    pub evidence: StartEvidence,
    /// The reason why the member stays out.
    pub exclusion: Option<Exclusion>,
    /// Whether a member that stays out then rejoins by the same vote, with its data set aside.
    pub returns: bool,
    /// The work that its agent has yet to do. Until then the plan may change.
    pub pending: Option<Pending>,
}

/// The evidence that a member has stopped for a start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StartEvidence {
    /// The member's agent stops it, and signs this digest or else a new one.
    Stop(Option<Digest>),
    /// An operator's word, as typed after `--dead MEMBER=`. The coordinators check it.
    Given(String),
}

/// The stage of a member that is not ready for a start.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
pub enum Pending {
    /// The agent has not signed a stop.
    #[display("stopping")]
    Stopping,
    /// The agent is reading the disk.
    #[display("reading its disk")]
    Reading,
}

/// The reason why a member cannot come back with its data after the survivor has started.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Exclusion {
    /// An operator lists the member as dead.
    Listed(StartEvidence),
    /// A decision has parted the member from the survivor.
    Parted,
    /// The member was chosen before, and may have taken writes alone.
    ChosenBefore,
    /// The member's disk cannot be read, because of this problem.
    Unreadable(Option<String>),
    /// The member's data has another history.
    Unrelated,
    /// The member is ahead of the survivor.
    Ahead(Loss),
}

/// The reason why no start can be planned. `dead` has the members that are listed as dead so far.
#[derive(Debug, Clone)]
#[allow(missing_docs, reason = "each variant's description names its fields")]
pub enum StartRefusal {
    /// A first start needs every agent. These are silent, and not listed as dead.
    NeedsEveryAgent(Vec<MemberId>),
    /// A first start needs every member, and this one cannot join `survivor`.
    NeedsEveryMember { member: MemberId, exclusion: Exclusion, survivor: MemberId },
    /// The `silent` members may hold the newest data.
    NeedsAttestation { silent: Vec<MemberId>, dead: Vec<(MemberId, StartEvidence)> },
    /// The cluster has run, and none of its data is left.
    NoData { dead: Vec<(MemberId, StartEvidence)> },
    /// No disk with data can be read, and those of these members may hold some.
    Unreadable(Vec<MemberId>),
    /// The `named` member cannot start alone, unlike `best`.
    Unfit { named: MemberId, best: MemberId },
}

impl Member {
    /// Returns whether the member is stopped, and its disk has been read or has proved unreadable.
    fn is_read(&self) -> bool {
        self.fresh_note().is_some_and(|note| {
            let has_given_up = note.source == Source::Memory
                && note.reading.participating == Some(false)
                && self.problem().and_then(ReadingProblem::decode) != Some(ReadingProblem::Pending);
            note.source == Source::Disk || has_given_up
        })
    }

    fn has_disk(&self) -> bool {
        self.note.as_ref().is_some_and(|it| it.source == Source::Disk) && self.problem().is_none()
    }

    /// Returns whether the member is stopped, and its disk is known to hold no data.
    fn has_empty_disk(&self) -> bool {
        // The note of an emptied disk still has the position that the member held.
        let is_gone = self.position() > Some(0) && !self.is_unreadable();
        self.is_read() && self.class == DiskClass::Emptied && (is_gone || self.has_disk())
    }

    /// Returns whether the member is stopped, and its agent has failed to tell what its disk holds.
    pub fn has_failed_reading(&self) -> bool {
        self.is_read() && !self.has_disk() && !self.has_empty_disk()
    }

    /// Returns whether the member is stopped, and its disk has yet to be read.
    pub fn awaits_reading(&self) -> bool {
        !self.is_read() && (self.is_held || self.fresh_note().is_some_and(ReadingNote::is_stopped))
    }
}

impl ClusterState {
    /// Returns the open starts with their texts, newest first.
    pub fn open_starts(&self) -> Vec<(Proposal, pb::Proposal)> {
        let parse = |shown: &pb::Proposal| {
            Some((Proposal::parse(std::str::from_utf8(&shown.text).ok()?).ok()?, shown.clone()))
        };
        self.answers.proposals.iter().filter(|shown| is_start(shown)).filter_map(parse).collect()
    }

    /// Returns whether the cluster needs no start.
    ///
    /// A start stops every member, so writes or a working quorum rule it out, whatever the verdict. And
    /// agents that have just booted see members answer before they have read them, so a verdict that
    /// rests on probes counts only where no reading is to come.
    pub fn is_started(&self) -> bool {
        let mut notes = self.members.iter().filter_map(|member| member.note.as_ref());
        let expects_readings = notes.any(|note| !note.is_position())
            || !self.members.iter().any(|member| member.is_heard)
            || StartKind::ALL.iter().any(|kind| self.needs(*kind));
        self.has_majority(Member::has_quorum)
            || self.takes_writes()
            || !expects_readings && self.service() == Service::Serves
    }

    /// Returns the time of the newest reading by which a member serves.
    pub fn last_served(&self) -> Option<LogTime> {
        let notes = self.members.iter().filter_map(|member| member.note.as_ref());
        notes.filter(|note| note.reading.serving == Some(true)).map(|note| note.observed).max()
    }

    /// Lists the members whose agents have not reported lately. They may be starting.
    pub fn unheard(&self) -> Vec<&Member> {
        self.select(|member| !member.is_heard)
    }

    /// Lists the members that the newest start has brought back, and that do not participate yet.
    pub fn joining(&self, log: &VerifiedLog) -> Vec<&Member> {
        let Some(start) = log.history.newest_start(&self.id) else { return Vec::new() };
        self.select(|member| {
            let has_joined =
                member.note.as_ref().is_some_and(|it| it.decided >= start.number.get());
            // A host that has replaced another since then comes back by a rejoin.
            let agent = member.status.agent.parse::<KeyName>();
            let is_new = agent.is_ok_and(|agent| log.history.joined_at(&agent) > log.declared);
            start.returning.contains(&member.id) && !has_joined && !is_new
        })
    }

    fn holders(&self) -> Vec<&Member> {
        self.select(|member| member.position() > Some(0))
    }

    /// Returns the kind of start that this cluster needs when it is down, if a member must start alone.
    pub(super) fn start_kind(&self, log: Option<&VerifiedLog>) -> Option<StartKind> {
        let is_new = !self.has_run(log) && self.holders().is_empty();
        Some(if is_new { StartKind::First } else { StartKind::Cold }).filter(|it| self.needs(*it))
    }

    /// Returns what an operator's request for a start comes to.
    pub fn start_need(&self, log: &VerifiedLog) -> StartNeed {
        let needs_first = self.needs(StartKind::First);
        if self.is_started() {
            StartNeed::Nothing
        } else if let Some(kind) = self.start_kind(Some(log)) {
            StartNeed::Alone(kind)
        } else if needs_first && self.members.iter().all(Member::has_empty_disk) {
            // The plan refuses this start, and says why.
            StartNeed::Alone(StartKind::First)
        } else if needs_first && !self.has_run(Some(log)) {
            StartNeed::Members(ids(&self.holders()))
        } else {
            StartNeed::Members(Vec::new())
        }
    }

    /// Plans a start from the `named` member or else the best one, without the `dead` members.
    ///
    /// # Errors
    /// No member can start, or a member is neither reachable nor listed as dead.
    pub fn plan_start(
        &self,
        log: &VerifiedLog,
        kind: StartKind,
        named: Option<&Member>,
        dead: Vec<(MemberId, StartEvidence)>,
    ) -> Result<StartPlan, StartRefusal> {
        let open = self.open_starts();
        let proposed = open.iter().flat_map(|(text, _)| Declaration::hows(text)).collect();
        let mut start = Start { state: self, log, kind, dead, proposed };
        start.list_silent_members()?;
        start.plan(start.choose(named)?)
    }
}

/// The inputs of one start.
struct Start<'a> {
    state: &'a ClusterState,
    log: &'a VerifiedLog,
    kind: StartKind,
    /// The members that stay out on an operator's word.
    dead: Vec<(MemberId, StartEvidence)>,
    /// The evidence in the open starts, newest first.
    proposed: Vec<(MemberId, How)>,
}

impl<'a> Start<'a> {
    fn listed(&self, member: &Member) -> Option<&StartEvidence> {
        self.dead.iter().find(|(name, _)| *name == member.id).map(|(_, evidence)| evidence)
    }

    fn proposed(&self, member: &Member) -> impl Iterator<Item = &How> {
        self.proposed.iter().filter(|(name, _)| *name == member.id).map(|(_, how)| how)
    }

    /// Takes the evidence for silent members from an open start, or asks for it.
    fn list_silent_members(&mut self) -> Result<(), StartRefusal> {
        let mut silent = Vec::new();
        for member in self.state.select(|it| !it.has_agent() && self.listed(it).is_none()) {
            let proposed = self.proposed(member).find_map(|how| match how {
                How::Attest(how) => Some(format!("attest:{how}")),
                How::Proof(digest) => Some(format!("proof:{digest}")),
                How::Stop(_) | How::OnDecision => None,
            });
            match proposed {
                Some(word) => self.dead.push((member.id.clone(), StartEvidence::Given(word))),
                None => silent.push(member.id.clone()),
            }
        }
        if self.kind == StartKind::First && !(silent.is_empty() && self.dead.is_empty()) {
            Err(StartRefusal::NeedsEveryAgent(silent))
        } else if silent.is_empty() {
            Ok(())
        } else {
            Err(StartRefusal::NeedsAttestation { silent, dead: self.dead.clone() })
        }
    }

    fn can_start(&self, member: &Member) -> bool {
        self.listed(member).is_none()
            && !member.has_failed_reading()
            && !member.is_unrelated()
            && (self.kind == StartKind::First || !member.has_empty_disk())
    }

    fn choose(&self, named: Option<&'a Member>) -> Result<&'a Member, StartRefusal> {
        let (state, log) = (self.state, Some(self.log));
        let best = state.best_survivor(state.select(|member| self.can_start(member)), log);
        let Some(best) = best.filter(|_| self.kind != StartKind::First || !state.has_run(log))
        else {
            let unreadable =
                state.select(|member| self.listed(member).is_none() && member.has_failed_reading());
            return Err(if unreadable.is_empty() {
                StartRefusal::NoData { dead: self.dead.clone() }
            } else {
                StartRefusal::Unreadable(ids(&unreadable))
            });
        };
        match named {
            Some(named) if !self.can_start(named) => {
                Err(StartRefusal::Unfit { named: named.id.clone(), best: best.id.clone() })
            }
            Some(_) | None => Ok(named.unwrap_or(best)),
        }
    }

    fn exclusion(&self, survivor: &Member, other: &Member) -> Option<Exclusion> {
        let may_return = self.log.history.may_return(&self.state.id, &survivor.id, &other.id);
        if other.id == survivor.id {
            return None;
        } else if let Some(evidence) = self.listed(other) {
            return Some(Exclusion::Listed(evidence.clone()));
        } else if other.status.removed || !may_return {
            return Some(Exclusion::Parted);
        } else if self.state.was_chosen(other, self.log) {
            return Some(Exclusion::ChosenBefore);
        }
        // Only stopped disks are compared.
        let own = &survivor.note.as_ref().filter(|_| survivor.is_read())?.reading;
        let theirs = &other.note.as_ref().filter(|_| other.is_read())?.reading;
        let ahead = theirs.ahead_of(own);
        if !other.has_disk() || other.is_unreadable() {
            Some(Exclusion::Unreadable(theirs.problem.clone()))
        } else if ahead == Loss::NONE && !other.is_unrelated() {
            None
        } else if theirs.is_related_to(own) && !other.is_unrelated() {
            Some(Exclusion::Ahead(ahead))
        } else {
            Some(Exclusion::Unrelated)
        }
    }

    fn part(&self, survivor: &Member, member: &Member) -> StartPart {
        let given = self.listed(member).filter(|it| matches!(it, StartEvidence::Given(_)));
        let proposed = self.proposed(member).find_map(|how| match how {
            How::Stop(digest) => Some(*digest),
            How::OnDecision | How::Proof(_) | How::Attest(_) => None,
        });
        let pending = match member.stop {
            Some(_) => (!member.is_read()).then_some(Pending::Reading),
            None => Some(Pending::Stopping),
        };
        let exclusion = self.exclusion(survivor, member);
        // An operator may mean to keep the member out, and an unreadable disk may only need its volume.
        let has_other_data = exclusion
            .as_ref()
            .is_some_and(|it| !matches!(it, Exclusion::Listed(_) | Exclusion::Unreadable(_)));
        StartPart {
            member: member.id.clone(),
            position: member.position(),
            is_from_disk: member.has_agent() && member.has_disk(),
            evidence: given.cloned().unwrap_or(StartEvidence::Stop(member.stop.or(proposed))),
            exclusion,
            returns: has_other_data && self.state.can_return(member),
            pending: pending.filter(|_| given.is_none()),
        }
    }

    fn plan(&self, survivor: &Member) -> Result<StartPlan, StartRefusal> {
        let (state, log) = (self.state, Some(self.log));
        let parts = Vec::from_iter(state.members.iter().map(|member| self.part(survivor, member)));
        let excluded = parts.iter().find_map(|it| Some((it.member.clone(), it.exclusion.clone()?)));
        let keeps_all = excluded.is_none() && !state.is_left_behind(survivor, self.log);
        if let Some((member, exclusion)) = excluded.filter(|_| self.kind == StartKind::First) {
            let survivor = survivor.id.clone();
            return Err(StartRefusal::NeedsEveryMember { member, exclusion, survivor });
        }
        let joiners = state.select(|member| {
            member.id != survivor.id
                && self.can_start(member)
                && self.exclusion(survivor, member).is_none()
        });
        // A member's last running reading may be a moment older than its mark.
        let are_read = state.members.iter().all(Member::has_disk);
        let loss = if !keeps_all {
            state.loss(survivor, log)
        } else if self.kind == StartKind::Cold && are_read {
            weigh::by_marks(&state.answers.readings, &survivor.id)
        } else {
            Loss::NONE
        };
        Ok(StartPlan {
            survivor: survivor.id.clone(),
            runner_up: state.best_survivor(joiners, log).map(|member| member.id.clone()),
            parts,
            loss,
        })
    }
}
