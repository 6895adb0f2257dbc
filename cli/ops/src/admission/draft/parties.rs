//! Gives the keys and members of requests to their parties.

use quorate_attest::charter::Charter;
use quorate_attest::id::{ClusterId, Domain, MemberId};
use quorate_platform::identity::Role;
use quorate_platform::tls::authority_digest;
use quorate_proto::names::last;

use super::listed;
use crate::admission::request::{PartyRole, Request};
use crate::failure::Failure;
use crate::tls;

/// Records the owner and the rights of everything that `requests` have added to `charter`.
pub(super) fn assign(
    charter: &mut Charter,
    old: &Charter,
    requests: &[Request],
) -> Result<(), Failure> {
    for request in requests.iter().filter(|request| request.only_votes) {
        limit_to_votes(charter, request)?;
    }
    if !charter.has_parties() {
        return Ok(());
    }
    // Parties that were adopted, or that no request named, may share one authority.
    let pins_authorities = !old.has_parties() || tls::has_pins(old);
    let mut owners = Vec::new();
    for request in requests {
        let party = request.party().cloned().ok_or_else(|| {
            Failure::usage(format!("the {} names no party", request.roles().join(", ")))
        })?;
        give(charter, request, &party);
        let brought = request.party.as_ref().filter(|role| !role.authority.is_empty());
        if let Some(role) = brought.filter(|_| pins_authorities) {
            pin_authority(charter, requests, role)?;
        }
        owners.push(party);
    }
    for (request, party) in requests.iter().zip(&owners) {
        let mut owned = possessions(charter, request).into_iter();
        if let Some((name, other)) = owned.find(|(_, owner)| owner != party) {
            return Err(Failure::usage(format!(
                "a request of the party {party} names {name}, which belongs to the party {other}"
            ))
            .help("choose a name of its own, or correct its `party`"));
        }
    }
    Ok(())
}

fn limit_to_votes(charter: &mut Charter, request: &Request) -> Result<(), Failure> {
    let Some((name, keys)) = &request.operator else { return Ok(()) };
    let mut lines = charter.operator.iter();
    let Some(line) = lines.find(|line| line.key.public() == keys.signing.public()).cloned() else {
        return Ok(());
    };
    charter.set_only_votes(&line).map_err(|_| too_long("operator", name.as_str(), 56))
}

/// Returns the members and the operator that `request` names, each with its owner if it has one.
fn possessions(charter: &Charter, request: &Request) -> Vec<(String, Domain)> {
    let beside = request.coordinator().and_then(|role| role.beside.as_ref());
    let beside = beside.and_then(|name| Some((name.cluster.clone()?, name.member.clone())));
    let members = member_of(charter, request).into_iter().chain(beside);
    let members = members.filter_map(|(cluster, member)| {
        Some((format!("the member {member}"), charter.party_of_member(&cluster, &member)?))
    });
    let operator = request.operator.as_ref().and_then(|(_, keys)| {
        let name = listed(charter, Role::Operator, keys.signing.public())?.name();
        Some((format!("the operator {}", last(name.as_str())), charter.party_of(name)?))
    });
    members.chain(operator).collect()
}

/// Returns the member of the agent that `request` has added.
fn member_of(charter: &Charter, request: &Request) -> Option<(ClusterId, MemberId)> {
    let (_, keys) = request.agent.as_ref()?;
    let line = charter.agent.iter().find(|line| line.key.public() == keys.signing.public())?;
    Some((line.cluster.clone(), line.member.clone()))
}

/// Gives `party` whatever `request` has added that has no owner yet.
fn give(charter: &mut Charter, request: &Request, party: &Domain) {
    if let Some((cluster, member)) = member_of(charter, request) {
        let lines = charter.member.iter_mut();
        for line in lines.filter(|line| line.cluster == cluster && line.member == member) {
            line.domain.get_or_insert_with(|| party.clone());
        }
    }
    if let Some((_, keys)) = &request.operator {
        let lines = charter.operator.iter_mut();
        for line in lines.filter(|line| line.key.public() == keys.signing.public()) {
            line.domain.get_or_insert_with(|| party.clone());
        }
    }
    let coordinator = request.coordinator.as_ref().and_then(|(_, keys)| {
        charter.node_id(listed(charter, Role::Coordinator, keys.signing.public())?.name())
    });
    if let Some(id) = coordinator {
        charter.set_party_of_coordinator(id, party);
    }
}

/// Pins the authority of a new party. A request never changes the pin of an existing one.
fn pin_authority(
    charter: &mut Charter,
    requests: &[Request],
    role: &PartyRole,
) -> Result<(), Failure> {
    let party = &role.name;
    let digest = authority_digest(&role.authority).map_err(|error| {
        Failure::unverified(format!("the authority of the party {party} is damaged: {error}"))
            .help("make the request again")
    })?;
    if charter.authority_of(party).is_some_and(|pinned| pinned != digest) {
        return Err(Failure::usage(format!(
            "a request of the party {party} has another TLS authority than that party"
        ))
        .help(
            "remove that key from the file and move its folder away, then repeat `quorate apply --as NAME` \
             with --authority DIR, the folder with the party's ca.pem; a new party needs a name of its own",
        ));
    }
    let known = charter.parties();
    let mut others = known.iter().chain(requests.iter().filter_map(Request::party));
    if let Some(other) =
        others.find(|other| *other != party && charter.authority_of(other) == Some(digest))
    {
        return Err(Failure::usage(format!(
            "the parties {party} and {other} would share a TLS authority, so each could pose as the other"
        ))
        .help("make that operator's key again in a new folder, without --authority"));
    }
    charter.set_authority(party, digest).map_err(|_| too_long("party", party.as_str(), 53))
}

fn too_long(what: &str, name: &str, bytes_max: usize) -> Failure {
    Failure::usage(format!("the name of the {what} {name} has more than {bytes_max} bytes"))
        .help("choose a shorter one")
}

/// Refuses a party that owns something, but has no operator who can sign for it.
pub(super) fn check_operators(charter: &Charter) -> Result<(), Failure> {
    if !charter.has_parties() {
        return Ok(());
    }
    let can_sign = |party: &Domain| {
        let mut lines = charter.operator.iter();
        lines
            .any(|line| line.domain.as_ref() == Some(party) && !charter.only_votes(line.key.name()))
    };
    let members = charter.member.iter().filter_map(|line| line.domain.clone());
    let coordinators = charter.node_ids().filter_map(|id| charter.party_of_coordinator(id));
    let mut owners = charter.parties().into_iter().chain(members).chain(coordinators);
    owners.find(|party| !can_sign(party)).map_or(Ok(()), |party| {
        Err(Failure::usage(format!("the party {party} would have no operator who can sign for it"))
            .help(format!(
                "add an operator with party = \"{party}\" and a key, or remove its hosts and members too"
            )))
    })
}
