//! The liveness check and status line that a service manager gets.

use crate::{
    replica::{handle::Handle, raft::view::RaftRole},
    signer::SignerHandle,
};

/// A handle that checks whether a running coordinator still responds.
#[derive(Clone)]
pub struct Pulse {
    pub(super) handle: Handle,
    pub(super) signer: SignerHandle,
}

impl Pulse {
    /// Waits until Raft's core has handled a message, and returns one line of status. It needs no
    /// other coordinator, and does not return while the core hangs.
    pub async fn check(self) -> String {
        if let Err(why) = self.handle.raft().with_raft_state(|_| ()).await {
            return format!("Raft has stopped: {why}");
        }
        let view = self.handle.raft_view();
        let role = match (view.role, view.leader) {
            (_, None) => "no leader".to_owned(),
            (RaftRole::Leader, Some(_)) => "leader".to_owned(),
            (RaftRole::Learner, Some(leader)) => format!("learner of coordinator {leader}"),
            (RaftRole::Follower | RaftRole::Candidate, Some(leader)) => {
                format!("follower of coordinator {leader}")
            }
        };
        let status = format!("{role}, term {}, applied index {}", view.term, view.applied_index);
        let status = match self.signer.progress().verifying {
            Some(percent) => format!("{status}; verifying the log, {percent}%"),
            None => status,
        };
        let hosts = self.signer.hosts().status();
        if hosts.is_open() { status } else { format!("{status}; {}", hosts.cause()) }
    }
}
