//! `failover` and `activate-region`: fence, promote, make the other standbys follow, route.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use quorate_attest::agent_statement::Effect;
use quorate_attest::id::MemberId;
use quorate_attest::preflight::{ACCEPT_LOSS_PARAM, AcceptedLoss, Loss, PreflightFailure};
use quorate_attest::reading::Role;
use quorate_attest::remediation::Kind;
use quorate_member::primitive::failover::{PARAMETERS, TO_PARAM};
use quorate_member::primitive::operation::Operations;
use quorate_member::primitive::step::StepError;
use quorate_member::primitive::{
    Action, Measure, MemberReader, Observation, Precondition, Preflight, PrepareRefused, Witness,
};
use quorate_member::replication::{Group, Pace, Standby};
use quorate_platform::wait::Wait;
use tokio::sync::Mutex;

use super::detect::Watch;
use super::fence::{Fence, POLL, attest_instead};
use super::group::{serves, unblock, warnings};
use super::loss;
use super::survey::ReplicationSurvey;
use crate::action::role::Roles;
use crate::action::{
    Adapter, Assessment, Case, Description, Execution, MeasuredEffect, Order, Prepared, Purpose,
};
use crate::log::trust::Succession;

/// The witness's greatest position among the standbys.
const POSITION: &str = "position";
/// The time limit of the probe in a preparation.
const PROBE: Duration = Duration::from_secs(1);
/// The precondition that the primary does not answer.
const PRIMARY_DOWN: &str = "primary-down";
/// The time limit of a status request in a forecast, an execution and a verification.
const ASK: Duration = Duration::from_secs(10);
/// How long the new primary and its standbys may take to settle.
const SETTLE: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(super) struct Promote {
    pub(super) fence: Fence,
    pub(super) group: Group,
    /// Whether this process knows that the last execution left no promotion under way.
    pub(super) is_at_rest: AtomicBool,
    pub(super) watch: Mutex<Watch>,
}

impl Promote {
    fn lost(&self, action: &Action) -> Result<Vec<MemberId>, PrepareRefused> {
        let lost = self.fence.targets(action)?;
        match lost.iter().find(|member| !self.group.members.contains(*member)) {
            Some(other) => Err(action
                .refuse_target(format!("{other} is not in [adapter.{}] members", self.group.name))),
            None => Ok(lost),
        }
    }

    pub(super) async fn survey(&self, lost: &[MemberId], deadline: Duration) -> ReplicationSurvey {
        ReplicationSurvey::take((&self.group, &self.fence), lost, deadline).await
    }

    /// Returns the next primary. A member that is one already counts only if an earlier failover
    /// from `lost` may have promoted it; this one then completes that failover.
    fn successor(
        &self,
        action: &Action,
        lost: &[MemberId],
        survey: &ReplicationSurvey,
    ) -> Result<MemberId, String> {
        survey.is_complete()?;
        let wanted = action.param(TO_PARAM);
        let Some(primary) = survey.primary()? else {
            let own = &self.fence.own;
            let is_own = self.group.is_local && survey.standbys().contains(&own);
            let wanted = wanted.or(is_own.then_some(own.as_str()));
            return survey.successor(wanted, self.group.max_lag).cloned();
        };
        let is_replaced = |member: &MemberId| {
            self.fence.isolation(member).is_some_and(|it| it.succession == Succession::Replaced)
        };
        if lost.iter().all(is_replaced) && wanted.is_none_or(|it| it == primary.as_str()) {
            return Ok(primary.clone());
        }
        Err(format!("{primary} is the primary, and this action does not fence it"))
    }

    /// Like [`Self::successor`], for the agent that executes.
    fn promotable(
        &self,
        action: &Action,
        lost: &[MemberId],
        survey: &ReplicationSurvey,
    ) -> Result<MemberId, String> {
        let next = self.successor(action, lost, survey)?;
        if self.group.is_local && next != self.fence.own {
            return Err(format!("only the agent of {next} can promote it; add --param to={next}"));
        }
        Ok(next)
    }

    async fn any_works(&self, members: &[MemberId]) -> Option<MemberId> {
        for member in members {
            if !self.fence.is_fenced(member) && self.fence.works(member, PROBE).await {
                return Some(member.clone());
            }
        }
        None
    }

    /// Returns whether one of `members` answers as a primary.
    async fn any_is_primary(&self, members: &[MemberId]) -> bool {
        for member in members {
            if self.group.driver.status(member, ASK).await.is_ok_and(|status| status.is_primary()) {
                return true;
            }
        }
        false
    }

    fn has_fences(&self, lost: &[MemberId]) -> Result<String, String> {
        // The target's own agent votes too, and has no use for its own device.
        let others = lost.iter().filter(|it| **it != self.fence.own && !self.fence.is_fenced(it));
        for member in others {
            self.fence.device(member)?;
            self.fence.check_confirmed(member).map_err(|why| attest_instead(member, &why))?;
        }
        Ok("each lost member is fenced or has a device".to_owned())
    }

    /// Checks that no standby still hears from a primary that a `failover` is about to power off.
    fn is_cut_off(
        &self,
        action: &Action,
        lost: &[MemberId],
        (survey, accepts): (&ReplicationSurvey, bool),
    ) -> Result<(), String> {
        let is_fenced = lost.iter().all(|member| self.fence.is_fenced(member));
        // Standbys may already follow the primary of an earlier attempt.
        if action.kind != Kind::Failover || is_fenced || survey.primary() != Ok(None) {
            return Ok(());
        }
        survey.is_silent(accepts, |_| true)
    }

    /// Returns the loss that the text of `action` states, or else the one that the charter allows.
    fn accepted_loss(&self, action: &Action) -> AcceptedLoss {
        let view = self.fence.agent.view();
        match (action.param(ACCEPT_LOSS_PARAM), view.history(), self.fence.agent.readings()) {
            (None, Some(log), Some(own)) => {
                AcceptedLoss::UpTo(log.charter().failover_loss(&own.cluster))
            }
            _ => AcceptedLoss::among(&action.params),
        }
    }

    /// Checks that the promotion of `next` loses no more than `action` accepts.
    async fn check_loss(
        &self,
        action: &Action,
        lost: &[MemberId],
        next: (&ReplicationSurvey, &MemberId),
    ) -> Result<(), Execution> {
        let loss = loss::measure((&self.group, &self.fence), lost, next).await;
        let accepted = self.accepted_loss(action);
        // The preflight of an irreversible kind has judged what is unknown, before the hosts went off.
        let is_judged = action.kind == Kind::ActivateRegion;
        if accepted.covers(Loss { has_unknown: loss.has_unknown && !is_judged, ..loss }) {
            return Ok(());
        }
        let why = format!(
            "nothing was promoted: {}; propose it again with --accept-loss {loss}",
            PreflightFailure::Loss { loss, accepted }
        );
        if lost.iter().all(|member| self.fence.is_fenced(member)) {
            let back = "or bring the primary back with an unisolate-member";
            return Err(Execution::refused(format!("{why}, {back}")));
        }
        Err(Execution::failed(why))
    }

    /// Makes the other standbys and the clients follow `next`, and says what was done.
    async fn regroup(
        &self,
        survey: &ReplicationSurvey,
        next: &MemberId,
        order: &Order,
    ) -> Result<String, String> {
        let (driver, mut standbys) = (&self.group.driver, survey.standbys());
        standbys.retain(|standby| *standby != next);
        // One standby's failure must keep neither the others nor the clients from the new primary.
        let (mut done, mut errors) = (vec![format!("promoted {next}")], Vec::new());
        for standby in &standbys {
            let standby = Standby::Running { member: standby, primary: next, pace: Pace::Usual };
            errors.extend(driver.follow(standby, &order.step()).await.err());
        }
        if let Some(route) = &self.group.route {
            errors.extend(route.switch(next, &order.step()).await.err());
        }
        match unblock(&self.group, survey, (next, &standbys), order).await {
            Ok(steps) => done.extend(steps),
            Err(why) => errors.push(why),
        }
        let done = done.join("; ");
        if errors.is_empty() {
            return Ok(done);
        }
        Err(format!("{done}, but {}; propose it again to complete it", errors.join("; ")))
    }

    /// Measures the preconditions, and returns them with the survey that they rest on.
    async fn examine(
        &self,
        action: &Action,
        deadline: Duration,
    ) -> Result<(Preflight, ReplicationSurvey), PrepareRefused> {
        let lost = self.lost(action)?;
        // A lost region may still answer here; the operators have decided to give it up.
        let probed = if action.kind == Kind::Failover { lost.as_slice() } else { &[] };
        let (survey, works, accepts) = tokio::join!(
            self.survey(&lost, deadline * 9 / 10),
            self.any_works(probed),
            self.fence.any_accepts(probed)
        );
        let is_down = match works {
            Some(member) => {
                Err(format!("{member} works; for a planned switchover, isolate it first"))
            }
            None => Ok("it is fenced, fails its probe, or is given up".to_owned()),
        };
        let is_silent = self.is_cut_off(action, &lost, (&survey, accepts));
        let next = self.successor(action, &lost, &survey);
        let preconditions = vec![
            self.fence.gates_hold(&lost),
            Precondition::of(PRIMARY_DOWN, is_down),
            Precondition::of(
                "wal-stopped",
                is_silent.map(|()| "no standby hears from it, or it is given up".to_owned()),
            ),
            Precondition::of("fence", self.has_fences(&lost)),
            Precondition::of("successor", next.map(|next| format!("{next} is next"))),
        ];
        Ok((Preflight::new(preconditions), survey))
    }

    /// Examines the action, and measures the data that it keeps.
    async fn forecast(
        &self,
        action: &Action,
        deadline: Duration,
    ) -> Result<(Preflight, ReplicationSurvey), PrepareRefused> {
        let lost = self.lost(action)?;
        // The executor computes the loss from the readings that it fetches after this.
        let _awaited = loss::final_readings((&self.group, &self.fence), &lost).await;
        // A standby without a primary may need dozens of requests to find the end of its log.
        let (mut preflight, mut survey) = self.examine(action, deadline.max(ASK)).await?;
        preflight.keeper = self.successor(action, &lost, &survey).ok();
        if let Some(next) = &preflight.keeper {
            survey.catch_up(&self.group, next).await;
            preflight.kept = survey.status(next).map(|status| status.reading.clone());
        }
        // It starts to write only after the fence, so it is no second writer.
        preflight.kept.iter_mut().for_each(|kept| kept.role = Some(Role::Follower));
        (preflight.position, preflight.members) = (survey.furthest(), survey.readings());
        Ok((preflight, survey))
    }

    /// Adds to the forecast what voters should know: the state of the devices, and warnings.
    async fn advise(
        &self,
        action: &Action,
        deadline: Duration,
    ) -> Result<(Preflight, ReplicationSurvey), PrepareRefused> {
        let lost = self.lost(action)?;
        let (mut preflight, survey) = self.forecast(action, deadline).await?;
        let works = preflight.preconditions.iter().any(|it| it.name == PRIMARY_DOWN && !it.holds());
        for member in &lost {
            let can_fence = self.fence.can_fence(member).await;
            preflight.preconditions.push(Precondition::of("device", can_fence));
        }
        let Some(next) = preflight.keeper.clone() else { return Ok((preflight, survey)) };
        if survey.standbys().contains(&&next) {
            let primary = lost.first().filter(|_| works);
            preflight.warnings = warnings(&self.group, &survey, (primary, &next), deadline).await;
        }
        // While the primary is down, no standby replicates.
        for (member, reading) in preflight.members.iter().filter(|_| works) {
            preflight.warnings.extend(reading.problem.iter().map(|why| format!("{member}: {why}")));
        }
        Ok((preflight, survey))
    }

    async fn run(&self, action: &Action, order: &Order) -> Result<String, Execution> {
        self.is_at_rest.store(true, SeqCst);
        let lost = self.lost(action).map_err(Execution::refused)?;
        let (survey, accepts) =
            tokio::join!(self.survey(&lost, ASK), self.fence.any_accepts(&lost));
        self.promotable(action, &lost, &survey).map_err(Execution::refused)?;
        self.is_cut_off(action, &lost, (&survey, accepts)).map_err(Execution::refused)?;
        self.fence.cut(&lost, order).await?;
        // Positions are final only now that the primary is off.
        let mut survey = self.survey(&lost, ASK).await;
        let next = self.promotable(action, &lost, &survey).map_err(Execution::failed)?;
        if survey.standbys().contains(&&next) {
            survey.catch_up(&self.group, &next).await;
            self.check_loss(action, &lost, (&survey, &next)).await?;
            self.is_at_rest.store(false, SeqCst);
            let promotion = self.group.driver.promote(&next, &order.step()).await;
            self.is_at_rest.store(matches!(promotion, Err(StepError::Failed(_))), SeqCst);
            promotion?;
        }
        self.regroup(&survey, &next, order).await.map_err(Execution::failed)
    }

    /// Checks that exactly one member is the primary, has the witness's data, and serves.
    async fn is_settled(
        &self,
        survey: &ReplicationSurvey,
        before: &Witness,
    ) -> Result<String, String> {
        survey.is_complete()?;
        let primary = survey.primary()?.ok_or("no member is the primary")?;
        let known = survey.status(primary).and_then(|it| Some((it, it.reading.position?)));
        let (leading, position) =
            known.ok_or_else(|| format!("the position of {primary} is unknown"))?;
        let least: u64 = before.get(POSITION).value().and_then(|it| it.parse().ok()).unwrap_or(0);
        if position.saturating_add(self.group.max_lag) < least {
            return Err(format!("{primary} is at {position}, behind the witness's {least}"));
        }
        serves(&self.group, (primary, leading), &survey.standbys(), ASK).await?;
        if let Some(route) = &self.group.route {
            route.leads_to(primary, ASK).await?;
        }
        Ok(format!("{primary} is the only primary, at {position} (witness {least})"))
    }
}

#[quorate_macros::async_impl]
impl Adapter for Promote {
    fn describe(&self) -> Description {
        Description {
            system: self.group.name.to_owned(),
            kinds: PARAMETERS.kinds.to_vec(),
            judges: vec![Kind::Failover],
            gaps: vec!["writes that no standby has received are lost in a failover".to_owned()],
        }
    }

    fn roles(&self) -> Roles<'_> {
        let is_member = self.group.members.contains(&self.fence.own);
        let reader: &dyn MemberReader = &*self.group.driver;
        let restarts: &dyn Operations = self;
        Roles {
            // A driver that sees no disk has nothing to check, and must not displace another judge.
            restarts: (is_member && self.group.reads_disks()).then_some(restarts),
            detector: Some(self),
            reader: is_member.then_some(reader),
            rehearsal: self.group.rehearsal.as_deref(),
            ..Roles::default()
        }
    }

    async fn probe(&self, _action: &Action, deadline: Duration) -> Observation {
        let survey = self.survey(&[], deadline).await;
        let primaries = match survey.primary() {
            Ok(found) => usize::from(found.is_some()),
            Err(_) => 2,
        };
        let mut signals =
            BTreeMap::from([("primaries".to_owned(), Measure::Value(primaries.to_string()))]);
        signals.extend(Observation::of(&survey.witness()).signals);
        Observation { signals }
    }

    async fn assess(&self, case: Case<'_>) -> Result<Assessment, PrepareRefused> {
        let Case { action, deadline, purpose, .. } = case;
        let (preflight, survey) = match purpose {
            Purpose::Prepare => self.examine(action, deadline).await?,
            Purpose::Execute => self.forecast(action, deadline).await?,
            Purpose::Preflight => self.advise(action, deadline).await?,
        };
        let furthest =
            survey.furthest().map_or(Measure::Absent, |it| Measure::Value(it.to_string()));
        let witness = survey.witness().with(POSITION, furthest);
        Ok(Assessment { witness, preflight, has_forecast: purpose != Purpose::Prepare })
    }

    fn device_time(&self, action: &Action) -> Duration {
        self.fence.device_time(&self.lost(action).unwrap_or_default())
    }

    async fn execute(&self, prepared: &Prepared, order: &Order) -> Execution {
        let acted = Box::pin(self.run(&prepared.action, order)).await;
        acted.map_or_else(|ended| ended, Execution::applied)
    }

    async fn verify(&self, prepared: &Prepared, deadline: Duration) -> MeasuredEffect {
        let wait = Wait::at_most(SETTLE.min(deadline / 2), POLL * 2);
        let lost = self.lost(&prepared.action).unwrap_or_default();
        let is_at_rest = self.is_at_rest.swap(false, SeqCst);
        let mut fences = Vec::new();
        for member in &lost {
            fences.push(self.fence.confirm(member).await);
        }
        let fenced = fences.into_iter().collect::<Result<Vec<_>, _>>().map(|all| all.join(", "));
        loop {
            let survey = self.survey(&lost, ASK).await;
            let has_primary = matches!(survey.primary(), Ok(Some(_)));
            let (effect, difference) = match (&fenced, survey.primary()) {
                (_, Err(why)) => (Effect::Harmful, why),
                (Err(why), _) if has_primary && self.any_is_primary(&lost).await => {
                    (Effect::Harmful, format!("two members are primaries; isolate one: {why}"))
                }
                (Err(why), _) if has_primary => {
                    (Effect::Ineffective, format!("a standby is promoted, but now {why}"))
                }
                (Err(why), _) => (Effect::Ineffective, format!("nothing was promoted: {why}")),
                (Ok(how), _) => match self.is_settled(&survey, &prepared.witness).await {
                    Ok(what) => (Effect::Effective, format!("{what}; {how}")),
                    Err(_) if wait.again().await => continue,
                    Err(why) => (Effect::Ineffective, why),
                },
            };
            // Another failover must not promote a second standby while the first may yet finish.
            if effect == Effect::Ineffective && !has_primary && !is_at_rest {
                let difference = format!("{difference}; a promotion may still be under way");
                return MeasuredEffect {
                    effect: Effect::Inconclusive,
                    after: survey.witness(),
                    difference,
                };
            }
            return MeasuredEffect { effect, after: survey.witness(), difference };
        }
    }

    async fn rollback(&self, _prepared: &Prepared, _order: &Order) -> Execution {
        Execution::refused("switching back is another failover")
    }
}
