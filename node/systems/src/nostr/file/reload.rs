//! The command that makes a relay read its file again.
//!
//! It may restart the relay, and all agents execute a ban at once. So they take turns, or anybody could
//! stop every relay with a throw-away key.

use std::time::Duration;

use quorate_member::host::program::{CallFailed, Program};
use quorate_member::peers::Peers;
use quorate_platform::wait::Wait;
use tokio::time::Instant;

/// The time within which the probes show that another relay has stopped.
const TURN: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(200);

#[derive(Debug, Clone)]
pub(super) struct Reload {
    pub(super) program: Program,
    /// The limit of the command, and that of the wait for its turn.
    pub(super) limit: Duration,
    pub(super) peers: Peers,
}

impl Reload {
    pub(super) async fn run(&self) -> Result<(), CallFailed> {
        self.program.ask(self.limit).await?.answer().map(drop)
    }

    /// Waits until the relays that answer now have done so without a break, for one turn for each of them
    /// whose name comes before the own one.
    pub(super) async fn await_turn(&self) {
        let Peers { own, agent, .. } = &self.peers;
        let others = self.peers.others().into_iter().map(|(member, _)| member);
        let others = Vec::from_iter(others.filter(|member| agent.answers(member)));
        let calm: Duration = others.iter().filter(|member| *member < own).map(|_| TURN).sum();
        let (wait, mut since) = (Wait::at_most(self.limit, POLL), Instant::now());
        while since.elapsed() < calm && wait.again().await {
            if !others.iter().all(|member| agent.answers(member)) {
                since = Instant::now();
            }
        }
    }
}
