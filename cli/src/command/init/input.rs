//! Checks of `init`'s options for mistakes that no configuration file would reveal.

use quorate_ops::deployment::{Deployment, HostPort, check_cluster, distinct, is_loopback};
use quorate_ops::failure::Failure;

use super::{Guarding, InitArgs};

/// Refuses repeated names, port 0, and a member at a coordinator's address.
pub(super) fn check(args: &Guarding, deployment: &Deployment) -> Result<(), Failure> {
    check_cluster(&deployment.members, &deployment.playbooks)?;
    distinct("--operators", deployment.operators.iter().map(String::as_str))?;
    if args.common.port == 0 {
        return Err(Failure::usage("--port 0: the coordinators need a fixed port, such as 7700"));
    }
    for member in &args.guarded.members {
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
    warnings
}
