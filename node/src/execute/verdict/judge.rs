//! The generic checks after an action: one writer, service, history and loss.

use std::time::Duration;

use quorate_attest::agent_statement::Effect;
use quorate_attest::charter::Charter;
use quorate_attest::declaration::Declaration;
use quorate_attest::id::MemberId;
use quorate_attest::mutant;
use quorate_attest::preflight::{Extent, Loss};
use quorate_attest::proposal::Proposal;
use quorate_attest::reading::{
    ClusterReadings, Reading, ReadingNote, ReadingProblem, Role, Source, weigh,
};
use quorate_attest::remediation::{Kind, Touch};
use quorate_attest::start::StartKind;
use quorate_member::primitive::{Action, Measure};
use quorate_member::probe;
use quorate_member::probe::detect::Agreement;
use quorate_member::text::list;

use super::baseline::{Baseline, EXTENT, LIVE, LOSS, WRITERS, names, value};
use crate::action::MeasuredEffect;
use crate::log::trust::{Isolation, Succession};
use crate::reading::{Readings, declared_loss};
use crate::remediations::data::RUN_HISTORY;

/// The time that live agents get to send a reading from after the action.
const RENEWAL: Duration = Duration::from_secs(4);
const SERVES: &str = "cluster.serves";

/// The cluster after an action.
#[derive(Debug, Default)]
pub(super) struct Findings {
    writers: Option<Vec<MemberId>>,
    serves: Option<bool>,
    loss: Option<Loss>,
    /// The extent from before the action, if it still holds.
    extent: Option<Extent>,
    /// Each failed check, with the effect that it implies.
    pub(super) faults: Vec<(Effect, String)>,
    /// Whether the action suspends the cluster's service on purpose.
    suspends: bool,
}

impl Findings {
    pub(super) fn add_to(self, mut verdict: MeasuredEffect, may_worsen: bool) -> MeasuredEffect {
        // Positions do not show damaged content, so they cannot bound the harm that an adapter found.
        let unseen = if verdict.effect == Effect::Harmful { Loss::UNKNOWN } else { Loss::NONE };
        let loss = self.loss.map(|loss| loss.or(unseen));
        let extent = self.extent.unwrap_or(Extent::Unbounded);
        let extent = if unseen.has_unknown { extent.or(Extent::Unbounded) } else { extent };
        let mut said: Vec<String> = self.faults.iter().map(|(_, why)| why.clone()).collect();
        for (effect, _) in self.faults.iter().filter(|_| may_worsen) {
            if verdict.effect != Effect::Harmful {
                verdict.effect = *effect;
            }
        }
        said.push(std::mem::take(&mut verdict.difference));
        said.push(format!(
            "data loss {}",
            loss.map_or("not measured".into(), |it| extent.describe(it))
        ));
        if self.suspends {
            said.push("the action suspends the service".to_owned());
        } else if self.serves.is_none() {
            said.push("the cluster's service was not checked".to_owned());
        } else if self.serves == Some(false) && self.faults.is_empty() {
            said.push("the cluster does not serve".to_owned());
        }
        let measure = |found: Option<Measure>| found.unwrap_or(Measure::Unreachable);
        let mut after = verdict
            .after
            .with(WRITERS, measure(self.writers.as_deref().map(names)))
            .with(SERVES, measure(self.serves.map(|is| value(if is { "yes" } else { "no" }))))
            .with(LOSS, measure(loss.map(value)));
        if loss.is_some_and(|it| it.has_unknown) {
            after = after.with(EXTENT, value(extent));
        }
        MeasuredEffect { effect: verdict.effect, after, difference: said.join("; ") }
    }
}

/// One executor's judgement of one action.
pub(super) struct Judge<'a> {
    pub(super) readings: &'a Readings,
    pub(super) charter: &'a Charter,
    pub(super) proposal: &'a Proposal,
    pub(super) own: &'a MemberId,
    pub(super) before: Baseline,
    /// The members that the action fences or declares dead.
    pub(super) ended: Vec<MemberId>,
    /// Whether the adapter found its step effective, so that the data which it was to keep is in place.
    pub(super) has_worked: bool,
    /// Whether the system takes a new history at every start alone.
    pub(super) begins_history: bool,
}

impl Judge<'_> {
    /// Returns the writers that the action was to end, that have no new reading, and that still pass the
    /// probe of a live agent. A partition may hide them from the executor and the coordinators.
    /// Returns `None` if no coordinator lists the probes' results.
    pub(super) async fn answering_writers(&self, all: &ClusterReadings) -> Option<Vec<MemberId>> {
        let is_unheard_writer = |member: &&MemberId| {
            all.of(member).is_some_and(|note| note.reading.role == Some(Role::Writer))
                && all.current().all(|(read, _)| read != *member)
        };
        let mut writers: Vec<MemberId> =
            self.ended.iter().filter(is_unheard_writer).cloned().collect();
        if writers.is_empty() || mutant::is("verdict-ignores-probes") {
            return Some(Vec::new());
        }
        let Readings { quorum, cluster, .. } = self.readings;
        let facts = quorum.sightings(cluster, &writers).await.ok()?.facts;
        let mut newest = Agreement::default();
        facts.into_iter().for_each(|fact| newest.take(fact));
        // An agent publishes every change at once, so its newest fact holds while the agent lives.
        writers.retain(|writer| {
            let live = self.charter.agents(cluster).filter(|it| all.renewed(&it.member).is_some());
            live.filter_map(|agent| newest.of(agent.key.name(), writer))
                .any(|(seen, _)| seen == probe::Reading::Up)
        });
        Some(writers)
    }

    /// Judges the readings, together with the result of [`Self::answering_writers`].
    pub(super) fn findings(&self, all: &ClusterReadings, answering: &[MemberId]) -> Findings {
        let unread = answering.iter().filter(|it| all.current().all(|(read, _)| read != *it));
        let writers: Vec<MemberId> = all.writers().into_iter().chain(unread).cloned().collect();
        let mut rest = all.clone();
        self.readings.drop_given_up(&mut rest);
        let extent = self.extent(&rest);
        let loss = if extent == Some(Extent::Unrelated) {
            Some(Loss::UNKNOWN)
        } else {
            self.loss(all, &rest)
        };
        rest.retain(|member| !self.ended.contains(member) && self.isolation(member).is_none());
        let kind = self.proposal.kind;
        let stops_writer = kind == Kind::IsolateMember
            && !self.before.servers.is_empty()
            && self.before.servers.iter().all(|member| self.ended.contains(member));
        let suspends = matches!(kind, Kind::Halt | Kind::Quiesce) || stops_writer;
        let mut faults = Vec::new();
        if writers.len() > 1 && !mutant::is("verdict-ignores-writers") {
            let is_new = writers.len() > self.before.writers.len();
            let why = format!("{} all write as the only one; isolate all but one", list(&writers));
            faults.push((if is_new { Effect::Harmful } else { Effect::Ineffective }, why));
        }
        if !suspends && !mutant::is("verdict-ignores-service") {
            faults.extend(self.outage(&rest).or_else(|| self.restored_without_service(&rest)));
        }
        if !mutant::is("verdict-ignores-history") {
            faults.extend(self.other_data(&rest).map(|why| (Effect::Ineffective, why)));
        }
        let accepted = self.charter.accepted_loss(self.proposal);
        if !accepted.covers(Loss::UNKNOWN) && !mutant::is("start-on-other-data") {
            faults.extend(self.other_data_at_start(all).map(|why| (Effect::Ineffective, why)));
        }
        // The vote and the check before the start have judged every other unknown amount.
        if let Some(loss) = loss.filter(|it| !accepted.covers(Loss { has_unknown: false, ..*it }))
            && self.charter.is_v2()
            && !mutant::is("verdict-ignores-loss")
        {
            // A declaration's rollback would discard the survivor's new writes as well.
            let declares = Declaration::declares(self.proposal);
            let why = format!("the data loss is {loss}, and the proposal accepts {accepted}");
            faults.push((if declares { Effect::Ineffective } else { Effect::Harmful }, why));
        }
        let has_roles = all.current().any(|(_, note)| note.reading.role.is_some());
        let writers = (has_roles || !writers.is_empty()).then_some(writers);
        Findings { writers, serves: rest.serves(), loss, extent, faults, suspends }
    }

    /// Returns the fault of a cluster that does not serve although it should.
    fn outage(&self, rest: &ClusterReadings) -> Option<(Effect, String)> {
        if rest.serves() == Some(true) {
            return None;
        }
        let has_stopped = |member: &MemberId| {
            rest.renewed(member).is_some_and(|note| note.reading.serving != Some(true))
        };
        let cause = rest.iter().find_map(|(member, _)| {
            let reading = &rest.renewed(member)?.reading;
            let is_pending = reading.known_problem() == Some(ReadingProblem::Pending);
            let problem = if is_pending { "it is stopped" } else { reading.problem.as_deref()? };
            Some(format!(" ({member}: {problem})"))
        });
        let cause = cause.unwrap_or_default();
        let is_complete = rest.iter().all(|(member, _)| rest.renewed(member).is_some());
        if self.restores_service() {
            let is_down = is_complete && rest.serves() == Some(false);
            return is_down
                .then(|| (Effect::Ineffective, format!("the cluster does not serve{cause}")));
        }
        // A host that has fallen silent is not this action's doing, and may still serve.
        let Baseline { servers, .. } = &self.before;
        let mut former = servers.iter().filter(|member| !self.ended.contains(member)).peekable();
        // A released agent does not say whether its member serves.
        let may_serve = |(member, note): (&MemberId, Option<&ReadingNote>)| {
            !servers.contains(member)
                && note.is_some_and(|it| it.is_position() && it.is_fresh(rest.now()))
        };
        let is_down = former.peek().is_some()
            && former.all(has_stopped)
            && !rest.iter().any(may_serve)
            && !self.is_partial();
        is_down.then(|| (Effect::Harmful, format!("the cluster has stopped serving{cause}")))
    }

    /// Returns the fault of a restore after which no member takes writes, even if none did before.
    fn restored_without_service(&self, rest: &ClusterReadings) -> Option<(Effect, String)> {
        let is_restore = self.proposal.kind == Kind::RestoreBackup && !self.is_partial();
        // A silent member may still serve, but then the restored one would follow it.
        let is_alone = rest.renewed(self.own).is_some_and(|note| {
            (note.reading.serving, note.reading.participating) == (Some(false), Some(false))
        });
        let why = "no member takes writes after the restore; `quorate status` has the next step";
        (is_restore
            && !rest.serves().unwrap_or(!is_alone)
            && !mutant::is("restore-needs-no-writer"))
        .then(|| (Effect::Ineffective, why.to_owned()))
    }

    /// Describes a history or an empty member that the action was not meant to leave.
    fn other_data(&self, rest: &ClusterReadings) -> Option<String> {
        let (kind, own) = (self.proposal.kind, self.own);
        let best = Some(&self.before.best).filter(|best| best.position > Some(0))?;
        // A vote may have accepted that it starts empty.
        let is_weighed = kind == Kind::Restart && self.before.forecast.is_some();
        let is_emptied = matches!(kind, Kind::Restart | Kind::Readmit | Kind::RepairData)
            && !is_weighed
            && self.proposal.target_member().as_ref() == Some(own)
            && rest.renewed(own).is_some_and(|note| {
                // One that does not participate may still be copying the data.
                let Reading { participating, position, .. } = note.reading;
                note.source == Source::Running
                    && participating != Some(false)
                    && position == Some(0)
            });
        if is_emptied {
            return Some(format!("{own} holds none of the cluster's data"));
        }
        let (member, leading) = rest.leading()?;
        let may_fork = kind.touch().changes_data()
            && !matches!(kind, Kind::RepairData | Kind::Resync | Kind::WipeMember)
            || Action::of(self.proposal).adopts_data();
        (!may_fork && has_left(best, &leading.reading)).then(|| {
            format!("{member} goes on in a history that is unrelated to the cluster's data before")
        })
    }

    /// Describes a survivor of a start whose data does not compare with the reading of its disk. The
    /// others would overwrite their copies with it (*last-copy*).
    fn other_data_at_start(&self, all: &ClusterReadings) -> Option<String> {
        StartKind::of(self.charter, self.proposal)
            .filter(|_| self.has_worked && !self.begins_history)?;
        let ((kept, _), own) = (self.before.forecast.as_ref()?, self.own);
        let now = all.renewed(own).filter(|note| note.is_current(all.now()))?;
        fall_of_survivor(kept, &now.reading).has_unknown.then(|| {
            format!(
                "{own} came up in another history than was read before, so its data may be damaged. \
                 Stop it. Then `quorate system start` takes another member; with `--member {own}` it \
                 accepts an unknown loss"
            )
        })
    }

    /// Returns whether a reading that the verdict needs may still arrive, `waited` after the adapter's.
    pub(super) fn awaits(&self, all: &ClusterReadings, waited: Duration) -> bool {
        let is_missing =
            |member: &MemberId| !self.ended.contains(member) && all.renewed(member).is_none();
        // The agent of a member that hangs renews its reading only when its call has timed out.
        let awaits_server =
            all.serves() != Some(true) && self.before.servers.iter().any(is_missing);
        // A released agent renews its position no sooner for a decision.
        let is_live = |it: &ReadingNote| !it.is_position() && all.now().since(it.observed) <= LIVE;
        let awaits_any =
            all.iter().any(|(member, it)| it.is_some_and(is_live) && is_missing(member));
        // A writer that was to be ended may still run, which its next reading would show.
        let awaits_ended = self.before.writers.iter().any(|member| {
            self.ended.contains(member)
                && all.renewed(member).is_none()
                && all.of(member).is_some_and(is_live)
        });
        awaits_server || (awaits_any || awaits_ended) && waited < RENEWAL
    }

    /// Returns whether the action can change what the readings tell. A ban on a chain without writers cannot.
    pub(super) fn needs_new_readings(&self) -> bool {
        let Baseline { writers, servers, forecast, .. } = &self.before;
        self.proposal.kind.disturbs() || forecast.is_some() || writers.len() + servers.len() > 0
    }

    /// Returns the isolation that an earlier decision has ordered, unless this one ends it.
    fn isolation(&self, member: &MemberId) -> Option<Isolation> {
        let returns = self.proposal.kind == Kind::UnisolateMember
            && self.proposal.target_member().as_ref() == Some(member);
        self.readings
            .view
            .borrow()
            .isolations()
            .of(&self.readings.cluster, member)
            .filter(|_| !returns)
    }

    fn restores_service(&self) -> bool {
        let promotes = self.proposal.kind.touch() == Touch::Promote;
        promotes || Declaration::declares(self.proposal) && !self.is_partial()
    }

    /// Returns whether another executor completes the action only after this one has reported.
    fn is_partial(&self) -> bool {
        let declaration = Declaration::of(self.charter, self.proposal).ok().flatten();
        declaration.is_some_and(|it| it.readmits.is_some() && it.survivor == *self.own)
    }

    /// Returns the forecast's extent, if the cluster goes on from the data that the action was to keep.
    fn extent(&self, rest: &ClusterReadings) -> Option<Extent> {
        let (kept, _) = self.before.forecast.as_ref().filter(|_| self.has_worked)?;
        let goes_on = self.begins_history
            || rest.leading().is_some_and(|(_, note)| note.reading.is_related_to(kept));
        self.before.extent.filter(|it| goes_on || *it == Extent::Unrelated)
    }

    /// Returns the loss at the action's fork, or without one the fall of the best position.
    fn loss(&self, all: &ClusterReadings, rest: &ClusterReadings) -> Option<Loss> {
        let touch = self.proposal.kind.touch();
        let declaration = Declaration::of(self.charter, self.proposal).ok().flatten();
        // Only the agent of a survivor that has started can measure the loss of a declaration.
        let fall = self.fall(rest).filter(|_| !Declaration::declares(self.proposal));
        let Some((kept, forecast)) = &self.before.forecast else { return fall };
        if !touch.changes_data() {
            // A stop, a rewind or a set-aside has cost its data even if the member has not come back.
            return Some(forecast.or(fall.unwrap_or(Loss::NONE)));
        }
        if !self.has_worked {
            return fall;
        }
        Some(match declaration {
            Some(declaration) => {
                let ended = Vec::from_iter(declaration.ended().cloned());
                let at_fork = declared_loss(
                    (&self.proposal.param, &ended),
                    (self.own, true, false),
                    kept,
                    weigh::comparable(all, kept),
                );
                let own = all.renewed(self.own).filter(|note| note.is_current(all.now()));
                let fall = own.map_or(Loss::NONE, |own| fall_of_survivor(kept, &own.reading));
                forecast.or(Loss { known: at_fork.known.saturating_add(fall.known), ..fall })
            }
            None if touch == Touch::Promote => match self.loss_at_promotion(all) {
                Some((loss, true)) => loss,
                Some((loss, false)) => forecast.or(loss),
                None => forecast.or(Loss::UNKNOWN),
            },
            None => forecast.or(fall.unwrap_or(Loss::UNKNOWN)),
        })
    }

    /// Returns how far the other members are beyond the new writer, and whether its reading has the fork.
    fn loss_at_promotion(&self, all: &ClusterReadings) -> Option<(Loss, bool)> {
        let is_successor = |(member, note): &(&MemberId, &ReadingNote)| {
            note.reading.role == Some(Role::Writer) && !self.ended.contains(member)
        };
        let (writer, kept) = all.current().find(is_successor)?;
        if self.before.writers.contains(writer) {
            // An earlier failover has promoted it, and this one only completes that.
            return Some((Loss::NONE, false));
        }
        let mut counted = weigh::comparable(all, &kept.reading);
        let is_replaced = |member: &_| {
            self.isolation(member).is_some_and(|it| it.succession == Succession::Replaced)
        };
        counted.retain(|member| self.ended.contains(member) || !is_replaced(member));
        // The new writer's mark moves on with its writes, and may arrive before its reading does.
        let has_finding = all.known_data(writer).is_some_and(|it| it.finding.is_some());
        let mut former = counted.clone();
        former.retain(|member| member != writer || has_finding);
        let marked = weigh::by_damage(&former, &kept.reading);
        // One that follows the new writer holds nothing beyond it, even if it was read a moment later. The
        // new writer counts as such too, because the former one's number of copies applies.
        for (member, note) in all.current() {
            let Reading { role, participating, .. } = note.reading;
            if member == writer || role == Some(Role::Follower) && participating == Some(true) {
                let mut follower = note.clone();
                (follower.reading.role, follower.reading.position) =
                    (Some(Role::Follower), Some(0));
                counted.insert(member, follower);
            }
        }
        Some((counted.loss(&kept.reading, Some(writer)).or(marked), !kept.reading.forks.is_empty()))
    }

    /// Returns how far the data has fallen behind the best copy from before the action.
    fn fall(&self, rest: &ClusterReadings) -> Option<Loss> {
        let best = Some(&self.before.best).filter(|best| best.position.is_some())?;
        // The followers may yet copy a writer whose position is unknown.
        let is_unread = |it: &Reading| it.role == Some(Role::Writer) && it.position.is_none();
        if rest.current().any(|(_, note)| is_unread(&note.reading)) {
            return Some(Loss::UNKNOWN);
        }
        let leading = &rest.leading()?.1.reading;
        if leading.role == Some(Role::Writer) || leading.serving == Some(true) {
            return Some(fall(best, leading));
        }
        // No member has gone on, so every copy still counts, also that of a silent host.
        let falls = rest.iter().filter_map(|(_, note)| Some(fall(best, &note?.reading)));
        falls.min_by_key(|loss| (loss.has_unknown, loss.known))
    }
}

/// Returns how far the data has fallen. A system may count anew in a new history, which says nothing.
fn fall(before: &Reading, after: &Reading) -> Loss {
    let compares = before.is_related_to(after) || after.position == Some(0);
    if compares { before.ahead_of(after) } else { Loss::UNKNOWN }
}

/// Returns how far a survivor is below the data that it `kept`; unknown if the two do not compare.
fn fall_of_survivor(kept: &Reading, now: &Reading) -> Loss {
    if now.is_related_to(kept) || now.position == Some(0) || kept.position == Some(0) {
        Loss { has_unknown: false, ..Loss::between(now.position, [kept.position]) }
    } else {
        Loss::UNKNOWN
    }
}

/// Returns whether the cluster goes on in an unrelated history. One that names a run of a process
/// changes with every start, and says nothing about the data.
fn has_left(before: &Reading, after: &Reading) -> bool {
    let goes_on = after.role == Some(Role::Writer) || after.serving == Some(true);
    let is_run = before.history.as_ref().is_some_and(|it| it.as_str().starts_with(RUN_HISTORY));
    goes_on && !is_run && !before.is_related_to(after)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses `POSITION HISTORY[ FORKED-FROM AT]`.
    fn serving(text: &str) -> Reading {
        let mut words = text.splitn(3, ' ');
        let mut reading = Reading::at(words.next().unwrap().parse().ok());
        reading.history = words.next().map(|word| word.parse().unwrap());
        reading.forks = words.map(|fork| fork.parse().unwrap()).collect();
        reading.serving = Some(true);
        reading
    }

    #[test]
    fn only_harm_that_the_adapter_found_adds_an_unknown_loss() {
        for (effect, fault, fall, loss) in [
            (Effect::Harmful, None, "0", "unknown"),
            (Effect::Harmful, None, "3", "3+unknown"),
            (Effect::Effective, None, "0", "0"),
            (Effect::Ineffective, None, "0", "0"),
            (Effect::Effective, Some(Effect::Harmful), "3", "3"),
        ] {
            let faults = fault.into_iter().map(|it| (it, "fault".to_owned())).collect();
            let findings = Findings { loss: fall.parse().ok(), faults, ..Findings::default() };
            let verdict = findings
                .add_to(MeasuredEffect { effect, ..MeasuredEffect::unmeasured("seen") }, true);
            assert_eq!(verdict.after.get(LOSS).value(), Some(loss), "{effect:?}, fall {fall}");
            let said = verdict.difference;
            let extent = if loss.ends_with("unknown") { " (unbounded)" } else { "" };
            assert!(said.contains(&format!("data loss {loss}{extent};")), "{said}");
        }
    }

    #[test]
    fn a_survivor_whose_data_does_not_compare_has_an_unknown_loss() {
        for (kept, now, loss) in [
            ("100 a", "100 a", "0"),
            ("100 a", "60 a", "40"),
            ("100 a", "900 b a 100", "0"),
            ("100 a", "3 b a-before-1 100", "unknown"),
            ("100 a", "900 b", "unknown"),
            ("100 a", "0 b", "100"),
            ("0 a", "1 b", "0"),
        ] {
            let found = fall_of_survivor(&serving(kept), &serving(now));
            assert_eq!(found.to_string(), loss, "{kept} to {now}");
        }
    }

    #[test]
    fn a_history_is_left_only_by_a_member_that_goes_on_without_a_fork() {
        for (before, after, is_left) in [
            ("100 a", "3 b", true),
            ("100 a", "900 b", true),
            ("100 a", "101 a", false),
            ("100 a", "101 b a 100", false),
            ("100 run:a", "3 run:b", false),
            ("100", "3 b", false),
        ] {
            assert_eq!(has_left(&serving(before), &serving(after)), is_left, "{before} to {after}");
        }
        let mut idle = serving("3 b");
        idle.serving = Some(false);
        assert!(!has_left(&serving("100 a"), &idle));
    }
}
