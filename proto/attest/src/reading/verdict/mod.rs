//! The verdict on a cluster: whether it serves, since when, and why.
//!
//! It authorises and advises nothing: the planner names the next step. `status`, `doctor`, the board,
//! the metrics and notifications all show it.

mod describe;
mod evidence;
mod hosts;
mod outage;
mod shut_out;

use std::collections::{BTreeMap, BTreeSet};

use self::describe::{because, names};
use self::outage::{Outage, exceeded};
use super::health::cause;
use super::report::{ClusterReport, Condition, HaltReport, MemberReport, Seat, votes};
use super::{ClusterReadings, Role};
use crate::charter::QuorumKind;
use crate::id::{MemberId, Word};
use crate::log_time::{LogTime, Span};
use crate::start::StartKind;
use crate::text::words;

/// A writer that was replaced notices that within this time.
const HANDOVER: Span = Span::from_secs(3);

words! {
    /// Whether a cluster does its work.
    pub enum ServiceState {
        /// Fresh evidence shows that it serves, and that every member works.
        Serving => "serving",
        /// It serves, or is expected to within seconds, but a member is out or in doubt, or a halt
        /// is in force.
        Degraded => "degraded",
        /// It takes no writes or makes no progress, or it is split.
        NotServing => "not-serving",
        /// The agents report too little to tell.
        Unknown => "unknown",
    }
}

words! {
    /// The reason why a cluster does not simply serve.
    pub enum Cause {
        /// Too few members are left.
        QuorumLost => "quorum-lost",
        /// The only writer is stopped, or does not answer.
        PrimaryLost => "primary-lost",
        /// No member takes writes.
        NoWrites => "no-writes",
        /// An agent reports that progress is overdue.
        Stalled => "stalled",
        /// Several members write, each as the only one; or a member that is shut out does, or has.
        TwoWriters => "two-writers",
        /// No member serves, and the system needs one of them to start alone.
        ColdStart => "cold-start",
        /// Nothing shows that it has ever run.
        NotStarted => "not-started",
        /// A halt or quiesce is in force, or the members have reached a planned halt.
        Halted => "halted",
        /// A member does not do its part.
        MemberMissing => "member-missing",
        /// No member has served for a few seconds, as in an election.
        Electing => "electing",
        /// No agent checks in; among hosts that guard no system, at least one does not.
        AgentsSilent => "agents-silent",
        /// The agents have not been heard yet, or cannot tell.
        NoReports => "no-reports",
        /// A member serves emptied, rolled-back or foreign data, or the cluster has lost data.
        WrongData => "wrong-data",
        /// The members run, but refuse their agents' logins.
        LoginRefused => "login-refused",
        /// The sender of a page reaches only a minority, and cannot tell whether the others serve.
        Unreachable => "unreachable",
        /// No failure is known, but nothing shows that a member works, or that the cluster serves.
        Unconfirmed => "unconfirmed",
    }
}

/// The state of one cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterHealth {
    /// Whether it serves.
    pub state: ServiceState,
    /// The reason, unless it serves.
    pub cause: Option<Cause>,
    /// The start of this state, if that is known and it does not simply serve.
    pub since: Option<LogTime>,
    /// The reason in one sentence, without the cluster's name or a full stop.
    pub summary: String,
    /// The command that ends the halt which is the cause, quoted for a POSIX shell.
    pub resume: Option<String>,
    /// Whether the shared hosts would go on if operators gave permits. Only a coordinator knows that.
    pub awaits_permits: bool,
    /// The members that do not do their part.
    pub missing: Vec<MemberId>,
    /// Those of them that await their first start.
    pub unstarted: Vec<MemberId>,
    /// The charter's members that the system has removed. They are not missing.
    pub unlisted: Vec<MemberId>,
    /// The causes that the members' agents name.
    pub member_causes: BTreeSet<Word>,
    /// The members that need a person if their state lasts. One outside the charter has the system's name.
    pub concerns: BTreeMap<String, Concern>,
}

/// The reason why a member may need a person.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Concern {
    /// Its agent reports that it is out or in trouble.
    Reported,
    /// Its agent is silent, as during a reboot.
    Silent,
    /// Only one of the charter and the system lists it.
    Differs,
}

impl ClusterReport {
    /// Judges the cluster.
    pub fn verdict(&self) -> ClusterHealth {
        self.with_shut_out(self.with_states_compared().as_ref().unwrap_or(self).judge_by_roster())
    }

    fn judge_by_roster(&self) -> ClusterHealth {
        let Some(roster) = self.roster() else { return self.judge() };
        let mut verdict = self.counted_by(&roster).judge();
        for difference in describe::differences(&roster) {
            verdict.summary += &format!("; {difference}");
        }
        let unlisted = self.members.iter().filter(|one| roster.removed.contains(&one.name));
        for remark in self.describe(unlisted).into_iter().chain(describe::arbiters(&roster)) {
            verdict.summary += &format!("; {remark}");
        }
        let removed = roster.removed.iter().map(MemberId::to_string);
        for name in removed.chain(roster.unguarded().map(|peer| peer.name.clone())) {
            verdict.concerns.insert(name, Concern::Differs);
        }
        ClusterHealth { unlisted: roster.removed, ..verdict }
    }

    /// Judges the cluster for a coordinator without a quorum, which may be the one that is cut off. If it
    /// hears only a minority, it names the members that it cannot reach, and calls none of them down.
    pub fn verdict_of_minority(&self) -> Option<ClusterHealth> {
        let counted = self.counted();
        let verdict = counted.judge();
        let (heard, silent): (Vec<_>, Vec<_>) =
            counted.voters().partition(|one| one.has_agent == Some(true));
        let rests_on_silence = matches!(
            verdict.cause,
            Some(
                Cause::QuorumLost
                    | Cause::PrimaryLost
                    | Cause::NoWrites
                    | Cause::ColdStart
                    | Cause::Stalled
            )
        );
        let has_silent_writer =
            !counted.needs_quorum() && silent.iter().any(|one| one.role() == Some(Role::Writer));
        let may_serve = votes(heard.iter().copied()) <= counted.spare() || has_silent_writer;
        if !rests_on_silence || silent.is_empty() || !may_serve {
            return None;
        }
        let mut parts = vec![format!(
            "this coordinator cannot reach {}, so either it is cut off or the cluster is down",
            names(&silent)
        )];
        parts.extend(counted.describe(heard.into_iter()));
        let cause = (ServiceState::Unknown, Cause::Unreachable);
        let unknown = counted.conclude(cause, verdict.since, parts.join("; "));
        Some(ClusterHealth { missing: Vec::new(), ..unknown })
    }

    /// Returns whether the voters on hosts that can be reached would form a quorum, if all of them worked.
    pub fn has_reachable_quorum(&self) -> bool {
        let counted = self.counted();
        let is_reachable = |one: &&MemberReport| {
            one.seat == Seat::Voter && (one.has_agent != Some(false) || one.answers == Some(true))
        };
        let reachable = votes(counted.voters().filter(is_reachable));
        reachable.saturating_add(counted.outside.votes) >= counted.needed()
    }

    fn counted(&self) -> Self {
        self.roster().map_or_else(|| self.clone(), |roster| self.counted_by(&roster))
    }

    fn judge(&self) -> ClusterHealth {
        if self.guards_nothing {
            return self.judge_hosts();
        }
        let decided = self.unheard().or_else(|| self.split()).or_else(|| self.under_declaration());
        let decided = decided.or_else(|| self.wrong_data()).or_else(|| self.vanished_data());
        let decided = decided.or_else(|| self.planned_halt());
        decided.unwrap_or_else(|| match self.stall().or_else(|| self.outage()) {
            Some(outage) => self.explain(outage),
            None => self.in_service(),
        })
    }

    fn conclude(
        &self,
        (state, cause): (ServiceState, Cause),
        since: Option<LogTime>,
        summary: String,
    ) -> ClusterHealth {
        let missing = self.missing().map(|one| one.name.clone()).collect();
        let unstarted = self.missing().filter(|one| one.is_unstarted);
        let unstarted = unstarted.map(|one| one.name.clone()).collect();
        let since = since.map(|since| since.min(self.now));
        ClusterHealth {
            state,
            cause: Some(cause),
            since,
            missing,
            unstarted,
            ..self.serving(summary)
        }
    }

    fn serving(&self, summary: String) -> ClusterHealth {
        let troubles = self.members.iter().filter_map(MemberReport::trouble);
        let member_causes = BTreeSet::from_iter(troubles.map(|trouble| trouble.cause.clone()));
        let concerns =
            self.members.iter().filter_map(|one| Some((one.name.to_string(), self.concern(one)?)));
        ClusterHealth {
            state: ServiceState::Serving,
            cause: None,
            since: None,
            summary,
            resume: None,
            awaits_permits: false,
            missing: Vec::new(),
            unstarted: Vec::new(),
            unlisted: Vec::new(),
            member_causes,
            concerns: concerns.collect(),
        }
    }

    fn concern(&self, one: &MemberReport) -> Option<Concern> {
        // People have decided these states, or are still setting the member up.
        let is_halted = self.halt.is_some() && one.has_cause(&[cause::HALTED]);
        if matches!(one.seat, Seat::Dead | Seat::Joining)
            || one.is_cut_off
            || one.is_unstarted
            || is_halted
        {
            None
        } else if one.has_agent == Some(false) {
            Some(Concern::Silent)
        } else {
            // A member without any probe or reading stays so, and `doctor` reports that.
            let is_measured = one.condition(self.now) != Condition::Unknown || one.note.is_some();
            (is_measured && !self.works(one) || one.trouble().is_some())
                .then_some(Concern::Reported)
        }
    }

    /// Returns the verdict on a halted cluster, which names the command that ends the halt.
    fn halted(
        &self,
        state: ServiceState,
        halt: &HaltReport,
        since: Option<LogTime>,
    ) -> ClusterHealth {
        let verdict = self.conclude((state, Cause::Halted), since, halt.summary.clone());
        ClusterHealth { resume: halt.command.clone(), ..verdict }
    }

    fn missing(&self) -> impl Iterator<Item = &MemberReport> {
        self.members.iter().filter(|one| one.is_missing(self.now))
    }

    /// Returns the present readings of the running members that `counts` accepts.
    fn readings(&self, counts: impl Fn(&MemberReport) -> bool) -> ClusterReadings {
        let mut all = ClusterReadings::new(self.members.iter().map(|it| it.name.clone()), self.now);
        for one in self.members.iter().filter(|one| counts(one)) {
            if let Some(note) = one.running_note(self.now) {
                all.insert(&one.name, note.clone());
            }
        }
        all
    }

    fn wrong_data(&self) -> Option<ClusterHealth> {
        let strays = self.strays();
        let serving = strays.iter().filter(|one| one.serving_note(self.now).is_some());
        let since = serving.map(|one| one.role_since).min()?;
        let details = self.describe(strays.into_iter());
        let summary = because("it serves wrong data, so keep clients away", &details);
        let cause = (ServiceState::NotServing, Cause::WrongData);
        Some(self.conclude(cause, since, summary))
    }

    /// Judges a cluster in which so many members have halted by plan that it cannot go on. Fewer may be
    /// lying, and must not silence the page of an outage.
    fn planned_halt(&self) -> Option<ClusterHealth> {
        let halted = || self.voters().filter(|one| one.has_cause(&[cause::PLANNED_HALT]));
        (votes(halted()) > self.spare()).then(|| {
            let summary = because("it has reached a planned halt", &self.describe(self.voters()));
            let cause = (ServiceState::NotServing, Cause::Halted);
            let since = halted().filter_map(|one| one.failing_since).min();
            self.conclude(cause, since, summary)
        })
    }

    fn unheard(&self) -> Option<ClusterHealth> {
        let is_heard = |one: &MemberReport| one.has_agent == Some(true) || one.answers.is_some();
        if self.members.iter().any(is_heard) {
            return None;
        }
        let silent = Vec::from_iter(self.members.iter().filter(|it| it.has_agent == Some(false)));
        if silent.is_empty() {
            let summary = "this coordinator has not heard from any of its agents yet".to_owned();
            return Some(self.conclude((ServiceState::Unknown, Cause::NoReports), None, summary));
        }
        let since = silent.iter().filter_map(|one| one.failing_since).max();
        let summary = format!("no agent checks in from {}", names(&silent));
        Some(self.conclude((ServiceState::Unknown, Cause::AgentsSilent), since, summary))
    }

    fn split(&self) -> Option<ClusterHealth> {
        let shares_data = self.quorum != QuorumKind::Independent;
        let readings = self.readings(|one| shares_data && one.seat != Seat::Enforcer);
        let names_of_writers = readings.writers();
        let mut writers = Vec::from_iter(&self.members);
        writers.retain(|one| names_of_writers.contains(&&one.name));
        let since = writers.iter().filter_map(|one| one.role_since).max()?;
        let confirmed = since.saturating_add(HANDOVER);
        writers.retain(|one| one.note.as_ref().is_some_and(|note| note.observed >= confirmed));
        (writers.len() > 1).then(|| {
            let summary = format!(
                "it is split: {} each accept writes as the only writer; keep clients away, and stop \
                 all but one",
                names(&writers)
            );
            self.conclude((ServiceState::NotServing, Cause::TwoWriters), Some(since), summary)
        })
    }

    fn under_declaration(&self) -> Option<ClusterHealth> {
        let (number, start) = self.declaring.filter(|_| self.awaits_survivor)?;
        if start == Some(StartKind::First) {
            let summary = format!("decision {number} is starting it for the first time");
            let cause = (ServiceState::NotServing, Cause::NotStarted);
            return Some(self.conclude(cause, None, summary));
        }
        let since = exceeded(&Vec::from_iter(self.voters_that(Condition::Gone)), self.spare());
        let survivor = Vec::from_iter(self.members.iter().filter(|one| one.seat == Seat::Voter));
        let (cause, state) = if start.is_some() {
            (Cause::ColdStart, "needs a cold start")
        } else {
            (Cause::QuorumLost, "has lost quorum")
        };
        let summary =
            format!("it {state}, and decision {number} is recovering it from {}", names(&survivor));
        Some(self.conclude((ServiceState::NotServing, cause), since, summary))
    }

    /// Returns whether a cold start is due. The only member that is left of several needs a declaration.
    pub fn is_cold(&self) -> bool {
        let members = self.members.iter().filter(|one| one.seat != Seat::Enforcer);
        let live = members.filter(|one| one.has_agent == Some(true)).count();
        // A member that participates has a cluster already, and members that all run form it again by themselves.
        let runs = |one: &MemberReport| {
            one.live_health().is_some() && one.running_note(self.now).is_some()
        };
        let is_formed =
            self.voters().any(|one| runs(one) && one.participates(self.now) == Some(true));
        let can_form = self.voters().count() > 1 && self.voters().all(runs);
        self.needs_cold_start && !is_formed && !can_form && (live > 1 || self.voters().count() == 1)
    }

    /// Returns whether a halt in force would explain an outage with this `cause`. One that keeps a few members
    /// stopped must not silence the page of another failure.
    fn halt_explains(&self, cause: Cause) -> bool {
        let halted = Vec::from_iter(self.voters().filter(|one| one.has_cause(&[cause::HALTED])));
        if halted.is_empty() {
            // It is a mode, under which the members run.
            let is_whole = self.voters_that(Condition::Gone).next().is_none();
            return cause == Cause::NoWrites || cause == Cause::Stalled && is_whole;
        }
        let has_writer = halted.iter().any(|one| one.role() == Some(Role::Writer));
        votes(halted.into_iter()) > self.spare() || has_writer && !self.needs_quorum()
    }

    fn explain(&self, outage: Outage) -> ClusterHealth {
        let Outage { cause, since, summary, is_young } = outage;
        let (down, details) = (ServiceState::NotServing, self.describe(self.missing()));
        if !self.has_started() {
            let summary = because("it has not been started yet", &details);
            self.conclude((down, Cause::NotStarted), None, summary)
        } else if let Some(halt) = self.halt.as_ref().filter(|_| self.halt_explains(cause)) {
            self.halted(down, halt, halt.since.or(since))
        } else if is_young {
            let summary = because("no member is known to take writes at this moment", &details);
            self.conclude((ServiceState::Degraded, Cause::Electing), since, summary)
        } else if cause != Cause::Stalled && self.is_cold() {
            let summary = because("it needs a cold start", &details);
            self.conclude((down, Cause::ColdStart), since, summary)
        } else {
            self.conclude((down, cause), since, summary)
        }
    }

    /// Judges a cluster of which neither an outage nor a write is known.
    fn unknown(&self) -> ClusterHealth {
        let summary = because("too few members are known to work", &self.describe(self.voters()));
        let is_refused = |one: &MemberReport| one.has_cause(&[cause::LOGIN_REFUSED]);
        // A member that refuses a login is as likely to serve as it was before.
        let is_fine =
            |one: &&MemberReport| is_refused(one) || one.participates(self.now) == Some(true);
        let mut writers = self.voters().filter(|one| one.role() == Some(Role::Writer)).peekable();
        let has_writer =
            self.needs_quorum() || writers.peek().is_none() || writers.any(|one| is_fine(&one));
        let is_login = has_writer
            && self.voters().any(is_refused)
            && self.voters_that(Condition::Idle).next().is_none()
            && votes(self.voters().filter(is_fine)) >= self.needed();
        let cause = if is_login { Cause::LoginRefused } else { Cause::NoReports };
        let since = self.voters().filter_map(|one| one.failing_since).max();
        self.conclude((ServiceState::Unknown, cause), since, summary)
    }
}
