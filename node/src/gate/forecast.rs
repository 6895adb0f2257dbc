//! The gate's answer to a start that is only planned, so that no member is stopped or declared dead for a
//! start that the gate would refuse (*no-harm*).
//!
//! It leaves out the refusals that end by themselves, such as an old head.

use std::io::ErrorKind::PermissionDenied;

use quorate_attest::mutant;
use quorate_attest::remediation::{Kind, Touch};
use quorate_member::host::Place;
use quorate_member::host::clock::Clock;
use quorate_member::host::launch::Launch;
use quorate_member::primitive::Action;
use quorate_member::service::{Manager, Service};
use quorate_platform::blocking;
use quorate_systems::directory::check_data_directory;

use super::decide::{Gate, Means};
use super::disk::DiskReport;
use super::launch::{check_not_alone, join_only};
use super::refusal::Refusal;
use super::rule::{self, Closed, Facts};
use super::wire::Answer;
use crate::adapters::Adapters;
use crate::config::Config;
use crate::reading::Readings;

/// The kind of a planned start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Planned {
    /// A normal start on the member's present data, with nothing lifted first.
    Restart,
    /// A normal start in the present directory, once a decision has changed the data or lifted a bar.
    Return,
    /// The survivor's start.
    Alone,
    /// A start in a directory that a readmission marks anew.
    Rejoin,
}

impl Planned {
    /// Returns the start that `action` makes of the member beside this agent, if it makes one.
    pub(super) fn by(action: &Action, readings: &Readings) -> Option<Self> {
        let view = readings.view.borrow().clone();
        let own = view.history()?.charter().agent(&readings.name)?.member.clone();
        if let Some(declared) = action.declared().filter(|_| action.kind.touch() == Touch::Replace)
        {
            return (declared.survivor == own.as_str()).then_some(Self::Alone);
        }
        let is_other =
            action.target.as_str().strip_prefix("member:").is_some_and(|it| it != own.as_str());
        match action.kind.touch() {
            // A wiped member stays stopped.
            _ if is_other || action.kind == Kind::WipeMember => None,
            Touch::Restart => Some(Self::Restart),
            Touch::Rejoin => Some(Self::Rejoin),
            Touch::Start | Touch::Replace => Some(Self::Return),
            Touch::Nothing | Touch::Stop | Touch::Promote => None,
        }
    }
}

/// Checks that the gate of `config` would start the member in its present directory, by its present
/// command, unless it is held or shut out.
///
/// # Errors
/// The words of the gate's refusal.
pub async fn forecast_start(config: &Config) -> Result<(), String> {
    let Some(launch) = gated_start(Service::leaving(config.remains())).await else { return Ok(()) };
    let config = config.clone();
    let judged = blocking::run(move || judge(&config, &launch, Planned::Return, None));
    judged.await.map_err(|why| why.to_string())?
}

/// Forecasts a start in the running agent. `report` is that of the disk, if it can be known now.
pub(super) async fn forecast_in_agent(
    adapters: &Adapters,
    planned: Planned,
    report: Option<DiskReport>,
) -> Result<(), String> {
    let file = adapters.agent().config_file();
    let Some(file) = file.map(ToOwned::to_owned) else { return Ok(()) };
    let service = Service::leaving(adapters.remains.clone());
    let Some(launch) = gated_start(service).await else { return Ok(()) };
    let judged = blocking::run(move || {
        // The gate reads the file as it is then, and not as the agent has loaded it.
        let config = Config::load(&file).map_err(|why| format!("its gate would fail: {why}"))?;
        judge(&config, &launch, planned, report)
    });
    judged.await.map_err(|why| why.to_string())?
}

/// Returns the member's whole start command, if a gate is known to precede it.
async fn gated_start(service: Option<Service>) -> Option<Launch> {
    let service = service?;
    let command = service.command().await.ok()?;
    let is_gated = match &service.manager {
        _ if command.behind_gate().is_some() => true,
        Manager::Unit(unit) => unit.has_gate_condition().await == Ok(true),
        Manager::Process(_) | Manager::Commands(_) => false,
    };
    (is_gated && !mutant::is("preflight-skips-gate")).then_some(command)
}

/// Applies the gate's rule to the facts of now, as if the agent had nothing against the start.
fn foresee(gate: &Gate, planned: Planned, report: Option<DiskReport>) -> Result<(), Refusal> {
    let facts = gate.gather(Ok(Answer::Ordinary), Means::Ordinary)?;
    let mut facts = Facts { planned: Some(planned), ..facts };
    let disk = (&facts.place, gate.readmission(facts.history()));
    facts.asked.disk = report.map(|report| gate.disk.facts(report, disk));
    match rule::judge(&facts) {
        // The agent may have yet to write its state.
        Err(Closed::Refuse(refusal)) if facts.known.is_ok() => Err(refusal),
        Ok(_) | Err(_) => Ok(()),
    }
}

fn judge(
    config: &Config,
    command: &Launch,
    planned: Planned,
    report: Option<DiskReport>,
) -> Result<(), String> {
    // A gate that the agent does not start itself may run as root, and see what the agent cannot.
    let is_hidden = Place::look(&config.gate).is_err_and(|why| why.kind() == PermissionDenied);
    if is_hidden && config.member_process.is_none() {
        return Ok(());
    }
    let gate = Gate::of(config, Clock::system());
    let gate = gate.map_err(|why| format!("its gate would fail: {why}"))?;
    let refused = |why: String| format!("its gate would refuse the start: {why}");
    foresee(&gate, planned, report).map_err(|why| refused(why.to_string()))?;
    if planned == Planned::Alone {
        return Ok(());
    }
    let launch = command.behind_gate().unwrap_or_else(|| command.clone());
    if let Some(directory) = &config.gate.directory {
        check_data_directory(&launch, directory).map_err(|why| refused(why.to_string()))?;
    }
    check_not_alone(config, &launch, &command.alone_arguments()).map_err(|setting| {
        refused(format!("{setting} would start {} alone; remove that setting", config.member))
    })?;
    if planned == Planned::Restart && launch.program().is_some() {
        join_only(config, launch).map_err(|why| refused(why.to_string()))?;
    }
    Ok(())
}
