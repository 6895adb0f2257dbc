//! Has stopped members' disks read before a command compares them.
//!
//! A system file's command for a stopped member may write, so agents run it only on request. The dry run
//! of a rejoin is such a request: it opens no proposal, and every coordinator's version passes it on.

use std::time::Duration;

use quorate_attest::charter::Charter;
use quorate_attest::id::ClusterId;
use quorate_attest::remediation::Kind;
use quorate_platform::wait::Wait;
use quorate_proto::planner::Member;

use super::console::Console;
use crate::advice::read;
use crate::failure::Failure;
use crate::proposal::preflight::{DryRun, LOOK};
use crate::proposal::{Draft, open_draft};
use crate::session::Session;
use crate::signing::sentence;

/// The time in which an agent's new reading reaches the coordinators.
const REPORT_MAX: Duration = Duration::from_secs(3);

/// Asks for the disks of the members for which `is_due` holds, and returns whether there were any.
/// The results are in the members' next readings.
pub(super) async fn read_disks(
    session: &Session,
    charter: &Charter,
    cluster: &ClusterId,
    is_due: fn(&Member) -> bool,
    console: &dyn Console,
) -> Result<bool, Failure> {
    let needs_request = charter
        .cluster(cluster)
        .is_some_and(|line| read::system(line.adapter.as_str()).reads_on_request);
    let Some(identity) = session.identity.as_ref().filter(|_| needs_request) else {
        return Ok(false);
    };
    let list_due = || async {
        let mut members = Box::pin(read::state(session, charter, cluster)).await?.members;
        members.retain(|member| member.has_agent() && is_due(member));
        Ok::<_, Failure>(members)
    };
    let due = list_due().await?;
    let Some(first) = due.first() else { return Ok(false) };
    let names = Vec::from_iter(due.iter().map(|member| member.id.as_str())).join(", ");
    console.explain(&format!("waiting: the disks of {names} are being read"));

    let target = format!("member:{}", first.id);
    let target = target.parse().map_err(|why| Failure::usage(format!("{target}: {why}")))?;
    let reason = sentence("--reason", "read the disks", charter)?;
    let mut draft = Draft::new(Kind::Readmit, target, cluster.clone(), reason);
    draft.executors = due.iter().map(|member| member.status.agent.clone()).collect();
    let proposal = open_draft(draft, charter, identity.key_name())?;
    Box::pin(DryRun::ask(session, charter, &proposal, |_| {})).await?;

    let wait = Wait::at_most(REPORT_MAX, LOOK);
    while !list_due().await?.is_empty() && wait.again().await {}
    Ok(true)
}
