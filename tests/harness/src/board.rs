//! A running `quorate board`.

use std::path::Path;
use std::time::Duration;

use serde_json::Value;

use crate::launcher::set_context;
use crate::poll;
use crate::process::{Daemon, isolated};

/// `quorate board` on a free port. It ends when dropped.
#[derive(Debug)]
pub struct Board {
    _daemon: Daemon,
    /// `http://127.0.0.1:PORT`.
    base: String,
}

impl Board {
    /// Starts the board with the client configuration `config`, and waits until it listens. `log`
    /// must be a new file. A `--listen` among the `arguments` replaces the free port.
    #[must_use]
    pub fn serve(quorate: &Path, config: &Path, arguments: &[&str], log: &Path) -> Self {
        let mut command = isolated(quorate);
        command.args(["board", "-o", "jsonl"]).args(arguments);
        if !arguments.contains(&"--listen") {
            command.args(["--listen", "127.0.0.1:0"]);
        }
        set_context(&mut command, config, None);
        let daemon = Daemon::spawn(&mut command, log).expect("quorate runs");
        let printed = || std::fs::read_to_string(log).unwrap_or_default();
        let first =
            poll(Duration::from_secs(120), || serde_json::from_str(printed().lines().next()?).ok());
        let first: Value = first.unwrap_or_default();
        let url = first["url"].as_str().unwrap_or_else(|| panic!("no board: {}", printed()));
        Self { _daemon: daemon, base: url.trim_end_matches('/').to_owned() }
    }

    /// Returns the URL of a path that begins with `/`.
    #[must_use]
    pub fn url(&self, path: &str) -> String {
        format!("{}{path}", self.base)
    }
}
