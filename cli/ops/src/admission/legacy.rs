//! Reads the join requests that earlier releases wrote.

use quorate_attest::signed::Signed;
use quorate_attest::text::{Statement, TextError, TextReader, TextWriter};

use super::request::{Request, check_signers};
use crate::failure::chain;

/// A request without a party and without rights.
struct RequestV1(Request);

impl Statement for RequestV1 {
    const FIRST_LINE: &'static str = "quorate-join-request/v1";

    fn write(&self, writer: &mut TextWriter) {
        self.0.write_roles(writer);
    }

    fn read(reader: &mut TextReader<'_>) -> Result<Self, TextError> {
        Request::read_roles(reader).map(Self)
    }
}

/// Verifies `note` if it is a request of version 1. It keeps its fingerprint, which names its journal.
pub(super) fn join_request(note: &[u8]) -> Option<Result<Request, String>> {
    note.starts_with(RequestV1::FIRST_LINE.as_bytes()).then(|| {
        let signed = Signed::<RequestV1>::parse(note).map_err(|error| chain(&error))?;
        check_signers(&signed, &signed.statement.0)?;
        Ok(Request { stored_digest: Some(signed.statement.digest()), ..signed.statement.0 })
    })
}
