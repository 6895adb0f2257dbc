//! Selects the adapter for a kind: the one that the charter, and so every plan, names.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::agent_statement::Fact;
use quorate_attest::id::{AdapterName, Word};
use quorate_attest::mutant;
use quorate_attest::remediation::{Class, Kind, Touch};
use quorate_attest::start::StartKind;
use quorate_attest::watch::HostMode;
use quorate_member::host::GateConfig;
use quorate_member::host::program::Program;
use quorate_member::peers::Peers;
use quorate_member::primitive::chain::{Chain, Others};
use quorate_member::primitive::cluster::ClusterView;
use quorate_member::primitive::starts::Starts;
use quorate_member::primitive::{
    Action, Carrier, Cutoff, MemberReader, Opening, Parameters, PrepareRefused, Unsaved,
};
use quorate_member::primitive::{FileGroup, PREFLIGHT_MAX};
use quorate_member::site::Site;
use quorate_member::stop_check::Remains;

use super::EvidenceCheck;
use super::registry::{is_capability, parameters_of};
use crate::action::role::MemberControl;
use crate::action::{Adapter, Description};
use crate::consent::{Consent, HostConsent};
use crate::log::trust::View;
use crate::observe::agent_state::AgentState;
use crate::observe::guarded::GuardedSystems;
use crate::remediations::data::{Backups, Data, Received};
use crate::remediations::failover::PowerProofs;
use crate::remediations::halt::Halts;
use crate::remediations::rejoin::ReadmitAdapter;
use crate::remediations::restart::judge::RestartJudge;
use crate::state::held;

/// An agent's adapters, by the kinds they execute.
#[derive(Debug, Clone, Default)]
pub struct Adapters {
    by_kind: BTreeMap<Kind, AdapterEntry>,
    /// The tables `[adapter.NAME]` there are.
    tables: BTreeSet<String>,
    /// The host and the data directory of this agent's member.
    pub(crate) place: Option<(Word, Word)>,
    /// The facts `address <member> <host>` of the configuration.
    addresses: BTreeSet<Fact>,
    /// The other members, if this agent can ban.
    bannable: Option<Peers>,
    /// The check of evidence for bans.
    evidence: Option<Arc<EvidenceCheck>>,
    /// The owner's rules for the actions of these adapters.
    consent: HostConsent,
    /// The halts that hold the member.
    halts: Option<Arc<Halts>>,
    /// The table `[adapter.data]`.
    pub(super) data: Option<Arc<Data>>,
    /// The devices of `[adapter.fence]`.
    pub(super) power_proofs: Option<PowerProofs>,
    /// The system's own adapters, and their connection to the running agent.
    pub(super) guarded: GuardedSystems,
    /// The signs of life of this agent's member.
    pub(crate) remains: Remains,
}

/// An adapter for a kind, and the place where it is configured.
#[derive(Debug, Clone)]
struct AdapterEntry {
    /// The name of its table; none for what every agent has built in, its process and its gate.
    table: Option<String>,
    adapter: Arc<dyn Adapter>,
}

impl Adapters {
    /// Connects the adapters to the verified log and the data directory of their agent.
    pub fn attach(&self, view: tokio::sync::watch::Receiver<View>, data_dir: &std::path::Path) {
        self.agent().attach(view, data_dir);
    }

    /// Returns the connection from these adapters to the running agent.
    pub(crate) const fn agent(&self) -> &AgentState {
        &self.guarded.agent
    }

    /// Returns the reader of this agent's member: that of `[adapter.data]`, which adds to the system's
    /// own, or else the first one.
    pub(crate) fn reader(&self) -> Option<&dyn MemberReader> {
        let of_data = self.data.as_ref().and_then(|data| data.roles().reader);
        let any = || self.by_kind.values().find_map(|listed| listed.adapter.roles().reader);
        of_data.or_else(|| self.guarded.reader()).or_else(any)
    }

    /// Returns the guarded system's own reader.
    pub(crate) fn own_reader(&self) -> Option<&dyn MemberReader> {
        self.guarded.reader()
    }

    /// Returns the time to shut down that the system gives a member which is shut out.
    pub(crate) fn shut_out_grace(&self) -> Duration {
        let mut adapters = self.guarded.adapters.iter();
        adapters.find_map(|adapter| adapter.roles().alone?.shut_out_grace).unwrap_or(Duration::MAX)
    }

    /// Returns the snapshots that operators have sent to the agent with this `data_dir`.
    pub(crate) fn received(&self, data_dir: &std::path::Path) -> Received {
        let system = self.guarded.adapters.iter().find_map(|adapter| adapter.roles().snapshots);
        Received::new(data_dir, system.cloned())
    }

    /// Returns the effect of `action` on this host's member, given the one that its kind has there.
    pub(crate) async fn touch(&self, action: &Action, by_kind: Touch) -> Touch {
        match self.of(action.kind) {
            Ok(adapter) if adapter.restarts_member(action).await => Touch::Restart,
            _ => self.halts.as_ref().and_then(|halts| halts.touch(action)).unwrap_or(by_kind),
        }
    }

    /// Reads what the member would come back with, if `touch` stops or starts it and may lose data.
    pub(crate) async fn unsaved(&self, touch: Touch, deadline: Duration) -> Option<Unsaved> {
        // An adapter's own commands may read the member in place of the system's reader.
        let reader = self.guarded.reader.as_deref().or_else(|| self.guarded.reader())?;
        if !touch.only_stops_or_starts() {
            return None;
        }
        let cutoff = if touch == Touch::Start { Cutoff::Start } else { Cutoff::Stop };
        reader.read_unsaved(cutoff, deadline).await
    }

    /// Tells the reader of [`Self::unsaved`] that the member may have ended, or that its agent does.
    pub(crate) async fn note_end(&self, of_agent: bool) {
        if let Some(reader) = self.guarded.reader.as_deref() {
            reader.note_end(of_agent).await;
        }
    }

    /// Returns the guarded system's reader that may write, unless this host is only watched.
    pub(crate) fn disk_opener(&self) -> Option<&dyn MemberReader> {
        let opener = self.guarded.reader().filter(|reader| reader.style().opens_disk);
        opener.filter(|_| self.agent().host_mode() != HostMode::Watching)
    }

    /// Runs that reader for an operator's request, and returns whether it has a result. While this
    /// agent executes a decision, the files belong to that action.
    pub(crate) async fn open_disk(&self) -> bool {
        match self.disk_opener() {
            Some(opener) if !self.agent().is_executing() => {
                opener.open_disk(Opening::Requested).await
            }
            Some(_) | None => false,
        }
    }

    /// Returns the devices that can prove that another member's host is off.
    pub(crate) const fn power_proofs(&self) -> Option<&PowerProofs> {
        self.power_proofs.as_ref()
    }

    /// Returns the chain, if the guarded system is one.
    pub(crate) fn chain(&self) -> Option<&dyn Chain> {
        let listed = self.by_kind.values().map(|listed| &listed.adapter);
        self.guarded.adapters.iter().chain(listed).find_map(|adapter| adapter.roles().chain)
    }

    /// Returns the role of the adapter that executes first and cold starts, if the system has them.
    pub(crate) fn starts(&self) -> Option<&dyn Starts> {
        self.by_kind.get(&Kind::DeclareDead)?.adapter.roles().starts
    }

    /// Returns whether the system needs this kind of start.
    pub(crate) fn needs(&self, start: StartKind) -> bool {
        self.starts().is_some_and(|starts| starts.profile().needs.contains(&start))
    }

    /// Returns the programs that the tables and `[evidence]` name, each with its setting.
    pub(crate) fn programs(&self) -> Vec<(String, Program)> {
        let hook = self.evidence.iter().filter_map(|evidence| evidence.program().cloned());
        let hook = hook.map(|program| ("[evidence] command".to_owned(), program));
        self.guarded.programs.all().into_iter().chain(hook).collect()
    }

    /// Gives the chain the other members' newest readings.
    pub(crate) fn tell_chain(&self, others: &Arc<Others>) {
        for cell in self.guarded.adapters.iter().filter_map(|adapter| adapter.roles().others) {
            cell.send_replace(Arc::clone(others));
        }
    }

    /// Returns the member's data directory, if the gate knows it.
    pub(crate) fn data_directory(&self) -> Option<&std::path::Path> {
        self.remains.directory.as_deref()
    }

    /// Returns the directories whose disks the member needs. A chain's node usually has no gate to name one.
    pub(crate) async fn watched_directories(&self) -> Vec<std::path::PathBuf> {
        match (self.data_directory(), self.guarded.reader()) {
            (None, Some(reader)) => {
                reader.files(FileGroup::Disks, PREFLIGHT_MAX).await.unwrap_or_default()
            }
            (directory, _) => Vec::from_iter(directory.map(ToOwned::to_owned)),
        }
    }

    /// Returns an empty set, for an agent that only monitors and votes.
    #[must_use]
    pub fn none() -> Self {
        Self::default()
    }

    /// Adds the built-in `adapter` for each of its kinds that has no adapter yet.
    #[must_use]
    pub fn with(self, adapter: Arc<dyn Adapter>) -> Self {
        self.add(None, &adapter)
    }

    /// Adds the adapter of the table `[adapter.NAME]`.
    #[must_use]
    pub fn with_table(mut self, name: &str, adapter: &Arc<dyn Adapter>) -> Self {
        self.tables.insert(name.to_owned());
        self.add(Some(name), adapter)
    }

    /// Removes the adapters of `kinds`.
    #[must_use]
    pub fn without(mut self, kinds: &[Kind]) -> Self {
        self.by_kind.retain(|kind, _| !kinds.contains(kind));
        self
    }

    /// Adds the gate's `readmit` for `member`. It also rejoins, if the system of a table can join.
    #[must_use]
    pub(crate) fn with_gate(self, member: &str, gate: &GateConfig) -> Self {
        let joins = self.by_kind.values().find_map(|listed| {
            Some((listed.table.as_ref()?.parse().ok()?, listed.adapter.roles().joins?))
        });
        let readmit = ReadmitAdapter::new(member, gate.clone());
        let readmit = match joins {
            Some((table, joiner)) => readmit.joining(table, joiner),
            None => readmit,
        };
        Self { place: gate.words(), ..self }.with(Arc::new(readmit))
    }

    /// Lets `halt` hold the member, if this agent can stop it. A configured mode comes first, but a `resume`
    /// still ends a halt from before that was configured.
    #[must_use]
    pub(crate) fn with_halts(mut self, site: &Site<'_>) -> Self {
        let executes_halt = !self.by_kind.contains_key(&Kind::Halt);
        let service = self.remains.service();
        let Some(service) = service.filter(|_| executes_halt || held::is_halted(site.data_dir))
        else {
            return self;
        };
        let configured = self.by_kind.remove(&Kind::Resume);
        let (table, modes) = configured.map_or((None, None), |it| (it.table, Some(it.adapter)));
        let halts = Arc::new(Halts {
            cluster: site.cluster.clone(),
            member: site.member.clone(),
            service,
            agent: self.agent().clone(),
            needs_cold_start: self.needs(StartKind::Cold),
            executes_halt,
            modes,
        });
        self.by_kind
            .entry(Kind::Halt)
            .or_insert(AdapterEntry { table: None, adapter: halts.clone() });
        self.by_kind.insert(Kind::Resume, AdapterEntry { table, adapter: halts.clone() });
        Self { halts: Some(halts), ..self }
    }

    /// Returns the member's backups, if `[adapter.data]` names a store.
    #[must_use]
    pub fn backups(&self) -> Option<&Backups> {
        self.data.as_ref()?.backups()
    }

    /// Returns the members' versions by `[adapter.data]`, or else by the first adapter that knows any.
    pub(crate) async fn versions(&self, deadline: Duration) -> BTreeMap<String, Option<String>> {
        let data = self.data.iter().filter_map(|data| data.roles().cluster);
        for cluster in Vec::from_iter(data.chain(self.cluster_views())) {
            let versions = cluster.versions(deadline).await;
            if !versions.is_empty() {
                return versions;
            }
        }
        BTreeMap::new()
    }

    /// Undoes a replacement of the member's data that a crash has interrupted. This call blocks.
    pub(crate) fn recover_data(&self) {
        if let Some(data) = &self.data {
            data.recover();
        }
    }

    /// Sets the check of evidence for bans.
    #[must_use]
    pub fn with_evidence(self, evidence: Option<Arc<EvidenceCheck>>) -> Self {
        Self { evidence, ..self }
    }

    /// Returns the check of evidence for bans, if one is configured.
    pub(crate) const fn evidence(&self) -> Option<&Arc<EvidenceCheck>> {
        self.evidence.as_ref()
    }

    /// Sets the owner's settings, which then apply whatever the charter says.
    #[must_use]
    pub fn with_consent(self, settings: Consent) -> Self {
        Self { consent: HostConsent::new(settings), ..self }
    }

    pub(crate) const fn consent(&self) -> &HostConsent {
        &self.consent
    }

    /// Records where the other members are probed, if this agent can ban.
    #[must_use]
    pub(crate) fn with_addresses(mut self, site: &Site<'_>) -> Self {
        let can_ban = self.by_kind.contains_key(&Kind::BanPeer);
        self.bannable = can_ban.then(|| Peers::new(site, self.agent().link()));
        self.addresses = self.current_addresses();
        self
    }

    /// Returns the facts `address <member> <host>` of the present members, if this agent can ban.
    pub(crate) fn current_addresses(&self) -> BTreeSet<Fact> {
        self.bannable.as_ref().map(Peers::address_facts).unwrap_or_default()
    }

    /// Returns the facts `address <member> <host>` of the configuration. The agent reports the
    /// charter's address in place of one that has changed.
    pub fn addresses(&self) -> impl Iterator<Item = &Fact> {
        self.addresses.iter()
    }

    fn add(mut self, table: Option<&str>, adapter: &Arc<dyn Adapter>) -> Self {
        for kind in adapter.describe().kinds {
            let listed =
                || AdapterEntry { table: table.map(str::to_owned), adapter: Arc::clone(adapter) };
            self.by_kind.entry(kind).or_insert_with(listed);
        }
        self
    }

    fn cluster_views(&self) -> impl Iterator<Item = &dyn ClusterView> {
        self.by_kind.values().filter_map(|listed| listed.adapter.roles().cluster)
    }

    /// Returns the role of the adapter that restarts this agent's member.
    pub(crate) fn member_control(&self) -> Option<&dyn MemberControl> {
        self.by_kind.get(&Kind::Restart)?.adapter.roles().member
    }

    /// Returns whether the member has started recently and has not answered since.
    pub(crate) async fn is_member_starting(&self) -> bool {
        let Some(member) = self.member_control() else { return false };
        member.is_starting().await
    }

    /// Has the cluster's own adapter verify each `restart`, if it can.
    #[must_use]
    pub(crate) fn judging_restarts(mut self) -> Self {
        let executing = self.by_kind.values().map(|listed| &listed.adapter);
        let judge = RestartJudge::among(executing.chain(&self.guarded.adapters));
        if let (Some(judge), Some(listed)) = (judge, self.by_kind.get_mut(&Kind::Restart)) {
            listed.adapter = judge.around(Arc::clone(&listed.adapter));
        }
        self
    }

    /// Returns the adapter for `kind` regardless of the charter, for actions already started.
    ///
    /// # Errors
    /// [`PrepareRefused::KindUnknown`] if there is none.
    pub fn of(&self, kind: Kind) -> Result<Arc<dyn Adapter>, PrepareRefused> {
        self.listed(kind).map(|listed| Arc::clone(&listed.adapter))
    }

    /// Returns the adapter for `kind` in a cluster whose charter, and so every plan, names the
    /// adapter `charter` (*authority*).
    ///
    /// Local kinds, `run` and built-in adapters are exempt. Another adapter may execute kinds that the
    /// charter's cannot; irreversible ones only if it is a capability.
    ///
    /// # Errors
    /// [`PrepareRefused::OtherAdapter`] if another one would act; [`PrepareRefused::KindUnknown`].
    pub fn named_by(
        &self,
        charter: &AdapterName,
        kind: Kind,
    ) -> Result<Arc<dyn Adapter>, PrepareRefused> {
        let listed = self.listed(kind)?;
        let Some(table) = &listed.table else { return Ok(Arc::clone(&listed.adapter)) };
        let is_named = table.as_str() == charter.as_str();
        let is_here = charter.as_str() == BUILT_IN || self.tables.contains(charter.as_str());
        let may = match kind.class() {
            Class::Local => true,
            // Its text names an action of this host, whatever system the cluster has.
            Class::Cluster if kind == Kind::Run => true,
            Class::Irreversible => is_named || (is_here && is_capability(table)),
            Class::Cluster | Class::Charter | Class::Abandon => is_named || is_here,
        };
        if may || mutant::is("any-adapter-acts") {
            return Ok(Arc::clone(&listed.adapter));
        }
        let (charter, table) = (charter.clone(), table.clone());
        Err(PrepareRefused::OtherAdapter { kind, charter, table })
    }

    /// Returns the adapter that executes `kind` here, and its parameters.
    #[must_use]
    pub(crate) fn carrier(&self, kind: Kind) -> Option<Carrier> {
        let AdapterEntry { table, adapter } = self.by_kind.get(&kind)?;
        let registered = || table.as_deref().and_then(parameters_of);
        let parameters = adapter.parameters().or_else(registered).unwrap_or(Parameters::UNTOLD);
        Some(Carrier { name: adapter.describe().system, parameters })
    }

    /// Lists the kinds that this agent can execute, and the targets of its actions for `run`.
    pub(crate) fn executable(&self) -> Vec<String> {
        let actions = self.of(Kind::Run).map(|adapter| adapter.actions()).unwrap_or_default();
        self.by_kind.keys().map(Kind::to_string).chain(actions).collect()
    }

    /// Returns each adapter's description, by system.
    #[must_use]
    pub(crate) fn described(&self) -> BTreeMap<String, Description> {
        let described = self.by_kind.values().map(|listed| listed.adapter.describe());
        described.map(|one| (one.system.clone(), one)).collect()
    }

    fn listed(&self, kind: Kind) -> Result<&AdapterEntry, PrepareRefused> {
        self.by_kind.get(&kind).ok_or(PrepareRefused::KindUnknown { kind })
    }
}

/// The charter's name for an agent without a table: its process.
pub(super) const BUILT_IN: &str = "process";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::remediations::external::exec::ExecAdapter;

    fn exec(kinds: &[Kind]) -> Arc<dyn Adapter> {
        let kinds = Vec::from_iter(kinds.iter().map(|kind| kind.as_str().to_owned()));
        Arc::new(ExecAdapter::new(vec!["/bin/true".into()], &kinds).unwrap())
    }

    #[test]
    fn only_a_capability_executes_an_irreversible_kind_beside_the_charters_adapter() {
        let (charter, kind) = ("etcd".parse().unwrap(), Kind::WipeMember);
        let only = |table| Adapters::none().with_table(table, &exec(&[kind]));
        let beside_etcd = |table| only(table).with_table("etcd", &exec(&[]));
        assert!(beside_etcd("data").named_by(&charter, kind).is_ok());
        assert!(beside_etcd("exec").named_by(&charter, kind).is_err());
        assert!(only("data").named_by(&charter, kind).is_err(), "etcd could not judge it");
    }

    #[test]
    fn another_adapter_replaces_the_charters_only_for_permitted_kinds() {
        let kinds = [Kind::DeclareDead, Kind::RemoveMember, Kind::Restart];
        let only_exec = Adapters::none().with_table("exec", &exec(&kinds));
        let beside_etcd = only_exec.clone().with_table("etcd", &exec(&[]));
        for (adapters, charter, may) in [
            // The charter's own acts.
            (&only_exec, "exec", [true, true, true]),
            // Another acts in place of one that is not here; this machine's own matters are its own.
            (&only_exec, "etcd", [false, false, true]),
            // Another acts beside it on what it cannot do, and never where nothing can be taken back.
            (&beside_etcd, "etcd", [false, true, true]),
            (&only_exec, "process", [false, true, true]),
        ] {
            let charter = charter.parse().unwrap();
            let found = kinds.map(|kind| adapters.named_by(&charter, kind).is_ok());
            assert_eq!(found, may, "{charter}");
        }
        let refused = only_exec.named_by(&"etcd".parse().unwrap(), Kind::DeclareDead).unwrap_err();
        let refused = refused.to_string();
        assert!(
            refused.contains("[adapter.exec]") && refused.contains("[adapter.etcd]"),
            "{refused}"
        );
        let built_in = Adapters::none().with(exec(&kinds));
        assert!(built_in.named_by(&"etcd".parse().unwrap(), Kind::DeclareDead).is_ok());
    }
}
