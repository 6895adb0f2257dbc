//! The peer port, with unauthorised callers and a stolen coordinator certificate. Each message is refused before Raft
//! sees it, so term, vote and log are unchanged.

use std::collections::BTreeMap;

use prost::bytes::Bytes;
use quorate_attest::id::Digest;
use quorate_attest::merkle::Hash;
use quorate_platform::identity::Role;
use quorate_platform::tls::TlsMaterial;
use quorate_proto::client::{ChannelOptions, Endpoint, Transport, channel, tcp};
use quorate_proto::pb::raft::v1::Message;
use quorate_proto::pb::raft::v1::raft_client::RaftClient;
use quorate_proto::pb::raft::v1::snapshot_part::Part;
use quorate_proto::pb::raft::v1::{SnapshotPart, raft_server};
use quorate_store::codec::{VERSION, encode};
use quorate_store::{
    LogId, Membership, PeerNode, SnapshotHeader, SnapshotMeta, StoredMembership, Vote,
};
use quorate_tests::byzantine::wire::{self, Append};
use quorate_tests::deployment::Options;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::bad_input::silence::peers_port;
use crate::bad_input::site::{Delta, Refusal, Site, material, refusal};
use crate::bad_input::wire::call;

const MALFORMED: Refusal = refusal("MALFORMED", Code::InvalidArgument, 2, &["field"]);
const SNAPSHOT: Refusal = refusal("SNAPSHOT_INVALID", Code::InvalidArgument, 3, &["why"]);

/// A connection to the leader's port for coordinators.
pub(crate) fn peers(site: &Site, material: &TlsMaterial) -> Channel {
    let address = peers_port(site, site.leader).to_string();
    let endpoint = Endpoint { id: site.leader, address };
    let transport = Transport::tls(material).expect("TLS");
    channel(&endpoint, &transport, ChannelOptions::default(), &tcp()).expect("an address")
}

/// A follower whose certificate was stolen.
struct StolenIdentity {
    id: u64,
    to: u64,
    origin: String,
    channel: Channel,
}

impl StolenIdentity {
    fn of(site: &Site) -> Self {
        let id = site.follower();
        let channel = peers(site, &material(&site.deployment.coordinators[&id].folder));
        Self { id, to: site.leader, origin: site.charter().origin.to_string(), channel }
    }

    fn says(&self, body: Vec<u8>) -> Message {
        Message {
            origin: self.origin.clone(),
            from: self.id,
            to: self.to,
            codec: u32::from(VERSION),
            body: Bytes::from(body),
            clock_ms: 0,
        }
    }

    async fn asks_for_votes(&self, message: Message) -> Result<tonic::Response<Message>, Status> {
        RaftClient::new(self.channel.clone()).vote(message).await
    }

    /// One AppendEntries, and how the stream ends.
    async fn leads(&self, term: u64) -> Result<tonic::Response<()>, Status> {
        let append = Append { term, leader: self.id, previous: None, entries: &[], commit: None };
        let messages = tokio_stream::iter([self.says(wire::append(&append))]);
        let answers = RaftClient::new(self.channel.clone()).stream_append(messages).await?;
        let mut answers = answers.into_inner();
        while answers.message().await?.is_some() {}
        Ok(tonic::Response::new(()))
    }

    async fn sends(&self, parts: Vec<Part>) -> Result<tonic::Response<()>, Status> {
        let parts = parts.into_iter().map(|part| SnapshotPart { part: Some(part) });
        let mut raft = RaftClient::new(self.channel.clone());
        let mut answers = raft.snapshot(tokio_stream::iter(parts)).await?.into_inner();
        while answers.message().await?.is_some() {}
        Ok(tonic::Response::new(()))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_peer_port_serves_only_coordinators() {
    let mut site = Site::begin().await;
    let before = site.status().await;
    let expected =
        refusal("ROLE_NOT_ALLOWED", Code::PermissionDenied, 8, &["role", "method", "admits"]);
    for role in [Role::Agent, Role::Operator, Role::Reader, Role::Alertmanager] {
        let channel = peers(&site, &site.issue(role, "guest"));
        for method in ["StreamAppend", "Vote", "PreVote", "Snapshot", "Propose", "TransferLeader"] {
            let what = format!("{role} calls {method}");
            let path = format!("/{}/{method}", raft_server::SERVICE_NAME);
            let status = call(channel.clone(), &path, Vec::new(), None).await;
            expected.check(&what, &status.expect_err(&what));
        }
    }
    site.left("strangers", Delta::Untouched, &before).await;
    site.is_well().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_coordinator_does_not_lead_even_on_a_stream_that_was_open() {
    let mut site = Site::of(Options::of(4)).await;
    let removed = StolenIdentity::of(&site);
    let (send, messages) = tokio::sync::mpsc::channel(1);
    let mut raft = RaftClient::new(removed.channel.clone());
    let open = raft.stream_append(ReceiverStream::new(messages)).await;
    let mut answers = open.expect("it is in the charter").into_inner();
    site.remove_coordinator(removed.id, |_| {}).await;

    let term = site.status().await.term + 100;
    let expected = refusal("ROLE_NOT_ALLOWED", Code::PermissionDenied, 8, &["role", "epoch"]);
    let append = Append { term, leader: removed.id, previous: None, entries: &[], commit: None };
    send.send(removed.says(wire::append(&append))).await.expect("the stream is open");
    expected.check("on the open stream", &answers.message().await.expect_err("a refusal"));
    site.refuses("on a new stream", Delta::Untouched, expected, removed.leads(term)).await;
    let last = Some((term - 1, u64::from(u32::MAX)));
    let campaign = removed.asks_for_votes(removed.says(wire::vote_request(term, removed.id, last)));
    site.refuses("a request for votes", Delta::Untouched, expected, campaign).await;
    assert!(site.status().await.term < term);
    site.is_well().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_raft_messages_are_refused_before_they_reach_raft() {
    let mut site = Site::begin().await;
    let stolen = StolenIdentity::of(&site);
    let before = site.status().await;
    let last = Some((before.term, u64::from(u32::MAX)));
    let good = stolen.says(wire::vote_request(before.term + 1, stolen.id, last));
    let origin = good.origin.replace("/1-", "/2-");
    let wrong_origin = refusal("WRONG_ORIGIN", Code::InvalidArgument, 3, &["have", "want"]);
    let not_yours = refusal("NOT_YOURS", Code::PermissionDenied, 8, &["owner"]);
    let with_term = |term| stolen.says(wire::vote_request(term, stolen.id, last));
    let beyond = stolen.says(wire::vote_request(2, stolen.id, Some((1, u64::MAX))));
    let rows = [
        ("a message of another life of this log", Message { origin, ..good.clone() }, wrong_origin),
        ("a message of another coordinator", Message { from: 9, ..good.clone() }, not_yours),
        ("a message for another coordinator", Message { to: 9, ..good.clone() }, MALFORMED),
        ("another codec", Message { codec: 99, ..good.clone() }, MALFORMED),
        ("no body", stolen.says(Vec::new()), MALFORMED),
        ("an index of 2^64 - 1", beyond, MALFORMED),
        ("a term of 2^64 - 1", with_term(u64::MAX), MALFORMED),
        ("the last term there is", with_term(i64::MAX.unsigned_abs()), MALFORMED),
    ];
    for (what, message, expected) in rows {
        let call = stolen.asks_for_votes(message);
        site.refuses(what, Delta::Untouched, expected, call).await;
    }
    for (what, term) in
        [("2^64 - 1", u64::MAX), ("the last one", i64::MAX.unsigned_abs()), ("2^33", 1 << 33)]
    {
        let what = format!("a leader of a term that nobody was elected in: {what}");
        site.refuses(&what, Delta::Untouched, MALFORMED, stolen.leads(term)).await;
    }
    let after = site.status().await;
    assert_eq!(after.term, before.term, "the term");
    assert_eq!(after.leader_id, before.leader_id, "the leader");
    site.is_well().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_snapshot_leaves_no_files() {
    let mut site = Site::begin().await;
    let stolen = StolenIdentity::of(&site);
    let before = site.status().await;
    let data = site.deployment.coordinators[&site.leader].folder.join("data");
    let names = || {
        let entries = std::fs::read_dir(&data).expect("the data").flatten();
        let mut names: Vec<_> = entries.map(|entry| entry.file_name()).collect();
        names.sort();
        names
    };
    let files = names();
    let vote = || Part::Vote(stolen.says(encode(&Vote::new_committed(before.term, stolen.id))));
    let header = |state_bytes: u64, leaves: u64| {
        let node =
            |id: &u64| (*id, PeerNode { name: site.deployment.coordinator_name(*id).to_string() });
        let nodes: BTreeMap<u64, PeerNode> =
            site.deployment.coordinators.keys().map(node).collect();
        let voters = vec![site.deployment.coordinators.keys().copied().collect()];
        let membership = Membership::new(voters, nodes).expect("a membership");
        let last = LogId::new_term_index(before.term, 1 << 40);
        Part::Header(stolen.says(encode(&SnapshotHeader {
            meta: SnapshotMeta {
                last_log_id: Some(last),
                last_membership: StoredMembership::new(Some(last), membership),
            },
            state_bytes,
            state_digest: *Digest::of(b"a state").as_bytes(),
            leaves,
            root: Hash::from_bytes([7; 32]),
        })))
    };
    let garbage = || Part::Data(Bytes::from_static(b"../../etc/passwd"));
    let rows = [
        ("no part", vec![], SNAPSHOT),
        ("data first", vec![garbage()], SNAPSHOT),
        ("a vote and no header", vec![vote()], SNAPSHOT),
        ("a header and nothing", vec![vote(), header(1_000, 5)], SNAPSHOT),
        ("100 GB announced", vec![vote(), header(100_000_000_000, 5)], MALFORMED),
        ("data that is none", vec![vote(), header(1_000, 5), garbage()], MALFORMED),
    ];
    for (what, parts, expected) in rows {
        site.refuses(what, Delta::Untouched, expected, stolen.sends(parts)).await;
    }
    assert_eq!(names(), files, "files of the data directory");
    site.is_well().await;
}
