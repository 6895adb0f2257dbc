//! Connections to the coordinators. The caller's options take precedence over the client's
//! configuration file.

use std::net::ToSocketAddrs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_attest::charter::Charter;
use quorate_attest::id::ClusterId;
use quorate_attest::shell;
use quorate_attest::signed::Signed;
use quorate_client::authorities::Authorities;
use quorate_client::config::{self, ClientFile, timeouts};
use quorate_client::directory::DirectoryCache;
use quorate_node::config::{Config, EndpointConfig, TlsFiles};
use quorate_platform::file;
use quorate_platform::identity::Identity;
use quorate_platform::tls::{TlsError, TlsMaterial};
use quorate_proto::client::{Client, Endpoint, Transport};
use quorate_proto::pb::v1::{
    Consistency, Fact, GetCharterRequest, ListFactsRequest, ListFactsResponse,
    ListIncidentsRequest, ListIncidentsResponse, View,
};
use serde::Deserialize;

use crate::failure::{Failure, chain};
use crate::{files, tls};

/// The file that describes a deployment on one machine.
pub(crate) const LOCAL_FILE: &str = "quorate.toml";
/// The folder beside that file in which `quorate up` keeps the deployment.
pub const LOCAL_STATE: &str = ".quorate";
/// The name of the client's configuration file.
pub const CLIENT_CONFIG: &str = "config.toml";

/// The caller's connection options.
#[derive(Debug, Clone)]
pub struct Options {
    /// The coordinators, each as `ID=HOST:PORT`; empty for those of the context.
    pub endpoints: Vec<String>,
    /// The directory with the caller's identity, instead of the context's.
    pub identity: Option<PathBuf>,
    /// The name of the context, instead of the file's default.
    pub context: Option<String>,
    /// The configuration file, instead of `$XDG_CONFIG_HOME/quorate/config.toml`.
    pub client_config: Option<PathBuf>,
    /// Whether any coordinator may answer a read, without a quorum.
    pub stale: bool,
    /// Whether the command only reads, and so does not wait for silent coordinators.
    pub only_reads: bool,
    /// The timeout of one call.
    pub timeout: Duration,
}

impl Options {
    /// Returns the options that select the default context.
    pub fn new(timeout: Duration) -> Self {
        Self {
            endpoints: Vec::new(),
            identity: None,
            context: None,
            client_config: None,
            stale: false,
            only_reads: false,
            timeout,
        }
    }
}

/// The resolved connection settings. Nothing is connected yet.
#[derive(Debug, Clone, Default)]
pub struct Context {
    /// The coordinators.
    pub endpoints: Vec<Endpoint>,
    /// The directory with the caller's identity.
    pub identity: Option<PathBuf>,
    /// The charter pinned on this host.
    pub charter: Option<PathBuf>,
    /// The default cluster.
    pub cluster: Option<ClusterId>,
    /// The names of all contexts in the file, for suggested commands.
    pub contexts: Vec<String>,
    /// The folder of the client's configuration file, if a context of it is used.
    pub folder: Option<PathBuf>,
    /// Whether the file was found in the working directory, and not chosen by the user.
    pub is_found_here: bool,
    /// The coordinators learned since the file was written; not with explicit endpoints.
    learned: Option<DirectoryCache>,
    /// The configured coordinators that were reported as removed.
    removed: Vec<Endpoint>,
}

impl Context {
    /// Returns the host of the coordinator `id`, without its port.
    pub fn host_of(&self, id: u64) -> Option<&str> {
        let endpoint = self.endpoints.iter().find(|it| it.id == id)?;
        endpoint.address.rsplit_once(':').map(|(host, _)| host)
    }

    /// Merges the options and the file.
    ///
    /// # Errors
    /// The file is unreadable, the context does not exist, or an endpoint is malformed.
    pub fn of(options: &Options) -> Result<Self, Failure> {
        let name = options.context.as_deref();
        let mut context = match (file_here(options), file_of(options)) {
            (Some(path), _) => Self { is_found_here: true, ..from_file(&path, true, name)? },
            (None, Some((path, is_asked))) => from_file(&path, is_asked, name)?,
            (None, None) => Self::default(),
        };
        if !options.endpoints.is_empty() {
            context.endpoints = endpoints(&options.endpoints)?;
        }
        if options.endpoints.is_empty() {
            let certificate = context.identity.as_ref().map(|folder| folder.join("tls.pem"));
            let beside = context.charter.clone().or(certificate);
            context.learned = beside.map(|beside| DirectoryCache::new(&beside, &context.endpoints));
        }
        if let Some(learned) = &context.learned {
            context.removed = learned.extend(&mut context.endpoints);
        }
        if let Some(identity) = &options.identity {
            context.identity = Some(identity.clone());
        }
        Ok(context)
    }

    /// Returns the coordinators and the identity of the agent that is installed with the file `config`, if
    /// there is one. An agent's identity can read, but cannot sign for an operator.
    fn of_agent(config: &Path) -> Result<Option<Self>, Failure> {
        #[derive(Deserialize)]
        struct Agent {
            endpoints: Vec<EndpointConfig>,
            tls: TlsFiles,
            charter: PathBuf,
        }
        match std::fs::File::open(config).map_err(|error| error.kind()) {
            Err(std::io::ErrorKind::PermissionDenied) => {
                let why = format!(
                    "no coordinators are configured, and this user cannot read {}",
                    config.display()
                );
                return Err(Failure::config(why).help(
                    "repeat this command with sudo, or set QUORATE_CONFIG to an operator's config.toml",
                ));
            }
            Err(_) => return Ok(None),
            Ok(_) => {}
        }
        let agent: Agent =
            Config::document(config).map_err(|why| Failure::config(why.to_string()))?;
        let words = agent.endpoints.iter().map(|it| format!("{}={}", it.id, it.address));
        let folder = file::parent(config);
        Ok(Some(Self {
            endpoints: endpoints(&Vec::from_iter(words))?,
            identity: Some(file::parent(&folder.join(agent.tls.certificate)).to_owned()),
            charter: Some(folder.join(agent.charter)),
            ..Self::default()
        }))
    }

    /// Loads the caller's TLS identity, if there is one.
    fn material(&self) -> Result<Option<TlsMaterial>, Failure> {
        let Some(folder) = &self.identity else { return Ok(None) };
        let name = |file: &str| folder.join(file);
        check_expiry(folder)?;
        TlsMaterial::load(&name("tls.pem"), &name("tls.key"), &name("ca.pem")).map(Some).map_err(
            |error| {
                // Report a TLS key file like any other key file.
                if let TlsError::KeyFile(error) = error {
                    return error.into();
                }
                Failure::config(chain(&error))
            },
        )
    }
}

/// Refuses an expired certificate, which coordinators would only answer by closing the connection.
fn check_expiry(folder: &Path) -> Result<(), Failure> {
    let path = folder.join(tls::CERTIFICATE);
    let own = tls::inspect(&path).ok().and_then(|chain| chain.into_iter().next());
    let Some(age) = own.and_then(|own| own.not_after.elapsed().ok()) else { return Ok(()) };
    let days = age.as_secs() / 86_400;
    let message = format!("{}: expired {days} days ago, by this host's clock", path.display());
    let renew = shell::command(["quorate", "tls", "renew", &folder.to_string_lossy()]);
    Err(Failure::config(message).help(format!(
        "quorate apply, after the operator with the authority; or {renew} --authority DIR"
    )))
}

/// Returns the path of the client's file, and whether it was given explicitly.
fn file_of(options: &Options) -> Option<(PathBuf, bool)> {
    if let Some(path) = &options.client_config {
        return Some((path.clone(), true));
    }
    default_config().map(|path| (path, false))
}

/// Returns the path of the client's file that counts unless another is chosen.
pub(crate) fn default_config() -> Option<PathBuf> {
    let home = std::env::var_os("XDG_CONFIG_HOME")
        .map(PathBuf::from)
        .or_else(|| std::env::var_os("HOME").map(|home| PathBuf::from(home).join(".config")))?;
    Some(home.join("quorate").join(CLIENT_CONFIG))
}

/// Returns the client's file that `quorate up` has written in the working directory. It comes before
/// the default file, so that a trial's commands do not reach a real deployment. A folder that others could
/// have written does not count.
fn file_here(options: &Options) -> Option<PathBuf> {
    let is_chosen = !options.endpoints.is_empty() || options.client_config.is_some();
    let folder = Path::new(LOCAL_STATE);
    let found = folder.metadata().ok().filter(|_| !is_chosen && Path::new(LOCAL_FILE).is_file())?;
    let is_own = found.uid() == rustix::process::geteuid().as_raw() && found.mode() & 0o077 == 0;
    Some(folder.join(CLIENT_CONFIG)).filter(|path| is_own && path.is_file())
}

fn from_file(path: &Path, is_asked: bool, name: Option<&str>) -> Result<Context, Failure> {
    let wrong = |why: String| Failure::config(format!("{}: {why}", path.display()));
    if !is_asked && !path.exists() {
        return match name {
            None => Ok(Context::default()),
            Some(name) => {
                Err(wrong(format!("the file does not exist, so there is no context {name:?}")))
            }
        };
    }
    let text = files::read_edited(path)?;
    let file = ClientFile::parse(&text).map_err(wrong)?;
    let Some(name) = name.or(file.default.as_deref()) else { return Ok(Context::default()) };
    let entry = file.entry(name).map_err(wrong)?;
    let folder = path.parent().unwrap_or(Path::new("."));
    let beside = |path: &PathBuf| folder.join(path);
    Ok(Context {
        endpoints: endpoints(&entry.endpoints)?,
        identity: entry.identity.as_ref().map(beside),
        charter: entry.charter.as_ref().map(beside),
        cluster: entry.cluster.clone().map(|cluster| cluster.0),
        contexts: file.context.keys().cloned().collect(),
        folder: Some(file::parent(path).to_owned()),
        is_found_here: false,
        learned: None,
        removed: Vec::new(),
    })
}

/// Parses `ID=HOST:PORT`. The id may be left out only where no TLS name is compared.
fn endpoints(words: &[String]) -> Result<Vec<Endpoint>, Failure> {
    config::endpoints(words).map_err(Failure::usage)
}

/// A client with the settings of one command. It connects on first use.
pub struct Session {
    /// The client; follows the leader.
    pub client: Client,
    /// The caller's identity, or `None` on a demo's plain-text listener.
    pub identity: Option<Identity>,
    /// The connection settings.
    pub context: Context,
    /// The consistency level of reads.
    pub consistency: i32,
    /// The charter that pins the coordinators' TLS authorities, if the context has one.
    authorities: Option<Authorities>,
}

impl Session {
    /// Prepares calls to the coordinators.
    ///
    /// # Errors
    /// No coordinators are configured, or the identity is unusable.
    pub fn open(options: &Options) -> Result<Self, Failure> {
        let mut context = Context::of(options)?;
        if context.endpoints.is_empty()
            && options.only_reads
            && let Some(agent) = Context::of_agent(Path::new(files::AGENT_CONFIG))?
        {
            context = Context { identity: context.identity.or(agent.identity), ..agent };
        }
        if context.endpoints.is_empty() {
            let here = std::env::current_dir().unwrap_or_default();
            let help = match here.ancestors().find(|it| it.join(LOCAL_FILE).exists()) {
                Some(home) if home == here.as_path() => "quorate up".to_owned(),
                Some(home) => shell::command(["cd", &home.to_string_lossy()]),
                None => "use --endpoints 1=HOST:7700,… --identity DIR, set QUORATE_CONFIG to a \
                         deployment's config.toml, or begin with `quorate init`"
                    .to_owned(),
            };
            return Err(Failure::config("no coordinators are configured").help(help));
        }
        let material = context.material()?;
        let authorities = material.clone().zip(context.charter.clone()).map(Authorities::new);
        let transport = match &material {
            Some(material) => {
                if let Some(bare) = context.endpoints.iter().find(|endpoint| endpoint.id == 0) {
                    return Err(Failure::usage(format!(
                        "endpoint {}: the id is needed to verify its certificate; write ID={}",
                        bare.address, bare.address
                    )));
                }
                Transport::tls(material).map_err(|error| Failure::config(chain(&error)))?
            }
            None if context.endpoints.iter().all(|endpoint| is_loopback(&endpoint.address)) => {
                Transport::PlainText
            }
            None => {
                return Err(Failure::config(
                    "no identity: only a demo on this host can be read without a certificate",
                )
                .help("--identity DIR with tls.pem, tls.key and ca.pem"));
            }
        };
        let timeouts = timeouts(options.timeout, context.endpoints.len());
        let endpoints = context.endpoints.iter().chain(&context.removed).cloned();
        let mut client = Client::new(endpoints, &transport, timeouts)
            .map_err(|error| Failure::usage(error.to_string()))?
            .with_removed(context.removed.iter().map(|one| one.id))
            .with_roll_call();
        if options.only_reads {
            client = client.only_reading();
        }
        if let Some(learned) = context.learned.clone().filter(|_| material.is_some()) {
            client = client.discovering(move |directory| learned.keep(directory));
        }
        let consistency =
            if options.stale { Consistency::Stale } else { Consistency::Linearizable };
        Ok(Session {
            client,
            identity: material.map(|material| material.identity().clone()),
            context,
            consistency: consistency.into(),
            authorities,
        })
    }

    /// Returns a session on the same connections whose reads need no quorum, and end after `timeout`.
    #[must_use]
    pub fn stale(&self, timeout: Duration) -> Self {
        Self {
            client: self.client.clone().with_deadline(timeout),
            identity: self.identity.clone(),
            context: self.context.clone(),
            consistency: Consistency::Stale.into(),
            authorities: self.authorities.clone(),
        }
    }

    /// Fetches the current charter from a coordinator, unverified. Anything built from it is
    /// checked by its recipients against their own pinned charter.
    ///
    /// # Errors
    /// No coordinator answers, or the response is not a charter.
    pub async fn charter(&self) -> Result<Charter, Failure> {
        self.read_charter(self.consistency).await
    }

    /// Learns the TLS authorities of parties that have joined. Call it before a call that needs the
    /// leader or every coordinator, which also reports any failure.
    pub async fn learn_authorities(&self) {
        if self.authorities.as_ref().is_some_and(|authorities| authorities.are_pinned) {
            drop(Box::pin(self.read_charter(Consistency::Stale.into())).await);
            self.client.forget_failures();
        }
    }

    async fn read_charter(&self, consistency: i32) -> Result<Charter, Failure> {
        let request = GetCharterRequest { epoch: 0, consistency, view: View::Full.into() };
        let note = self.client.get_charter(request).await?.charter.unwrap_or_default().note;
        let charter = Signed::parse(&note).map(|signed| signed.statement).map_err(|error| {
            Failure::unverified(format!("the coordinator sent an invalid charter: {error}"))
        })?;
        if let Some(authorities) = &self.authorities {
            Box::pin(authorities.catch_up(&self.client, &charter)).await;
        }
        Ok(charter)
    }

    /// Returns the newest facts of a cluster's agents, or of one `agent` if it is not empty.
    ///
    /// An observation that repeats the previous one is not replicated, so a linearizable read
    /// reports unchanged facts as outdated. Only a stale read includes the repetitions.
    pub async fn newest_facts(&self, cluster: &str, agent: &str) -> Result<Vec<Fact>, Failure> {
        let request = ListFactsRequest {
            cluster: cluster.to_owned(),
            agent: agent.to_owned(),
            consistency: Consistency::Stale.into(),
            ..ListFactsRequest::default()
        };
        Ok(self.client.list_facts(request).await?.facts)
    }

    /// Lists the facts and notes of all agents of `cluster`.
    pub(crate) async fn facts(
        &self,
        cluster: &str,
        consistency: i32,
    ) -> Result<ListFactsResponse, Failure> {
        let cluster = cluster.to_owned();
        let request = ListFactsRequest { cluster, consistency, ..ListFactsRequest::default() };
        Ok(self.client.list_facts(request).await?)
    }

    /// Returns the named cluster, or else the context's, or else the charter's only one.
    ///
    /// # Errors
    /// The charter has several clusters and none is named.
    pub fn cluster(
        &self,
        named: Option<&ClusterId>,
        charter: &Charter,
    ) -> Result<ClusterId, Failure> {
        if let Some(cluster) = named.or(self.context.cluster.as_ref()) {
            return Ok(cluster.clone());
        }
        match charter.cluster.as_slice() {
            [only] => Ok(only.name.clone()),
            several => {
                let names: Vec<&str> = several.iter().map(|line| line.name.as_str()).collect();
                Err(Failure::usage(format!(
                    "name the cluster with --cluster: {}",
                    names.join(", ")
                )))
            }
        }
    }
}

fn is_loopback(address: &str) -> bool {
    address.to_socket_addrs().is_ok_and(|mut all| all.all(|address| address.ip().is_loopback()))
}

/// The number of incidents per page.
const PAGE: i32 = 1_000;

/// Reads every page of incidents.
pub async fn incidents(
    session: &Session,
    cluster: Option<&ClusterId>,
) -> Result<ListIncidentsResponse, Failure> {
    let mut request = ListIncidentsRequest {
        page_size: PAGE,
        page_token: String::new(),
        cluster: cluster.map(ToString::to_string).unwrap_or_default(),
        consistency: session.consistency,
    };
    let mut incidents = Vec::new();
    loop {
        let page = session.client.list_incidents(request.clone()).await?;
        incidents.extend(page.incidents);
        if page.next_page_token.is_empty() {
            return Ok(ListIncidentsResponse { incidents, ..page });
        }
        request.page_token = page.next_page_token;
    }
}
