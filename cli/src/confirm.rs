//! Prompts on the terminal.

use std::io::{BufRead, IsTerminal, Write};

use quorate_attest::terminal::escape;
use quorate_ops::failure::{Failure, LocalReason};

use crate::env::{interrupted, runtime};

/// Returns whether a person is there to answer a prompt.
pub(crate) fn can_ask() -> bool {
    std::io::stdin().is_terminal() && std::io::stderr().is_terminal()
}

/// Prompts on standard error, and returns the trimmed answer.
pub(crate) fn ask(question: &str) -> Result<String, Failure> {
    let failed = |error: std::io::Error| {
        Failure::local(LocalReason::NotConfirmed, format!("cannot read the answer: {error}"))
    };
    let mut stderr = std::io::stderr().lock();
    write!(stderr, "{}", escape(question)).and_then(|()| stderr.flush()).map_err(failed)?;
    let read = || {
        let mut line = String::new();
        std::io::stdin().lock().read_line(&mut line).map(|_| line.trim().to_owned())
    };
    if tokio::runtime::Handle::try_current().is_err() {
        return read().map_err(failed);
    }
    // The command's runtime has taken over Ctrl-C, and stands still while this function blocks it.
    let (sender, answer) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || sender.send(read()));
    let waiting = std::thread::spawn(move || {
        runtime()?.block_on(async {
            tokio::select! {
                Ok(line) = answer => line.map_err(failed),
                signal = tokio::signal::ctrl_c() => Err(interrupted(signal.err())),
            }
        })
    });
    waiting.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}
