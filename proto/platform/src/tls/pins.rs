//! The authorities that a charter with parties pins, and the names that each may issue.
//!
//! The charter has only the digest of an authority's key. So each side sends its authority's
//! certificate in the handshake, and a party that joins later needs no entry in anybody's `ca.pem`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_attest::charter::Charter;
use quorate_attest::id::{Digest, KeyName, NetworkName};
use quorate_attest::mutant;
use quorate_attest::number::{Epoch, Incarnation};
use rustls::RootCertStore;
use rustls::pki_types::{CertificateDer, TrustAnchor};

use crate::identity::{Identity, IdentityError, Role};

/// Returns the digest by which a charter pins an authority: the SHA-256 of the DER-encoded
/// `SubjectPublicKeyInfo` in its certificate.
///
/// # Errors
/// [`IdentityError::NotX509`].
pub fn authority_digest(certificate: &[u8]) -> Result<Digest, IdentityError> {
    anchor(certificate).map(|anchor| digest_of(&anchor)).ok_or(IdentityError::NotX509)
}

pub(super) fn anchor(certificate: &[u8]) -> Option<TrustAnchor<'static>> {
    let mut store = RootCertStore::empty();
    store.add(CertificateDer::from(certificate)).ok()?;
    store.roots.pop()
}

/// Digests the very bytes that webpki verifies with. An anchor lacks their DER header.
fn digest_of(anchor: &TrustAnchor<'_>) -> Digest {
    const SEQUENCE: u8 = 0x30;
    const LONG_FORM: u8 = 0x80;
    let key = anchor.subject_public_key_info.as_ref();
    let length: Vec<u8> = key.len().to_be_bytes().into_iter().skip_while(|it| *it == 0).collect();
    let mut der = vec![SEQUENCE];
    if key.len() >= usize::from(LONG_FORM) {
        der.push(LONG_FORM | u8::try_from(length.len()).unwrap_or_default());
    }
    der.extend(length);
    der.extend(key);
    Digest::of(&der)
}

/// The pins of one charter.
#[derive(Debug, Clone, PartialEq, Eq)]
struct CharterPins {
    age: (Incarnation, Epoch),
    network: NetworkName,
    /// The authorities of all parties.
    all: BTreeSet<Digest>,
    /// The authority of each name's party, or `None` if that party has no pin.
    by_name: BTreeMap<KeyName, Option<Digest>>,
}

impl CharterPins {
    fn of(charter: &Charter) -> Self {
        let parties = charter.parties();
        let all: BTreeSet<_> = parties.iter().filter_map(|it| charter.authority_of(it)).collect();
        let keys = charter.keys().filter(|_| !all.is_empty());
        let pin = |name: &KeyName| charter.authority_of(&charter.party_of(name)?);
        let by_name = keys.map(|key| (key.name().clone(), pin(key.name()))).collect();
        let (age, network) =
            ((charter.origin.incarnation, charter.epoch), charter.origin.network.clone());
        Self { age, network, all, by_name }
    }

    /// Returns whether `authority` may issue `identity`. Any party may issue a name that the charter
    /// does not list, such as a reader's.
    fn allows(&self, identity: &Identity, authority: Digest) -> bool {
        let owners = self.by_name.get(&identity.key_name());
        *identity.network() == self.network
            && self.all.contains(&authority)
            && (owners.is_none_or(|pin| *pin == Some(authority))
                || mutant::is("any-authority-issues"))
    }
}

/// The pins in force. Without any, the authorities of `ca.pem` issue every name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Pins {
    known: Option<CharterPins>,
    /// A signed successor of that charter, which may not be in force. It only adds authorities.
    presented: Option<CharterPins>,
}

impl Pins {
    /// Returns the pins once `charter` is known. An older charter changes nothing.
    pub(super) fn after(&self, charter: &Charter, presented: Option<&Charter>) -> Self {
        let mut known = CharterPins::of(charter);
        if let Some(before) = &self.known {
            if before.age > known.age {
                return self.clone();
            }
            // A removed coordinator stays a Raft voter for a moment, so its name keeps its owner.
            let prefix = format!("{}/{}/", known.network, Role::Coordinator);
            for (name, pin) in before.by_name.iter().filter(|it| it.0.as_str().starts_with(&prefix))
            {
                known.by_name.entry(name.clone()).or_insert(*pin);
            }
        }
        Self { known: Some(known), presented: presented.map(CharterPins::of) }
    }

    /// Returns whether the charter pins any authority.
    pub(super) fn apply(&self) -> bool {
        self.known.as_ref().is_some_and(|known| !known.all.is_empty())
    }

    /// Returns the authorities that may have issued `identity`, among the `configured` ones and the
    /// certificates that the peer has `sent`. A configured one comes first, for its name constraints.
    pub(super) fn roots(
        &self,
        identity: &Identity,
        configured: &RootCertStore,
        sent: &[CertificateDer<'_>],
    ) -> Arc<RootCertStore> {
        let is_allowed = |digest: Digest| {
            self.known.iter().chain(&self.presented).any(|pins| pins.allows(identity, digest))
        };
        let local: BTreeSet<Digest> = configured.roots.iter().map(digest_of).collect();
        let sent = sent.iter().filter_map(|certificate| anchor(certificate));
        let sent = sent.filter(|anchor| !local.contains(&digest_of(anchor)));
        let all = configured.roots.iter().cloned().chain(sent);
        Arc::new(RootCertStore { roots: all.filter(|it| is_allowed(digest_of(it))).collect() })
    }
}
