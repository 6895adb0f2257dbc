//! Founds the deployment that a file describes, and refuses a file that contradicts a founded one.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::fs;
use std::path::Path;

use quorate_attest::charter::Charter;
use quorate_attest::id::MemberId;
use quorate_platform::identity::Role;
use quorate_platform::{file, key_file};
use quorate_proto::names::last;

use crate::admission::{CoordinatorRole, Grant, Issuer, Newcomer, Roles};
use crate::background::{Folder, check_free};
use crate::deployment::{HostPort, config, folder_name, key_name};
use crate::description::{DeploymentFile, Files, Surroundings, client_config};
use crate::failure::{Failure, LocalReason};
use crate::files::notify::Secrets;
use crate::membership::{Applicant, Difference, difference};
use crate::round::Round;
use crate::session::{CLIENT_CONFIG, Context, LOCAL_FILE, LOCAL_STATE};
use crate::signing::Signer;
use crate::{files, tls};

/// A voter or a daemon, with a directory of its own like a newcomer on another machine.
struct Founder {
    role: Role,
    name: MemberId,
    newcomer: Newcomer,
}

/// Refuses to found while the daemons of a deleted deployment run, or a port is taken.
pub(super) fn check_room(
    file: &DeploymentFile,
    state: &Path,
    daemons: &[Folder],
) -> Result<(), Failure> {
    if let Some(daemon) = daemons.iter().find(|daemon| daemon.process().is_some()) {
        let message = format!("{} still runs, but {} is gone", daemon.name(), state.display());
        return Err(Failure::local(LocalReason::ServerFailed, message)
            .help("put that folder back, or run `quorate down` to give its deployment up"));
    }
    check_ports(file, daemons)
        .map_err(|failure| failure.help(format!("choose another `port` in {LOCAL_FILE}")))
}

/// Creates the folder `state`, which appears whole or not at all.
pub(super) fn found(file: &DeploymentFile, state: &Path) -> Result<(), Failure> {
    let new = file::with_suffix(state, ".unfinished");
    files::create_directory(state, &new, |root| write(file.clone(), root))
}

/// Takes the steps of `up` and `apply` for every founder.
fn write(mut file: DeploymentFile, root: &Path) -> Result<(), Failure> {
    key_file::create_directory(&root.join("operators"))?;
    files::create(&root.join(".gitignore"), b"*\n")?;
    let founders = founders(&file, &root.join("new"))?;
    let voters = Vec::from_iter(founders.iter().filter(|it| it.role == Role::Operator));
    let key = |it: &&Founder| it.newcomer.directory.join(it.role.as_str()).join(key_name(it.role));
    let signers: Vec<_> =
        voters.iter().map(|it| Signer::open(&key(it))).collect::<Result<_, _>>()?;
    for (operator, signer) in file.operators.iter_mut().zip(&signers) {
        operator.key = Some(signer.vkey().clone());
    }
    let applicants = Vec::from_iter(founders.iter().map(Founder::applicant));
    let (Difference::Draft(draft), Some(first)) =
        (difference(&file, None, &applicants)?, signers.first())
    else {
        return Err(file.refuse(1, "it describes no complete deployment"));
    };
    let mut round = Round::new(draft.charter, None);
    round.sign(&signers)?;
    let (charter, authority) = (round.signed(), tls::create_authority(root, &file.network)?);
    let issuer = Issuer {
        charter,
        coordinators: &BTreeMap::new(),
        authority: Some(&authority),
        trusted: "",
        describe: &|cluster| file.describe(cluster),
    };
    let around = Surroundings {
        charter: &charter.statement,
        coordinators: issuer.coordinators,
        program: None,
    };
    for founder in &founders {
        let (newcomer, request) = (&founder.newcomer, &founder.newcomer.line.request);
        let (mut grant, _) = Grant::certify(&issuer, request)?;
        grant.sign(request, first)?;
        let (folder, settings) =
            (folder_name(founder.role, &founder.name), founder.settings(&file, &around)?);
        newcomer.accept(
            &newcomer.verify(&grant.to_bytes(), &file.trust(None))?,
            &[(founder.role, settings)].into(),
        )?;
        let (own, folder) = (newcomer.directory.join(founder.role.as_str()), root.join(folder));
        fs::rename(own, &folder).map_err(|why| Failure::file(&folder, why))?;
        if founder.role == Role::Coordinator {
            Secrets::generate()?.write(&folder)?;
        }
    }
    let names = Vec::from_iter(voters.iter().map(|it| it.name.to_string()));
    let contexts = config::contexts(&names, &file.coordinator_addresses(&around), None);
    files::create(&root.join(CLIENT_CONFIG), contexts.as_bytes())?;
    files::create(&root.join("charter.leaf"), &charter.to_bytes())?;
    fs::remove_dir_all(root.join("new")).map_err(|why| Failure::file(root, why))
}

/// Makes every founder's keys below `directory`.
fn founders(file: &DeploymentFile, directory: &Path) -> Result<Vec<Founder>, Failure> {
    let mut all = Vec::new();
    let mut add = |role: Role, name: MemberId, roles: Roles| {
        let own = directory.join(format!("{role}-{name}"));
        Newcomer::prepare(&own, &file.network, &roles)
            .map(|newcomer| all.push(Founder { role, name, newcomer }))
    };
    for name in file.operators.iter().map(|it| &it.name) {
        add(
            Role::Operator,
            name.clone(),
            Roles { operator: Some(name.clone()), ..Roles::default() },
        )?;
    }
    for (id, own) in (1_u64..).zip(file.coordinators()) {
        let at = |port| HostPort { host: own.host.clone(), port };
        let role =
            CoordinatorRole { client: at(own.client_port), peer: at(own.peer_port), beside: None };
        let name = id.to_string().parse().map_err(|why| file.refuse(1, why))?;
        add(Role::Coordinator, name, Roles { coordinator: Some(role), ..Roles::default() })?;
    }
    for host in &file.hosts {
        add(Role::Agent, host.name.clone(), file.roles(host))?;
    }
    Ok(all)
}

impl Founder {
    fn applicant(&self) -> Applicant {
        let (name, line) = (self.name.clone(), self.newcomer.line.clone());
        Applicant {
            name,
            request: line.request.clone(),
            line,
            door: None,
            is_named: true,
            party: None,
        }
    }

    fn settings(&self, file: &DeploymentFile, around: &Surroundings<'_>) -> Result<Files, Failure> {
        let name = self.name.as_str();
        match (self.role, name.parse()) {
            (Role::Operator, _) => {
                let text = client_config(name, around.charter, around.coordinators);
                Ok([(CLIENT_CONFIG.to_owned(), text)].into())
            }
            (Role::Coordinator, Ok(id)) => file.trial_coordinator_files(id),
            _ => Ok(file.agent_files(file.host(name)?, around)?.0),
        }
    }
}

/// Checks the ports of the coordinators that do not run. `daemons` begins with all coordinators.
pub(super) fn check_ports(file: &DeploymentFile, daemons: &[Folder]) -> Result<(), Failure> {
    for (one, _) in file.coordinators().iter().zip(daemons).filter(|(_, it)| it.process().is_none())
    {
        check_free(one.listen(one.client_port))?;
        check_free(one.listen(one.peer_port))?;
    }
    Ok(())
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
        "undo that edit; the voters change the charter with `quorate charter`. \
         Or begin anew, with other keys and an empty log: run `quorate down`, \
         move {LOCAL_STATE} away, and run `quorate up`"
    )))
}

fn sorted(names: impl Iterator<Item: Display>) -> String {
    Vec::from_iter(BTreeSet::from_iter(names.map(|name| name.to_string()))).join(", ")
}
