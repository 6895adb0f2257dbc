//! Checks of `init`'s options for mistakes that no configuration file would reveal.

use std::collections::BTreeSet;

use quorate_ops::deployment::{Deployment, HostPort, is_loopback};
use quorate_ops::failure::Failure;

use super::InitArgs;

/// Refuses repeated names, port 0, and a member at a coordinator's address.
pub(super) fn check(args: &InitArgs, deployment: &Deployment) -> Result<(), Failure> {
    distinct("--members", deployment.members.iter().map(|one| one.name.as_str()))?;
    distinct("--operators", deployment.operators.iter().map(String::as_str))?;
    distinct("--playbook", deployment.playbooks.iter().map(|one| one.file.as_str()))?;
    distinct("--playbook", deployment.playbooks.iter().map(|one| one.playbook.id.as_str()))?;
    if args.port == 0 {
        return Err(Failure::usage("--port 0: the coordinators need a fixed port, such as 7700"));
    }
    for member in &args.members {
        let address = member.address.as_deref().and_then(|text| text.parse::<HostPort>().ok());
        let Some(address) = address.map(|address| address.to_string()) else { continue };
        if deployment
            .coordinators
            .iter()
            .any(|one| one.client() == address || one.peer() == address)
        {
            let name = &member.name;
            let message =
                format!("--members: {address} of {name} is also the address of a coordinator");
            return Err(Failure::usage(message).help("move the coordinators with --port"));
        }
    }
    Ok(())
}

/// Returns warnings about options that are valid but probably not what was meant.
pub(super) fn warnings(args: &InitArgs) -> Vec<String> {
    let mut warnings = Vec::new();
    let count = args.coordinators;
    if let Some(unused @ [_, ..]) = args.hosts.get(usize::from(count)..) {
        warnings.push(format!(
            "--hosts names more hosts than the {count} coordinators, so {} is unused; see --coordinators",
            unused.join(", ")
        ));
    }
    let is_wildcard = |host: &&String| matches!(host.as_str(), "0.0.0.0" | "::");
    let is_spread = args.hosts.iter().any(|host| !is_loopback(host));
    let local =
        args.hosts.iter().find(|host| is_wildcard(host) || (is_spread && is_loopback(host)));
    warnings.extend(local.map(|host| {
        format!("--hosts: other hosts cannot reach a coordinator at {host}; give its real address")
    }));
    if args.command.as_ref().is_some_and(|command| command.contains(['"', '\''])) {
        warnings.push(
            "--command is split at spaces and its quotes are passed on as they are; edit `command` \
             in the agents' configuration if an argument contains a space"
                .to_owned(),
        );
    }
    for (flag, texts) in [("--command", args.command.as_slice()), ("--probe", &args.probe[..])] {
        let names = texts.iter().flat_map(|text| text.split('{').skip(1));
        let unknown = names.filter_map(|rest| Some(rest.split_once('}')?.0)).find(|name| {
            let is_word = !name.is_empty() && name.chars().all(char::is_alphabetic);
            is_word && !matches!(*name, "member" | "address")
        });
        warnings.extend(unknown.map(|name| {
            format!("{flag}: {{{name}}} is not replaced; the placeholders are {{member}} and {{address}}")
        }));
    }
    warnings
}

fn distinct<'a>(flag: &str, mut names: impl Iterator<Item = &'a str>) -> Result<(), Failure> {
    let mut seen = BTreeSet::new();
    match names.find(|name| !seen.insert(*name)) {
        Some(name) => {
            Err(Failure::usage(format!("{flag} names {name} twice; each must be unique")))
        }
        None => Ok(()),
    }
}
