//! A peer of several nodes at once. It fetches what they announce, and passes every block on.

use std::collections::HashSet;
use std::io::{self, Read as _, Write as _};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use super::MAGIC;

const VERSION: u8 = 0x00;
const VERACK: u8 = 0x01;
const PING: u8 = 0x18;
const PONG: u8 = 0x19;
const INVENTORY: u8 = 0x27;
const GET_DATA: u8 = 0x28;
const GET_BLOCKS_BY_INDEX: u8 = 0x29;
/// These two are commands, and also the types of an inventory.
const BLOCK: u8 = 0x2c;
const EXTENSIBLE: u8 = 0x2e;
/// One capability: a full node at height 0, which no node waits for.
const CAPABILITIES: [u8; 6] = [1, 0x10, 0, 0, 0, 0];
/// The first byte of a length that has two more.
const LONG: u8 = 0xfd;
/// The start of a consensus payload.
pub(super) const CATEGORY: &[u8] = b"\x04dBFT";
/// The place of the height in a block.
const HEIGHT_AT: usize = 84;
/// The time limit of a handshake's read, and of a write.
const PATIENCE: Duration = Duration::from_secs(10);

/// Returns `bytes` after their length. Nothing longer than 64 KiB is read or made here.
pub(super) fn sized(bytes: &[u8]) -> Vec<u8> {
    let [low, high, ..] = bytes.len().to_le_bytes();
    let length = if bytes.len() < usize::from(LONG) { vec![low] } else { vec![LONG, low, high] };
    [length.as_slice(), bytes].concat()
}

/// Returns what follows a length or a count.
fn after_length(bytes: &[u8]) -> Option<&[u8]> {
    bytes.get(if *bytes.first()? == LONG { 3 } else { 1 }..)
}

struct Frame {
    command: u8,
    body: Vec<u8>,
}

/// Reads the next frame that is not compressed. On a chain without transactions only a large
/// `RecoveryMessage` is, and that is lost.
fn read_frame(mut link: &UnixStream) -> io::Result<Frame> {
    loop {
        let mut head = [0; 3];
        link.read_exact(&mut head)?;
        let [flags, command, first] = head;
        let mut length = [first, 0];
        if first > LONG {
            return Err(io::Error::other("a node sent a message of more than 64 KiB"));
        }
        if first == LONG {
            link.read_exact(&mut length)?;
        }
        let mut body = vec![0; usize::from(u16::from_le_bytes(length))];
        link.read_exact(&mut body)?;
        if flags == 0 {
            return Ok(Frame { command, body });
        }
    }
}

fn write_frame(mut link: &UnixStream, command: u8, body: &[u8]) -> io::Result<()> {
    link.write_all(&[vec![0, command], sized(body)].concat())
}

/// Shakes hands, and asks for the blocks above `height`.
fn greet(link: &UnixStream, height: u32) -> io::Result<()> {
    link.set_read_timeout(Some(PATIENCE))?;
    link.set_write_timeout(Some(PATIENCE))?;
    // The protocol's version and the time are 0, and the last number tells peers apart.
    let numbers = [MAGIC, 0, 0, fastrand::u32(..)].into_iter().flat_map(u32::to_le_bytes);
    let version: Vec<u8> = numbers.chain(sized(b"/quorate-test/")).chain(CAPABILITIES).collect();
    for (command, body) in [(VERSION, version), (VERACK, Vec::new())] {
        write_frame(link, command, &body)?;
        if read_frame(link)?.command != command {
            return Err(io::Error::other("it answered out of turn"));
        }
    }
    link.set_read_timeout(None)?;
    let range = [&height.saturating_add(1).to_le_bytes()[..], &(-1_i16).to_le_bytes()[..]].concat();
    write_frame(link, GET_BLOCKS_BY_INDEX, &range)
}

/// A dBFT message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Message {
    pub kind: u8,
    pub height: u32,
    pub sender: usize,
    pub view: u8,
    /// The signed payload that holds it.
    pub payload: Vec<u8>,
}

impl Message {
    pub(super) fn parse(payload: &[u8]) -> Option<Self> {
        // Two heights and the sender's script hash come before the message.
        let message = after_length(payload.strip_prefix(CATEGORY)?.get(4 + 4 + 20..)?)?;
        let [kind, height @ .., sender, view] = *message.first_chunk::<7>()?;
        let (height, sender) = (u32::from_le_bytes(height), usize::from(sender));
        Some(Self { kind, height, sender, view, payload: payload.to_vec() })
    }
}

/// Something that the hub has not seen before.
pub(super) enum News {
    Block,
    Message(Message),
}

pub(super) struct Hub {
    links: Vec<UnixStream>,
    /// The frames of all nodes, each with the number of its link.
    frames: Receiver<(usize, Frame)>,
    asked: HashSet<Vec<u8>>,
    /// Whether every link has ended.
    is_alone: bool,
    /// The height of the newest block.
    pub height: u32,
}

impl Hub {
    /// Becomes a peer on each of `links`. The lowest node has `height`.
    pub(super) fn open(links: Vec<UnixStream>, height: u64) -> io::Result<Self> {
        let height = u32::try_from(height).map_err(io::Error::other)?;
        let (sender, frames) = mpsc::sync_channel(1_024);
        let hub = Self { links, frames, asked: HashSet::new(), is_alone: false, height };
        for (at, link) in hub.links.iter().enumerate() {
            let failed = |why| io::Error::other(format!("a node refused the handshake: {why}"));
            greet(link, height).map_err(failed)?;
            let (link, sender) = (link.try_clone()?, sender.clone());
            thread::Builder::new().spawn(move || {
                let mut frames = std::iter::from_fn(|| read_frame(&link).ok());
                frames.all(|frame| sender.send((at, frame)).is_ok())
            })?;
        }
        Ok(hub)
    }

    pub(super) fn nodes(&self) -> usize {
        self.links.len()
    }

    /// Sends a consensus payload to one node.
    pub(super) fn deliver(&self, to: usize, payload: &[u8]) {
        self.send(to, EXTENSIBLE, payload);
    }

    fn send(&self, to: usize, command: u8, body: &[u8]) {
        // A node that has been restarted misses it, like any other lost message.
        drop(write_frame(&self.links[to], command, body));
    }

    /// Serves the nodes until there is news, or until `end`.
    pub(super) fn receive(&mut self, end: Instant) -> Option<News> {
        loop {
            let left = end.checked_duration_since(Instant::now())?;
            let received = self.frames.recv_timeout(left);
            self.is_alone = matches!(received, Err(RecvTimeoutError::Disconnected));
            let (from, frame) = received.ok()?;
            if let Some(news) = self.handle(from, &frame) {
                return Some(news);
            }
        }
    }

    /// Fails if [`Self::receive`] has returned early, because no node is connected any more.
    pub(super) fn check_links(&self) -> io::Result<()> {
        if self.is_alone { Err(io::Error::other("every node has closed its link")) } else { Ok(()) }
    }

    fn handle(&mut self, from: usize, frame: &Frame) -> Option<News> {
        let body = frame.body.as_slice();
        match frame.command {
            PING => self.send(from, PONG, &[&[0_u8; 4][..], body.get(4..)?].concat()),
            INVENTORY => {
                let (kind, list) = body.split_first()?;
                for hash in after_length(list)?.as_chunks::<32>().0 {
                    if matches!(*kind, BLOCK | EXTENSIBLE) && self.asked.insert(hash.to_vec()) {
                        self.send(from, GET_DATA, &[&[*kind, 1][..], hash].concat());
                    }
                }
            }
            // A node drops a round's messages with its block, often before the others have them all.
            BLOCK => {
                (0..self.nodes()).for_each(|to| self.send(to, BLOCK, body));
                let height = u32::from_le_bytes(*body.get(HEIGHT_AT..)?.first_chunk::<4>()?);
                if height > self.height {
                    self.height = height;
                    return Some(News::Block);
                }
            }
            EXTENSIBLE => return Message::parse(body).map(News::Message),
            _ => {}
        }
        None
    }
}

impl Drop for Hub {
    fn drop(&mut self) {
        // This also ends the threads that read.
        for link in &self.links {
            drop(link.shutdown(Shutdown::Both));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_of_any_length_is_read_back_and_a_compressed_one_is_passed_over() {
        let (near, far) = UnixStream::pair().unwrap();
        for length in [0, 252, 253, 1_000] {
            (&near).write_all(&[1, EXTENSIBLE, 2, 7, 7]).unwrap();
            write_frame(&near, BLOCK, &vec![9; length]).unwrap();
            let frame = read_frame(&far).unwrap();
            assert_eq!((frame.command, frame.body), (BLOCK, vec![9; length]));
        }
        (&near).write_all(&[0, BLOCK, 0xfe]).unwrap();
        assert!(read_frame(&far).is_err());
    }
}
