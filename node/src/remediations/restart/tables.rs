//! Builds the adapter from `[member_process]`, `[adapter.service]` or `[adapter.systemd]`.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_attest::remediation::Kind;
use quorate_member::host::Supervisor;
use quorate_member::primitive::Parameters;
use quorate_member::probe::Probe;
use quorate_member::service::{Manager, Service};
use quorate_member::service_commands::{CommandsConfig, MemberCommands, TABLE};
use quorate_member::systemd_unit::{MemberUnit, system_bus};
use quorate_member::table::{AdapterConfigError, Table};
use serde::Deserialize;

use super::Target;
use super::adapter::RestartAdapter;
use crate::action::Built;
use crate::observe::agent_state::AgentState;
use crate::remediations::site::AgentSite;

pub(crate) const PARAMETERS: Parameters = Parameters::none(&[Kind::Restart]);
pub(crate) const SYSTEMD_PARAMETERS: Parameters =
    Parameters::none(&[Kind::Restart, Kind::RestartDependency]);

/// A service that the member depends on: a table `[adapter.systemd.dependency.NAME]`.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
struct DependencyConfig {
    unit: String,
    probe: Option<String>,
}

/// The units: the table `[adapter.systemd]`.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
struct SystemdConfig {
    /// D-Bus address of the manager; the system bus if it is not given.
    #[serde(default = "system_bus")]
    address: String,
    unit: Option<String>,
    #[serde(default)]
    dependency: BTreeMap<String, DependencyConfig>,
    /// Milliseconds within which a restarted unit must be active and answer.
    #[serde(default = "quorate_member::host::number::<30_000>")]
    start_ms: u64,
    /// Milliseconds for which it then must stay so.
    #[serde(default = "quorate_member::host::number::<30_000>")]
    stable_ms: u64,
}

impl RestartAdapter {
    /// Creates the adapter `process` for `member`, which `supervisor` runs.
    #[must_use]
    pub fn of_process(member: &str, supervisor: Supervisor, probe: Option<Probe>) -> Self {
        let times = (supervisor.config().start_ms, supervisor.config().stable_ms);
        let target =
            Target::new(Service::alone(Manager::Process(Box::new(supervisor))), probe, times);
        let gap = "a process that ignores SIGKILL cannot be restarted";
        Self::of_member("process", member, target, gap)
    }

    fn of_member(name: &'static str, member: &str, target: Target, gap: &str) -> Self {
        let targets = [((Kind::Restart, format!("member:{member}")), target)].into();
        let (gaps, agent) = (vec![gap.to_owned()], AgentState::default());
        Self { name, parameters: PARAMETERS, gaps, targets, agent }
    }
}

pub(crate) fn build_service(site: &AgentSite<'_>, table: Table) -> Built {
    let config: CommandsConfig = table.clone().read()?;
    let commands = MemberCommands::new(site, &config);
    let commands = commands.map_err(|key| table.refuse(key, "", "it names no program"))?;
    commands.programs().for_each(|(key, program)| table.note_program(key, program));
    let times = checked_times(site, &table, config.start_ms, config.stable_ms)?;
    let service = Service::of(site, &table).filter(|_| site.process.is_none());
    let twice = "[member_process] starts the member too; keep one of the two tables";
    let service = service.ok_or_else(|| table.refuse("start", "…", twice))?;
    let target = Target::new(service, site.probe.own.clone(), times);
    let gap = "the member's manager may also act by itself";
    Ok(Arc::new(RestartAdapter::of_member(TABLE, site.member.as_str(), target, gap)))
}

pub(crate) fn build_systemd(site: &AgentSite<'_>, mut table: Table) -> Built {
    let access = table.take_access(site)?;
    let config: SystemdConfig = table.clone().read()?;
    if config.unit.is_none() && config.dependency.is_empty() {
        return Err(table.refuse("unit", "", "neither a unit nor a dependency is named"));
    }
    let member = (Kind::Restart, format!("member:{}", site.member));
    let mut units = Vec::from_iter(config.unit.map(|unit| (member, unit, site.probe.own.clone())));
    let mut uses_tls = false;
    for (name, DependencyConfig { unit, probe }) in config.dependency {
        let parse = |probe: String| {
            probe
                .parse::<Probe>()
                .map_err(|why| table.refuse("dependency.probe", probe, format!("{why}")))
        };
        let probe = probe.map(parse).transpose()?.map(|probe| probe.with(&access));
        uses_tls |= probe.as_ref().is_some_and(Probe::uses_tls);
        units.push(((Kind::RestartDependency, format!("dependency:{name}")), unit, probe));
    }
    access.check_tls_used(uses_tls).map_err(|bad| table.refuse_access(bad))?;
    if let Some((_, name, _)) = units.iter().find(|(_, name, _)| !name.ends_with(".service")) {
        return Err(table.refuse("unit", name, "only a .service unit has a process to monitor"));
    }
    let times = checked_times(site, &table, config.start_ms, config.stable_ms)?;
    let mut gaps = vec!["a queued job cannot be fenced; systemd may also act by itself".to_owned()];
    let mut targets = BTreeMap::new();
    for (key, name, probe) in units {
        if probe.is_none() {
            gaps.push(format!("{} has no probe: only its active state is checked", key.1));
        }
        let unit = MemberUnit { address: config.address.clone(), name, agent_dir: None };
        targets.insert(key, Target::new(Service::alone(Manager::Unit(unit)), probe, times));
    }
    let (parameters, agent) = (SYSTEMD_PARAMETERS, site.guarded.agent.clone());
    Ok(Arc::new(RestartAdapter { name: "systemd", parameters, gaps, targets, agent }))
}

/// Checks that a start and the whole stability window fit into the time to verify.
fn checked_times(
    site: &AgentSite<'_>,
    table: &Table,
    start_ms: u64,
    stable_ms: u64,
) -> Result<(u64, u64), AdapterConfigError> {
    if site.covers(start_ms, stable_ms) {
        return Ok((start_ms, stable_ms));
    }
    let why = format!("with stable_ms it is longer than action.verify_ms = {}", site.verify_ms());
    Err(table.refuse("start_ms", format!("{start_ms} + {stable_ms}"), why))
}
