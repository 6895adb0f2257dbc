//! Loads the configurations of a new deployment the way the daemons will.

use std::fs;
use std::path::Path;

use quorate_coordinator::Coordinator;
use quorate_node::Agent;
use quorate_platform::key_file;

use super::{Deployment, Include, Member};
use crate::failure::{Failure, chain};
use crate::files;

/// The number of agents without an included file that are loaded. Each lists every member, so the
/// others add nothing new, and loading them all takes quadratic time.
const PLAIN_AGENTS_LOADED: usize = 16;
/// The prefix of the temporary files in an agent's folder.
const COPY: &str = ".verify-";
const SECRET: &str = ".verify-secret";

/// Checks every configuration below `root`.
pub(super) fn verify(deployment: &Deployment, root: &Path) -> Result<(), Failure> {
    let refused = |daemon: String, why: String| {
        let why = why.replace(&format!("{}/", root.display()), "").replace(COPY, "");
        Failure::usage(format!("{daemon} would not start: {why}"))
            .help("nothing was written; correct the option that this value comes from")
    };
    for id in 1..=deployment.coordinators.len() {
        coordinator(&root.join(format!("coordinator-{id}/coordinator.toml")))
            .map_err(|error| refused(format!("coordinator {id}"), chain(&*error)))?;
    }
    for (at, member) in deployment.members.iter().enumerate() {
        if at >= PLAIN_AGENTS_LOADED && member.include.is_none() {
            continue;
        }
        let folder = root.join(format!("agent-{}", member.name));
        let copies = write_copies(&folder, member)?;
        agent(&folder.join(format!("{COPY}agent.toml")), deployment)
            .map_err(|error| refused(format!("agent {}", member.name), chain(&*error)))?;
        for path in copies.iter().map(|name| folder.join(name)) {
            fs::remove_file(&path).map_err(|error| Failure::file(&path, error))?;
        }
    }
    Ok(())
}

fn coordinator(path: &Path) -> Result<(), Box<dyn std::error::Error>> {
    Ok(Coordinator::check(&quorate_coordinator::Config::load(path)?)?)
}

fn agent(path: &Path, deployment: &Deployment) -> Result<(), Box<dyn std::error::Error>> {
    let warnings = Agent::check(&quorate_node::Config::load(path)?)?;
    // `init` prints this one itself.
    let unknown = quorate_node::adapters::unknown_adapter(deployment.adapter.as_str());
    warnings
        .into_iter()
        .find(|it| Some(it) != unknown.as_ref())
        .map_or(Ok(()), |warning| Err(warning.into()))
}

/// Copies an agent's configuration, with local substitutes for the certificates and credentials
/// that exist only on the member's host. Returns the names of the new files.
fn write_copies(folder: &Path, member: &Member) -> Result<Vec<String>, Failure> {
    // It passes as a password, and as a key in hexadecimal digits.
    key_file::create_secret(&folder.join(SECRET), &[b'1'; 64])?;
    let mut names = vec![SECRET.to_owned()];
    for name in
        ["agent.toml"].into_iter().chain(member.include.iter().filter_map(Include::included))
    {
        let path = folder.join(name);
        let parsed = files::read_edited(&path)?.parse::<toml::Table>();
        let mut document = toml::Value::Table(parsed.map_err(|error| Failure::file(&path, error))?);
        substitute("", &mut document);
        let text = toml::to_string(&document).map_err(|error| Failure::file(&path, error))?;
        let copy = format!("{COPY}{name}");
        files::create_private(&folder.join(&copy), text.as_bytes())?;
        names.push(copy);
    }
    Ok(names)
}

/// Replaces the file names in `value`, which is the table or array called `name`.
fn substitute(name: &str, value: &mut toml::Value) {
    for item in value.as_array_mut().into_iter().flatten() {
        substitute(name, item);
    }
    for (key, value) in value.as_table_mut().into_iter().flatten() {
        match (name, key.as_str()) {
            ("", "include") => {
                *value = format!("{COPY}{}", value.as_str().unwrap_or_default()).into()
            }
            ("tls", "ca") => *value = "ca.pem".into(),
            ("tls", "certificate") => *value = "tls.pem".into(),
            ("tls", "key") => *value = "tls.key".into(),
            (_, "password_file" | "key_file") | ("auth", "token_file") => *value = SECRET.into(),
            _ => substitute(key, value),
        }
    }
}
