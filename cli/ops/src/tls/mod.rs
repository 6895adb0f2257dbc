//! TLS certificates: requesting, issuing, installing and renewing them. Nothing here needs a
//! running coordinator or an unexpired certificate.
//!
//! An *identity directory* holds `tls.key`, `tls.pem` and `ca.pem`, and `tls.csr` while a request
//! is open. An *authority directory* holds `ca.pem` and `ca.key`.

mod authority;
mod install;
pub mod members;
mod pins;
mod request;

use std::fs::{File, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::Duration;

use quorate_attest::failpoint::Failpoint;
pub use quorate_platform::authority::{Authority, Request, VALIDITY_DEFAULT};
use quorate_platform::file::{self, Replace};
use quorate_platform::identity::Identity;
pub use quorate_platform::tls::CertificateInfo;
use quorate_platform::tls::{TlsError, certificates};
use rustix::fs::{Mode, OFlags};
use rustls::pki_types::CertificateDer;

pub(crate) use self::authority::{AUTHORITY_FOLDER, AUTHORITY_KEY};
pub use self::authority::{authority, create_authority, issue};
pub(crate) use self::install::{check_trust, has_issued};
pub use self::install::{install, parse_authorities, trust};
pub(crate) use self::pins::{authority_certificate, certificate_pem, may_issue, pinned};
pub use self::pins::{has_pins, key_digests};
pub(crate) use self::request::prepare as prepare_request;
pub use self::request::{parse_request, request};
use crate::failure::{Failure, LocalReason, chain};

/// The certificate chain of an identity directory, its own certificate first.
pub const CERTIFICATE: &str = "tls.pem";
/// The private key of an identity directory.
pub(crate) const KEY: &str = "tls.key";
/// The trusted authorities of an identity directory, or the certificate of an authority directory.
pub const AUTHORITIES: &str = "ca.pem";
/// The open request of an identity directory.
pub const REQUEST: &str = "tls.csr";
/// A requested key, which replaces [`KEY`] when its certificate is installed.
const NEXT_KEY: &str = "tls.key.next";
/// The next step when an authority ends or is lost.
pub(crate) const REPLACE_AUTHORITY: &str = "create another with `quorate tls create-authority`, and add it to `authorities` in quorate.toml";

/// Reads every certificate of a PEM file.
pub(crate) fn read(path: &Path) -> Result<Vec<CertificateDer<'static>>, Failure> {
    certificates(path).map_err(unusable)
}

/// Summarises every certificate in a PEM file, without verifying any.
///
/// # Errors
/// The file is unreadable or holds no certificate.
pub fn inspect(path: &Path) -> Result<Vec<CertificateInfo>, Failure> {
    read(path)?.iter().map(|der| info(der, path)).collect()
}

/// Replaces the certificate in `directory` with one that `authority` issues now. Its identity, hosts and
/// key are chosen as by [`request()`]. A directory that trusts nobody yet then trusts `authority`.
///
/// # Errors
/// As [`request()`], [`issue`] and [`install()`]. The certificate in use is unchanged.
pub fn renew(
    directory: &Path,
    authority: &Authority,
    (identity, hosts, new_key): (Option<&Identity>, &[String], bool),
    validity: Duration,
) -> Result<CertificateInfo, Failure> {
    let request = prepare_request(directory, identity, hosts, new_key)?;
    let first = (!directory.join(AUTHORITIES).exists()).then(|| authority.certificate_pem());
    install(directory, &issue(authority, &request, validity)?, first)
}

/// Creates a key in `directory`, with its certificate for `identity` and `hosts`.
pub(crate) fn certify(
    authority: &Authority,
    directory: &Path,
    identity: &Identity,
    hosts: &[String],
) -> Result<(), Failure> {
    let request = request(directory, Some(identity), hosts, false)?;
    let certificate = issue(authority, &request, VALIDITY_DEFAULT)?;
    install(directory, &certificate, Some(authority.certificate_pem())).map(drop)
}

fn info(der: &[u8], source: &Path) -> Result<CertificateInfo, Failure> {
    CertificateInfo::of(der).map_err(|error| Failure::file(source, error))
}

/// Returns the certificate in `directory`, unless it is missing or damaged.
fn installed(directory: &Path) -> Option<CertificateInfo> {
    inspect(&directory.join(CERTIFICATE)).ok()?.into_iter().next()
}

/// Atomically replaces a public file, which a daemon of another user may have to read.
fn replace(path: &Path, text: &str) -> Result<(), Failure> {
    let options = Replace::DURABLE.failpoints(Failpoint::FileToRename, Failpoint::FileRenamed);
    // Root may write into a daemon's folder, whose owner could put a link there meanwhile.
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    file::replace(path, text.as_bytes(), options)
        .and_then(|()| Ok(File::from(rustix::fs::open(path, flags, Mode::empty())?)))
        .and_then(|written| written.set_permissions(Permissions::from_mode(0o644)))
        .map_err(|error| Failure::file(path, error))
}

fn unusable(error: TlsError) -> Failure {
    if let TlsError::KeyFile(error) = error {
        return error.into();
    }
    Failure::local(LocalReason::FileFailed, chain(&error))
}
