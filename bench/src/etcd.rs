//! Three etcd members under the same conditions as the coordinators: the same disk, mutual TLS and the default fsync.

mod puts;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, ensure};
use hyper_util::rt::TokioIo;
use quorate_attest::id::NetworkName;
pub use quorate_harness::etcd::version;
use quorate_harness::etcd::{Seat, timeouts};
use quorate_harness::ports;
use quorate_harness::process::{Daemon, command};
use quorate_platform::authority::{Authority, VALIDITY_DEFAULT};
use quorate_platform::identity::{Identity, Role};
use quorate_platform::key_file;
use quorate_proto::foreign::etcd::StatusRequest;
use quorate_proto::foreign::etcd::maintenance_client::MaintenanceClient;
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
const ASK_WITHIN: Duration = Duration::from_secs(1);

/// A cluster. Dropping it kills its members.
pub struct Etcd {
    /// The first field, so that the processes end before their namespaces are removed.
    running: Vec<Option<Daemon>>,
    root: PathBuf,
    topology: Topology,
    seats: Vec<Seat>,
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
        let seat = |at: usize| {
            let (name, client) = (format!("m{at}"), topology.port(port, at));
            Seat { data: root.join(&name), name, host: topology.host(at), client, peer: client + 1 }
        };
        let seats = (0..MEMBERS).map(seat).collect();
        let mut made = Self { running, root: root.to_owned(), topology, seats, timing, tls };
        for at in 0..MEMBERS {
            made.run(at)?;
        }
        made.leader().await?;
        Ok(made)
    }

    /// Starts member `at`, which has run before or not.
    pub fn run(&mut self, at: usize) -> Result<()> {
        let words = self.seats[at].base_command("https", &Vec::from_iter(&self.seats), "new");
        let mut command = command(&self.topology.on(at), &words);
        for side in ["--", "--peer-"] {
            command.arg(format!("{side}client-cert-auth"));
            for (flag, file) in [("cert", "tls.pem"), ("key", "tls.key"), ("trusted-ca", "ca.pem")]
            {
                command.arg(format!("{side}{flag}-file")).arg(self.root.join(file));
            }
        }
        command.args(["--quota-backend-bytes", &(8_u64 << 30).to_string()]);
        command.args(["--logger", "zap", "--log-level", "error"]);
        command.args(self.timing.iter().flat_map(|it| timeouts(it.heartbeat_ms, it.silence_ms)));
        let log = self.root.join(format!("m{at}.log"));
        self.running[at] = Some(Daemon::spawn(&mut command, &log)?);
        Ok(())
    }

    /// A connection of its own to member `at`; it connects when it is first used.
    pub fn connect(&self, at: usize) -> Result<Channel> {
        connect(&self.seats[at].host, self.seats[at].client, &self.tls)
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

    /// Waits for a leader, and returns its Raft term.
    pub async fn term(&self) -> Result<u64> {
        let mut client = MaintenanceClient::new(self.connect(self.leader().await?)?);
        Ok(timeout(WITHIN, client.status(StatusRequest {})).await??.into_inner().raft_term)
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
