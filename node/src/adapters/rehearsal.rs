//! Checks, while the cluster is healthy, that this agent could restart its member, make it the survivor
//! of a declaration and execute a failover (*true-forecast*). It runs the real preflights with their real
//! limits. Nothing in the guarded system changes.

mod cluster;
mod failover;
mod fence;
mod reading;
mod rights;

use std::time::Duration;

use futures::future::OptionFuture;
use quorate_attest::charter::Charter;
use quorate_attest::id::AdapterName;
use quorate_attest::remediation::Kind;
use quorate_attest::shell;
use quorate_attest::watch::HostMode;
use quorate_member::host::launch::Launch;
use quorate_member::primitive::{Action, ConditionResult, Precondition, Preflight, PrepareRefused};
use quorate_member::programs::file_problem;
use quorate_member::service::{MANAGERS, Manager, Service};
use quorate_member::site::Site;
use quorate_proto::pb::v1::{HostCheck, HostCheckResult, Inspection};
use quorate_systems as systems;
use quorate_systems::directory::check_directory;

use super::{Adapters, carrier_of};
use crate::action::{measure_preflight, plan_of};
use crate::state::arming;

const CATCH_UP: &str = "let it catch up; `quorate status` shows its lag and its problem";

fn configure_manager() -> String {
    format!("configure {MANAGERS}, and restart the agent")
}

pub(crate) struct Rehearsal<'a> {
    pub(crate) site: Site<'a>,
    /// The table `[adapter.fence]`.
    pub(crate) fence: Option<&'a toml::Value>,
    pub(crate) adapters: &'a Adapters,
    pub(crate) charter: &'a Charter,
    /// The adapter that the charter names for the cluster.
    pub(crate) system: &'a AdapterName,
    /// Whether enough coordinators answer to give the other members' readings.
    pub(crate) reaches_majority: bool,
}

impl Rehearsal<'_> {
    /// Adds the checks `gate`, `rights`, `restart`, `declare-dead`, `fence`, `failover`, `reading`, `disk-reading` and `adapter`.
    pub(crate) async fn run(&self, inspection: &mut Inspection) {
        inspection.checks.extend(self.unarmed());
        if !self.is_armed() {
            inspection.checks.extend(Box::pin(self.readings()).await);
            inspection.checks.extend(Box::pin(self.devices(false)).await);
            return;
        }
        inspection.declares = self.adapters.named_by(self.system, Kind::DeclareDead).is_ok();
        inspection.checks.push(self.gate(inspection.declares).await);
        inspection
            .checks
            .extend(Box::pin(self.unwritable()).await.into_iter().chain(self.netlink()));
        inspection.checks.extend(self.start_programs().await);
        inspection.checks.extend(super::unknown_adapter(self.system.as_str()).map(|fact| {
            HostCheck::warning("adapter", fact, "if restarts are enough, pass --ignore adapter")
        }));
        let declaration =
            OptionFuture::from(inspection.declares.then(|| Box::pin(self.declaration())));
        let devices = Box::pin(self.devices(inspection.declares));
        let (restart, failover, readings, devices, declaration) = tokio::join!(
            Box::pin(self.restart()),
            Box::pin(self.failover()),
            Box::pin(self.readings()),
            devices,
            declaration
        );
        inspection.checks.extend([restart, failover, readings, devices].concat());
        if let Some((mut checks, estimate)) = declaration {
            // The operator's own program names its preconditions.
            if self.adapters.carrier(Kind::DeclareDead).is_some_and(|it| it.parameters.hands_on) {
                for check in checks.iter_mut().filter(|it| it.result() == HostCheckResult::Failed) {
                    check.fix += "; if a precondition holds only in an outage, name it outage:NAME";
                }
            }
            inspection.checks.extend(checks.into_iter().chain(self.once_open()));
            inspection.declaration_estimate = estimate.map(Into::into);
        } else if carrier_of(self.system.as_str(), Kind::DeclareDead).is_some() {
            inspection.checks.push(HostCheck::failed(
                "declare-dead",
                "this agent executes no declaration, so its member cannot be the survivor",
                format!("complete [adapter.{}], and restart the agent", self.system),
            ));
        }
    }

    pub(crate) fn is_armed(&self) -> bool {
        arming::read(self.site.file) == HostMode::Armed
    }

    fn unarmed(&self) -> Option<HostCheck> {
        if !self.is_armed() {
            let arm = shell::quorate("system arm").option("--config", self.site.file.display());
            let why = "this host is only watched, so its member cannot be restarted or recovered";
            return Some(HostCheck::not_tried(
                "gate",
                why,
                format!(
                    "set armed = true in quorate.toml, and run `sudo quorate up` on that host; \
                     without that file, run `sudo {arm}`"
                ),
            ));
        }
        self.charter.is_watched(self.site.cluster).then(|| {
            let fact =
                "this host is armed, but the cluster is only watched, so it has no automation";
            let fix = "arm every host, and then run `quorate apply`, or `quorate system arm` if you have \
                       no quorate.toml";
            HostCheck::warning("charter", fact, fix)
        })
    }

    /// Foresees the rule `once-open`.
    fn once_open(&self) -> Option<HostCheck> {
        let (view, cluster) = (self.adapters.agent().view(), self.site.cluster);
        (self.charter.fails_closed(cluster) && view.history()?.was_open(cluster)).then(|| {
            HostCheck::warning(
                "charter",
                "an earlier charter let the gates fail open, so a declaration needs an override",
                "have two operators sign it with `quorate override sign --rule once-open` then",
            )
        })
    }

    fn service(&self) -> Option<Service> {
        Service::leaving(self.adapters.remains.clone())
    }

    /// Returns whether the member is a chain's node with neither a gate's table nor a fence.
    fn is_plain_chain(&self) -> bool {
        self.adapters.chain().is_some()
            && self.site.gate.directory.is_none()
            && self.fence.is_none()
    }

    /// Checks that the member's start passes the gate. Only a declaration depends on that.
    async fn gate(&self, declares: bool) -> HostCheck {
        let Some(service) = self.service() else {
            let fact = "this agent does not manage its member, so it cannot see the start command";
            return HostCheck::unknown("gate", fact, configure_manager());
        };
        let setting = service.command_setting();
        let unreadable = |why| HostCheck::unknown("gate", why, format!("check {setting}"));
        let command = match service.command().await {
            Ok(command) => command,
            Err(why) => return unreadable(why),
        };
        if command.behind_gate().is_some()
            && let Err(why) = check_directory(&service).await
        {
            return HostCheck::failed("gate", why, format!("check {setting} and [gate] directory"));
        }
        let has_condition = match (&service.manager, command.behind_gate()) {
            (_, Some(_)) => Ok(true),
            (Manager::Commands(_), None) if command.program().is_none() => {
                let fact = "this agent cannot see the member's start command";
                return HostCheck::unknown("gate", fact, "set [adapter.service] command");
            }
            (Manager::Process(_) | Manager::Commands(_), None) => Ok(false),
            (Manager::Unit(unit), None) => unit.has_gate_condition().await,
        };
        let fix = service.gate_advice();
        match has_condition {
            Err(why) => unreadable(why),
            Ok(true) if declares && self.site.gate.directory.is_none() => HostCheck::warning(
                "gate",
                "the gate does not know the member's data directory, so the member cannot rejoin",
                "set [gate] directory, and restart the agent",
            ),
            Ok(true) => HostCheck::passed("gate", "the member's start passes the gate"),
            Ok(false) if !declares && self.is_plain_chain() => {
                HostCheck::passed("gate", "a chain's node needs no gate unless it fails over")
            }
            Ok(false) if is_script(&command) => {
                let fact = format!("{setting} runs a script, which may or may not call the gate");
                HostCheck::unknown("gate", fact, fix)
            }
            Ok(false) => {
                let result =
                    if declares { HostCheckResult::Failed } else { HostCheckResult::Warning };
                let fact =
                    "the member starts without the gate, even while it is held or declared dead";
                HostCheck::new(result, "gate", fact, fix)
            }
        }
    }

    /// Checks the programs of a start by this agent: the first, and the one behind the gate. A unit's
    /// are not checked, because systemd runs them as another user and perhaps below another root.
    async fn start_programs(&self) -> Option<HostCheck> {
        let service = self.service().filter(|it| matches!(it.manager, Manager::Process(_)))?;
        let command = service.command().await.ok()?;
        let problem =
            [Some(command.clone()), command.behind_gate()].iter().flatten().find_map(|it| {
                let program = it.program()?;
                let missing = || Some(format!("{} is missing", program.display()));
                it.find(program).map_or_else(missing, |file| file_problem(&file))
            })?;
        let fact = format!("{}: {problem}", service.command_setting());
        Some(HostCheck::failed("programs", fact, "install it, or correct the setting"))
    }

    async fn restart(&self) -> Vec<HostCheck> {
        if self.adapters.of(Kind::Restart).is_err() {
            let fact = "this agent cannot restart or stop its member";
            return vec![HostCheck::warning("restart", fact, configure_manager())];
        }
        let target = format!("member:{}", self.site.member);
        let measured = self.preflight(Kind::Restart, &target, &["planned yes".to_owned()]).await;
        // A cluster without a quorum refuses a restart, but can still be recovered.
        checks("restart", &measured, HostCheckResult::Warning)
    }

    /// Runs the preflight of a declaration that leaves only this member, by the best method.
    async fn declaration(&self) -> (Vec<HostCheck>, Option<Duration>) {
        let (cluster, own) = (self.site.cluster, self.site.member);
        let others: Vec<_> = self
            .charter
            .members(cluster)
            .map(|line| &line.member)
            .filter(|it| *it != own)
            .collect();
        let mut common = vec![format!("survivor {own}")];
        for member in &others {
            common.extend([
                format!("dead {member} attest:rehearsal"),
                format!("identity {member} -"),
            ]);
        }
        let declaration = systems::declaration(self.system.as_str());
        let preferred = declaration.and_then(|it| it.preferred_method.as_deref());
        let methods = preferred.map(Some).into_iter().chain([declaration.map(|it| &*it.method)]);
        let mut last = (Vec::new(), None);
        for method in methods {
            let mut params = common.clone();
            params.extend(method.map(|method| format!("method {method}")));
            let target = format!("cluster:{cluster}");
            let (measured, loss) =
                self.preflight_with_loss((Kind::DeclareDead, &target, &params)).await;
            let mut found = checks("declare-dead", &measured, HostCheckResult::Failed);
            found.extend((loss > 0).then(|| {
                let fact = format!("as the survivor, {own} would lose {loss} that others hold");
                HostCheck::warning("declare-dead", fact, CATCH_UP)
            }));
            last = (found, measured.ok().and_then(|preflight| preflight.estimate));
            if last.0.iter().any(|check| check.result() == HostCheckResult::Passed) {
                break;
            }
        }
        last
    }

    async fn preflight(
        &self,
        kind: Kind,
        target: &str,
        params: &[String],
    ) -> Result<Preflight, String> {
        let action = action(kind, target, params)?;
        let refused = |why: PrepareRefused| why.to_string();
        let adapter = self.adapters.named_by(self.system, kind).map_err(refused)?;
        let plan = plan_of(self.system, &action);
        measure_preflight(&*adapter, &action, &plan, self.site.probe.timeout).await.map_err(refused)
    }
}

fn action(kind: Kind, target: &str, params: &[String]) -> Result<Action, String> {
    let params: Result<_, _> = params.iter().map(|param| param.parse()).collect();
    let (Ok(target), Ok(params)) = (target.parse(), params) else {
        return Err("a member's name does not fit into a proposal".to_owned());
    };
    Ok(Action { kind, target, params })
}

/// Converts a preflight to one check for each problem and warning, and one that passes if it has
/// no problem.
pub(crate) fn checks(
    name: &str,
    measured: &Result<Preflight, String>,
    unmet: HostCheckResult,
) -> Vec<HostCheck> {
    const FIX: &str = "correct this on the member's host; restart the agent if its settings change";
    let preflight = match measured {
        Ok(preflight) => preflight,
        Err(why) => {
            return vec![HostCheck::unknown(
                name,
                format!("the preflight did not run: {why}"),
                FIX,
            )];
        }
    };
    let problem = |condition: Precondition| {
        let is_measured = condition.held == ConditionResult::No;
        let result = if is_measured { unmet } else { HostCheckResult::Unspecified };
        HostCheck::new(result, name, format!("{}: {}", condition.name, condition.fact), FIX)
    };
    let mut checks: Vec<HostCheck> = preflight.obstacles().into_iter().map(problem).collect();
    if checks.is_empty() {
        checks.push(HostCheck::passed(name, "the adapter's preflight passes"));
    }
    let consider = "a recovery would run with this limitation; correct the setting or member \
                    concerned, or note the limitation in your runbook and pass --ignore adapter";
    checks.extend(
        preflight.warnings.iter().map(|fact| HostCheck::warning("adapter", fact, consider)),
    );
    checks
}

/// Returns whether the command runs a shell or a `#!` file.
fn is_script(command: &Launch) -> bool {
    use std::io::Read as _;
    let Some(program) = command.program().and_then(|program| command.find(program)) else {
        return false;
    };
    let mut start = [0; 2];
    let read = std::fs::File::open(&program).and_then(|mut file| file.read_exact(&mut start));
    (read.is_ok() && start == *b"#!")
        || ["sh", "bash", "dash"].iter().any(|it| program.ends_with(it))
}
