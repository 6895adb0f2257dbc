//! Proxies in front of the validators, which can split one round between two views.
//!
//! The primaries of the next f + 1 views get only the responses of view 0, so that nobody has a prepare
//! quorum and all ask for a view change. The others get enough of these requests, and go to view 1. Then
//! the proposal reaches the first group, which commits in view 0. Nothing is forged or sent twice.

use std::io::{self, BufReader};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::thread;

use super::wire::{EXTENSIBLE, Frame, VERSION};

const PREPARE_REQUEST: u8 = 0x20;
const PREPARE_RESPONSE: u8 = 0x21;
const RECOVERY_REQUEST: u8 = 0x40;
/// The place of a proposal's number of transactions in its message.
const TRANSACTIONS_AT: usize = 7 + 4 + 32 + 8 + 8;

#[derive(Debug, Default)]
pub(super) struct Proxies {
    /// The port of each validator's proxy, which that validator announces.
    ports: Vec<u16>,
    /// The first block that may be split; 0 while nothing is lost.
    first: AtomicU64,
    needs_transaction: AtomicBool,
    /// The block that is being split, or 0.
    block: AtomicU64,
    passes_proposal: AtomicBool,
}

impl Proxies {
    /// Starts a proxy on loopback for each pair of its port and a validator's address.
    pub(super) fn start(routes: Vec<(u16, String)>) -> Arc<Self> {
        let ports = routes.iter().map(|(port, _)| *port).collect();
        let proxies = Arc::new(Self { ports, ..Self::default() });
        for (at, (port, address)) in routes.into_iter().enumerate() {
            let server = TcpListener::bind(("127.0.0.1", port)).expect("a free port");
            let proxies = Arc::clone(&proxies);
            thread::spawn(move || {
                for caller in server.incoming().flatten() {
                    // A validator that is down closes the caller's connection.
                    let _down = proxies.connect(caller, at, &address);
                }
            });
        }
        proxies
    }

    /// Splits the first round from the block `first` on whose proposal qualifies.
    pub(super) fn arm(&self, first: u64, needs_transaction: bool) {
        self.needs_transaction.store(needs_transaction, SeqCst);
        self.first.store(first, SeqCst);
    }

    pub(super) fn block(&self) -> Option<u64> {
        Some(self.block.load(SeqCst)).filter(|block| *block > 0)
    }

    /// Returns whether validator `at` is among those that stay in view 0 of `block`.
    pub(super) fn stays(&self, block: u64, at: usize) -> bool {
        let count = self.ports.len() as u64;
        (1..=(count - 1) / 3 + 1).any(|view| (at as u64 + view) % count == block % count)
    }

    pub(super) fn pass_proposal(&self) {
        self.passes_proposal.store(true, SeqCst);
    }

    /// Loses nothing from now on.
    pub(super) fn heal(&self) {
        self.first.store(0, SeqCst);
    }

    fn connect(self: &Arc<Self>, caller: TcpStream, at: usize, address: &str) -> io::Result<()> {
        let callee = TcpStream::connect(address)?;
        // A side is known once its version has passed, which is before any payload.
        let ends = Arc::new([AtomicUsize::new(0), AtomicUsize::new(at)]);
        let ways = [(caller.try_clone()?, callee.try_clone()?, 1), (callee, caller, 0)];
        for (from, mut to, side) in ways {
            to.set_nodelay(true)?;
            let (proxies, ends) = (Arc::clone(self), Arc::clone(&ends));
            thread::spawn(move || {
                let _ended = proxies.carry(from, &mut to, &ends, side);
                let _closed = to.shutdown(Shutdown::Both);
            });
        }
        Ok(())
    }

    /// Carries frames to the end `side` of a connection.
    fn carry(
        &self,
        from: TcpStream,
        to: &mut TcpStream,
        ends: &[AtomicUsize; 2],
        side: usize,
    ) -> io::Result<()> {
        let mut from = BufReader::new(from);
        loop {
            let frame = Frame::read(&mut from)?;
            if frame.command == VERSION {
                // After the user agent come the number of capabilities, and the server's with its port.
                let at = 16 + 1 + usize::from(frame.body[16]) + 2;
                let port = u16::from_le_bytes([frame.body[at], frame.body[at + 1]]);
                let sender = self.ports.iter().position(|it| *it == port).expect("a validator");
                ends[1 - side].store(sender, SeqCst);
            }
            if frame.command != EXTENSIBLE || !self.loses(&frame, ends[side].load(SeqCst)) {
                frame.write(to)?;
            }
        }
    }

    fn loses(&self, frame: &Frame, to: usize) -> bool {
        let first = self.first.load(SeqCst);
        if first == 0 {
            return false;
        }
        if frame.is_compressed {
            // Only a recovery message is that long, and it may hold the proposal.
            return self.block().is_some_and(|block| self.stays(block, to));
        }
        // The category, two heights and the sender come before the message's length.
        let message = &frame.body[if frame.body[33] < 0xfd { 34 } else { 36 }..];
        let block = u64::from(u32::from_le_bytes([1, 2, 3, 4].map(|at: usize| message[at])));
        let (kind, view) = (message[0], message[6]);
        if (kind, view) == (PREPARE_REQUEST, 0)
            && block >= first
            && (message[TRANSACTIONS_AT] > 0 || !self.needs_transaction.load(SeqCst))
        {
            let _earlier = self.block.compare_exchange(0, block, SeqCst, SeqCst);
        }
        let passes = matches!(kind, PREPARE_RESPONSE | RECOVERY_REQUEST)
            || (kind == PREPARE_REQUEST && self.passes_proposal.load(SeqCst));
        self.block() == Some(block) && self.stays(block, to) && !(passes && view == 0)
    }
}
