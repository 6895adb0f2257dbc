//! The authorities that a charter with parties pins by the digests of their keys.

use std::collections::BTreeSet;
use std::path::Path;

use quorate_attest::charter::Charter;
use quorate_attest::id::{Digest, KeyName};
use quorate_platform::tls::{authority_digest, certificates, parse_certificates};

use super::install::pem;
use super::{AUTHORITIES, info, unusable};
use crate::failure::Failure;

/// Returns the digest of each certificate's public key in a PEM file.
pub fn key_digests(path: &Path) -> Result<Vec<Digest>, Failure> {
    let digest = |der: &[u8]| authority_digest(der).map_err(|error| Failure::file(path, error));
    certificates(path).map_err(unusable)?.iter().map(|der| digest(der)).collect()
}

/// Returns whether each party of `charter` has an authority of its own.
pub fn has_pins(charter: &Charter) -> bool {
    !pins(charter).is_empty()
}

fn pins(charter: &Charter) -> BTreeSet<Digest> {
    charter.parties().iter().filter_map(|party| charter.authority_of(party)).collect()
}

/// Returns whether the authority with the certificate `der` may issue the certificate of `name`.
pub(crate) fn may_issue(charter: &Charter, der: &[u8], name: &KeyName) -> bool {
    let pin = charter.party_of(name).and_then(|party| charter.authority_of(&party));
    pin.is_none() || pin == authority_digest(der).ok()
}

/// Returns those of the PEM certificates in `text` that `charter` pins, each once.
pub(crate) fn pinned(charter: &Charter, text: &str) -> String {
    let mut missing = pins(charter);
    let mut roots = parse_certificates(text.as_bytes(), Path::new(AUTHORITIES)).unwrap_or_default();
    roots.retain(|der| authority_digest(der).is_ok_and(|digest| missing.remove(&digest)));
    pem(&roots)
}

/// Reads the certificate of the authority in `directory`, in DER. Its key need not be there.
pub(crate) fn authority_certificate(directory: &Path) -> Result<Vec<u8>, Failure> {
    let path = directory.join(AUTHORITIES);
    match certificates(&path).map_err(unusable)?.as_slice() {
        [only] if info(only, &path)?.is_authority => Ok(only.to_vec()),
        _ => Err(Failure::file(&path, "must hold exactly one certificate, that of an authority")
            .help("name the folder `authority` that your party's first `quorate apply` created")),
    }
}

/// Encodes a DER certificate in PEM.
pub(crate) fn certificate_pem(der: &[u8]) -> String {
    pem(&[der.into()])
}
