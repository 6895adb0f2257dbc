//! `system arm` and `system disarm`: the amendment for a cluster, and the work on one of its hosts.
//!
//! The charter says `armed` only while every host has its gate. So the hosts are armed before the
//! amendment, and disarmed after it.

pub mod host;
mod turn;

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_attest::agent_statement::FactKind;
use quorate_attest::charter::Charter;
use quorate_attest::id::{ClusterId, MemberId};
use quorate_attest::watch::HostMode;
use quorate_platform::pace;
use quorate_platform::wait::Wait;
use quorate_proto::pb::v1::{Consistency, Fact};

use crate::advice::ungated_hosts;
use crate::amendment;
use crate::failure::{Failure, LocalReason};
use crate::files::AGENT_CONFIG;
use crate::session::Session;

fn refused(why: impl Into<String>) -> Failure {
    Failure::local(LocalReason::ArmingRefused, why.into())
}

/// Returns the wait for the previous step to show: a restarted agent's report, or a certified amendment.
fn previous_step() -> Wait {
    Wait::at_most(pace::stretch(Duration::from_secs(15)), turn::POLL)
}

/// Returns the mode that each member's own agent has last reported, by a linearizable read.
async fn modes(
    session: &Session,
    charter: &Charter,
    cluster: &ClusterId,
) -> Result<BTreeMap<MemberId, HostMode>, Failure> {
    let facts = session.facts(cluster.as_str(), Consistency::Linearizable.into()).await?.facts;
    let mut modes = BTreeMap::new();
    for line in charter.agents(cluster) {
        let is_own = |it: &&Fact| it.key == FactKind::Host && it.agent == line.key.name().as_str();
        if let Some(mode) = facts.iter().find(is_own).and_then(|it| it.values.last()?.parse().ok())
        {
            modes.insert(line.member.clone(), mode);
        }
    }
    Ok(modes)
}

/// Refuses to arm `cluster` while one of its present or former hosts may lack a gate. An armed
/// cluster's charter would no longer show which former hosts need care.
pub async fn check_hosts(
    session: &Session,
    charter: &Charter,
    cluster: &ClusterId,
) -> Result<(), Failure> {
    if let Some((fact, remedy)) = ungated_hosts(charter, cluster).into_iter().next() {
        return Err(refused(format!("cannot arm {cluster}: {fact}")).help(remedy));
    }
    let wait = previous_step();
    let names = loop {
        let modes = modes(session, charter, cluster).await?;
        let members = charter.agents(cluster).map(|line| &line.member);
        let unarmed = members.filter(|member| modes.get(*member) != Some(&HostMode::Armed));
        let names = Vec::from_iter(unarmed.map(MemberId::as_str)).join(", ");
        if names.is_empty() {
            return Ok(());
        }
        if !wait.again().await {
            break names;
        }
    };
    Err(refused(format!("cannot arm {cluster}: these members' hosts are not armed: {names}")).help(
        format!(
            "on each of them, run `sudo quorate up` with armed = true in the file, or `sudo quorate \
             system arm --config {AGENT_CONFIG}`; then repeat this command"
        ),
    ))
}

/// Returns the amendment that makes `cluster` watched or armed.
pub fn draft(charter: &Charter, cluster: &ClusterId, is_watched: bool) -> Result<Charter, Failure> {
    let mut draft = amendment::next(charter)?;
    draft.set_watched(cluster, is_watched);
    amendment::finish(&draft)
}
