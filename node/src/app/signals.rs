//! Starts the tasks that measure and drill.

use std::sync::Arc;

use tokio::sync::watch;

use super::Running;
use super::shared::AgentHandles;
use crate::config::{Config, SignalsConfig};
use crate::drill::{self, DrillRunner, Reports};
use crate::playbook::{Registry, Signals};
use crate::signal::{Sensor, Surroundings};

impl Running {
    /// Starts them, and returns `shelf` with their results connected.
    pub(super) fn measure(
        &mut self,
        (config, settings): (&Config, SignalsConfig),
        shared: &mut AgentHandles,
        mut shelf: Registry,
    ) -> Registry {
        let (signals, results) = watch::channel(Signals::default());
        let around = Surroundings {
            name: config.name.clone(),
            cluster: config.cluster.clone(),
            member: config.member.clone(),
            quorum: Arc::clone(&shared.quorum),
            view: shared.view.clone(),
            clock: shared.clock.clone(),
            signals: Arc::new(signals),
        };
        let (drills, backups) = (settings.drill, shared.adapters.backups().cloned());
        if drills.is_configured || backups.is_some() {
            self.until_stopped(
                "drill votes",
                drill::vote(around.clone(), Arc::clone(&shared.signer)),
            );
        }
        if let Some(backups) = backups {
            let (around, signer) = (around.clone(), Arc::clone(&shared.signer));
            let (adapters, reports) = (shared.adapters.clone(), Reports::new(&config.data_dir));
            self.until_stopped(
                "drills",
                DrillRunner { around, signer, adapters, backups, config: drills, reports }.run(),
            );
        }
        let (sensor, timeline) =
            Sensor::new(around, (config, settings), shared.adapters.clone(), shelf.clone());
        shared.records.timeline = Some(timeline);
        self.until_stopped("signals", sensor.run());
        shelf.signals = Some(results);
        shelf
    }

    pub(super) fn until_stopped(
        &mut self,
        part: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        let stop = self.stop.clone();
        self.spawn(part, async move {
            stop.run_until_cancelled(Box::pin(task)).await;
            Ok(())
        });
    }
}
