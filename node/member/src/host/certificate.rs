//! Reads the certificates that the member presents.

use std::path::Path;
use std::time::SystemTime;

use quorate_platform::file;
use quorate_platform::tls::CertificateInfo;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use zeroize::Zeroizing;

/// Returns the time at which the first certificate of a PEM file expires. A bundle of authorities
/// lasts as long as its newest one. This call blocks.
pub fn expiry(path: &Path) -> Result<SystemTime, String> {
    let mut all = read(path)?.into_iter();
    let end = all.next().map(|first| {
        all.filter(|_| first.is_authority).map(|it| it.not_after).fold(first.not_after, Ord::max)
    });
    end.ok_or_else(|| "it holds no PEM certificate".to_owned())
}

/// Returns the certificates of a PEM file. This call blocks.
pub fn read(path: &Path) -> Result<Vec<CertificateInfo>, String> {
    // The file may also hold the key, so no parser's error is quoted.
    let pem =
        Zeroizing::new(file::read(path, file::TEXT_BYTES_MAX).map_err(|why| why.to_string())?);
    let all = CertificateDer::pem_slice_iter(&pem);
    Ok(all.filter_map(|der| CertificateInfo::of(&der.ok()?).ok()).collect())
}
