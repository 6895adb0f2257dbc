//! Just enough of Neo's P2P protocol to pass messages on, and to send some.

use std::io::{self, Read, Write as _};
use std::net::TcpStream;

pub(super) const VERSION: u8 = 0x00;
const VERACK: u8 = 0x01;
const PING: u8 = 0x18;
const PONG: u8 = 0x19;
pub(super) const EXTENSIBLE: u8 = 0x2e;

/// One message.
pub(super) struct Frame {
    pub(super) is_compressed: bool,
    pub(super) command: u8,
    pub(super) body: Vec<u8>,
}

impl Frame {
    pub(super) fn read(from: &mut impl Read) -> io::Result<Self> {
        let mut head = [0; 3];
        from.read_exact(&mut head)?;
        let mut size = [0; 8];
        match head[2] {
            0xfd => from.read_exact(&mut size[..2])?,
            0xfe => from.read_exact(&mut size[..4])?,
            short => size[0] = short,
        }
        let mut body = vec![0; usize::try_from(u64::from_le_bytes(size)).expect("32 bits")];
        from.read_exact(&mut body)?;
        Ok(Self { is_compressed: head[0] != 0, command: head[1], body })
    }

    pub(super) fn write(&self, to: &mut TcpStream) -> io::Result<()> {
        let size = self.body.len().to_le_bytes();
        let mut bytes = vec![u8::from(self.is_compressed), self.command];
        match self.body.len() {
            0..0xfd => bytes.push(size[0]),
            0xfd..=0xffff => bytes.extend([0xfd, size[0], size[1]]),
            _ => bytes.extend([0xfe, size[0], size[1], size[2], size[3]]),
        }
        bytes.extend(&self.body);
        to.write_all(&bytes)
    }
}

/// Connects to the node at `address` as a peer, and returns once it has read the `payloads`.
pub(super) fn send(address: &str, magic: u32, payloads: Vec<Vec<u8>>) -> io::Result<()> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(super::TIMEOUT))?;
    let mut exchange = |command: u8, body: Vec<u8>, answer: Option<u8>| -> io::Result<()> {
        Frame { is_compressed: false, command, body }.write(&mut stream)?;
        while answer.is_some() && Some(Frame::read(&mut stream)?.command) != answer {}
        Ok(())
    };
    // The magic, the version, the time and a nonce; then no user agent and no capability.
    let mut version = [magic, 0, 0, std::process::id()].map(u32::to_le_bytes).concat();
    version.extend([0, 0]);
    exchange(VERSION, version, Some(VERSION))?;
    exchange(VERACK, Vec::new(), Some(VERACK))?;
    for payload in payloads {
        exchange(EXTENSIBLE, payload, None)?;
    }
    exchange(PING, vec![0; 12], Some(PONG))
}
