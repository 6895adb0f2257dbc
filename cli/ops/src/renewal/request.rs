//! The standing request for a key's next TLS certificate.

use base64ct::{Base64, Encoding as _};
use quorate_attest::id::{Digest, KeyName};
use quorate_attest::key::{KeyType, VerifierKey};
use quorate_attest::signed::{Signatures, Signed};
use quorate_attest::text::{Statement, TextError, TextReader, TextWriter};
use rustls::pki_types::CertificateDer;

use crate::tls;

/// The bytes in one line, as in PEM.
const LINE_BYTES: usize = 48;
const LINES_MAX: usize = 128;

/// `quorate-certificate-request/v1`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct StandingRequest {
    /// The PKCS#10 request, in PEM.
    pub(super) request: String,
    /// The certificate in use.
    pub(super) certificate: CertificateDer<'static>,
    /// The digests of the keys of the authorities that its holder trusts.
    pub(super) trusted: Vec<Digest>,
}

impl StandingRequest {
    /// Parses a letter, if the charter's `key` has signed it.
    pub(super) fn verified(letter: &[u8], key: &VerifierKey) -> Option<Self> {
        // A coordinator's key is listed for cosignatures.
        let key = VerifierKey::new(key.name().clone(), KeyType::Note, key.public().clone());
        let signed = Signed::<Self>::parse(letter).ok()?;
        let signers = signed.verify_strict(Signatures::Verify, |line| {
            (line.key_id == key.id() && line.name == key.name().as_str()).then_some(&key)
        });
        signers.is_ok_and(|all| !all.is_empty()).then_some(signed.statement)
    }

    /// Returns whether `other` asks for the same. Two requests for one key differ in their signatures.
    pub(super) fn is_like(&self, other: &Self) -> bool {
        let keeps_key = |one: &Self| {
            tls::parse_request(&one.request).is_ok_and(|it| it.has_key_of(&one.certificate))
        };
        (&self.certificate, &self.trusted) == (&other.certificate, &other.trusted)
            && keeps_key(self) == keeps_key(other)
    }
}

/// Returns `ROLE/ID`.
pub(super) fn short(name: &KeyName) -> &str {
    let start = name.as_str().rmatch_indices('/').nth(1).map_or(0, |(at, _)| at + 1);
    name.as_str().get(start..).unwrap_or_default()
}

impl Statement for StandingRequest {
    const FIRST_LINE: &'static str = "quorate-certificate-request/v1";
    const BYTES_MAX: usize = 30 << 10;

    fn write(&self, writer: &mut TextWriter) {
        for line in self.request.lines().filter(|line| !line.starts_with("-----")) {
            writer.line("request", line);
        }
        for line in self.certificate.chunks(LINE_BYTES) {
            writer.line("certificate", Base64::encode_string(line));
        }
        for digest in &self.trusted {
            writer.line("trusts", digest);
        }
    }

    fn read(reader: &mut TextReader<'_>) -> Result<Self, TextError> {
        let lines = reader.ordered::<String>("request", LINES_MAX)?.join("\n");
        let certificate = reader.ordered::<String>("certificate", LINES_MAX)?.concat();
        Ok(Self {
            request: format!(
                "-----BEGIN CERTIFICATE REQUEST-----\n{lines}\n-----END CERTIFICATE REQUEST-----\n"
            ),
            // Lines that are not base64 fail the comparison with the canonical text.
            certificate: Base64::decode_vec(&certificate).unwrap_or_default().into(),
            trusted: reader.ordered("trusts", LINES_MAX)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_frozen_request_verifies_only_as_it_was_signed() {
        let note = include_str!("../../../../tests/fixtures/certificate-request-1/request");
        let key = include_str!("../../../../tests/fixtures/certificate-request-1/coordinator.vkey");
        let key: VerifierKey = key.trim().parse().unwrap();
        let standing = StandingRequest::verified(note.as_bytes(), &key).unwrap();
        assert!(tls::parse_request(&standing.request).unwrap().has_key_of(&standing.certificate));
        assert_eq!((short(key.name()), standing.trusted.len()), ("coordinator/1", 1));

        let changed = note.replace(&standing.trusted[0].to_string(), &Digest::of(b"").to_string());
        assert_eq!(StandingRequest::verified(changed.as_bytes(), &key), None);
    }
}
