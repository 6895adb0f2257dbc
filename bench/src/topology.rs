//! The hosts of a cluster: this machine's loopback, or one network namespace for each member.

use std::process::Command;
use std::sync::Arc;

use anyhow::{Error, Result, bail};
use quorate_harness::namespaces::Namespaces;

/// The hosts of one cluster. Clones share them.
#[derive(Debug, Clone, Default)]
pub enum Topology {
    /// This machine.
    #[default]
    Loopback,
    /// One namespace for each member.
    Namespaces(Arc<Namespaces>),
}

fn index(at: usize) -> u8 {
    u8::try_from(at).expect("a cluster has few hosts")
}

impl Topology {
    /// Creates `count` namespaces, which needs root.
    pub fn namespaces(count: usize) -> Result<Self> {
        Ok(Self::Namespaces(Arc::new(Namespaces::new(index(count)).map_err(Error::msg)?)))
    }

    /// Returns the address of host `at`, counted from 0.
    pub fn host(&self, at: usize) -> String {
        match self {
            Self::Loopback => "127.0.0.1".to_owned(),
            Self::Namespaces(machines) => machines.address(index(at)),
        }
    }

    /// Returns a command that runs `program` on host `at`.
    pub fn command(&self, at: usize, program: impl AsRef<std::ffi::OsStr>) -> Command {
        let Self::Namespaces(machines) = self else { return Command::new(program) };
        let words = machines.on(index(at));
        let mut command = Command::new(&words[0]);
        command.args(&words[1..]).arg(program);
        command
    }

    /// Connects or disconnects host `at`. The packets of a disconnected host vanish silently.
    pub fn set_connected(&self, at: usize, is_connected: bool) -> Result<()> {
        let Self::Namespaces(machines) = self else { bail!("loopback cannot be disconnected") };
        machines.set_connected(index(at), is_connected).map_err(Error::msg)
    }
}
