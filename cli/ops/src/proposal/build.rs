//! Builds a proposal's text locally, from the current charter.

use std::collections::BTreeSet;

use quorate_attest::charter::Charter;
use quorate_attest::declaration::Declaration;
pub use quorate_attest::draft::Draft;
use quorate_attest::draft::DraftError;
use quorate_attest::id::KeyName;
use quorate_attest::proposal::{Proposal, TTL_PARAM};
use quorate_attest::remediation::Kind;
use quorate_attest::watch::{attestation, kept_out};
use quorate_member::probe::detect::Agreement;
use quorate_node::voter::executors::Roster;
use quorate_proto::error_code::ErrorCode;

use crate::clock;
use crate::failure::Failure;
use crate::signing::nonce;

/// Completes a draft with the origin, epoch, charter, executors and plan. Every agent computes the
/// same plan. In a watched cluster, the proposal also attests the hosts that no gate may keep out.
pub fn open_draft(
    mut draft: Draft,
    charter: &Charter,
    proposer: KeyName,
) -> Result<Proposal, Failure> {
    if charter.is_watched(&draft.cluster) {
        for member in kept_out(draft.kind, &draft.target, &draft.params) {
            let param = attestation(&member);
            if !draft.params.contains(&param) {
                draft.params.push(param);
            }
        }
    }
    // Without facts every agent counts as running.
    let (tombstoned, facts, now) = (&BTreeSet::new(), &Agreement::default(), clock::now()?);
    let roster = Roster { charter, cluster: &draft.cluster, tombstoned, facts, now };
    let usual = roster.choose(draft.kind, &draft.target, &draft.params).unwrap_or_default();
    let proposal = draft.complete(charter, proposer, usual, now, nonce()?).map_err(explain)?;
    check_time_to_live(&proposal)?;
    check_declaration(&proposal, charter)?;
    Ok(proposal)
}

fn explain(error: DraftError) -> Failure {
    let message = error.to_string();
    if let DraftError::UnknownCluster { cluster, .. } = error {
        Failure::usage(message).known_as(ErrorCode::UnknownTarget).with("name", cluster)
    } else if matches!(error, DraftError::NoExecutor { .. }) {
        Failure::usage(format!("{message}; name the agents with --executor"))
    } else {
        Failure::usage(message)
    }
}

/// Refuses a ban without a time to live, an unreadable one, or one on a kind that does not expire.
/// Coordinators and agents would refuse them too.
pub(crate) fn check_time_to_live(proposal: &Proposal) -> Result<(), Failure> {
    let kind = proposal.kind;
    if !proposal.lacks_ttl() {
        return Ok(());
    }
    Err(if kind.may_end_by_itself() {
        Failure::usage(format!(
            "the time to live of {kind} is one parameter in milliseconds, for example \
             --param {TTL_PARAM}=600000"
        ))
    } else if matches!(kind, Kind::Halt | Kind::Quiesce | Kind::Throttle) {
        Failure::usage(format!("{kind} takes its duration as --param for-ms, not {TTL_PARAM}"))
    } else {
        Failure::usage(format!("{kind} does not expire; remove --param {TTL_PARAM}"))
    })
}

/// Refuses a declaration that coordinators and its executor would refuse.
fn check_declaration(proposal: &Proposal, charter: &Charter) -> Result<(), Failure> {
    Declaration::of(charter, proposal)
        .map(drop)
        .map_err(|refused| Failure::usage(format!("invalid declaration: {refused}")))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use quorate_attest::leaf::Leaf;

    use super::*;
    use crate::failure::exit::Exit;

    fn charter() -> Charter {
        let leaf = include_bytes!("../../../../proto/attest/tests/vectors/examples/charter.leaf");
        let Ok(Leaf::Charter(signed)) = Leaf::parse(leaf) else { panic!("the example's charter") };
        signed.statement
    }

    fn open(kind: Kind, params: &[&str]) -> Result<Proposal, Failure> {
        let charter = charter();
        let agent = charter.agent.first().unwrap();
        let draft = Draft {
            kind,
            target: format!("member:{}", agent.member).parse().unwrap(),
            cluster: agent.cluster.clone(),
            reason: "a test".parse().unwrap(),
            incident: None,
            params: params.iter().map(|param| param.parse().unwrap()).collect(),
            executors: Vec::new(),
            evidence: Vec::new(),
            expires: Some(Duration::from_secs(600)),
        };
        open_draft(draft, &charter, agent.key.name().clone())
    }

    #[test]
    fn a_ban_without_a_valid_ttl_is_refused_with_the_expected_syntax() {
        for params in [
            &[][..],
            &["ttl-ms 0"],
            &["ttl-ms 10m"],
            &["ttl-ms -1"],
            &["ttl-ms 600000 1"],
            &["ttl-ms 600000", "ttl-ms 600001"],
        ] {
            let failure = open(Kind::BanPeer, params).unwrap_err();
            assert_eq!((failure.kind, failure.reason.as_str()), (Exit::Usage, "BAD_ARGUMENT"));
            assert_eq!(
                failure.message,
                "the time to live of ban-peer is one parameter in milliseconds, for example \
                 --param ttl-ms=600000",
                "{params:?}"
            );
        }
        let proposal = open(Kind::BanPeer, &["ttl-ms 600000"]).unwrap();
        assert_eq!(proposal.ttl().map(|ttl| ttl.get()), Some(600_000));
    }

    #[test]
    fn a_declaration_is_carried_out_by_its_survivor_and_outlives_its_wait() {
        let charter = charter();
        let cluster = charter.agent.first().unwrap().cluster.clone();
        let members: Vec<_> =
            charter.members(&cluster).map(|line| line.member.to_string()).collect();
        let declare = |executors: &[&str], others: &[String], more: &[String]| {
            let mut params = vec![format!("survivor {}", members[0])];
            params.extend_from_slice(more);
            for member in others {
                params.push(format!("dead {member} attest:power-off"));
                params.push(format!("identity {member} -"));
            }
            let draft = Draft {
                kind: Kind::DeclareDead,
                target: format!("cluster:{cluster}").parse().unwrap(),
                cluster: cluster.clone(),
                reason: "a test".parse().unwrap(),
                incident: None,
                params: params.iter().map(|param| param.parse().unwrap()).collect(),
                executors: executors.iter().map(|name| (*name).to_owned()).collect(),
                evidence: Vec::new(),
                expires: Some(Duration::from_secs(600)),
            };
            open_draft(draft, &charter, charter.agent.first().unwrap().key.name().clone())
        };
        let proposal = declare(&[], &members[1..], &[]).unwrap();
        let own = charter.agents(&cluster).filter(|line| line.member.as_str() == members[0]);
        let own: Vec<_> = own.map(|line| line.key.name().clone()).collect();
        assert_eq!(proposal.executor, own);
        let now = clock::now().unwrap();
        assert!(charter.earliest_start(&proposal, now) < proposal.expires);
        let other = charter.agents(&cluster).find(|line| line.member.as_str() != members[0]);
        let other = other.unwrap().key.name().to_string();
        let refused = declare(&[&other], &members[1..], &[]).unwrap_err();
        assert!(
            refused.message.contains("executed by the agent of its survivor"),
            "{}",
            refused.message
        );
        let refused = declare(&[], &members[2..], &[]).unwrap_err();
        assert!(refused.message.contains("roster"), "{}", refused.message);
    }

    #[test]
    fn a_kind_that_never_expires_refuses_a_ttl() {
        let failure = open(Kind::Restart, &["ttl-ms 600000"]).unwrap_err();
        assert_eq!(failure.kind, Exit::Usage);
        assert_eq!(failure.message, "restart does not expire; remove --param ttl-ms");
        let failure = open(Kind::Quiesce, &["ttl-ms 600000"]).unwrap_err();
        assert_eq!(failure.message, "quiesce takes its duration as --param for-ms, not ttl-ms");
        assert!(open(Kind::Restart, &[]).is_ok());
        assert!(open(Kind::IsolateMember, &[]).is_ok(), "it may end by itself, it need not");
    }
}
