//! Gathers what this coordinator knows of each cluster, for the verdict. It needs no quorum.

use std::{collections::BTreeMap, sync::Arc};

use quorate_attest::{
    agent_statement::{FactKind, Observe},
    chain_facts::VotingPower,
    charter::{AgentLine, ClusterLine},
    id::{ClusterId, KeyName, MemberId},
    log_time::LogTime,
    number::LeafIndex,
    reading::{ClusterHealth, ClusterReport, HaltReport, MemberReport, Seat},
    remediation::Kind,
    shell,
    signed::Signed,
    start::{DECLARE_WORD, HAS_RUN_WORD, StartKind},
};
use quorate_core::{Ledger, Machine, Seen, seen};
use quorate_platform::blocking;
use quorate_proto::pb::v1::AgentState;

use super::{
    host_wait,
    presence::Presence,
    restrictions::{Restriction, Restrictions},
};
use crate::{replica::handle::Handle, signer::SignerHandle};

/// The source of the verdicts. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Verdicts {
    pub(crate) handle: Handle,
    pub(crate) signer: SignerHandle,
    pub(crate) presence: Presence,
    pub(crate) restrictions: Restrictions,
}

impl Verdicts {
    /// Judges every cluster of the charter, or the one that is named. A replica that has stopped, or has
    /// no charter yet, judges none.
    pub(crate) async fn current(
        &self,
        only: Option<ClusterId>,
    ) -> BTreeMap<ClusterId, ClusterHealth> {
        let Ok(machine) = self.handle.machine(Machine::clone) else { return BTreeMap::new() };
        self.judge(machine, only, ClusterReport::verdict).await
    }

    /// Like [`Self::current`], with the caller's own state and judgement of each report.
    pub(crate) async fn judge(
        &self,
        machine: Machine,
        only: Option<ClusterId>,
        verdict: fn(&ClusterReport) -> ClusterHealth,
    ) -> BTreeMap<ClusterId, ClusterHealth> {
        let wanted = only.clone();
        let is_wanted = move |it: &Observe| wanted.as_ref().is_none_or(|of| it.cluster == *of);
        let held = self.signer.observations(is_wanted).await;
        let (presence, restrictions) = (self.presence.clone(), self.restrictions.clone());
        let now = self.handle.clock().now();
        let hosts = self.signer.hosts().report();
        let judged = blocking::run(move || {
            let Some(ledger) = machine.state().ledger() else { return BTreeMap::new() };
            let newest = newest(&machine, &held);
            let sources = Sources { machine: &machine, ledger, presence: &presence, newest, now };
            let names = ledger.charter().cluster.iter().map(|line| &line.name);
            let names = names.filter(|name| only.as_ref().is_none_or(|only| only == *name));
            let judge = |name: &ClusterId| {
                let report = sources.report(name, &restrictions.under(ledger.charter(), name, now));
                let signers = ledger.charter().signer_unit();
                (name.clone(), host_wait::explain(verdict(&report), &hosts, signers))
            };
            names.map(judge).collect()
        });
        judged.await.unwrap_or_default()
    }
}

/// Returns each agent's newest observation, held or replicated.
fn newest<'a>(
    machine: &'a Machine,
    held: &'a [Arc<Signed<Observe>>],
) -> BTreeMap<&'a KeyName, &'a Observe> {
    let mut newest = BTreeMap::new();
    let all = held.iter().map(Arc::as_ref).chain(machine.state().observations().signed());
    for Signed { statement, .. } in all {
        let known = newest.entry(&statement.agent).or_insert(statement);
        if statement.sequence > known.sequence {
            *known = statement;
        }
    }
    newest
}

struct Sources<'a> {
    machine: &'a Machine,
    ledger: &'a Ledger,
    presence: &'a Presence,
    newest: BTreeMap<&'a KeyName, &'a Observe>,
    now: LogTime,
}

impl Sources<'_> {
    fn report(&self, cluster: &ClusterId, restrictions: &[Restriction]) -> ClusterReport {
        let (charter, history) = (self.ledger.charter(), self.ledger.history());
        let agents: Vec<&AgentLine> = charter.agents(cluster).collect();
        let observed = |line: &AgentLine| {
            self.newest.get(line.key.name()).copied().filter(|it| it.cluster == *cluster)
        };
        // A system's way of recovery stays the same when its agents fall silent.
        let newest = agents.iter().filter_map(|line| observed(line));
        let needs = newest.flat_map(|it| it.facts(FactKind::Recovery));
        let words: Vec<&str> = needs.map(|fact| fact.value.as_str()).collect();
        let current = agents.iter().filter_map(|line| {
            let observe = observed(line)?;
            let counts = self.ledger.tombstone(cluster, &line.member).is_none()
                && self.presence.is_current(charter, observe, self.now);
            counts.then_some((&line.member, observe))
        });
        let current: BTreeMap<&MemberId, &Observe> = current.collect();
        let members = self.members(cluster, &agents, &current, restrictions);
        let (slot, survivor) = (self.ledger.slot(cluster), self.ledger.survivor(cluster));

        let mut report = ClusterReport::new(cluster.clone(), members, self.now);
        report.quorum = charter.quorum_kind(cluster);
        report.guards_nothing = charter.cluster(cluster).is_some_and(ClusterLine::guards_nothing);
        report.is_watched = charter.is_watched(cluster);
        report.declares = words.contains(&DECLARE_WORD) || survivor.is_some();
        report.needs_first_start = words.contains(&StartKind::First.as_str());
        report.needs_cold_start = words.contains(&StartKind::Cold.as_str());
        report.has_run = history.has_run(cluster)
            || words.contains(&HAS_RUN_WORD)
            || !report.needs_first_start && (self.is_recovered() || survivor.is_some());
        let declaration = slot.filter(|slot| slot.kind == Kind::DeclareDead);
        let start = history.start_under_way(cluster).map(|start| start.kind);
        report.declaring = declaration.map(|slot| (slot.token.number.get(), start));
        report.awaits_survivor = survivor.is_some_and(|survivor| !survivor.runs);
        report.powers.extend(current.values().copied().filter_map(VotingPower::of));
        report.halt = self.halt(cluster, restrictions);
        report
    }

    /// Returns whether the coordinators were recovered, which forgets what members have answered.
    fn is_recovered(&self) -> bool {
        self.ledger.history().origin().incarnation.get() > 1
    }

    /// Returns a halt or quiesce that is in force, or else one that is being executed.
    fn halt(&self, cluster: &ClusterId, restrictions: &[Restriction]) -> Option<HaltReport> {
        let mut halt = HaltReport::default();
        if let Some(mode) = restrictions.iter().find(|it| it.is_mode()) {
            (halt.summary, halt.since) = (mode.summary(), mode.since);
            halt.command =
                (!mode.is_quiesce()).then(|| mode.command(self.ledger.charter(), cluster));
        } else {
            let slot = self.ledger.slot(cluster)?;
            let slot = matches!(slot.kind, Kind::Halt | Kind::Quiesce).then_some(slot)?;
            let number = slot.token.number;
            halt.summary = format!("decision {number} is executing {} {}", slot.kind, slot.target);
        }
        Some(halt)
    }

    /// Describes the members that are not removed. `current` has the observations that describe the
    /// present, each under its agent's member.
    fn members(
        &self,
        cluster: &ClusterId,
        agents: &[&AgentLine],
        current: &BTreeMap<&MemberId, &Observe>,
        restrictions: &[Restriction],
    ) -> Vec<MemberReport> {
        let (ledger, charter, now) = (self.ledger, self.ledger.charter(), self.now);
        let enforcers = charter.enforcers(cluster);
        let adds =
            ledger.slot(cluster).filter(|it| matches!(it.kind, Kind::Readmit | Kind::AddMember));
        let joining = adds.and_then(|slot| charter.member_named(cluster, &slot.target));
        let is_in_time = ledger.stuck_at(cluster).is_some_and(|stuck| now < stuck);
        let ends = ledger.slot(cluster).filter(|it| is_in_time && it.kind == Kind::UnisolateMember);
        let returning = ends.and_then(|slot| charter.member_named(cluster, &slot.target));
        let outages = ledger.outages().of(cluster, now);
        let out: Vec<MemberId> =
            outages.filter_map(|(target, ..)| charter.member_named(cluster, target)).collect();
        let describe = |name: &MemberId| {
            let mut one = MemberReport::new(name.clone());
            if ledger.tombstone(cluster, name).is_some() {
                one.seat = Seat::Dead;
            } else if joining.as_ref() == Some(name) {
                one.seat = Seat::Joining;
            } else if enforcers.contains(name) {
                one.seat = Seat::Enforcer;
            }
            let target = format!("member:{name}");
            one.is_cut_off =
                out.contains(name) || restrictions.iter().any(|it| it.isolates(&target));
            one.is_returning = returning.as_ref() == Some(name);
            let says = |kind| {
                let mut facts = current.get(name).into_iter().flat_map(|it| it.facts(kind));
                facts.any(|fact| fact.value.as_str() == name.as_str())
            };
            let is_stopped = current.get(name).is_some_and(|it| it.has(FactKind::StoppedByHand));
            one.start_command = is_stopped.then(|| shell::quorate("agent start-member").into());
            // Its own agent knows best, and an enforcer's agent speaks only for its own member.
            let own = current.get(name).and_then(|observe| seen(observe, name));
            one.answers = match own {
                Some(Seen::Up) => Some(true),
                Some(Seen::Down) => Some(false),
                Some(Seen::Unreachable) | None => {
                    let peers = current.iter().filter(|(of, _)| **of != name);
                    let peers = peers.filter(|(of, _)| !enforcers.contains(**of));
                    peers.filter_map(|(_, it)| seen(it, name)).map(|it| it == Seen::Up).max()
                }
            };
            let up_until = self.machine.state().observations().up_until(cluster, name);
            (one.has_answered, one.failing_since) = (up_until.is_some(), up_until);
            if let Some(line) = agents.iter().find(|line| line.member == *name) {
                self.add_agent(&mut one, line, up_until);
                // The agent of a new host says the same, but its member has to rejoin.
                one.is_unstarted = says(FactKind::Unstarted)
                    && !one.has_answered
                    && !self.is_recovered()
                    && ledger.history().joined_at(line.key.name()) == LeafIndex::MIN;
            }
            one
        };
        let names = charter.members(cluster).map(|line| &line.member);
        let counts = |name: &&MemberId| {
            joining.as_ref() == Some(*name) || !ledger.is_removed(cluster, name, now)
        };
        names.filter(counts).map(describe).collect()
    }

    /// Adds what the member's own agent has sent. `up_until` is the replicated end of the reports that
    /// the member answers, which lags without a quorum.
    fn add_agent(&self, one: &mut MemberReport, line: &AgentLine, up_until: Option<LogTime>) {
        let agent = line.key.name();
        let (state, heard) = self.presence.liveness(agent);
        one.has_agent = (state != AgentState::Unspecified).then_some(state == AgentState::Live);
        let (signed, role_since) = self.presence.readings.of(line).unzip();
        (one.note, one.role_since) = (signed.map(|signed| signed.statement), role_since);
        let data = self.presence.readings.data_of(line).map(|signed| signed.statement);
        let (known, health) = data.map(|note| (note.known, note.health)).unzip();
        one.health = health.flatten();
        one.classify(known);
        one.has_advanced = self.presence.readings.has_advanced(line);
        let sent = self.presence.last_position(self.machine, agent).map(|it| it.statement.position);
        one.position = one.note.as_ref().and_then(|note| note.reading.position).or(sent);
        let replicated = self.machine.state().observations().latest(agent);
        let said = replicated.and_then(|it| seen(it, &line.member));
        let down_since = up_until.filter(|_| said.is_some_and(|said| said != Seen::Up));
        let failing =
            self.presence.readings.failing_since(line).into_iter().chain(down_since).min();
        let last_sign = heard.or(one.note.as_ref().map(|note| note.observed)).max(up_until);
        one.failing_since = failing.or(last_sign.filter(|_| state != AgentState::Live));
    }
}
