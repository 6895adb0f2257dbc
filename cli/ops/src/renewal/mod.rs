//! Renews TLS certificates through the coordinators' mailboxes, for `quorate up` and `quorate apply`.
//!
//! 1. Each daemon and operator leaves a standing request, signed by its key in the charter (`request`).
//! 2. Whoever has the authority answers the requests that are due, all in one letter (`issuer`).
//! 3. Each holder fetches that letter as a new host fetches its grant, and installs its own
//!    certificate (`holder`). The fetch shows no certificate, so it also works after an expiry.
//!
//! The mailboxes vouch for nothing:
//!
//! * The issuer takes the name from the charter's key that has signed, and the host names from the charter
//!   and from the present certificate. A replaced host, which has the same name, gets nothing.
//! * The holder takes only a certificate for its own key and name, from an authority that it already
//!   trusts, and never an older one.
//! * Only the holder's own copy of the deployment's file changes whom it trusts.

mod holder;
mod issuer;
mod request;

use std::time::Duration;

use quorate_attest::id::Digest;
use rustls::pki_types::CertificateDer;

use crate::tls::CertificateInfo;

/// One run of `up` or `apply`, and what it has done. Every step can be repeated. Coordinators that do not
/// answer cause a warning at most, because that run may be the one that brings them back.
#[derive(Debug)]
pub struct Renewal<'a> {
    /// The authorities that the deployment's file lists, in PEM. The last one is to issue.
    authorities: Option<&'a str>,
    /// Whether nothing is written or posted.
    is_dry_run: bool,
    /// The changes that were made, or would be.
    pub changes: Vec<String>,
    /// What is left for people to do.
    pub warnings: Vec<String>,
}

impl<'a> Renewal<'a> {
    /// Begins a run.
    pub const fn new(authorities: Option<&'a str>, is_dry_run: bool) -> Self {
        Self { authorities, is_dry_run, changes: Vec::new(), warnings: Vec::new() }
    }
}

/// Returns whether less than a third of a certificate's life is left.
fn is_due(certificate: &CertificateInfo) -> bool {
    let life = certificate.not_after.duration_since(certificate.not_before).unwrap_or_default();
    left(certificate) < life / 3
}

fn left(certificate: &CertificateInfo) -> Duration {
    certificate.not_after.duration_since(std::time::SystemTime::now()).unwrap_or_default()
}

/// Returns the ticket for an authority's letter. All who trust that authority know it, and the letter
/// holds only certificates.
fn ticket(authority: &CertificateDer<'_>) -> Vec<u8> {
    Digest::of(&[b"quorate-certificates-ticket/v1\n", authority.as_ref()].concat())
        .as_bytes()
        .to_vec()
}
