//! The recipe by which `quorate system test` runs and disturbs a chain.

use std::fmt::Debug;
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use serde_json::Value;

/// The throw-away nodes of a BFT chain with one block a second, and the faults that need its protocol.
///
/// Shell text runs on a node's host, in a folder that all hosts share. Validators are numbered from 0,
/// and their keys are public. `links` are new connections to P2P ports, and `height` is that of the
/// lowest node among them.
pub trait ChainRecipe: Debug + Send + Sync {
    /// Returns the name of the node's program.
    fn program(&self) -> &'static str;

    /// Returns the port on which every node speaks with its peers.
    fn p2p_port(&self) -> u16;

    /// Returns the flags of `init` that name the nodes' files.
    fn flags(&self) -> Vec<String>;

    /// Returns shell text that creates the files of the node `name` in a chain of `validators`. The
    /// node has the key of `validator`, if any.
    fn create(
        &self,
        name: &str,
        rpc: SocketAddrV4,
        validator: Option<usize>,
        validators: usize,
        seeds: &[Ipv4Addr],
    ) -> String;

    /// Returns shell text that runs a node without an agent, in the foreground.
    fn run(&self, name: &str) -> String;

    /// Returns shell text that stops a validator's consensus and leaves its process running. A restart
    /// undoes that. The process writes to `log`.
    fn stop_consensus(&self, name: &str, pid: u32, log: &str) -> String;

    /// Returns shell text that undoes [`Self::stop_consensus`].
    fn resume_consensus(&self, pid: u32) -> String;

    /// Returns the JSON-RPC request for a node's height.
    fn height_request(&self) -> Value;

    /// Reads the height from the `result` of that request.
    fn height(&self, result: &Value) -> Option<u64>;

    /// Returns the JSON-RPC request whose `result` identifies the block at `height`.
    fn block_request(&self, height: u64) -> Value;

    /// Carries the messages between validators that are cut off from each other, and loses some.
    fn lose_messages(&self, links: Vec<UnixStream>, height: u64, span: Duration) -> io::Result<()>;

    /// Carries the messages between all validators, in their order, which are cut off from each other.
    /// It loses those of one round that leave them in a deadlock between two views.
    fn split(&self, links: Vec<UnixStream>, height: u64) -> io::Result<()>;

    /// Sends two conflicting votes of `validator`, and waits until a node passes both on.
    fn sign_twice(&self, links: Vec<UnixStream>, height: u64, validator: usize) -> io::Result<()>;
}
