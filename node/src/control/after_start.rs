//! Runs the system's last step of a start once for each run of the member, whoever has started it.
//!
//! It neither stops nor starts the member. It runs beside the loop, because an action may be waiting for its effect.

use std::time::Duration;

use quorate_member::primitive::starts::StartStep;

use crate::adapters::Adapters;

/// The pause between two looks at the member, and the timeout of its probe.
const LOOK: Duration = Duration::from_secs(1);

/// Runs for as long as the agent does.
pub(crate) async fn complete_starts(adapters: Adapters) {
    let starts = adapters.starts().filter(|starts| starts.profile().completes);
    let (Some(starts), Some(service), Some(probe)) =
        (starts, adapters.remains.service(), &adapters.remains.probe)
    else {
        return std::future::pending().await;
    };
    let mut done = None;
    loop {
        tokio::time::sleep(LOOK).await;
        let Ok(run) = service.running().await else { continue };
        let run = run.map(|run| run.to_string());
        if run.is_none() {
            done = None;
        } else if run != done && adapters.agent().is_armed() && probe.confirms_health(LOOK).await {
            match starts.perform(StartStep::Complete).await {
                Ok(()) => done = run,
                Err(why) => tracing::warn!(why, "the step is repeated"),
            }
        }
    }
}
