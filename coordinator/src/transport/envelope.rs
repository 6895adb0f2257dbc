//! The envelope of peer messages: sender, receiver and log, checked before the body is read.

use prost::bytes::Bytes;
use quorate_attest::id::Origin;
use quorate_proto::pb::raft::v1::{Envelope, Message};
use quorate_store::codec::{self, CodecError, Record};

use super::peer_clocks::PeerClocks;
use crate::runtime::clock::Clock;

/// Version of the codec whose bytes travel in a message's body.
pub(crate) const CODEC: u32 = codec::VERSION as u32;

/// The reason why a peer's message is refused before openraft sees it.
#[derive(Debug, thiserror::Error)]
pub enum EnvelopeRefused {
    /// The message has no envelope.
    #[error("the message has no envelope")]
    Missing,
    /// It belongs to another log: another network, or a lineage before or after a recovery.
    #[error("the message is for the log {have}, this is {want}")]
    Origin {
        /// The message's origin.
        have: String,
        /// Our origin.
        want: String,
    },
    /// It is for another coordinator: an address is wrong.
    #[error("the message is for coordinator {have}, this is {want}")]
    To {
        /// The message's receiver.
        have: u64,
        /// This coordinator.
        want: u64,
    },
    /// The certificate belongs to another coordinator than the message.
    #[error("the message is from coordinator {have}, its certificate from {want}")]
    From {
        /// The message's sender.
        have: u64,
        /// The certificate's coordinator.
        want: u64,
    },
    /// The body was written by another version of the codec.
    #[error("the body uses codec {have}, this coordinator reads {CODEC}")]
    Codec {
        /// The message's codec version.
        have: u32,
    },
    /// Its term lies further ahead than elections can have come.
    #[error("term {have} cannot have been reached by elections since term {own}")]
    Term {
        /// The message's term.
        have: u64,
        /// The highest term this coordinator knows.
        own: u64,
    },
    /// The body does not decode, or holds what Raft cannot have sent.
    #[error("the body is refused: {0}")]
    Body(#[from] CodecError),
}

impl EnvelopeRefused {
    /// Returns a label for metrics.
    pub fn label(&self) -> &'static str {
        match self {
            Self::Missing => "envelope",
            Self::Origin { .. } => "origin",
            Self::To { .. } => "to",
            Self::From { .. } => "from",
            Self::Codec { .. } => "codec",
            Self::Term { .. } => "term",
            Self::Body(_) => "body",
        }
    }
}

/// This coordinator's end of peer messaging, which seals and checks envelopes.
#[derive(Debug, Clone)]
pub struct EnvelopeContext {
    origin: Origin,
    origin_text: String,
    own: u64,
    clock: Clock,
    clocks: PeerClocks,
}

impl EnvelopeContext {
    /// Creates the context of coordinator `own` in the log `origin`.
    pub fn new(origin: Origin, own: u64, clock: Clock) -> Self {
        let clocks = PeerClocks::default();
        Self { origin_text: origin.to_string(), origin, own, clock, clocks }
    }

    /// Returns the log.
    pub fn origin(&self) -> &Origin {
        &self.origin
    }

    /// This coordinator.
    pub fn own(&self) -> u64 {
        self.own
    }

    /// Returns the peers' clocks.
    pub fn clocks(&self) -> &PeerClocks {
        &self.clocks
    }

    /// Builds an envelope for `to`.
    pub fn envelope(&self, to: u64) -> Envelope {
        Envelope { origin: self.origin_text.clone(), from: self.own, to }
    }

    /// Builds a message for `to`.
    pub fn seal<R: Record>(&self, to: u64, record: &R) -> Message {
        Message { body: Bytes::from(codec::encode(record)), ..self.question(to) }
    }

    /// Builds a message without a body.
    pub fn question(&self, to: u64) -> Message {
        Message {
            origin: self.origin_text.clone(),
            from: self.own,
            to,
            codec: CODEC,
            body: Bytes::new(),
            clock_ms: self.clock.now_ms(),
        }
    }

    /// Checks and decodes a message from the authenticated `peer`.
    pub fn open<R: Record>(&self, peer: u64, message: &Message) -> Result<R, EnvelopeRefused> {
        self.check_message(peer, message)?;
        Ok(codec::decode(&message.body)?)
    }

    /// Checks everything of a message but its body, and notes its sender's clock.
    pub(crate) fn check_message(
        &self,
        peer: u64,
        message: &Message,
    ) -> Result<(), EnvelopeRefused> {
        self.check(peer, &message.origin, message.from, message.to)?;
        self.check_codec(message.codec)?;
        self.clocks.note(peer, message.clock_ms);
        Ok(())
    }

    /// Checks an envelope from the authenticated `peer`.
    pub(crate) fn check_envelope(
        &self,
        peer: u64,
        envelope: Option<&Envelope>,
    ) -> Result<(), EnvelopeRefused> {
        let envelope = envelope.ok_or(EnvelopeRefused::Missing)?;
        self.check(peer, &envelope.origin, envelope.from, envelope.to)
    }

    /// Refuses bytes of another codec version.
    pub(crate) fn check_codec(&self, have: u32) -> Result<(), EnvelopeRefused> {
        if have == CODEC { Ok(()) } else { Err(EnvelopeRefused::Codec { have }) }
    }

    fn check(&self, peer: u64, origin: &str, from: u64, to: u64) -> Result<(), EnvelopeRefused> {
        if origin != self.origin_text {
            let want = self.origin_text.clone();
            return Err(EnvelopeRefused::Origin { have: origin.to_owned(), want });
        }
        if to != self.own {
            return Err(EnvelopeRefused::To { have: to, want: self.own });
        }
        if from != peer {
            return Err(EnvelopeRefused::From { have: from, want: peer });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use quorate_store::{LogId, codec::ReadLogId};

    use super::*;

    fn envelopes(own: u64, salt: u8) -> EnvelopeContext {
        let hex = format!("{salt:02x}").repeat(16);
        EnvelopeContext::new(
            format!("quorate.test/net/1-{hex}").parse().unwrap(),
            own,
            Clock::system(),
        )
    }

    fn message() -> Message {
        let read = ReadLogId::from_log_id(LogId::new_term_index(3, 7));
        envelopes(1, 0xaa).seal(2, &read)
    }

    #[test]
    fn an_envelope_with_the_right_sender_and_recipient_opens() {
        let read: ReadLogId = envelopes(2, 0xaa).open(1, &message()).unwrap();
        assert_eq!(read.index(), 7);
    }

    #[test]
    fn an_envelope_with_a_wrong_header_is_refused_before_its_body_is_read() {
        let open = |envelopes: &EnvelopeContext, peer, message: &Message| {
            envelopes.open::<ReadLogId>(peer, message).unwrap_err()
        };
        let recovered = open(&envelopes(2, 0xbb), 1, &message());
        assert!(matches!(recovered, EnvelopeRefused::Origin { .. }), "an old lineage");
        assert!(matches!(
            open(&envelopes(3, 0xaa), 1, &message()),
            EnvelopeRefused::To { have: 2, .. }
        ));
        let claimed = open(&envelopes(2, 0xaa), 7, &message());
        assert!(matches!(claimed, EnvelopeRefused::From { have: 1, want: 7 }));
        let newer = Message { codec: CODEC + 1, ..message() };
        assert!(matches!(open(&envelopes(2, 0xaa), 1, &newer), EnvelopeRefused::Codec { .. }));
        let torn = Message { body: message().body.slice(..5), ..message() };
        assert!(matches!(open(&envelopes(2, 0xaa), 1, &torn), EnvelopeRefused::Body(_)));
        let huge = Message { body: Bytes::from(vec![0xff; 64]), ..message() };
        assert!(matches!(open(&envelopes(2, 0xaa), 1, &huge), EnvelopeRefused::Body(_)));
    }
}
