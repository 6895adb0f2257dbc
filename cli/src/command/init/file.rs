//! The `quorate.toml` of a guarded cluster, and `init --as`, which writes only that and one key.

use std::path::{Path, PathBuf};

use quorate_attest::id::MemberId;
use quorate_attest::shell;
use quorate_ops::deployment::{Deployment, agent_addresses};
use quorate_ops::description::{DeploymentFile, FILE, Place, Sketch};
use quorate_ops::failure::Failure;
use quorate_ops::files;
use quorate_ops::membership::Seat;
use quorate_systems::system_file::SystemFile;
use serde::Serialize;
use toml::Table;

use super::{Guarding, input};
use crate::env::Env;
use crate::exit::CommandResult;
use crate::output::{Paper, Tone, View};

const SINK: &str = "\
Notifications. Each coordinator's host needs the files with secrets, with mode 0600.
[sink.pager]
type = \"pagerduty\"
routing_key_file = \"/etc/quorate/pagerduty.key\"";

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct FileView {
    changed: bool,
    file: PathBuf,
    /// The folder with the caller's key.
    identity: PathBuf,
    operators: Vec<String>,
    hosts: Vec<String>,
    warnings: Vec<String>,
    next_steps: Vec<String>,
}

impl View for FileView {
    fn draw(&self, paper: &mut Paper) {
        let state = if self.changed { "" } else { " (unchanged)" };
        paper.facts(&[
            ("file", format!("{}{state}", self.file.display())),
            ("your key", self.identity.display().to_string()),
            ("operators", self.operators.join(" ")),
            ("hosts", self.hosts.join(" ")),
        ]);
        self.warnings.iter().for_each(|it| paper.toned(Tone::Warn, format!("● {it}")));
        paper.steps("Next", &self.next_steps);
    }
}

fn system_copy(args: &Guarding) -> String {
    format!("cluster-{}.system.toml", args.guarded.cluster)
}

/// Returns whether the deployment's file must name the copy. A shipped file is named as such, so that a new host
/// needs no second file.
fn has_own_system(args: &Guarding) -> bool {
    args.guarded.system_file.as_deref().is_some_and(|file| {
        let shipped = SystemFile::shipped(&file.name).and_then(Result::ok);
        shipped.is_none_or(|it| it.text != file.text)
    })
}

/// Describes `deployment`. The operators' keys are read from `folders`, if `init` has made them there.
pub(super) fn sketch(
    args: &Guarding,
    deployment: &Deployment,
    folders: Option<&Path>,
) -> Result<Sketch, Failure> {
    let mut sketch = Sketch::new(&deployment.network);
    for name in &deployment.operators {
        let path = folders.map(|root| root.join("operators").join(name).join("key.pem.vkey"));
        let key = path.map(|path| files::read_vkey(&path)).transpose()?;
        let table = Table::from_iter(key.map(|key| ("key".to_owned(), key.to_string().into())));
        sketch.add(&["operator", name], table);
    }
    let agents = deployment.members.iter().zip(agent_addresses(deployment).unwrap_or_default());
    let mut hosts = Vec::from_iter(agents.map(|(member, at)| Place {
        name: member.name.to_string(),
        address: at.host,
        agent_port: Some(at.port),
        ..Place::default()
    }));
    for (id, own) in (1..).zip(&deployment.coordinators) {
        let beside = deployment.shared_hosts.iter().find(|(of, _)| *of == id);
        let name = beside.map_or(format!("coordinator-{id}"), |(_, member)| member.to_string());
        if beside.is_none() {
            hosts.push(Place { name: name.clone(), ..Place::default() });
        }
        if let Some(host) = hosts.iter_mut().rfind(|host| host.name == name) {
            (host.address, host.coordinator) = (own.host.clone(), Some(own.client_port));
            host.coordinator_id = folders.map(|_| id);
        }
    }
    hosts.iter().for_each(|host| sketch.add_host(host));
    // The copies in the operators' folders must find the playbooks too.
    let mut cluster = args.guarded.table(folders.is_none().then_some(args.dir.as_path()))?;
    if has_own_system(args) {
        cluster.insert("system".to_owned(), system_copy(args).into());
    }
    // The hosts of such folders are armed by `system arm`. After that, `armed = false` would ask to disarm them.
    if folders.is_none() || !args.common.watch {
        cluster.insert("armed".to_owned(), (!args.common.watch).into());
    }
    sketch.add(&["cluster", deployment.cluster.as_str()], cluster);
    if let Some(faults) = args.common.faults {
        sketch.add(&["charter"], Table::from_iter([("faults".to_owned(), faults.into())]));
    }
    sketch.note(SINK);
    Ok(sketch)
}

/// Puts a copy of the system file into `directory`.
pub(super) fn copy_system(args: &Guarding, directory: &Path) -> Result<(), Failure> {
    let Some(SystemFile { text, .. }) = args.guarded.system_file.as_deref() else { return Ok(()) };
    let path = directory.join(system_copy(args));
    if files::read_edited(&path).is_ok_and(|it| it == *text) {
        return Ok(());
    }
    std::fs::create_dir_all(directory).map_err(|error| Failure::file(directory, error))?;
    files::create_private(&path, text.as_bytes())
}

/// Writes the file, and the key of the operator `name` into this user's configuration directory.
pub(super) fn run(
    args: &Guarding,
    deployment: &Deployment,
    name: &MemberId,
    env: &Env,
) -> CommandResult {
    if deployment.operators.iter().all(|it| it != name.as_str()) {
        let known = deployment.operators.join(", ");
        return Err(Failure::usage(format!("--as {name}: the operators are {known}"))
            .help("name yourself and the others with --operators"));
    }
    let (path, seat) = (args.dir.join(FILE), Seat::of(&deployment.network, name)?);
    if seat.config().exists() && !path.exists() {
        return Err(Failure::exists(&seat.directory, "belongs to a deployment of this network")
            .help("write its file with `quorate apply --export`, or choose another --network"));
    }
    if has_own_system(args) {
        copy_system(args, &args.dir)?;
    }
    let mut changed = sketch(args, deployment, None)?.create(&path)?;
    let mut file = DeploymentFile::read(&path)?;
    if !seat.config().exists() {
        changed |= seat.introduce(&mut file, args.common.ssh_key.as_deref(), None)?.1;
    }
    let keyless = file.operators.iter().filter(|it| it.key.is_none());
    let mut next_steps = Vec::from_iter(keyless.map(|it| {
        let apply = shell::quorate("apply").option("--as", &it.name);
        format!("{apply}  # by {}, who then passes the file on", it.name)
    }));
    next_steps.push("sudo quorate up  # on each host, with the file".to_owned());
    next_steps.push("quorate apply  # by more than half of the operators".to_owned());
    let mut warnings = input::warnings(&args.common);
    warnings.extend(args.guarded.options().warnings(&deployment.members));
    env.succeed(&FileView {
        changed,
        file: path,
        identity: seat.identity(),
        operators: deployment.operators.clone(),
        hosts: file.hosts.iter().map(|host| host.name.to_string()).collect(),
        warnings,
        next_steps,
    })
}
