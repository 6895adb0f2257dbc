//! What a coordinator stands on: its clock, its disk, its network.
//!
//! The machine's own everywhere but in a simulation, which brings all three. What runs on them is the
//! same code in both.

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use quorate_proto::client::{Dial, Io, tcp};
use quorate_store::{Disk, WriterMode, disk::SimulatedDisk};
use tokio::{
    net::{TcpListener, TcpSocket},
    sync::watch,
};

use crate::runtime::{clock::Clock, config::Config};

/// Clock, disk and network of one coordinator.
#[derive(Clone)]
pub struct Ground {
    /// What the leader stamps, and what the door and the cosigner compare with.
    pub clock: Clock,
    /// Where the three files of the store are.
    pub storage: Storage,
    /// How other coordinators are reached.
    pub dial: Dial,
    /// How others reach this one.
    pub listen: Listen,
}

/// Where the three files of the store are.
#[derive(Debug, Clone)]
pub enum Storage {
    /// In the data directory, each with a thread that writes it.
    Directory,
    /// On a disk that forgets what was not synced, each with a task that writes it.
    Simulated {
        /// The disk.
        disk: Arc<dyn SimulatedDisk>,
        /// How long one fsync takes, as it is at that moment.
        fsync: watch::Receiver<Duration>,
    },
}

/// Opens a listener on an address.
pub type Listen =
    Arc<dyn Fn(SocketAddr) -> BoxFuture<'static, io::Result<Box<dyn Listener>>> + Send + Sync>;

/// Takes connections.
pub trait Listener: Send + Sync {
    /// The next one, and where it comes from.
    fn accept(&self) -> BoxFuture<'_, io::Result<(Box<dyn Io>, SocketAddr)>>;

    /// Where it listens.
    ///
    /// # Errors
    /// The system's answer.
    fn address(&self) -> io::Result<SocketAddr>;
}

impl Ground {
    /// This machine's.
    pub fn machine() -> Self {
        let listen = |address| -> BoxFuture<'static, io::Result<Box<dyn Listener>>> {
            Box::pin(async move { Ok(Box::new(bind(address)?) as Box<dyn Listener>) })
        };
        Self {
            clock: Clock::system(),
            storage: Storage::Directory,
            dial: tcp(),
            listen: Arc::new(listen),
        }
    }

    /// The same with another clock.
    #[must_use]
    pub fn with_clock(self, clock: Clock) -> Self {
        Self { clock, ..self }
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
    /// The disk, and how it is written.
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
