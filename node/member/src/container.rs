//! The engine of a member's container, as a second manager behind its process or unit.
//!
//! Those run only the engine's client, whose end says nothing about the container. The start command
//! starts the container, so the engine is only asked whether it runs, and to stop it.

use std::path::Path;
use std::time::Duration;

use crate::host::launch::Container;
use crate::host::program::Program;

/// The time limit of one request to a container engine.
const ENGINE: Duration = Duration::from_secs(10);

/// A named container, and the client of its engine.
pub(super) struct Engine {
    pub(super) name: String,
    container: Container,
}

impl Engine {
    pub(super) fn of(container: Container) -> Option<Self> {
        Some(Self { name: container.name.clone()?, container })
    }

    /// Returns whether the container runs, is paused, or holds its name until it is removed.
    pub(super) async fn runs(&self) -> Result<bool, String> {
        // `inspect` ends in the same way for a missing container and for an engine that is down.
        let list = ["ps", "--all", "--no-trunc", "--format", "{{.ID}} {{.Names}} {{.State}}"];
        let listed = self.call(&list, ENGINE).await?;
        Ok(listed.lines().any(|line| {
            let [id, names, state, ..] = line.split_whitespace().collect::<Vec<_>>()[..] else {
                return false;
            };
            let is_ours = names.split(',').any(|name| name == self.name)
                || (self.name.len() >= 12 && id.starts_with(&self.name));
            is_ours
                && match state.to_ascii_lowercase().as_str() {
                    "created" | "dead" => false,
                    "exited" | "stopped" => self.container.is_removed,
                    _ => true,
                }
        }))
    }

    pub(super) async fn stop(&self, grace: Duration) -> Result<(), String> {
        let seconds = grace.as_secs().to_string();
        self.call(&["stop", "-t", &seconds, &self.name], grace + ENGINE).await.map(drop)
    }

    async fn call(&self, arguments: &[&str], deadline: Duration) -> Result<String, String> {
        let Container { client, environment, .. } = &self.container;
        let mut words = client.clone();
        words.extend(arguments.iter().map(|word| (*word).to_owned()));
        let command = Program::in_directory(&words, Path::new("/")).ok_or("no engine")?;
        let command = environment.iter().fold(command, |it, (name, value)| it.env(name, value));
        command.succeeds(deadline).await.map_err(|why| {
            format!(
                "cannot ask about the container {}: {why}; check that its engine runs and that \
                 the agent's user may use it",
                self.name
            )
        })
    }
}
