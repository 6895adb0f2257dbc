//! The gate's connections to the other members' agents. The gate dials them itself, so it does not
//! need its own agent for this.

use std::fmt;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::sync::{Arc, mpsc};
use std::time::Instant;

use quorate_attest::charter::Charter;
use quorate_attest::id::KeyName;
use quorate_platform::identity::Identity;
use quorate_platform::tls::{CheckedServer, TlsError, TlsMaterial, certificates};
use quorate_platform::{file, key_file, resolve};
use quorate_proto::boot_wait::Wait;
use quorate_proto::pb::v1::HostReport;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{PrivateKeyDer, ServerName};
use rustls::server::danger::ClientCertVerifier;
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use serde::Serialize;
use serde::de::DeserializeOwned;
use zeroize::Zeroizing;

use super::recall::{RecallRequest, Recalled};
use super::wire::{EXCHANGE, HostsRequest, REPLY_BYTES_MAX};
use super::{StatementReply, StatementRequest};
use crate::config::peer_statements::agent_id;
use crate::config::{Config, PeerAgent, PeerStatementsConfig, TlsFiles};
use crate::log::trust::Testimony;

/// A way to reach the other members' agents.
pub trait PeerAgents: fmt::Debug + Send + Sync {
    /// Sends `request` to each of `agents`, preferring the addresses that `charter` records. Returns one
    /// reply or cause of failure each, in order.
    fn ask(
        &self,
        charter: &Charter,
        agents: &[KeyName],
        request: &StatementRequest,
    ) -> Vec<Result<StatementReply, String>>;

    /// Asks each of `agents` what it has verified. Returns `None` for a silent one.
    fn recall(&self, _charter: &Charter, agents: &[KeyName]) -> Vec<Option<Testimony>> {
        vec![None; agents.len()]
    }
}

/// The other agents, reached over mutual TLS.
#[derive(Debug)]
pub(crate) struct TlsPeers {
    pub(crate) config: PeerStatementsConfig,
    pub(crate) files: TlsFiles,
    /// The charter that pins the agents' TLS authorities, if one is known.
    pub(crate) charter: Option<Arc<Charter>>,
}

impl PeerAgents for TlsPeers {
    fn ask(
        &self,
        charter: &Charter,
        agents: &[KeyName],
        request: &StatementRequest,
    ) -> Vec<Result<StatementReply, String>> {
        self.under(charter).ask_each(agents, request)
    }

    fn recall(&self, charter: &Charter, agents: &[KeyName]) -> Vec<Option<Testimony>> {
        let replies = self.under(charter).ask_each::<Recalled>(agents, &RecallRequest::V1);
        replies.into_iter().map(|reply| reply.ok()?.testimony).collect()
    }
}

impl TlsPeers {
    /// Returns the peers that `config` lists, or `None` if it has no `[peer_statements]`.
    pub(crate) fn of(config: &Config) -> Option<Self> {
        Some(Self {
            config: config.peer_statements.clone()?,
            files: config.tls.clone(),
            charter: None,
        })
    }

    /// Asks the agents on shared hosts, other than `own`, for their confirmations.
    pub(crate) fn collect_confirmations(&self, own: &KeyName, wait: &Wait) {
        let charter = wait.charter();
        let agents = charter.node_ids().flat_map(|id| charter.agents_on_host(id));
        let agents: Vec<KeyName> =
            agents.map(|line| line.key.name().clone()).filter(|name| name != own).collect();
        let replies = self
            .under(&charter)
            .ask_each::<HostReport>(&agents, &HostsRequest { hosts: wait.report() });
        for (agent, reply) in agents.iter().zip(replies) {
            match reply {
                Ok(reply) => drop(wait.answer(agent, &reply)),
                Err(why) => tracing::debug!(%agent, %why, "no confirmation arrived"),
            }
        }
    }

    /// Returns these peers with the agents that `charter` records as added or moved.
    pub(super) fn under(&self, charter: &Charter) -> Self {
        let mut config = self.config.clone();
        for cluster in charter.cluster.iter().map(|line| &line.name) {
            for (member, address) in charter.member_addresses(cluster) {
                let line = charter.agents(cluster).find(|line| line.member == member);
                let agent = line.map(|line| agent_id(line.key.name()).to_owned());
                // The first entry for an agent counts.
                config
                    .peers
                    .splice(..0, agent.map(|agent| PeerAgent { agent, address: address.agent }));
            }
        }
        let charter = charter.has_parties().then(|| Arc::new(charter.clone()));
        Self { config, files: self.files.clone(), charter }
    }

    pub(super) fn ask_each<R: DeserializeOwned + Send + 'static>(
        &self,
        agents: &[KeyName],
        request: &impl Serialize,
    ) -> Vec<Result<R, String>> {
        let started: Vec<_> = agents.iter().map(|agent| self.start(agent, request)).collect();
        let finish = |started: Result<(&str, Reply<R>), String>| {
            let (address, Reply { resolved, reply }) = started?;
            // The lookup has its own limit, and the exchange's time starts after it.
            let deadline = resolved.recv().unwrap_or_else(|_| Instant::now()) + EXCHANGE;
            match reply.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
                Ok(reply) => reply.map_err(|why| format!("cannot ask {address}: {why}")),
                Err(_) => Err(format!("{address} did not answer within {} s", EXCHANGE.as_secs())),
            }
        };
        started.into_iter().map(finish).collect()
    }
}

/// The results of one exchange, in the order in which they arrive.
struct Reply<R> {
    /// The time at which the name lookup ended.
    resolved: mpsc::Receiver<Instant>,
    reply: mpsc::Receiver<io::Result<R>>,
}

impl TlsPeers {
    /// Starts one exchange on its own thread, so that a peer or a resolver that hangs delays no other.
    fn start<R: DeserializeOwned + Send + 'static>(
        &self,
        agent: &KeyName,
        request: &impl Serialize,
    ) -> Result<(&str, Reply<R>), String> {
        let address = self.config.address(agent).ok_or_else(|| {
            format!("peer_statements.peers has no entry with agent = \"{}\"", agent_id(agent))
        })?;
        let tls = self.tls(agent).map_err(|why| format!("cannot load the TLS files: {why}"))?;
        let ((sender, reply), (looked_up, resolved)) = (mpsc::channel(), mpsc::channel());
        let request = serde_json::to_vec(request).map_err(|why| why.to_string())?;
        let target = address.to_owned();
        let spawned = std::thread::Builder::new().name("statement".into()).spawn(move || {
            let addresses = resolve::lookup_blocking(&target);
            let _late = looked_up.send(Instant::now());
            let _late = sender.send(addresses.and_then(|all| exchange(&all, tls, request)));
        });
        spawned
            .map(|_detached| (address, Reply { resolved, reply }))
            .map_err(|why| format!("no thread: {why}"))
    }

    fn tls(&self, agent: &KeyName) -> Result<ClientConfig, Box<dyn std::error::Error>> {
        let TlsFiles { certificate, key, ca } = &self.files;
        // A unit's gate runs as another user than the agent, which checks the key's owner and mode.
        let pem = file::read(key, key_file::SECRET_BYTES_MAX)
            .map_err(|why| format!("{}: {why}", key.display()))?;
        let key = PrivateKeyDer::from_pem_slice(file::tidy_pem(&Zeroizing::new(pem)).as_bytes())
            .map_err(|_| TlsError::NoKey { path: key.clone() })?;
        let material = TlsMaterial::new(certificates(certificate)?, key, &certificates(ca)?)?;
        self.charter.iter().for_each(|charter| material.follow_charter(charter));
        let mut config = ClientConfig::clone(&*material.client_config()?);
        let verifier = only_agent(material.client_verifier()?, agent.clone());
        config.dangerous().set_certificate_verifier(Arc::new(verifier));
        config.alpn_protocols.clear();
        Ok(config)
    }
}

fn exchange<R: DeserializeOwned>(
    addresses: &[SocketAddr],
    tls: ClientConfig,
    mut line: Vec<u8>,
) -> io::Result<R> {
    let socket = connect(addresses)?;
    socket.set_read_timeout(Some(EXCHANGE))?;
    socket.set_write_timeout(Some(EXCHANGE))?;
    let name = ServerName::from(socket.peer_addr()?.ip());
    let connection = ClientConnection::new(Arc::new(tls), name).map_err(io::Error::other)?;
    let mut stream = StreamOwned::new(connection, socket);
    line.push(b'\n');
    stream.write_all(&line)?;
    stream.flush()?;
    line.clear();
    BufReader::new(stream.take(REPLY_BYTES_MAX)).read_until(b'\n', &mut line)?;
    Ok(serde_json::from_slice(&line)?)
}

/// Connects to the first of a name's addresses that accepts.
fn connect(addresses: &[SocketAddr]) -> io::Result<TcpStream> {
    let mut connected = Err(io::Error::other("the name has no address"));
    for socket in addresses {
        connected = connected.or_else(|_| TcpStream::connect_timeout(socket, EXCHANGE / 2));
    }
    connected
}

/// Returns a verifier that accepts exactly one agent as the server.
///
/// An agent's certificate has a URI name and the usage `clientAuth`, but no DNS name. So its chain
/// is verified as a coordinator verifies it, and its URI name takes the place of the host name.
fn only_agent(chain: Arc<dyn ClientCertVerifier>, agent: KeyName) -> CheckedServer {
    CheckedServer(Box::new(move |certificate, intermediates, now| {
        chain.verify_client_cert(certificate, intermediates, now)?;
        match Identity::of_certificate(certificate) {
            Ok(found) if found.key_name() == agent => Ok(()),
            Ok(found) => Err(rustls::Error::General(format!("{found} listens there"))),
            Err(why) => Err(rustls::Error::General(why.to_string())),
        }
    }))
}
