//! The recipe by which `quorate system test` runs and disturbs a chain.

use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use serde_json::Value;

/// The throw-away nodes of a BFT chain with one block a second, and the faults that need its protocol.
///
/// Shell text runs on a node's host, in a folder that all hosts share. Validators are numbered from 0,
/// and their keys are public.
#[derive(Debug)]
pub struct ChainRecipe {
    /// The name of the node's program.
    pub program: &'static str,
    /// The port on which every node speaks with its peers.
    pub p2p_port: u16,
    /// The flags of `init` that name the nodes' files.
    pub flags: &'static [&'static str],
    /// Returns shell text that creates the files of a node.
    pub create: fn(&TestNode<'_>) -> String,
    /// Returns shell text that runs a node without an agent, in the foreground.
    pub run: fn(name: &str) -> String,
    /// Returns shell text that stops a validator's consensus and leaves its process running. A restart
    /// undoes that. The process writes to `log`.
    pub stop_consensus: fn(name: &str, pid: u32, log: &str) -> String,
    /// Returns shell text that undoes [`Self::stop_consensus`].
    pub resume_consensus: fn(pid: u32) -> String,
    /// Returns the JSON-RPC request for a node's height.
    pub height_request: fn() -> Value,
    /// Reads the height from the `result` of that request.
    pub height: fn(result: &Value) -> Option<u64>,
    /// Returns the JSON-RPC request whose `result` identifies the block at `height`.
    pub block_request: fn(height: u64) -> Value,
    /// Causes a fault over `links`, which are new connections to P2P ports. `height` is that of the lowest
    /// node among them.
    pub disturb: fn(links: Vec<UnixStream>, height: u64, PeerFault) -> io::Result<()>,
}

/// One throw-away node.
#[derive(Debug)]
pub struct TestNode<'a> {
    /// Its name, after which its files are called.
    pub name: &'a str,
    /// The address of its RPC.
    pub rpc: SocketAddrV4,
    /// The validator whose key it has, if any.
    pub validator: Option<usize>,
    /// The number of validators in its chain.
    pub validators: usize,
    /// The hosts to which it connects first.
    pub seeds: &'a [Ipv4Addr],
}

/// A fault that a peer of the validators causes.
#[derive(Debug, Clone, Copy)]
pub enum PeerFault {
    /// For this long, it carries the messages between validators that are cut off from each other, and
    /// loses some.
    Loss(Duration),
    /// It carries the messages between all validators, in their order, which are cut off from each other.
    /// It loses those of one round that leave them in a deadlock between two views.
    Split,
    /// It sends two conflicting votes of this validator, and waits until a node passes both on.
    DoubleVote(usize),
}
