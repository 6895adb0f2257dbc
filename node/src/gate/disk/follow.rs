//! The agent's record of the disk on which its member runs.
//!
//! A member may have started without its gate or under an earlier release, and a state transfer may
//! replace its marker. Its next start must still find the disk that it has been using.

use std::time::Duration;

use quorate_member::host::Place;
use quorate_platform::blocking;

use crate::config::Config;
use crate::observe::agent_state::AgentState;
use crate::state::own_disk::OwnDisk;

const PAUSE_MIN: Duration = Duration::from_secs(5);

/// Keeps that record current, for ever.
pub(crate) async fn follow_disk(config: Config, agent: AgentState) {
    let Config { cluster, member, data_dir, gate, probe, .. } = config;
    // A disk counts once a probe has passed after it was seen. An earlier one may precede an exchange.
    let pause = PAUSE_MIN.max((probe.interval + probe.timeout) * 2);
    let mut seen = None;
    loop {
        tokio::time::sleep(pause).await;
        let view = agent.view();
        let Some(log) =
            view.history().filter(|_| gate.directory.is_some() && agent.answers(&member))
        else {
            seen = None;
            continue;
        };
        let readmission = log.cluster(&cluster).and_then(|it| it.standing.readmitted.get(&member));
        let (gate, data_dir, readmission) = (gate.clone(), data_dir.clone(), readmission.cloned());
        let looked = blocking::run(move || {
            let place = Place::look(&gate).ok()?;
            let disk = OwnDisk::of(&place, readmission.as_ref()).ok()?;
            // The disk from before a readmission must not become the member's own again.
            let is_current = readmission.as_ref().is_none_or(|it| place.is_marked_under(it));
            if seen == Some(disk)
                && is_current
                && let Err(why) = OwnDisk::store(&data_dir, disk)
            {
                tracing::warn!(%why, "cannot record the member's disk, so its next start may wait");
            }
            Some(disk)
        });
        seen = looked.await.ok().flatten();
    }
}
