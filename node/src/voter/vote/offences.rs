//! The offences for which this observer has approved a ban, so that one offence bans once.
//!
//! An entry is durable before the vote is signed. Any two sets of observers that can approve a ban
//! have an honest observer in common, which refuses the second ban.
//!
//! With parties, an observer approves every open proposal for an offence, because a dishonest party could
//! otherwise split the votes. The first decision ends the others.

use std::path::{Path, PathBuf};

use quorate_attest::history::{End, History};
use quorate_attest::id::{ClusterId, Digest, ProposalId, Word};
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::proposal::Proposal;
use quorate_platform::state_file::{Body, Format, Header, Refuse};
use serde::{Deserialize, Serialize};

/// The body is one JSON document, which releases wrote without a header.
const FILE: Format<Document, Refuse> = Format::new(
    "offences.json",
    Header::CheckedOrBare("quorate-offences", 2),
    Body::JSON,
    "restore or delete it",
);
/// The version that the document states itself.
const VERSION: u32 = 1;
/// The most entries. A further one replaces the oldest.
const ENTRIES_MAX: usize = 2_048;
/// [`History::last_on`] remembers a ban for at least this long after its proposal's expiry.
const REMEMBERED: Span = Span::from_secs(30 * 24 * 60 * 60);

#[derive(Debug, Serialize, Deserialize)]
struct Document {
    version: u32,
    offences: Vec<Entry>,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Entry {
    /// The digest of the cluster, the target and the offence's id.
    offence: String,
    /// The approved proposal.
    proposal: String,
    /// Its expiry, in milliseconds since 1970.
    expires_ms: u64,
    /// The number of the target's newest decision at the time of the vote.
    last_decision: Option<u64>,
}

/// An offence: its cluster, its target, and its id among that target's offences.
pub(super) type Named<'a> = (&'a ClusterId, &'a Word, &'a str);

/// The content of the file.
#[derive(Debug)]
pub(super) struct Offences {
    path: PathBuf,
    entries: Vec<Entry>,
}

impl Offences {
    /// Reads the file; a missing one is empty.
    pub(super) fn read(path: &Path) -> Result<Self, String> {
        let entries = match FILE.at(path).read().map_err(|why| why.to_string())? {
            None => Vec::new(),
            Some(Document { version: VERSION, offences }) => offences,
            Some(Document { version, .. }) => {
                return Err(format!(
                    "{} has version {version}; restore or delete it",
                    path.display()
                ));
            }
        };
        Ok(Self { path: path.to_owned(), entries })
    }

    /// Refuses `offence` if a proposal for it other than `own` was decided, or still may be.
    pub(super) fn check(
        &self,
        (offence, own): (Named<'_>, Option<ProposalId>),
        history: &History,
        now: LogTime,
    ) -> Result<(), String> {
        let (digest, own) = (digest_of(offence), own.map(|id| id.to_string()));
        let others = self.entries.iter().filter(|entry| Some(&entry.proposal) != own.as_ref());
        let mut same = others.filter(|entry| entry.offence == digest);
        same.try_for_each(|earlier| Self::check_against(earlier, offence, history, now))
    }

    fn check_against(
        earlier: &Entry,
        offence: Named<'_>,
        history: &History,
        now: LogTime,
    ) -> Result<(), String> {
        let id = earlier.proposal.parse::<ProposalId>().ok();
        let short = earlier.proposal.trim_start_matches("sha256:");
        let was_decided = match id.and_then(|id| history.ended(&id)).map(|ended| ended.end) {
            Some(End::Void(_)) => false,
            Some(End::Decided(_)) => true,
            None if now.get() < earlier.expires_ms && history.charter().has_parties() => false,
            None if now.get() < earlier.expires_ms => {
                return Err(format!("it has approved proposal {short:.12} for the same offence"));
            }
            // The log has forgotten the proposal. If it was decided, it changed the target's newest
            // decision.
            None => {
                last_decision(offence, history) != earlier.last_decision
                    || now.get() - earlier.expires_ms > REMEMBERED.get()
            }
        };
        if was_decided {
            return Err(format!(
                "the evidence is replayed: this offence already led to a ban (proposal \
                 {short:.12}); only operators can ban for it again"
            ));
        }
        Ok(())
    }

    /// Records durably that this observer approves `proposal` for `offence`.
    pub(super) fn record(
        mut self,
        (proposal, offence): (&Proposal, &str),
        history: &History,
    ) -> Result<(), String> {
        let new = Entry::of(proposal, offence, history);
        if self.entries.iter().any(|it| it.offence == new.offence && it.proposal == new.proposal) {
            return Ok(());
        }
        // An earlier proposal that may still be decided must still spend the offence then.
        let is_open = |entry: &Entry| {
            history.charter().has_parties()
                && history.time().get() < entry.expires_ms
                && entry.proposal.parse().is_ok_and(|id| {
                    history.ended(&id).is_none_or(|ended| !matches!(ended.end, End::Void(_)))
                })
        };
        self.entries.retain(|entry| entry.offence != new.offence || is_open(entry));
        self.entries.push(new);
        let offences = self.entries.split_off(self.entries.len().saturating_sub(ENTRIES_MAX));
        FILE.at(&self.path)
            .write(&Document { version: VERSION, offences })
            .map_err(|why| why.to_string())
    }
}

impl Entry {
    fn of(proposal: &Proposal, offence: &str, history: &History) -> Self {
        let offence = (&proposal.cluster, &proposal.target, offence);
        Self {
            offence: digest_of(offence),
            proposal: proposal.id().to_string(),
            expires_ms: proposal.expires.get(),
            last_decision: last_decision(offence, history),
        }
    }
}

fn digest_of((cluster, target, id): Named<'_>) -> String {
    Digest::of(format!("{cluster}\n{target}\n{id}").as_bytes()).to_string()
}

fn last_decision((cluster, target, _): Named<'_>, history: &History) -> Option<u64> {
    history.last_on(cluster, target).map(|last| last.number.get())
}

#[cfg(test)]
mod tests {
    use quorate_world::state_file::{assert_frozen, assert_upgrades};

    use super::*;

    #[test]
    fn the_frozen_and_the_released_file_open() {
        let frozen = include_bytes!("../../../tests/fixtures/state-files/offences-v2");
        assert_eq!(assert_frozen(&FILE, frozen).offences.len(), 1);
        assert_upgrades(&FILE, include_bytes!("../../../tests/node/vote/offences-v1.json"), frozen);
    }
}
