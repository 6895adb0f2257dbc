//! Records of executed decisions: who may hand one in, and whose host holds one that is not here.
//!
//! Nothing of a record is believed. It is kept if it is well formed, its agent is the caller, and it
//! names a decision of this very log that the caller carries out; whoever reads it checks it against
//! the signed report and the charter.

use quorate_attest::{
    id::Digest,
    leaf::{Decision, Leaf, Outcome},
    proof::TlogProof,
};
use quorate_proto::{
    blocking, error_code::ErrorCode, identity::Identity, problem::Problem, record::Record,
};
use tonic::Status;

use super::{Context, leaves, own_text};
use crate::replica::{authority, error::malformed};
use crate::storage::records::{KeepError, RECORDS_MAX};

impl Context {
    /// Keeps a record, and answers with its digest.
    pub(super) async fn keep_record(
        &self,
        caller: &Identity,
        bytes: Vec<u8>,
    ) -> Result<Digest, Status> {
        let record = Record::from_bytes(&bytes).map_err(|why| malformed("record", why))?;
        own_text(caller, &record.agent)?;
        authority::check_caller(&self.handle, &record.agent, Some(&record.cluster))
            .map_err(|refused| *refused)?;
        let decision = self.decision_of(&record).await?;
        let token = decision.token();
        if !decision.proposal.executor.contains(&record.agent) {
            let what = format!("{} does not carry out decision {token}", record.agent);
            return Err(Problem::new(ErrorCode::NotYours, what).with("owner", token).into());
        }
        let digest = Digest::of(&bytes);
        self.store.admit_beside(self.records.bytes()).map_err(|full| *full)?;
        let of = (&record.cluster, token, &record.agent);
        match self.records.keep(of, bytes).await {
            Ok(()) => Ok(digest),
            Err(KeepError::TooMany) => {
                let what = format!(
                    "{RECORDS_MAX} other records of {} on decision {token} are kept",
                    record.agent
                );
                Err(Problem::new(ErrorCode::RecordConflict, what)
                    .with("agent", &record.agent)
                    .with("decision", token)
                    .with("limit", RECORDS_MAX)
                    .into())
            }
            Err(KeepError::Disk(why)) => {
                tracing::warn!(%digest, %why, "a record was not kept");
                Err(Status::unavailable(format!("the record cannot be written: {why}")))
            }
        }
    }

    /// The decision whose leaf a record's certificate carries, as it stands in this log.
    async fn decision_of(&self, record: &Record) -> Result<Decision, Status> {
        let field = "record.certificate";
        let proof = TlogProof::parse(record.certificate.as_bytes());
        let proof = proof.map_err(|why| malformed(field, why))?;
        let index = proof.index().get();
        let Some(own) = self.view()?.get(index).map_err(|error| {
            Status::unavailable(format!("leaf {index} cannot be read: {error}"))
        })?
        else {
            let what = format!("this coordinator's log has no leaf {index} yet");
            return Err(Problem::new(ErrorCode::UnknownDecision, what)
                .with("name", format!("{}/{}", record.cluster, record.token.number))
                .into());
        };
        if proof.entry().ok() != Some(own.as_slice()) {
            return Err(malformed(field, format!("leaf {index} of this log is another one")));
        }
        let Ok(Leaf::Decision(decision)) = Leaf::parse(&own) else {
            return Err(malformed(field, format!("leaf {index} is no decision")));
        };
        let proposal = &decision.proposal;
        for (field, same) in [
            ("record.cluster", decision.cluster == record.cluster),
            ("record.token", decision.token() == record.token),
            ("record.proposal", proposal.id() == record.proposal),
            ("record.kind", proposal.kind == record.kind),
            ("record.target", proposal.target == record.target),
            ("record.incident", proposal.incident == record.incident),
            ("record.executors", proposal.executor == record.executors),
        ] {
            if !same {
                return Err(malformed(field, "the decision in the certificate says another"));
            }
        }
        Ok(decision)
    }

    /// A record's bytes, or whose host holds it.
    pub(super) async fn record(&self, digest: Digest) -> Result<Vec<u8>, Status> {
        let kept = self.records.get(digest).await;
        let kept = kept.map_err(|error| Status::unavailable(error.to_string()))?;
        if let Some(record) = kept {
            return Ok(record);
        }
        let named = self.who_names(digest).await?;
        let problem =
            |what: String| Problem::new(ErrorCode::UnknownRecord, what).with("digest", digest);
        Err(match named {
            Some(outcome) => {
                let (cluster, number, agent) = (&outcome.cluster, outcome.number, &outcome.agent);
                let path = format!("evidence/{cluster}/{number}-*.json");
                let what = format!(
                    "record {digest} is not here; if it is one, {agent} holds it in {path} of its \
                     data directory: its report on decision {number} of {cluster} names it"
                );
                problem(what).with("agent", agent).with("decision", format!("{cluster}/{number}"))
            }
            None => problem(format!("record {digest} is not here, and no report names it")),
        }
        .into())
    }

    /// The newest outcome whose report names `digest`.
    async fn who_names(&self, digest: Digest) -> Result<Option<Outcome>, Status> {
        let view = self.view()?;
        let found = blocking::run(move || {
            leaves::backwards(&view, view.size().get(), leaves::SCAN_MAX, |_, bytes| {
                match Leaf::parse(bytes) {
                    Ok(Leaf::Outcome(outcome)) => {
                        let named = outcome.report.statement.evidence.contains(&digest);
                        named.then_some(outcome)
                    }
                    Ok(_) | Err(_) => None,
                }
            })
        });
        found.await.map_err(|error| Status::internal(error.to_string()))
    }
}
