//! The adapter for `declare-dead`, which is the same for every system.

use std::sync::Arc;
use std::time::Duration;

use quorate_attest::id::ProposalId;
use quorate_attest::remediation::Kind;
use quorate_member::host::disk_lock::DiskLock;
use quorate_member::primitive::alone::{Attempt, Depth, Occasion, restores};
use quorate_member::primitive::system::Survival;
use quorate_member::primitive::{Action, Observation, PrepareRefused};

use super::old_data::OldData;
use super::reseat::is_reseat;
use super::restore::Restores;
use super::survivor::Survivor;
use crate::action::role::Roles;
use crate::action::{
    Adapter, Assessment, Case, Description, Execution, MeasuredEffect, Order, PermitOffers,
    Prepared, Purpose,
};
use crate::observe::agent_state::AgentState;
use crate::remediations::data::Directory;

/// The time limit of one call after the examination, unless the system has its own.
const ASK: Duration = Duration::from_secs(1);

/// A system's primitives, with all that the procedure needs of the host.
#[derive(Debug)]
pub(crate) struct Declaration {
    pub(crate) alone: Survival,
    pub(crate) agent: AgentState,
    pub(crate) permits: PermitOffers,
    pub(crate) restores: Restores,
    /// The operator's program behind the primitives, if they are not Quorate's own.
    pub(crate) program: Option<Arc<dyn Adapter>>,
}

impl Declaration {
    fn survivor(&self, action: &Action) -> Survivor<'_> {
        let old = if self.alone.settings.restored_log_bytes.is_some() && restores(action) {
            OldData::Replaced(Directory::new(&self.alone.copies.data_dir))
        } else {
            OldData::Copied(&self.alone.copies)
        };
        Survivor {
            system: &*self.alone.system,
            settings: &self.alone.settings,
            member: &self.alone.member,
            service: self.alone.service.as_ref(),
            copies: &self.alone.copies,
            agent: &self.agent,
            permits: &self.permits,
            lineage: &self.alone.lineage,
            restores: &self.restores,
            old,
            ask: self.alone.settings.ask.unwrap_or(ASK),
        }
    }

    fn examiner(&self, action: &Action, deadline: Duration) -> Survivor<'_> {
        // Whatever is asked first and whatever next, all of it stays within the deadline.
        Survivor { ask: self.alone.settings.ask.unwrap_or(deadline / 3), ..self.survivor(action) }
    }
}

#[quorate_macros::async_impl]
impl Adapter for Declaration {
    fn describe(&self) -> Description {
        Description::judging("declaration", &[Kind::DeclareDead], &[])
    }

    fn is_built_in(&self, _action: &Action) -> bool {
        self.program.is_none()
    }

    fn roles(&self) -> Roles<'_> {
        Roles { alone: Some(&self.alone.settings), ..Roles::default() }
    }

    async fn probe(&self, action: &Action, deadline: Duration) -> Observation {
        if let Some(program) = &self.program {
            return program.probe(action, deadline).await;
        }
        let attempt = Attempt::new(action.clone());
        Observation::of(
            &self.alone.system.observe(&attempt, Depth::Status, deadline).await.measures,
        )
    }

    async fn assess(&self, case: Case<'_>) -> Result<Assessment, PrepareRefused> {
        let Case { action, deadline, purpose, .. } = case;
        let occasion =
            if purpose == Purpose::Preflight { Occasion::Preflight } else { Occasion::Prepare };
        let survivor = self.examiner(action, deadline);
        let (witness, preflight) = survivor.examine(action, occasion, deadline).await?;
        // Some systems read the kept data only for a preflight.
        Ok(Assessment { witness, has_forecast: preflight.kept.is_some(), preflight })
    }

    async fn execute(&self, prepared: &Prepared, order: &Order) -> Execution {
        let survivor = self.survivor(&prepared.action);
        let done =
            DiskLock::during(self.alone.disk.as_ref(), survivor.execute(prepared, order)).await;
        self.restores.progress.clear();
        done
    }

    async fn verify(&self, prepared: &Prepared, deadline: Duration) -> MeasuredEffect {
        let survivor = self.survivor(&prepared.action);
        if is_reseat(&prepared.action) {
            return survivor.verify_reseat(prepared, deadline).await;
        }
        survivor.verify(prepared, deadline).await
    }

    async fn clean_up(&self, prepared: &Prepared) {
        let survivor = self.survivor(&prepared.action);
        DiskLock::during(self.alone.disk.as_ref(), survivor.clean_up(prepared)).await;
    }

    fn starts_alone(&self, action: &Action) -> bool {
        !is_reseat(action) && self.alone.settings.procedure_for(action).is_none()
    }

    fn copies(&self, kind: Kind) -> bool {
        kind == Kind::DeclareDead
    }

    async fn bytes_to_copy(&self, action: &Action) -> Option<u64> {
        self.survivor(action).bytes_to_copy(action).await
    }

    async fn while_waiting(&self, action: &Action, proposal: ProposalId, within: Duration) {
        if self.alone.copies.is_new_wait(proposal) {
            Box::pin(self.survivor(action).prepare_copy(action, proposal, within)).await;
        }
    }

    fn device_time(&self, _action: &Action) -> Duration {
        self.alone.settings.extra_time
    }

    fn progress(&self) -> Option<String> {
        self.restores.progress.now()
    }

    async fn rollback(&self, prepared: &Prepared, order: &Order) -> Execution {
        let survivor = self.survivor(&prepared.action);
        if is_reseat(&prepared.action) {
            return survivor.roll_back_reseat(&prepared.action).await;
        }
        DiskLock::during(self.alone.disk.as_ref(), survivor.roll_back(prepared, order)).await
    }

    async fn verify_rollback(
        &self,
        prepared: &Prepared,
        proposal: &ProposalId,
        _deadline: Duration,
    ) -> MeasuredEffect {
        let survivor = self.survivor(&prepared.action);
        if is_reseat(&prepared.action) {
            return survivor.verify_reseat_back(&prepared.action).await;
        }
        survivor.verify_roll_back(prepared, proposal).await
    }
}
