//! The recovery of a guarded cluster: reads its state for the planner, and shows the plan.
//!
//! [`crate::incarnation`] recovers Quorate's own coordinators instead.

pub mod read;
mod restriction;
pub mod start;
mod ungated;
mod view;

use quorate_proto::pb::v1::{ClusterReading, ClusterStatus, ClusterVerdict, GetStatusResponse};
use quorate_proto::planner::plan;

pub use self::restriction::{Restriction, restrictions};
pub use self::ungated::ungated_hosts;
pub use self::view::{Action, Condition, Recovery, Step, Survivor};
use crate::failure::Failure;
use crate::session::Session;

/// Returns the advice for `cluster`, its members' conditions, and a verdict that fits both. There is no
/// advice if the cluster needs none, no step is known, or a settlement is open.
///
/// The advice follows the verdict in `listed`, so that both can be shown together. Its commands repeat
/// `context`, and name the cluster if `status` has several.
pub async fn examine(
    session: &Session,
    status: &GetStatusResponse,
    cluster: &ClusterStatus,
    listed: &[ClusterReading],
    context: Option<&str>,
) -> Result<(Option<Recovery>, Vec<Condition>, ClusterVerdict), Failure> {
    let state = Box::pin(read::shown_state(session, status, cluster, listed)).await?;
    let renderer = read::renderer(session, &state, context);
    let recovery = plan(&state).map(|plan| Recovery::of(&state, &plan, &renderer));
    Ok((recovery, Condition::all(&state), state.advised(&renderer)))
}

#[cfg(test)]
mod tests;
