//! The door's own process, which has no rights and opens no file.
//!
//! Its standard input is its settings file, with a lock that lasts as long as the process. It ends once
//! that file is deleted. So nobody needs its process id, which could name another process later.

use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::fchown;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use quorate_member::profile::HostPort;
use quorate_platform::file::{self, Replace};
use quorate_platform::pace;
use quorate_platform::wait::Wait;
use tokio::net::TcpListener;
use tokio::time::sleep;

pub(crate) use super::server::Settings;
use super::server::serve;
use super::{Call, call};
use crate::background::{POLL, check_free, own_program};
use crate::failure::{Failure, LocalReason};

/// The user and group `nobody`.
const NOBODY: u32 = 65_534;
const CHANGES_WITHIN: Duration = Duration::from_secs(20);

/// The door of the host whose folders are in one directory.
pub(crate) struct Process {
    settings: PathBuf,
}

impl Process {
    pub(crate) fn of(directory: &Path) -> Self {
        Self { settings: directory.join("door.json") }
    }

    pub(crate) fn is_open(&self) -> bool {
        File::open(&self.settings).is_ok_and(|file| is_held(&file))
    }

    /// Returns whether it is open with exactly `settings`.
    pub(crate) fn has(&self, settings: &Settings) -> bool {
        let present = file::read(&self.settings, file::TEXT_BYTES_MAX).ok();
        self.is_open() && present == serde_json::to_vec(settings).ok()
    }

    /// Returns the address at which this host reaches it, if it is open.
    pub(crate) fn address(&self) -> Option<HostPort> {
        let bytes = file::read(&self.settings, file::TEXT_BYTES_MAX).ok()?;
        let listen = serde_json::from_slice::<Settings>(&bytes).ok()?.listen;
        self.is_open().then(|| HostPort { host: listen.ip().to_string(), port: listen.port() })
    }

    /// Starts it anew, and waits until it answers. The letters of an earlier one are lost.
    pub(crate) async fn open(&self, settings: &Settings) -> Result<(), Failure> {
        self.close().await?;
        check_free(settings.listen)?;
        let mut child = self.spawn(settings).map_err(|why| Failure::file(&self.settings, why))?;
        let wait = Wait::at_most(pace::stretch(CHANGES_WITHIN), POLL);
        while matches!(child.try_wait(), Ok(None)) && wait.again().await {
            if let Some(address) = self.address()
                && call(&address, &Call::Request).await.is_ok()
            {
                return Ok(());
            }
        }
        let message = format!("cannot wait for the operators at {}", settings.listen);
        Err(Failure::local(LocalReason::ServerFailed, message).help(
            "choose a port above 1023 in the file, and let every user run the program `quorate`",
        ))
    }

    fn spawn(&self, settings: &Settings) -> io::Result<std::process::Child> {
        file::replace(&self.settings, &serde_json::to_vec(settings)?, Replace::CACHE)?;
        let input = File::open(&self.settings)?;
        input.lock()?;
        let mut command = own_program();
        command.args(["up", "--door"]).env_clear().current_dir("/");
        // The root of a user namespace may have no other user, and then has no rights outside it.
        if rustix::process::geteuid().is_root() && fchown(&input, None, Some(NOBODY)).is_ok() {
            command.uid(NOBODY).gid(NOBODY);
        }
        command.stdin(input).stdout(Stdio::null()).stderr(Stdio::null()).process_group(0).spawn()
    }

    /// Ends it, and waits until its port is free. Returns whether it was open.
    pub(crate) async fn close(&self) -> Result<bool, Failure> {
        let Ok(file) = File::open(&self.settings) else { return Ok(false) };
        let was_open = is_held(&file);
        fs::remove_file(&self.settings).map_err(|why| Failure::file(&self.settings, why))?;
        let wait = Wait::at_most(pace::stretch(CHANGES_WITHIN), POLL);
        while is_held(&file) {
            let late = Failure::local(LocalReason::WaitTimedOut, "the door has not closed yet");
            wait.again_or(late.help("repeat this command")).await?;
        }
        Ok(was_open)
    }
}

fn is_held(file: &File) -> bool {
    matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock))
}

/// Is the door's process: serves with the settings on the standard input until their file is deleted.
///
/// # Errors
/// The input holds no settings, or the port is taken.
pub async fn run() -> Result<(), Failure> {
    let served = async {
        let bytes = file::read_from(io::stdin(), file::TEXT_BYTES_MAX)?;
        let settings: Settings = serde_json::from_slice(&bytes)?;
        serve(TcpListener::bind(settings.listen).await?, settings).await
    };
    let deleted = async {
        while rustix::fs::fstat(io::stdin()).is_ok_and(|it| it.st_nlink > 0) {
            sleep(POLL * 4).await;
        }
    };
    tokio::select! {
        served = served => served.map_err(|why| {
            Failure::local(LocalReason::ServerFailed, format!("the door has failed: {why}"))
        }),
        () = deleted => Ok(()),
    }
}
