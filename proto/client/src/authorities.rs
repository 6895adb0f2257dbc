//! The TLS authorities that a context accepts: those of its pinned charter, or of the newest
//! amendment that it has verified from there. That amendment is kept in a file beside the charter.

use std::path::PathBuf;

use quorate_attest::charter::Charter;
use quorate_attest::history::verify_amendment;
use quorate_attest::id::Digest;
use quorate_attest::signed::Signed;
use quorate_attest::text::Statement as _;
use quorate_proto::client::Client;
use quorate_proto::file::{self, Replace, TEXT_BYTES_MAX};
use quorate_proto::pb::v1::{Consistency, GetCharterRequest, View};
use quorate_proto::tls::TlsMaterial;

/// A part of every charter that pins an authority. Looking for it spares parsing a large one.
const PIN: &str = "\nrule * authority-";

/// The authorities of one session.
pub struct Authorities {
    /// The TLS identity that follows them.
    pub material: TlsMaterial,
    pinned: PathBuf,
}

impl Authorities {
    /// Makes `material` follow the newest charter that is known on this host.
    pub fn new((material, pinned): (TlsMaterial, PathBuf)) -> Self {
        let authorities = Self { material, pinned };
        let note = authorities.read_pinned().unwrap_or_default();
        let has_pins = String::from_utf8_lossy(&note).contains(PIN);
        if let Some(charter) =
            authorities.cached(&note).or_else(|| has_pins.then(|| parse(&note))?)
        {
            authorities.material.follow_charter(&charter);
        }
        authorities
    }

    /// Verifies the amendments up to `newest`, which a coordinator has named. A failure only means
    /// that this is tried again next time.
    pub async fn catch_up(&self, client: &Client, newest: &Charter) {
        if !newest.has_parties() && !self.cache().exists() {
            return;
        }
        let Some(note) = self.read_pinned() else { return };
        let Some(mut known) = self.cached(&note).or_else(|| parse(&note)) else { return };
        let first = known.epoch;
        while known.epoch < newest.epoch {
            let Some(next) = successor(client, &known).await else { break };
            known = next;
        }
        if known.epoch > first {
            self.material.follow_charter(&known);
            let text = format!("{}{}", header(&note), known.text());
            drop(file::replace(&self.cache(), text.as_bytes(), Replace::CACHE));
        }
    }

    fn read_pinned(&self) -> Option<Vec<u8>> {
        file::read(&self.pinned, TEXT_BYTES_MAX).ok().map(file::tidy_note)
    }

    fn cache(&self) -> PathBuf {
        self.pinned.with_extension("amended")
    }

    /// Returns the cached amendment, if it was verified from the charter `note`.
    fn cached(&self, note: &[u8]) -> Option<Charter> {
        let text = file::read_text(self.cache(), TEXT_BYTES_MAX).ok()?;
        Charter::parse(text.strip_prefix(&header(note))?).ok()
    }
}

fn header(pinned: &[u8]) -> String {
    format!("quorate-amended/v1\npinned {}\n", Digest::of(pinned))
}

fn parse(note: &[u8]) -> Option<Charter> {
    Signed::parse(note).ok().map(|signed| signed.statement)
}

/// Fetches and verifies the amendment of `known`.
async fn successor(client: &Client, known: &Charter) -> Option<Charter> {
    let request = GetCharterRequest {
        epoch: known.epoch.next()?.get(),
        consistency: Consistency::Stale.into(),
        view: View::Full.into(),
    };
    let signed = Signed::parse(&client.get_charter(request).await.ok()?.charter?.note).ok()?;
    verify_amendment(known, &signed).ok().map(|()| signed.statement)
}
