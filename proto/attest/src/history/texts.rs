//! Operator statements that are already in the log, kept until they expire.
//!
//! Their leaves carry no time, so in an otherwise idle log none expires. Entries are therefore
//! small and indexed by expiry.

use borsh::{BorshDeserialize, BorshSerialize};

use crate::id::Digest;
use crate::log_time::LogTime;
use crate::shared::SharedMap;

/// The most entries dropped at once, which bounds the work of a query on a copy.
const SOME: usize = 64;

/// Statements by expiry.
#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(super) struct Texts {
    by_expiry: SharedMap<(LogTime, Digest), ()>,
}

impl Texts {
    pub(super) fn insert(&mut self, expires: LogTime, digest: Digest) {
        self.by_expiry.insert((expires, digest), ());
    }

    pub(super) fn contains(&self, expires: LogTime, digest: Digest) -> bool {
        self.by_expiry.contains_key(&(expires, digest))
    }

    /// Drops some statements that expired before `now`. They are rejected as expired from then on.
    pub(super) fn forget_some(&mut self, now: LogTime) {
        for _ in 0..SOME {
            if self.by_expiry.first().is_none_or(|((expires, _), ())| *expires >= now) {
                break;
            }
            self.by_expiry.pop_first();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_known_through_its_last_moment() {
        let at = |seconds: u64| LogTime::new(1_790_000_000_000 + seconds * 1_000).unwrap();
        let (text, mut texts) = (Digest::of(b"a text"), Texts::default());
        texts.insert(at(10), text);
        texts.forget_some(at(10));
        assert!(texts.contains(at(10), text));
        assert!(!texts.contains(at(10), Digest::of(b"another")));
        texts.forget_some(at(11));
        assert_eq!(texts, Texts::default());
    }
}
