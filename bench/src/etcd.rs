//! Three etcd members under the same conditions as the coordinators: the same disk, mutual TLS and the default fsync.

mod puts;

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, ensure};
use hyper_util::rt::TokioIo;
use quorate_attest::id::NetworkName;
use quorate_harness::ports;
use quorate_harness::process::Daemon;
use quorate_proto::authority::{Authority, VALIDITY_DEFAULT};
use quorate_proto::foreign::etcd::StatusRequest;
use quorate_proto::foreign::etcd::maintenance_client::MaintenanceClient;
use quorate_proto::identity::{Identity, Role};
use quorate_proto::key_file;
use rcgen::{ExtendedKeyUsagePurpose, SanType};
use rustix::process::Signal;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsConnector;
use tonic::transport::{Channel, Endpoint};

pub use self::puts::Puts;
use crate::deployment::{LOOK_EVERY, WITHIN};
use crate::shape::Timing;
use crate::topology::Topology;
use crate::world::NETWORK;

/// Members of a cluster, as many as there are coordinators.
pub const MEMBERS: usize = 3;
/// The first port of each machine where every member has one of its own.
const OWN_PORT: u16 = 2379;
/// How long one question may take.
const ASK_WITHIN: Duration = Duration::from_secs(1);

/// The version of the etcd on the PATH; `None` if there is none.
#[must_use]
pub fn version() -> Option<String> {
    let output = Command::new("etcd").arg("--version").stderr(Stdio::null()).output().ok()?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    Some(text.lines().next()?.strip_prefix("etcd Version: ")?.to_owned())
}

/// A cluster. Dropping it kills its members.
pub struct Etcd {
    /// The first field, so that the processes end before their namespaces are removed.
    running: Vec<Option<Daemon>>,
    root: PathBuf,
    topology: Topology,
    port: u16,
    timing: Option<Timing>,
    tls: Arc<ClientConfig>,
}

impl Etcd {
    /// Writes keys for a new cluster in `root`, starts its members and waits for a leader.
    pub async fn start(root: &Path, topology: Topology, timing: Option<Timing>) -> Result<Self> {
        std::fs::create_dir_all(root).with_context(|| root.display().to_string())?;
        let port = match &topology {
            Topology::Loopback => ports::block(2 * u16::try_from(MEMBERS)?),
            Topology::Namespaces(_) => OWN_PORT,
        };
        let tls = keys(root, &topology)?;
        let running = (0..MEMBERS).map(|_| None).collect();
        let mut made = Self { running, root: root.to_owned(), topology, port, timing, tls };
        for at in 0..MEMBERS {
            made.run(at)?;
        }
        made.leader().await?;
        Ok(made)
    }

    fn ports(&self, at: usize) -> (u16, u16) {
        let first = match &self.topology {
            Topology::Loopback => self.port + 2 * u16::try_from(at).unwrap_or_default(),
            Topology::Namespaces(_) => self.port,
        };
        (first, first + 1)
    }

    fn urls(&self, at: usize) -> (String, String) {
        let (host, (client, peer)) = (self.topology.host(at), self.ports(at));
        (format!("https://{host}:{client}"), format!("https://{host}:{peer}"))
    }

    /// Starts member `at`, which has run before or not.
    pub fn run(&mut self, at: usize) -> Result<()> {
        let (client, peer) = self.urls(at);
        let cluster: Vec<String> =
            (0..MEMBERS).map(|other| format!("m{other}={}", self.urls(other).1)).collect();
        let file = |name: &str| self.root.join(name).display().to_string();
        let mut words = vec![
            ("--name", format!("m{at}")),
            ("--data-dir", file(&format!("m{at}"))),
            ("--listen-client-urls", client.clone()),
            ("--advertise-client-urls", client),
            ("--listen-peer-urls", peer.clone()),
            ("--initial-advertise-peer-urls", peer),
            ("--initial-cluster", cluster.join(",")),
            ("--cert-file", file("tls.pem")),
            ("--key-file", file("tls.key")),
            ("--trusted-ca-file", file("ca.pem")),
            ("--peer-cert-file", file("tls.pem")),
            ("--peer-key-file", file("tls.key")),
            ("--peer-trusted-ca-file", file("ca.pem")),
            ("--quota-backend-bytes", (8_u64 << 30).to_string()),
            ("--logger", "zap".to_owned()),
            ("--log-level", "error".to_owned()),
        ];
        if let Some(timing) = self.timing {
            words.push(("--heartbeat-interval", timing.heartbeat_ms.to_string()));
            words.push(("--election-timeout", timing.silence_ms.to_string()));
        }
        let mut command = self.topology.command(at, "etcd");
        command.args(["--client-cert-auth", "--peer-client-cert-auth"]);
        for (flag, value) in words {
            command.args([flag, &value]);
        }
        let log = self.root.join(format!("m{at}.log"));
        self.running[at] = Some(Daemon::spawn(&mut command, &log)?);
        Ok(())
    }

    /// A connection of its own to member `at`; it connects when it is first used.
    pub fn connect(&self, at: usize) -> Result<Channel> {
        connect(&self.topology.host(at), self.ports(at).0, &self.tls)
    }

    /// Waits until every running member knows the leader, and returns it.
    pub async fn leader(&self) -> Result<usize> {
        let begun = Instant::now();
        let channels = (0..MEMBERS).map(|at| self.connect(at)).collect::<Result<Vec<Channel>>>()?;
        loop {
            let (mut leads, mut known) = (None, 0);
            for (at, channel) in channels.iter().enumerate() {
                let mut client = MaintenanceClient::new(channel.clone());
                let asked = timeout(ASK_WITHIN, client.status(StatusRequest {})).await;
                let Ok(Ok(status)) = asked.map(|answer| answer.map(tonic::Response::into_inner))
                else {
                    continue;
                };
                known += usize::from(status.leader != 0);
                let own = status.header.map_or(0, |header| header.member_id);
                if status.leader != 0 && status.leader == own {
                    leads = Some(at);
                }
            }
            if let Some(leads) = leads
                && known == self.running.iter().flatten().count()
            {
                return Ok(leads);
            }
            ensure!(
                begun.elapsed() < WITHIN,
                "no member of etcd leads; see {}",
                self.root.display()
            );
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// Returns the members' hosts.
    #[must_use]
    pub const fn topology(&self) -> &Topology {
        &self.topology
    }

    /// The process of member `at`.
    pub fn process(&self, at: usize) -> Result<&Daemon> {
        self.running[at].as_ref().with_context(|| format!("member {at} of etcd does not run"))
    }

    /// Sends member `at` a signal.
    pub fn signal(&self, at: usize, signal: Signal) -> Result<()> {
        Ok(self.process(at)?.signal(signal)?)
    }

    /// kill -9.
    pub fn kill(&mut self, at: usize) -> Result<()> {
        self.running[at].take().map(drop).with_context(|| format!("member {at} does not run"))
    }
}

/// Prepares a TLS connection to a member; it connects when it is first used.
pub(crate) fn connect(host: &str, port: u16, tls: &Arc<ClientConfig>) -> Result<Channel> {
    let name = ServerName::try_from(host.to_owned())?;
    let tls = TlsConnector::from(Arc::clone(tls));
    let address = format!("{host}:{port}");
    let endpoint = Endpoint::from_shared(format!("http://{address}"))?;
    Ok(endpoint.connect_with_connector_lazy(tower::service_fn(move |_: http::Uri| {
        let (tls, name, address) = (tls.clone(), name.clone(), address.clone());
        async move {
            let stream = TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            tls.connect(name, stream).await.map(TokioIo::new)
        }
    })))
}

/// One key for all members and for who calls them: what is measured is TLS's work, not its names.
fn keys(root: &Path, topology: &Topology) -> Result<Arc<ClientConfig>> {
    let network = NetworkName::new(NETWORK)?;
    let authority = Authority::new(&network)?;
    let identity = Identity::new(network, Role::Reader, "etcd")?;
    let mut names = vec![SanType::URI(identity.uri().try_into()?)];
    for at in 0..MEMBERS {
        names.push(SanType::IpAddress(topology.host(at).parse()?));
    }
    names.dedup();
    let usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    let until = SystemTime::now() + VALIDITY_DEFAULT;
    let issued = authority.issue_names("etcd", names, usages, until)?;
    std::fs::write(root.join("ca.pem"), authority.certificate_pem())?;
    std::fs::write(root.join("tls.pem"), issued.certificate_pem())?;
    key_file::create_secret(&root.join("tls.key"), issued.key_pem().as_bytes())?;
    Ok(issued.material(authority.certificate())?.client_config()?)
}
