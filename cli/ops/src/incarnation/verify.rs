//! `recover verify`: checks that the coordinators certify a recovered log.

use quorate_attest::agent_statement::FactKind;
use quorate_attest::certificate::judge_freshness;
use quorate_attest::export::Root;
use quorate_attest::leaf::Leaf;
use quorate_coordinator::storage::replay::Replay;
use serde::Serialize;

use super::plan_file::IncarnationPlan;
use super::report::{OpenSlot, tombstones};
use crate::failure::{Failure, chain};
use crate::session::Session;
use crate::{audit, clock, files};

/// The state of a recovered log.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Verified {
    /// The origin in force.
    pub origin: String,
    /// The epoch in force.
    pub epoch: u64,
    /// The number of entries kept from the earlier incarnation.
    pub kept: u64,
    /// The number of certified entries.
    pub size: u64,
    /// Whether the log was compared with the context's charter.
    pub pinned: bool,
    /// The coordinators' ids.
    pub coordinators: Vec<u64>,
    /// The agents that have sent an observation under the new origin.
    pub agents_following: Vec<String>,
    /// The other agents.
    pub agents_silent: Vec<String>,
    /// The agents that have verified changes which the log lacks.
    pub agents_unsettled: Vec<String>,
    /// The tombstoned members, as `CLUSTER/MEMBER`.
    pub tombstones: Vec<String>,
    /// The slots that decisions of earlier incarnations still hold.
    pub open_slots: Vec<OpenSlot>,
}

/// Verifies and replays the whole log. Its newest incarnation must be that of `plan`, if one is
/// given, and its head must be fresh.
///
/// # Errors
/// No coordinator answers, or one of these checks fails.
pub async fn verify(
    session: &Session,
    plan: Option<&IncarnationPlan>,
) -> Result<Verified, Failure> {
    let pinned = session.context.charter.as_deref().map(files::read_charter).transpose()?;
    let mut unseen = pinned.as_ref().map(|charter| charter.id());
    let (mut replay, mut newest) = (Replay::new(Root::OwnCharter), None);
    audit::export_to(session, &mut |bytes| {
        let pushed = replay.push(bytes, |_, leaf| {
            if let Leaf::Incarnation(signed) = &**leaf {
                newest = Some(signed.statement.clone());
            } else if let Leaf::Charter(signed) = &**leaf {
                unseen = unseen.filter(|pinned| *pinned != signed.statement.id());
            }
        });
        pushed.map_err(|why| Failure::unverified(chain(&why)))
    })
    .await?;
    let replayed = replay.finish(audit::latest()?);
    let export = replayed.map_err(|why| Failure::unverified(chain(&why)))?.export;
    let (history, charter) = (&export.history, export.history.charter());
    if let Some(pinned) = unseen {
        return Err(Failure::unverified(format!("the log lacks the pinned charter {pinned}")));
    }
    let is_expected = |newest: &_| plan.is_none_or(|plan| plan.incarnation() == newest);
    let incarnation = newest.filter(is_expected).ok_or_else(|| {
        Failure::unverified(format!(
            "the coordinators serve {}, without this recovery",
            charter.origin
        ))
        .help("run `quorate recover apply PLAN` on each survivor, and power off the other hosts")
    })?;
    judge_freshness(charter, &export.head, clock::now()?).map_err(|why| {
        Failure::unverified(format!("the newest head is too old: {why}")).help("quorate status")
    })?;
    let mut heard = Vec::new();
    for cluster in &charter.cluster {
        heard.extend(session.newest_facts(cluster.name.as_str(), "").await?);
    }
    let agents = charter.agent.iter().map(|line| line.key.name().to_string());
    let (agents_following, agents_silent) =
        agents.partition(|name| heard.iter().any(|fact| fact.agent == *name));
    Ok(Verified {
        origin: charter.origin.to_string(),
        epoch: charter.epoch.get(),
        kept: incarnation.size.get(),
        size: history.size().get(),
        pinned: pinned.is_some(),
        coordinators: charter.node_ids().collect(),
        agents_following,
        agents_silent,
        agents_unsettled: heard
            .iter()
            .filter(|fact| fact.key == FactKind::Unsettled && fact.fresh)
            .map(|fact| fact.agent.clone())
            .collect(),
        tombstones: tombstones(history),
        open_slots: OpenSlot::all(history, incarnation.old_origin.incarnation.get()),
    })
}
