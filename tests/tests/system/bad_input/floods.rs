//! Floods of frames on one connection. The sender is disconnected or throttled, memory stays bounded, and other clients
//! are served.

use std::time::Duration;

use quorate_platform::identity::Role;
use quorate_tests::process::Memory;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, ReadHalf, WriteHalf, split};
use tokio::time::{Instant, timeout};

use crate::bad_input::raw::{TlsConnection, tls};
use crate::bad_input::site::Site;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// A flood ends here, whatever it has reached.
const FLOOD_FOR: Duration = Duration::from_secs(5);
/// A server that says nothing for so long has no more to say.
const QUIET: Duration = Duration::from_secs(3);
/// The memory that a flood may cost a coordinator: a filled page cache and a few buffers.
const GROWTH_BYTES_MAX: u64 = 16 * 1024 * 1024;

const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const CONTINUATION: u8 = 9;
const END_HEADERS: u8 = 4;

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).expect("a small frame").to_be_bytes();
    let mut bytes = length[1..].to_vec();
    bytes.extend([kind, flags]);
    bytes.extend(stream.to_be_bytes());
    bytes.extend(payload);
    bytes
}

/// The header block of a call, without any table: `POST`, `https`, path, authority, gRPC.
fn call(path: &str) -> Vec<u8> {
    let text = |bytes: &mut Vec<u8>, text: &str| {
        bytes.push(u8::try_from(text.len()).expect("a short one"));
        bytes.extend(text.as_bytes());
    };
    let mut block = vec![0x83, 0x87, 0x04];
    text(&mut block, path);
    block.push(0x01);
    text(&mut block, "coordinator");
    block.extend([0x0f, 0x10]);
    text(&mut block, "application/grpc");
    block
}

/// The server's frames until it closed the connection or fell silent.
#[derive(Debug, Default)]
struct ServerFrames {
    /// Streams that were refused, or answered with whatever.
    refused: usize,
    answered: usize,
    goaway: Option<u32>,
    closed: bool,
}

async fn listen(mut from: ReadHalf<TlsConnection>) -> ServerFrames {
    let mut heard = ServerFrames::default();
    loop {
        let mut head = [0; 9];
        match timeout(QUIET, from.read_exact(&mut head)).await {
            Err(_) => return heard,
            Ok(Err(_)) => {
                heard.closed = true;
                return heard;
            }
            Ok(Ok(_)) => {}
        }
        let length = u32::from_be_bytes([0, head[0], head[1], head[2]]);
        let mut payload = vec![0; length as usize];
        if from.read_exact(&mut payload).await.is_err() {
            heard.closed = true;
            return heard;
        }
        match head[3] {
            HEADERS => heard.answered += 1,
            RST_STREAM => heard.refused += 1,
            GOAWAY => {
                heard.goaway = payload
                    .get(4..8)
                    .map(|code| u32::from_be_bytes(code.try_into().expect("four bytes")));
            }
            _ => {}
        }
    }
}

/// Sends `wave` after `wave` until the server has had enough or the time is over; how many it took.
async fn pour(
    mut to: WriteHalf<TlsConnection>,
    mut wave: impl FnMut(u32) -> Option<Vec<u8>>,
) -> u32 {
    let end = Instant::now() + FLOOD_FOR;
    for at in 0.. {
        let Some(bytes) = wave(at) else {
            // Buffered bytes were never sent. The server may have closed by now.
            drop(timeout(FLOOD_FOR, to.flush()).await);
            return at;
        };
        let sent = timeout(end.saturating_duration_since(Instant::now()), to.write_all(&bytes));
        if !matches!(sent.await, Ok(Ok(()))) {
            return at;
        }
    }
    u32::MAX
}

/// One flood: how it is called, its waves, and what it must have cost the sender.
struct Flood {
    what: &'static str,
    wave: fn(u32) -> Option<Vec<u8>>,
    cost: Cost,
}

enum Cost {
    /// The connection.
    Connection,
    /// All streams but so many, which are still open; the connection, if the server likes.
    StreamsBut(usize),
    /// Its own time.
    Nothing,
}

/// Stream numbers of a client are odd.
fn stream(at: u32) -> u32 {
    2 * at + 1
}

const FLOODS: &[Flood] = &[
    Flood {
        what: "100,000 streams that are reset as soon as they are opened",
        wave: |at| {
            (at < 100_000).then(|| {
                let open =
                    frame(HEADERS, END_HEADERS, stream(at), &call("/quorate.v1.Status/GetStatus"));
                [open, frame(RST_STREAM, 0, stream(at), &8_u32.to_be_bytes())].concat()
            })
        },
        cost: Cost::Connection,
    },
    Flood {
        what: "20,000 streams that never end",
        wave: |at| {
            let block = call("/quorate.v1.Status/GetStatus");
            (at < 20_000).then(|| frame(HEADERS, END_HEADERS, stream(at), &block))
        },
        cost: Cost::StreamsBut(64),
    },
    Flood {
        what: "a header block that is continued for ever",
        wave: |at| match at {
            0 => Some(frame(HEADERS, 0, 1, &call("/quorate.v1.Status/GetStatus"))),
            _ => (at < 10_000).then(|| {
                let mut filler = vec![0x00, 0x01, b'x', 0x7f, 0x81, 0x7e];
                filler.resize(6 + 127 + 0x3f01, b'y');
                frame(CONTINUATION, 0, 1, &filler[..16_384.min(filler.len())])
            }),
        },
        cost: Cost::Connection,
    },
    Flood {
        what: "100,000 empty continuations",
        wave: |at| match at {
            0 => Some(frame(HEADERS, 0, 1, &call("/quorate.v1.Status/GetStatus"))),
            _ => (at < 100_000).then(|| frame(CONTINUATION, 0, 1, b"")),
        },
        cost: Cost::Connection,
    },
    Flood {
        what: "SETTINGS, 4 million of them",
        wave: |at| (at < 1_000).then(|| frame(SETTINGS, 0, 0, b"").repeat(4_000)),
        cost: Cost::Nothing,
    },
    Flood {
        what: "PING, 4 million of them",
        wave: |at| (at < 1_000).then(|| frame(PING, 0, 0, &[7; 8]).repeat(4_000)),
        cost: Cost::Nothing,
    },
];

#[tokio::test(flavor = "multi_thread")]
async fn a_flood_closes_only_its_senders_connection() {
    let mut site = Site::begin().await;
    let attacker = site.issue(Role::Reader, "flood");
    let pid = site.deployment.coordinators[&site.leader].process.pid().expect("it runs");
    for flood in FLOODS {
        let resident = Memory::of(pid).expect("it runs").rss_bytes;
        let mut connection = tls(&attacker, b"h2", site.door()).await.expect("a connection");
        connection.write_all(&[PREFACE, &frame(SETTINGS, 0, 0, b"")].concat()).await.expect("it");
        let (from, to) = split(connection);
        let listening = tokio::spawn(listen(from));
        let poured = pour(to, flood.wave).await;
        // Another client is served during the flood.
        site.status().await;
        let heard = listening.await.expect("the listener");
        let what = flood.what;
        let grown = Memory::of(pid).expect("it runs").rss_bytes.saturating_sub(resident);
        println!("{what}: {poured} waves, {heard:?}, {} KiB more", grown / 1024);
        assert!(grown < GROWTH_BYTES_MAX, "{what}: {grown} bytes more");
        let is_over = heard.closed || heard.goaway.is_some();
        let has_cost = match flood.cost {
            Cost::Connection => is_over,
            Cost::StreamsBut(few) => {
                is_over || heard.refused + heard.answered + few >= poured as usize
            }
            Cost::Nothing => true,
        };
        assert!(has_cost, "{what}: {heard:?}");
    }
    site.is_well().await;
}
