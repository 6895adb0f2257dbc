//! The part of `apply` that renews certificates. It needs no confirmation: the charter in force names
//! every key and address that gets one.

use std::path::Path;

use quorate_attest::charter::Charter;

use super::{Applied, Apply};
use crate::description::DeploymentFile;
use crate::failure::Failure;
use crate::membership::{self, Delivery};
use crate::renewal::Renewal;
use crate::session::Context;
use crate::tls::{self, Authority};

impl Apply<'_> {
    /// Renews the operator's own certificate, which a session needs.
    pub(super) async fn renew_own(
        &self,
        file: &DeploymentFile,
        context: &Context,
        applied: &mut Applied,
    ) -> Result<(), Failure> {
        let Some(mut renewal) = self.renewal(file) else { return Ok(()) };
        let authority =
            self.issuer(membership::authority_folder(self.authority, context).as_deref());
        renewal.operator(context, &self.signers(context)?, authority.as_ref()).await?;
        applied.has_renewed(renewal);
        Ok(())
    }

    /// Issues the certificates that are due under `charter`, if the authority is here. A failure must not
    /// hold up an amendment.
    pub(super) async fn renew_others(
        &self,
        delivery: &Delivery<'_>,
        charter: &Charter,
        applied: &mut Applied,
    ) {
        let parts =
            (self.renewal(delivery.file), delivery.session, self.issuer(delivery.authority));
        let (Some(mut renewal), Some(session), Some(authority)) = parts else { return };
        if let Err(failure) = renewal.issue(session, delivery.signers, charter, &authority).await {
            renewal.warnings.push(format!("no certificate is renewed: {}", failure.with_help()));
        }
        applied.has_renewed(renewal);
    }

    /// Returns `None` where signatures travel in a file, because the mailboxes are then out of reach.
    fn renewal<'f>(&self, file: &'f DeploymentFile) -> Option<Renewal<'f>> {
        self.out.is_none().then(|| Renewal::new(file.authorities.as_deref(), self.dry_run))
    }

    fn issuer(&self, folder: Option<&Path>) -> Option<Authority> {
        tls::authority(folder.filter(|_| !self.own_ca)?).ok()
    }
}

impl Applied {
    fn has_renewed(&mut self, renewal: Renewal<'_>) {
        self.changed |= !renewal.changes.is_empty();
        self.certificates.extend(renewal.changes);
        for warning in renewal.warnings {
            if !self.warnings.contains(&warning) {
                self.warnings.push(warning);
            }
        }
    }
}
