//! Puts certificates into an identity directory, after checking that its owner could use them.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use base64ct::{Base64, Encoding as _};
use quorate_attest::failpoint::Failpoint;
use quorate_attest::shell;
use quorate_platform::file;
use quorate_platform::identity::Identity;
use quorate_platform::tls::{
    CertificateRefused, TlsMaterial, certificates, certifies, coordinator_dns_name,
    parse_certificates, private_key, provider,
};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::{CertificateError, Error as RustlsError, RootCertStore};

use super::{
    AUTHORITIES, CERTIFICATE, CertificateInfo, KEY, NEXT_KEY, REQUEST, info, installed,
    parse_request, replace, unusable,
};
use crate::failure::{Failure, chain};
use crate::files;

/// The length of a line of base64 in PEM.
const PEM_LINE: usize = 64;

type Chain = Vec<CertificateDer<'static>>;

/// Installs `certificate`: PEM with the certificate and any intermediates, in any order.
/// `authorities` replaces `ca.pem`.
///
/// After a crash, the same call completes the installation.
///
/// # Errors
/// Peers would refuse the certificate, or it is for another key or identity. Nothing has changed.
pub fn install(
    directory: &Path,
    certificate: &str,
    authorities: Option<&str>,
) -> Result<CertificateInfo, Failure> {
    let source = Path::new("the new certificate");
    let mut chain = parse_certificates(certificate.as_bytes(), source).map_err(|error| {
        unusable(error).help("pass PEM; `openssl x509 -inform der -in FILE` converts DER")
    })?;
    let (key_path, key) = certified_key(directory, &mut chain)?;
    let roots = match authorities {
        Some(pem) => parse_certificates(pem.as_bytes(), Path::new("the authority's certificate")),
        None => certificates(&directory.join(AUTHORITIES)),
    };
    let roots = roots.map_err(|error| {
        unusable(error).help("pass the authority's certificate with --ca FILE, in PEM")
    })?;
    let own = info(&chain[0], source)?;
    let identity = usable(directory, chain.clone(), key, &roots, SystemTime::now())?;
    check_identity(directory, &identity)?;
    if authorities.is_some() {
        replace(&directory.join(AUTHORITIES), &pem(&roots))?;
    }
    replace(&directory.join(CERTIFICATE), &pem(&chain))?;
    if key_path.ends_with(NEXT_KEY) {
        adopt(&key_path, &directory.join(KEY)).map_err(|error| Failure::file(&key_path, error))?;
    }
    // The request is answered. One that stays behind is only replaced by the next.
    drop(fs::remove_file(directory.join(REQUEST)));
    Ok(own)
}

/// Parses the certificates of authorities in PEM, and drops repetitions.
///
/// # Errors
/// There is none, or one is an identity's certificate.
pub fn parse_authorities(text: &str) -> Result<Vec<CertificateDer<'static>>, Failure> {
    let (source, mut roots) = (Path::new("the authorities"), Chain::new());
    for root in parse_certificates(text.as_bytes(), source).map_err(unusable)? {
        if let Some(identity) = info(&root, source)?.identity {
            let why = format!("one is the certificate of {identity}; use an authority's ca.pem");
            return Err(Failure::file(source, why));
        }
        if !roots.contains(&root) {
            roots.push(root);
        }
    }
    Ok(roots)
}

/// Returns whether one of `roots` has signed `certificate` itself, which may have expired.
pub(crate) fn has_issued(
    roots: &[CertificateDer<'static>],
    certificate: &CertificateDer<'_>,
) -> bool {
    let mut store = RootCertStore::empty();
    store.add_parsable_certificates(roots.iter().cloned());
    let verifier = WebPkiClientVerifier::builder_with_provider(store.into(), provider()).build();
    let start = CertificateInfo::of(certificate).ok().map(|it| it.not_before);
    let start = start.and_then(|it| it.duration_since(SystemTime::UNIX_EPOCH).ok());
    verifier.ok().zip(start).is_some_and(|(verifier, start)| {
        verifier.verify_client_cert(certificate, &[], UnixTime::since_unix_epoch(start)).is_ok()
    })
}

/// Makes `directory` trust exactly `authorities`, in PEM.
///
/// # Errors
/// None of them issued the directory's own certificate, which may have expired. Nothing has changed.
pub fn trust(directory: &Path, authorities: &str) -> Result<(), Failure> {
    replace(&directory.join(AUTHORITIES), &pem(&check_trust(directory, authorities)?))
}

/// Returns the authorities that [`trust`] would write.
pub(crate) fn check_trust(directory: &Path, authorities: &str) -> Result<Chain, Failure> {
    let roots = parse_authorities(authorities)?;
    let path = directory.join(CERTIFICATE);
    let mut chain = certificates(&path).map_err(unusable)?;
    let (_, key) = certified_key(directory, &mut chain)?;
    let own = info(&chain[0], &path)?;
    let when_valid =
        if SystemTime::now() > own.not_after { own.not_before } else { SystemTime::now() };
    // An intermediate may have been issued a little later than its certificate is backdated.
    let starts = chain.iter().filter_map(|der| Some(CertificateInfo::of(der).ok()?.not_before));
    let when_valid = starts.fold(when_valid, SystemTime::max);
    usable(directory, chain, key, &roots, when_valid).map_err(|failure| {
        failure.help("keep the old authority in the list until this certificate is renewed")
    })?;
    Ok(roots)
}

/// Finds the key in `directory` that `chain` certifies, and moves that certificate to the front.
fn certified_key(
    directory: &Path,
    chain: &mut Chain,
) -> Result<(PathBuf, PrivateKeyDer<'static>), Failure> {
    for path in [NEXT_KEY, KEY].map(|name| directory.join(name)) {
        if path.ends_with(NEXT_KEY) && !path.exists() {
            continue;
        }
        let key = private_key(&path).map_err(unusable)?;
        if let Some(at) = chain.iter().position(|certificate| certifies(certificate, &key)) {
            chain[..=at].rotate_right(1);
            return Ok((path, key));
        }
    }
    let message =
        format!("the certificate is for another key than {}", directory.join(KEY).display());
    let again = shell::command(["quorate", "tls", "renew", &directory.to_string_lossy()]);
    Err(Failure::unverified(message).help(format!("use the certificate issued for `{again}`")))
}

/// Checks that peers who trust `roots` accept the chain at `time`, and returns its identity.
fn usable(
    directory: &Path,
    certificates: Chain,
    key: PrivateKeyDer<'static>,
    roots: &Chain,
    time: SystemTime,
) -> Result<Identity, Failure> {
    let refused = |why: String| {
        Failure::unverified(format!("{}: the certificate is refused: {why}", directory.display()))
    };
    let material = TlsMaterial::new(certificates, key, roots).map_err(|error| {
        refused(chain(&error)).help("have the authority copy the extensions of the request")
    })?;
    let identity = material.identity();
    let Err(error) = material.verify_at(time) else { return Ok(identity.clone()) };
    let CertificateRefused::Untrusted(RustlsError::InvalidCertificate(cause)) = &error else {
        return Err(refused(chain(&error)));
    };
    // Authorities of one network share a name, so the wrong one shows as a bad signature.
    if matches!(cause, CertificateError::UnknownIssuer | CertificateError::BadSignature) {
        return Err(refused("no trusted authority issued it".to_owned()).help(
            "append any intermediate certificates to it; for a new authority, first add it to \
             `authorities` in quorate.toml, or with `quorate tls install DIR --ca OLD --ca NEW`",
        ));
    }
    let needs = match identity.node_id().map(coordinator_dns_name) {
        Some(name) => format!("the usages clientAuth and serverAuth, and the DNS name {name}"),
        None => "the usage clientAuth".to_owned(),
    };
    let help = format!("check its dates and this host's clock; it also needs {needs}");
    Err(refused(cause.to_string()).help(help))
}

/// Refuses to change the directory's identity, unless its open request asks for that.
fn check_identity(directory: &Path, new: &Identity) -> Result<(), Failure> {
    let requested = files::read_edited(&directory.join(REQUEST))
        .and_then(|pem| parse_request(&pem))
        .is_ok_and(|request| request.identity() == new);
    match installed(directory).and_then(|old| old.identity) {
        Some(old) if old != *new && !requested => {
            let message = format!(
                "{}: belongs to {old}, but the certificate names {new}",
                directory.display()
            );
            Err(Failure::unverified(message).help("have the authority copy the request's names"))
        }
        Some(_) | None => Ok(()),
    }
}

/// Replaces the key in use with the requested one, which gets the old key's owner and mode.
fn adopt(next: &Path, key: &Path) -> std::io::Result<()> {
    if let Ok(old) = fs::metadata(key) {
        file::give_to_owner(&fs::File::open(next)?, key);
        fs::set_permissions(next, old.permissions())?;
    }
    Failpoint::FileToRename.reach();
    fs::rename(next, key)?;
    Failpoint::FileRenamed.reach();
    file::sync_directory(file::parent(key))
}

/// Encodes certificates anew, so that nothing else in the source, such as a key, is copied.
pub(super) fn pem(certificates: &[CertificateDer<'_>]) -> String {
    let mut text = String::new();
    for certificate in certificates {
        text += "-----BEGIN CERTIFICATE-----\n";
        for line in certificate.chunks(PEM_LINE / 4 * 3) {
            text += &Base64::encode_string(line);
            text.push('\n');
        }
        text += "-----END CERTIFICATE-----\n";
    }
    text
}
