//! The calls of `Mailbox` that suspend, read and recover the coordinator's host.
//!
//! A suspension by order has five steps:
//!
//! 1. One operator signs an order for the coordinator's present nonce, so the order cannot be replayed after a
//!    restart. A coordinator with a quorum refuses it, and one without waits until that has lasted a while.
//! 2. The coordinator records the suspension, and closes its store.
//! 3. Each agent on the host verifies and records the order.
//! 4. Only then does the coordinator serve its collection. Operators sign a plan after reading it, so nothing on
//!    this host confirms the old incarnation after their signatures.
//! 5. Given a plan with enough signatures, the coordinator applies it and starts again.

use std::{fs::File, os::unix::fs::FileExt as _, sync::Arc, time::Duration};

use quorate_attest::{
    host_order::{HostAction, HostOrder},
    signed::Signed,
};
use quorate_proto::{
    boot_wait::HostFile,
    error_code::ErrorCode,
    pb::v1::{self as pb, HostStatus, RecoveryStage},
    problem::Problem,
};
use tokio::time::Instant;
use tonic::Status;

use super::MailboxService;
use crate::{
    replica::{error::malformed, handle::Handle},
    storage::suspension,
    tasks::suspension::Suspension,
};

/// The time without a quorum before a suspension. It outlasts a start and an election.
const ALONE_FOR: Duration = Duration::from_secs(3);
/// The most bytes of a collection in one answer.
const PART_BYTES: usize = 1 << 20;

/// The state of the process behind the mailbox.
#[derive(Clone)]
pub(crate) enum Mode {
    /// Its store is open.
    Running {
        handle: Handle,
        since: Instant,
    },
    Suspended(Arc<Suspension>),
}

fn refused(field: &str, message: String) -> Status {
    Problem::new(ErrorCode::ExpectationFailed, message).with("field", field).into()
}

/// Builds a refusal after which clients try again by themselves.
fn not_yet(message: String) -> Status {
    Problem::new(ErrorCode::NoQuorum, message).retry_after(Duration::from_millis(250)).into()
}

impl MailboxService {
    /// Returns the host's state, without its aborts.
    pub(super) fn state(&self) -> pb::InspectRecoveryResponse {
        let report = self.wait.report();
        let (status, pb::HostReport { origin, nonce, message, .. }) = (report.status(), report);
        let mut state = pb::InspectRecoveryResponse { origin, nonce, ..Default::default() };
        let stage = match &self.mode {
            Mode::Suspended(suspension) => {
                state.nonce = suspension.order.nonce.to_string();
                state.obstacle = suspension.obstacle().unwrap_or_default();
                let progress = suspension.progress.borrow();
                state.old_quorum = progress.old_quorum.clone().unwrap_or_default();
                if progress.is_collected {
                    RecoveryStage::Collected
                } else {
                    RecoveryStage::Collecting
                }
            }
            Mode::Running { .. } if status == HostStatus::Suspended => {
                let record = HostFile::new(&self.data_dir).read().ok().flatten();
                let nonce = record.and_then(|it| it.suspension);
                state.nonce = nonce.map(|it| it.to_string()).unwrap_or_default();
                RecoveryStage::Collecting
            }
            Mode::Running { .. } if status == HostStatus::Retired => {
                state.obstacle = message;
                RecoveryStage::Retired
            }
            // A single coordinator is its own quorum, even before it has elected itself.
            Mode::Running { handle, .. }
                if handle.may_be_behind() && self.charter().coordinator.len() > 1 =>
            {
                RecoveryStage::Alone
            }
            Mode::Running { .. } => RecoveryStage::InQuorum,
        };
        state.set_stage(stage);
        state
    }

    /// Verifies an order and carries it out.
    pub(super) async fn obey(&self, note: Vec<u8>) -> Result<(), Status> {
        let (id, charter) = (self.id, self.charter());
        let signed = Signed::<HostOrder>::parse(&note).map_err(|why| malformed("order", why))?;
        signed.check_signer(&charter).map_err(|why| malformed("order", why))?;
        let HostOrder { origin, coordinator, action, nonce } = signed.statement.clone();
        if action == HostAction::Abort && suspension::abort(&self.data_dir, nonce).is_some() {
            return Ok(());
        }
        let turn = Arc::clone(&self.letters).lock_owned().await;
        let state = self.state();
        if origin != charter.origin || coordinator != id || state.nonce.parse().ok() != Some(nonce)
        {
            let what = format!(
                "the order is for another host, or coordinator {id} has restarted since it was \
                 signed; repeat the command"
            );
            return Err(refused("nonce", what));
        }
        let stage = state.stage();
        tracing::warn!(order = ?String::from_utf8_lossy(&note), ?stage, "received an order");
        match (action, &self.mode, stage) {
            (HostAction::Suspend, _, RecoveryStage::Collecting | RecoveryStage::Collected) => {
                Ok(())
            }
            (HostAction::Suspend, Mode::Running { handle, since }, RecoveryStage::Alone) => {
                if handle.age().min(since.elapsed()) < ALONE_FOR {
                    return Err(not_yet(format!("coordinator {id} still looks for its quorum")));
                }
                let data_dir = self.data_dir.clone();
                let begin = move || {
                    let _turn = turn;
                    suspension::begin(&data_dir, &signed, &charter)
                };
                self.on_disk(begin).await
            }
            (_, _, RecoveryStage::Retired) => Err(refused("stage", state.obstacle)),
            (HostAction::Suspend, _, _) => {
                let what = format!(
                    "coordinator {id} has a quorum, so it refuses to suspend; `quorate status` \
                     shows the next step"
                );
                Err(refused("stage", what))
            }
            (HostAction::Abort, Mode::Suspended(suspension), _) => {
                drop(turn);
                suspension.abort().await.map_err(|why| refused("order", why))
            }
            (HostAction::Abort, _, _) => Err(self.no_collection()),
        }
    }

    /// Builds the refusal of a call that comes before the suspension is complete, or after its end.
    fn no_collection(&self) -> Status {
        let (id, state) = (self.id, self.state());
        if state.stage() == RecoveryStage::Collecting {
            return not_yet(format!("coordinator {id} is being suspended"));
        }
        let what =
            format!("coordinator {id} is not suspended; `quorate status` shows the next step");
        refused("stage", what)
    }

    pub(super) async fn collection_from(&self, offset: u64) -> Result<Vec<u8>, Status> {
        let file = File::open(self.data_dir.join(suspension::COLLECTION));
        let has_ended = suspension::order(&self.data_dir).is_none();
        if has_ended || self.state().stage() != RecoveryStage::Collected {
            return Err(self.no_collection());
        }
        let read = move || {
            let (file, mut part) = (file?, vec![0; PART_BYTES]);
            let length = file.read_at(&mut part, offset.min(file.metadata()?.len()))?;
            part.truncate(length);
            Ok(part)
        };
        self.on_disk(read).await
    }

    pub(super) async fn apply(&self, request: pb::ApplyPlanRequest) -> Result<(), Status> {
        let pb::ApplyPlanRequest { plan, origin, source } = request;
        match &self.mode {
            Mode::Suspended(suspension) => {
                suspension.apply(plan, source).await.map_err(|why| refused("plan", why))
            }
            Mode::Running { .. } if self.state().origin == origin => Ok(()),
            Mode::Running { .. } => Err(self.no_collection()),
        }
    }
}
