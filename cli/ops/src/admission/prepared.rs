//! Grants that are signed before their charter has enough signatures.
//!
//! The operator with the authority's key leaves them in one letter, and whoever completes the charter
//! fills it in. So the order in which the operators sign does not matter.

use quorate_attest::charter::Charter;
use quorate_attest::id::Digest;
use quorate_attest::signed::Signed;

use super::grant::{Envelope, Grant};
use super::signed_grant::approval;

impl Grant {
    /// Returns the letter with the signed `grants`, each without its charter.
    pub(crate) fn bundle(grants: &[Self]) -> Vec<u8> {
        let bare = grants.iter().map(|it| Self::to_bytes(&it.with_charter(String::new())));
        bare.collect::<Vec<_>>().join(&b'\n')
    }

    /// Returns the grants of such a `letter` that an operator has signed for `charter`, each with the
    /// fingerprint of its request.
    pub(crate) fn unbundle(letter: &[u8], charter: &Signed<Charter>) -> Vec<(Digest, Self)> {
        let text = String::from_utf8_lossy(&charter.to_bytes()).into_owned();
        let open = |line: &[u8]| {
            let grant = Envelope::open(line).ok()?.with_charter(text.clone());
            Some((approval(&grant, &charter.statement).ok()?.1, grant))
        };
        letter.split(|byte| *byte == b'\n').filter_map(open).collect()
    }

    fn with_charter(&self, charter: String) -> Self {
        let mut grant = self.clone();
        grant.charter = charter;
        grant
    }

    /// Returns it with its signature, on one line.
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let envelope = Envelope::new(self.approval.clone().unwrap_or_default(), self.clone());
        // Strings, lists and maps with string keys always serialise.
        serde_json::to_vec(&envelope).unwrap_or_default()
    }

    /// Returns whether it has a certificate for each role.
    pub(crate) fn is_certified(&self) -> bool {
        self.roles.iter().all(|part| part.certificate.is_some())
    }
}
