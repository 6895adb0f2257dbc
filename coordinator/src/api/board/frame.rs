//! The header of every page: the verdicts, the deployment, its mode and the age of the data.

use std::sync::Arc;

use quorate_proto::{pb::v1 as pb, planner::FirstStep};

use super::{
    Board,
    error::PageError,
    source::is_current,
    verdict::VerdictCard,
    verifier::Verifier,
    widgets::{Chip, Time, Tone, lasts, millis},
};

pub(super) struct Frame {
    pub(super) status: pb::GetStatusResponse,
    pub(super) readings: Vec<pb::ClusterReading>,
    /// The verdict on each cluster, the worst first.
    pub(super) verdicts: Vec<VerdictCard>,
    pub(super) title: String,
    pub(super) now_ms: u64,
    /// The origin without its incarnation.
    pub(super) network: String,
    pub(super) mode: Chip,
    /// The end of the pauses, if all of them have one.
    pub(super) paused_until: Option<Time>,
    /// `DEMO` or `DRILL` where the signatures are valid nowhere else.
    pub(super) exercise: Option<&'static str>,
    pub(super) is_current: bool,
    /// The last time at which the replica was known to be current.
    pub(super) as_of: Option<Time>,
    /// The time of the newest certified head, and its size.
    pub(super) cosigned: Option<Time>,
    pub(super) certified: u64,
    /// Present if `quorate board` serves the page, and has a charter to verify against.
    pub(super) verifier: Option<Arc<Verifier>>,
}

impl Frame {
    pub(super) async fn read(board: &Board, title: impl Into<String>) -> Result<Self, PageError> {
        let status = board.source.status().await?;
        let readings = board.source.readings().await?;
        if let Some((verifier, head)) = board.verifier.as_ref().zip(status.head.as_ref()) {
            verifier.follow(head).await;
        }
        let now_ms = board.source.now_ms();
        let network = status.origin.rsplit_once('/').map_or("", |(network, _)| network).to_owned();
        let has_part = |wanted: &str| network.split('/').any(|part| part == wanted);
        let exercise = has_part("drill").then_some("DRILL").or(has_part("demo").then_some("DEMO"));
        let age = millis(status.read.as_ref().and_then(|read| read.age));
        let is_current = is_current(&status);
        let ends: Option<Vec<_>> = binding(&status).map(|pause| pause.until).collect();
        let until = ends.and_then(|ends| ends.into_iter().max()).filter(|_| is_current);
        Ok(Self {
            verdicts: VerdictCard::all(&status.clusters, &readings, now_ms),
            readings,
            title: title.into(),
            now_ms,
            mode: mode(&status, is_current),
            paused_until: Time::of(until, now_ms),
            exercise,
            is_current,
            as_of: age.and_then(|age| now_ms.checked_sub(age)).map(|ms| Time::at(ms, now_ms)),
            cosigned: Time::of(status.head.as_ref().and_then(|head| head.time), now_ms),
            certified: status.head.as_ref().map_or(0, |head| head.size),
            verifier: board.verifier.clone(),
            network,
            status,
        })
    }

    /// Returns the worst verdict in a few words, for the title of the page.
    pub(super) fn headline(&self) -> String {
        let Some(worst) = self.verdicts.first() else { return "No cluster".to_owned() };
        let sign = worst.state.tone.sign();
        match self.verdicts.len() {
            count @ 2.. if worst.is_serving() => format!("{sign} all {count} clusters are serving"),
            _ => format!("{sign} {}", worst.headline),
        }
    }

    /// Returns whether a verdict's next step also recovers the coordinators.
    pub(super) fn advises_declaration(&self) -> bool {
        self.verdicts.iter().any(|it| it.verdict.first_step() == Some(FirstStep::DeclareDead))
    }
}

/// Lists the pauses that stop a cluster.
fn binding(status: &pb::GetStatusResponse) -> impl Iterator<Item = &pb::Pause> {
    status.pauses.iter().filter(|pause| quorate_proto::pauses::binds(pause, &status.clusters))
}

fn mode(status: &pb::GetStatusResponse, is_current: bool) -> Chip {
    if !is_current {
        return Chip::new(Tone::Bad, "NO QUORUM");
    }
    if binding(status).next().is_none() {
        return Chip::new(Tone::Quiet, "AUTOMATIC");
    }
    let pause = |pause: &pb::Pause| match pause.cluster.as_str() {
        "*" => format!("by {}", lasts(&pause.operators)),
        cluster => format!("in {cluster} by {}", lasts(&pause.operators)),
    };
    let pauses: Vec<_> = binding(status).map(pause).collect();
    Chip::new(Tone::Warn, format!("PAUSED {}", pauses.join("; ")))
}
