//! A gRPC server with the real service, messages and TLS that responds at once.

use std::sync::Arc;

use anyhow::Result;
use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::service::TowerToHyperService;
use quorate_attest::id::NetworkName;
use quorate_platform::authority::Authority;
use quorate_platform::identity::{Identity, Role};
use quorate_platform::tls::ClientAuth;
use quorate_proto::client::{ChannelOptions, Endpoint, Transport, channel, tcp};
use quorate_proto::pb::v1::votes_client::VotesClient;
use quorate_proto::pb::v1::votes_server::{Votes, VotesServer};
use quorate_proto::pb::v1::{SubmitVoteRequest, SubmitVoteResponse};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use crate::load::Calls;
use crate::world::NETWORK;

/// Answers at once.
struct Echo;

#[tonic::async_trait]
impl Votes for Echo {
    async fn submit_vote(
        &self,
        request: Request<SubmitVoteRequest>,
    ) -> Result<Response<SubmitVoteResponse>, Status> {
        let proposal_id = request.into_inner().request_id;
        Ok(Response::new(SubmitVoteResponse { proposal_id, ..SubmitVoteResponse::default() }))
    }
}

/// The server, and connections to it. Dropping it ends the server.
pub(super) struct EchoServer {
    connections: Vec<Channel>,
    request: SubmitVoteRequest,
    _server: JoinSet<()>,
}

impl EchoServer {
    pub(super) async fn start(connections: usize, note: Vec<u8>) -> Result<Self> {
        let network = NetworkName::new(NETWORK)?;
        let authority = Authority::new(&network)?;
        let server = Identity::new(network.clone(), Role::Coordinator, "1")?;
        let client = Identity::new(network, Role::Operator, "ana")?;
        let tls = authority.material(&server)?.server_config(ClientAuth::Required)?;
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?.to_string();
        let mut running = JoinSet::new();
        running.spawn(serve(listener, TlsAcceptor::from(tls)));
        let transport = Transport::tls(&authority.material(&client)?)?;
        let endpoint = Endpoint { id: 1, address };
        let connect = || channel(&endpoint, &transport, ChannelOptions::default(), &tcp());
        let connections =
            (0..connections).map(|_| connect()).collect::<Result<Vec<Channel>, _>>()?;
        let request_id = quorate_proto::client::request_id();
        let request = SubmitVoteRequest { note, request_id, ..SubmitVoteRequest::default() };
        Ok(Self { connections, request, _server: running })
    }
}

async fn serve(listener: TcpListener, tls: TlsAcceptor) {
    let mut connections = JoinSet::new();
    let echo = Arc::new(Echo);
    while let Ok((stream, _)) = listener.accept().await {
        let (tls, echo) = (tls.clone(), Arc::clone(&echo));
        connections.spawn(async move {
            if stream.set_nodelay(true).is_err() {
                return;
            }
            // A failed handshake also fails the client, and with it the measurement.
            let Ok(stream) = tls.accept(stream).await else { return };
            let service = TowerToHyperService::new(VotesServer::from_arc(echo));
            let served = http2::Builder::new(TokioExecutor::new());
            drop(served.serve_connection(TokioIo::new(stream), service).await);
        });
    }
}

impl Calls for EchoServer {
    async fn call(&self, client: usize) -> Result<Option<u32>, String> {
        let channel = self.connections[client % self.connections.len()].clone();
        let answer = VotesClient::new(channel).submit_vote(self.request.clone()).await;
        answer.map(|_| Some(1)).map_err(|status| format!("{:?}", status.code()))
    }
}
