//! The roles that a new host asks for, and what a new coordinator must copy from the others.

use std::path::Path;

use quorate_platform::file;
use quorate_platform::identity::Role;

use crate::deployment::HostPort;
use crate::failure::Failure;
use crate::files::COORDINATOR_CONFIG;
use crate::join::{AgentRole, CoordinatorRole, Joined, MemberName, Roles};

/// Returns the roles of a host's daemons. A coordinator is beside the agent's member unless `beside`
/// names another.
pub fn roles(
    (coordinator, beside): (Option<HostPort>, Option<MemberName>),
    (agent, agent_port): (Option<(MemberName, Option<HostPort>)>, Option<u16>),
) -> Result<Roles, Failure> {
    let mut roles = Roles::default();
    if let Some(client) = coordinator {
        let port = client.port.checked_add(1);
        let port =
            port.ok_or_else(|| Failure::usage("--coordinator: the peer port would exceed 65535"))?;
        let beside = beside.or_else(|| agent.as_ref().map(|(name, _)| name.clone()));
        let peer = HostPort { host: client.host.clone(), port };
        roles.coordinator = Some(CoordinatorRole { client, peer, beside });
    }
    if let Some((member, address)) = agent {
        if agent_port.is_some() && address.is_none() {
            return Err(Failure::usage("--agent-port needs the member's address")
                .help(format!("write --agent {member}=HOST:PORT")));
        }
        let program =
            std::env::current_exe().ok().and_then(|path| path.to_str().map(str::to_owned));
        roles.agent = Some(AgentRole { member, address, port: agent_port, program });
    }
    Ok(roles)
}

/// Returns the steps that let a new coordinator notify, if one has joined. A grant holds no secret.
pub fn carry_over(roles: &[Joined]) -> Option<String> {
    let joined = roles.iter().find(|it| it.identity.role() == Role::Coordinator)?;
    Some(sink_steps(&joined.config))
}

fn sink_steps(config: &Path) -> String {
    let (config, folder) = (config.display(), file::parent(config).display());
    format!(
        "A new coordinator pages nobody until it has the others' sinks. Before you start it, look at \
         another coordinator's configuration ({COORDINATOR_CONFIG} if installed):\n\
         - If it has [notify] or [alertmanager] tables, append them to {config}.\n\
         - Copy each file that they name (url_file, routing_key_file, secret_file, ca, a program) to \
         the same path here; a relative one goes into {folder}. Secrets need mode 0600.\n\
         - Only for a webhook sink: copy webhook.pem from beside it to {folder}/webhook.pem.\n\
         - If alertmanager.token is beside it, copy that to {folder}/alertmanager.token; only \
         Alertmanager needs it. Add this host to any Prometheus and Alertmanager.\n\
         Once it runs, check on an operator's machine with `quorate doctor` and \
         `quorate notify test`."
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_coordinator_is_told_where_each_notification_file_goes() {
        let steps = sink_steps(Path::new("new/coordinator/coordinator.toml"));
        for file in ["coordinator.toml", "webhook.pem", "alertmanager.token"] {
            assert!(steps.contains(&format!(" to new/coordinator/{file}")), "{steps}");
        }
        assert!(steps.contains("`quorate notify test`"), "{steps}");
        assert_eq!(carry_over(&[]), None);
    }
}
