//! Notifications that wait for delivery, and drafts that alerts have opened (rules version 2).
//!
//! Neither is signed and neither gives authority: no rule reads them, and they produce no leaf.

mod draft;
mod outbox;

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::id::{Digest, KeyName};

pub use self::draft::{
    Alert, AlertsTaken, DRAFT_ALERTS_MAX, DRAFT_SILENCE_MAX, DRAFTS_MAX, Draft, DraftSubject,
    Drafts, RESOLVED_KEPT, SUMMARY_BYTES_MAX,
};
pub use self::outbox::{
    Delivery, DeliveryState, Dropped, EVENT_BYTES_MAX, Entry, Event, OUTBOX_MAX, Outbox,
    OutboxChange, Queued, SINKS_MAX, TOPICS_MAX,
};

/// A change of the outbox or the drafts.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum Notify {
    /// Only the leader proposes it.
    Outbox(OutboxChange),
    /// Alerts that a coordinator received.
    Alerts(Vec<Alert>),
    /// An operator closes a draft.
    Dismiss {
        /// The draft's id.
        draft: Digest,
        /// The operator.
        by: KeyName,
    },
}
