//! Builds the agent's components from its configuration and files.

use std::path::Path;

use quorate_attest::charter::Charter;
use quorate_attest::id::AdapterName;
use quorate_attest::key::NoteSigner;
use quorate_attest::signed::Signed;
use quorate_member::host::clock::Clock;
use quorate_platform::file;
use quorate_platform::key_file;
use quorate_platform::tls::TlsMaterial;
use quorate_proto::client::Endpoint;
use tokio::sync::watch;

use super::AgentError;
use crate::adapters::Adapters;
use crate::config::{Config, EndpointConfig};
use crate::gate::stopper::{Brake, Marker, Stopper};
use crate::gate::{Gate, Who};
use crate::journal::JournalHandle;
use crate::playbook::{Playbook, Registry};
use crate::state::hold::{Standstill, StopDelivery};
use crate::state::identity::HostIdentity;
use crate::voter::vote::Guard;

impl Gate {
    /// Creates the gate of the member that `config` names.
    pub fn of(config: &Config, clock: Clock) -> Result<Self, AgentError> {
        Ok(Self::with_charter(config, pinned_charter(&config.charter)?, clock))
    }
}

pub(super) fn pinned_charter(path: &Path) -> Result<Signed<Charter>, AgentError> {
    let bytes = file::read(path, file::TEXT_BYTES_MAX)
        .map_err(|source| AgentError::Read { path: path.to_owned(), source })?;
    Signed::parse(&file::tidy_note(bytes))
        .map_err(|source| AgentError::Charter { path: path.to_owned(), source: Box::new(source) })
}

/// The key, checked against the TLS certificate and, where it lists this agent, the pinned charter.
pub(super) fn identify(
    config: &Config,
    charter: &Charter,
    tls: &TlsMaterial,
) -> Result<NoteSigner, AgentError> {
    let found = tls.identity().key_name();
    if found != config.name {
        return Err(AgentError::OtherIdentity { found, name: config.name.clone() });
    }
    let signer = NoteSigner::new(config.name.clone(), key_file::load(&config.vote_key)?);
    let line = charter.agent(&config.name);
    let fits = line.is_none_or(|line| {
        line.key == *signer.vkey() && line.cluster == config.cluster && line.member == config.member
    });
    if fits {
        return Ok(signer);
    }
    Err(AgentError::OtherKey {
        path: config.charter.clone(),
        name: config.name.clone(),
        cluster: config.cluster.clone(),
        member: config.member.clone(),
    })
}

/// Returns the host's identity, and records it for the gate.
pub(super) fn host_identity(
    config: &Config,
    signer: &NoteSigner,
    pinned: &Charter,
) -> HostIdentity {
    let identity = HostIdentity::new(&config.data_dir, signer.vkey().clone(), pinned);
    if let Err(why) = identity.record() {
        tracing::error!(%why, "cannot write host.identity; trying again with gate.state");
    }
    identity
}

/// Returns the agent's vote guard, which lies in its data directory.
pub(super) fn guard(config: &Config, signer: &NoteSigner) -> Guard {
    Guard::beside(&config.vote_key).in_directory(&config.data_dir, signer.vkey())
}

/// Returns the names by which the gate knows this member and its agent.
pub(super) fn who(config: &Config) -> Who {
    Who {
        cluster: config.cluster.clone(),
        member: config.member.clone(),
        agent: config.name.clone(),
    }
}

pub(super) fn endpoints(config: &Config) -> impl Iterator<Item = Endpoint> {
    let endpoint = |one: &EndpointConfig| Endpoint { id: one.id, address: one.address.clone() };
    config.endpoints.iter().map(endpoint)
}

/// Every `*.toml` of the playbooks' directory. Which of them count is the charter's to say; that this
/// agent's adapters can be told what they need, `adapters` says now.
pub(super) fn shelf(
    directory: Option<&Path>,
    system: Option<&AdapterName>,
    adapters: &Adapters,
) -> Result<Registry, AgentError> {
    let Some(directory) = directory else { return Ok(Registry::default()) };
    let carrier = |kind| adapters.carrier(kind);
    let is_ours = |of: &AdapterName| of.as_str() == "any" || Some(of) == system;
    let failed = |path: &Path| {
        let path = path.to_owned();
        move |source| AgentError::Read { path, source }
    };
    let mut playbooks = Vec::new();
    for entry in std::fs::read_dir(directory).map_err(failed(directory))? {
        let path = entry.map_err(failed(directory))?.path();
        // Editors and macOS leave hidden lock and metadata files beside the real ones.
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let is_litter = name.starts_with(".#") || name.starts_with("._");
        if is_litter || path.extension().is_none_or(|extension| extension != "toml") {
            continue;
        }
        let bytes = file::read(&path, file::TEXT_BYTES_MAX);
        let parsed = bytes.and_then(Playbook::from_file).map_err(failed(&path))?;
        let refused = |why| AgentError::Playbook { path, why: Box::new(why) };
        let playbook = parsed.and_then(|(playbook, text)| {
            if is_ours(&playbook.system) {
                playbook.check_parameters(&carrier)?;
            }
            playbooks.extend(Playbook::normalised(&text));
            Ok(playbook)
        });
        playbooks.push(playbook.map_err(refused)?);
    }
    Ok(Registry::new(playbooks))
}

/// Builds the task that keeps the member stopped.
pub(super) fn stopper(
    config: &Config,
    adapters: &Adapters,
    (journal, identity): (&JournalHandle, &HostIdentity),
    standstill: watch::Sender<Standstill>,
    told: watch::Receiver<Option<StopDelivery>>,
) -> Stopper {
    let brake = Brake::of(config).with_adapters(adapters.clone());
    let brake = brake.with_marker(Marker::new(config, identity.clone()));
    if brake.manager().is_none() {
        let keys = quorate_member::service::MANAGERS;
        tracing::warn!(member = %config.member, keys, "this agent cannot stop a member that is declared dead");
    }
    Stopper {
        cluster: config.cluster.clone(),
        member: config.member.clone(),
        brake,
        data_dir: config.data_dir.clone(),
        journal: journal.clone(),
        standstill,
        told,
    }
}

/// Returns whether an operator may hold the member. The agent must be able to stop it and to probe it, if only by its
/// pid file; otherwise it could not withdraw a stop that no longer holds.
pub(super) fn can_hold(config: &Config, brake: &Brake) -> bool {
    brake.manager().is_some() && (config.member_process.is_some() || config.probe.own.is_some())
}

/// Logs each adapter's limitations.
pub(super) fn tell_gaps(adapters: &Adapters) {
    for (system, description) in adapters.described() {
        for gap in description.gaps {
            tracing::info!(%system, %gap, "adapter limitation");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use quorate_member::host::GateConfig;

    use super::*;
    use crate::remediations::rejoin::ReadmitAdapter;

    #[test]
    fn a_member_is_held_only_where_its_agent_stops_it_and_probes_it() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("agent.toml");
        let can = |tables: &str| {
            let text = format!(
                "name = \"quorate.example/testnet/agent/n1\"\ncluster = \"demo\"\nmember = \"n1\"\n\
                 data_dir = \"data\"\ncharter = \"charter.leaf\"\nvote_key = \"vote.pem\"\n\
                 endpoints = [{{ id = 1, address = \"127.0.0.1:1\" }}]\n[tls]\n\
                 certificate = \"tls.pem\"\nkey = \"tls.key\"\nca = \"ca.pem\"\n{tables}"
            );
            std::fs::write(&path, text).unwrap();
            let config = Config::load(&path).unwrap();
            can_hold(&config, &Brake::of(&config))
        };
        let unit = "[action]\nverify_ms = 120000\n[adapter.systemd]\nunit = \"n1.service\"\n";
        let probe = "[probe]\naddress = \"tcp://127.0.0.1:2\"\n";
        let process = "[action]\nverify_ms = 120000\n[member_process]\n\
                       command = [\"/bin/true\"]\npid_file = \"pid\"\n";
        assert!(!can(unit), "nothing says how the member is");
        assert!(can(&format!("{unit}{probe}")));
        assert!(can(process), "probed by its pid file");
        assert!(!can(probe), "nothing stops it");
    }

    #[test]
    fn a_playbook_that_this_agents_adapter_could_not_carry_out_is_refused_at_load() {
        let shipped = include_str!("../../../deploy/playbooks/s15-old-member-returns.toml");
        let gate = ReadmitAdapter::new("n1", GateConfig::default());
        let adapters = Adapters::none().with(Arc::new(gate));
        let directory = tempfile::tempdir().unwrap();
        let load = |system: &str, text: &str| {
            std::fs::write(directory.path().join("s15.toml"), text).unwrap();
            shelf(Some(directory.path()), Some(&system.parse().unwrap()), &adapters).map(drop)
        };
        load("inferadb-ledger", shipped).unwrap();
        let unread = shipped.replace("\"host\",", "\"host\", \"rack\",");
        let refused = load("inferadb-ledger", &unread).unwrap_err().to_string();
        let line = 1 + unread.lines().position(|line| line.contains("rack")).unwrap();
        let wanted = format!("s15.toml: line {line}, step.1.needs = \"rack\": gate reads no such");
        assert!(refused.contains(&wanted), "{refused}");
        // This agent does not validate a file for another system.
        load("neo", &unread).unwrap();
    }
}
