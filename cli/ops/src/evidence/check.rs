//! Verification of an evidence file: first its signed content against the root of trust, then the
//! derived fields against that content. `log verify` and `incident close` both use it.

use std::path::Path;

use quorate_attest::agent_statement::Report;
use quorate_attest::certificate::{
    CertificateRefused, ProvedLeaf, Trusted, verify_certificate, verify_leaf,
};
use quorate_attest::charter::Charter;
use quorate_attest::id::{ClusterId, Digest, IncidentId, Origin};
use quorate_attest::leaf::{Decision, Leaf, Void};
use quorate_attest::log_time::LogTime;
use quorate_attest::number::LeafIndex;
use quorate_attest::wording::MissingRecord;
use quorate_proto::record::Record;
use serde_json::Value;

use super::file::{DecisionTold, File, OutcomeTold};
use super::known::{self, Closed, Known, Reader, abandons};
use super::report::{fits, reported};
use super::source::{DecisionSource, LeafWithProof, OutcomeRecord, OutcomeSource, Source};
use super::tell::tell;
use crate::audit::latest;
use crate::clock;
use crate::failure::{Failure, chain};

/// The verifier's root of trust.
pub enum Trust {
    /// One charter, which is enough for decisions of its epoch.
    Charter(Box<Charter>),
    /// A whole log, verified against a trusted charter.
    Log(Box<Known>),
}

/// A verified file.
#[derive(Debug)]
pub struct Checked {
    /// The document.
    pub file: File,
    /// Its digest.
    pub digest: Digest,
    /// With the whole log: the close that names this file.
    pub closed: Option<Closed>,
    /// With the whole log: a later close that names another one.
    pub closed_with_other: Option<Closed>,
}

/// Verifies a file, byte for byte.
///
/// # Errors
/// The first fault and its location in the file.
pub fn check(bytes: &[u8], trust: &Trust, now: LogTime) -> Result<Checked, Failure> {
    let file = File::from_bytes(bytes)?;
    let digest = File::digest(bytes);
    let judge = Judge::new(trust, &file, now)?;
    let source = judge.source(&file)?;
    let told = tell(&judge.origin, &judge.cluster, &judge.incident, &source);
    if told != file {
        let (place, found, right) = first_difference(&file, &told)?;
        return Err(at(&place, format!("it says {found}, but the signed content gives {right}")));
    }
    let closed = judge.complete(&digest, &file)?;
    let newest = file.leaves().last().copied().unwrap_or_default();
    let closed_with_other = match trust {
        Trust::Log(known) if closed.is_none() => {
            known.closes.iter().rfind(|other| other.index.get() > newest).cloned()
        }
        Trust::Log(_) | Trust::Charter(_) => None,
    };
    Ok(Checked { file, digest, closed, closed_with_other })
}

/// Builds a failure with a location.
fn at(place: &str, why: impl std::fmt::Display) -> Failure {
    Failure::unverified(format!("{place}: {why}")).with("where", place)
}

/// The verifier of one file.
struct Judge<'t> {
    trust: &'t Trust,
    trusted: Trusted,
    now: LogTime,
    origin: Origin,
    cluster: ClusterId,
    incident: IncidentId,
}

impl<'t> Judge<'t> {
    fn new(trust: &'t Trust, file: &File, now: LogTime) -> Result<Self, Failure> {
        let nothing = || Failure::unverified("the log has no charter");
        let trusted = match trust {
            Trust::Charter(charter) => Trusted::pin(Charter::clone(charter)),
            Trust::Log(known) => known.trusted().ok_or_else(nothing)?,
        };
        let origin: Origin = file.origin.parse().map_err(|error| at("origin", error))?;
        let is_known = match trust {
            Trust::Charter(charter) => charter.origin == origin,
            Trust::Log(known) => known.has_origin(&origin),
        };
        if !is_known {
            return Err(at("origin", "the trusted charter belongs to a different log"));
        }
        let cluster = file.cluster.parse().map_err(|error| at("cluster", error))?;
        let incident = file.incident.parse().map_err(|error| at("incident", error))?;
        Ok(Self { trust, trusted, now, origin, cluster, incident })
    }

    /// Verifies each signed item of the file, and its position.
    fn source(&self, file: &File) -> Result<Source, Failure> {
        let mut source = Source::default();
        for (nth, told) in file.decisions.iter().enumerate() {
            let place = format!("decisions[{nth}]");
            let one = self.decision(&place, told)?;
            let before = source.decisions.last().map(|one| one.decision.leaf.number);
            if before.is_some_and(|before| before >= one.decision.leaf.number) {
                return Err(at(&place, "the decisions are out of order"));
            }
            source.decisions.push(one);
        }
        for (nth, one) in source.decisions.iter().enumerate() {
            let awaited = one.awaited(&source.decisions);
            if !awaited.is_empty() {
                let why = format!("no outcome of {}", awaited.join(" "));
                return Err(at(&format!("decisions[{nth}].outcomes"), why));
            }
        }
        let mut last = None;
        for (nth, told) in file.voids.iter().enumerate() {
            let place = format!("voids[{nth}].proof");
            let (index, leaf) = self.void(&place, &told.proof)?;
            if leaf.decision().is_some() {
                return Err(at(
                    &place,
                    "it ends a decision, so it must be listed with that decision",
                ));
            }
            if last.is_some_and(|last| last >= index) {
                return Err(at(&place, "the voids are out of order"));
            }
            last = Some(index);
            source.voids.push(LeafWithProof { leaf, proof: told.proof.clone() });
        }
        if source.decisions.is_empty() && source.voids.is_empty() {
            return Err(at("decisions", "the file refers to nothing in the log"));
        }
        Ok(source)
    }

    fn decision(&self, place: &str, told: &DecisionTold) -> Result<DecisionSource, Failure> {
        let inside = |name: &str| format!("{place}.{name}");
        let (index, decision) = self.certified(&inside("certificate"), &told.certificate)?;
        if decision.proposal.incident != self.incident || decision.cluster != self.cluster {
            return Err(at(&inside("certificate"), "it belongs to a different incident"));
        }
        let mut outcomes = Vec::new();
        let mut last = index;
        for (nth, one) in told.outcomes.iter().enumerate() {
            let place = format!("{place}.outcomes[{nth}]");
            let (leaf, found) = self.outcome(&place, one, index, &decision)?;
            if leaf <= last {
                return Err(at(&place, "the outcomes are out of order"));
            }
            last = leaf;
            outcomes.push(found);
        }
        let mut refused = None;
        if let Some(end) = &told.refused {
            let place = inside("refused.proof");
            let (_, leaf) = self.void(&place, &end.proof)?;
            let fits = leaf.decision() == Some(decision.number)
                && leaf.proposal.id() == decision.proposal.id();
            if !fits {
                return Err(at(&place, "it does not end this decision"));
            }
            refused = Some(LeafWithProof { leaf, proof: end.proof.clone() });
        }
        let mut abandoned = None;
        if let Some(end) = &told.abandoned {
            let place = inside("abandoned.proof");
            let (_, leaf) = self.certified(&place, &end.proof)?;
            if abandons(&leaf) != Some(decision.number) || leaf.cluster != self.cluster {
                return Err(at(&place, "it does not abandon this decision"));
            }
            abandoned = Some(LeafWithProof { leaf, proof: end.proof.clone() });
        }
        let decision = LeafWithProof { leaf: decision, proof: told.certificate.clone() };
        Ok(DecisionSource { decision, outcomes, refused, abandoned })
    }

    /// Verifies a decision's certificate and votes. With a whole log, the votes were already
    /// verified against the voters' status in it.
    fn certified(&self, place: &str, text: &str) -> Result<(LeafIndex, Decision), Failure> {
        let bytes = text.as_bytes();
        match self.trust {
            Trust::Charter(_) => {
                let found = verify_certificate(bytes, &self.trusted, self.now)
                    .map_err(|error| self.unproved(place, &error))?;
                Ok((found.index, found.decision))
            }
            Trust::Log(_) => match self.proved(place, text)? {
                ProvedLeaf { leaf: Leaf::Decision(decision), index, .. } => Ok((index, decision)),
                other => Err(at(place, format!("it proves a {:?} leaf", other.leaf.kind()))),
            },
        }
    }

    /// Verifies that a leaf is certified and, if the log is available, that the log contains it.
    fn proved(&self, place: &str, text: &str) -> Result<ProvedLeaf, Failure> {
        let found = verify_leaf(text.as_bytes(), &self.trusted, self.now)
            .map_err(|error| self.unproved(place, &error))?;
        if let Trust::Log(known) = self.trust {
            let mut entries = known.entries.iter();
            if !entries.any(|entry| entry.index == found.index && entry.hash == found.hash) {
                let why = format!("the log has no such leaf {} of this incident", found.index);
                return Err(at(place, why));
            }
        }
        Ok(found)
    }

    fn unproved(&self, place: &str, error: &CertificateRefused) -> Failure {
        let failure = at(place, format!("step {}: {}", error.step(), chain(error)));
        match self.trust {
            // The cause may be a later charter or a tombstoned voter, which the charter alone
            // cannot show.
            Trust::Charter(_) if error.step() > 2 => failure.with("step", error.step()).help(
                "after an amendment or a declare-dead decision the whole log is needed; add \
                     --log EXPORT",
            ),
            Trust::Charter(_) | Trust::Log(_) => failure.with("step", error.step()),
        }
    }

    fn void(&self, place: &str, text: &str) -> Result<(LeafIndex, Void), Failure> {
        let found = self.proved(place, text)?;
        let Leaf::Void(void) = found.leaf else {
            return Err(at(place, format!("it proves a {:?} leaf", found.leaf.kind())));
        };
        if void.cluster != self.cluster || void.proposal.incident != self.incident {
            return Err(at(place, "it belongs to a different incident"));
        }
        Ok((found.index, void))
    }

    fn outcome(
        &self,
        place: &str,
        told: &OutcomeTold,
        decided: LeafIndex,
        decision: &Decision,
    ) -> Result<(LeafIndex, OutcomeSource), Failure> {
        let proof = format!("{place}.proof");
        let found = self.proved(&proof, &told.proof)?;
        let Leaf::Outcome(outcome) = found.leaf else {
            return Err(at(&proof, format!("it proves a {:?} leaf", found.leaf.kind())));
        };
        let charter = self.trusted.charter_at(decided);
        reported(charter, decision, &outcome).map_err(|why| at(&proof, why))?;
        let record = self.record(place, told, decision, &outcome.report.statement)?;
        let outcome = LeafWithProof { leaf: outcome, proof: told.proof.clone() };
        Ok((found.index, OutcomeSource { outcome, record }))
    }

    /// Returns the record that the report names, or the reason why there is none.
    fn record(
        &self,
        place: &str,
        told: &OutcomeTold,
        decision: &Decision,
        report: &Report,
    ) -> Result<OutcomeRecord, Failure> {
        let inside = format!("{place}.record");
        let Some(text) = &told.record else {
            let missing = told.without_record.as_deref().and_then(MissingRecord::decode);
            return match (missing, &told.signed_off) {
                (Some(MissingRecord::NoneNamed), None) if !report.names_record() => {
                    Ok(OutcomeRecord::NoneNamed)
                }
                (Some(MissingRecord::Lost), Some(name)) if report.names_record() => {
                    self.operator(place, name)?;
                    Ok(OutcomeRecord::SignedOff(name.clone()))
                }
                _ => Err(at(&inside, "it is missing, and no operator has signed that off")),
            };
        };
        let record =
            Record::from_bytes(text.as_bytes()).map_err(|error| at(&inside, chain(&error)))?;
        fits(&record, report, decision).map_err(|why| at(&inside, why))?;
        let acted = format!("{inside}.certificate");
        let (_, under) = self.certified(&acted, &record.certificate)?;
        if under != *decision {
            return Err(at(&acted, "the agent acted under a different decision"));
        }
        Ok(OutcomeRecord::Here(text.clone()))
    }

    /// Checks that a missing record was signed off by an operator. The close proves which one.
    fn operator(&self, place: &str, name: &str) -> Result<(), Failure> {
        let is_operator = |charter: &Charter| {
            charter.operator.iter().any(|line| line.key.name().as_str() == name)
        };
        let known = match self.trust {
            Trust::Charter(charter) => is_operator(charter),
            Trust::Log(log) => log.charters.iter().any(|(_, charter)| is_operator(charter)),
        };
        if known { Ok(()) } else { Err(at(&format!("{place}.signedOff"), "no such operator")) }
    }

    /// With the log, checks that the file omits nothing up to its close, and that each operator who
    /// signed off a record also signed that close.
    fn complete(&self, digest: &Digest, file: &File) -> Result<Option<Closed>, Failure> {
        let Trust::Log(known) = self.trust else { return Ok(None) };
        let closed = known.close_of(digest).cloned();
        let held = file.leaves();
        for entry in &known.entries {
            let is_later = closed.as_ref().is_some_and(|closed| closed.index < entry.index);
            if !is_later && !held.contains(&entry.index.get()) {
                let why = format!(
                    "the log has leaf {} about this incident, but the file does not",
                    entry.index
                );
                return Err(at("decisions", why));
            }
        }
        let signed_off = file.outcomes().filter_map(|one| one.signed_off.as_ref());
        for name in signed_off {
            if closed.as_ref().is_some_and(|closed| !closed.by.contains(name)) {
                let why = format!("{name} did not sign the close of this incident");
                return Err(at("signedOff", why));
            }
        }
        Ok(closed)
    }
}

/// Verifies a file against a trusted charter and, if there is one, against the export at `log`.
///
/// # Errors
/// The first fault and its location, or the log closed the incident with a different file.
pub fn verify(bytes: &[u8], charter: Charter, log: Option<&Path>) -> Result<Checked, Failure> {
    let trust = match log {
        None => Trust::Charter(Box::new(charter)),
        Some(path) => {
            let file = File::from_bytes(bytes)?;
            let wrong = |error: &dyn std::fmt::Display| Failure::unverified(error.to_string());
            let cluster = file.cluster.parse().map_err(|error| wrong(&error))?;
            let incident = file.incident.parse().map_err(|error| wrong(&error))?;
            let reader = Reader::new(cluster, incident);
            Trust::Log(Box::new(known::read(path, reader, charter.id(), latest()?)?))
        }
    };
    let checked = check(bytes, &trust, clock::now()?)?;
    if let Some(other) = &checked.closed_with_other {
        let named = other.file.map_or_else(|| "none".to_owned(), |file| file.to_string());
        let what = format!(
            "leaf {} of the log closed the incident with a different file than this one, {}: \
                 {named}",
            other.index, checked.digest
        );
        return Err(Failure::unverified(what).with("where", "the whole file"));
    }
    Ok(checked)
}

/// Returns the first difference between two documents, with both values.
///
/// # Errors
/// Never for these types.
fn first_difference(found: &File, right: &File) -> Result<(String, String, String), Failure> {
    let value = |file: &File| {
        serde_json::to_value(file).map_err(|error| Failure::unverified(error.to_string()))
    };
    Ok(below(String::new(), &value(found)?, &value(right)?))
}

fn below(place: String, found: &Value, right: &Value) -> (String, String, String) {
    let deeper = match (found, right) {
        (Value::Object(found), Value::Object(right)) => found
            .iter()
            .filter_map(|(key, value)| Some((format!("{place}.{key}"), value, right.get(key)?)))
            .find(|(_, found, right)| found != right),
        (Value::Array(found), Value::Array(right)) if found.len() == right.len() => found
            .iter()
            .zip(right)
            .enumerate()
            .map(|(nth, (found, right))| (format!("{place}[{nth}]"), found, right))
            .find(|(_, found, right)| found != right),
        _ => None,
    };
    match deeper {
        Some((place, found, right)) => below(place, found, right),
        None => (place.trim_start_matches('.').to_owned(), found.to_string(), right.to_string()),
    }
}
