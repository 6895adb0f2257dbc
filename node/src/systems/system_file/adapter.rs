//! The adapter `system`, which executes and verifies by the commands of a system file.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::id::{AdapterName, MemberId, ProposalId};
use quorate_attest::reading::Reading;
use quorate_attest::reading::health::Trouble;
use quorate_attest::remediation::Kind;
use quorate_attest::start::START_PARAM;
use tokio::sync::watch;
use tokio::time::Instant;

use super::NAME;
use super::disk::Disk;
use super::file_watch::FileWatch;
use super::flush::Flushes;
use super::installation::{ASK, Installation, SystemTable};
use super::placeholder::Values;
use super::script::Script;
use super::session::KeptClient;
use super::settings::SystemFile;
use crate::action::role::{ClusterView, Roles};
use crate::action::{
    Action, Adapter, Description, DiskOpener as _, Execution, Measure, MeasuredEffect,
    MemberReader as _, Observation, Order, Parameter, Parameters, PermitOffers, Plan, Preflight,
    PrepareRefused, Prepared, Witness,
};
use crate::host::GateConfig;
use crate::host::confirmations::Check;
use crate::host::disk_identity::{MarkerGuard, resolved};
use crate::member::copies::Copies;
use crate::member::service::{MANAGERS, Service};
use crate::member::site::Site;
use crate::member::wait::Wait;
use crate::observe::agent_state::AgentState;
use crate::observe::own_ids::OwnIds;
use crate::probe::Probe;
use crate::profile::HostPort;
use crate::remediations::declare::lineage::Lineage;
use crate::remediations::declare::system::Occasion;
use crate::remediations::rejoin::Rejoin;
use crate::remediations::table::{AdapterConfigError, Table};

pub(super) const PARAMETERS: Parameters = Parameters {
    kinds: &[Kind::DeclareDead],
    known: &[Parameter::optional(
        Kind::DeclareDead,
        START_PARAM,
        "first or cold, for such a start",
    )],
    hands_on: false,
};
/// The pause between two attempts of a step, and between two readings of a verdict.
pub(super) const AGAIN: Duration = Duration::from_secs(1);
/// The time that a reading of the disk gets to finish before a decided action ends it.
pub(super) const PATIENCE: Duration = Duration::from_secs(10);

// A restart's witness has the names of the process's measurements too.
const POSITION: &str = "data.position";
const HISTORY: &str = "data.history";
const FORKS: &str = "data.forks";
const PARTICIPATING: &str = "participating";

#[derive(Debug, Clone)]
pub(super) struct FileAdapter {
    pub(super) here: Installation,
    /// The agent's configuration file, for the gate.
    pub(super) config: PathBuf,
    pub(super) own: Probe,
    pub(super) service: Service,
    /// It restores every data directory, but only [`Self::all_copies`] copies them all.
    pub(super) copies: Copies,
    pub(super) permits: PermitOffers,
    pub(super) agent: AgentState,
    pub(super) lineage: Lineage,
    pub(super) disk: Disk,
    pub(super) client: KeptClient,
    pub(super) ids: OwnIds,
    pub(super) files: FileWatch,
    pub(super) flushes: watch::Sender<Flushes>,
    /// The cause that the last reading of the running member printed, even if it failed.
    pub(super) printed_cause: watch::Sender<Option<Trouble>>,
    pub(super) marker: MarkerGuard,
    /// The time limit of one step.
    pub(super) step: Duration,
}

pub(super) fn build(site: &Site<'_>, table: Table) -> Result<Arc<dyn Adapter>, AdapterConfigError> {
    let config: SystemTable = table.clone().read()?;
    let refuse = |why: String| table.refuse("file", config.file.display().to_string(), why);
    let needs = |what: &str| refuse(format!("a system file also needs {what}"));
    let file = SystemFile::read(&site.path(&config.file)).and_then(SystemFile::checked);
    let file = file.map_err(|why| refuse(why.to_string()))?;
    let folders = (&*site.path(Path::new(".")), site.data_dir);
    let here = Installation::new((file, &config), (site.cluster, site.member), folders, site.gate);
    let here = here.map_err(refuse)?;
    let forensic_dir = here.forensic_dir.clone();
    if forensic_dir.starts_with(&here.data) {
        let why = "it is inside [gate] directory; choose a directory outside it";
        return Err(table.refuse("forensic_dir", config.forensic_dir.display().to_string(), why));
    }
    if here.folder.starts_with(&here.data) || resolved(&here.state).starts_with(&here.data) {
        return Err(needs(
            "a [gate] directory without the agent's files, which a rejoin would move",
        ));
    }
    let agent = table.guarded().agent;
    let command = here.file.has_data.as_ref().map(Script::text).unwrap_or_default();
    let setting = [here.data.display().to_string(), command];
    agent.confirmations().register(Check::HasData, site.member, &setting);
    Ok(Arc::new(FileAdapter {
        config: resolved(site.file),
        own: site.probe.own.clone().ok_or_else(|| needs("[probe] address"))?,
        service: Service::of(site, &table).ok_or_else(|| needs(MANAGERS))?,
        copies: Copies::new(here.data.clone(), forensic_dir).without(&here.file.not_copied),
        permits: site.permit_offers(),
        lineage: Lineage::new(agent.clone()),
        ids: OwnIds::new(&here.state, agent.clone()),
        files: FileWatch::new(&here.state),
        flushes: watch::Sender::default(),
        printed_cause: watch::Sender::default(),
        agent,
        disk: Disk::default(),
        client: KeptClient::default(),
        marker: MarkerGuard::default(),
        step: site.execute,
        here,
    }))
}

/// Returns the measurements of `reading`, which [`data_in`] reads back.
pub(super) fn witness_of(reading: &Reading) -> Witness {
    let measure = |value: Option<String>| value.map_or(Measure::Unreachable, Measure::Value);
    let forks: Vec<String> = reading.forks.iter().map(ToString::to_string).collect();
    Witness::default()
        .with(POSITION, measure(reading.position.map(|it| it.to_string())))
        .with(HISTORY, measure(reading.history.as_ref().map(ToString::to_string)))
        .with(FORKS, Measure::Value(forks.join("\n")))
        .with(PARTICIPATING, measure(reading.participating.map(|it| it.to_string())))
}

pub(super) fn data_in(witness: &Witness) -> Reading {
    let mut data = Reading::at(witness.get(POSITION).value().and_then(|it| it.parse().ok()));
    data.history = witness.get(HISTORY).value().and_then(|it| it.parse().ok());
    let forks = witness.get(FORKS).value().unwrap_or_default().lines();
    data.forks = forks.filter_map(|fork| fork.parse().ok()).collect();
    data
}

impl FileAdapter {
    pub(super) fn values(&self) -> Values {
        self.here.values(self.agent.view().history().map(|log| log.charter()))
    }

    pub(super) fn members(&self) -> BTreeMap<MemberId, HostPort> {
        self.here.members(self.agent.view().history().map(|log| log.charter()))
    }

    /// Returns, for each member, a probe that only shows whether something listens at its address.
    pub(super) fn ports(&self) -> Vec<(MemberId, Probe)> {
        self.members().into_iter().map(|(name, at)| (name, Probe::Tcp(at.to_string()))).collect()
    }

    pub(super) async fn now(&self) -> Result<Reading, String> {
        self.read_running(ASK).await
    }

    /// Runs a step once, if the file has it.
    pub(super) async fn run(
        &self,
        step: Option<&Script>,
        values: &Values,
        order: Option<&ProposalId>,
    ) -> Result<(), String> {
        let Some(script) = step else { return Ok(()) };
        let (program, never) = (self.here.program(script, values), Default::default());
        script.success(program.run(order, self.step, &never).await).map(drop)
    }

    /// Repeats a step until it succeeds, for as long as the member runs.
    pub(super) async fn repeat(
        &self,
        step: Option<&Script>,
        values: &Values,
        order: Option<&ProposalId>,
        end: Instant,
    ) -> Result<(), String> {
        while let Err(why) = self.run(step, values, order).await {
            if !self.service.is_starting_or_running().await {
                return Err(format!("the member has ended; see its log ({why})"));
            }
            Wait::until(end, AGAIN).again_or(why).await?;
        }
        Ok(())
    }
}

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl Adapter for FileAdapter {
    fn describe(&self) -> Description {
        Description::judging(NAME, PARAMETERS.kinds, &[])
    }

    fn roles(&self) -> Roles<'_> {
        Roles {
            cluster: Some(self),
            restarts: Some(self),
            reader: Some(self),
            starts: Some(self),
            rehearsal: Some(self),
            ..Roles::default()
        }
    }

    async fn probe(&self, _action: &Action, deadline: Duration) -> Observation {
        Observation::of(&witness_of(&self.read_running(deadline).await.unwrap_or_default()))
    }

    async fn prepare(
        &self,
        action: &Action,
        plan: &Plan,
        deadline: Duration,
    ) -> Result<Prepared, PrepareRefused> {
        Ok(self.prepare_to_execute(action, plan, deadline).await?.0)
    }

    async fn prepare_to_execute(
        &self,
        action: &Action,
        plan: &Plan,
        deadline: Duration,
    ) -> Result<(Prepared, Option<Preflight>), PrepareRefused> {
        if action.leaves(self.here.member.as_str()) && self.agent.is_executing() {
            self.open_disk().await;
        }
        let (witness, preflight) =
            self.survivor().examine(action, Occasion::Prepare, deadline).await?;
        let (action, plan) = (action.clone(), plan.clone());
        let preconditions = preflight.preconditions.clone();
        Ok((Prepared { action, plan, witness, preconditions }, Some(preflight)))
    }

    async fn preflight(
        &self,
        action: &Action,
        _plan: &Plan,
        deadline: Duration,
    ) -> Result<Preflight, PrepareRefused> {
        Ok(self.survivor().examine(action, Occasion::Preflight, deadline).await?.1)
    }

    async fn execute(&self, prepared: &Prepared, order: &Order) -> Execution {
        let _disk = self.disk.take(PATIENCE).await;
        self.survivor().execute(prepared, order).await
    }

    async fn verify(&self, prepared: &Prepared, deadline: Duration) -> MeasuredEffect {
        self.survivor().verify(prepared, deadline).await
    }

    async fn clean_up(&self, prepared: &Prepared) {
        let _disk = self.disk.take(PATIENCE).await;
        self.survivor().clean_up(prepared).await;
    }

    fn starts_alone(&self) -> bool {
        true
    }

    fn copies(&self, kind: Kind) -> bool {
        kind == Kind::DeclareDead
    }

    async fn bytes_to_copy(&self, _action: &Action) -> Option<u64> {
        self.survivor().bytes_to_copy().await
    }

    /// Beyond the start itself, a reading of the disk and `before` each get the time of a step.
    fn device_time(&self, _action: &Action) -> Duration {
        self.here.file.start_timeout + self.step * 2
    }

    async fn rollback(&self, prepared: &Prepared, order: &Order) -> Execution {
        let _disk = self.disk.take(PATIENCE).await;
        self.survivor().roll_back(prepared, order).await
    }

    async fn verify_rollback(
        &self,
        prepared: &Prepared,
        proposal: &ProposalId,
        _: Duration,
    ) -> MeasuredEffect {
        self.survivor().verify_roll_back(prepared, proposal).await
    }
}

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl ClusterView for FileAdapter {
    async fn position(&self, deadline: Duration) -> Option<u64> {
        self.read_running(deadline).await.ok()?.position
    }

    fn rejoin(&self, table: AdapterName, gate: GateConfig) -> Option<Arc<dyn Adapter>> {
        let (member, lineage) = (self.here.member.to_string(), self.lineage.clone());
        Some(Rejoin { table, member, gate, lineage, system: Box::new(self.clone()) }.adapter())
    }
}
