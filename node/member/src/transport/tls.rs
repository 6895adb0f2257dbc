//! The rustls client configuration, built from PEM files.

use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};

use quorate_platform::file::tidy_pem;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, ConfigBuilder, RootCertStore, WantsVerifier};

use super::{AccessInvalid, secret};

/// The system's root certificates. There are many, so they are read once.
static SYSTEM_ROOTS: LazyLock<Arc<RootCertStore>> = LazyLock::new(|| {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    Arc::new(roots)
});

/// The table `tls`, with resolved paths.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Tls {
    pub(super) ca: Option<PathBuf>,
    /// The client certificate and its key.
    pub(super) identity: Option<(PathBuf, PathBuf)>,
    pub(super) server_name: Option<String>,
}

impl Tls {
    /// Reads the files as they are now.
    pub(super) fn client_config(&self) -> Result<ClientConfig, AccessInvalid> {
        let builder = builder()?.with_root_certificates(self.roots()?);
        let Some((certificate, file)) = &self.identity else {
            return Ok(builder.with_no_client_auth());
        };
        let chain = certificates("tls.certificate", certificate)?;
        let refuse = |why: String| AccessInvalid::file("tls.key", file, why);
        let pem = tidy_pem(&secret::read_file(file).map_err(refuse)?);
        // The parser's own error may quote the file.
        let key = PrivateKeyDer::from_pem_slice(pem.as_bytes()).map_err(|_| {
            refuse("it holds no unencrypted PEM key; convert it with `openssl pkey`".into())
        })?;
        builder.with_client_auth_cert(chain, key).map_err(|error| {
            refuse(format!(
                "it cannot be used with tls.certificate ({error}); name an X.509 version 3 \
                 certificate and its RSA, ECDSA or Ed25519 key"
            ))
        })
    }

    fn roots(&self) -> Result<Arc<RootCertStore>, AccessInvalid> {
        let Some(file) = &self.ca else { return Ok(Arc::clone(&SYSTEM_ROOTS)) };
        let mut roots = RootCertStore::empty();
        for certificate in certificates("tls.ca", file)? {
            roots.add(certificate).map_err(|error| {
                let why = format!("{error}; name the PEM certificate of the server's authority");
                AccessInvalid::file("tls.ca", file, why)
            })?;
        }
        Ok(Arc::new(roots))
    }
}

/// Builds a configuration that trusts no server, for plain connections.
pub(super) fn without_roots() -> Result<ClientConfig, AccessInvalid> {
    Ok(builder()?.with_root_certificates(RootCertStore::empty()).with_no_client_auth())
}

fn builder() -> Result<ConfigBuilder<ClientConfig, WantsVerifier>, AccessInvalid> {
    ClientConfig::builder_with_provider(quorate_platform::tls::provider())
        .with_safe_default_protocol_versions()
        .map_err(|error| AccessInvalid { key: "tls", value: String::new(), why: error.to_string() })
}

fn certificates(
    key: &'static str,
    file: &Path,
) -> Result<Vec<CertificateDer<'static>>, AccessInvalid> {
    let pem = secret::read_file(file).map_err(|why| AccessInvalid::file(key, file, why))?;
    let found: Result<Vec<_>, _> =
        CertificateDer::pem_slice_iter(tidy_pem(&pem).as_bytes()).collect();
    found.ok().filter(|found| !found.is_empty()).ok_or_else(|| {
        let why = "it holds no PEM certificate; check the path, or convert it with `openssl x509`";
        AccessInvalid::file(key, file, why)
    })
}
