//! Silent and slow callers are disconnected in time to free their permits.

use std::net::SocketAddr;
use std::time::Duration;

use quorate_platform::identity::Role;
use quorate_platform::tls::TlsMaterial;
use quorate_tests::wait;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::{Instant, sleep, timeout};

use crate::bad_input::raw::{tcp, tls};
use crate::bad_input::site::{Site, WITHIN};

/// The delay between two bytes of a slow caller.
const DRIP: Duration = Duration::from_millis(500);
/// The longest of the limits below, and as much again for a busy machine.
const LET_GO_WITHIN: Duration = Duration::from_secs(45);

/// Sends `bytes` one by one, the last one again and again, until the other end closes; how long it took.
async fn drips(mut stream: impl AsyncRead + AsyncWrite + Unpin, bytes: &[u8]) -> Option<Duration> {
    let begun = Instant::now();
    let mut next = 0;
    let mut heard = [0; 1_024];
    while begun.elapsed() < LET_GO_WITHIN {
        if let Some(byte) = bytes.get(next).or(bytes.last()) {
            next += 1;
            if stream.write_all(&[*byte]).await.is_err() || stream.flush().await.is_err() {
                return Some(begun.elapsed());
            }
        }
        if let Ok(Ok(0) | Err(_)) = timeout(DRIP, stream.read(&mut heard)).await {
            return Some(begun.elapsed());
        }
    }
    None
}

/// Says something at once, then nothing.
async fn stops(mut stream: impl AsyncRead + AsyncWrite + Unpin, said: &[u8]) -> Option<Duration> {
    stream.write_all(said).await.ok()?;
    stream.flush().await.ok()?;
    drips(stream, b"").await
}

/// Regression: a partial HTTP/2 preface held a connection for ten minutes.
#[tokio::test(flavor = "multi_thread")]
async fn silent_and_slow_connections_are_closed() {
    let mut site = Site::begin().await;
    let reader = site.issue(Role::Reader, "silent");
    let door = site.door();
    let h2 = async || tls(&reader, b"h2", door).await.expect("a connection");
    let http = async || tls(&reader, b"http/1.1", door).await.expect("a connection");
    let raw = async || tcp(door.1).await.expect("a connection");
    // A ClientHello that announces 16 KiB.
    let hello = [0x16, 3, 1, 0x3f, 0xff, 1];
    let settings = [b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", &[0, 0, 0, 4, 0, 0, 0, 0, 0][..]].concat();
    let (nothing, slow_hello, silent, half, mute, slow_head) = tokio::join!(
        async { stops(raw().await, b"").await },
        async { drips(raw().await, &hello).await },
        async { stops(h2().await, b"").await },
        async { stops(h2().await, b"PRI * HTTP/2.0\r\n\r\nSM").await },
        // Greets, and then answers no PING.
        async { stops(h2().await, &settings).await },
        async { drips(http().await, b"GET /livez HTTP/1.1\r\nx: ").await },
    );
    let rows = [
        ("a connection without TLS", nothing),
        ("a ClientHello byte by byte", slow_hello),
        ("TLS and not a byte", silent),
        ("HTTP/2's preface but for its end", half),
        ("HTTP/2 that answers no PING", mute),
        ("a head of HTTP/1 byte by byte", slow_head),
    ];
    for (what, took) in rows {
        let took = took.unwrap_or_else(|| panic!("{what}: still open after {LET_GO_WITHIN:?}"));
        println!("{what}: let go after {took:.1?}");
    }
    site.is_well().await;
}

/// Takes every place it can get at `to`, and takes it again as soon as it is let go.
async fn crowds(to: SocketAddr) {
    let mut places = tokio::task::JoinSet::new();
    for _ in 0..600 {
        places.spawn(async move {
            loop {
                match tcp(to).await {
                    Ok(mut stream) => drop(stream.read(&mut [0]).await),
                    Err(_) => sleep(DRIP).await,
                }
                // Refused at once: no hot loop of its own.
                sleep(Duration::from_millis(20)).await;
            }
        });
    }
    while places.join_next().await.is_some() {}
}

/// Regression: unauthenticated connections to the peer port kept a restarted coordinator out.
#[tokio::test(flavor = "multi_thread")]
async fn one_address_cannot_exhaust_the_connection_limit() {
    let mut site = Site::begin().await;
    let ids = site.deployment.coordinators.keys().copied();
    let mut doors: Vec<SocketAddr> = ids.map(|id| peers_port(&site, id)).collect();
    doors.push(site.door().1);
    let crowd: Vec<_> = doors.into_iter().map(|to| tokio::spawn(crowds(to))).collect();
    // A coordinator that starts again needs new connections to the others, and they to it.
    let other = *site.deployment.coordinators.keys().find(|id| **id != site.leader).expect("one");
    let process = &mut site.deployment.coordinators.get_mut(&other).expect("it").process;
    process.kill();
    process.start();
    site.is_well().await;
    crowd.iter().for_each(tokio::task::JoinHandle::abort);
}

/// The port for coordinators follows the public one.
pub(crate) fn peers_port(site: &Site, id: u64) -> SocketAddr {
    let address = &site.deployment.coordinators[&id].endpoint.address;
    let public: SocketAddr = address.parse().expect("an address");
    SocketAddr::new(public.ip(), public.port() + 1)
}

/// Whether the other end closes, however politely it is asked to stay.
async fn is_let_go(material: &TlsMaterial, door: (u64, SocketAddr)) -> bool {
    let stream = tls(material, b"h2", door).await.expect("a connection");
    let (client, connection) = h2::client::handshake(stream).await.expect("HTTP/2");
    // The client of the library answers every PING.
    let ended = timeout(WITHIN, connection).await.is_ok();
    drop(client);
    ended
}

#[tokio::test(flavor = "multi_thread")]
async fn the_peer_port_disconnects_non_coordinators() {
    let mut site = Site::begin().await;
    let door = (site.leader, peers_port(&site, site.leader));
    for role in [Role::Agent, Role::Operator, Role::Reader] {
        assert!(is_let_go(&site.issue(role, "guest"), door).await, "{role} stays");
    }
    let what = "the quorum goes on meanwhile";
    wait::until(what, WITHIN, async || (site.status().await.leader_id > 0).then_some(())).await;
    site.is_well().await;
}
