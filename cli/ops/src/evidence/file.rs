//! The evidence document and its canonical encoding.

use std::collections::BTreeSet;

use quorate_attest::id::Digest;
use quorate_attest::proof::TlogProof;
use quorate_attest::redact;
use serde::{Deserialize, Serialize};

use crate::failure::Failure;

/// The format identifier.
pub(crate) const FORMAT: &str = "quorate-evidence/v1";
/// The largest file that is read.
pub const FILE_BYTES_MAX: u64 = 64 << 20;

/// An evidence file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[allow(missing_docs, reason = "the names describe the fields")]
pub struct File {
    pub format: String,
    pub origin: String,
    pub cluster: String,
    pub incident: String,
    /// The playbook it followed, as the charter pins it.
    pub playbook: Option<PlaybookTold>,
    pub severity: Option<String>,
    /// Log time of its first decision.
    pub since: Option<String>,
    /// Log time of the last outcome, if the last decision was effective everywhere.
    pub recovered: Option<String>,
    pub rto: Option<RtoTold>,
    /// The decisions, in order.
    pub decisions: Vec<DecisionTold>,
    /// Proposals that ended without a decision, in order.
    pub voids: Vec<VoidTold>,
}

/// A playbook's id and digest.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct PlaybookTold {
    /// Its id.
    pub id: String,
    /// Its digest.
    pub digest: String,
}

/// The recovery time objective, counted from `since`, and whether it was met.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RtoTold {
    /// The target duration.
    pub target: String,
    /// The maximum duration.
    pub max: String,
    /// `target-met`, `max-met`, `missed`, or `not-recovered`.
    pub verdict: String,
    /// By how much the target was missed; none if it was met, or nothing recovered.
    pub missed_target_by_ms: Option<String>,
    /// By how much the maximum was missed.
    pub missed_max_by_ms: Option<String>,
}

/// One decision.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[allow(missing_docs, reason = "the names describe the fields")]
pub struct DecisionTold {
    pub token: String,
    pub kind: String,
    pub target: String,
    pub proposal: String,
    pub reason: String,
    /// The decision whose action it continues.
    pub continues: Option<String>,
    /// `step 1, attempt 2 of 3`.
    pub rung: Option<String>,
    /// Log time of the approval.
    pub approved: String,
    /// Log time of the decision.
    pub decided: String,
    pub voters: Vec<VoterTold>,
    /// The certificate: a tlog-proof file.
    pub certificate: String,
    pub outcomes: Vec<OutcomeTold>,
    /// The end of a decision that coordinators refused to certify, or cancelled.
    pub refused: Option<EndTold>,
    /// The operators' decision that abandoned it.
    pub abandoned: Option<EndTold>,
}

/// A voter and its verdict.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct VoterTold {
    /// The voter's key name.
    pub name: String,
    /// The verdict.
    pub verdict: String,
}

/// One agent's report and record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct OutcomeTold {
    /// The agent's key name.
    pub agent: String,
    /// The agent's answer.
    pub answer: String,
    /// The measured effect.
    pub effect: String,
    /// By the agent's clock; none if it never started.
    pub started: Option<String>,
    /// The end, by the agent's clock.
    pub finished: String,
    /// Log time of its leaf.
    pub recorded: String,
    /// The outcome leaf: a tlog-proof file.
    pub proof: String,
    /// The agent's record, exact bytes: certificate, witness before and after, times.
    pub record: Option<String>,
    /// The reason why there is no record.
    pub without_record: Option<String>,
    /// The operator who signed off the missing record.
    pub signed_off: Option<String>,
}

/// The end of a decision by other means than its executors' reports.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct EndTold {
    /// Log time of the end.
    pub at: String,
    /// The cause.
    pub why: String,
    /// The leaf: a tlog-proof file.
    pub proof: String,
}

/// A proposal that ended without a decision.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[allow(missing_docs, reason = "the names describe the fields")]
pub struct VoidTold {
    pub proposal: String,
    pub kind: String,
    pub target: String,
    pub cause: String,
    pub detail: String,
    /// Log time of the end.
    pub ended: String,
    pub voters: Vec<VoterTold>,
    /// The leaf: a tlog-proof file.
    pub proof: String,
}

impl File {
    /// Encodes the file canonically.
    ///
    /// # Errors
    /// Never for these types.
    pub fn to_bytes(&self) -> Result<Vec<u8>, Failure> {
        let mut bytes = serde_json::to_vec_pretty(self)
            .map_err(|error| Failure::unverified(format!("cannot encode the evidence: {error}")))?;
        bytes.push(b'\n');
        Ok(bytes)
    }

    /// Parses a file strictly, without verifying it.
    ///
    /// # Errors
    /// The format is unknown, a field is unknown or missing, or the encoding is not canonical.
    pub(crate) fn from_bytes(bytes: &[u8]) -> Result<Self, Failure> {
        let refused = |why: String| Failure::unverified(why).with("where", "the whole file");
        let file: Self = serde_json::from_slice(bytes).map_err(|error| {
            refused(format!("it is not an evidence file: {}", redact::parser_message(&error)))
        })?;
        if file.format != FORMAT {
            return Err(refused(format!(
                "its format is {:?}, but this version reads {FORMAT}",
                redact::value(&file.format)
            )));
        }
        if file.to_bytes()? != bytes {
            return Err(refused(
                "it is not in canonical form; use the file exactly as it was written".to_owned(),
            ));
        }
        Ok(file)
    }

    /// Returns whether `bytes` start like an evidence file.
    pub fn begins(bytes: &[u8]) -> bool {
        bytes.first() == Some(&b'{')
    }

    /// Returns the digest that the incident's close names.
    pub(crate) fn digest(bytes: &[u8]) -> Digest {
        Digest::of(bytes)
    }

    /// Replaces each proof with the leaf that it proves, for comparison across different heads.
    pub(crate) fn without_heads(&self) -> Self {
        let mut bare = self.clone();
        let strip = |proof: &mut String| {
            let leaf = proof.lines().nth(1).unwrap_or_default().to_owned();
            *proof = leaf;
        };
        for decision in &mut bare.decisions {
            strip(&mut decision.certificate);
            decision.outcomes.iter_mut().for_each(|outcome| strip(&mut outcome.proof));
            let ends = [&mut decision.refused, &mut decision.abandoned];
            ends.into_iter().flatten().for_each(|end| strip(&mut end.proof));
        }
        bare.voids.iter_mut().for_each(|void| strip(&mut void.proof));
        bare
    }

    /// Returns every outcome.
    pub fn outcomes(&self) -> impl Iterator<Item = &OutcomeTold> {
        self.decisions.iter().flat_map(|decision| &decision.outcomes)
    }

    /// Returns the indexes of the leaves that it proves.
    pub(super) fn leaves(&self) -> BTreeSet<u64> {
        let decisions = self.decisions.iter().flat_map(|one| {
            let ends = [&one.refused, &one.abandoned].into_iter().flatten().map(|end| &end.proof);
            ends.chain([&one.certificate])
        });
        let outcomes = self.outcomes().map(|one| &one.proof);
        let all = decisions.chain(outcomes).chain(self.voids.iter().map(|one| &one.proof));
        all.filter_map(|text| Some(TlogProof::parse(text.as_bytes()).ok()?.index().get())).collect()
    }
}
