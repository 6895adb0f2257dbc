//! The settlement of a log whose coordinators serve.

use quorate_attest::agent_statement::FactKind;
use quorate_attest::charter::Charter;
use quorate_attest::export::Root;
use quorate_attest::id::Origin;
use quorate_node::log::trust::{Accounts, Replay};
use quorate_proto::names::last;
use quorate_proto::pb::v1::GetStatusResponse;

use super::{AgentSurvey, Listing};
use crate::failure::{Failure, chain};
use crate::session::Session;
use crate::{amendment, audit};

/// The next step while a settlement is open.
pub const COMMAND: &str = quorate_proto::planner::SETTLE;

fn is_recovered(status: &GetStatusResponse) -> bool {
    status.origin.parse().is_ok_and(|origin: Origin| origin.incarnation.get() > 1)
}

/// Returns the ids of the agents that report a difference from a recovered log.
pub async fn open(session: &Session, status: &GetStatusResponse) -> Result<Vec<String>, Failure> {
    let mut agents = Vec::new();
    for cluster in status.clusters.iter().filter(|_| is_recovered(status)) {
        let facts = session.newest_facts(&cluster.name, "").await?;
        let reports = facts.iter().filter(|fact| fact.key == FactKind::Unsettled && fact.fresh);
        agents.extend(reports.map(|fact| last(&fact.agent).to_owned()));
    }
    Ok(agents)
}

/// Verifies the certified log, which must end under `charter`, and returns its registers.
///
/// # Errors
/// No coordinator answers, or the log does not verify.
pub async fn read(session: &Session, charter: &Charter) -> Result<Replay, Failure> {
    let mut verifier = quorate_coordinator::storage::replay::Replay::new(Root::OwnCharter);
    let (mut replay, mut read) = (Replay::default(), Ok(()));
    audit::export_to(session, &mut |bytes| {
        let pushed = verifier.push(bytes, |_, leaf| {
            if read.is_ok() {
                read = replay.push(leaf);
            }
        });
        pushed.map_err(|why| Failure::unverified(chain(&why)))
    })
    .await?;
    verifier.finish(audit::latest()?).map_err(|why| Failure::unverified(chain(&why)))?;
    read.map_err(|why| Failure::unverified(chain(&why)))?;
    if replay.history().is_some_and(|history| history.charter() == charter) {
        return Ok(replay);
    }
    Err(Failure::unverified("the certified log does not end under the charter in force")
        .help("repeat this command once `quorate status` shows a head of the newest epoch"))
}

/// Lists the differences, and returns the amendment that settles them unless there are none.
///
/// # Errors
/// `replay` is empty, a register to keep has no difference, or the result is no valid charter.
pub fn amendment(
    replay: &Replay,
    survey: &AgentSurvey,
) -> Result<(Listing, Option<Charter>), Failure> {
    let history = replay.history().ok_or_else(|| Failure::unverified("the log is empty"))?;
    Listing::compare(replay, survey, Accounts::default(), &amendment::next(history.charter())?)
}
