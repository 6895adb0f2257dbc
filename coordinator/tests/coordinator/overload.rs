//! One caller's flood, over real TLS.

use futures::{StreamExt as _, stream, stream::FuturesUnordered};
use quorate_platform::identity::Role;
use quorate_proto::{
    client::{ChannelOptions, Endpoint, Transport, channel, tcp},
    error_code::ErrorCode,
    pb::v1::{self as pb, proposals_client::ProposalsClient, status_client::StatusClient},
    problem::Problem,
};
use tonic::{Status, body::Body, transport::Channel};
use tower::ServiceExt as _;

use crate::support::{
    Deployment,
    steps::{certificate, decide, facts_known, leader, observe_down, open_request, stop_all},
    until, within,
};

/// Connections of each flood. Their streams are more than a coordinator has permits.
const CONNECTIONS: usize = 5;
const STREAMS: usize = 60;

/// Begins a call whose request never arrives, so that it keeps its permit. Returns the refusal.
async fn stall(channel: Channel, path: &'static str) -> Option<ErrorCode> {
    let never = axum::body::Body::from_stream(stream::pending::<std::io::Result<Vec<u8>>>());
    let request = http::Request::post(path).header("content-type", "application/grpc");
    let response = channel.oneshot(request.body(Body::new(never)).unwrap()).await.ok()?;
    Some(Problem::from_status(&Status::from_header_map(response.headers())?)?.code())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flooding_reader_and_agent_do_not_block_reads_vetoes_or_decisions() {
    let deployment = Deployment::new(3, 0);
    let running = deployment.start_all().await;
    let id = until("a leader", || async { leader(&running) }).await;
    let connect = |role, name| {
        let endpoint = Endpoint { id, address: deployment.clients[&id].to_string() };
        let transport = Transport::tls(&deployment.material(role, name)).unwrap();
        channel(&endpoint, &transport, ChannelOptions::default(), &tcp()).unwrap()
    };
    let ana = deployment.client(Role::Operator, "ana");
    observe_down(&deployment, 1).await;
    facts_known(&ana, 9).await;
    let unwanted = deployment.proposal("ana", "n2", 2);
    ana.open_proposal(open_request(&unwanted)).await.unwrap();

    let floods = [
        (Role::Reader, "dashboard", "/quorate.v1.Status/GetStatus"),
        (Role::Agent, "n3", "/quorate.v1.Agents/Observe"),
    ];
    let mut floods = floods.map(|(role, name, path)| {
        let channels = (0..CONNECTIONS).flat_map(|_| vec![connect(role, name); STREAMS]);
        channels.map(|channel| tokio::spawn(stall(channel, path))).collect::<FuturesUnordered<_>>()
    });
    for flood in &mut floods {
        let first = within("a refusal", flood.next()).await.unwrap().unwrap();
        assert_eq!(first, Some(ErrorCode::Overloaded));
    }

    // These two calls are not retried.
    let ben = connect(Role::Operator, "ben");
    StatusClient::new(ben.clone()).get_status(pb::GetStatusRequest::default()).await.unwrap();
    let note = deployment.veto(&unwanted, "ben");
    let veto = pb::VetoProposalRequest { note, ..Default::default() };
    let vetoed = ProposalsClient::new(ben).veto_proposal(veto).await.unwrap().into_inner();
    assert_eq!(vetoed.proposal.unwrap().state(), pb::ProposalState::Vetoed);
    let decision = decide(&deployment, &ana, 1).await;
    certificate(&ana, decision.leaf_index).await;
    floods.iter().flatten().for_each(tokio::task::JoinHandle::abort);
    stop_all(running).await;
}
