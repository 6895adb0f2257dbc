//! `--check`: validation of a daemon's files without starting it.

use std::path::Path;

use quorate_coordinator::Coordinator;
use quorate_coordinator::app::CheckError;
use quorate_node::Agent;
use quorate_ops::failure::{Failure, chain};
use serde::Serialize;

use super::{Purpose, Server, check_purpose, load_agent, load_coordinator};
use crate::exit::{CommandResult, Exit};
use crate::output::{Paper, Printer, Tone, View};

#[derive(Serialize)]
struct ConfigCheckView<'a> {
    config: &'a Path,
    daemon: String,
    warnings: Vec<String>,
}

impl View for ConfigCheckView<'_> {
    fn draw(&self, paper: &mut Paper) {
        paper.line(format_args!("{}: valid for {}", self.config.display(), self.daemon));
        for warning in &self.warnings {
            paper.toned(Tone::Warn, format!("● {warning}"));
        }
    }
}

/// Checks a coordinator's configuration and the files that it names.
pub(crate) fn coordinator(config: &Path, printer: Printer) -> CommandResult {
    let (loaded, _) = load_coordinator(config)?;
    check_purpose(&loaded.charter, Purpose::Real)?;
    let server = Server::coordinator(&loaded);
    Coordinator::check(&loaded).map_err(|error| {
        if matches!(error, CheckError::Store(_)) {
            server.data_lost(&error)
        } else {
            invalid(config, &error)
        }
    })?;
    super::load_notify(config)?;
    printer.print(&ConfigCheckView { config, daemon: server.name, warnings: Vec::new() })?;
    Ok(Exit::Ok)
}

/// Checks an agent's configuration and the files that it names.
pub(crate) fn agent(config: &Path, printer: Printer) -> CommandResult {
    let (loaded, _) = load_agent(config)?;
    check_purpose(&loaded.charter, Purpose::Real)?;
    let server = Server::agent(&loaded);
    let warnings = Agent::check(&loaded).map_err(|error| invalid(config, &error))?;
    Agent::check_host(&loaded).map_err(|error| server.not_started(&error))?;
    printer.print(&ConfigCheckView { config, daemon: server.name, warnings })?;
    Ok(Exit::Ok)
}

fn invalid(config: &Path, error: &dyn std::error::Error) -> Failure {
    Failure::config(format!("{}: {}", config.display(), chain(error)))
}
