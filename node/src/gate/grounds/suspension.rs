//! The agent's part in a recovery that operators run from their own machines: it suspends itself by
//! their order, tells its coordinator so, and resumes by that coordinator's signed abort.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use quorate_attest::charter::Charter;
use quorate_attest::key::VerifierKey;
use quorate_platform::blocking;
use quorate_proto::boot_wait::{HostFile, HostRecord};
use quorate_proto::client::Client;
use quorate_proto::pb::v1::FollowSuspensionRequest;
use tokio::sync::watch;

use crate::log::trust::View;

/// The agent's report to its suspended coordinator.
#[derive(Clone)]
pub(crate) struct SuspensionFollower {
    pub(crate) key: VerifierKey,
    pub(crate) data_dir: PathBuf,
    /// The address on which it gives peer statements.
    pub(crate) listener: Option<SocketAddr>,
}

impl SuspensionFollower {
    /// Reports the recorded suspension to coordinator `host`, and records what that one passes on.
    pub(super) async fn follow(
        &self,
        client: &Client,
        host: u64,
        charter: Arc<Charter>,
        view: &watch::Receiver<View>,
    ) -> io::Result<()> {
        let file = HostFile::new(&self.data_dir);
        let record = file.read()?;
        let suspension = record.as_ref().and_then(HostRecord::open_suspension);
        let successor = record.as_ref().and_then(|it| it.successor_of(&charter.origin));
        let report = FollowSuspensionRequest {
            suspension: suspension.map(|it| it.to_string()).unwrap_or_default(),
            head: view.borrow().note().unwrap_or_default().to_vec(),
            listener: self.listener.map(|it| it.to_string()).unwrap_or_default(),
            origin: successor.map_or(&charter.origin, |it| &it.statement.origin).to_string(),
            key: self.key.to_string(),
        };
        // The coordinator restarts at both ends of a suspension.
        let Ok(reply) = client.follow_suspension(host, report).await else { return Ok(()) };
        let recorded = blocking::run(move || {
            if !reply.abort.is_empty() {
                file.take_abort(&reply.abort, &charter, host)?;
            }
            if reply.order.is_empty() {
                Ok(())
            } else {
                file.take_order(&reply.order, &charter, host)
            }
        });
        recorded.await?
    }
}
