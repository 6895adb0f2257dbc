//! The etcd writers. They put values of a vote's size, singly or many in a transaction.

use std::sync::atomic::{AtomicU64, Ordering};

use http::uri::PathAndQuery;
use quorate_proto::foreign::etcd::PutRequest;
use quorate_proto::foreign::etcd::kv_client::KvClient;
use tonic::client::Grpc;
use tonic::transport::Channel;
use tonic::{Request, Status};
use tonic_prost::ProstCodec;

use crate::load::Calls;

/// Different keys, written over and over.
const KEYS: u64 = 100_000;

/// `etcdserverpb.TxnRequest`, of which only what is done without a condition.
#[derive(Clone, PartialEq, prost::Message)]
struct Transaction {
    #[prost(message, repeated, tag = "2")]
    success: Vec<Operation>,
}

/// `etcdserverpb.RequestOp`.
#[derive(Clone, PartialEq, prost::Message)]
struct Operation {
    #[prost(message, optional, tag = "2")]
    put: Option<PutRequest>,
}

/// `etcdserverpb.TxnResponse`.
#[derive(Clone, PartialEq, prost::Message)]
struct TxnResponse {
    #[prost(bool, tag = "2")]
    succeeded: bool,
}

/// Some connections to one member, and what is written on them.
pub struct Puts {
    connections: Vec<Channel>,
    value: Vec<u8>,
    /// Puts of one call; more than one is a transaction.
    together: u32,
    done: AtomicU64,
}

impl Puts {
    /// Puts of `value`, `together` in each call.
    #[must_use]
    pub fn new(connections: Vec<Channel>, value: Vec<u8>, together: u32) -> Self {
        Self { connections, value, together, done: AtomicU64::new(0) }
    }

    fn put(&self) -> PutRequest {
        let key = self.done.fetch_add(1, Ordering::Relaxed) % KEYS;
        PutRequest { key: format!("vote/{key:08}").into_bytes(), value: self.value.clone() }
    }

    async fn write(&self, channel: Channel) -> Result<(), Status> {
        if self.together == 1 {
            return KvClient::new(channel).put(self.put()).await.map(drop);
        }
        let success = (0..self.together).map(|_| Operation { put: Some(self.put()) }).collect();
        let path = PathAndQuery::from_static("/etcdserverpb.KV/Txn");
        let mut client = Grpc::new(channel);
        let ready = client.ready().await;
        ready.map_err(|error| Status::unavailable(error.to_string()))?;
        let codec = ProstCodec::<Transaction, TxnResponse>::default();
        let done = client.unary(Request::new(Transaction { success }), path, codec).await?;
        let refused = || Status::aborted("a transaction without a condition failed");
        done.get_ref().succeeded.ok_or_else(refused)
    }
}

impl Calls for Puts {
    async fn call(&self, client: usize) -> Result<Option<u32>, String> {
        let channel = self.connections[client % self.connections.len()].clone();
        match self.write(channel).await {
            Ok(()) => Ok(Some(self.together)),
            Err(status) => Err(format!("{:?}", status.code())),
        }
    }
}
