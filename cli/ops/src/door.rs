//! The door of a host that no charter names yet: it shows the host's request, and keeps the operators'
//! letters until a coordinator's mailbox can.
//!
//! * A door gives no authority and holds no secret. Operators compare the request's fingerprint, and
//!   the host verifies its grant. So a caller accepts any TLS key, and anybody may read.
//! * It keeps a letter only if an operator of the host's file has signed it. Each operator's letters
//!   displace only that operator's, so nobody can fill it.
//! * It answers strangers, so it runs as a process without rights or files (`process`), and bounds the
//!   number, size and time of their calls (`server`).
//!
//! A connection carries one call and its answer, each as JSON up to the end of its direction.

pub(crate) mod process;
mod server;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use base64ct::{Base64, Encoding as _};
use futures::future::join_all;
use quorate_attest::id::{Digest, NetworkName};
use quorate_attest::log_time::LogTime;
use quorate_attest::signed::Signed;
use quorate_attest::text::{Statement, TextError, TextReader, TextWriter};
use quorate_member::profile::HostPort;
use quorate_platform::pace;
use quorate_platform::tls::{CheckedServer, provider};
use quorate_proto::pb::v1 as pb;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

pub use self::process::run;
use crate::clock;
use crate::failure::{Failure, LocalReason};
use crate::signing::Signer;

/// The name of the protocol. A daemon that has taken the door's port refuses it in the handshake.
const PROTOCOL: &[u8] = b"quorate-door/1";
/// The time for a connection, and for a call with its answer.
const CONNECT_WITHIN: Duration = Duration::from_secs(3);
const EXCHANGE_WITHIN: Duration = Duration::from_secs(20);
const ANSWER_BYTES_MAX: u64 = 64 << 20;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
enum Call {
    Request,
    Post(Letter),
    Read { prefix: String },
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
enum Answer {
    Request(String),
    Kept,
    Letters(Vec<Letter>),
    Refused(String),
}

#[derive(Clone, Serialize, Deserialize)]
struct Letter {
    /// The signed [`Cover`].
    cover: String,
    /// The content, in base64.
    body: String,
}

/// The statement that an operator signs to leave a letter at a door.
struct Cover {
    network: NetworkName,
    topic: String,
    /// It keeps a replayed letter from replacing a newer one.
    time: LogTime,
    body: Digest,
}

impl Statement for Cover {
    const FIRST_LINE: &'static str = "quorate-door-letter/v1";

    fn write(&self, writer: &mut TextWriter) {
        writer.line("network", &self.network).line("topic", &self.topic);
        writer.line("time", self.time).line("body", self.body);
    }

    fn read(reader: &mut TextReader<'_>) -> Result<Self, TextError> {
        Ok(Self {
            network: reader.value("network")?,
            topic: reader.value("topic")?,
            time: reader.value("time")?,
            body: reader.value("body")?,
        })
    }
}

impl Letter {
    fn signed(
        signer: &Signer,
        network: &NetworkName,
        topic: &str,
        body: &[u8],
    ) -> Result<Self, Failure> {
        let body = Base64::encode_string(body);
        let cover = signer.sign(Cover {
            network: network.clone(),
            topic: topic.to_owned(),
            time: clock::now()?,
            body: Digest::of(body.as_bytes()),
        })?;
        Ok(Self { cover: String::from_utf8_lossy(&cover.to_bytes()).into_owned(), body })
    }

    /// Returns it as a mailbox would, without verifying it.
    fn opened(&self) -> Option<pb::Letter> {
        let Signed { statement, lines, .. } = Signed::<Cover>::parse(self.cover.as_bytes()).ok()?;
        Some(pb::Letter {
            topic: statement.topic,
            author: lines.first()?.name.clone(),
            body: Base64::decode_vec(&self.body).ok()?,
            post_time: Some(statement.time.into()),
        })
    }
}

/// The doors that have answered.
pub struct Doors {
    network: NetworkName,
    requests: Vec<(HostPort, String)>,
    unreached: Vec<HostPort>,
}

impl Doors {
    /// Knocks at all `addresses` at once.
    pub async fn find(
        network: &NetworkName,
        addresses: impl IntoIterator<Item = HostPort>,
    ) -> Self {
        use io::ErrorKind::{HostUnreachable, NetworkUnreachable, TimedOut};
        let knock = async |address: HostPort| {
            let answer = call(&address, &Call::Request).await;
            (address, answer)
        };
        let (mut requests, mut unreached) = (Vec::new(), Vec::new());
        for (address, answer) in join_all(addresses.into_iter().map(knock)).await {
            match answer.map_err(|error| error.kind()) {
                Ok(Answer::Request(line)) => requests.push((address, line)),
                Err(TimedOut | HostUnreachable | NetworkUnreachable) => unreached.push(address),
                Ok(_) | Err(_) => {}
            }
        }
        Self { network: network.clone(), requests, unreached }
    }

    /// Returns whether nothing has answered or refused the knock at `address`, so that a host may wait there.
    pub(crate) fn is_unreached(&self, address: &HostPort) -> bool {
        self.unreached.contains(address)
    }

    /// Returns each door's address, and the line of its request, which is not verified.
    pub fn requests(&self) -> &[(HostPort, String)] {
        &self.requests
    }

    /// Returns whether no door has answered.
    pub fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    /// Replaces the letter of `signer` on `topic` at each door. Returns why some have not kept it.
    ///
    /// # Errors
    /// No door has kept it.
    pub async fn post(
        &self,
        signer: &Signer,
        topic: &str,
        body: &[u8],
    ) -> Result<Vec<Failure>, Failure> {
        let letter = Call::Post(Letter::signed(signer, &self.network, topic, body)?);
        let mut refusals = Vec::new();
        for (address, answer) in self.call_each(&letter).await {
            let why = match answer {
                Ok(Answer::Kept) => continue,
                Ok(Answer::Refused(why)) => why.escape_debug().take(300).collect(),
                Ok(_) => "its answer makes no sense".to_owned(),
                Err(error) => error.to_string(),
            };
            let message = format!("the waiting host at {address} has not kept the letter: {why}");
            refusals.push(Failure::local(LocalReason::NotServed, message).help(
                "copy the current file to that host, run `quorate up` there, and repeat this command",
            ));
        }
        if refusals.len() < self.requests.len() {
            return Ok(refusals);
        }
        Err(refusals.into_iter().next().unwrap_or_else(|| {
            Failure::local(LocalReason::NotServed, "no waiting host answers")
                .help("run `quorate up` on each new host, and repeat this command")
        }))
    }

    /// Returns the letters whose topics begin with `prefix`: door by door, the oldest first.
    pub async fn read(&self, prefix: &str) -> Vec<pb::Letter> {
        let mut all = Vec::new();
        for (_, answer) in self.call_each(&Call::Read { prefix: prefix.to_owned() }).await {
            if let Ok(Answer::Letters(letters)) = answer {
                all.extend(letters.iter().filter_map(Letter::opened));
            }
        }
        all.retain(|letter| letter.topic.starts_with(prefix));
        all
    }

    async fn call_each(&self, what: &Call) -> Vec<(&HostPort, io::Result<Answer>)> {
        let addresses = self.requests.iter().map(|(address, _)| address);
        let answers = join_all(addresses.clone().map(|address| call(address, what))).await;
        addresses.zip(answers).collect()
    }
}

/// Returns the settings of a client that has no certificate, and accepts every server.
pub(crate) fn unauthenticated(protocol: &[u8]) -> io::Result<Arc<ClientConfig>> {
    let mut config = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(io::Error::other)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(CheckedServer(Box::new(|_, _, _| Ok(())))))
        .with_no_client_auth();
    config.alpn_protocols = vec![protocol.to_vec()];
    Ok(Arc::new(config))
}

pub(crate) async fn connect(
    address: &HostPort,
    config: Arc<ClientConfig>,
) -> io::Result<TlsStream<TcpStream>> {
    let connected = async {
        let stream = TcpStream::connect((address.host.as_str(), address.port)).await?;
        let name = ServerName::from(stream.peer_addr()?.ip());
        TlsConnector::from(config).connect(name, stream).await
    };
    timeout(pace::extend(CONNECT_WITHIN), connected).await?
}

async fn call(address: &HostPort, call: &Call) -> io::Result<Answer> {
    let mut stream = connect(address, unauthenticated(PROTOCOL)?).await?;
    let exchange = async {
        send(&mut stream, call).await?;
        receive(&mut stream, ANSWER_BYTES_MAX).await
    };
    timeout(EXCHANGE_WITHIN, exchange).await?
}

async fn send(stream: &mut (impl AsyncWrite + Unpin), message: &impl Serialize) -> io::Result<()> {
    stream.write_all(&serde_json::to_vec(message)?).await?;
    stream.shutdown().await
}

async fn receive<T: DeserializeOwned>(stream: impl AsyncRead + Unpin, max: u64) -> io::Result<T> {
    let mut bytes = Vec::new();
    stream.take(max).read_to_end(&mut bytes).await?;
    Ok(serde_json::from_slice(&bytes)?)
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_knock_that_times_out_is_told_from_one_that_is_refused() {
        let listen = async || {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let port = listener.local_addr().unwrap().port();
            (listener, HostPort { host: "127.0.0.1".to_owned(), port })
        };
        let ((_never_accepts, slow), (daemon, taken)) = (listen().await, listen().await);
        let network: NetworkName = "q.org/prod".parse().unwrap();
        let refuse = async { drop(daemon.accept().await) };
        let (doors, ()) =
            tokio::join!(Doors::find(&network, [slow.clone(), taken.clone()]), refuse);
        assert!(doors.is_empty() && doors.is_unreached(&slow) && !doors.is_unreached(&taken));
    }
}
