//! Waits until a daemon can be spared for a restart.
//!
//! A fleet's tool runs `up` on all hosts at once, and coordinators that look at the same moment all find
//! each other running. They have no lock that works without a quorum, so each goes only in its own slot
//! of the clock.

use std::time::Duration;

use quorate_attest::charter::Charter;
use quorate_platform::pace;
use quorate_platform::wait::Wait;
use quorate_proto::names::last;
use quorate_proto::pb::v1::GetStatusRequest;

use super::folder::Config;
use crate::background::{Folder, POLL};
use crate::clock;
use crate::failure::{Failure, LocalReason};
use crate::install::{Machine, Outcome, Role, Run};
use crate::mailbox::gather;
use crate::session::Session;

/// The length of a slot, and the part of it in which a restart may begin. The rest covers the time
/// until the others see it, and the difference between two clocks.
const SLOT_MS: u64 = 3_000;
const OPEN_MS: u64 = 1_500;
const SPARED_WITHIN: Duration = Duration::from_secs(60);

/// A daemon that runs as a service of `machine`, and that is stopped only when it can be spared.
pub struct Service<'a> {
    /// Its host.
    pub machine: &'a Machine,
    /// Its role.
    pub role: Role,
    /// Explains a longer wait.
    pub say: &'a dyn Fn(&str),
}

impl Service<'_> {
    /// Returns whether it runs.
    pub fn is_active(&self) -> bool {
        self.machine.is_active(&format!("quorate-{}", self.role))
    }

    /// Calls `install` with `run`. If that would stop the daemon, it first waits until it can be spared.
    ///
    /// # Errors
    /// `install` fails, or the quorum goes on needing the daemon.
    pub async fn install(
        &self,
        run: Run,
        install: impl Fn(Run) -> Result<Outcome, Failure>,
    ) -> Result<Outcome, Failure> {
        if run == Run::Real && self.is_active() && install(Run::Dry)?.stops {
            self.await_turn().await?;
        }
        install(run)
    }

    /// Restarts it after an installation, once it can be spared.
    ///
    /// # Errors
    /// Its settings are wrong, or the quorum goes on needing it.
    pub async fn restart(&self) -> Result<(), Failure> {
        let role = self.role;
        let by_hand =
            format!("the files are installed; later, run `systemctl restart quorate-{role}`");
        self.await_turn().await.map_err(|failure| failure.help(by_hand))?;
        self.machine.restart(role)
    }

    async fn await_turn(&self) -> Result<(), Failure> {
        Box::pin(Folder::new(self.role, self.machine.folder(self.role)).await_turn(self.say)).await
    }
}

impl Folder {
    pub(crate) async fn await_turn(&self, say: &dyn Fn(&str)) -> Result<(), Failure> {
        // A daemon whose certificate nobody accepts has no part in anything.
        let Ok(session) = self.session() else { return Ok(()) };
        match self.load()? {
            Config::Agent(config) => {
                Box::pin(self.await_idle(&session, last(config.name.as_str()), say)).await;
                Ok(())
            }
            Config::Coordinator(config) => {
                let charter = match self.charter_in_force().await {
                    Some(charter) => charter,
                    None => self.charter()?,
                };
                Box::pin(Self::await_quorum(&session, &charter, config.id, say)).await
            }
        }
    }

    /// Waits while `agent` runs and a decision that is not stuck awaits its report. A stop would end its action.
    async fn await_idle(&self, session: &Session, agent: &str, say: &dyn Fn(&str)) {
        let mut has_said = false;
        while self.is_running() {
            let request = GetStatusRequest { consistency: session.consistency, with_hashes: false };
            let Ok(status) = session.client.get_status(request).await else { return };
            let actions = status.clusters.iter().filter_map(|it| it.action.as_ref());
            if actions.filter(|it| !it.stuck).flat_map(|it| &it.awaited).all(|it| last(it) != agent)
            {
                return;
            }
            if !std::mem::replace(&mut has_said, true) {
                say(&format!(
                    "waiting until agent-{agent} has ended its action; see `quorate status`"
                ));
            }
            tokio::time::sleep(POLL * 4).await;
        }
    }

    /// Waits until the other coordinators are a quorum, unless they are none with this one either.
    async fn await_quorum(
        session: &Session,
        charter: &Charter,
        own: u64,
        say: &dyn Fn(&str),
    ) -> Result<(), Failure> {
        let ids = Vec::from_iter(charter.node_ids());
        let threshold = usize::try_from(charter.threshold).unwrap_or(usize::MAX);
        // Cosigning and Raft each have a quorum. Where one of them takes every coordinator, no restart could ever
        // be spared, so all the others have to do.
        let needed = threshold.max(ids.len() / 2 + 1).min(ids.len().saturating_sub(1));
        let rank = ids.iter().position(|id| *id == own).unwrap_or_default() as u64;
        let is_own_slot = || {
            let now = clock::now_ms();
            now / SLOT_MS % ids.len().max(1) as u64 == rank && now % SLOT_MS < OPEN_MS
        };
        let (wait, mut has_said) = (Wait::at_most(pace::stretch(SPARED_WITHIN), POLL * 4), false);
        loop {
            let ask = |id| {
                let client = session.client.clone();
                async move { client.status_of(id, false).await }
            };
            let answers = gather(ids.iter().copied(), ask).await.answers;
            // One that has just started counts when it follows a leader again.
            let others = answers.iter().filter(|(id, it)| **id != own && it.leader_id != 0).count();
            let has_nothing_to_lose = ids.contains(&own) && answers.len() < needed;
            if has_nothing_to_lose || others >= needed && is_own_slot() {
                return Ok(());
            }
            if others < needed && !std::mem::replace(&mut has_said, true) {
                say("waiting until the other coordinators are a quorum without this one");
            }
            let late = Failure::local(
                LocalReason::WaitTimedOut,
                format!(
                    "coordinator {own} goes on with its earlier settings: the quorum needs {needed} \
                     others, and has {others}"
                ),
            );
            wait.again_or(late.help("follow `quorate status`, and repeat this command")).await?;
        }
    }
}
