//! Fetches certificates and the log for the verifier. If one coordinator's answer does not verify,
//! the others are asked.

use std::time::{SystemTime, UNIX_EPOCH};

use quorate_attest::head::CosignedHead;
use quorate_attest::log_time::LogTime;
use quorate_attest::proof::TlogProof;
use quorate_platform::blocking;
use quorate_proto::pb::v1::get_certificate_request::Of;
use quorate_proto::pb::v1::{self as pb, Consistency, View};

use super::Client;
use crate::decision::Decision;
use crate::error::{Error, ErrorKind};
use crate::query::page_size;
use crate::verifier::{VerifiedDecision, VerifiedLog, invalid_certificate, unverified};

impl Client {
    /// Fetches the certificate of `decision`, verifies it like [`Client::verify_certificate`], and
    /// checks that it is of the reported action. It waits for a new decision to be certified.
    ///
    /// # Errors
    /// As for [`Client::verify_certificate`].
    pub async fn verify(&self, decision: &Decision) -> Result<VerifiedDecision, Error> {
        // The leader has every decision. The others matter if it lies or has no majority.
        let first = match self.verify_reported(decision, Consistency::Linearizable).await {
            Err(error) if error.kind() != ErrorKind::Voided => error,
            done => return done,
        };
        for _ in 0..self.calls.endpoints().count() {
            self.calls.prefer_next();
            match self.verify_reported(decision, Consistency::Stale).await {
                Err(error) if error.kind() == ErrorKind::Unavailable => break,
                Err(error) if error.kind() != ErrorKind::Voided => {}
                done => return done,
            }
        }
        Err(first)
    }

    async fn verify_reported(
        &self,
        decision: &Decision,
        consistency: Consistency,
    ) -> Result<VerifiedDecision, Error> {
        let of = Some(Of::LeafIndex(decision.leaf_index));
        let request = pb::GetCertificateRequest { of, consistency: consistency.into() };
        let certificate = self.calls.get_certificate(request).await?.certificate;
        // Otherwise a coordinator could make this decision look void with another's certificate.
        let proof = TlogProof::parse(&certificate).map_err(|why| invalid_certificate(&why))?;
        if proof.index().get() == decision.leaf_index {
            let verified = self.verify_certificate(&certificate).await?;
            if decision.is(&verified) {
                return Ok(verified);
            }
        }
        Err(unverified(format!(
            "the certificate of entry {} is not of the decision that was reported",
            decision.leaf_index
        )))
    }

    /// Verifies a decision's certificate, from any source, against the pinned charter. It follows
    /// amendments and recoveries of the coordinators, before and after that charter.
    ///
    /// The first call downloads and validates the whole log; later calls read only what is new. The
    /// client keeps the charters and one hash for each decision in memory.
    ///
    /// # Errors
    /// [`ErrorKind::Unverified`] if the certificate or the log is invalid, [`ErrorKind::Voided`] if
    /// the log cancels the decision, and [`ErrorKind::Unavailable`] if no coordinator answers.
    pub async fn verify_certificate(&self, certificate: &[u8]) -> Result<VerifiedDecision, Error> {
        let proof = TlogProof::parse(certificate).map_err(|why| invalid_certificate(&why))?;
        let mut log = self.log.lock().await;
        let mut result = self.catch_up(&mut log, proof.head()).await;
        for _ in 1..self.calls.endpoints().count() {
            if !result.as_ref().is_err_and(|error| error.kind() != ErrorKind::Unavailable) {
                break;
            }
            self.calls.prefer_next();
            result = self.catch_up(&mut log, proof.head()).await;
        }
        result?;
        log.verify(certificate, now()?)
    }

    /// Extends `log` to a coordinator's newest head, and to `needed` if that is newer still.
    async fn catch_up(&self, log: &mut VerifiedLog, needed: &CosignedHead) -> Result<(), Error> {
        let request = pb::GetCheckpointRequest { size: 0, consistency: Consistency::Stale.into() };
        let note = self.calls.get_checkpoint(request).await?.head.unwrap_or_default().note;
        let newest = CosignedHead::parse(&note).map_err(|why| {
            Error::caused(ErrorKind::Unverified, "a coordinator sent an invalid head", &why)
        })?;
        self.extend(log, newest).await?;
        self.extend(log, needed.clone()).await
    }

    async fn extend(&self, log: &mut VerifiedLog, head: CosignedHead) -> Result<(), Error> {
        let Some(mut extension) = log.extension(head) else { return Ok(()) };
        while !extension.missing().is_empty() {
            let missing = extension.missing();
            let count = usize::try_from(missing.end - missing.start).unwrap_or(usize::MAX);
            let request = pb::ListLeavesRequest {
                page_size: page_size(count),
                from_index: missing.start,
                consistency: Consistency::Stale.into(),
                view: View::Full.into(),
                ..Default::default()
            };
            let leaves = self.calls.list_leaves(request).await?.leaves;
            if leaves.is_empty() {
                return Err(unverified(format!(
                    "the head has {} entries, but the coordinator's log ends after {}",
                    missing.end, missing.start
                )));
            }
            let validated = blocking::on_a_thread(move || {
                let mut entries = leaves.iter().take(count);
                entries.try_for_each(|leaf| extension.push(&leaf.content)).map(|()| extension)
            });
            extension = validated.await.map_err(|why| {
                Error::caused(ErrorKind::Unverified, "cannot validate the log", &why)
            })??;
        }
        log.commit(extension, now()?)?;
        if let Some(charter) = log.charter() {
            self.follow_authorities(charter.epoch.get()).await;
            self.authorities.material.follow_charter(charter);
        }
        Ok(())
    }
}

fn now() -> Result<LogTime, Error> {
    let elapsed = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    LogTime::new(u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX))
        .map_err(|why| Error::caused(ErrorKind::Configuration, "this host's clock is wrong", &why))
}
