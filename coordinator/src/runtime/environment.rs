//! A coordinator's runtime environment: clock, disk and network. A simulation replaces all three
//! and runs the same code.

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use quorate_proto::{
    client::{Dial, Io, tcp},
    planner::System,
};
use quorate_store::{Disk, WriterMode, disk::SimulatedDisk};
use tokio::{
    net::{TcpListener, TcpSocket},
    sync::watch,
};

use crate::runtime::{clock::Clock, config::Config};

/// Clock, disk and network of one coordinator.
#[derive(Clone)]
pub struct Environment {
    /// The clock for timestamps, the skew check and cosignatures.
    pub clock: Clock,
    /// The location of the store.
    pub storage: Storage,
    /// Opens outgoing connections.
    pub dial: Dial,
    /// Opens listeners.
    pub listen: Listen,
    /// Describes the guarded systems to the planner.
    pub systems: Systems,
}

/// Returns the ways of recovery of the system that an adapter guards. The program supplies it, because a
/// coordinator knows no system.
pub type Systems = fn(&str) -> System;

/// The location of the store.
#[derive(Debug, Clone)]
pub enum Storage {
    /// In the data directory, each with a thread that writes it.
    Directory,
    /// On a disk that forgets what was not synced, each with a task that writes it.
    Simulated {
        /// The disk.
        disk: Arc<dyn SimulatedDisk>,
        /// The current duration of one fsync.
        fsync: watch::Receiver<Duration>,
    },
}

/// Opens a listener on an address.
pub type Listen =
    Arc<dyn Fn(SocketAddr) -> BoxFuture<'static, io::Result<Box<dyn Listener>>> + Send + Sync>;

/// A source of incoming connections.
pub trait Listener: Send + Sync {
    /// Accepts the next connection and returns it with its remote address.
    fn accept(&self) -> BoxFuture<'_, io::Result<(Box<dyn Io>, SocketAddr)>>;

    /// Returns the listening address.
    fn address(&self) -> io::Result<SocketAddr>;
}

impl Environment {
    /// Returns the host's real environment, in which only the agents say how their systems recover.
    pub fn machine() -> Self {
        let listen = |address| -> BoxFuture<'static, io::Result<Box<dyn Listener>>> {
            Box::pin(async move { Ok(Box::new(bind(address)?) as Box<dyn Listener>) })
        };
        Self {
            clock: Clock::system(),
            storage: Storage::Directory,
            dial: tcp(),
            listen: Arc::new(listen),
            systems: |_| System::default(),
        }
    }
}

/// The length of the kernel's queue of connections that are not accepted yet.
///
/// The limit per address applies only after `accept`. With the default queue of 128, one address
/// that reconnects in a loop fills it, and the kernel then drops everybody's SYN, which costs each
/// caller a second or more. Linux caps the value at `net.core.somaxconn`.
const BACKLOG: u32 = 4_096;

fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

impl Storage {
    /// Returns the disk, and how it is written.
    pub(crate) fn of(&self, config: &Config) -> (Disk, WriterMode) {
        match self {
            Self::Directory => (Disk::Directory(config.data_dir.clone()), WriterMode::Thread),
            Self::Simulated { disk, fsync } => {
                (Disk::Simulated(Arc::clone(disk)), WriterMode::Task { fsync: fsync.clone() })
            }
        }
    }
}

impl Listener for TcpListener {
    fn accept(&self) -> BoxFuture<'_, io::Result<(Box<dyn Io>, SocketAddr)>> {
        Box::pin(async {
            let (socket, remote) = TcpListener::accept(self).await?;
            if let Err(error) = socket.set_nodelay(true) {
                tracing::debug!(%remote, %error, "TCP_NODELAY could not be set");
            }
            Ok((Box::new(socket) as Box<dyn Io>, remote))
        })
    }

    fn address(&self) -> io::Result<SocketAddr> {
        self.local_addr()
    }
}
