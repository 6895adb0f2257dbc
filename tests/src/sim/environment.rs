//! A simulated coordinator's runtime environment: time, sockets and disk.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use quorate_coordinator::runtime::clock::Clock;
use quorate_coordinator::runtime::environment::{Environment, Listener, Storage};
use quorate_proto::client::{Dial, Io};
use quorate_rig::torn::TornDisk;
use tokio::sync::watch;
use turmoil::net::{TcpListener, TcpStream};

/// The start time of every simulation. It is fixed, so that runs of one seed are equal.
pub const EPOCH: Duration = Duration::from_secs(1_800_000_000);

/// Returns one coordinator's environment. It can detect a change of `step_ms`, but not of `shift_ms`.
#[must_use]
pub fn environment(
    disk: &TornDisk,
    fsync: watch::Receiver<Duration>,
    shift_ms: Arc<AtomicI64>,
    step_ms: Arc<AtomicU64>,
) -> Environment {
    let wall = move || since_1970() + Duration::from_millis(step_ms.load(Ordering::Relaxed));
    Environment {
        clock: Clock::of(Arc::new(wall), shift_ms).with_holdover(since_1970),
        storage: Storage::Simulated { disk: Arc::new(disk.clone()), fsync },
        dial: dial(),
        listen: Arc::new(|address| Box::pin(listen(address))),
        systems: quorate_ops::advice::read::system,
    }
}

/// Returns the simulation's true time.
#[must_use]
pub fn since_1970() -> Duration {
    turmoil::since_epoch().unwrap_or(EPOCH)
}

/// Simulated TCP.
#[must_use]
pub fn dial() -> Dial {
    Arc::new(|address| {
        Box::pin(async move {
            let stream = TcpStream::connect(address).await?;
            Ok(Box::new(stream) as Box<dyn Io>)
        })
    })
}

async fn listen(address: SocketAddr) -> std::io::Result<Box<dyn Listener>> {
    Ok(Box::new(SimListener(TcpListener::bind(address).await?)) as Box<dyn Listener>)
}

struct SimListener(TcpListener);

impl Listener for SimListener {
    fn accept(&self) -> BoxFuture<'_, std::io::Result<(Box<dyn Io>, SocketAddr)>> {
        Box::pin(async {
            let (socket, remote) = self.0.accept().await?;
            Ok((Box::new(socket) as Box<dyn Io>, remote))
        })
    }

    fn address(&self) -> std::io::Result<SocketAddr> {
        self.0.local_addr()
    }
}
