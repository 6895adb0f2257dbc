//! A deployment of real processes: `quorate init`, `quorate coordinator run`, `quorate log …`.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use quorate_harness::launcher::Launcher;
use quorate_harness::process::{Daemon, Memory};
use quorate_harness::{ports, wait};
use quorate_platform::tls::{AGENT_DNS_NAME, TlsMaterial, coordinator_server_name};
use quorate_proto::client::{Client, ClientOptions, Endpoint, Transport};
use rustix::process::Signal;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use crate::fill::Replica;
use crate::shape::Shape;
use crate::topology::Topology;
use crate::world::{CLUSTER, NETWORK};

/// Coordinators of a deployment under load: crash-safe with one of them lost.
pub const COORDINATORS: u16 = 3;
/// How long a coordinator may take to be ready, or a leaf to be certified.
pub const WITHIN: Duration = Duration::from_secs(600);
/// How long one question whether it is ready may take.
const ASK_WITHIN: Duration = Duration::from_secs(1);
/// The polling interval of a wait that is measured.
pub(crate) const LOOK_EVERY: Duration = Duration::from_millis(2);
/// The time that a coordinator may take to end after SIGTERM.
const STOP_WITHIN: Duration = Duration::from_secs(60);
/// Memory has settled when it has not grown for this long.
const SETTLED_AFTER: Duration = Duration::from_secs(3);
/// The first port of each machine where every coordinator has one of its own.
const OWN_PORT: u16 = 7700;

/// The directory, and the processes that run on it. Dropping it kills them.
pub struct Deployment {
    /// The first field, so that the processes end before their namespaces are removed.
    running: BTreeMap<u64, Daemon>,
    launcher: Launcher,
    port: u16,
    shape: Shape,
    init_time: Duration,
}

impl Deployment {
    /// Runs `quorate init` for a new directory `root`.
    pub fn init(binary: &Path, root: &Path) -> Result<Self> {
        Self::of(Shape::default(), binary, root)
    }

    /// The same for a deployment of another shape.
    pub fn of(shape: Shape, binary: &Path, root: &Path) -> Result<Self> {
        let port = match &shape.topology {
            Topology::Loopback => {
                ports::block(2 * COORDINATORS + u16::try_from(shape.members.len())?)
            }
            Topology::Namespaces(_) => OWN_PORT,
        };
        let launcher = Launcher { log_filter: Some("warn".into()), ..Launcher::new(binary, root) };
        let (hosts, begun) = (shape.topology.init_hosts(COORDINATORS), Instant::now());
        launcher.init(
            &[
                &["--network", NETWORK, "--cluster", CLUSTER, "--hosts", &hosts][..],
                &["--members", &shape.members.join(","), "--operators", &shape.operators.join(",")],
                &["--coordinators", &COORDINATORS.to_string(), "--port", &port.to_string()],
            ]
            .concat(),
        )?;
        let init_time = begun.elapsed();
        let made = Self { running: BTreeMap::new(), launcher, port, shape, init_time };
        for id in made.ids() {
            let path = made.folder(id).join("coordinator.toml");
            let mut file = File::options().append(true).open(path)?;
            file.write_all(made.shape.settings().as_bytes())?;
        }
        Ok(made)
    }

    /// Returns how long `quorate init` took.
    #[must_use]
    pub const fn init_time(&self) -> Duration {
        self.init_time
    }

    /// Every coordinator's id.
    pub fn ids(&self) -> impl Iterator<Item = u64> + use<> {
        1..=u64::from(COORDINATORS)
    }

    /// The files of every coordinator.
    pub fn replicas(&self) -> Result<Vec<Replica>> {
        let replica = |id: u64| -> Result<Replica> {
            Ok(Replica {
                id,
                name: format!("{NETWORK}/coordinator/{id}").parse()?,
                data: self.folder(id).join("data"),
                cosign_key: self.folder(id).join("cosign.pem"),
            })
        };
        self.ids().map(replica).collect()
    }

    fn folder(&self, id: u64) -> PathBuf {
        self.root().join(format!("coordinator-{id}"))
    }

    /// Returns the client address of coordinator `id`.
    pub fn endpoint(&self, id: u64) -> Result<Endpoint> {
        let at = usize::try_from(id)?.checked_sub(1).context("ids begin with 1")?;
        let (host, port) = (self.shape.topology.host(at), self.shape.topology.port(self.port, at));
        Ok(Endpoint { id, address: format!("{host}:{port}") })
    }

    /// Returns the deployment's directory.
    #[must_use]
    pub fn root(&self) -> &Path {
        &self.launcher.root
    }

    /// The directory of operator `id`: TLS files and key.
    #[must_use]
    pub fn operator(&self, id: &str) -> PathBuf {
        self.root().join("operators").join(id)
    }

    /// The first operator.
    #[must_use]
    pub fn chair(&self) -> &str {
        &self.shape.operators[0]
    }

    /// A client as the first operator, of these coordinators.
    pub fn client(&self, ids: impl IntoIterator<Item = u64>) -> Result<Client> {
        self.client_of(&self.operator(self.chair()), ids)
    }

    /// A client as the owner of `folder`, of these coordinators.
    pub fn client_of(&self, folder: &Path, ids: impl IntoIterator<Item = u64>) -> Result<Client> {
        let endpoints =
            ids.into_iter().map(|id| self.endpoint(id)).collect::<Result<Vec<Endpoint>>>()?;
        let options =
            ClientOptions { deadline: Duration::from_secs(120), ..ClientOptions::default() };
        Ok(Client::new(endpoints, &Transport::tls(&material(folder)?)?, options)?)
    }

    /// Starts a coordinator. Its log lines go to `coordinator-<id>.log`.
    pub fn start(&mut self, id: u64) -> Result<()> {
        let host = self.shape.topology.on(usize::try_from(id)? - 1);
        self.running.insert(id, self.launcher.start(&host, "coordinator", &id.to_string())?);
        Ok(())
    }

    /// Starts the agent of `member`. Its log lines go to `agent-<member>.log`.
    pub(crate) fn start_agent(&self, member: &str) -> Result<Daemon> {
        Ok(self.launcher.start(&[], "agent", member)?)
    }

    /// Starts every coordinator and waits until all are ready.
    pub async fn start_all(&mut self) -> Result<()> {
        for id in self.ids() {
            self.start(id)?;
        }
        for id in self.ids() {
            self.ready(id, WITHIN).await?;
        }
        Ok(())
    }

    /// Waits until coordinator `id` responds 200 on `/readyz`, and returns the time since its start.
    pub async fn ready(&mut self, id: u64, within: Duration) -> Result<Duration> {
        let (connector, address) = (self.http()?, self.endpoint(id)?.address);
        let running = self.running.get_mut(&id).with_context(|| format!("{id} does not run"))?;
        let ready = await_ready(running, &connector, &address, coordinator_server_name(id), within);
        ready.await.with_context(|| format!("coordinator {id}; see {}", self.root().display()))
    }

    /// Waits until the first member's agent responds 200 on `/readyz`, and returns the time since
    /// its start.
    pub(crate) async fn agent_ready(&self, agent: &mut Daemon) -> Result<Duration> {
        let address = format!("{}:{}", self.shape.topology.host(0), self.port + 2 * COORDINATORS);
        let (connector, name) = (self.http()?, ServerName::try_from(AGENT_DNS_NAME)?);
        let ready = await_ready(agent, &connector, &address, name, WITHIN);
        ready.await.with_context(|| format!("the agent; see {}", self.root().display()))
    }

    /// The process of coordinator `id`.
    pub fn process(&self, id: u64) -> Result<&Daemon> {
        self.running.get(&id).with_context(|| format!("{id} does not run"))
    }

    /// The same TLS as a client's, for HTTP/1.1.
    fn http(&self) -> Result<TlsConnector> {
        let mut config = (*material(&self.operator(self.chair()))?.client_config()?).clone();
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        Ok(TlsConnector::from(std::sync::Arc::new(config)))
    }

    /// Returns the page of metrics of coordinator `id`.
    pub(crate) async fn metrics(&self, id: u64) -> Result<String> {
        let stream = TcpStream::connect(self.endpoint(id)?.address).await?;
        let mut stream = self.http()?.connect(coordinator_server_name(id), stream).await?;
        stream.write_all(b"GET /metrics HTTP/1.0\r\nHost: coordinator\r\n\r\n").await?;
        let mut page = String::new();
        stream.read_to_string(&mut page).await?;
        ensure!(page.split(' ').nth(1) == Some("200"), "coordinator {id} answered {page}");
        Ok(page)
    }

    /// The memory of coordinator `id` as it is.
    pub fn memory_now(&self, id: u64) -> Result<Memory> {
        Ok(Memory::of(self.process(id)?.pid())?)
    }

    /// Returns the memory of coordinator `id` once it has stopped growing.
    pub async fn settled_memory(&self, id: u64) -> Result<Memory> {
        let (begun, mut grown) = (Instant::now(), Instant::now());
        let mut highest = self.memory_now(id)?.rss_bytes;
        while grown.elapsed() < SETTLED_AFTER && begun.elapsed() < SETTLED_AFTER * 10 {
            tokio::time::sleep(SETTLED_AFTER / 10).await;
            let now = self.memory_now(id)?.rss_bytes;
            if now > highest {
                (highest, grown) = (now, Instant::now());
            }
        }
        self.memory_now(id)
    }

    /// Sends coordinator `id` a signal.
    pub fn signal(&self, id: u64, signal: Signal) -> Result<()> {
        Ok(self.process(id)?.signal(signal)?)
    }

    /// Stops a coordinator in order.
    pub async fn stop(&mut self, id: u64) -> Result<()> {
        let Some(mut running) = self.running.remove(&id) else { return Ok(()) };
        running.signal(Signal::TERM)?;
        let status = wait::until_or(STOP_WITHIN, async || running.ended()).await;
        let status = status.with_context(|| format!("{id} did not end in {STOP_WITHIN:?}"))?;
        ensure!(status.success(), "coordinator {id} ended with {status}");
        Ok(())
    }

    /// Stops every coordinator that runs, in order.
    pub async fn stop_all(&mut self) -> Result<()> {
        for id in self.ids() {
            self.stop(id).await?;
        }
        Ok(())
    }

    /// kill -9.
    pub fn kill(&mut self, id: u64) -> Result<()> {
        self.running.remove(&id).map(drop).with_context(|| format!("{id} does not run"))
    }

    /// Exports the whole log from coordinator `id` to `file`, and returns the time that took.
    pub async fn export(&self, id: u64, file: &Path) -> Result<Duration> {
        let endpoint = format!("{id}={}", self.endpoint(id)?.address);
        self.quorate(&["--endpoints", &endpoint, "--stale", "log", "export"], file).await
    }

    /// Runs `quorate` as the first operator to its end, its output in `to`; how long it took.
    pub async fn quorate(&self, arguments: &[&str], to: &Path) -> Result<Duration> {
        let begun = Instant::now();
        let command = self.launcher.client(&[], Some(self.chair()), arguments);
        let status =
            tokio::process::Command::from(command).stdout(File::create(to)?).status().await?;
        ensure!(status.success(), "quorate {} ended with {status}", arguments.join(" "));
        Ok(begun.elapsed())
    }
}

/// Loads the TLS files in `folder`.
pub fn material(folder: &Path) -> Result<TlsMaterial> {
    let file = |name: &str| folder.join(name);
    Ok(TlsMaterial::load(&file("tls.pem"), &file("tls.key"), &file("ca.pem"))?)
}

/// Waits until a daemon responds 200 on `/readyz`, and returns the time since its start.
async fn await_ready(
    daemon: &mut Daemon,
    connector: &TlsConnector,
    address: &str,
    name: ServerName<'static>,
    within: Duration,
) -> Result<Duration> {
    loop {
        let asked = timeout(ASK_WITHIN, is_ready(connector, address, name.clone())).await;
        if matches!(asked, Ok(Ok(true))) {
            return Ok(daemon.age());
        }
        if let Some(status) = daemon.ended() {
            bail!("it ended with {status}");
        }
        ensure!(daemon.age() < within, "it is not ready in {within:?}");
        // Each request costs a handshake, which must not slow a long start down.
        tokio::time::sleep(LOOK_EVERY.max(daemon.age() / 100)).await;
    }
}

/// One GET of `/readyz`.
async fn is_ready(
    connector: &TlsConnector,
    address: &str,
    name: ServerName<'static>,
) -> std::io::Result<bool> {
    let stream = TcpStream::connect(address).await?;
    let mut stream = connector.connect(name, stream).await?;
    stream
        .write_all(b"GET /readyz HTTP/1.1\r\nHost: coordinator\r\nConnection: close\r\n\r\n")
        .await?;
    let mut begin = [0; 12];
    stream.read_exact(&mut begin).await?;
    Ok(begin.ends_with(b" 200"))
}
