//! Accepts and serves the records of executed decisions.
//!
//! A record is stored if it is well formed, comes from its own agent, and names a decision of this
//! log that this agent executes. Its content is unverified: readers check it against the signed
//! report and the charter.

use quorate_attest::{
    id::Digest,
    leaf::{Decision, Leaf, Outcome},
    proof::TlogProof,
};
use quorate_platform::identity::Identity;
use quorate_proto::{error_code::ErrorCode, problem::Problem, record::Record};
use tonic::Status;

use super::{Context, leaves, off_runtime, own_text};
use crate::replica::{authority, error::malformed};
use crate::storage::records::{KeepError, RECORDS_MAX};

impl Context {
    /// Stores a record and returns its digest.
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
            let what = format!("{} is not an executor of decision {token}", record.agent);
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
                tracing::warn!(%digest, %why, "cannot store a record");
                Err(Status::unavailable(format!("the record cannot be written: {why}")))
            }
        }
    }

    /// Returns the decision whose leaf a record's certificate carries, as it stands in this log.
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
            return Err(malformed(
                field,
                format!("leaf {index} of this log differs from the record's"),
            ));
        }
        let Ok(Leaf::Decision(decision)) = Leaf::parse(&own) else {
            return Err(malformed(field, format!("leaf {index} is not a decision")));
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
                return Err(malformed(field, "it does not match the decision in the certificate"));
            }
        }
        Ok(decision)
    }

    /// Returns a record, or an error that names the host that holds it.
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

    /// Returns the newest outcome whose report names `digest`.
    async fn who_names(&self, digest: Digest) -> Result<Option<Outcome>, Status> {
        let view = self.view()?;
        let text = digest.to_string();
        off_runtime(move || {
            leaves::backwards(&view, view.size().get(), leaves::SCAN_MAX, |_, bytes| {
                // Parsing thousands of leaves would take seconds.
                str::from_utf8(bytes).ok().filter(|leaf| leaf.contains(&text))?;
                match Leaf::parse(bytes) {
                    Ok(Leaf::Outcome(outcome)) => {
                        let named = outcome.report.statement.evidence.contains(&digest);
                        named.then_some(outcome)
                    }
                    Ok(_) | Err(_) => None,
                }
            })
        })
        .await
    }
}
