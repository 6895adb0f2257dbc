//! `coordinator ignore`: changes the list of peers that this host's coordinator keeps out of Raft.

use std::collections::BTreeSet;
use std::path::Path;

use quorate_coordinator::storage::ignored;
use quorate_ops::failure::Failure;
use serde::Serialize;

use super::load_coordinator;
use crate::exit::{CommandResult, Exit};
use crate::output::{Paper, Printer, View};

#[derive(Serialize)]
struct IgnoredView {
    coordinator: u64,
    ignored: BTreeSet<u64>,
    /// Those of them that `[peers]` lacks. An amendment may have added them, or the id is mistyped.
    unconfigured: Vec<u64>,
}

impl View for IgnoredView {
    fn draw(&self, paper: &mut Paper) {
        let own = self.coordinator;
        if self.ignored.is_empty() {
            paper.line(format_args!("coordinator {own} ignores no other coordinator"));
        }
        for id in &self.ignored {
            let is_unconfigured = self.unconfigured.contains(id);
            let hint = if is_unconfigured { ", which is not in [peers]; check the id" } else { "" };
            paper.line(format_args!("coordinator {own} ignores coordinator {id}{hint}"));
        }
    }
}

/// Starts or stops ignoring coordinator `id`, if one is given, and prints the list.
pub(crate) fn run(config: &Path, id: Option<u64>, undo: bool, printer: Printer) -> CommandResult {
    let (loaded, _) = load_coordinator(config)?;
    let (coordinator, data_dir) = (loaded.id, &loaded.data_dir);
    if let Some(id) = id {
        if id == coordinator && !undo {
            return Err(Failure::usage(format!("coordinator {id} cannot ignore itself"))
                .help("name another coordinator; `quorate quorum list` shows the leader"));
        }
        ignored::set(data_dir, id, !undo)
            .map_err(|error| Failure::file(&ignored::path(data_dir, id), error))?;
    }
    let ignored = ignored::read(data_dir).map_err(|error| Failure::file(data_dir, error))?;
    let unconfigured =
        ignored.iter().copied().filter(|id| !loaded.peers.contains_key(id)).collect();
    printer.print(&IgnoredView { coordinator, ignored, unconfigured })?;
    Ok(Exit::Ok)
}
