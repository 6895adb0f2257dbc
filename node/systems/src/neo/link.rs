//! One P2P connection to the own node. The agent announces no server, so no node learns of it.

use std::io;
use std::net::SocketAddr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::message::length;

/// The name under which the node lists the connection.
pub(super) const USER_AGENT: &str = "/Quorate/";

const VERSION: u8 = 0x00;
const VERACK: u8 = 0x01;
const PING: u8 = 0x18;
const PONG: u8 = 0x19;
pub(super) const INVENTORY: u8 = 0x27;
pub(super) const GET_DATA: u8 = 0x28;
pub(super) const TRANSACTION: u8 = 0x2b;
/// The command of an extensible payload, and its kind in an inventory.
pub(super) const EXTENSIBLE: u8 = 0x2e;
/// The only capability that is announced. Without it, the node does not repeat its announcements.
const FULL_NODE: u8 = 0x10;
/// The flag of a body that is its size and an LZ4 block.
const COMPRESSED: u8 = 1;

/// The longest body that is read. A consensus message has at most 64 KiB.
const BODY_BYTES_MAX: usize = 128 << 10;
/// The time limit of a handshake, a write, or the rest of a frame.
const IO: Duration = Duration::from_secs(5);
/// The silence after which the node is pinged. After as much again, the connection is dead.
const QUIET: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct Link {
    stream: BufReader<TcpStream>,
    /// The height that the node is told.
    height: u32,
    nonce: u32,
}

impl Link {
    /// Connects and completes the handshake. A proxy may accept a connection to a node that is down.
    pub(super) async fn open(at: &[SocketAddr], magic: u32, height: u32) -> io::Result<Self> {
        let stream = timeout(IO, TcpStream::connect(at)).await??;
        // TCP can connect a socket to itself, which would keep the node from binding its port.
        if stream.local_addr()? == stream.peer_addr()? {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        // A round takes milliseconds, and its payloads are gone afterwards.
        stream.set_nodelay(true)?;
        let mut link = Self { stream: BufReader::new(stream), height, nonce: fastrand::u32(..) };
        let mut version = [magic, 0, now(), link.nonce].map(u32::to_le_bytes).concat();
        version.extend(length(USER_AGENT.len()));
        version.extend(USER_AGENT.as_bytes());
        version.extend([1, FULL_NODE]);
        version.extend(height.to_le_bytes());
        link.send(VERSION, &version).await?;
        link.wait_for(VERSION).await?;
        link.send(VERACK, &[]).await?;
        link.wait_for(VERACK).await?;
        Ok(link)
    }

    pub(super) async fn send(&mut self, command: u8, body: &[u8]) -> io::Result<()> {
        let frame = [[0, command].as_slice(), length(body.len()).as_slice(), body].concat();
        timeout(IO, self.stream.write_all(&frame)).await?
    }

    /// Tells the node another height, and waits until it has taken note.
    pub(super) async fn announce(&mut self, height: u32) -> io::Result<()> {
        self.height = height;
        self.send_height(PING).await?;
        self.wait_for(PONG).await
    }

    /// Returns the next command and its body, which is empty if it is too long or damaged. It answers
    /// pings. After a call was dropped, the link is unusable.
    pub(super) async fn receive(&mut self) -> io::Result<(u8, Vec<u8>)> {
        if !self.becomes_readable().await {
            self.send_height(PING).await?;
            if !self.becomes_readable().await {
                return Err(io::ErrorKind::TimedOut.into());
            }
        }
        let (command, body) = timeout(IO, self.read_frame()).await??;
        if command == PING {
            self.send_height(PONG).await?;
        }
        Ok((command, body))
    }

    async fn becomes_readable(&mut self) -> bool {
        timeout(QUIET, self.stream.fill_buf()).await.is_ok()
    }

    async fn wait_for(&mut self, command: u8) -> io::Result<()> {
        let received = async {
            while self.receive().await?.0 != command {}
            Ok::<(), io::Error>(())
        };
        timeout(IO, received).await?
    }

    async fn send_height(&mut self, command: u8) -> io::Result<()> {
        let body = [self.height, now(), self.nonce].map(u32::to_le_bytes).concat();
        self.send(command, &body).await
    }

    async fn read_frame(&mut self) -> io::Result<(u8, Vec<u8>)> {
        let (flags, command) = (self.stream.read_u8().await?, self.stream.read_u8().await?);
        let size = match self.stream.read_u8().await? {
            0xfd => u64::from(self.stream.read_u16_le().await?),
            0xfe => u64::from(self.stream.read_u32_le().await?),
            0xff => return Err(io::Error::other("it does not speak Neo's P2P protocol")),
            short => u64::from(short),
        };
        let Some(kept) = usize::try_from(size).ok().filter(|it| *it <= BODY_BYTES_MAX) else {
            tokio::io::copy(&mut (&mut self.stream).take(size), &mut tokio::io::sink()).await?;
            return Ok((command, Vec::new()));
        };
        let mut body = vec![0; kept];
        self.stream.read_exact(&mut body).await?;
        if flags & COMPRESSED != 0 {
            body = decompress(&body).unwrap_or_default();
        }
        Ok((command, body))
    }
}

fn decompress(body: &[u8]) -> Option<Vec<u8>> {
    let (size, block) = body.split_first_chunk::<4>()?;
    let size = usize::try_from(u32::from_le_bytes(*size)).ok();
    lz4_flex::block::decompress(block, size.filter(|it| *it <= BODY_BYTES_MAX)?).ok()
}

fn now() -> u32 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u32::try_from(since.as_secs()).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    /// Connects to a FAKE node that sends a handshake and `frames`, and reads until the link closes.
    async fn link_to(frames: &[(u8, u8, Vec<u8>)]) -> Link {
        let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = server.local_addr().unwrap();
        let mut bytes = vec![0, VERSION, 0, 0, VERACK, 0];
        for (flags, command, body) in frames {
            bytes.extend([*flags, *command]);
            bytes.extend(length(body.len()));
            bytes.extend(body);
        }
        drop(tokio::spawn(async move {
            let (mut stream, _) = server.accept().await.unwrap();
            stream.write_all(&bytes).await.unwrap();
            stream.shutdown().await.unwrap();
            let _closed = tokio::io::copy(&mut stream, &mut tokio::io::sink()).await;
        }));
        Link::open(&[address], 7, 0).await.unwrap()
    }

    #[tokio::test]
    async fn long_and_damaged_bodies_are_skipped_and_compressed_ones_are_read() {
        let (text, long) = (vec![7; 5_000], vec![7; BODY_BYTES_MAX + 1]);
        let mut link = link_to(&[
            (0, EXTENSIBLE, long.clone()),
            (COMPRESSED, EXTENSIBLE, lz4_flex::block::compress_prepend_size(&long)),
            (COMPRESSED, EXTENSIBLE, vec![9, 0, 0, 0, 0xff]),
            (COMPRESSED, EXTENSIBLE, lz4_flex::block::compress_prepend_size(&text)),
        ])
        .await;
        for wanted in [Vec::new(), Vec::new(), Vec::new(), text] {
            assert_eq!(link.receive().await.unwrap(), (EXTENSIBLE, wanted));
        }
        assert_eq!(link.receive().await.unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
    }
}
