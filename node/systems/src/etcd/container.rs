//! The configuration that `init --service` writes for an etcd in a container.

use quorate_member::profile::{FlagError, Flags, Identity, SystemMember, quoted};

const KUBEADM: &str = include_str!("../../../../deploy/containers/kubeadm.toml");
const DOCKER: &str = include_str!("../../../../deploy/containers/docker.toml");
const DATA: &str = "/var/lib/etcd";
/// kubeadm's folder of certificates, which it mounts into the pod at the same path.
const PKI: &str = "/etc/kubernetes/pki/etcd";

/// The program that runs the container.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Runner {
    Kubeadm,
    Docker,
}

impl Runner {
    /// Returns the one that `--service` names.
    pub(super) fn of(flags: &Flags) -> Result<Option<Self>, FlagError> {
        match (flags.get("--service").as_deref(), flags.has("--container")) {
            (Some("docker"), _) => Ok(Some(Self::Docker)),
            (Some("kubeadm"), false) => Ok(Some(Self::Kubeadm)),
            (None, false) => Ok(None),
            (Some("kubeadm") | None, true) => {
                Err(FlagError::new("--container applies to --service docker only"))
            }
            (Some(other), _) => Err(FlagError::new(format!(
                "--service {other}: expected kubeadm or docker"
            ))
            .help(
                "for another manager, edit [adapter.service] as in docs/reference/configuration.md",
            )),
        }
    }

    /// Fills in what the flags leave open with the usual paths.
    pub(super) fn complete(self, flags: &Flags, member: &mut SystemMember) {
        if !flags.has("--data-dir") {
            DATA.clone_into(&mut member.data_dir);
        }
        let section = match self {
            Self::Kubeadm => {
                member.access.ca.get_or_insert_with(|| format!("{PKI}/ca.crt"));
                member.access.client.get_or_insert_with(|| Identity {
                    certificate: format!("{PKI}/healthcheck-client.crt"),
                    key: format!("{PKI}/healthcheck-client.key"),
                });
                "under-kubeadm"
            }
            Self::Docker => "in-docker",
        };
        member.warnings.push(format!(
            "once the agents run, put the gate into etcd's containers: docs/systems/etcd.md#{section}"
        ));
    }

    /// Returns the tables for `agent.toml` itself.
    pub(super) const fn agent_tables(self) -> &'static str {
        match self {
            Self::Kubeadm => {
                "\n# The kubelet may take 20 s to notice each stop and start.\n[action]\nexecute_ms = 180000\n"
            }
            Self::Docker => "",
        }
    }

    /// Formats `[adapter.service]`.
    pub(super) fn table(self, flags: &Flags, member: &SystemMember) -> String {
        let (what, commands) = match self {
            Self::Kubeadm => ("kubeadm's static pod, on containerd", KUBEADM.to_owned()),
            Self::Docker => {
                let name = flags.get("--container").unwrap_or_else(|| "etcd".to_owned());
                let name = quoted(&name.replace("{member}", member.name.as_str()));
                ("a Docker container", format!("environment = {{ CONTAINER = {name} }}\n{DOCKER}"))
            }
        };
        format!("\n# etcd is {what}. The gate runs inside it.\n[adapter.service]\n{commands}")
    }
}
