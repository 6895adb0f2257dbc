//! Prompts on the terminal.

use std::io::{BufRead, IsTerminal, Write};

use quorate_attest::terminal::escape;
use quorate_ops::failure::{Failure, LocalReason};

/// Returns whether a person is there to answer a prompt.
pub(crate) fn can_ask() -> bool {
    std::io::stdin().is_terminal() && std::io::stderr().is_terminal()
}

/// Prompts on standard error, and returns the trimmed answer.
pub(crate) fn ask(question: &str) -> Result<String, Failure> {
    let failed = |error| {
        Failure::local(LocalReason::NotConfirmed, format!("cannot read the answer: {error}"))
    };
    let mut stderr = std::io::stderr().lock();
    write!(stderr, "{}", escape(question)).and_then(|()| stderr.flush()).map_err(failed)?;
    let mut line = String::new();
    std::io::stdin().lock().read_line(&mut line).map_err(failed)?;
    Ok(line.trim().to_owned())
}
