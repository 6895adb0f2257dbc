//! Collects the requests of the file's hosts and operators.

use quorate_attest::id::{Digest, Domain, MemberId};

use crate::admission::{Request, RequestLine, Roles, Standing};
use crate::deployment::HostPort;
use crate::description::{DeploymentFile, Host, Operator};
use crate::door::Doors;
use crate::failure::Failure;

/// A host or an operator of the file with a verified request. The charter may list its keys already.
#[derive(Debug, Clone)]
pub struct Applicant {
    /// The name of its table.
    pub name: MemberId,
    /// Its request as it was signed.
    pub line: RequestLine,
    /// The keys of that request, in the roles that the file gives them.
    pub request: Request,
    /// The door at which it waits.
    pub door: Option<HostPort>,
    /// Whether the file or the caller names this very request. Otherwise only its door vouches for it.
    pub is_named: bool,
    /// The organisation that owns it.
    pub party: Option<Domain>,
}

impl Applicant {
    /// Returns whether it is an operator.
    pub fn is_operator(&self) -> bool {
        self.request.operator_key().is_some()
    }

    /// Returns the digest that its owner can compare.
    pub fn fingerprint(&self) -> Digest {
        self.line.request.fingerprint()
    }
}

/// Knocks at the doors of `hosts`. One whose coordinator runs waits at its agent's port.
pub(crate) async fn knock(file: &DeploymentFile, hosts: &[&Host]) -> Doors {
    Doors::find(&file.network, hosts.iter().flat_map(|host| doors_of(host))).await
}

fn doors_of(host: &Host) -> Vec<HostPort> {
    let mut doors = vec![host.door()];
    doors.extend(host.member.as_ref().map(|_| host.agent_address()));
    doors.dedup();
    doors
}

/// Returns the applicants among the file's operators and `hosts`, and the doors that have answered.
/// A request with a key that has left the charter of `standing` is outdated, and left out.
///
/// # Errors
/// A request does not fit its table.
pub async fn applicants<'a>(
    file: &DeploymentFile,
    hosts: impl Iterator<Item = &'a Host>,
    standing: Option<&Standing>,
    fingerprints: &[Digest],
) -> Result<(Vec<Applicant>, Doors), Failure> {
    let hosts = Vec::from_iter(hosts);
    let doors = knock(file, &hosts).await;
    Ok((among(file, &hosts, doors.requests(), standing, fingerprints)?, doors))
}

/// Does the work of [`applicants`] on what the `doors` have shown.
pub(crate) fn among(
    file: &DeploymentFile,
    hosts: &[&Host],
    doors: &[(HostPort, String)],
    standing: Option<&Standing>,
    fingerprints: &[Digest],
) -> Result<Vec<Applicant>, Failure> {
    let is_current = |line: &RequestLine| {
        *line.request.network() == file.network
            && standing.is_none_or(|it| !it.has_dropped(&line.request))
    };
    let is_listed =
        |line: &RequestLine| standing.is_some_and(|it| line.request.is_listed_in(&it.charter));
    let mut all = Vec::new();
    for operator in &file.operators {
        let is_own = |line: &&RequestLine| line.request.operator_key() == operator.key.as_ref();
        let line = operator.request.as_ref().filter(|it| is_current(it)).filter(is_own);
        all.extend(
            line.filter(|_| operator.key.is_some())
                .map(|it| of_operator(file, operator, it))
                .transpose()?,
        );
    }
    for host in hosts {
        let refused = |key: &str, why: String| {
            file.refuse(file.line(&["host", host.name.as_str(), key]), why)
        };
        let own = doors_of(host);
        let shown = doors.iter().filter(|(at, _)| own.contains(at));
        let mut shown =
            shown.filter_map(|(at, text)| Some((at.clone(), text.parse::<RequestLine>().ok()?)));
        let shown = shown.find(|(_, line)| is_current(line));
        let written = host.request.as_ref().filter(|line| is_current(line));
        let (door, line) = match (shown, written) {
            (Some((door, line)), Some(other)) if line != *other && !is_listed(other) => {
                let why = format!("the host at {door} waits with another request than this one");
                return Err(
                    refused("request", why).help("copy the line that `quorate up` prints there")
                );
            }
            (Some((door, line)), _) => (Some(door), line),
            (None, Some(line)) => (None, line.clone()),
            (None, None) => continue,
        };
        let fingerprint = line.request.fingerprint();
        let is_given = fingerprints.contains(&fingerprint);
        if host.fingerprint.is_some_and(|it| it != fingerprint) && !is_given && !is_listed(&line) {
            let why = format!("the request of {} has the fingerprint {fingerprint}", host.name);
            return Err(refused("fingerprint", why)
                .help("compare it with the one that `quorate up` prints on that host"));
        }
        let roles = Roles { party: host.party.clone(), ..file.roles(host) };
        let request = line.request.in_roles(&roles).ok_or_else(|| {
            let asked = line.request.roles().join(", ");
            refused(
                "request",
                format!("{} asks for other roles than its table has: {asked}", host.name),
            )
            .help("copy this file to that host, and run `quorate up` there")
        })?;
        all.push(Applicant {
            name: host.name.clone(),
            is_named: is_given || host.fingerprint == Some(fingerprint) || written == Some(&line),
            line,
            request,
            door,
            party: host.party.clone(),
        });
    }
    Ok(all)
}

fn of_operator(
    file: &DeploymentFile,
    operator: &Operator,
    line: &RequestLine,
) -> Result<Applicant, Failure> {
    let Operator { name, party, vote_only, .. } = operator.clone();
    let roles = Roles {
        operator: Some(name.clone()),
        party: party.clone(),
        only_votes: vote_only,
        ..Roles::default()
    };
    let request = line.request.in_roles(&roles).ok_or_else(|| {
        let asked = line.request.roles().join(", ");
        file.refuse(
            operator.line,
            format!("the request of {name} does not fit this table: {asked}"),
        )
        .help(format!("have {name} run `quorate apply --as {name}` with this file"))
    })?;
    let line = line.clone();
    Ok(Applicant { name, line, request, door: None, is_named: true, party })
}
