//! Gives the keys and members of requests to their parties.

use quorate_attest::charter::Charter;
use quorate_attest::id::{ClusterId, Domain, MemberId};
use quorate_platform::identity::Role;
use quorate_platform::tls::authority_digest;

use super::listed;
use crate::failure::Failure;
use crate::join::request::{PartyRole, Request};
use crate::names::last;
use crate::tls;

/// Returns whether the requests of a first charter name parties. Either all do, or none.
pub(super) fn are_named(requests: &[Request]) -> Result<bool, Failure> {
    let is_named = requests.iter().any(|request| request.party.is_some());
    match requests.iter().find(|request| is_named && request.party.is_none()) {
        None => Ok(is_named),
        Some(request) => Err(Failure::usage(format!(
            "the request for {} names no party, although others do",
            request.roles().join(", ")
        ))
        .help("make it again with --party NAME")),
    }
}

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
        let Some(party) = requests.iter().find_map(Request::party) else { return Ok(()) };
        return Err(Failure::usage(format!(
            "a request names the party {party}, but the charter has no parties"
        ))
        .help(
            "make it again without --party, or see docs/how-to/run-a-consortium.md to adopt them",
        ));
    }
    // A deployment that has adopted parties may still share one authority.
    let pins_authorities = !old.has_parties() || tls::has_pins(old);
    let mut owners = Vec::new();
    for request in requests {
        let party = owner(charter, old, request)?;
        give(charter, request, &party);
        if let Some(role) = request.party.as_ref().filter(|_| pins_authorities) {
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
            .help("make it again with a name of its own, or with the right --party"));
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
    charter.set_only_votes(&line).map_err(|_| too_long("operator", name.as_str(), 56))?;
    if charter.only_votes(line.key.name()) {
        return Ok(());
    }
    Err(Failure::usage(format!("{name} may only vote, which needs rules version 4"))
        .help("upgrade every coordinator and agent, then run `quorate charter set version=4`"))
}

/// Returns the party that `request` names, or else the owner of what it replaces.
fn owner(charter: &Charter, old: &Charter, request: &Request) -> Result<Domain, Failure> {
    let inherited = || Some(possessions(charter, request).into_iter().next()?.1);
    let of_replaced_coordinator = || {
        let mut removed = old.node_ids().filter(|id| charter.node_ids().all(|kept| kept != *id));
        let is_alone = request.agent.is_none() && request.operator.is_none();
        let id = removed.next().filter(|_| is_alone && removed.next().is_none())?;
        old.party_of_coordinator(id)
    };
    request.party().cloned().or_else(inherited).or_else(of_replaced_coordinator).ok_or_else(|| {
        Failure::usage(format!(
            "the charter has parties, and the request for {} names none",
            request.roles().join(", ")
        ))
        .help("make it again with --party NAME; an existing party also adds --authority DIR")
    })
}

/// Returns the members and the operator that `request` names, each with its owner if it has one.
fn possessions(charter: &Charter, request: &Request) -> Vec<(String, Domain)> {
    let beside = request.coordinator().and_then(|role| role.beside.as_ref());
    let beside =
        beside.and_then(|name| Some((name.cluster_in(charter).ok()?, name.member.clone())));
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
            "make it again in a new directory, and add --authority DIR, the folder with the party's \
             ca.pem; a new party needs a name of its own",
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
        .help("make the request again in a new directory, without --authority"));
    }
    charter.set_authority(party, digest).map_err(|_| too_long("party", party.as_str(), 53))
}

fn too_long(what: &str, name: &str, bytes_max: usize) -> Failure {
    Failure::usage(format!("the name of the {what} {name} has more than {bytes_max} bytes"))
        .help("make the request again with a shorter one")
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
                "add a request with --party {party} --operator NAME, or remove all that it owns \
                 with --remove party/{party}"
            )))
    })
}
