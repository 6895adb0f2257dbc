//! Gives a joined role its settings, its unit and a running daemon.
//!
//! A marker beside the folder appears before any setting changes, and goes after the restart. So an
//! interrupted run never leaves a daemon with older settings than its files show. Settings with which
//! the daemon does not start are taken back.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::time::Duration;

use quorate_coordinator::notify::{ALERTMANAGER_TOKEN_FILE, SIGNING_KEY_FILE};
use quorate_node::gate::{AskFailed, ask_participation};
use quorate_platform::file::{self, Replace};
use quorate_platform::identity::Role;
use quorate_platform::pace;
use quorate_platform::wait::Wait;
use rustix::fs::{Mode, OFlags};
use tokio::net::TcpStream;

use super::folder::{Config, State};
use super::settings::Update;
use super::{Host, Report, Service};
use crate::admission::is_in_use;
use crate::background::{Folder, POLL, last_error, own_program};
use crate::failure::Failure;
use crate::files::notify::Secrets;
use crate::install::{self, Run};

/// The time for which a daemon in the background is watched, unless it answers earlier.
const ANSWERS_WITHIN: Duration = Duration::from_secs(30);

impl Host<'_> {
    pub(super) async fn converge(
        &self,
        folder: &Folder,
        report: &mut Report,
    ) -> Result<(), Failure> {
        let (role, is_real) = (folder.role, !self.options.dry_run);
        let update = Update::of(folder, |id, around| self.render(id, around, report))?;
        let was_running = folder.is_running();
        update.describe(folder, !is_real, report);
        let mut is_stale = marker(folder).exists() | self.add_secrets(folder, report)?;
        if is_real && update.changes_settings() {
            self.try_settings(folder, &update)?;
        }
        is_stale |= update.changes_settings();
        if let Some(machine) = &self.machine {
            let run = Run::of(self.options.dry_run);
            let install = |run| install::install(machine, role, &folder.path, run);
            let outcome = Service { machine, role, say: self.say }.install(run, install).await?;
            report.changes.extend(outcome.changes);
            report.warnings.extend(outcome.notes);
            if outcome.restart && is_real {
                mark(folder)?;
            }
            is_stale |= outcome.restart;
        }
        if is_real {
            update.commit(folder)?;
        }
        match (self.options.no_start, is_stale && was_running) {
            (true, true) => {
                report
                    .warnings
                    .push(format!("the {role} has its new settings only after a restart"));
                return Ok(());
            }
            (true, false) => {
                let refusal = (is_real && !was_running).then(|| self.check_settings(folder).err());
                report.warnings.extend(refusal.flatten().map(|it| it.message.clone()));
            }
            (false, true) => {
                if self.change(report, format!("restart the {role}")) {
                    Box::pin(self.restart_in_turn(folder, &update)).await?;
                }
            }
            (false, false) => {
                let started = Box::pin(self.start(folder, report)).await;
                started.or_else(|failure| self.check_settings(folder).and(Err(failure)))?;
            }
        }
        if is_real && marker(folder).exists() { unmark(folder) } else { Ok(()) }
    }

    /// Gives a coordinator its own webhook key and token. Returns whether it lacked one.
    fn add_secrets(&self, folder: &Folder, report: &mut Report) -> Result<bool, Failure> {
        let names = [SIGNING_KEY_FILE, ALERTMANAGER_TOKEN_FILE];
        if folder.role != Role::Coordinator || names.iter().all(|it| folder.path.join(it).exists())
        {
            return Ok(false);
        }
        if self.change(report, "create the keys for notifications") {
            mark(folder)?;
            // The installation leaves root's files in a user's folder to root.
            for path in Secrets::generate()?.write(&folder.path)? {
                let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
                let secret = rustix::fs::open(&path, flags, Mode::empty())
                    .map_err(|why| Failure::file(&path, std::io::Error::from(why)))?;
                file::give_to_owner(&fs::File::from(secret), &folder.path);
            }
        }
        Ok(true)
    }

    /// Writes the new settings, and takes them back if the daemon finds a fault that is theirs.
    fn try_settings(&self, folder: &Folder, update: &Update) -> Result<(), Failure> {
        let (was_marked, before) = (marker(folder).exists(), self.check_settings(folder).err());
        mark(folder)?;
        let Err(failure) = update.apply(folder).and_then(|()| self.check_settings(folder)) else {
            return Ok(());
        };
        // The unit may give the daemon rights that this check lacks.
        if before.is_some_and(|before| before.message == failure.message) {
            return Ok(());
        }
        update.undo(folder)?;
        if !was_marked {
            unmark(folder)?;
        }
        Err(failure)
    }

    async fn restart_in_turn(&self, folder: &Folder, update: &Update) -> Result<(), Failure> {
        Box::pin(folder.await_turn(self.say)).await?;
        let Err(failure) = Box::pin(self.restart(folder)).await else { return Ok(()) };
        update.undo(folder)?;
        Box::pin(self.restart(folder)).await?;
        let help = failure.help.clone().unwrap_or_default();
        Err(failure.help(format!("it runs with its earlier settings again; {help}")))
    }

    /// Stops a coordinator that neither the file nor the charter has any more. An agent stays, because
    /// its member's gate needs it.
    pub(super) async fn retire(&self, folder: &Folder, report: &mut Report) -> Result<(), Failure> {
        if !folder.is_running() {
            return Ok(());
        }
        let (Config::Coordinator(config), agent) = (folder.load()?, self.folder(Role::Agent))
        else {
            report.warnings.push(
                "the file gives this host no agent, but one runs; once the operators have removed it, \
                 run `quorate system disarm` here, and stop it"
                    .to_owned(),
            );
            return Ok(());
        };
        let charter = (agent.state() == State::Joined).then(|| agent.charter()).transpose()?;
        if charter.is_none_or(|it| it.node_ids().any(|id| id == config.id)) || self.options.no_start
        {
            let why =
                format!("the operators' `quorate apply`, which removes coordinator {}", config.id);
            report.waiting_for = Some(why);
            return Ok(());
        }
        if self.change(report, "stop the coordinator") {
            Box::pin(folder.await_turn(self.say)).await?;
            self.stop_service(folder.role)?;
            folder.stop().await?;
        }
        Ok(())
    }

    /// Asks the daemon whether it would start. It runs as its own user, who must read its secrets.
    fn check_settings(&self, folder: &Folder) -> Result<(), Failure> {
        let failed = |why| Failure::file(&folder.path, why);
        let (owner, mut command) = (folder.path.metadata().map_err(failed)?, own_program());
        if rustix::process::geteuid().is_root() {
            command.uid(owner.uid()).gid(owner.gid());
        }
        command.args([folder.role.as_str(), "run", "--check", "--output=json", "--config"]);
        let output = command.arg(folder.config()).current_dir("/").output().map_err(failed)?;
        if output.status.success() {
            return Ok(());
        }
        let error = last_error(&output.stderr).unwrap_or_default();
        let why = error["message"].as_str().unwrap_or("its check has failed");
        let why = format!("the {} of {} would not start: {why}", folder.role, self.own.name);
        let help = "correct that, and repeat this command; a running daemon keeps its settings";
        Err(self.file.refuse_settings(self.own, why).help(help))
    }

    async fn start(&self, folder: &Folder, report: &mut Report) -> Result<(), Failure> {
        if let Some(machine) = &self.machine {
            report.changes.extend(machine.start(folder.role, Run::of(self.options.dry_run))?);
        } else if !folder.is_running() && self.change(report, format!("start the {}", folder.role))
        {
            Box::pin(start_in_background(folder)).await?;
        }
        Ok(())
    }

    async fn restart(&self, folder: &Folder) -> Result<(), Failure> {
        if let Some(machine) = &self.machine {
            return machine.systemctl(&["restart", &format!("quorate-{}", folder.role)]).map(drop);
        }
        folder.stop().await?;
        Box::pin(start_in_background(folder)).await
    }

    pub(super) fn stop_service(&self, role: Role) -> Result<(), Failure> {
        let is_installed = self.folder(role).state_directory.is_some_and(|it| it.exists());
        let Some(machine) = self.machine.as_ref().filter(|_| is_installed) else { return Ok(()) };
        machine.systemctl(&["disable", "--now", &format!("quorate-{role}")]).map(drop)
    }
}

fn marker(folder: &Folder) -> PathBuf {
    file::with_suffix(&folder.path, ".restart")
}

fn mark(folder: &Folder) -> Result<(), Failure> {
    let path = marker(folder);
    file::replace(&path, b"", Replace::DURABLE).map_err(|why| Failure::file(&path, why))
}

fn unmark(folder: &Folder) -> Result<(), Failure> {
    fs::remove_file(marker(folder)).map_err(|why| Failure::file(&marker(folder), why))
}

/// Starts the daemon with `ROLE.log` and `ROLE.pid` beside its folder, and waits until it listens.
async fn start_in_background(folder: &Folder) -> Result<(), Failure> {
    let (config, mut started) = (folder.load()?, folder.start()?);
    let pid_file = file::with_suffix(&folder.path, ".pid");
    file::replace(&pid_file, format!("{}\n", started.pid()).as_bytes(), Replace::CACHE)
        .map_err(|why| Failure::file(&pid_file, why))?;
    let wait = Wait::at_most(pace::stretch(ANSWERS_WITHIN), POLL);
    while wait.again().await {
        let answers = match &config {
            Config::Coordinator(it) => {
                is_in_use(&folder.path) && TcpStream::connect(it.listen).await.is_ok()
            }
            Config::Agent(it) => {
                !matches!(ask_participation(&it.data_dir).await, Err(AskFailed::Silent(_)))
            }
        };
        started.check_alive()?;
        if answers {
            break;
        }
    }
    Ok(())
}
