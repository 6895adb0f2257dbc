//! Founds the deployment that a file describes, and refuses a file that contradicts a founded one.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::path::{Path, PathBuf};

use quorate_attest::charter::Charter;
use quorate_attest::id::{IdError, MemberId};
use quorate_attest::run;
use quorate_proto::names::last;

use super::actions;
use crate::background::{Daemon, check_free};
use crate::deployment::system::Include;
use crate::deployment::{self, Deployment, HostPort, Member, Patience, Policy};
use crate::description::DeploymentFile;
use crate::failure::{Failure, LocalReason};
use crate::session::{Context, LOCAL_FILE, LOCAL_STATE};

/// Creates the folder `state`. Its hosts have no actions yet.
pub(super) fn found(
    file: &DeploymentFile,
    state: &Path,
    daemons: &[Daemon],
) -> Result<(), Failure> {
    if let Some(daemon) = daemons.iter().find(|daemon| daemon.process().is_some()) {
        let message = format!("{} still runs, but {} is gone", daemon.name(), state.display());
        return Err(Failure::local(LocalReason::ServerFailed, message)
            .help("put that folder back, or run `quorate down` to give its deployment up"));
    }
    check_ports(file, daemons)
        .map_err(|failure| failure.help(format!("choose another `port` in {LOCAL_FILE}")))?;
    let deployment = describe(file).map_err(|why| Failure::config(why.to_string()))?;
    deployment::write(&deployment, state).map(drop)
}

/// Checks the ports of the coordinators that do not run. `daemons` begins with all coordinators.
pub(super) fn check_ports(file: &DeploymentFile, daemons: &[Daemon]) -> Result<(), Failure> {
    for (one, _) in file.coordinators().iter().zip(daemons).filter(|(_, it)| it.process().is_none())
    {
        check_free(one.listen(one.client_port))?;
        check_free(one.listen(one.peer_port))?;
    }
    Ok(())
}

fn describe(file: &DeploymentFile) -> Result<Deployment, IdError> {
    let host = |name: &MemberId| Member {
        name: name.clone(),
        domain: None,
        probe: String::new(),
        command: Vec::new(),
        pid_file: PathBuf::new(),
        ban_list: None,
        include: Some(Include {
            file: actions::FILE.to_owned(),
            text: actions::NONE.to_owned(),
            ..Include::default()
        }),
    };
    let members = Vec::from_iter(file.hosts.iter().map(|it| host(&it.name)));
    Ok(Deployment {
        network: file.network.clone(),
        cluster: run::HOSTS.parse()?,
        adapter: run::ADAPTER.parse()?,
        policy: Policy::real(members.len()),
        members,
        coordinators: file.coordinators(),
        shared_hosts: Vec::new(),
        faults: deployment::faults_default(file.trial.map_or(0, |it| it.coordinators)),
        operators: file.operators.iter().map(|it| it.name.to_string()).collect(),
        playbooks: Vec::new(),
        patience: Patience::REAL,
        raft: None,
        reader_listen: None,
        is_local: true,
    })
}

/// Compares the file with the `first` charter, and with the addresses in the voters' `context`.
pub(super) fn check_unchanged(
    file: &DeploymentFile,
    first: &Charter,
    context: &Context,
) -> Result<(), Failure> {
    let voters = first.operator.iter().map(|line| last(line.key.name().as_str()));
    let hosts = BTreeSet::from_iter(first.member.iter().map(|line| &line.member));
    let named = || file.hosts.iter().map(|it| &it.name);
    let port = file.trial.map_or(0, |it| it.port);
    // A host may be left out, because its owner may always stop it.
    let left_out = hosts.iter().copied().filter(|_| named().all(|it| hosts.contains(it)));
    let address = context.endpoints.iter().find(|it| it.id == 1);
    let address = address.and_then(|it| it.address.parse::<HostPort>().ok());
    let values = [
        ("network", file.network.to_string(), first.origin.network.to_string()),
        ("voters", sorted(file.operators.iter().map(|it| &it.name)), sorted(voters)),
        (
            "coordinators",
            file.coordinators().len().to_string(),
            first.coordinator.len().to_string(),
        ),
        ("port", port.to_string(), address.map_or(port, |it| it.port).to_string()),
        ("hosts", sorted(named().chain(left_out)), sorted(hosts.iter())),
    ];
    let Some((key, now, founded)) = values.iter().find(|(_, now, founded)| now != founded) else {
        return Ok(());
    };
    Err(Failure::config(format!(
        "{}: has the {key} {now}, but the deployment was founded with {founded}",
        file.path.display()
    ))
    .help(format!(
        "undo that edit; the voters change the charter with `quorate join` or `quorate charter`. \
         Or begin anew, with other keys and an empty log: run `quorate down`, \
         move {LOCAL_STATE} away, and run `quorate up`"
    )))
}

fn sorted(names: impl Iterator<Item: Display>) -> String {
    Vec::from_iter(BTreeSet::from_iter(names.map(|name| name.to_string()))).join(", ")
}
