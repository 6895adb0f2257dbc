//! Free ports for a deployment.
//!
//! A killed process must find its port free again, so ports come from below the range that the
//! kernel hands out to outgoing connections. No two blocks of a process overlap, and each process
//! starts at a port that depends on its id. Processes also reserve their ports against each other, because
//! those of a deployment in a power cut look free.
//!
//! A test that expects a refused connection takes its port from here too, and ends its listener with
//! [`close`] or a [`Closer`]. Dropping a listener is not enough: while another test starts a program, the
//! child holds a copy of every socket, and the port goes on answering until that child's `exec`.

use std::net::{Ipv4Addr, Shutdown, TcpStream};
use std::ops::Range;
use std::os::fd::AsFd;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};

use tokio::net::TcpSocket;

/// The first port that is tried.
const LOWEST: u16 = 20_000;
/// Below the kernel's range for outgoing connections, 32768.
const HIGHEST: u16 = 32_000;
/// The ports in one reservation, which costs a file descriptor.
const GROUP: u16 = 100;

/// The number of ports that this process has tried so far.
static TAKEN: AtomicU32 = AtomicU32::new(0);

/// The first of `count` free ports in a row.
#[must_use]
pub fn block(count: u16) -> u16 {
    let start = std::process::id().wrapping_mul(64);
    let next = || start.wrapping_add(TAKEN.fetch_add(count.into(), Ordering::Relaxed));
    let find = |is_usable: fn(u16) -> bool| {
        // Rounded down, a failed search would end inside the last block, and the next would overlap it.
        (0..(HIGHEST - LOWEST).div_ceil(count))
            .map(|_| ports_at(next(), count))
            .find(|ports| ports.end <= HIGHEST && ports.clone().all(is_usable))
    };
    find(|port| reserve(port) && is_free(port))
        // A long run of tests may have reserved every group.
        .or_else(|| find(is_free))
        .unwrap_or_else(|| panic!("no {count} free ports in a row between {LOWEST} and {HIGHEST}"))
        .start
}

/// Returns an address on which nothing listens, and which no other test gets.
#[must_use]
pub fn address() -> std::net::SocketAddr {
    (Ipv4Addr::LOCALHOST, block(1)).into()
}

/// Ends a listener in every process that holds a copy of it, once this value is dropped.
#[derive(Debug)]
pub struct Closer(TcpStream);

impl Closer {
    /// Takes a copy of `listener`, which can then move into a server.
    #[must_use]
    pub fn new(listener: &impl AsFd) -> Self {
        Self(listener.as_fd().try_clone_to_owned().expect("a file descriptor").into())
    }
}

impl Drop for Closer {
    fn drop(&mut self) {
        // It fails only if the socket has stopped listening already.
        drop(self.0.shutdown(Shutdown::Read));
    }
}

/// Makes the port of `listener` refuse connections from now on.
pub fn close(listener: impl AsFd) {
    drop(Closer::new(&listener));
}

/// A position maps to the same port whatever `count` is, or blocks of different sizes would overlap
/// once the position has wrapped around.
fn ports_at(position: u32, count: u16) -> Range<u16> {
    let offset = position % u32::from(HIGHEST - LOWEST);
    let first = LOWEST + u16::try_from(offset).expect("an offset within the range");
    first..first + count
}

/// Reserves the group of `port` until this process ends. Returns false if another process came first.
fn reserve(port: u16) -> bool {
    static HELD: [OnceLock<Option<UnixDatagram>>; (HIGHEST / GROUP) as usize] =
        [const { OnceLock::new() }; _];
    HELD[usize::from(port / GROUP)].get_or_init(|| lock(port / GROUP)).is_some()
}

/// An abstract socket's name belongs to one network namespace, as a port does.
fn lock(group: u16) -> Option<UnixDatagram> {
    let name = SocketAddr::from_abstract_name(format!("quorate-test-ports-{group}")).ok()?;
    UnixDatagram::bind_addr(&name).ok()
}

/// It binds without listening, so that no child can inherit a socket that answers.
fn is_free(port: u16) -> bool {
    let bind = |socket: TcpSocket| {
        socket.set_reuseaddr(true)?;
        socket.bind((Ipv4Addr::LOCALHOST, port).into())
    };
    TcpSocket::new_v4().and_then(bind).is_ok()
}

#[test]
fn a_closed_port_refuses_although_a_copy_of_its_listener_lives() {
    let address = address();
    let listener = std::net::TcpListener::bind(address).expect("a port");
    let inherited = listener.try_clone().expect("a copy");
    assert!(!is_free(address.port()) && TcpStream::connect(address).is_ok());
    close(listener);
    assert!(TcpStream::connect(address).is_err());
    std::net::TcpListener::bind(address).expect("the port can be used again");
    drop(inherited);
}

#[test]
fn a_block_stays_reserved_while_nothing_listens() {
    let first = block(3);
    assert!(lock(first / GROUP).is_none() && lock((first + 2) / GROUP).is_none());
}

#[test]
fn consecutive_blocks_of_different_sizes_are_disjoint_after_a_wrap() {
    let wrapped = u32::from(HIGHEST - LOWEST) + 100;
    assert_eq!(ports_at(wrapped, 40).end, ports_at(wrapped + 40, 3).start);
}
