//! TLS certificates and requests.

use std::path::Path;
use std::time::SystemTime;

use quorate_attest::id::Digest;
use quorate_ops::tls::{CertificateInfo, Request};
use serde::Serialize;

use crate::output::time::{ms_of, rfc3339};
use crate::output::{Paper, Tone, View, items};

const DAY_SECONDS: u64 = 86_400;

/// The certificates of some files.
#[derive(Default, Serialize)]
pub(crate) struct Certificates {
    certificates: Vec<Certificate>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Certificate {
    file: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    subject: String,
    issuer: String,
    hosts: Vec<String>,
    authority: bool,
    not_before: String,
    not_after: String,
    expired: bool,
    days_left: u64,
    fingerprint: String,
    /// For an authority, the digest by which a charter pins its key.
    #[serde(skip_serializing_if = "Option::is_none")]
    key_digest: Option<String>,
}

impl Certificates {
    /// Adds the certificates of one file. `keys` are the digests of their keys.
    pub(crate) fn add(&mut self, file: &Path, certificates: &[CertificateInfo], keys: &[Digest]) {
        let text = |time: SystemTime| {
            rfc3339(ms_of(time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default()))
        };
        self.certificates.extend(certificates.iter().enumerate().map(|(at, one)| {
            let left = one.not_after.duration_since(SystemTime::now()).ok();
            Certificate {
                file: file.display().to_string(),
                name: one.identity.as_ref().map(ToString::to_string),
                subject: one.subject.clone(),
                issuer: one.issuer.clone(),
                hosts: one.hosts.clone(),
                authority: one.is_authority,
                not_before: text(one.not_before),
                not_after: text(one.not_after),
                expired: left.is_none(),
                days_left: left.unwrap_or_default().as_secs() / DAY_SECONDS,
                fingerprint: data_encoding::HEXLOWER.encode(one.fingerprint.as_bytes()),
                key_digest: keys.get(at).filter(|_| one.is_authority).map(ToString::to_string),
            }
        }));
    }
}

impl View for Certificates {
    fn draw(&self, paper: &mut Paper) {
        let row = |one: &Certificate| {
            let left = if one.expired {
                paper.tone(Tone::Bad, "expired")
            } else {
                one.days_left.to_string()
            };
            vec![
                one.file.clone(),
                one.name.clone().unwrap_or_else(|| one.subject.clone()),
                one.hosts.join(","),
                one.not_after.clone(),
                left,
                one.fingerprint.chars().take(16).collect(),
            ]
        };
        let rows = self.certificates.iter().map(row).collect();
        paper.table(&["FILE", "NAME", "HOSTS", "EXPIRES", "DAYS LEFT", "SHA-256"], rows);
        for one in &self.certificates {
            if let Some(digest) = &one.key_digest {
                paper.line(format_args!("{}: the authority's key is {digest}", one.file));
            }
        }
    }

    fn items(&self) -> Option<Vec<serde_json::Value>> {
        items(&self.certificates)
    }
}

/// A certificate request.
#[derive(Serialize)]
pub(crate) struct RequestView {
    file: String,
    name: String,
    hosts: Vec<String>,
}

impl RequestView {
    /// Describes the request that was written to `file`.
    pub(crate) fn of(request: &Request, file: &Path) -> Self {
        Self {
            file: file.display().to_string(),
            name: request.identity().to_string(),
            hosts: request.hosts().to_vec(),
        }
    }
}

impl View for RequestView {
    fn draw(&self, paper: &mut Paper) {
        paper.facts(&[
            ("file", self.file.clone()),
            ("name", self.name.clone()),
            ("hosts", self.hosts.join(", ")),
        ]);
    }
}
