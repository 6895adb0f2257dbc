//! A round that travels in letters. Anybody's letter may be false, so a bad one is only ignored.

use std::pin::Pin;

use quorate_attest::charter::Charter;
use quorate_attest::id::Digest;
use quorate_attest::signed::Signed;

use super::document::{ROUNDS, topic};
use super::{AMENDMENTS, Document, Kind, Round};
use crate::failure::Failure;
use crate::mailbox::Mailboxes;

/// The future of a method that is called through `dyn`.
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = Result<T, Failure>> + 'a>>;

/// Keeps letters, and vouches for nothing.
pub trait Carrier {
    /// Replaces the caller's letter on `topic`. The body is a signed note.
    fn post<'a>(&'a self, topic: &'a str, body: &'a [u8]) -> Pending<'a, ()>;
    /// Returns the bodies of the letters whose topics begin with `prefix`, the oldest first.
    fn fetch<'a>(&'a self, prefix: &'a str) -> Pending<'a, Vec<Vec<u8>>>;
}

impl Carrier for Mailboxes {
    fn post<'a>(&'a self, topic: &'a str, body: &'a [u8]) -> Pending<'a, ()> {
        Box::pin(Self::post(self, topic, body))
    }

    fn fetch<'a>(&'a self, prefix: &'a str) -> Pending<'a, Vec<Vec<u8>>> {
        Box::pin(async move {
            let mut letters = self.read(prefix).await?;
            letters.sort_by_key(|it| crate::clock::timestamp_ms(it.post_time.as_ref()));
            Ok(letters.into_iter().map(|letter| letter.body).collect())
        })
    }
}

/// Returns the kind of the text `id`, if `carrier` holds it.
pub async fn kind_of(carrier: &dyn Carrier, id: Digest) -> Result<Option<Kind>, Failure> {
    let is_named = |text: &&str| Digest::of(format!("{text}\n").as_bytes()) == id;
    let kind = |body: &Vec<u8>| {
        Kind::of(Some(str::from_utf8(body).ok()?.split_once("\n\n")?.0).filter(is_named)?)
    };
    for prefix in [AMENDMENTS, ROUNDS] {
        if let Some(kind) = carrier.fetch(&topic(prefix, id)).await?.iter().find_map(kind) {
            return Ok(Some(kind));
        }
    }
    Ok(None)
}

impl<D: Document> Round<D> {
    /// Leaves the text with its signatures for the other signers.
    pub async fn post(&self, carrier: &dyn Carrier) -> Result<(), Failure> {
        carrier.post(&self.text().topic(), &self.signed.to_bytes()).await
    }

    /// Adds the signatures that `carrier` holds for this text.
    pub async fn fetch(&mut self, carrier: &dyn Carrier) -> Result<(), Failure> {
        let found = Self::find(carrier, &self.text().topic(), self.basis()).await?;
        let own = found.into_iter().find(|round| round.text() == self.text());
        own.map_or(Ok(()), |round| self.add(&round.signed))
    }

    /// Returns the round `id` under `basis`, if an operator has left it with `carrier`.
    pub async fn named(
        carrier: &dyn Carrier,
        id: Digest,
        basis: &Charter,
    ) -> Result<Option<Self>, Failure> {
        let mut bodies = carrier.fetch(&topic(AMENDMENTS, id)).await?;
        bodies.extend(carrier.fetch(&topic(ROUNDS, id)).await?);
        Ok(Self::among(&bodies, Some(basis)).into_iter().find(|round| round.id() == id))
    }

    /// Returns the rounds whose topics begin with `prefix`, the newest last. An operator of `basis`
    /// has signed each. A first charter has no basis, so only its own keys vouch for it.
    pub async fn find(
        carrier: &dyn Carrier,
        prefix: &str,
        basis: Option<&Charter>,
    ) -> Result<Vec<Self>, Failure> {
        Ok(Self::among(&carrier.fetch(prefix).await?, basis))
    }

    /// Does the work of [`Self::find`] on the letters' `bodies`.
    pub(crate) fn among(bodies: &[Vec<u8>], basis: Option<&Charter>) -> Vec<Self> {
        let mut rounds: Vec<Self> = Vec::new();
        for signed in bodies.iter().filter_map(|body| Signed::<D>::parse(body).ok()) {
            let Some(mut round) = Self::of(&signed, basis).ok().filter(Self::knows_all_keys) else {
                continue;
            };
            for earlier in rounds.extract_if(.., |it| *it.text() == signed.statement) {
                super::note::join(&mut round.signed, &earlier.signed);
            }
            rounds.push(round);
        }
        // A new charter's own keys may sign it too, so a stranger's text could otherwise pass for a round.
        rounds.retain(|round| {
            basis.is_none_or(|it| it.operator.iter().any(|line| round.is_signed_by(&line.key)))
        });
        rounds
    }
}
