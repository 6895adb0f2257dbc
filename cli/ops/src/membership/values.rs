//! Gives a draft the file's values: rights, owners, addresses, playbooks, arming and `[charter]`.

use quorate_attest::charter::{Charter, ENFORCER_ROLE, MemberAddress};
use quorate_attest::id::Domain;
use quorate_proto::names::last;

use super::difference::coordinator_of;
use crate::admission::Standing;
use crate::amendment;
use crate::deployment::HostPort;
use crate::description::{DeploymentFile, Guarded};
use crate::failure::Failure;

/// Changes only what differs, so that a charter which agrees with the file keeps its text.
pub(super) fn set(
    file: &DeploymentFile,
    standing: Option<&Standing>,
    draft: &mut Charter,
) -> Result<(), Failure> {
    let old = standing.map(|it| &it.charter);
    let mut named = owners(file, standing, draft);
    for cluster in &file.clusters {
        let name = &cluster.name;
        let is_new = old.is_none_or(|old| old.cluster(name).is_none());
        let armed = cluster.armed.or(is_new.then_some(false));
        if let Some(armed) = armed.filter(|armed| draft.is_watched(name) == *armed) {
            draft.set_watched(name, !armed);
        }
        if draft.cluster(name).is_some_and(|line| line.adapter != cluster.adapter) {
            named.push(format!("{name}/adapter={}", cluster.adapter));
        }
        for member in cluster.members.iter().map(|it| &it.name) {
            let joins = old.is_none_or(|old| old.member(name, member).is_none());
            if joins && cluster.options.flags.is_full_node(member) {
                named.push(format!("{name}/member.{member}.role={ENFORCER_ROLE}"));
                named.push(format!("{name}/member.{member}.agent=mute"));
            }
        }
        move_members(file, cluster, draft)?;
    }
    let blamed = |failure: Failure| file.blame(&failure);
    *draft = amendment::finish(draft).map_err(blamed)?;
    if !named.is_empty() {
        amendment::set(draft, &named).map_err(blamed)?;
    }
    set_table(file, draft)?;
    file.clusters.iter().try_for_each(|cluster| pin_playbooks(file, cluster, draft))?;
    *draft = amendment::finish(draft).map_err(blamed)?;
    Ok(())
}

/// Returns the assignments for keys and members whose rights or party the file has changed.
fn owners(file: &DeploymentFile, standing: Option<&Standing>, draft: &Charter) -> Vec<String> {
    let mut named = Vec::new();
    let mut own = |setting: String, wanted: Option<&Domain>, present: Option<Domain>| {
        let other = wanted.filter(|party| present.as_ref() != Some(*party));
        named.extend(other.map(|party| format!("{setting}={party}")));
    };
    let mut rights = Vec::new();
    for operator in &file.operators {
        let name = &operator.name;
        let mut keys = draft.operator.iter().map(|line| line.key.name());
        let Some(key) = keys.find(|key| last(key.as_str()) == name.as_str()) else {
            continue;
        };
        own(format!("operator.{name}.domain"), operator.party.as_ref(), draft.party_of(key));
        if draft.only_votes(key) != operator.vote_only {
            let value = if operator.vote_only { "vote" } else { "unset" };
            rights.push(format!("operator.{name}.rights={value}"));
        }
    }
    for host in &file.hosts {
        let party = host.party.as_ref();
        if let Some((cluster, member)) = &host.member {
            let setting = format!("{cluster}/member.{member}.domain");
            own(setting, party, draft.party_of_member(cluster, member));
        }
        let id = standing.and_then(|it| coordinator_of(host, it));
        if let Some(id) = id.filter(|id| draft.node_ids().any(|listed| listed == *id)) {
            own(format!("coordinator.{id}.party"), party, draft.party_of_coordinator(id));
        }
    }
    [named, rights].concat()
}

/// Updates the recorded addresses. Hosts take those that the charter lacks from their own file.
fn move_members(
    file: &DeploymentFile,
    cluster: &Guarded,
    draft: &mut Charter,
) -> Result<(), Failure> {
    for (name, recorded) in draft.member_addresses(&cluster.name) {
        let (Some(host), Some(member)) =
            (file.host_of(&cluster.name, &name), cluster.member(&name))
        else {
            continue;
        };
        let Some(client) = cluster.address(&name).map(|it| it.to_string()) else { continue };
        let port = recorded.agent.parse::<HostPort>().ok().map(|it| it.port);
        let agent = host.agent_address().to_string();
        // A coordinator's host has that one's address, which need not be the recorded one of its agent.
        let has_moved = host.coordinator.is_none() && !recorded.agent.eq_ignore_ascii_case(&agent);
        if recorded.client != client || port != Some(host.agent_port) || has_moved {
            let probes = member.probe.lines().map(str::to_owned).collect();
            let moved = MemberAddress { client, agent, probes };
            let set = draft.set_member_address(&cluster.name, &name, &moved);
            set.map_err(|why| file.refuse(host.line, format!("its addresses: {why}")))?;
        }
    }
    Ok(())
}

/// Pins the playbooks that the file names. Those of a release are `quorate upgrade`'s to replace.
fn pin_playbooks(
    file: &DeploymentFile,
    cluster: &Guarded,
    draft: &mut Charter,
) -> Result<(), Failure> {
    for pinned in cluster.playbooks.iter().filter(|_| !cluster.options.playbooks.is_empty()) {
        let pin = pinned.playbook.pinned_by();
        if draft.playbook.contains(&pin) {
            continue;
        }
        draft.playbook.retain(|line| line.playbook != pin.playbook);
        draft.playbook.push(pin);
        pinned.playbook.check(draft, &cluster.name).map_err(|why| {
            let line = file.line(&["cluster", cluster.name.as_str(), "playbooks"]);
            file.refuse(line, format!("{}: {why}", pinned.file))
        })?;
    }
    Ok(())
}

/// Applies `[charter]`. A failure names the line of the value that it speaks of.
fn set_table(file: &DeploymentFile, draft: &mut Charter) -> Result<(), Failure> {
    let all = Vec::from_iter(file.charter.iter().map(|(name, value, _)| format!("{name}={value}")));
    if all.is_empty() {
        return Ok(());
    }
    let Err(failure) = amendment::set(draft, &all) else { return Ok(()) };
    // A value may be invalid only together with others, so the one that fails alike by itself is first.
    let fails_alike = |one: &String| {
        amendment::set(&mut draft.clone(), &[one]).is_err_and(|it| it.message == failure.message)
    };
    let culprit = all.iter().zip(&file.charter).find(|(one, _)| fails_alike(one));
    let line = culprit.map_or_else(|| file.line(&["charter"]), |(_, (_, _, line))| *line);
    let mut refused = file.refuse(line, &failure.message);
    refused.help.clone_from(&failure.help);
    Err(refused)
}
