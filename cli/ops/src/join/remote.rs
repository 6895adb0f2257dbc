//! The calls to the coordinators that joining needs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_attest::charter::{Charter, CoordinatorAddress};
use quorate_attest::operator_statement::{Act, ActKind};
use quorate_attest::signed::Signed;
use quorate_proto::client::request_id;
use quorate_proto::pb::v1::{GetCharterRequest, ListCoordinatorsRequest, SubmitActRequest, View};

use super::draft::Standing;
use super::request::Request;
use crate::clock;
use crate::failure::{Failure, chain};
use crate::session::Session;
use crate::signing::{self, Signer};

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

/// Fetches the coordinators' addresses, and the ids and keys that `charter` and its predecessors used.
///
/// # Errors
/// No coordinator answers.
pub async fn standing(session: &Session, charter: Charter) -> Result<Standing, Failure> {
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
        let operators = charter.operator.iter().map(|line| &line.key);
        let keys = operators.chain(charter.agent.iter().map(|line| &line.key));
        used.extend(keys.chain(&charter.coordinator).map(|key| key.public().clone()));
    };
    note(&charter);
    for epoch in 1..charter.epoch.get() {
        note(&signed_charter(session, epoch).await?.statement);
    }
    Ok(Standing { charter, coordinators, last_id, used })
}

/// Has the coordinators accept the journal that the agent of `request` will create. They still know
/// the journal of an agent that it replaces.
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
    let Some(line) = line else { return Ok(()) };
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
    let note = signer.sign(act).to_bytes();
    let request = SubmitActRequest { note, validate_only: false, request_id: request_id() };
    session.client.submit_act(request).await?;
    Ok(())
}
