//! Measurements for playbooks' triggers, for closing checks, and of a running decision.
//!
//! One task measures what the pinned playbooks, the open incidents and the slot call for, and nothing
//! otherwise. The monitor signs its results as facts.

mod host;
mod prometheus;
mod sources;
mod timeline;
mod track;
mod trigger;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::agent_statement::{Fact, FactKind, Observe};
use quorate_attest::charter::Charter;
use quorate_attest::closing::{CheckResult, SAMPLE_NOTE, is_fresh, is_genuine};
use quorate_attest::history::History;
use quorate_attest::id::{ClusterId, KeyName, MemberId, ProposalId, Word};
use quorate_attest::log_time::LogTime;
use quorate_attest::preflight::printable;
use quorate_member::host::clock::Clock;
use quorate_member::primitive::Measure;
use quorate_proto::pb::v1::HostCheck;
use tokio::sync::watch;
use tokio::time::Instant;

use self::sources::{Sources, Values};
pub(crate) use self::timeline::Timeline;
use self::track::Track;
use self::trigger::Evidence;
use crate::adapters::Adapters;
use crate::config::{Config, SignalsConfig};
use crate::log::quorum::Quorum;
use crate::log::trust::View;
use crate::observe::agent_state::AgentState;
use crate::playbook::{Criterion, Playbook, Registry, Selector, Signals};

/// The time between two rounds.
const PERIOD: Duration = Duration::from_secs(5);
/// The longest value in a fact.
const VALUE_BYTES_MAX: usize = 48;
/// The measurements that are published while a decision runs.
const WATCHED: [&str; 7] = [
    "state",
    "position",
    "peers",
    "has-leader",
    "process-memory-mib",
    "memory-used-percent",
    "disk-free-mib",
];

/// This agent's place, and its connection to the log.
#[derive(Clone)]
pub(crate) struct Surroundings {
    pub(crate) name: KeyName,
    pub(crate) cluster: ClusterId,
    pub(crate) member: MemberId,
    pub(crate) quorum: Arc<dyn Quorum>,
    pub(crate) view: watch::Receiver<View>,
    pub(crate) clock: Clock,
    /// The results, which the monitor reads.
    pub(crate) signals: Arc<watch::Sender<Signals>>,
}

impl Surroundings {
    /// Fetches and verifies the other agents' observations that have a fact with `key`.
    pub(crate) async fn others(&self, charter: &Charter, key: FactKind) -> Vec<Observe> {
        let all = self.quorum.observations(&self.cluster, key.as_str()).await.unwrap_or_default();
        let (mut found, mut seen) = (Vec::new(), BTreeSet::from([self.name.clone()]));
        for signed in all {
            if signed.statement.has(key)
                && is_genuine(&signed, charter, &self.cluster)
                && seen.insert(signed.statement.agent.clone())
            {
                found.push(signed.statement);
            }
        }
        found
    }
}

/// The fact that a criterion's result becomes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    /// A signal's fact, which is sent while it holds.
    Signal(Fact),
    /// `<incident>/<check>`.
    Check(String),
}

/// One criterion to evaluate in a round.
struct PendingCheck {
    subject: Subject,
    criterion: Criterion,
    /// A default check, which is left out where no adapter has its measurement.
    is_default: bool,
}

pub(crate) struct Sensor {
    around: Surroundings,
    agent: AgentState,
    shelf: Registry,
    sources: Sources,
    tracks: BTreeMap<Subject, Track>,
    timeline: watch::Sender<Timeline>,
}

impl Sensor {
    /// Creates the task, and the receiver of its samples for execution records.
    pub(crate) fn new(
        around: Surroundings,
        (agent, config): (&Config, SignalsConfig),
        adapters: Adapters,
        shelf: Registry,
    ) -> (Self, watch::Receiver<Timeline>) {
        let (timeline, samples) = watch::channel(Timeline::default());
        let state = adapters.agent().clone();
        let sources = Sources::new(agent, config, adapters);
        (Self { around, agent: state, shelf, sources, tracks: BTreeMap::new(), timeline }, samples)
    }

    /// Measures every five seconds, and at once when a decision for this agent begins or ends.
    pub(crate) async fn run(mut self) {
        let mut views = self.around.view.clone();
        loop {
            let (next, view) = (Instant::now() + PERIOD, views.borrow_and_update().clone());
            let watched = self.watched(&view);
            if let Some(history) = view.history() {
                self.shelf.refresh();
                Box::pin(self.round(history, watched)).await;
            }
            let changed = async { views.wait_for(|it| self.watched(it) != watched).await.is_ok() };
            if tokio::time::timeout_at(next, changed).await == Ok(false) {
                return;
            }
        }
    }

    /// Returns the running decision, if this agent executes it or its member is the target.
    fn watched(&self, view: &View) -> Option<ProposalId> {
        let Surroundings { name, cluster, member, .. } = &self.around;
        let slot = view.history()?.cluster(cluster)?.slot()?;
        let is_target = slot.target.as_str().strip_prefix("member:") == Some(member.as_str());
        (is_target || slot.executors.contains(name)).then_some(slot.proposal)
    }

    async fn round(&mut self, history: &History, watched: Option<ProposalId>) {
        let (charter, at) = (history.charter(), self.around.clock.now());
        let Some(line) = charter.cluster(&self.around.cluster) else { return };
        let shelf = self.shelf.clone();
        let triggers = self.triggers(&shelf, history);
        let (mut wanted, relies_on_others) = self.signals(&triggers);
        wanted.extend(self.checks(history, at));
        let named = wanted.iter().filter(|it| !it.is_default);
        let selectors: BTreeSet<Selector> = named.map(|it| it.criterion.selector.clone()).collect();
        let local = watched.is_some() || wanted.iter().any(|it| it.is_default);
        let values = self.sources.read(&selectors, local, &line.adapter).await;
        let (mut facts, measured) = self.evaluate(wanted, &values);
        let holds = facts.iter().any(|fact| fact.key == FactKind::Signal);
        let mut others = Vec::new();
        if holds || relies_on_others {
            others = self.around.others(charter, FactKind::Signal).await;
            let (dead, now) = (history.tombstoned(&self.around.cluster), self.around.clock.now());
            others.retain(|observe| {
                let is_live =
                    charter.agent(&observe.agent).is_some_and(|it| !dead.contains(&it.member));
                is_live && is_fresh(observe, charter, now)
            });
        }
        let evidence = Evidence { charter, measured: &measured, own: &facts, others: &others };
        let firing =
            triggers.iter().filter_map(|(it, target)| evidence.firing(it, target)).collect();
        if let Some(proposal) = watched {
            facts.extend(self.sample(proposal, &values, at));
        }
        self.around.signals.send_modify(|signals| {
            (signals.at, signals.facts, signals.firing) = (Some(at), facts, firing);
        });
    }

    /// Returns each pinned playbook with measured signals, once for each of its targets. There are
    /// none before the own member's first start.
    fn triggers<'s>(&self, shelf: &'s Registry, history: &History) -> Vec<(&'s Playbook, Word)> {
        if self.agent.is_unstarted() {
            return Vec::new();
        }
        let (charter, cluster) = (history.charter(), &self.around.cluster);
        let dead = history.tombstoned(cluster);
        let mut triggers = Vec::new();
        for playbook in shelf.followed(charter, cluster).filter(|it| it.is_measured()) {
            let live =
                charter.members(cluster).map(|it| &it.member).filter(|it| !dead.contains(*it));
            triggers.extend(playbook.measured_targets(live).into_iter().map(|it| (playbook, it)));
        }
        triggers
    }

    /// Returns the signals that this agent can measure, and whether there are others.
    fn signals(&self, triggers: &[(&Playbook, Word)]) -> (Vec<PendingCheck>, bool) {
        let (mut wanted, mut has_others) = (Vec::new(), false);
        for (playbook, target) in triggers {
            for signal in &playbook.detect.signals {
                let fact = trigger::fact(playbook, signal, target);
                let Some((criterion, fact)) = signal.criterion().zip(fact) else { continue };
                let own = self.wanted(Subject::Signal(fact), criterion, target, false);
                has_others |= own.is_none();
                wanted.extend(own);
            }
        }
        (wanted, has_others)
    }

    /// Returns the closing checks of open incidents that this agent can measure.
    fn checks(&self, history: &History, now: LogTime) -> Vec<PendingCheck> {
        let mut wanted = Vec::new();
        for (cluster, id, incident) in history.incidents() {
            let rung = &incident.last.rung;
            let is_open = *cluster == self.around.cluster && !incident.is_over(now);
            let playbook = self.shelf.get(&rung.playbook, &rung.digest).filter(|_| is_open);
            let Some(playbook) = playbook else { continue };
            for check in &playbook.closing {
                let given = playbook.criterion_of(*check);
                let is_default = given.is_none();
                let Some(criterion) = given.or_else(|| check.default_criterion()) else { continue };
                let subject = Subject::Check(format!("{id}/{check}"));
                wanted.extend(self.wanted(subject, criterion, &incident.target, is_default));
            }
        }
        wanted
    }

    fn wanted(
        &self,
        subject: Subject,
        of: Criterion,
        target: &Word,
        is_default: bool,
    ) -> Option<PendingCheck> {
        let selector = of.selector.about(target, (&self.around.cluster, &self.around.member))?;
        Some(PendingCheck { subject, criterion: Criterion { selector, ..of }, is_default })
    }

    /// Returns the facts of the results, and the signals that were measured, whatever their result.
    fn evaluate(
        &mut self,
        wanted: Vec<PendingCheck>,
        values: &Values,
    ) -> (Vec<Fact>, BTreeSet<Fact>) {
        let (mut before, now) = (std::mem::take(&mut self.tracks), Instant::now());
        let (mut facts, mut measured) = (Vec::new(), BTreeSet::new());
        for PendingCheck { subject, criterion, .. } in wanted {
            let Some(measure) = values.get(&criterion.selector) else { continue };
            let mut track = before.remove(&subject).unwrap_or_default();
            let result = track.add(&criterion, measure, now);
            match &subject {
                Subject::Signal(fact) => {
                    facts.extend((result == CheckResult::Passed).then(|| fact.clone()));
                    measured.insert(fact.clone());
                }
                Subject::Check(check) => {
                    facts.extend(
                        FactKind::Check.fact(format!("{check} {result}:{}", word(measure))),
                    );
                }
            }
            self.tracks.insert(subject, track);
        }
        (facts, measured)
    }

    /// Adds a sample to the timeline of the running decision, and returns it as facts.
    fn sample(&self, proposal: ProposalId, values: &Values, at: LogTime) -> Vec<Fact> {
        let value = |name: &str| values.get(&Selector::Measure(name.to_owned())).map(word);
        let pairs = WATCHED.iter().filter_map(|name| Some(format!("{name} {}", value(name)?)));
        let pairs: Vec<String> = pairs.collect();
        let sample = format!("{SAMPLE_NOTE}{}: {}", at.utc(), pairs.join(", "));
        self.timeline.send_modify(|timeline| timeline.add(proposal, sample));
        pairs.iter().filter_map(|pair| FactKind::Measure.fact(pair)).collect()
    }
}

/// Returns a measurement as one word. A long value is cut visibly.
fn word(measure: &Measure) -> String {
    match measure {
        Measure::Value(value) => printable(value, VALUE_BYTES_MAX).replace(' ', "_"),
        Measure::Absent | Measure::Unreachable => measure.to_string(),
    }
}

/// Tries every measurement that the pinned playbooks name, for `quorate doctor`.
pub(crate) async fn inspect(
    agent: &Config,
    charter: &Charter,
    adapters: &Adapters,
    shelf: &Registry,
) -> Option<HostCheck> {
    let own: Word = format!("member:{}", agent.member).parse().ok()?;
    let named = shelf.followed(charter, &agent.cluster).flat_map(Playbook::selectors);
    let wanted: BTreeSet<Selector> =
        named.filter_map(|it| it.about(&own, (&agent.cluster, &agent.member))).collect();
    if wanted.is_empty() {
        return None;
    }
    let mut sources = Sources::new(agent, agent.signals().ok()?, adapters.clone());
    sources.read(&wanted, false, &charter.cluster(&agent.cluster)?.adapter).await;
    Some(match sources.failure() {
        None => HostCheck::passed("signals", format!("{} measurements work", wanted.len())),
        Some(fact) => {
            let fix = "correct the playbook, or [prometheus] or [measure] in the agent's file";
            HostCheck::warning("signals", fact, fix)
        }
    })
}
