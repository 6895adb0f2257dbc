//! The calls to the coordinators that joining needs.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use quorate_attest::charter::{AgentLine, Charter, CoordinatorAddress};
use quorate_attest::operator_statement::{Act, ActKind};
use quorate_attest::signed::Signed;
use quorate_client::authorities;
use quorate_proto::client::request_id;
use quorate_proto::pb::v1::{GetCharterRequest, ListCoordinatorsRequest, SubmitActRequest, View};

use super::draft::Standing;
use super::request::Request;
use crate::failure::{Failure, chain};
use crate::session::Session;
use crate::signing::{self, Signer};
use crate::{clock, files};

/// The time within which an enrolment must reach the log.
const ENROL_WITHIN: Duration = Duration::from_secs(300);

/// Fetches the signed charter of `epoch`, or with 0 the one in force. Its signatures are not verified.
///
/// # Errors
/// No coordinator answers, or the response is not a charter.
pub async fn signed_charter(session: &Session, epoch: u64) -> Result<Signed<Charter>, Failure> {
    let request =
        GetCharterRequest { epoch, consistency: session.consistency, view: View::Full.into() };
    let note = session.client.get_charter(request).await?.charter.unwrap_or_default().note;
    Signed::parse(&note).map_err(|error| Failure::unverified(chain(&error)))
}

/// Verifies that `in_force` descends from the context's pinned charter. Fetches the coordinators'
/// addresses, and the ids and keys that it and its predecessors used.
///
/// # Errors
/// No coordinator answers, no charter is pinned, or the operators did not sign a later one.
pub async fn standing(session: &Session, in_force: &Signed<Charter>) -> Result<Standing, Failure> {
    let pinned = session.context.charter.as_deref().ok_or_else(|| {
        Failure::usage("the context pins no charter to verify the coordinators' answer with")
            .help("use a client configuration whose context has `charter`")
    })?;
    let mut trusted = files::read_charter(pinned)?;
    session.learn_authorities().await;
    let request = ListCoordinatorsRequest { consistency: session.consistency };
    let listed = session.client.list_coordinators(request).await?.coordinators.into_iter();
    let listed =
        listed.filter(|one| !one.client_address.is_empty() && !one.peer_address.is_empty());
    let coordinators: BTreeMap<_, _> = listed
        .map(|one| {
            (one.id, CoordinatorAddress { client: one.client_address, peer: one.peer_address })
        })
        .collect();
    let (mut last_id, mut used) = (0, BTreeSet::new());
    let mut note = |charter: &Charter| {
        last_id = charter.node_ids().fold(last_id, u64::max);
        used.extend(charter.keys().map(|key| key.public().clone()));
    };
    let charter = in_force.statement.clone();
    for epoch in 1..=charter.epoch.get() {
        let is_last = epoch == charter.epoch.get();
        let signed =
            if is_last { in_force.clone() } else { signed_charter(session, epoch).await? };
        note(&signed.statement);
        if epoch > trusted.epoch.get() {
            check_successor(&trusted, &signed).map_err(|why| untrusted(pinned, &why))?;
            trusted = signed.statement;
        }
    }
    if trusted != charter {
        return Err(untrusted(pinned, "it is another charter of the same or an earlier epoch"));
    }
    Ok(Standing { charter, coordinators, last_id, used, dead: BTreeSet::new() })
}

/// Checks that the operators of `old` signed `new` as its amendment, or as the charter of a recovery.
///
/// # Errors
/// The reason why `new` is neither.
pub fn check_successor(old: &Charter, new: &Signed<Charter>) -> Result<(), String> {
    authorities::check_successor(old, new).map_err(|error| chain(&*error))
}

fn untrusted(pinned: &Path, why: &str) -> Failure {
    Failure::unverified(format!(
        "the coordinators' charter does not descend from {}: {why}",
        pinned.display()
    ))
    .help("check the context; if a recovery has lost the pinned charter, pin an earlier one")
}

/// Has the coordinators accept the journal that the agent of `request` will create. They still know
/// the journal of an agent that it replaces.
///
/// It does nothing for another party's agent, which only that party may enrol.
///
/// # Errors
/// The coordinators refuse the act, or do not answer.
pub async fn enrol(
    session: &Session,
    charter: &Charter,
    request: &Request,
    signer: &Signer,
) -> Result<(), Failure> {
    let Some((_, keys)) = &request.agent else { return Ok(()) };
    let line = charter.agent.iter().find(|line| line.key.public() == keys.signing.public());
    let is_own =
        |line: &&AgentLine| charter.party_of(line.key.name()) == charter.party_of(signer.name());
    let Some(line) = line.filter(is_own) else { return Ok(()) };
    let subject = format!("{}+{}", line.key.name(), request.journal());
    let act = Act {
        origin: charter.origin.clone(),
        epoch: charter.epoch,
        cluster: line.cluster.clone(),
        act: ActKind::Enrol,
        subject: subject.parse().map_err(|error| Failure::usage(format!("{subject}: {error}")))?,
        evidence: Vec::new(),
        reason: signing::sentence("reason", "joined with a new key", charter)?,
        expires: clock::in_span(ENROL_WITHIN)?,
        nonce: signing::nonce()?,
    };
    let note = signer.sign(act)?.to_bytes();
    let request = SubmitActRequest { note, validate_only: false, request_id: request_id() };
    session.client.submit_act(request).await?;
    Ok(())
}
