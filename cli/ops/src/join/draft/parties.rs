//! Gives the keys and members of requests to their parties.

use quorate_attest::charter::Charter;
use quorate_attest::id::{ClusterId, Domain, MemberId};
use quorate_platform::identity::Role;
use quorate_platform::tls::authority_digest;
use quorate_proto::names::last;

use super::listed;
use crate::failure::Failure;
use crate::join::request::{PartyRole, Request};
use crate::tls;

/// Returns whether the requests of a first charter found parties, and a sentence that says why.
pub(super) fn are_founded(
    requests: &[Request],
    is_one_team: bool,
) -> Result<(bool, String), Failure> {
    let roles = |request: &Request| request.roles().join(", ");
    if let Some(party) = requests.iter().find_map(Request::party) {
        if is_one_team {
            return Err(Failure::usage(format!("--one-team: a request names the party {party}"))
                .help("leave out --one-team, or make the requests again without --party"));
        }
        return match requests.iter().find(|request| request.party.is_none()) {
            None => {
                Ok((true, "The requests name parties, and each party has one vote.".to_owned()))
            }
            Some(request) => Err(Failure::usage(format!(
                "the request for {} names no party, although others do",
                roles(request)
            ))
            .help("make it again with --party NAME")),
        };
    }
    // A key that only votes must not turn several organisations into one team unnoticed.
    let (owners, others): (Vec<_>, Vec<_>) =
        requests.iter().partition(|it| own_party(it).is_some());
    let is_voter = |it: &&Request| it.agent.is_none() && it.coordinator.is_none();
    if !is_one_team && owners.len() > 1 && !others.is_empty() && others.iter().all(is_voter) {
        return Err(Failure::usage("a request for a key that only votes names no party").help(
            "found without it, and let it join afterwards with --party NAME; or add --one-team",
        ));
    }
    let why = if is_one_team {
        "--one-team says so".to_owned()
    } else if let Some(request) = requests.iter().find(|it| own_party(it).is_none()) {
        format!("the request for {} has no operator with full rights", roles(request))
    } else if requests.len() < 2 {
        "there is only one request".to_owned()
    } else {
        let chosen = "Each request has an operator, so each becomes a party with one vote. If they \
                      all belong to one team, found again in a new directory, with --one-team.";
        return Ok((true, chosen.to_owned()));
    };
    let chosen = format!(
        "The deployment is one team without parties, because {why}. Any of its operators can veto \
         or pause. Separate organisations make their requests with --party NAME."
    );
    Ok((false, chosen))
}

/// Returns the party that `request` would be by itself, which is named after its operator.
fn own_party(request: &Request) -> Option<Domain> {
    request.operator.as_ref().filter(|_| !request.only_votes)?.0.as_str().parse().ok()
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
    // Parties that were adopted, or that no request named, may share one authority.
    let pins_authorities = !old.has_parties() || tls::has_pins(old);
    let mut owners = Vec::new();
    for request in requests {
        let party = owner(charter, old, request)?;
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
            .help(if request.party.is_none() && !old.has_parties() {
                "add --one-team, or make the requests again with --party NAME"
            } else {
                "make it again with a name of its own, or with the right --party"
            }));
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

/// Returns the party that `request` names, or else the owner of what it replaces, or else its own.
fn owner(charter: &Charter, old: &Charter, request: &Request) -> Result<Domain, Failure> {
    // Founders replace nothing.
    let founder = || own_party(request).filter(|_| !old.has_parties());
    if let Some(party) = request.party().cloned().or_else(founder) {
        return Ok(party);
    }
    let inherited = || Some(possessions(charter, request).into_iter().next()?.1);
    let of_replaced_coordinator = || {
        let mut removed = old.node_ids().filter(|id| charter.node_ids().all(|kept| kept != *id));
        let is_alone = request.agent.is_none() && request.operator.is_none();
        let id = removed.next().filter(|_| is_alone && removed.next().is_none())?;
        old.party_of_coordinator(id)
    };
    // An operator without a host may well work for a party that exists, and must not add a vote to it.
    let has_host = request.agent.is_some() || request.coordinator.is_some();
    let newcomer = || {
        let party = own_party(request).filter(|party| !old.parties().contains(party));
        party.filter(|_| has_host && !tls::has_pins(old))
    };
    inherited().or_else(of_replaced_coordinator).or_else(newcomer).ok_or_else(|| {
        Failure::usage(format!(
            "the charter has parties, and the request for {} names none",
            request.roles().join(", ")
        ))
        .help(if tls::has_pins(old) {
            "make it again with --party NAME; an existing party also adds --authority DIR"
        } else {
            "make it again with --party NAME"
        })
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
