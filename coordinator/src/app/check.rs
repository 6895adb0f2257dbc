//! Validation of a coordinator's files without starting it, and renewal of its TLS certificate.

use std::{path::PathBuf, time::Duration};

use metrics::gauge;
use quorate_platform::{
    blocking, file, key_file,
    tls::{CertificateRefused, TlsMaterial},
};
use quorate_proto::{
    inspection,
    pb::v1::{HostCheck, Inspection},
};
use quorate_store::StoreFile;

use super::{Coordinator, Running, StartError, files::Files, io_error};
use crate::runtime::config::{Config, TlsFiles};
use crate::storage::ignored;
use crate::tasks::inspections::Inspections;

const REREAD_EVERY: Duration = Duration::from_secs(1);

/// The reason why [`Coordinator::check`] fails.
#[derive(Debug, thiserror::Error)]
pub enum CheckError {
    /// A start would fail with this error.
    #[error(transparent)]
    Start(#[from] StartError),
    /// Peers would refuse the TLS certificate.
    #[error(transparent)]
    Certificate(#[from] CertificateRefused),
    /// A store file is missing or empty.
    #[error("{} is missing or empty", .0.display())]
    Store(PathBuf),
    /// Both listeners have the same address.
    #[error("listen and peer_listen both use port {0}; give each its own")]
    SamePort(u16),
}

impl Coordinator {
    /// Checks the charter, the keys, the certificate and the data directory.
    ///
    /// It writes nothing and opens neither a store nor a socket, so the coordinator may be running.
    pub fn check(config: &Config) -> Result<(), CheckError> {
        Files::load(config)?.tls.verify()?;
        let (public, peer) = (config.listen, config.peer_listen);
        let overlap =
            public.ip() == peer.ip() || [public, peer].iter().any(|a| a.ip().is_unspecified());
        if overlap && public.port() == peer.port() && public.port() != 0 {
            return Err(CheckError::SamePort(public.port()));
        }
        let directory = &config.data_dir;
        key_file::check_directory(directory).map_err(StartError::from)?;
        file::check_creatable(directory)
            .map_err(|why| io_error(format!("cannot write {}", directory.display()), why))?;
        for path in StoreFile::ALL.map(|file| directory.join(file.file_name())) {
            if !path.metadata().is_ok_and(|found| found.is_file() && found.len() > 0) {
                return Err(CheckError::Store(path));
            }
        }
        Ok(())
    }
}

/// Inspects a coordinator's host for `quorate doctor`. This call blocks.
///
/// `tls` is the running coordinator's material; without it, the files are read.
pub fn inspect(config: &Config, tls: Option<&TlsMaterial>) -> Inspection {
    let files = match Coordinator::check(config) {
        Ok(()) => {
            HostCheck::passed("files", "keys, permissions and the data directory are in order")
        }
        Err(error) => HostCheck::failed(
            "files",
            format!("the coordinator's next start would fail: {}", inspection::causes(&error)),
            "correct it on that host, and confirm with `quorate coordinator run --check`",
        ),
    };
    let TlsFiles { certificate, key, ca } = &config.tls;
    let mut checks = vec![files, inspection::disk(&config.data_dir)];
    checks.extend(inspection::fsync(&config.data_dir));
    checks.extend(inspection::certificates(tls, [certificate, key, ca]));
    // The check `files` reports a data directory that cannot be read.
    checks.extend(ignored::read(&config.data_dir).into_iter().flatten().map(|id| {
        let fact = format!("it ignores coordinator {id}, which counts as down for it");
        let fix = format!(
            "once that one is trusted again or has left the charter, run `quorate coordinator \
             ignore {id} --undo` on this host"
        );
        HostCheck::warning("ignored-peer", fact, fix)
    }));
    Inspection::of_this_host(checks)
}

pub(super) fn inspections(config: Config, tls: TlsMaterial) -> Inspections {
    Inspections::new(move || inspect(&config, Some(&tls)))
}

impl Running {
    /// Presents the certificate in `files` from the next handshake on. This call blocks.
    ///
    /// Returns whether an authority was removed, which does not close open connections.
    ///
    /// # Errors
    /// Peers would refuse the certificate. The old one stays in use.
    pub fn renew_certificate(&self, files: &TlsFiles) -> Result<bool, CertificateRefused> {
        renew(&self.tls, files)
    }
}

fn renew(tls: &TlsMaterial, files: &TlsFiles) -> Result<bool, CertificateRefused> {
    let renewal = tls.renewal(&files.certificate, &files.key, &files.ca)?;
    let authority_removed = renewal.authority_removed();
    renewal.apply();
    if let Some(not_after) = crate::api::grpc::tls_not_after(&files.certificate) {
        gauge!("quorate_tls_certificate_not_after_timestamp_seconds").set(not_after);
    }
    Ok(authority_removed)
}

/// Rereads the files of a coordinator that started with a refused certificate, until they are valid.
/// It cannot reach its peers, and so never gets far enough to handle SIGHUP.
pub(super) async fn renew_while_refused(tls: TlsMaterial, files: TlsFiles) {
    let Err(why) = tls.verify() else { return };
    tracing::error!(%why, "waiting for a valid TLS certificate");
    loop {
        tokio::time::sleep(REREAD_EVERY).await;
        let (tls, files) = (tls.clone(), files.clone());
        if matches!(blocking::run(move || renew(&tls, &files).is_ok()).await, Ok(true)) {
            return tracing::info!("the TLS certificate is valid now");
        }
    }
}
