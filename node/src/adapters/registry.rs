//! The registry of adapters. An agent has those for which its configuration has a table
//! `[adapter.NAME]`.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_attest::remediation::{Class, Kind};
use quorate_member::peers::Peers;
use quorate_member::primitive::{Carrier, Parameters};
use quorate_member::programs::Programs;
use quorate_member::service::Service;
use quorate_member::site::Site;
use quorate_member::stop_check::Remains;
use quorate_member::table::{AdapterConfigError, Table};
use quorate_systems as systems;

use super::Adapters;
use crate::action::{Adapter, Built, Permits};
use crate::observe::agent_state::AgentState;
use crate::observe::guarded::GuardedSystems;
use crate::remediations::ban::{self, ban_list, nftables};
use crate::remediations::external::{exec, http};
use crate::remediations::failover::{self, revoke_key};
use crate::remediations::restart::tables as restart;
use crate::remediations::site::AgentSite;
use crate::remediations::{data, host_care, modes, run, system};

/// A function that builds one of the agent's own adapters from its table.
type Build = fn(&AgentSite<'_>, Table) -> Built;

/// The adapters that name no system, by the name of their table.
const REGISTRY: &[(&str, Build, Parameters)] = &[
    ("ban-list", ban_list::build, ban::PARAMETERS),
    ("data", data::build, data::PARAMETERS),
    ("exec", exec::build, Parameters::UNTOLD),
    ("failover", failover::build, failover::PARAMETERS),
    ("fence", build_fence, failover::FENCE_PARAMETERS),
    ("host", host_care::build, host_care::PARAMETERS),
    ("http", |site, table| http::build(site, table, exec::Caller::Http), Parameters::UNTOLD),
    ("jsonrpc", |site, table| http::build(site, table, exec::Caller::JsonRpc), Parameters::UNTOLD),
    ("modes", modes::build, modes::PARAMETERS),
    ("nftables", nftables::build, ban::PARAMETERS),
    ("revoke-key", revoke_key::build, revoke_key::PARAMETERS),
    ("run", run::build, run::PARAMETERS),
    ("service", restart::build_service, restart::PARAMETERS),
    ("systemd", restart::build_systemd, restart::SYSTEMD_PARAMETERS),
];

/// The adapters of [`REGISTRY`] that drive no particular system. Each acts beside whichever adapter
/// the charter names, also for irreversible kinds, and describes only the kinds it is configured for.
const CAPABILITIES: &[&str] = &[
    // One name on each line, in order.
    "data",
    "failover",
    "fence",
    "host",
    "modes",
    "revoke-key",
    "run",
];

/// Builds `[adapter.fence]`, which asks the configured system for its members' roles.
fn build_fence(site: &AgentSite<'_>, table: Table) -> Built {
    let group = systems::profiles()
        .find_map(|system| Some(system.replication?(site, &table.sibling_table(&system.name)?)));
    failover::build_fence(site, &table, group.transpose()?)
}

/// Builds the primitives of the system that `table` is named after, and the procedures over them.
fn build_system(site: &AgentSite<'_>, table: Table) -> Built {
    let build = systems::profile(table.name()).and_then(|system| system.adapter);
    let (build, _) = build.ok_or_else(|| table.refuse("name", table.name(), "it is no system"))?;
    system::configured(site, &table, build(site, table.clone())?)
}

/// Returns the adapters of [`REGISTRY`] and those of the systems, in the order of their names.
fn all() -> impl Iterator<Item = (&'static str, Build, Parameters)> {
    let of_systems = systems::profiles().filter_map(|system| {
        system.adapter.map(|(_, parameters)| (&*system.name, build_system as Build, parameters))
    });
    let mut all: Vec<_> = REGISTRY.iter().copied().chain(of_systems).collect();
    all.sort_by_key(|(name, ..)| *name);
    all.into_iter()
}

/// Returns a warning if a charter's adapter `name` is none that an agent can have.
#[must_use]
pub fn unknown_adapter(name: &str) -> Option<String> {
    let is_known = name == super::set::BUILT_IN
        || systems::profile(name).is_some()
        || all().any(|(known, ..)| known == name);
    let file = if systems::system_file::SystemFile::is_shipped(name) { name } else { "FILE" };
    (!is_known).then(|| {
        format!(
            "there is no adapter {name}, so the agents can restart members but not recover the cluster; \
             create the deployment with `quorate init --system {file}`, or with another --adapter"
        )
    })
}

/// Returns whether the table `[adapter.NAME]` is a capability.
pub(super) fn is_capability(name: &str) -> bool {
    CAPABILITIES.contains(&name)
}

/// Returns the parameters of `kind` for the named adapter; `None` if it does not execute that kind.
#[must_use]
pub fn carrier_of(name: &str, kind: Kind) -> Option<Carrier> {
    let parameters = parameters_of(name)?;
    let carrier = Carrier { name: name.to_owned(), parameters };
    parameters.kinds.contains(&kind).then_some(carrier)
}

/// Returns the table names of the adapters that can execute `kind`. Those without declared
/// parameters, such as `exec`, execute whatever they are configured for.
pub fn carriers_of(kind: Kind) -> impl Iterator<Item = &'static str> {
    let can = move |one: &Parameters| *one == Parameters::UNTOLD || one.kinds.contains(&kind);
    all().filter(move |(.., one)| can(one)).map(|(name, ..)| name)
}

/// Returns whether `kind` cannot be executed in a cluster whose charter names the adapter `name`.
/// Only that adapter and the capabilities may execute irreversible kinds, besides the built-in `readmit`
/// ([`Adapters::named_by`](super::Adapters::named_by)).
#[must_use]
pub fn is_out_of_reach(name: &str, kind: Kind) -> bool {
    kind.class() == Class::Irreversible
        && kind != Kind::Readmit
        && !carriers_of(kind).any(|known| known == name || is_capability(known))
}

/// Builds the adapters of all tables.
pub fn build(
    site: &Site<'_>,
    tables: &BTreeMap<String, toml::Value>,
    permits: &Permits,
) -> Result<Adapters, AdapterConfigError> {
    let mut adapters = Adapters::none();
    let mut carried_out: BTreeMap<Kind, &String> = BTreeMap::new();
    let shared = Arc::new(tables.clone());
    adapters.remains = Remains::of(site, tables);
    let service = Service::leaving(adapters.remains.clone());
    let state = AgentState::default();
    let peers = Peers::new(site, state.link());
    let reader =
        systems::profiles().find_map(|system| system.reader?(site, service.clone(), &peers));
    let mut guarded = GuardedSystems { reader, agent: state, ..GuardedSystems::default() };
    let mut in_order: Vec<_> = tables.keys().collect();
    in_order.sort_by_key(|name| is_capability(name));
    for name in in_order {
        let table = |programs| Table::new(name, site, &shared, guarded.agent.link(), programs);
        let site = &AgentSite { site: *site, permits, guarded: &guarded };
        let known = all().find(|(known, ..)| known == name);
        let (_, build, _) = known.ok_or_else(|| AdapterConfigError::Unknown {
            name: name.clone(),
            file: site.file.to_owned(),
            known: all().map(|(name, ..)| name).collect::<Vec<_>>().join(", "),
        })?;
        if name == data::NAME {
            adapters.data =
                Some(Arc::new(data::Data::new(site, &table(guarded.programs.clone()))?));
        }
        if name == "fence" {
            // The adapter registers the same programs.
            let table = table(Programs::default());
            adapters.power_proofs = Some(failover::PowerProofs::new(site, &table)?);
        }
        let adapter = build(site, table(guarded.programs.clone()))?;
        if let ("fence", Ok(system)) = (name.as_str(), adapters.of(Kind::IsolateMember)) {
            let (cluster, agent) = (site.cluster.clone(), guarded.agent.clone());
            let both: Arc<dyn Adapter> =
                Arc::new(failover::FenceBeside { fence: adapter, system, cluster, agent });
            adapters = adapters.without(&both.describe().kinds).with_table(name, &both);
            continue;
        }
        for kind in adapter.describe().kinds {
            if let Some(first) = carried_out.insert(kind, name) {
                let (first, second) = (first.clone(), name.clone());
                return Err(AdapterConfigError::Twice { kind, first, second });
            }
        }
        adapters = adapters.with_table(name, &adapter);
        if !is_capability(name) {
            guarded.adapters.push(adapter);
        }
    }
    adapters.guarded = guarded;
    // It comes last, so that a table which lists the kind `drill` keeps it.
    Ok(match adapters.backups().cloned() {
        Some(backups) => adapters.with(Arc::new(data::drill::TestRestore::new(backups))),
        None => adapters,
    })
}

/// Returns the parameters that the adapter of the table `name` reads.
pub(super) fn parameters_of(name: &str) -> Option<Parameters> {
    all().find(|(known, ..)| *known == name).map(|(.., parameters)| parameters)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adapter_names_are_unique() {
        assert!(all().is_sorted_by(|one, next| one.0 < next.0), "two adapters have one name");
    }

    #[test]
    fn an_irreversible_kind_is_unavailable_if_the_named_adapter_lacks_it() {
        for (name, kind, nobody) in [
            ("inferadb-ledger", Kind::DeclareDead, false),
            ("nostream", Kind::DeclareDead, true),
            ("inferadb-ledger", Kind::Readmit, false),
            ("process", Kind::DeclareDead, true),
            ("exec", Kind::RestoreBackup, false),
            ("nostream", Kind::RestartDependency, false),
        ] {
            assert_eq!(is_out_of_reach(name, kind), nobody, "{name} {kind}");
        }
        let declaring: Vec<_> = carriers_of(Kind::DeclareDead).collect();
        assert_eq!(declaring, ["etcd", "exec", "http", "inferadb-ledger", "jsonrpc", "system"]);
    }
}
