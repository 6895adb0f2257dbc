//! The advice for a cluster in which a majority answers its probes, but no member participates.

use quorate_attest::reading::{IDLE_FACT, Source};
use quorate_proto::pb::v1::MemberStatus;

use super::{Situation, has_agent, is_failing, is_up, names, run_agent, start};
use crate::recovery::{Action, Recovery, Step};

impl Situation<'_> {
    /// Returns whether `member` participates, if it answers and has a fresh reading that tells.
    pub(super) fn participates(&self, member: &MemberStatus) -> Option<bool> {
        let reading = &self.readings.renewed(&member.member.parse().ok()?)?.reading;
        reading.participating.filter(|_| is_up(member))
    }

    /// Returns whether a fresh reading of the running `member` says that it participates.
    pub(super) fn is_read_participating(&self, member: &MemberStatus) -> bool {
        let note = member.member.parse().ok().and_then(|id| self.readings.renewed(&id));
        note.is_some_and(|it| {
            it.source == Source::Running && it.reading.participating == Some(true)
        })
    }

    /// Returns whether a member says that it does not participate, and none says that it does.
    pub(super) fn none_participates(&self) -> bool {
        let answers = self.voters().into_iter().filter_map(|one| self.participates(one));
        answers.max() == Some(false) && self.readings.serves() != Some(true)
    }

    /// Returns whether `member` has answered without participating for more than a moment.
    pub(super) fn is_idle(&self, member: &MemberStatus) -> bool {
        let is_reported = self.facts.iter().any(|fact| {
            fact.key == IDLE_FACT
                && fact.agent == member.agent
                && fact.values == [member.member.as_str()]
        });
        // Agents report that fact only from rules version 3 on.
        let is_unreported = self.charter.as_ref().is_some_and(|charter| !charter.is_v3());
        self.participates(member) == Some(false) && (is_reported || is_unreported)
    }

    /// Returns whether no member participates, and too few are left that might.
    pub(super) fn is_stalled(&self) -> bool {
        let voters = self.voters();
        let out = voters.iter().filter(|one| is_failing(one) || self.is_idle(one)).count();
        let is_out = self.is_out().unwrap_or(2 * out >= voters.len());
        self.cluster.members.len() > 1 && self.none_participates() && is_out
    }

    /// Returns the steps that bring back a missing member with its data.
    fn recall(&self, member: &MemberStatus, best: Option<&MemberStatus>) -> Vec<Step> {
        let name = &member.member;
        if self.is_outsider(member) {
            Vec::new()
        } else if !has_agent(member) {
            let why = format!(
                "The others may be waiting for {name}. If its host can come back, start it, and there:"
            );
            vec![run_agent(Some(member), &why)]
        } else if self.reseats() {
            // It may have lost its data at the stop, and returns as a new seat.
            Vec::new()
        } else if self.has_signed_stop(member) {
            let why = format!(
                "{name} is held. To wait for it after all, run `quorate agent release --wait` on its host, then:"
            );
            // A hold is also the first step towards a declaration, which the release would undo.
            let is_needed = best.is_none_or(|best| self.is_ahead(member, best));
            is_needed.then(|| start(member, &why)).into_iter().collect()
        } else {
            vec![self.start_stopped(member, best)]
        }
    }

    pub(super) fn stalled(&self) -> Recovery {
        let (voters, (_, best)) = (self.voters(), self.candidates());
        let missing: Vec<&MemberStatus> =
            voters.iter().copied().filter(|one| is_failing(one)).collect();
        let mut next: Vec<Step> = missing.iter().flat_map(|one| self.recall(one, best)).collect();
        if let Some(decision) = self.in_slot() {
            next.push(self.follow(decision, None));
        } else {
            let why = "Keep every data directory as it is, and check that the members reach each \
                       other. An election ends by itself, so go on only if this lasts for a minute:";
            next.push(self.as_caller(Action::Wait, None, why, &["quorate", "status"]));
            next.extend(best.into_iter().flat_map(|best| self.towards_declaration(best, true)));
        }
        self.start_no_outsider(&mut next);
        let up = voters.iter().filter(|one| is_up(one)).count();
        let absent = if missing.is_empty() {
            String::new()
        } else {
            format!("; missing: {}", names(&missing))
        };
        let summary = format!(
            "has lost quorum: {up} of {} members answer, but none participates{absent}",
            voters.len()
        );
        let survivors = voters.iter().map(|one| self.survivor(one, best)).collect();
        Recovery { survivors, ..self.recovery(true, &summary, next) }
    }
}
