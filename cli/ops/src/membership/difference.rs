//! Drafts the charter that the file describes: which keys, members and clusters come and go.
//!
//! The draft depends on no clock and no randomness. Signatures add up only on identical texts, and each operator
//! drafts alone.

use std::collections::BTreeMap;

use quorate_attest::charter::Charter;
use quorate_attest::id::{ClusterId, Digest, Domain, MemberId};
use quorate_attest::text::Statement as _;
use quorate_platform::identity::Role;
use quorate_proto::names::last;

use super::{Applicant, values};
use crate::admission::{Draft, Removal, Request, Standing};
use crate::description::{DeploymentFile, Host};
use crate::failure::Failure;
use crate::{amendment, tls};

/// The result of comparing the file with the charter.
#[derive(Debug)]
pub enum Difference {
    /// The charter says what the file says. The warnings are about outdated lines of the file.
    None(Vec<String>),
    /// The next charter, or the first.
    Draft(Box<Draft>),
    /// The file has hosts or operators whose keys are not known yet, each with its next step.
    Incomplete(Vec<Failure>),
}

/// Compares the file with the charter of `standing`, or drafts the first one.
///
/// # Errors
/// The file asks for a charter that is invalid, or for a key that has left.
pub fn difference(
    file: &DeploymentFile,
    standing: Option<&Standing>,
    applicants: &[Applicant],
) -> Result<Difference, Failure> {
    let old = standing.map(|it| &it.charter);
    check_deployment(file, old)?;
    let mut plan = Plan::new(file, standing, applicants);
    plan.operators()?;
    plan.clusters()?;
    let mut kept = Vec::new();
    for host in &file.hosts {
        kept.extend(plan.host(host));
    }
    let others = old.iter().flat_map(|it| it.node_ids()).filter(|id| !kept.contains(id));
    plan.removals.extend(others.map(|id| Removal::of_key(Role::Coordinator, id)));
    // A draft of only the hosts that have answered would differ between operators who run at different times.
    if !plan.missing.is_empty() {
        return Ok(Difference::Incomplete(plan.missing));
    }
    let mut draft = plan.draft()?;
    values::set(file, standing, &mut draft.charter)?;
    check_pins(file, &draft.charter)?;
    match old {
        // Every draft has the next epoch, so it is compared with an amendment that changes nothing else.
        Some(old) if draft.charter == amendment::finish(&amendment::next(old)?)? => {
            return Ok(Difference::None(draft.warnings));
        }
        Some(_) => {}
        None => name_log(&mut draft.charter),
    }
    Ok(Difference::Draft(Box::new(draft)))
}

/// Drafts the amendment that admits the new keys of the hosts among `applicants`, in the place of their
/// predecessors. Everything else stays as it is, whatever the file says.
///
/// # Errors
/// The result would be invalid.
pub fn admit(
    file: &DeploymentFile,
    standing: &Standing,
    applicants: &[Applicant],
) -> Result<Draft, Failure> {
    check_deployment(file, Some(&standing.charter))?;
    let hosts = Vec::from_iter(applicants.iter().filter(|it| !it.is_operator()).cloned());
    let mut plan = Plan::new(file, Some(standing), &hosts);
    for host in &file.hosts {
        let Some(request) = plan.fresh(host).cloned() else { continue };
        plan.host(host);
        if request.coordinator().is_some() {
            let beside = host.member.as_ref().and_then(|(cluster, member)| {
                let agent = standing.charter.agents(cluster).find(|it| it.member == *member)?;
                standing.charter.host_of(agent.key.name()).filter(|_| request.has_agent())
            });
            let old = coordinator_of(host, standing).or(beside);
            plan.removals.extend(old.map(|id| Removal::of_key(Role::Coordinator, id)));
        }
    }
    plan.draft()
}

/// Refuses the file of another deployment, or of another kind.
fn check_deployment(file: &DeploymentFile, old: Option<&Charter>) -> Result<(), Failure> {
    let Some(old) = old else { return Ok(()) };
    if old.origin.network != file.network {
        let why = format!("the coordinators belong to the network {}", old.origin.network);
        return Err(file.refuse(file.line(&["network"]), why).help("check the file and --context"));
    }
    let first = file.line(&["operator"]);
    match (file.operators.iter().any(|it| it.party.is_some()), old.has_parties()) {
        (true, false) => Err(file
            .refuse(first, "the file names parties, but the charter has no parties")
            .help("remove them, or see \"Adopt parties\" in docs/how-to/run-a-consortium.md")),
        (false, true) => Err(file
            .refuse(first, "the charter has parties, and the file names none")
            .help("add `party` to each operator and host, as `quorate apply --export` writes it")),
        (true, true) | (false, false) => Ok(()),
    }
}

/// Refuses a party without an authority, where the others have one. Any of them could pose as it.
fn check_pins(file: &DeploymentFile, charter: &Charter) -> Result<(), Failure> {
    let lacks_pin =
        |party: &Domain| tls::has_pins(charter) && charter.authority_of(party).is_none();
    let mut operators = file.operators.iter();
    let Some(operator) = operators.find(|it| it.party.as_ref().is_some_and(lacks_pin)) else {
        return Ok(());
    };
    let name = &operator.name;
    Err(file
        .refuse(
            operator.line,
            format!("no request brings the TLS authority of the party of {name}"),
        )
        .help(format!(
            "remove the keys and requests of that party's operators, and have {name} run `quorate \
             apply --as {name}` first"
        )))
}

/// Derives the log's name from the rest of a first charter. Its random keys make that unique, and every
/// founder gets the same.
fn name_log(charter: &mut Charter) {
    charter.origin.salt = [0; 16];
    let digest = Digest::of(charter.text().as_bytes());
    charter.origin.salt.iter_mut().zip(digest.as_bytes()).for_each(|(to, from)| *to = *from);
}

/// Returns the id of the listed coordinator that `host` describes.
pub(super) fn coordinator_of(host: &Host, standing: &Standing) -> Option<u64> {
    let (client, charter) = (host.coordinator.as_ref()?.client(), &standing.charter);
    let recorded = charter.coordinator_addresses();
    let is_named = |id: &u64| host.coordinator_id == Some(*id) && !recorded.contains_key(id);
    let is_there = |id: &u64| {
        let address = recorded.get(id).or(standing.coordinators.get(id));
        address.is_some_and(|it| it.client.eq_ignore_ascii_case(&client))
    };
    charter.node_ids().find(is_named).or_else(|| charter.node_ids().find(is_there))
}

/// The arguments of a draft.
struct Plan<'a> {
    file: &'a DeploymentFile,
    standing: Option<&'a Standing>,
    /// The roles with unlisted keys of each applicant, by whether it is an operator and by its name.
    fresh: BTreeMap<(bool, MemberId), Request>,
    /// The same in the file's order, in which coordinators get their ids.
    requests: Vec<Request>,
    removals: Vec<Removal>,
    missing: Vec<Failure>,
    warnings: Vec<String>,
}

impl<'a> Plan<'a> {
    fn new(
        file: &'a DeploymentFile,
        standing: Option<&'a Standing>,
        applicants: &[Applicant],
    ) -> Self {
        let unlisted = |it: &Applicant| match standing {
            Some(standing) => it.request.unlisted_in(&standing.charter),
            None => Some(it.request.clone()),
        };
        let named = applicants
            .iter()
            .filter_map(|it| Some(((it.is_operator(), it.name.clone()), unlisted(it)?)));
        let (fresh, requests) = (named.collect(), applicants.iter().filter_map(unlisted).collect());
        let (removals, missing, warnings) = Default::default();
        Self { file, standing, fresh, requests, removals, missing, warnings }
    }

    fn old(&self) -> Option<&'a Charter> {
        self.standing.map(|it| &it.charter)
    }

    fn fresh(&self, host: &Host) -> Option<&Request> {
        self.fresh.get(&(false, host.name.clone()))
    }

    fn operators(&mut self) -> Result<(), Failure> {
        let file = self.file;
        let listed = self
            .old()
            .into_iter()
            .flat_map(|it| &it.operator)
            .map(|line| &line.key)
            .collect::<Vec<_>>();
        let mut kept = Vec::new();
        for operator in &file.operators {
            let name = operator.name.as_str();
            let present = listed.iter().find(|key| last(key.name().as_str()) == name).copied();
            let step = format!("have {name} run `quorate apply --as {name}`, and share the file");
            match &operator.key {
                Some(key) if present == Some(key) => kept.push(key),
                // The file predates a rotation or a removal. That key may have left because it was stolen.
                Some(key) if self.standing.is_some_and(|it| it.has_used(key.public())) => {
                    let line = file.line(&["operator", name, "key"]);
                    let left =
                        format!("this key of {name} has left the charter, and cannot return");
                    let present = present.ok_or_else(|| {
                        file.refuse(line, &left).help(
                            "remove this table, or write the name and the key that `quorate charter \
                             show` lists; a new key needs a new folder",
                        )
                    })?;
                    self.warnings.push(format!("line {line}: {left}; write key = \"{present}\""));
                    kept.push(present);
                }
                Some(_) if self.fresh.contains_key(&(true, operator.name.clone())) => {}
                Some(_) => {
                    let why = format!("the operator {name} has no request for this key");
                    self.missing.push(file.refuse(operator.line, why).help(step));
                }
                // Taking a key away must not wait for its successor.
                None if self.standing.is_some() => {
                    self.warnings.push(format!("{name} has no key in the file; {step}"));
                }
                None => {
                    let why = format!("the operator {name} has no key yet");
                    self.missing.push(file.refuse(operator.line, why).help(step));
                }
            }
        }
        let gone = listed.into_iter().filter(|key| !kept.contains(key));
        self.removals
            .extend(gone.map(|key| Removal::of_key(Role::Operator, last(key.name().as_str()))));
        Ok(())
    }

    /// Removes the clusters, members and agents that the file lacks.
    fn clusters(&mut self) -> Result<(), Failure> {
        let (file, old) = (self.file, self.old());
        for cluster in &file.clusters {
            let is_listed = |member: &MemberId| {
                old.is_some_and(|it| it.member(&cluster.name, member).is_some())
            };
            let mut names = cluster.members.iter().map(|member| &member.name);
            if let Some(name) =
                names.find(|it| !is_listed(it) && file.host_of(&cluster.name, it).is_none())
            {
                let line = file.line(&["cluster", cluster.name.as_str(), "members", name.as_str()]);
                return Err(file
                    .refuse(line, format!("the new member {name} has no host"))
                    .help(format!("add a table [host.{name}] with its address")));
            }
        }
        let Some(old) = old else { return Ok(()) };
        for line in &old.cluster {
            let Some(cluster) = file.cluster(&line.name) else {
                self.removals.push(Removal::Cluster(line.name.clone()));
                continue;
            };
            for member in old.members(&line.name).map(|it| &it.member) {
                if cluster.member(member).is_none() {
                    self.removals.push(Removal::Member(line.name.clone(), member.clone()));
                } else if file.host_of(&line.name, member).is_none() {
                    self.remove_agent(&line.name, member);
                }
            }
        }
        Ok(())
    }

    /// Removes the agent of a member, if it has one.
    fn remove_agent(&mut self, cluster: &ClusterId, member: &MemberId) {
        let agent =
            self.old().and_then(|it| it.agents(cluster).find(|line| line.member == *member));
        self.removals
            .extend(agent.map(|it| Removal::of_key(Role::Agent, last(it.key.name().as_str()))));
    }

    /// Removes the agent that `host` replaces. Returns the id of the coordinator that it keeps.
    fn host(&mut self, host: &Host) -> Option<u64> {
        let fresh = self.fresh(host);
        let brings_agent = fresh.is_some_and(Request::has_agent);
        let brings_coordinator = fresh.is_some_and(|it| it.coordinator().is_some());
        let kept = self.standing.and_then(|it| coordinator_of(host, it));
        let mut lacking = Vec::new();
        if host.coordinator.is_some() && !brings_coordinator && kept.is_none() {
            lacking.push(Role::Coordinator.as_str());
        }
        if let Some((cluster, member)) = &host.member {
            let is_listed =
                self.old().is_some_and(|it| it.agents(cluster).any(|it| it.member == *member));
            if brings_agent {
                self.remove_agent(cluster, member);
            } else if !is_listed {
                lacking.push(Role::Agent.as_str());
            }
        }
        if !lacking.is_empty() {
            let (name, roles, door) = (&host.name, lacking.join(" and "), host.door());
            let why =
                format!("the host {name} has no key for its {roles}: nothing waits at {door}");
            self.missing.push(self.file.refuse(host.line, why).help(format!(
                "run `sudo quorate up` on {name} with this file; if you cannot reach it, add the \
                 `request` that it prints. If {name} has moved, correct its address in this file"
            )));
        }
        kept.filter(|_| !brings_coordinator)
    }

    fn draft(self) -> Result<Draft, Failure> {
        let Self { file, requests, removals, .. } = &self;
        let describe = |cluster: &ClusterId| file.describe(cluster);
        let drafted = match self.standing {
            Some(standing) if requests.is_empty() && removals.is_empty() => {
                let charter = amendment::finish(&amendment::next(&standing.charter)?)?;
                Ok(Draft { charter, warnings: Vec::new() })
            }
            Some(standing) => Draft::amendment(standing, requests, removals, &describe),
            None => {
                let first = file.clusters.first().ok_or_else(|| {
                    file.refuse(file.line(&["host"]), "no host has a member or an action")
                })?;
                Draft::founding(&file.network, &first.name, requests, &describe)
            }
        };
        let mut draft = drafted.map_err(|failure| file.blame(&failure))?;
        draft.warnings.extend(self.warnings);
        Ok(draft)
    }
}
