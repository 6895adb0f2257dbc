//! The evidence that a member works and that a cluster serves. The absence of a failure is none
//! (*honest-outcome*).
//!
//! A verdict that only looked for failures would stay green when the agents that report them fall silent, and when
//! a member answers on an empty disk. So:
//!
//! * A member works only on a fresh reading that says so. A probe stands in only where no reading can be expected,
//!   or such a system could never be green.
//! * One bad sign outweighs all good ones, because probes, health and readings see different faults.
//! * A member that has fallen from its position does not work until some member is seen to hold that data.
//! * A cluster without evidence is unknown, and not down: its agents may be all that has failed.

use super::describe::{because, clause, names};
use super::{Cause, ClusterHealth, ServiceState};
use crate::charter::QuorumKind;
use crate::mutant;
use crate::reading::health::{MemberCondition, cause};
use crate::reading::report::{ClusterReport, Condition, MemberReport, Seat, votes};
use crate::reading::{Reading, ReadingNote, Role, Source};
use crate::shell;

/// The reason why a member is not known to work, as the verbs for one member and for several.
type Doubt = [&'static str; 2];

const CUT_OFF: Doubt = ["may be banned or isolated"; 2];
const NO_ANSWER: Doubt = ["does not answer", "do not answer"];
const NO_ROOM: Doubt = ["may not save its data", "may not save their data"];
const FALLEN: Doubt = ["lacks data that it held", "lack data that they held"];
const SILENT: Doubt = ["has a silent agent", "have silent agents"];
const UNREAD: Doubt = ["has no fresh reading", "have no fresh readings"];
const UNSURE: Doubt = ["is not known to keep up", "are not known to keep up"];

/// Returns whether the last note of `one` shows that its system can be read.
fn was_read(one: &MemberReport) -> bool {
    one.note.as_ref().is_some_and(|note| {
        !note.is_position() && (note.source == Source::Running || note.reading.position.is_some())
    })
}

impl ClusterReport {
    /// Returns whether fresh evidence shows that `one` does its part, and nothing contradicts it.
    pub(super) fn works(&self, one: &MemberReport) -> bool {
        one.condition(self.now) == Condition::Works
            && !one.is_missing(self.now)
            && self.doubt(one).is_none()
    }

    fn doubt(&self, one: &MemberReport) -> Option<Doubt> {
        use MemberCondition::{Alive, Participating};
        // Probes, health and readings travel apart, and the first bad one counts.
        let is_down = one.answers == Some(false)
            || one.live_health().is_some_and(|it| !matches!(it.condition, Alive | Participating));
        let is_silent = one.has_agent == Some(false);
        // A probe passes without a quorum and on any data, so it counts only where nothing else can.
        let needs_reading =
            was_read(one) || is_silent && one.seat == Seat::Voter && self.voters().any(was_read);
        let doubt = match one.running_note(self.now) {
            _ if one.is_cut_off => Some(CUT_OFF),
            _ if is_down => Some(NO_ANSWER),
            _ if one.has_cause(&[cause::DISK_FULL, cause::DISK_READ_ONLY]) => Some(NO_ROOM),
            Some(_) if self.has_lost_data(one) => Some(FALLEN),
            Some(note) => (!self.confirms(note)).then_some(UNSURE),
            None => needs_reading.then_some(if is_silent { SILENT } else { UNREAD }),
        };
        doubt.filter(|_| !mutant::is("unknown-is-green"))
    }

    /// Returns whether the reading of a running member says that it does its part, or is of a system
    /// that never tells.
    fn confirms(&self, note: &ReadingNote) -> bool {
        let Reading { participating, serving, problem, .. } = &note.reading;
        let mut running = self.voters().filter_map(|one| one.running_note(self.now));
        // If another member's reading has the answer, the system can give one, and its absence here is a doubt.
        let can_tell = self.is_of_chain(note)
            || problem.is_some()
            || running.any(|other| other.reading.participating.is_some());
        participating.or(*serving).unwrap_or(!can_tell) || note.is_position()
    }

    /// Returns whether `one` has fallen from a position that no member is seen to hold.
    fn has_lost_data(&self, one: &MemberReport) -> bool {
        one.fallen_from.is_some_and(|held| !self.is_held(one, held))
    }

    /// Returns whether a member holds the data of `one` up to `position`.
    fn is_held(&self, one: &MemberReport, position: u64) -> bool {
        let is_copy = |other: &&MemberReport| {
            other.vanished.is_none()
                && (self.quorum != QuorumKind::Independent || other.name == one.name)
                // Followers copy whatever their writer has.
                && (one.vanished.is_none() || other.role() != Some(Role::Follower))
        };
        let mut notes = self.voters().filter(is_copy).filter_map(|it| it.live_note(self.now));
        notes.any(|note| note.reading.position >= Some(position))
    }

    /// Judges a cluster whose quorum or writer runs without most of its data, of which no member has a
    /// copy. A smaller fall, as in a crash, only puts the members in doubt.
    pub(super) fn vanished_data(&self) -> Option<ClusterHealth> {
        let emptied = Vec::from_iter(self.voters().filter(|one| {
            one.running_note(self.now).is_some()
                && one.fallen_from.is_some_and(|held| !self.is_held(one, held.div_ceil(2)))
        }));
        let leads = |one: &&MemberReport| one.vanished.and(one.role()) == Some(Role::Writer);
        // One emptied writer is enough, because its followers copy it.
        let counts = votes(emptied.iter().copied()) >= self.needed() || emptied.iter().any(leads);
        if !counts || mutant::is("verdict-ignores-data") {
            return None;
        }
        let held = emptied.iter().filter_map(|one| one.fallen_from).max()?;
        let found =
            |one: &&MemberReport| one.vanished.or_else(|| Some(one.note.as_ref()?.highest?.1));
        let since = emptied.iter().filter_map(found).max();
        let summary = format!(
            "its data has vanished, so keep clients away: {} had reached position {held}, and no \
             decision explains the loss; put the data back, or accept the loss on each such host \
             with `{}`",
            names(&emptied),
            shell::quorate("agent accept-disk").option("--reason", "WHY")
        );
        let cause = (ServiceState::NotServing, Cause::WrongData);
        Some(self.conclude(cause, since, summary))
    }

    /// Says why each member that is not missing is still not known to work.
    fn doubts(&self) -> Vec<String> {
        let present = self.members.iter().filter(|one| !one.is_missing(self.now));
        let (told, untold): (Vec<_>, Vec<_>) =
            present.partition(|one| !self.describe([*one].into_iter()).is_empty());
        let mut clauses = self.describe(told.into_iter());
        for doubt in [CUT_OFF, NO_ANSWER, NO_ROOM, FALLEN, SILENT, UNREAD, UNSURE] {
            let is_silent = |one: &MemberReport| (one.has_agent == Some(false)).then_some(SILENT);
            let has_it =
                |one: &&MemberReport| self.doubt(one).or_else(|| is_silent(one)) == Some(doubt);
            clauses.extend(clause(&Vec::from_iter(untold.iter().copied().filter(has_it)), doubt));
        }
        clauses
    }

    /// Judges a cluster of which no outage is known.
    pub(super) fn in_service(&self) -> ClusterHealth {
        let (now, total, needed) = (self.now, self.members.len(), self.needed());
        let least = if self.needs_quorum() { needed } else { 1 };
        let able = || self.voters_that(Condition::Works).filter(|one| one.may_serve(now));
        let readable = votes(able().filter(|one| !one.is_unreadable()));
        if !self.serves() && readable < least {
            return self.unknown();
        }
        let count = self.members.iter().filter(|one| self.works(one)).count();
        let mut details = self.describe(self.missing());
        details.extend(self.doubts());
        if self.is_watched && self.members.iter().any(|one| one.is_restored && self.works(one)) {
            details.push("its data was restored from a snapshot".to_owned());
        }
        // A survivor that its declaration has not brought back may believe that it serves.
        let is_unrecovered = self.awaits_survivor && !self.voters().any(|one| one.has_advanced);
        let is_read =
            |one: &&MemberReport| !matches!(self.doubt(one), Some(SILENT | UNREAD | UNSURE));
        let has_missing = self.missing().next().is_some();
        let is_only_cut_off = has_missing && able().all(|one| one.is_cut_off);
        let has_enough = votes(able().filter(is_read)) >= least && !is_only_cut_off;
        let is_shown = !is_unrecovered && (self.serves() || has_enough);
        let statement = if is_unrecovered {
            "its declaration has not taken effect, and no write has been seen since".to_owned()
        } else if !is_shown {
            "no outage is known, but no fresh reading shows that it serves".to_owned()
        } else if has_missing
            && self.quorum == QuorumKind::Bft
            && !self.serves()
            && readable < needed
        {
            format!(
                "no stall is reported, but only {readable} of the {needed} needed members are known \
                 to work"
            )
        } else if has_missing && count == 0 {
            "no outage is known, but no member is known to work".to_owned()
        } else if has_missing {
            format!("it runs with {count} of {total} members")
        } else if let Some(halt) = &self.halt {
            return self.halted(ServiceState::Degraded, halt, halt.since);
        } else if count < total {
            format!("{count} of {total} members are known to work")
        } else {
            details.insert(0, format!("{count} of {total} members work"));
            return self.serving(details.join("; "));
        };
        let cause = match (is_shown, has_missing) {
            (true, true) => (ServiceState::Degraded, Cause::MemberMissing),
            (true, false) => (ServiceState::Degraded, Cause::Unconfirmed),
            (false, _) => (ServiceState::Unknown, Cause::Unconfirmed),
        };
        let out = self.members.iter().filter(|one| !self.works(one));
        let since = out.filter_map(|one| one.failing_since).min();
        self.conclude(cause, since, because(&statement, &details))
    }
}
