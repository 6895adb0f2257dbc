//! `[adapter.exec.start_alone]`: `declare-dead` for a system that recovers by a flag such as `--single`.
//!
//! The agent runs its own [procedure](crate::remediations::declare), and the gate appends the flag. The operator's program
//! supplies the witness, further preconditions and the verdict; its `execute` and `rollback` are not
//! called for `declare-dead`. With `first_start` and `cold_start` the same steps start a stopped cluster.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::agent_statement::Effect;
use quorate_attest::remediation::Kind;
use quorate_attest::start::StartKind;
use quorate_member::copies::Copies;
use quorate_member::lineage::Lineage;
use quorate_member::peers::Peers;
use quorate_member::primitive::alone::{
    AloneSettings, Attempt, Depth, Flaw, Liveness, Occasion, Request, Seen, StartAlone,
};
use quorate_member::primitive::starts::{StartProfile, StartStep, Starts};
use quorate_member::primitive::system::{Survival, System};
use quorate_member::primitive::{Precondition, Preflight, PrepareRefused, Witness};
use quorate_member::probe::Probe;
use quorate_member::service::readiness::PROBE;
use quorate_member::service::{MANAGERS, Service};
use quorate_member::table::Table;
use quorate_systems::directory::can_stop;
use serde::Deserialize;
use tokio::sync::watch;
use tokio::time::Instant;

use super::ExecAdapter;
use super::changes::Subject;
use crate::action::{Built, MeasuredEffect};
use crate::remediations::declare::{Declaration, Restores};
use crate::remediations::site::AgentSite;
use crate::remediations::system::combine;

/// The table `[adapter.exec.start_alone]`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct StartAloneTable {
    /// The directory for the copy of the survivor's data.
    forensic_dir: PathBuf,
    /// Whether one member must start alone to found the cluster.
    #[serde(default)]
    first_start: bool,
    /// Whether one member must start alone after a full stop, and the others then join it with their data.
    #[serde(default)]
    cold_start: bool,
    /// Whether every start alone gives the data a history with a new id.
    #[serde(default)]
    new_history: bool,
}

/// The primitives of a start alone by a flag.
#[derive(Debug)]
struct ByFlag {
    new_history: bool,
    program: ExecAdapter,
    own: Probe,
    peers: Peers,
    service: Service,
    starts: Vec<StartKind>,
    /// The duration of the program's last `prepare`.
    prepare_took: watch::Sender<Duration>,
}

/// Wraps `program`, or names the setting that a start alone lacks.
pub(super) fn build(
    site: &AgentSite<'_>,
    table: &Table,
    config: &StartAloneTable,
    program: ExecAdapter,
) -> Built {
    let refuse = |why: &str| {
        table.refuse("start_alone.forensic_dir", config.forensic_dir.display().to_string(), why)
    };
    let needs = |what: &str| refuse(&format!("a start alone also needs {what}"));
    if !program.kinds.contains(&Kind::DeclareDead) {
        return Err(needs("declare-dead in kinds"));
    }
    let service = Service::of(site, table);
    let service = service.ok_or_else(|| needs(MANAGERS))?;
    let data_dir = site.gate.directory.clone().ok_or_else(|| needs("[gate] directory"))?;
    let own = site.probe.own.clone().ok_or_else(|| needs("[probe] address"))?;
    let forensic_dir = site.path(&config.forensic_dir);
    if forensic_dir.starts_with(&data_dir) {
        return Err(refuse("it is inside [gate] directory; choose a directory outside it"));
    }
    let starts = [(config.first_start, StartKind::First), (config.cold_start, StartKind::Cold)];
    let starts: Vec<StartKind> =
        starts.into_iter().filter_map(|(is, it)| is.then_some(it)).collect();
    if let Some(kind) = starts.first().filter(|_| !program.has_readings) {
        let why = "it needs readings = true, and a program that answers `read` and `read_disk`";
        let is_first = *kind == StartKind::First;
        let key = if is_first { "start_alone.first_start" } else { "start_alone.cold_start" };
        return Err(table.refuse(key, "true", why));
    }
    let settings = AloneSettings {
        probe: Some(own.clone()),
        ask: Some(PROBE),
        peers_setting: "that it has a [[peer]] table",
        ..AloneSettings::default()
    };
    let mut other_kinds = program.clone();
    other_kinds.kinds.retain(|kind| *kind != Kind::DeclareDead);
    let by_flag = Arc::new(ByFlag {
        starts,
        new_history: config.new_history,
        program: program.clone(),
        own,
        peers: Peers::of(site, table),
        service: service.clone(),
        prepare_took: watch::Sender::default(),
    });
    let alone = Survival {
        system: by_flag.clone(),
        settings,
        member: site.member.to_string(),
        service: Some(service),
        copies: Copies::new(data_dir, forensic_dir),
        disk: None,
        lineage: Lineage::new(table.agent()),
    };
    let (agent, permits) = (site.guarded.agent.clone(), site.permit_offers());
    let declaration = Declaration {
        alone,
        agent,
        permits,
        restores: Restores::default(),
        program: Some(Arc::new(program)),
    };
    let system =
        System { starts: (!by_flag.starts.is_empty()).then_some(by_flag), ..System::default() };
    Ok(combine(system, vec![Arc::new(other_kinds), Arc::new(declaration)]))
}

impl ByFlag {
    /// Checks that the agent can stop the member, and that its gate can start it alone.
    async fn startable(&self) -> Result<String, String> {
        let setting = self.service.command_setting();
        let state = can_stop(&self.service, &self.own).await?;
        let command = self.service.command().await?;
        let member = command.behind_gate().filter(|_| command.has_alone_argument());
        let member = member.ok_or_else(|| {
            format!("put `quorate gate --config FILE --alone-argument=FLAG --` first in {setting}")
        })?;
        for launch in [&command, &member] {
            if !self.service.finds_program(launch) {
                return Err(format!("a program in {setting} is not found; correct it"));
            }
        }
        Ok(state)
    }

    /// Calls the program's `prepare`. Before the stop that is left out if it would use up the time for the start:
    /// its checks have then just passed, before the claim.
    async fn ask_program(
        &self,
        request: &Request<'_>,
    ) -> Result<(Witness, Preflight), PrepareRefused> {
        let (begun, deadline) = (Instant::now(), request.deadline);
        let measuring = self.program.measure(request.action, deadline);
        let Occasion::Again(earlier) = request.occasion else {
            let measured = measuring.await?;
            self.prepare_took.send_replace(begun.elapsed());
            return Ok(measured);
        };
        let mut conditions = earlier.to_vec();
        if *self.prepare_took.borrow() <= deadline / 4 {
            let late = |_| PrepareRefused::no_witness("the call `prepare`: the deadline passed");
            conditions =
                tokio::time::timeout(deadline, measuring).await.map_err(late)??.1.preconditions;
        }
        Ok((Witness::default(), Preflight::new(conditions)))
    }
}

#[quorate_macros::async_impl]
impl StartAlone for ByFlag {
    /// The program compares the data, and makes its own test write.
    async fn observe(&self, attempt: &Attempt, depth: Depth, within: Duration) -> Seen {
        if depth == Depth::Write {
            return Seen::default();
        }
        let before = (&attempt.witness, &*attempt.preconditions);
        let MeasuredEffect { effect, after, difference } =
            self.program.measured(&attempt.action, before, Subject::Effect, within).await;
        let flaw = match effect {
            Effect::Effective => None,
            Effect::Ineffective | Effect::None => Some(Flaw::Unfit(difference.clone())),
            Effect::Harmful => Some(Flaw::Lost(difference.clone())),
            Effect::Inconclusive | Effect::Unmeasured => Some(Flaw::Silent(difference.clone())),
        };
        Seen { measures: after, flaw, fact: Some(difference), ..Seen::default() }
    }

    async fn examine(&self, request: &Request<'_>) -> Result<(Witness, Preflight), PrepareRefused> {
        let (witness, mut preflight) = self.ask_program(request).await?;
        // A program that checks nothing stays refused.
        if preflight.preconditions.is_empty() {
            let why = "the adapter measured no precondition";
            preflight.preconditions.push(Precondition::check("preconditions", false, why));
        } else if request.survives {
            preflight.preconditions.push(Precondition::of("startable", self.startable().await));
        }
        Ok((witness, preflight))
    }

    async fn liveness(&self, member: &str, limit: Duration) -> Liveness {
        let peer = self.peers.others().into_iter().find(|(name, _)| name.as_str() == member);
        Liveness::by(peer.map(|(_, probe)| probe), limit).await
    }
}

#[quorate_macros::async_impl]
impl Starts for ByFlag {
    fn profile(&self) -> StartProfile {
        let (needs, begins_history) = (self.starts.clone(), self.new_history);
        StartProfile { needs, begins_history, ..StartProfile::default() }
    }

    async fn perform(&self, _: StartStep<'_>) -> Result<(), String> {
        if self.service.is_starting_or_running().await {
            Ok(())
        } else {
            self.service.start().await
        }
    }
}
