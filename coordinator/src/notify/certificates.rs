//! Notes the dates of the TLS certificates that this coordinator uses and is shown.
//!
//! Every agent and command connects to every coordinator, and connects anew within ten minutes, so the
//! handshakes show each renewal, whoever has made it. Connections between coordinators last, so a
//! coordinator with a new certificate shows it to the others at once.

use std::{
    path::Path,
    sync::Arc,
    time::{Duration, SystemTime},
};

use quorate_platform::{
    blocking, timer,
    tls::{CertificateInfo, TlsMaterial},
};
use rustls::pki_types::CertificateDer;
use tokio::sync::watch;

use crate::{
    replica::handle::Handle,
    storage::certificates::{self, Dates, Seen, Validity},
    tasks::handover::probe::Prober,
};

/// The interval between two looks at the own certificate.
const LOOK_EVERY: Duration = Duration::from_secs(5);
/// Authorities backdate by different times, so a start that is this many seconds earlier may be newer.
const BACKDATED_MAX: u64 = 2 * 3_600;

/// The dates that were seen. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Certificates(Arc<watch::Sender<Arc<Seen>>>);

impl Certificates {
    pub(super) fn load(data_dir: &Path) -> Self {
        Self(Arc::new(watch::Sender::new(certificates::load(data_dir).into())))
    }

    pub(super) fn read(&self) -> Arc<Seen> {
        Arc::clone(&self.0.borrow())
    }

    /// Notes a verified chain, unless its owner has shown a newer one.
    pub(crate) fn note(&self, chain: &[CertificateDer<'_>]) {
        let mut all = chain.iter().filter_map(|der| CertificateInfo::of(der).ok());
        let Some(own) = all.next() else { return };
        let Some(name) = own.identity.as_ref().map(|it| it.key_name().to_string()) else { return };
        let authority = all.map(|it| validity(&it)).min_by_key(|it| it.until);
        let mut new = Dates { own: validity(&own), authority };
        self.0.send_modify(|seen| {
            // Most handshakes leave the authority out.
            let same = seen.get(&name).filter(|old| old.own == new.own);
            new.authority = authority.or(same.and_then(|old| old.authority));
            let replaces =
                |old: &Dates| *old != new && new.own.from + BACKDATED_MAX >= old.own.from;
            if seen.get(&name).is_none_or(replaces) {
                Arc::make_mut(seen).insert(name, new);
            }
        });
    }

    /// Follows the own certificate, forgets the names that the charter lacks, and saves each change.
    pub(super) async fn keep(
        self,
        handle: Handle,
        (tls, prober): (TlsMaterial, Prober),
        data_dir: Arc<Path>,
    ) {
        let (mut saved, mut shown) = (self.read(), tls.chain_to_authority());
        self.note(&shown);
        loop {
            timer::pause(LOOK_EVERY).await;
            let Some(in_force) = handle.in_force() else { continue };
            if std::mem::replace(&mut shown, tls.chain_to_authority()) != shown {
                self.note(&shown);
                for id in Vec::from_iter(in_force.charter.node_ids()) {
                    prober.probe(id, handle.peers().address(id)).await;
                }
            }
            if self.read() == saved {
                continue;
            }
            let listed = Vec::from_iter(in_force.charter.keys().map(|key| key.name().as_str()));
            self.0.send_modify(|seen| {
                Arc::make_mut(seen).retain(|name, _| listed.contains(&name.as_str()));
            });
            self.save(&data_dir, &mut saved).await;
        }
    }

    /// Writes the dates unless they are `saved`. A failure leaves that as it is, so the next look tries again.
    async fn save(&self, data_dir: &Arc<Path>, saved: &mut Arc<Seen>) {
        let (seen, data_dir) = (self.read(), Arc::clone(data_dir));
        if seen == *saved {
            return;
        }
        let written = blocking::run(move || certificates::save(&data_dir, &seen).map(|()| seen));
        match written.await.unwrap_or_else(|why| Err(why.into())) {
            Ok(seen) => *saved = seen,
            Err(error) => {
                tracing::warn!(%error, "a restart would forget the dates of certificates")
            }
        }
    }
}

fn validity(certificate: &CertificateInfo) -> Validity {
    let seconds = |time: SystemTime| {
        time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs()
    };
    Validity { from: seconds(certificate.not_before), until: seconds(certificate.not_after) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_failed_save_is_tried_again() {
        let folder = tempfile::tempdir().unwrap();
        let (data_dir, obstacle) = (Arc::from(folder.path()), folder.path().join("certificates"));
        let own = Certificates::load(folder.path());
        let mut saved = own.read();
        let dates = Dates { own: Validity { from: 1, until: 2 }, authority: None };
        own.0.send_replace(Seen::from([("q.org/operator/ana".to_owned(), dates)]).into());

        std::fs::create_dir(&obstacle).unwrap();
        own.save(&data_dir, &mut saved).await;
        assert!(saved.is_empty());
        std::fs::remove_dir(&obstacle).unwrap();
        own.save(&data_dir, &mut saved).await;
        assert_eq!(Certificates::load(folder.path()).read(), own.read());
    }
}
