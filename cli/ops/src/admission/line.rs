//! A new host's request as one line, which a person can paste into a command.

use std::str::FromStr;

use base64ct::{Base64UrlUnpadded, Encoding as _};
use quorate_attest::id::Digest;

use super::request::Request;

const PREFIX: &str = "quorate-request:v1:";

/// A verified request, and where its host awaits the grant.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
#[display("{PREFIX}{ticket}:{}", Base64UrlUnpadded::encode_string(&self.note))]
pub struct RequestLine {
    /// The request.
    pub request: Request,
    /// The digest of the secret with which the host fetches its grant.
    pub ticket: Digest,
    note: Vec<u8>,
}

impl RequestLine {
    pub(crate) fn new(note: Vec<u8>, ticket: Digest) -> Result<Self, String> {
        Ok(Self { request: Request::verified(&note)?, ticket, note })
    }
}

impl FromStr for RequestLine {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        // A terminal or a chat may have wrapped the line.
        let text = String::from_iter(text.split_whitespace());
        let rest = text.strip_prefix(PREFIX).ok_or_else(|| {
            format!("expected the line that the new host prints ({PREFIX}…), or its fingerprint")
        })?;
        let read = || {
            let (ticket, note) = rest.rsplit_once(':')?;
            Self::new(Base64UrlUnpadded::decode_vec(note).ok()?, ticket.parse().ok()?).ok()
        };
        read().ok_or_else(|| {
            "the request is cut off or changed; paste the new host's whole line again".to_owned()
        })
    }
}
