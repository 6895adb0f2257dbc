//! `isolate-member` and `unisolate-member`.
//!
//! The member's own agent stops and starts it. Any other agent switches its fencing device.

use std::time::Duration;

use quorate_attest::agent_statement::Effect;
use quorate_attest::id::MemberId;
use quorate_attest::mutant;
use quorate_attest::preflight::forgoes_copy;
use quorate_attest::reading::{Reading, Role};
use quorate_attest::remediation::Kind;
use quorate_member::copies::space::Space;
use quorate_member::copies::{Copies, name_of};
use quorate_member::host::start_lock;
use quorate_member::primitive::failover::GATE_PARAM;
use quorate_member::primitive::{
    Action, Measure, Observation, Parameter, Parameters, Precondition, Preflight, PrepareRefused,
    Witness,
};
use quorate_member::replication::{Group, Standby};
use quorate_member::service::Service;
use quorate_platform::wait::Wait;

use super::device::Power;
use super::fence::{Fence, POLL};
use super::group::{at_risk, can_demote, can_start, serves};
use super::survey::ReplicationSurvey;
use crate::action::fencing::{self, ATTEST_PARAM};
use crate::action::{
    Adapter, Assessment, Case, Description, Execution, MeasuredEffect, Order, Prepared, Purpose,
};
use crate::log::trust::Succession;
use crate::remediations::data::estimate;
use crate::remediations::declare::check_copy_param;
use crate::state::returning;

pub(crate) const PARAMETERS: Parameters = Parameters {
    kinds: &[Kind::IsolateMember, Kind::UnisolateMember],
    known: &[
        Parameter::required(
            Kind::IsolateMember,
            GATE_PARAM,
            "`closed`: the member stays stopped until an unisolate-member",
        ),
        Parameter::optional(
            Kind::IsolateMember,
            ATTEST_PARAM,
            "how two operators know that its host is powered off, if no device can tell",
        ),
    ],
    hands_on: false,
};

/// The time limit of one probe or status request.
const ASK: Duration = Duration::from_secs(5);
/// The time limit of the probe for a witness.
const GLANCE: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Isolate {
    pub(super) fence: Fence,
    pub(super) service: Option<Service>,
    /// The primary and standbys that this agent's member belongs to.
    pub(super) group: Option<Group>,
}

/// The way in which the own member returns.
enum Return<'a> {
    Unchanged,
    /// As a standby of the member that answers as the primary.
    Demoted(&'a Group, Option<MemberId>),
}

impl Isolate {
    fn member(&self, action: &Action) -> Result<MemberId, PrepareRefused> {
        if action.kind == Kind::IsolateMember {
            self.fence.targets(action)?;
        }
        check_copy_param(action)?;
        fencing::target_member(action)
            .ok_or_else(|| action.refuse_target("the target must be member:NAME"))
    }

    fn service(&self) -> Result<&Service, String> {
        let missing = "this agent has no [member_process], [adapter.systemd] unit or [adapter.service]; \
                       add one, or name another agent with --executor";
        self.service.as_ref().ok_or_else(|| missing.to_owned())
    }

    fn succession(&self, member: &MemberId) -> Succession {
        self.fence.isolation(member).map_or(Succession::None, |it| it.succession)
    }

    async fn measure(&self, member: &MemberId) -> Witness {
        let works = if self.fence.works(member, GLANCE).await { "yes" } else { "no" };
        Witness::default().with("answers", Measure::Value(works.to_owned()))
    }

    /// Checks, without any effect, that this agent can execute `action`.
    async fn can_execute(&self, action: &Action, member: &MemberId) -> Result<String, String> {
        let is_own = *member == self.fence.own;
        if action.kind == Kind::IsolateMember {
            return if is_own {
                let can_stop = self.service()?.remains.can_stop().await;
                can_stop.map(|()| format!("this agent stops {member}"))
            } else if fencing::is_attested(action) {
                self.fence.is_gone(member).await.map(|()| "operators attest it".to_owned())
            } else {
                self.fence.can_fence(member).await
            };
        }
        if is_own {
            self.service()?;
            let how = match self.way_back().await? {
                Return::Unchanged => format!("this agent starts {member}"),
                Return::Demoted(..) => format!("this agent starts {member} as a standby"),
            };
            if let Some(group) = &self.group {
                can_start(group).await?;
            }
            return Ok(how);
        }
        let advice = "power its host on, which leaves its gate closed, and propose this again \
                      when its agent runs";
        if self.succession(member) != Succession::None {
            return Err(format!("only the agent of {member} can make it a standby; {advice}"));
        }
        self.fence.check_host(member).map_err(|why| format!("{why}; or {advice}"))?;
        let no_device = |_| format!("this agent has no fencing device for {member}; {advice}");
        let device = self.fence.device(member).map_err(no_device)?;
        Ok(format!("{} reports {member} as {}", device.name(), device.status().await?))
    }

    async fn way_back(&self) -> Result<Return<'_>, String> {
        let own = &self.fence.own;
        match (self.succession(own), &self.group) {
            (Succession::None, _) | (Succession::Missed, None) => Ok(Return::Unchanged),
            (Succession::Replaced, None) => Err(format!(
                "{own} was replaced and may return only as a standby; give its agent \
                 [adapter.postgres], or [adapter.failover] with `demote`"
            )),
            (Succession::Missed | Succession::Replaced, Some(group)) => {
                let survey =
                    ReplicationSurvey::take((group, &self.fence), std::slice::from_ref(own), ASK)
                        .await;
                let primary = survey.primary()?;
                can_demote(group, primary)?;
                Ok(Return::Demoted(group, primary.cloned()))
            }
        }
    }

    /// Returns the reading of `primary`, and the copies of the own member if following that one may
    /// discard data.
    async fn at_risk(
        group: &Group,
        primary: Option<&MemberId>,
    ) -> Result<(Option<Reading>, Option<Copies>), String> {
        let reading = match primary {
            Some(primary) => Some(group.driver.status(primary, ASK).await?.reading),
            None => None,
        };
        let copies = at_risk(group, reading.as_ref()).await?;
        Ok((reading, copies.filter(|_| !mutant::is("demotion-keeps-no-copy"))))
    }

    /// Adds the data that a demotion of the own member keeps, and the room for a copy of its present data. Returns
    /// the work of that copy.
    async fn forecast(&self, action: &Action, found: &mut Preflight) -> Result<u64, String> {
        let is_own_return = action.kind == Kind::UnisolateMember
            && fencing::target_member(action).as_ref() == Some(&self.fence.own);
        if !is_own_return {
            return Ok(0);
        }
        let Return::Demoted(group, primary) = self.way_back().await? else { return Ok(0) };
        let (reading, copies) = Self::at_risk(group, primary.as_ref()).await?;
        if let Some(reading) = reading.filter(|_| group.reads_disks()) {
            found.kept = Some(Reading { role: Some(Role::Follower), ..reading });
            (found.keeper, found.replaces_data) = (primary, true);
        }
        let Some(copies) = copies.filter(|_| !forgoes_copy(&action.params)) else { return Ok(0) };
        let folder = copies.forensic_dir.display().to_string();
        let space = Space::of(Ok(copies)).await;
        space.add_figures_to(found);
        let work = space.work().unwrap_or(0);
        found.estimate = Some(estimate(work));
        space.fits()?;
        found
            .warnings
            .push(format!("its data may be a last copy, and is first copied to {folder}"));
        Ok(work)
    }

    /// Copies the own stopped member's data if following `primary` may discard any. Returns the clause
    /// that names the copy.
    async fn keep_copy(
        group: &Group,
        primary: Option<&MemberId>,
        order: &Order,
    ) -> Result<String, String> {
        let (_, Some(copies)) = Self::at_risk(group, primary).await? else {
            return Ok(String::new());
        };
        let keep = copies.keep(&order.proposal, order.copy + order.deadline / 4);
        let kept = order.unless_abandoned(keep).await.ok_or("abandoned during the copy")?;
        kept.map_err(|why| format!("its data is unchanged, because no copy was made: {why}"))?;
        let copy = copies.forensic_dir.join(name_of(&order.proposal)).join("data");
        Ok(format!("; the old data is in {}", copy.display()))
    }

    /// Checks that the own member neither runs nor is passing its gate.
    async fn is_stopped(&self) -> Result<String, String> {
        let own = &self.fence.own;
        let is_quiet = start_lock::nobody_starts(self.fence.agent.data_dir()?).unwrap_or(false);
        if !is_quiet || self.service()?.is_starting_or_running().await {
            return Err(format!("{own} is running or starting"));
        }
        // A process that the agent cannot find may still run, so its address must confirm the stop.
        if self.service()?.remains.check().await.map_err(|why| format!("{own}: {why}"))? {
            return Ok(format!("{own} is stopped, and its address refuses connections"));
        }
        Err(format!("the stop of {own} is unconfirmed; it needs a `probe.address` with a port"))
    }

    async fn stop(&self, order: &Order) -> Result<(), String> {
        let wait = Wait::at_most(ASK, POLL);
        loop {
            self.service()?.stop_within(order.deadline / 2).await?;
            let stopped = self.is_stopped().await;
            if stopped.is_ok() || !wait.again().await {
                return stopped.map(drop);
            }
        }
    }

    /// Starts the own member, if need be as a standby. Returns the clause that names a copy of its data.
    async fn bring_back(&self, action: &Action, order: &Order) -> Result<String, String> {
        let mut kept = String::new();
        if let Return::Demoted(group, primary) = self.way_back().await? {
            self.stop(order).await?;
            if !forgoes_copy(&action.params) {
                kept = Self::keep_copy(group, primary.as_ref(), order).await?;
            }
            let own = Standby::Stopped { primary: primary.as_ref() };
            let demoted = group.driver.follow(own, &order.step()).await;
            demoted.map_err(|why| why + &kept)?;
        }
        self.start(order).await.map_err(|why| why + &kept)?;
        Ok(kept)
    }

    async fn start(&self, order: &Order) -> Result<(), String> {
        let (data_dir, proposal) = (self.fence.agent.data_dir()?.to_owned(), order.proposal);
        let allow = move || returning::allow(&data_dir, &proposal);
        let allowed =
            quorate_platform::blocking::run(allow).await.map_err(|why| why.to_string())?;
        allowed.map_err(|why| why.to_string())?;
        let service = self.service()?;
        if service.is_starting_or_running().await { Ok(()) } else { service.start().await }
    }

    async fn run(&self, action: &Action, order: &Order) -> Result<String, Execution> {
        let member = self.member(action).map_err(Execution::refused)?;
        let mut how = self.can_execute(action, &member).await.map_err(Execution::refused)?;
        match (action.kind == Kind::IsolateMember, member == self.fence.own) {
            (true, true) => self.stop(order).await.map_err(Execution::failed)?,
            (true, false) if fencing::is_attested(action) => {}
            (true, false) => self.fence.cut(&[member], order).await?,
            (false, true) => {
                how += &self.bring_back(action, order).await.map_err(Execution::failed)?
            }
            (false, false) => {
                let device = self.fence.device(&member).map_err(Execution::refused)?;
                device.switch(Power::On, order).await.map_err(Execution::failed)?;
            }
        }
        Ok(format!("before: {how}"))
    }

    /// Checks that the own member works again, and after a failover as a standby.
    async fn is_back(&self) -> Result<String, String> {
        let own = &self.fence.own;
        if self.fence.is_healthy(own, ASK).await == Some(false) {
            return Err(format!("{own} does not pass its probe; read its log"));
        }
        let Return::Demoted(group, primary) = self.way_back().await? else {
            return Ok(format!("{own} runs again"));
        };
        if group.driver.status(own, ASK).await?.is_primary() {
            self.service()?.kill().await?;
            return Err(format!("{own} started as a primary and was killed; check `demote`"));
        }
        if let Some(primary) = &primary {
            let leading = group.driver.status(primary, ASK).await?;
            serves(group, (primary, &leading), &[own], ASK).await?;
        }
        Ok(format!("{own} runs as a standby"))
    }

    async fn await_return(&self, limit: Duration) -> Result<String, String> {
        let wait = Wait::at_most(limit, POLL * 2);
        loop {
            if !self.service()?.is_starting_or_running().await {
                return Err(format!("{} does not run; read its log", self.fence.own));
            }
            let why = match self.is_back().await {
                Ok(fact) => return Ok(fact),
                Err(why) => why,
            };
            if !self.service()?.is_starting_or_running().await || !wait.again().await {
                return Err(why);
            }
            tracing::debug!(why, "the member is not back yet");
        }
    }

    async fn effect(&self, action: &Action, limit: Duration) -> Result<String, String> {
        let member = self.member(action).map_err(|why| why.to_string())?;
        match (action.kind == Kind::IsolateMember, member == self.fence.own) {
            (true, true) => self.is_stopped().await,
            (true, false) if fencing::is_attested(action) => {
                let how = format!("operators attest that {member} is off, and it does not answer");
                self.fence.is_gone(&member).await.map(|()| how)
            }
            (true, false) => self.fence.confirm(&member).await,
            (false, true) => self.await_return(limit).await,
            (false, false) => match self.fence.device(&member)?.status().await? {
                Power::On => Ok(format!("{member} is powered on, and may start")),
                Power::Off => Err(format!("{member} is still powered off")),
            },
        }
    }
}

#[quorate_macros::async_impl]
impl Adapter for Isolate {
    fn describe(&self) -> Description {
        let gap = "only a start behind `quorate gate` is refused to an isolated member";
        Description::judging("fence", PARAMETERS.kinds, &[gap])
    }

    async fn probe(&self, action: &Action, _deadline: Duration) -> Observation {
        match fencing::target_member(action) {
            Some(member) => Observation::of(&self.measure(&member).await),
            None => Observation::of(&Witness::default()),
        }
    }

    /// Observers call this too, so only a preflight checks what the executor needs.
    async fn assess(&self, case: Case<'_>) -> Result<Assessment, PrepareRefused> {
        let member = self.member(case.action)?;
        let condition = if case.action.kind == Kind::IsolateMember {
            self.fence.gates_hold(std::slice::from_ref(&member))
        } else {
            let isolation = self.fence.isolation(&member);
            let fact = isolation.map(|it| format!("decision {} closed its gate", it.decision));
            Precondition::of("isolated", fact.ok_or_else(|| format!("{member} is not isolated")))
        };
        let (witness, mut found) = (self.measure(&member).await, Preflight::new(vec![condition]));
        if case.purpose == Purpose::Preflight {
            let means = self.can_execute(case.action, &member).await;
            if means.is_ok()
                && let Err(why) = Box::pin(self.forecast(case.action, &mut found)).await
            {
                found.preconditions.push(Precondition::of("last-copy", Err(why)));
            }
            found.preconditions.push(Precondition::of("means", means));
        }
        Ok((witness, found).into())
    }

    fn copies(&self, kind: Kind) -> bool {
        kind == Kind::UnisolateMember && self.group.is_some()
    }

    async fn bytes_to_copy(&self, action: &Action) -> Option<u64> {
        Box::pin(self.forecast(action, &mut Preflight::default())).await.ok()
    }

    fn device_time(&self, action: &Action) -> Duration {
        let member = fencing::target_member(action).filter(|_| !fencing::is_attested(action));
        self.fence.device_time(member.as_slice())
    }

    async fn execute(&self, prepared: &Prepared, order: &Order) -> Execution {
        let acted = Box::pin(self.run(&prepared.action, order)).await;
        acted.map_or_else(|ended| ended, Execution::applied)
    }

    async fn verify(&self, prepared: &Prepared, deadline: Duration) -> MeasuredEffect {
        let (effect, difference) =
            match Box::pin(self.effect(&prepared.action, deadline * 3 / 4)).await {
                Ok(what) => (Effect::Effective, what),
                Err(why) => (Effect::Ineffective, why),
            };
        let after = match fencing::target_member(&prepared.action) {
            Some(member) => self.measure(&member).await,
            None => Witness::default(),
        };
        MeasuredEffect { effect, after, difference }
    }

    async fn rollback(&self, _prepared: &Prepared, _order: &Order) -> Execution {
        Execution::refused("only an unisolate-member opens the gate")
    }
}
