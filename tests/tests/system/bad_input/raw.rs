//! Connections below tonic: TLS with any bytes on it, and gRPC calls whose bodies are written by hand.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use prost::bytes::Bytes;
use quorate_platform::tls::{TlsMaterial, coordinator_server_name};
use rustls::ClientConfig;
use tokio::net::{TcpSocket, TcpStream};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::Code;
use tonic::codegen::http::{HeaderMap, Request, StatusCode};

use crate::bad_input::site::{Site, WITHIN};

pub(crate) type TlsConnection = TlsStream<TcpStream>;

/// The attacker's source address. It differs from all others, so that it uses up only its own limits.
pub(crate) const ELSEWHERE: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 66);

/// A TCP connection from [`ELSEWHERE`].
pub(crate) async fn tcp(to: SocketAddr) -> std::io::Result<TcpStream> {
    let socket = TcpSocket::new_v4()?;
    socket.bind((ELSEWHERE, 0).into())?;
    socket.connect(to).await
}

/// A TLS connection from [`ELSEWHERE`] to coordinator `id` that speaks `protocol`.
pub(crate) async fn tls(
    material: &TlsMaterial,
    protocol: &[u8],
    (id, to): (u64, SocketAddr),
) -> std::io::Result<TlsConnection> {
    let mut config: ClientConfig = (*material.client_config().expect("TLS")).clone();
    config.alpn_protocols = vec![protocol.to_vec()];
    let connector = TlsConnector::from(Arc::new(config));
    connector.connect(coordinator_server_name(id), tcp(to).await?).await
}

impl Site {
    /// The leader's public port.
    pub(crate) fn door(&self) -> (u64, SocketAddr) {
        let address = &self.deployment.coordinators[&self.leader].endpoint.address;
        (self.leader, address.parse().expect("an address"))
    }
}

/// The result of a call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Answer {
    pub(crate) http: StatusCode,
    /// `grpc-status`, wherever it stood.
    pub(crate) code: Option<Code>,
}

/// Posts `body` to a gRPC method, byte for byte, with more headers than usual.
pub(crate) async fn post(
    stream: TlsConnection,
    path: &str,
    body: Vec<u8>,
    headers: &[(&str, &str)],
) -> Result<Answer, h2::Error> {
    let (client, connection) = h2::client::handshake(stream).await?;
    // It ends with the client; whatever is wrong with it, the call says too.
    let driving = tokio::spawn(connection);
    let answered = tokio::time::timeout(WITHIN, exchange(client, path, body, headers)).await;
    driving.abort();
    answered.unwrap_or_else(|_| panic!("{path}: no answer"))
}

async fn exchange(
    client: h2::client::SendRequest<Bytes>,
    path: &str,
    body: Vec<u8>,
    headers: &[(&str, &str)],
) -> Result<Answer, h2::Error> {
    let mut request = Request::post(format!("https://coordinator{path}"))
        .header("content-type", "application/grpc")
        .header("te", "trailers");
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let request = request.body(()).expect("a request");
    let (response, mut sending) = client.ready().await?.send_request(request, false)?;
    sending.send_data(body.into(), true)?;
    let (head, mut answer) = response.await?.into_parts();
    while let Some(chunk) = answer.data().await {
        let read = chunk?.len();
        answer.flow_control().release_capacity(read)?;
    }
    let trailers = answer.trailers().await?.unwrap_or_default();
    let code = code(&head.headers).or(code(&trailers));
    Ok(Answer { http: head.status, code })
}

fn code(headers: &HeaderMap) -> Option<Code> {
    headers.get("grpc-status").map(|code| Code::from_bytes(code.as_bytes()))
}
