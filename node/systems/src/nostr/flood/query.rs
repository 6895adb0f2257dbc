//! Reads stored events from a relay (NIP-01), and keeps only what counting them needs.

use quorate_member::transport::HttpAddress;
use serde_json::{Value, json};

use crate::nostr::signature::{id_of, is_signed};
use crate::nostr::{Socket, connect, is_pubkey, receive, send};

/// The most events of one answer. A relay may have a lower limit, and need not say so.
const PAGE: usize = 500;

/// An event without its content. Nothing in it is true unless [`Self::is_signed`].
#[derive(Debug)]
pub(super) struct EventHeader {
    /// Computed from the event's text, so that it covers the author and the date.
    pub(super) id: [u8; 32],
    pub(super) pubkey: String,
    pub(super) created_at: u64,
    sig: String,
}

impl EventHeader {
    fn of(event: &Value) -> Option<Self> {
        let pubkey = event["pubkey"].as_str().filter(|it| is_pubkey(it))?.to_owned();
        let sig = event["sig"].as_str().filter(|it| it.len() == 128)?.to_owned();
        Some(Self { id: id_of(event), pubkey, created_at: event["created_at"].as_u64()?, sig })
    }

    pub(super) fn is_signed(&self) -> bool {
        is_signed(&self.pubkey, &self.id, &self.sig)
    }
}

/// One connection, on which queries run one after the other.
pub(super) struct Queries<'n> {
    socket: Socket,
    sent: u32,
    /// The relay's last `NOTICE`. nostream refuses a query with one, and never ends the answer.
    notice: &'n mut Option<String>,
}

impl<'n> Queries<'n> {
    pub(super) async fn connect(
        relay: &HttpAddress,
        notice: &'n mut Option<String>,
    ) -> Result<Self, String> {
        Ok(Self { socket: connect(relay).await?, sent: 0, notice })
    }

    /// Returns the newest events that the relay has for `filter`, whether or not they match it.
    pub(super) async fn newest(&mut self, mut filter: Value) -> Result<Vec<EventHeader>, String> {
        self.sent += 1;
        let name = format!("quorate-{}", self.sent);
        // Without a limit, nostream answers with the oldest events.
        filter["limit"] = json!(PAGE);
        send(&mut self.socket, &json!(["REQ", name, filter])).await?;
        let mut events = Vec::new();
        while events.len() < PAGE {
            let message = receive(&mut self.socket).await?;
            match (message[0].as_str(), message[1] == name.as_str()) {
                (Some("EVENT"), true) => events.extend(EventHeader::of(&message[2])),
                (Some("EOSE"), true) => break,
                (Some("CLOSED"), true) => {
                    return Err(format!("the relay refused a query: {}", message[2]));
                }
                (Some("NOTICE"), _) => *self.notice = Some(message[1].to_string()),
                _ => {}
            }
        }
        send(&mut self.socket, &json!(["CLOSE", name])).await?;
        Ok(events)
    }
}
