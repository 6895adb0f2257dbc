//! The inspections that `quorate doctor` asks for, kept in this coordinator's memory.
//!
//! An agent inspects its host only while a caller is waiting, so an idle deployment does no work.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use prost::Message as _;
use quorate_attest::{id::KeyName, log_time::LogTime};
use quorate_platform::blocking;
use quorate_proto::pb::v1::{AgentInspection, Inspection, SubmitInspectionRequest};
use tokio::{sync::watch, time::Instant};

/// Agents are asked for this long after a request.
const ASK_FOR: Duration = Duration::from_secs(3);
/// A response takes no further inspection once it has this size.
const RESPONSE_BYTES: usize = 1 << 20;

#[derive(Default)]
struct HeldInspections {
    /// The time of the newest request, and the oldest arrival that every caller accepts.
    wanted: Option<(Instant, Instant)>,
    agents: BTreeMap<KeyName, (Instant, AgentInspection)>,
}

/// The agents' newest inspections, and the means to inspect this host. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Inspections {
    memory: Arc<watch::Sender<HeldInspections>>,
    own: Arc<dyn Fn() -> Inspection + Send + Sync>,
}

impl Inspections {
    /// Starts with an empty memory. `own` inspects this host and may block.
    pub(crate) fn new(own: impl Fn() -> Inspection + Send + Sync + 'static) -> Self {
        Self { memory: Arc::default(), own: Arc::new(own) }
    }

    /// Inspects this host.
    pub(crate) async fn own(&self) -> Option<Inspection> {
        let own = Arc::clone(&self.own);
        blocking::run(move || own().bounded()).await.ok()
    }

    /// Returns the inspections that are at most `max_age` old, except those of `known`, and asks the
    /// other agents for theirs.
    pub(crate) fn of_agents(&self, max_age: Duration, known: &[String]) -> Vec<AgentInspection> {
        let now = Instant::now();
        let since = now.checked_sub(max_age).unwrap_or(now);
        self.memory.send_modify(|memory| {
            let newest = memory.wanted.map_or(since, |(_, before)| before.max(since));
            memory.wanted = Some((now, newest));
        });
        let known: BTreeSet<&str> = known.iter().map(String::as_str).collect();
        let memory = self.memory.borrow();
        let mut bytes = 0;
        let fresh = memory.agents.values().filter(|(at, _)| *at >= since).map(|(_, it)| it);
        let wanted = fresh.filter(|it| !known.contains(it.agent.as_str()));
        let fitting = wanted.take_while(|it| {
            bytes += it.encoded_len();
            bytes <= RESPONSE_BYTES
        });
        fitting.cloned().collect()
    }

    /// Returns whether a caller is waiting for an inspection by `agent`.
    pub(crate) fn awaits(&self, agent: &KeyName) -> bool {
        let memory = self.memory.borrow();
        memory.wanted.is_some_and(|(asked, since)| {
            asked.elapsed() < ASK_FOR && memory.agents.get(agent).is_none_or(|(at, _)| *at < since)
        })
    }

    /// Records the inspection of an agent of the charter.
    pub(crate) fn record(&self, agent: KeyName, request: SubmitInspectionRequest, now: LogTime) {
        let inspection = AgentInspection {
            agent: agent.to_string(),
            inspection: request.inspection.map(Inspection::bounded),
            sent: request.time,
            received: Some(now.into()),
        };
        self.memory.send_modify(|memory| {
            memory.agents.insert(agent, (Instant::now(), inspection));
        });
    }
}
