//! Planned restarts, one member at a time.

use std::time::Duration;

use quorate_attest::id::{ClusterId, MemberId, Sentence};
use quorate_attest::proposal::PLANNED_PARAM;
use quorate_attest::remediation::Kind;
use quorate_node::voter::observe::STOPPED_FACT;
use quorate_proto::pb::v1::{GetStatusRequest, MemberState, MemberStatus};

use crate::failure::Failure;
use crate::proposal::Draft;
use crate::session::Session;

/// Returns the members in the order of their restarts: the `named` ones, which are all checked, or
/// else every member in service. `skipped` receives each member that is left out, and the reason.
pub async fn order(
    session: &Session,
    cluster: &ClusterId,
    named: Option<&[MemberId]>,
    skipped: impl Fn(&str, &str),
) -> Result<Vec<MemberId>, Failure> {
    let cluster = cluster.as_str();
    let request = GetStatusRequest { consistency: session.consistency, with_hashes: false };
    let clusters = session.client.get_status(request).await?.clusters;
    let found = clusters.into_iter().find(|it| it.name == cluster);
    let mut all = found.map(|it| it.members).unwrap_or_default();
    let facts = session.newest_facts(cluster, "").await?;
    let obstacle = |it: &MemberStatus| {
        let mut stops = facts.iter().filter(|fact| fact.key == STOPPED_FACT);
        if !it.tombstoned_by.is_empty() || it.removed {
            Some("is dead or removed; `quorate proposal create rejoin` brings it back")
        } else if stops.any(|fact| fact.values.first() == Some(&it.member)) {
            Some("is held; run `quorate agent release` on its host")
        } else {
            it.agent.is_empty().then_some("has no agent that could restart it")
        }
    };
    let mut members = named.unwrap_or_default().to_vec();
    for (at, member) in members.iter().enumerate() {
        let why = match all.iter().find(|it| it.member == member.as_str()) {
            None => Some("is not a member of this cluster; `quorate status` lists them"),
            Some(_) if members[..at].contains(member) => Some("is named twice"),
            Some(status) => obstacle(status),
        };
        if let Some(why) = why {
            return Err(Failure::usage(format!("nothing was restarted: {member} {why}")));
        }
    }
    if named.is_none() {
        // The floors may refuse a healthy member while another one is failing.
        all.sort_by_key(|it| it.health() == MemberState::Up);
        for status in &all {
            match obstacle(status) {
                Some(why) => skipped(&status.member, why),
                None => members.extend(status.member.parse::<MemberId>().ok()),
            }
        }
    }
    if members.is_empty() {
        return Err(
            Failure::usage(format!("{cluster} has no member in service")).help("quorate status")
        );
    }
    Ok(members)
}

/// Builds the draft of one member's planned restart.
pub fn draft(
    cluster: &ClusterId,
    member: &MemberId,
    reason: &Sentence,
    expires: Duration,
) -> Result<Draft, Failure> {
    let invalid = |_| Failure::usage(format!("{member} cannot be a target"));
    let target = format!("member:{member}").parse().map_err(invalid)?;
    Ok(Draft {
        params: format!("{PLANNED_PARAM} yes").parse().into_iter().collect(),
        expires: Some(expires),
        ..Draft::new(Kind::Restart, target, cluster.clone(), reason.clone())
    })
}
