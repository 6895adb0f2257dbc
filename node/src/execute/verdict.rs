//! The verdict on the whole cluster, which can only make an adapter's verdict worse (*honest-outcome*).
//!
//! An action is effective only if at most one member writes, the cluster serves if it did or was to,
//! and the loss is within the voted one. Every verdict states the loss, or that it was not measured.

use std::time::Duration;

use quorate_attest::agent_statement::Effect;
use quorate_attest::charter::Charter;
use quorate_attest::declaration::Declaration;
use quorate_attest::history::Orders;
use quorate_attest::id::MemberId;
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::mutant;
use quorate_attest::preflight::{AcceptedLoss, Loss};
use quorate_attest::proposal::Proposal;
use quorate_attest::reading::{ClusterReadings, Reading, ReadingNote, Role};
use quorate_attest::remediation::Kind;
use tokio::time::Instant;

use super::preflight::{Discard, Forecast, declared_loss};
use super::{Executor, VerifiedDecision};
use crate::action::{Action, Measure, Verdict, Witness, fencing};
use crate::reading::Readings;
use crate::toolkit::text::list;

/// The time that a cluster gets to settle: to elect a leader, or for a follower to connect.
const SETTLE: Duration = Duration::from_secs(20);
/// The time that live agents get to send a reading from after the action.
const RENEWAL: Duration = Duration::from_secs(4);
/// A reading of at most this age is from a live agent, which renews it every 5 s.
const LIVE: Span = Span::from_secs(8);
const POLL: Duration = Duration::from_millis(200);

const WRITERS: &str = "cluster.writers";
const SERVERS: &str = "cluster.serving";
const SERVES: &str = "cluster.serves";
const BEST: &str = "cluster.best";
const KEPT: &str = "cluster.kept";
const LOSS: &str = "cluster.loss";

/// The cluster before an action. It is part of the witness, so it outlives a crash.
#[derive(Debug)]
pub(super) struct Baseline {
    writers: usize,
    /// The members that acknowledged writes.
    servers: Vec<MemberId>,
    best: Reading,
    /// The data that the action was to keep, and the loss that this implies.
    forecast: Option<(Reading, Loss)>,
}

impl Baseline {
    pub(super) fn of(
        mut all: ClusterReadings,
        readings: &Readings,
        forecast: Option<Forecast>,
    ) -> Self {
        all.current_since(all.now().saturating_sub(LIVE));
        let writers = all.writers().len();
        readings.drop_given_up(&mut all);
        let serving = all.current().filter(|(_, note)| note.reading.serving == Some(true));
        let highest = || all.iter().filter_map(|(_, it)| it).max_by_key(|it| it.reading.position);
        let best = all.leading().map(|(_, note)| note).or_else(highest);
        Self {
            writers,
            servers: serving.map(|(member, _)| member.clone()).collect(),
            best: best.map(|note| note.reading.clone()).unwrap_or_default(),
            forecast: forecast.map(|forecast| (forecast.kept, forecast.loss)),
        }
    }

    pub(super) fn add_to(&self, witness: Witness) -> Witness {
        let names: Vec<&str> = self.servers.iter().map(MemberId::as_str).collect();
        let witness = witness
            .with(WRITERS, value(self.writers))
            .with(SERVERS, value(names.join(" ")))
            .with(BEST, data_to_measure(&self.best));
        match &self.forecast {
            Some((kept, loss)) => witness.with(KEPT, data_to_measure(kept)).with(LOSS, value(loss)),
            None => witness,
        }
    }

    /// Reads it back; `None` if the system gave no readings, or a released agent took the witness.
    fn read(witness: &Witness) -> Option<Self> {
        let loss = witness.get(LOSS).value().and_then(|loss| loss.parse().ok());
        let servers = witness.get(SERVERS).value()?.split(' ');
        Some(Self {
            writers: witness.get(WRITERS).value()?.parse().ok()?,
            servers: servers.filter_map(|member| member.parse().ok()).collect(),
            best: data_from_measure(witness.get(BEST)),
            forecast: loss.map(|loss| (data_from_measure(witness.get(KEPT)), loss)),
        })
    }
}

/// Returns the time that the verdict on the cluster may add to an action with this witness.
pub(super) fn time_to_judge(witness: &Witness) -> Duration {
    Baseline::read(witness).map_or(Duration::ZERO, |_| SETTLE)
}

fn value(value: impl ToString) -> Measure {
    Measure::Value(value.to_string())
}

/// Writes `POSITION[ HISTORY]`, and each fork on a line of its own.
fn data_to_measure(data: &Reading) -> Measure {
    data.position.map_or(Measure::Unreachable, |position| {
        let history = data.history.iter().map(|history| format!(" {history}"));
        let forks = data.forks.iter().map(|fork| format!("\n{fork}"));
        value(position.to_string() + &history.chain(forks).collect::<String>())
    })
}

fn data_from_measure(measure: &Measure) -> Reading {
    let mut lines = measure.value().unwrap_or_default().lines();
    let mut words = lines.next().unwrap_or_default().split(' ');
    let mut data = Reading::at(words.next().and_then(|position| position.parse().ok()));
    data.history = words.next().and_then(|history| history.parse().ok());
    data.forks = lines.filter_map(|fork| fork.parse().ok()).collect();
    data
}

/// The cluster after an action.
#[derive(Debug, Default)]
struct Findings {
    writers: Option<Vec<MemberId>>,
    serves: Option<bool>,
    loss: Option<Loss>,
    /// Each failed check, with the effect that it implies.
    faults: Vec<(Effect, String)>,
    /// Whether the action suspends the cluster's service on purpose.
    suspends: bool,
}

impl Findings {
    fn add_to(self, mut verdict: Verdict, may_worsen: bool) -> Verdict {
        let mut said: Vec<String> = self.faults.iter().map(|(_, why)| why.clone()).collect();
        for (effect, _) in self.faults.iter().filter(|_| may_worsen) {
            if verdict.effect != Effect::Harmful {
                verdict.effect = *effect;
            }
        }
        said.push(std::mem::take(&mut verdict.difference));
        said.push(format!(
            "data loss {}",
            self.loss.map_or("not measured".into(), |it| it.to_string())
        ));
        if self.suspends {
            said.push("the action suspends the service".to_owned());
        } else if self.serves.is_none() {
            said.push("the cluster's service was not checked".to_owned());
        }
        let measure = |found: Option<Measure>| found.unwrap_or(Measure::Unreachable);
        let after = verdict
            .after
            .with(WRITERS, measure(self.writers.map(|writers| value(writers.len()))))
            .with(SERVES, measure(self.serves.map(|is| value(if is { "yes" } else { "no" }))))
            .with(LOSS, measure(self.loss.map(value)));
        Verdict { effect: verdict.effect, after, difference: said.join("; ") }
    }
}

/// One executor's judgement of one action.
struct Judge<'a> {
    readings: &'a Readings,
    charter: &'a Charter,
    proposal: &'a Proposal,
    own: &'a MemberId,
    before: Baseline,
    /// The members that the action fences or declares dead.
    ended: Vec<MemberId>,
}

impl Judge<'_> {
    fn findings(&self, all: &ClusterReadings) -> Findings {
        let writers: Vec<MemberId> = all.writers().into_iter().cloned().collect();
        let mut rest = all.clone();
        self.readings.drop_given_up(&mut rest);
        let loss = self.loss(all, &rest);
        rest.retain(|member| !self.ended.contains(member));
        let kind = self.proposal.kind;
        let stops_writer = kind == Kind::IsolateMember
            && !self.before.servers.is_empty()
            && self.before.servers.iter().all(|member| self.ended.contains(member));
        let suspends = matches!(kind, Kind::Halt | Kind::Quiesce) || stops_writer;
        let mut faults = Vec::new();
        if writers.len() > 1 && !mutant::is("verdict-ignores-writers") {
            let is_new = writers.len() > self.before.writers;
            let why = format!("{} all write as the only one; isolate all but one", list(&writers));
            faults.push((if is_new { Effect::Harmful } else { Effect::Ineffective }, why));
        }
        if !suspends && !mutant::is("verdict-ignores-service") {
            faults.extend(self.outage(&rest));
        }
        let accepted = AcceptedLoss::of(self.proposal);
        // The vote and the check before the start have judged what is unknown.
        if let Some(loss) = loss.filter(|it| !accepted.covers(Loss { has_unknown: false, ..*it }))
            && !mutant::is("verdict-ignores-loss")
        {
            // A declaration's rollback would discard the survivor's new writes as well.
            let declares = Declaration::declares(self.proposal);
            let why = format!("the data loss is {loss}, and the proposal accepts {accepted}");
            faults.push((if declares { Effect::Ineffective } else { Effect::Harmful }, why));
        }
        let has_roles = all.current().any(|(_, note)| note.reading.role.is_some());
        let writers = (has_roles || !writers.is_empty()).then_some(writers);
        Findings { writers, serves: rest.serves(), loss, faults, suspends }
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
            Some(format!(" ({member}: {})", rest.renewed(member)?.reading.problem.as_ref()?))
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
        let is_down = former.peek().is_some() && former.all(has_stopped) && !self.is_partial();
        is_down.then(|| (Effect::Harmful, format!("the cluster has stopped serving{cause}")))
    }

    fn restores_service(&self) -> bool {
        let promotes = matches!(self.proposal.kind, Kind::Failover | Kind::ActivateRegion);
        promotes || Declaration::declares(self.proposal) && !self.is_partial()
    }

    /// Returns whether another executor completes the action only after this one has reported.
    fn is_partial(&self) -> bool {
        let declaration = Declaration::of(self.charter, self.proposal).ok().flatten();
        declaration.is_some_and(|it| it.readmits.is_some() && it.survivor == *self.own)
    }

    /// Returns the loss at the action's fork, or without one the fall of the best position.
    fn loss(&self, all: &ClusterReadings, rest: &ClusterReadings) -> Option<Loss> {
        let discard = Discard::of(self.charter, self.proposal, self.own);
        let Some((discard, (kept, forecast))) = discard.zip(self.before.forecast.as_ref()) else {
            // The survivor's agent measures the loss of a declaration.
            return self.fall(rest).filter(|_| !Declaration::declares(self.proposal));
        };
        Some(match discard {
            Discard::Replacement => forecast.or(self.fall(rest).unwrap_or(Loss::UNKNOWN)),
            Discard::Declaration(ended) => {
                let at_fork =
                    declared_loss((self.proposal, &ended), (self.own, true), kept, all.clone());
                let own = all.renewed(self.own).filter(|note| note.is_current(all.now()));
                let fall = own.map_or(0, |note| fall(kept, &note.reading).known);
                forecast.or(Loss { known: at_fork.known.saturating_add(fall), has_unknown: false })
            }
            Discard::Promotion => match self.loss_at_promotion(all) {
                Some((loss, true)) => loss,
                Some((loss, false)) => forecast.or(loss),
                None => forecast.or(Loss::UNKNOWN),
            },
        })
    }

    /// Returns how far the other members are beyond the new writer, and whether its reading has the fork.
    fn loss_at_promotion(&self, all: &ClusterReadings) -> Option<(Loss, bool)> {
        let is_successor = |(member, note): &(&MemberId, &ReadingNote)| {
            note.reading.role == Some(Role::Writer) && !self.ended.contains(member)
        };
        let (writer, kept) = all.current().find(is_successor)?;
        let mut counted = all.clone();
        let view = self.readings.view.borrow().clone();
        let is_isolated =
            |member: &_| view.isolations().of(&self.readings.cluster, member).is_some();
        counted.retain(|member| self.ended.contains(member) || !is_isolated(member));
        // One that follows the new writer holds nothing beyond it, even if it was read a moment later.
        for (member, note) in all.current().filter(|(_, it)| it.reading.participating == Some(true))
        {
            if note.reading.role == Some(Role::Follower) {
                let mut follower = note.clone();
                follower.reading.position = Some(0);
                counted.insert(member, follower);
            }
        }
        Some((counted.loss(&kept.reading, Some(writer)), !kept.reading.forks.is_empty()))
    }

    /// Returns how far the data has fallen behind the best copy from before the action.
    fn fall(&self, rest: &ClusterReadings) -> Option<Loss> {
        let best = Some(&self.before.best).filter(|best| best.position.is_some())?;
        let leading = &rest.leading()?.1.reading;
        if leading.role == Some(Role::Writer) || leading.serving == Some(true) {
            return Some(fall(best, leading));
        }
        // No member has gone on, so every copy still counts, also that of a silent host.
        let falls = rest.iter().filter_map(|(_, note)| Some(fall(best, &note?.reading)));
        falls.min_by_key(|loss| (loss.has_unknown, loss.known))
    }
}

impl Executor {
    /// Adds the state of the cluster to the adapter's `verdict` on an action that ended at `ended`.
    pub(super) async fn judge_cluster(
        &self,
        (order, witness): (&VerifiedDecision, &Witness),
        verdict: Verdict,
        ended: LogTime,
    ) -> Verdict {
        let (view, readings) = (self.view.borrow().clone(), self.readings());
        let history = view.history().filter(|_| order.orders == Orders::Action);
        let own = history.and_then(|it| Some((it, &it.charter().agent(&self.name)?.member)));
        let Some(((history, own), before)) = own.zip(Baseline::read(witness)) else {
            return Findings::default().add_to(verdict, false);
        };
        let (charter, proposal) = (history.charter(), &order.decision().proposal);
        let ended_members = ended_by(charter, proposal, &order.action);
        let judge =
            Judge { readings: &readings, charter, proposal, own, before, ended: ended_members };
        // An action that may still take effect has no final verdict to make worse.
        let goes_on = self.adapters.of(proposal.kind).is_ok_and(|it| it.goes_on(proposal.kind));
        let may_worsen = verdict.effect == Effect::Effective
            || verdict.effect == Effect::Ineffective && !goes_on;
        let (began, mut findings) = (Instant::now(), None);
        loop {
            let left = SETTLE.saturating_sub(began.elapsed());
            let mut is_awaited = true;
            if let Ok(Ok(mut all)) = tokio::time::timeout(left, readings.fetch(history)).await {
                all.current_since(ended);
                is_awaited = began.elapsed() < RENEWAL && awaits_renewal(&all, &judge.ended);
                findings = Some(judge.findings(&all));
            }
            // An outage that the action has failed to end is not waited out.
            let worsens = |(effect, _): &(Effect, String)| *effect != verdict.effect;
            let is_settled = findings.as_ref().is_some_and(|it| !it.faults.iter().any(worsens));
            if !may_worsen || is_settled && !is_awaited || began.elapsed() + POLL >= SETTLE {
                break;
            }
            tokio::time::sleep(POLL).await;
        }
        match findings {
            Some(findings) => findings.add_to(verdict, may_worsen),
            // The outcome stays open, and is measured again when a coordinator answers.
            None if verdict.effect == Effect::Effective => {
                let difference =
                    format!("no coordinator lists the readings; {}", verdict.difference);
                Verdict { effect: Effect::Inconclusive, difference, ..verdict }
            }
            None => Findings::default().add_to(verdict, false),
        }
    }
}

/// Returns how far the data has fallen. A system may count anew in a new history, which says nothing.
fn fall(before: &Reading, after: &Reading) -> Loss {
    let compares = before.is_related_to(after) || after.position == Some(0);
    if compares { before.ahead_of(after) } else { Loss::UNKNOWN }
}

/// Returns the members that the action fences or declares dead.
fn ended_by(charter: &Charter, proposal: &Proposal, action: &Action) -> Vec<MemberId> {
    match Declaration::of(charter, proposal) {
        Ok(Some(declaration)) => {
            let seat = declaration.readmits.as_ref().map(|seat| &seat.member);
            declaration.ended().filter(|member| Some(*member) != seat).cloned().collect()
        }
        Ok(None) | Err(_) => fencing::closed_by(action).unwrap_or_default(),
    }
}

/// Returns whether a live agent's reading from after the action is still missing.
fn awaits_renewal(all: &ClusterReadings, ended: &[MemberId]) -> bool {
    let mut others = all.iter().filter(|(member, _)| !ended.contains(member));
    others.any(|(member, note)| {
        // A released agent signs only positions, and renews them no sooner for a decision.
        let is_live =
            |it: &ReadingNote| it.decided != u64::MAX && all.now().since(it.observed) <= LIVE;
        note.is_some_and(is_live) && all.renewed(member).is_none()
    })
}
