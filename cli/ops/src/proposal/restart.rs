//! Planned restarts, one member at a time.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_attest::agent_statement::FactKind;
use quorate_attest::charter::Charter;
use quorate_attest::id::{ClusterId, KeyName, MemberId, Sentence};
use quorate_attest::proposal::{PLANNED_PARAM, Proposal};
use quorate_attest::quorum::{Electorate, Silenced};
use quorate_attest::remediation::Kind;
use quorate_proto::pb::v1::{GetStatusRequest, MemberState, MemberStatus};

use crate::clock;
use crate::failure::Failure;
use crate::proposal::{Draft, open_draft};
use crate::session::Session;

/// The voting period of a restart that waits for no other person.
const EXPIRES_ALONE: Duration = Duration::from_secs(60);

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
        let mut stops = facts.iter().filter(|fact| fact.key == FactKind::Stopped);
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
    expires: Option<Duration>,
) -> Result<Draft, Failure> {
    let invalid = |_| Failure::usage(format!("{member} cannot be a target"));
    let target = format!("member:{member}").parse().map_err(invalid)?;
    Ok(Draft {
        params: format!("{PLANNED_PARAM} yes").parse().into_iter().collect(),
        expires,
        ..Draft::new(Kind::Restart, target, cluster.clone(), reason.clone())
    })
}

/// Completes the draft of a restart. By default, one that the agents and its `proposer` can decide expires
/// soon, so that a refusal ends the sequence. Any other lives as long as every proposal of an operator.
pub fn open(draft: Draft, charter: &Charter, proposer: KeyName) -> Result<Proposal, Failure> {
    let is_default = draft.expires.is_none();
    let mut proposal = open_draft(draft, charter, proposer)?;
    let agents = charter.agents(&proposal.cluster).map(|line| line.key.name());
    let at_hand: BTreeSet<KeyName> = agents.chain([&proposal.proposer]).cloned().collect();
    let nobody = BTreeSet::new();
    let electorate = Electorate::of_proposal(charter, &proposal, Silenced::NOBODY);
    if is_default && electorate.is_some_and(|it| it.tally(&at_hand, &nobody, &nobody).is_won()) {
        proposal.expires = clock::in_span(EXPIRES_ALONE)?;
    }
    Ok(proposal)
}

#[cfg(test)]
mod tests {
    use quorate_attest::charter::Version;
    use quorate_attest::leaf::Leaf;

    use super::*;

    #[test]
    fn a_restart_that_needs_a_second_person_lives_as_long_as_other_proposals() {
        let leaf = include_bytes!("../../../../proto/attest/tests/vectors/examples/charter.leaf");
        let Ok(Leaf::Charter(signed)) = Leaf::parse(leaf) else { panic!("the example's charter") };
        let mut charter = signed.statement;
        charter.set_version(Version::V5);
        let (agent, reason) = (&charter.agent[0], "a test".parse().unwrap());
        for (loss, given, seconds) in
            [("0", None, 60), ("7", None, 600), ("any", None, 600), ("7", Some(20), 20)]
        {
            let given = given.map(Duration::from_secs);
            let mut asked = draft(&agent.cluster, &agent.member, &reason, given).unwrap();
            asked.params.push(format!("accept-loss {loss}").parse().unwrap());
            let before = clock::now_ms();
            let proposal = open(asked, &charter, charter.operator[0].key.name().clone()).unwrap();
            let opened = proposal.expires.get() - seconds * 1_000;
            assert!((before..=clock::now_ms()).contains(&opened), "{loss} {given:?}");
        }
    }
}
