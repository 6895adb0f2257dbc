//! A program that keeps running, and answers each line on its standard input.

use std::time::Duration;

use futures::FutureExt as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::Child;
use tokio::sync::watch;

use super::{CallFailed, Group, Program, STDOUT_BYTES_MAX, output, tail};
use crate::host::patience;

/// The line that the program prints whenever it waits for a request.
const READY: &[u8] = b"\nready\n";

/// Dropping it kills the program.
#[derive(Debug)]
pub struct Session {
    _group: Group,
    child: Child,
    program: Program,
    errors: watch::Receiver<Vec<u8>>,
    printed: Vec<u8>,
}

impl Session {
    /// Starts `program`, and keeps its pipes open.
    pub fn start(program: &Program) -> Result<Self, CallFailed> {
        let program = program.with_input("\n");
        let mut child = program.spawn(None)?;
        let errors = tail(child.stderr.take());
        Ok(Self { _group: Group::of(&child), child, program, errors, printed: vec![b'\n'] })
    }

    /// Makes one request. Returns `None` at once if the program is still starting.
    pub async fn ask(&mut self, deadline: Duration) -> Result<Option<String>, CallFailed> {
        if self.until_ready().now_or_never().transpose()?.is_none() {
            return Ok(None);
        }
        self.printed.truncate(1);
        let exchange = async {
            let stdin = self.child.stdin.as_mut().ok_or(CallFailed::Stopped)?;
            stdin.write_all(b"\n").await.map_err(CallFailed::Pipe)?;
            self.until_ready().await
        };
        let what = "the program was killed".to_owned();
        let late = CallFailed::Deadline { ms: deadline.as_millis(), what };
        Box::pin(patience::timeout(deadline, exchange)).await.map_err(|_| late)??;
        Ok(Some(String::from_utf8_lossy(&self.printed).into_owned()))
    }

    async fn until_ready(&mut self) -> Result<(), CallFailed> {
        let stdout = self.child.stdout.as_mut().ok_or(CallFailed::Stopped)?;
        // A client may log something after that line.
        while !self.printed.windows(READY.len()).any(|line| line == READY) {
            if self.printed.len() > STDOUT_BYTES_MAX {
                return Err(CallFailed::TooLong { limit: STDOUT_BYTES_MAX });
            }
            if stdout.read_buf(&mut self.printed).await.map_err(CallFailed::Pipe)? == 0 {
                let cause = output::last_line(&self.program, &self.errors.borrow());
                return Err(CallFailed::Exit { summary: format!("no answer{cause}") });
            }
        }
        Ok(())
    }
}
