//! Recognizes a server that must be stopped through its main process alone.
//!
//! PostgreSQL sends its last WAL to the standbys only if the postmaster ends the other processes
//! itself. SIGINT asks for that without waiting for clients, as `pg_ctl stop` does.

use std::path::Path;

use crate::host::procfs::{self, Running};

/// Returns whether `running` is a postmaster. Its children have titles such as `postgres: walwriter`.
pub(super) fn is_postmaster(running: Running) -> bool {
    procfs::command_line(running.pid).first().is_some_and(|program| {
        let is_named = |name| Path::new(program).ends_with(name);
        !program.starts_with("postgres: ") && ["postgres", "postmaster"].into_iter().any(is_named)
    })
}
