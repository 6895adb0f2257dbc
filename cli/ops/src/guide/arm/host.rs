//! Arms or disarms the host on which the command runs.
//!
//! The host's mode is `arming` during either change, and is the only record of progress. Every step can
//! be repeated, so the same command goes on after a crash.

use std::path::Path;
use std::time::Duration;

use quorate_attest::remediation::Touch;
use quorate_attest::watch::HostMode;
use quorate_node::config::Config;
use quorate_node::config::managed::{GatedMember, is_wiped};
use quorate_node::gate::{
    AskFailed, Gate, Marks, ask_limits, ask_participation, ask_to_read_stopped,
};
use quorate_node::state::arming;
use tokio::time::{Instant, sleep, timeout};

use super::refused;
use super::turn::{Coordinators, POLL, STEADY_LOOKS, report_limit, set_mode};
use crate::failure::Failure;
use crate::guide::console::{Console, Pending};

const IN_AN_OUTAGE: &str = "follow `quorate status`; in an outage, add --no-restart";

/// The steps that need other programs.
pub trait Programs {
    /// Installs or removes the gate and the agent's rights, if the agent is an installed service.
    fn install(&self, is_armed: bool) -> Result<(), Failure>;
    /// Installs them again on an armed host. A restart of its agent waits for a running action.
    fn renew(&self) -> Pending<'_, ()>;
    /// Rehearses the recovery on a copy of the member's data.
    fn rehearse(&self) -> Pending<'_, ()>;
    /// Notes the running agent's rights, with which [`Self::start_process`] starts the member.
    fn note_rights(&self) -> Result<(), Failure>;
    /// Starts the member of `[member_process]` below a parent that outlasts this command.
    fn start_process(&self) -> Pending<'_, ()>;
}

/// The condition under which arming stops the member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Restart {
    /// Restart it if the cluster can spare it.
    IfSpared,
    /// Restart it in any case.
    Always,
    /// Leave it running.
    Never,
}

/// This host.
pub struct Host<'a> {
    /// The agent's configuration.
    pub config: &'a Config,
    /// The member's gate.
    pub gate: &'a Gate,
    /// The person who arms the host.
    pub console: &'a dyn Console,
    /// The programs that arming runs.
    pub programs: &'a dyn Programs,
    /// The time that the member gets to participate after a start.
    pub start_limit: Duration,
}

impl Host<'_> {
    /// Arms the host. After a failure, or once `interrupt` ends, it is watched again and its member runs.
    pub async fn arm(&self, restart: Restart, interrupt: Pending<'_, ()>) -> Result<(), Failure> {
        let before = arming::read(&self.config.file);
        if before == HostMode::Armed {
            // The member's unit, or Quorate's release, may have changed since.
            return self.programs.renew().await;
        }
        // A killed disarming has not touched the gate, and a decision may still rely on it.
        if arming::was_armed(&self.config.file) {
            return set_mode(self.config, HostMode::Armed);
        }
        let member = GatedMember::of(self.config).map_err(refused)?;
        let Some(member) = member.as_ref().filter(|_| restart != Restart::Never) else {
            if let Err(failure) = self.install_gate(member.as_ref()).await {
                // The gate of a killed arming may be keeping its member out.
                if before == HostMode::Watching
                    && let Err(second) = self.programs.install(false)
                {
                    self.console.say(&format!("The agent may keep its rights: {}", second.message));
                }
                return Err(failure);
            }
            self.console.say("The member was not restarted, and no recovery was tried.");
            return set_mode(self.config, HostMode::Armed);
        };
        // Going back may start the member without its gate. This host may have been off since a killed
        // arming, so only the coordinators know whether that is safe.
        let coordinators = self.coordinators().await.map_err(|it| it.help(IN_AN_OUTAGE))?;
        if self.gate.is_barred() || coordinators.state().await?.is_shut_out(&self.config.member) {
            let why = format!("{} is declared dead, isolated or held", self.config.member);
            return Err(refused(why).help("add --no-restart"));
        }
        let mut is_stopped = before == HostMode::Arming && !member.is_active().await;
        let tried = tokio::select! {
            biased;
            interrupted = interrupt => interrupted,
            tried = Box::pin(self.try_member(&coordinators, member, restart, &mut is_stopped)) => tried,
        };
        let Err(mut failure) = tried else { return Ok(()) };
        // Only the last report failed, which the agent repeats by itself.
        if arming::read(&self.config.file) == HostMode::Armed {
            return Ok(());
        }
        self.console.say(&format!("Going back to watching: {}", failure.message));
        failure.message += &match Box::pin(self.take_back(member, is_stopped)).await {
            Ok(()) if is_stopped => "; the host stays watched, and its member runs again".into(),
            Ok(()) => "; the host stays watched, and its member was not stopped".into(),
            Err(second) => {
                format!("; going back FAILED too, so check the member: {}", second.message)
            }
        };
        Err(failure)
    }

    async fn try_member(
        &self,
        coordinators: &Coordinators<'_>,
        member: &GatedMember,
        restart: Restart,
        is_stopped: &mut bool,
    ) -> Result<(), Failure> {
        let Config { member: name, data_dir, .. } = self.config;
        if !*is_stopped {
            self.check_running(member).await?;
            coordinators.take_turn(self.console).await?;
        }
        self.install_gate(Some(member)).await?;
        if *is_stopped {
            await_agent(data_dir, report_limit(self.config)).await;
        } else {
            // The installer may have restarted the agent, which must know its member again.
            self.check_running(member).await?;
            self.programs.note_rights()?;
            // A member may be serving from memory, with files on which it could not start again.
            ask_limits(data_dir).await.map_err(|failed| {
                refused(format!("cannot arm {name}: {}", cause(failed)))
                    .help("correct that and repeat this command, or add --no-restart")
            })?;
            if restart == Restart::IfSpared {
                coordinators.check_spare().await?;
            }
            self.gate.check_loss(Touch::Restart).map_err(|why| {
                refused(format!("cannot restart {name}: {why}"))
                    .help(format!("add --no-restart; or {}, and repeat this command", why.cure))
            })?;
            self.console.say(&format!("Stopping {name}."));
            *is_stopped = true;
            member.stop().await.map_err(refused)?;
        }
        self.console.say(&format!("The agent reads the disk of {name}."));
        ask_to_read_stopped(data_dir).await.map_err(|failed| {
            refused(format!("a recovery could not use the disk of {name}: {}", cause(failed)))
                .help("correct the agent's settings or rights, and repeat this command")
        })?;
        self.programs.rehearse().await?;
        self.console.say(&format!("Starting {name} behind its gate."));
        self.start(member).await?;
        coordinators.announce(HostMode::Armed).await.map(drop)
    }

    async fn take_back(&self, member: &GatedMember, is_stopped: bool) -> Result<(), Failure> {
        // A decision may have shut the member out while it was being armed.
        if self.gate.is_barred() {
            return Err(refused(format!(
                "{} is now declared dead, isolated or held, so its gate stays; repeat this command \
                 with --no-restart",
                self.config.member
            )));
        }
        if is_stopped && let Err(why) = self.gate.check_loss(Touch::Start) {
            let (name, next) = (&self.config.member, &why.cure);
            return Err(refused(format!("{name} stays stopped behind its gate: {why}; {next}")));
        }
        // The gate stands aside from here on, so the member starts even if the installer fails.
        set_mode(self.config, HostMode::Watching)?;
        let removed = self.programs.install(false);
        if is_stopped && self.participates(Some(member), Duration::ZERO).await.is_err() {
            // A stop may be under way, or a gate may be waiting.
            let stopped = member.stop().await.map_err(refused);
            self.start(member).await.map_err(|failure| stopped.err().unwrap_or(failure))?;
        }
        removed
    }

    /// Removes the gate and the agent's rights. The member keeps running.
    ///
    /// If it `is_forced`, it does without coordinators that do not answer, and accepts a wiped member.
    pub async fn disarm(&self, is_forced: bool) -> Result<(), Failure> {
        let before = arming::read(&self.config.file);
        if before != HostMode::Watching {
            if let Err(failure) = Box::pin(self.give_up_gate(is_forced)).await {
                set_mode(self.config, before)?;
                return Err(failure);
            }
            set_mode(self.config, HostMode::Watching)?;
        }
        // Afterwards there is no gate, and the agent may not write to the data.
        if !self.gate.is_barred() {
            Marks::of(self.config).remove().map_err(|why| refused(why.to_string()))?;
        }
        self.programs.install(false)
    }

    /// Checks that nothing relies on this gate, and keeps later decisions from doing so
    /// (*dead-stays-dead*).
    async fn give_up_gate(&self, is_forced: bool) -> Result<(), Failure> {
        let Config { cluster, member, .. } = self.config;
        let is_retired = is_forced && is_wiped(self.config);
        let shut_out =
            || {
                refused(format!(
                "{member} is declared dead, isolated or held, and only its gate keeps it stopped"
            ))
            .help("bring it back as `quorate status` says; or disable its service, empty its data \
                 directory and add --anyway")
            };
        let mut coordinators = match self.coordinators().await {
            Ok(coordinators) => coordinators,
            Err(_) if self.gate.is_barred() && !is_retired => return Err(shut_out()),
            Err(_) if is_forced => return Ok(()),
            Err(failure) => {
                return Err(failure.help(format!(
                    "start the coordinators, which alone know whether {member} may run. If they are \
                     gone for good, make sure that no recovery has left {member} behind, and add \
                     --anyway"
                )));
            }
        };
        if is_retired && coordinators.state().await?.is_shut_out(member) {
            return Ok(());
        }
        if !coordinators.becomes_watched().await? {
            return Err(refused(format!("{cluster} is armed, and relies on the gate of {member}"))
                .help(
                    "operators first run `quorate apply` with armed = false in quorate.toml, or \
                     without that file `quorate system disarm --key FILE --key FILE`",
                ));
        }
        coordinators.announce(HostMode::Arming).await?;
        if is_retired {
            return Ok(());
        }
        let state = coordinators.state().await?;
        if self.gate.is_barred() || state.is_shut_out(member) {
            return Err(shut_out());
        }
        if state.in_slot().is_some() {
            return Err(refused(format!("an action is under way in {cluster}"))
                .help("repeat this command once `quorate status` shows none"));
        }
        // The gate may also be refusing an old or emptied disk.
        self.participates(None, report_limit(self.config))
            .await
            .map_err(|it| it.help("follow `quorate status`"))
    }

    async fn coordinators(&self) -> Result<Coordinators<'_>, Failure> {
        Box::pin(Coordinators::open(self.config, &self.gate.newest_charter(), self.console)).await
    }

    async fn install_gate(&self, member: Option<&GatedMember>) -> Result<(), Failure> {
        self.programs.install(true)?;
        let with_data = Box::pin(GatedMember::with_data(self.config)).await;
        let Some(member) = member.or(with_data.as_ref()) else { return Ok(()) };
        let checked = Box::pin(member.check_start()).await;
        let checked = checked.and(Box::pin(quorate_node::gate::forecast_start(self.config)).await);
        checked.map_err(|why| refused(format!("cannot arm {}: {why}", self.config.member)))
    }

    async fn check_running(&self, member: &GatedMember) -> Result<(), Failure> {
        self.participates(Some(member), report_limit(self.config)).await.map_err(|failure| {
            match &self.config.member_process {
                Some(process) => failure.help(format!(
                    "{IN_AN_OUTAGE}. A member that was started by hand needs its process id in {}",
                    process.pid_file.display()
                )),
                None => failure.help(IN_AN_OUTAGE),
            }
        })
    }

    async fn start(&self, member: &GatedMember) -> Result<(), Failure> {
        if self.config.member_process.is_some() {
            let started = timeout(self.start_limit, self.programs.start_process()).await;
            started.map_err(|_| refused("the gate has not opened in time"))??;
        } else {
            member.start().await.map_err(refused)?;
        }
        let help = "read the member's log, in which its gate also gives the reason for a refusal";
        self.participates(Some(member), self.start_limit).await.map_err(|it| it.help(help))
    }

    /// Waits until the member participates steadily. The wait ends early if its manager gives it up.
    async fn participates(
        &self,
        member: Option<&GatedMember>,
        limit: Duration,
    ) -> Result<(), Failure> {
        let (began, mut looks) = (Instant::now(), 0);
        while looks < STEADY_LOOKS {
            sleep(POLL).await;
            if let Some(member) = member
                && !member.is_active().await
            {
                return Err(refused(format!("no process of {} is found", self.config.member)));
            }
            looks = match ask_participation(&self.config.data_dir).await {
                Ok(()) => looks + 1,
                Err(_) if began.elapsed() < limit => 0,
                Err(failed) => return Err(refused(cause(failed))),
            };
        }
        Ok(())
    }
}

/// Gives a restarted agent the time to open its socket.
async fn await_agent(data_dir: &Path, limit: Duration) {
    let end = Instant::now() + limit;
    while Instant::now() < end
        && matches!(ask_participation(data_dir).await, Err(AskFailed::Silent(_)))
    {
        sleep(POLL).await;
    }
}

fn cause(failed: AskFailed) -> String {
    match failed {
        AskFailed::Refused { why } => why,
        silent @ AskFailed::Silent(_) => silent.to_string(),
    }
}
