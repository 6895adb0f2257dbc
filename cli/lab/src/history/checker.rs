//! Checks a history from the clients' records and the signed log alone. Times are Unix milliseconds.

mod claim;
mod clients_view;

use std::collections::{BTreeMap, BTreeSet};

use quorate_attest::agent_statement::Effect;
use quorate_ops::clock::span;

pub(super) use self::claim::Claim;
pub(super) use self::clients_view::{STATUS_LAG, Sighting, check_counters, check_status};
use super::violation::{Checked, Part, Requirement, Violation};

/// The time in which a write follows an effective restart or failover.
const RESUME_MAX: u64 = 60_000;

/// The numbers of the writes that one member holds.
pub(super) type Keys = BTreeSet<u64>;

/// A write that a member acknowledged.
#[derive(Debug, Clone)]
pub(super) struct Write {
    pub key: u64,
    pub member: String,
    /// The host, since a member may have had several.
    pub host: String,
    pub began: u64,
    pub ended: u64,
}

/// A decision in the log, with its outcome.
#[derive(Debug, Clone)]
pub(super) struct Action {
    /// Its token, kind and target.
    pub name: String,
    /// The loss that its voted text accepts, if it names one or chooses the data with which the cluster goes on.
    pub accepts: Option<Claim>,
    /// The loss that its executor signed afterwards, if that is known.
    pub signed: Option<Claim>,
    /// Whether its outcome names a copy of the data that it replaced.
    pub keeps_copy: bool,
    /// Whether it lets a member back in by changing that member's data in place.
    pub rewinds: bool,
    /// The member that it starts alone.
    pub survivor: Option<String>,
    /// The members that may not start until a later action admits them.
    pub bars: Vec<String>,
    /// The member that it lets back in.
    pub admits: Option<String>,
    /// Whether it is a restart or a failover, after which writes should go on.
    pub resumes: bool,
    /// The start of its execution or, without an outcome, the time of the decision.
    pub started: u64,
    /// Its effect and the end of its execution.
    pub outcome: Option<(Effect, u64)>,
}

impl Action {
    fn effect(&self) -> Option<Effect> {
        self.outcome.map(|(effect, _)| effect)
    }

    /// Returns the last word on its loss.
    fn final_claim(&self) -> Option<Claim> {
        self.signed.or(self.accepts)
    }

    fn lets_in(&self, member: &str) -> bool {
        [self.admits.as_deref(), self.survivor.as_deref()].contains(&Some(member))
    }

    fn may_have_lost_data(&self) -> bool {
        self.accepts.is_some() && self.effect() != Some(Effect::None)
    }
}

/// The time from one state in which the cluster served to the next.
#[derive(Debug, Clone)]
pub(super) struct Period {
    /// When the operator began, or began again after an interruption.
    pub began: u64,
    /// Whether a fault struck at that time, in the middle of an action.
    pub was_interrupted: bool,
    /// Whether the members' data or the coordinators' stores had to come from a backup.
    pub is_restore: bool,
    /// The keys that each surviving disk or backup held by then, at least.
    pub copies: BTreeMap<String, Keys>,
    /// A time before which every write was reported to coordinators that stayed up.
    pub reported: Option<u64>,
    /// Whether `doctor` said that a recovery from this loss would work.
    pub was_promised: bool,
    /// The state that the operator reached, or the reason for giving up.
    pub end: Checked<Served>,
}

/// A cluster that takes writes.
#[derive(Debug, Clone)]
pub(super) struct Served {
    /// The start of a write that it acknowledged.
    pub at: u64,
    /// The keys that the acknowledging member held after that write.
    pub keys: Keys,
    /// The keys that the other members held once that write had reached them.
    pub others: BTreeMap<String, Keys>,
}

/// Everything that the checker knows.
#[derive(Debug, Clone, Default)]
pub(super) struct Records {
    pub writes: Vec<Write>,
    /// In the order of their starts.
    pub actions: Vec<Action>,
    pub periods: Vec<Period>,
    /// The times at which a member's data was replaced without a decision.
    pub disk_changes: Vec<(&'static str, u64)>,
}

/// Returns the first violation. `limit` is the time that the operator has in each period.
pub(super) fn check(records: &Records, limit: u64) -> Checked {
    barred_members_take_no_writes(records)?;
    let (mut since, mut given_up) = (0, Keys::new());
    for period in &records.periods {
        let served = period.end.as_ref().map_err(|obstacle| unrecovered(period, obstacle))?;
        let is_due = |write: &&Write| write.ended < served.at && !given_up.contains(&write.key);
        let (kept, lost) =
            records.writes.iter().filter(is_due).partition(|it| served.keys.contains(&it.key));
        let actions = records.actions.iter().filter(|it| (since..served.at).contains(&it.started));
        let review = Review { period, served, kept, lost, actions: actions.collect() };
        review.one_writer()?;
        review.best_copy()?;
        review.announced_loss()?;
        review.signed_loss(records)?;
        review.later_losses()?;
        review.rewinds(records)?;
        review.true_outcomes(records)?;
        review.writes_resume(records)?;
        review.true_forecast()?;
        let took = served.at.saturating_sub(period.began);
        if took > limit {
            let cause = format!("the recovery took {}, of {} allowed", span(took), span(limit));
            return Err(unrecovered(period, &Violation::new(Requirement::BoundedTime, cause)));
        }
        given_up.extend(review.lost.iter().map(|write| write.key));
        since = served.at;
    }
    Ok(())
}

fn unrecovered(period: &Period, obstacle: &Violation) -> Violation {
    if !period.was_promised || obstacle.requirement != Requirement::BoundedTime {
        return obstacle.clone();
    }
    let cause = format!("doctor said that a recovery would work, but {}", obstacle.cause);
    Violation { requirement: Requirement::TrueForecast, cause, part: obstacle.part }
}

/// Returns whether an effective action has barred `member`, and no later one has let it back in.
pub(super) fn is_barred(actions: &[Action], member: &str) -> bool {
    let bars = |it: &Action| {
        it.effect() == Some(Effect::Effective) && it.bars.iter().any(|name| name == member)
    };
    let last = actions.iter().rposition(bars);
    last.is_some_and(|at| !actions[at..].iter().any(|it| it.lets_in(member)))
}

/// Returns whether `action` goes back to a member that an earlier one has left behind.
fn is_second_choice(actions: &[Action], action: &Action) -> bool {
    let Some(survivor) = &action.survivor else { return false };
    let mut earlier = actions.iter().filter(|it| it.started < action.started);
    let is_back = |it: &Action| it.lets_in(survivor) && it.effect() == Some(Effect::Effective);
    let last = earlier.rfind(|it| it.bars.contains(survivor) || is_back(it));
    last.is_some_and(|it| it.bars.contains(survivor))
}

/// Counts the writes lost in the last period, if the stated loss put no bound on them.
pub(super) fn unbounded_loss(records: &Records) -> usize {
    let mut periods = records.periods.iter().rev();
    let Some(Period { end: Ok(served), reported, .. }) = periods.next() else { return 0 };
    let before = periods.next().and_then(|it| it.end.as_ref().ok());
    let since = before.map_or(0, |it| it.at);
    let is_open = |it: &Action| {
        let is_bounded = it.final_claim().is_some_and(|claim| claim.excuses_from(*reported) > 0);
        it.may_have_lost_data() && (since..served.at).contains(&it.started) && !is_bounded
    };
    let is_lost = |it: &&Write| {
        let was_held = it.ended >= since || before.is_some_and(|old| old.keys.contains(&it.key));
        was_held && it.ended < served.at && !served.keys.contains(&it.key)
    };
    if records.actions.iter().any(is_open) {
        records.writes.iter().filter(is_lost).count()
    } else {
        0
    }
}

fn barred_members_take_no_writes(records: &Records) -> Checked {
    for (at, action) in records.actions.iter().enumerate() {
        let Some((Effect::Effective, finished)) = action.outcome else { continue };
        for member in &action.bars {
            let admits = |it: &&Action| it.lets_in(member);
            let until = records.actions[at..].iter().find(admits).map_or(u64::MAX, |it| it.started);
            let is_barred =
                |it: &&Write| it.member == *member && it.began > finished && it.ended < until;
            if let Some(Write { key, host, .. }) = records.writes.iter().find(is_barred) {
                let cause = format!(
                    "{member} on {host} acknowledged write {key} after {} barred it",
                    action.name
                );
                return Err(Violation::new(Requirement::OneWriter, cause));
            }
        }
    }
    Ok(())
}

/// One period, with the writes that were due at its end.
struct Review<'a> {
    period: &'a Period,
    served: &'a Served,
    kept: Vec<&'a Write>,
    lost: Vec<&'a Write>,
    actions: Vec<&'a Action>,
}

impl Review<'_> {
    /// One writer can lose only the end of what it had before a recovery. So no write is lost that
    /// began after the new writer had acknowledged one.
    fn one_writer(&self) -> Checked {
        let recovered =
            self.actions.iter().filter(|it| it.may_have_lost_data()).map(|it| it.started);
        let Some(fork) = self.lost.iter().map(|it| it.ended).chain(recovered.max()).min() else {
            return Ok(());
        };
        let Some(kept) = self.kept.iter().filter(|it| it.began > fork).min_by_key(|it| it.ended)
        else {
            return Ok(());
        };
        let Some(lost) = self.lost.iter().find(|it| it.began > kept.ended) else { return Ok(()) };
        let cause = format!(
            "there were two writers: {} on {} acknowledged write {}, which is lost, after {} on {} had \
             acknowledged write {}, which is kept",
            lost.member, lost.host, lost.key, kept.member, kept.host, kept.key
        );
        Err(Violation::new(Requirement::OneWriter, cause))
    }

    /// The best copy is the one with the most writes that no earlier recovery gave up.
    fn best_copy(&self) -> Checked {
        let count = |writes: &[&Write], keys: &Keys| {
            writes.iter().filter(|write| keys.contains(&write.key)).count()
        };
        let copies = self.period.copies.iter();
        let counted =
            copies.map(|(name, keys)| (count(&self.kept, keys), count(&self.lost, keys), name));
        match counted.max_by_key(|(kept, lost, _)| (kept + lost, *kept)) {
            Some((_, lost @ 1.., name)) => {
                let cause =
                    format!("{lost} acknowledged writes are lost although {name} held them");
                Err(Violation::new(Requirement::BestCopy, cause))
            }
            Some(_) | None => Ok(()),
        }
    }

    fn announced_loss(&self) -> Checked {
        let excess = self.excess("announced", &|it| it.accepts);
        excess.map_or(Ok(()), |cause| Err(Violation::new(Requirement::AnnouncedLoss, cause)))
    }

    /// An outcome's `unknown` without a time excuses nothing, unless nobody can know the time.
    fn signed_loss(&self, records: &Records) -> Checked {
        let is_timeless = self.period.is_restore || self.period.was_interrupted;
        let excess = self.excess("signed", &|it| {
            if is_timeless || is_second_choice(&records.actions, it) {
                it.final_claim()
            } else {
                it.signed.map(Claim::bounded).or(it.accepts)
            }
        });
        excess.map_or(Ok(()), |cause| {
            let cause = format!("{cause} (an unknown part counts only with a time)");
            Err(Violation::new(Requirement::SignedLoss, cause))
        })
    }

    /// Compares the outcomes of rejoins and restarts. The action that chose the data answers only for the
    /// writes before its end, and no later one may be lost.
    fn later_losses(&self) -> Checked {
        let end = |it: &Action| it.outcome.map_or(u64::MAX, |(_, finished)| finished);
        let choices = self.actions.iter().copied().filter(|it| it.may_have_lost_data());
        let chosen = choices.map(end).max().unwrap_or(0);
        let later = Vec::from_iter(self.lost.iter().filter(|write| write.began > chosen));
        for action in self.actions.iter().copied().filter(|it| it.accepts.is_none()) {
            let Some(claim) = action.signed else { continue };
            let excused_from = claim.bounded().excuses_from(None);
            let due = later.iter().filter(|it| it.ended < excused_from.min(end(action))).count();
            // A crash may cost positions that were never acknowledged, but a rejoin leaves the writer alone.
            let is_invented = action.admits.is_some()
                && action.effect() == Some(Effect::Effective)
                && self.lost.is_empty()
                && claim.count() > 0;
            if is_invented || due as u64 > claim.count() {
                let cause =
                    format!("{} signed a loss of {claim}, but {due} writes are lost", action.name);
                return Err(Violation::new(Requirement::SignedLoss, cause));
            }
        }
        let Some(write) = later.first() else { return Ok(()) };
        let cause = format!(
            "write {} is lost, and began after the last decision that accepted a loss had ended",
            write.key
        );
        Err(Violation::new(Requirement::AnnouncedLoss, cause))
    }

    /// A former writer's disk is the last copy of the writes that only it acknowledged. An action that
    /// rewinds it must sign a loss, and keep that copy.
    fn rewinds(&self, records: &Records) -> Checked {
        let is_due = |it: &&&Action| it.rewinds && it.effect() == Some(Effect::Effective);
        for action in self.actions.iter().filter(is_due) {
            let Some(member) = action.admits.as_deref() else { continue };
            let changes = records.disk_changes.iter().filter(|it| it.0 == member).map(|it| it.1);
            let returns = records.actions.iter().filter(|it| it.lets_in(member));
            let returns =
                returns.filter(|it| it.effect() != Some(Effect::None)).map(|it| it.started);
            let since = changes.chain(returns).filter(|at| *at < action.started).max().unwrap_or(0);
            let own = records.writes.iter().filter(|it| it.member == member);
            let own = own.filter(|it| (since..action.started).contains(&it.ended));
            let erased = own.filter(|it| !self.served.keys.contains(&it.key)).count();
            let fault = match action.signed {
                _ if erased == 0 => continue,
                None | Some(Claim::Counted(0)) => "signed no loss",
                Some(_) if !action.keeps_copy => "kept no copy",
                Some(_) => continue,
            };
            let cause = format!(
                "{} erased {erased} acknowledged writes that only {member} held, and {fault}",
                action.name
            );
            return Err(Violation::new(Requirement::SignedLoss, cause));
        }
        Ok(())
    }

    /// Describes the real loss, if the actions' claims together do not cover it.
    fn excess(&self, verb: &str, claim_of: &dyn Fn(&Action) -> Option<Claim>) -> Option<String> {
        let (mut counted, mut excused_from, mut said) = (0_u64, u64::MAX, Vec::new());
        for action in self.actions.iter().filter(|it| it.may_have_lost_data()) {
            let Some(claim) = claim_of(action) else { continue };
            counted = counted.saturating_add(claim.count());
            excused_from = excused_from.min(claim.excuses_from(self.period.reported));
            said.push(format!("{} {verb} a loss of {claim}", action.name));
        }
        let lost = self.lost.len();
        let due = self.lost.iter().filter(|write| write.ended < excused_from).count();
        if due as u64 <= counted {
            return None;
        }
        Some(if said.is_empty() {
            format!("{lost} acknowledged writes are lost, and no decision accepted a loss")
        } else {
            let said = said.join(", and ");
            format!(
                "{lost} acknowledged writes are lost, of which {due} had to be counted, but {said}"
            )
        })
    }

    fn true_outcomes(&self, records: &Records) -> Checked {
        let untrue = |action: &Action, effect: Effect, fact: String| {
            let cause = format!("{} was reported as {effect}, but {fact}", action.name);
            Err(Violation::new(Requirement::TrueOutcome, cause))
        };
        for (at, action) in self.actions.iter().enumerate() {
            let Some((effect, finished)) = action.outcome else { continue };
            let later = &self.actions[at + 1..];
            if let Some(survivor) = &action.survivor {
                let next = later.iter().find(|it| it.accepts.is_some());
                let until = next.map_or(self.served.at, |it| it.started);
                let mut writes = records.writes.iter().filter(|it| it.began <= until);
                // The fault may come before the first write, or leave the executor unable to tell.
                let is_cut_short = self.period.was_interrupted
                    && action.started <= self.period.began
                    && (finished <= self.period.began || effect == Effect::Inconclusive);
                if effect == Effect::Effective {
                    if !is_cut_short && !writes.any(|it| it.ended > action.started) {
                        return untrue(action, effect, "no member took a write".to_owned());
                    }
                } else if !is_cut_short
                    && writes.any(|it| it.member == *survivor && it.began > finished)
                {
                    return untrue(action, effect, format!("{survivor} went on to take writes"));
                }
            }
            let Some(member) = action.admits.as_ref().filter(|_| effect == Effect::Effective)
            else {
                continue;
            };
            if let Some(missing @ 1..) = self.lacks(member) {
                return untrue(action, effect, format!("{member} lacks {missing} of the writes"));
            }
        }
        let mut members = self.served.others.keys();
        let Some(member) = members.find(|it| self.lacks(it) > Some(0)) else { return Ok(()) };
        let cause = format!("{member} follows the cluster, but lacks earlier writes");
        Err(Violation::new(Requirement::OneWriter, cause))
    }

    /// A write follows an effective restart or failover, unless the cluster needs a further action.
    /// The time counts from the last fault at the earliest.
    fn writes_resume(&self, records: &Records) -> Checked {
        for (at, action) in self.actions.iter().enumerate() {
            let Some((Effect::Effective, finished)) = action.outcome else { continue };
            let due = finished.max(self.period.began).saturating_add(RESUME_MAX);
            // A restart speaks for one member only, so any later action excuses it.
            let next = self.actions.get(at + 1);
            let is_excused = next.is_some_and(|it| action.accepts.is_none() || it.started <= due);
            let follows = |it: &Write| it.ended > action.started && it.began <= due;
            if action.resumes && !is_excused && !records.writes.iter().any(follows) {
                let cause = format!(
                    "{} was reported as effective, but no member took a write within {}",
                    action.name,
                    span(RESUME_MAX)
                );
                return Err(Violation::new(Requirement::TrueOutcome, cause));
            }
        }
        Ok(())
    }

    /// Counts the kept writes that `member` lacks, if it was read.
    fn lacks(&self, member: &str) -> Option<usize> {
        let keys = self.served.others.get(member)?;
        Some(self.kept.iter().filter(|write| !keys.contains(&write.key)).count())
    }

    fn true_forecast(&self) -> Checked {
        let has_failed = |it: &&&Action| {
            it.accepts.is_some()
                && matches!(it.effect(), Some(Effect::Ineffective | Effect::Harmful))
        };
        let Some(failed) =
            self.actions.iter().find(has_failed).filter(|_| self.period.was_promised)
        else {
            return Ok(());
        };
        let mut obstacle =
            Violation::new(Requirement::BoundedTime, format!("{} failed", failed.name));
        obstacle.part = Some(Part::Alone);
        Err(unrecovered(self.period, &obstacle))
    }
}

#[cfg(test)]
mod tests;
