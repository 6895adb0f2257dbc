//! The state of the cluster before an action, as part of its witness.

use quorate_attest::id::MemberId;
use quorate_attest::log_time::Span;
use quorate_attest::preflight::{Extent, Loss};
use quorate_attest::reading::{ClusterReadings, Reading};
use quorate_member::primitive::{Measure, Witness};

use crate::reading::{Forecast, Readings};

/// A reading of at most this age is from a live agent, which renews it within 7 s.
pub(super) const LIVE: Span = Span::from_secs(8);

pub(super) const WRITERS: &str = "cluster.writers";
const SERVERS: &str = "cluster.serving";
const BEST: &str = "cluster.best";
const KEPT: &str = "cluster.kept";
pub(super) const LOSS: &str = "cluster.loss";
pub(super) const EXTENT: &str = "cluster.loss-extent";

/// The cluster before an action. It is part of the witness, so it outlives a crash.
#[derive(Debug)]
pub(crate) struct Baseline {
    pub(super) writers: Vec<MemberId>,
    /// The members that acknowledged writes.
    pub(super) servers: Vec<MemberId>,
    pub(super) best: Reading,
    /// The data that the action was to keep, and the loss that this implies.
    pub(super) forecast: Option<(Reading, Loss)>,
    /// The extent of that loss's unknown part.
    pub(super) extent: Option<Extent>,
}

impl Baseline {
    pub(crate) fn of(
        mut all: ClusterReadings,
        (readings, ended): (&Readings, &[MemberId]),
        forecast: Option<Forecast>,
    ) -> Self {
        all.current_since(all.now().saturating_sub(LIVE));
        let writers: Vec<MemberId> = all.writers().into_iter().cloned().collect();
        readings.drop_given_up(&mut all);
        let serving = all.current().filter(|(_, note)| note.reading.serving == Some(true));
        let servers = serving.map(|(member, _)| member.clone()).collect();
        // Of a split cluster, the isolated side keeps its data.
        all.retain(|member| writers.len() < 2 || !ended.contains(member));
        let highest = || all.iter().filter_map(|(_, it)| it).max_by_key(|it| it.reading.position);
        let best = all.leading().map(|(_, note)| note).or_else(highest);
        let mut best = best.map(|note| all.without_gap(&note.reading)).unwrap_or_default();
        if best.copies > Some(1) {
            let acknowledged = all.loss(&Reading::at(Some(0)), None).known;
            best.position = best.position.map(|position| position.min(acknowledged));
        }
        let extent = forecast.as_ref().and_then(|forecast| forecast.extent);
        let forecast = forecast.map(|forecast| (forecast.kept, forecast.loss));
        Self { writers, servers, best, forecast, extent }
    }

    pub(crate) fn add_to(&self, witness: Witness) -> Witness {
        let witness = witness
            .with(WRITERS, names(&self.writers))
            .with(SERVERS, names(&self.servers))
            .with(BEST, data_to_measure(&self.best));
        let witness = self.extent.iter().fold(witness, |all, it| all.with(EXTENT, value(it)));
        match &self.forecast {
            Some((kept, loss)) => witness.with(KEPT, data_to_measure(kept)).with(LOSS, value(loss)),
            None => witness,
        }
    }

    /// Reads it back; `None` if the system gave no readings, or a released agent took the witness.
    pub(super) fn read(witness: &Witness) -> Option<Self> {
        let loss = witness.get(LOSS).value().and_then(|loss| loss.parse().ok());
        let members = |name| {
            Some(witness.get(name).value()?.split(' ').filter_map(|it| it.parse().ok()).collect())
        };
        Some(Self {
            writers: members(WRITERS)?,
            servers: members(SERVERS)?,
            best: data_from_measure(witness.get(BEST)),
            forecast: loss.map(|loss| (data_from_measure(witness.get(KEPT)), loss)),
            extent: witness.get(EXTENT).value().and_then(|extent| extent.parse().ok()),
        })
    }
}

pub(super) fn value(value: impl ToString) -> Measure {
    Measure::Value(value.to_string())
}

pub(super) fn names(members: &[MemberId]) -> Measure {
    value(members.iter().map(MemberId::as_str).collect::<Vec<_>>().join(" "))
}

/// Writes `POSITION[ HISTORY]`, and each fork on a line of its own.
fn data_to_measure(data: &Reading) -> Measure {
    data.position.map_or(Measure::Unreachable, |position| {
        let history = data.history.iter().map(|history| format!(" {history}"));
        let forks = data.forks.iter().map(|fork| format!("\n{fork}"));
        value(position.to_string() + &history.chain(forks).collect::<String>())
    })
}

fn data_from_measure(measure: &Measure) -> Reading {
    let mut lines = measure.value().unwrap_or_default().lines();
    let mut words = lines.next().unwrap_or_default().split(' ');
    let mut data = Reading::at(words.next().and_then(|position| position.parse().ok()));
    data.history = words.next().and_then(|history| history.parse().ok());
    data.forks = lines.filter_map(|fork| fork.parse().ok()).collect();
    data
}
