//! The recovery of a guarded cluster: reads its state for the planner, and shows the plan.
//!
//! [`crate::incarnation`] recovers Quorate's own coordinators instead.

pub(crate) mod compat;
pub mod read;
mod restriction;
mod start_plan;
mod ungated;
mod view;

/// Plans a first or cold start from the readings and the log.
///
/// A plan binds nothing: the coordinators and the survivor's agent check the proposal again.
pub mod start {
    pub use crate::advice::compat::{Need, Past, Survey};
    pub use crate::advice::start_plan::{Choices, Part, Plan};
}

use quorate_proto::pb::v1::{ClusterReading, ClusterStatus, GetStatusResponse};
use quorate_proto::planner::plan;

pub use self::restriction::{Restriction, in_context, restrictions, restrictions_by};
pub use self::ungated::ungated_hosts;
pub use self::view::{Action, Condition, Recovery, Step, Survivor};
use crate::failure::Failure;
use crate::session::Session;

/// Returns the advice for `cluster`, or `None` if it needs none or no step is known.
/// An open settlement also withholds it.
///
/// Suggested commands repeat `context`, and name the cluster if `status` has several.
pub async fn advise(
    session: &Session,
    status: &GetStatusResponse,
    cluster: &ClusterStatus,
    context: Option<&str>,
) -> Result<Option<Recovery>, Failure> {
    let listed = session.client.cluster_readings().await.unwrap_or_default();
    Box::pin(advise_by(session, status, cluster, &listed, context)).await
}

/// Like [`advise`], but follows the verdict in `listed`, so that both can be shown together.
pub async fn advise_by(
    session: &Session,
    status: &GetStatusResponse,
    cluster: &ClusterStatus,
    listed: &[ClusterReading],
    context: Option<&str>,
) -> Result<Option<Recovery>, Failure> {
    Ok(Box::pin(examine(session, status, cluster, listed, context)).await?.0)
}

/// Like [`advise_by`], and also returns the members' conditions.
pub async fn examine(
    session: &Session,
    status: &GetStatusResponse,
    cluster: &ClusterStatus,
    listed: &[ClusterReading],
    context: Option<&str>,
) -> Result<(Option<Recovery>, Vec<Condition>), Failure> {
    let state = Box::pin(read::shown_state(session, status, cluster, listed)).await?;
    let render = |plan| Recovery::of(&state, &plan, &read::renderer(session, &state, context));
    Ok((plan(&state).map(render), Condition::all(&state)))
}

#[cfg(test)]
mod tests;
