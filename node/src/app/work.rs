//! Starts the tasks that act on the member, and those that report on it.

use std::sync::Arc;

use tokio::sync::mpsc;

use super::{Running, text};
use crate::control::{Worker, complete_starts};
use crate::execute::Executor;
use crate::execute::preflight::Preflighter;
use crate::execute::record::{self, Uploader};
use crate::execute::report::Reporter;
use crate::gate::stopper::Stopper;
use crate::log::link::Link;
use crate::state::identity::HostIdentity;

impl Running {
    pub(super) fn work(
        &mut self,
        executor: Executor,
        stopper: Stopper,
        link: Link,
        identity: HostIdentity,
    ) {
        let following = link.clone().follow_charter(executor.view.clone());
        let preferring =
            Box::pin(link.clone().prefer_own_party(executor.name.clone(), executor.view.clone()));
        self.until_stopped("coordinators", async move {
            tokio::select! {
                () = following => {}
                () = preferring => {}
            }
        });
        let preflighter = Preflighter::new(&executor, link, &stopper.data_dir).identified(identity);
        let stop = self.stop.clone();
        self.spawn("preflight", async move {
            preflighter.run(stop).await;
            Ok(())
        });
        self.until_stopped("starts", Box::pin(complete_starts(executor.adapters.clone())));
        let reporter = Reporter::new(
            executor.name.clone(),
            executor.journal.clone(),
            Arc::clone(&executor.quorum),
            executor.view.clone(),
        );
        let uploader = Uploader::new(
            executor.name.clone(),
            executor.records.clone(),
            executor.journal.clone(),
            Arc::clone(&executor.quorum),
        );
        let (done, wake) = mpsc::channel(1);
        let worker = Worker { executor, stopper, done };
        let stop = self.stop.clone();
        self.spawn("uploader", async move { record::carry(uploader, stop).await.map_err(text) });
        let stop = self.stop.clone();
        self.spawn("executor", async move { Box::pin(worker.run(stop)).await.map_err(text) });
        let stop = self.stop.clone();
        self.spawn("reporter", async move {
            crate::execute::work::report(reporter, wake, stop).await.map_err(text)
        });
    }
}
