//! Collects an incident's evidence from the coordinators: the whole log, verified while it streams,
//! then proofs of the incident's leaves, then the agents' records.

use std::collections::BTreeMap;
use std::path::PathBuf;

use quorate_attest::agent_statement::Report;
use quorate_attest::id::{ClusterId, Digest, IncidentId, KeyName};
use quorate_attest::leaf::Leaf;
use quorate_attest::number::{DecisionNumber, LeafIndex};
use quorate_attest::shell;
use quorate_proto::error_code::ErrorCode;
use quorate_proto::pb::v1::GetCertificateRequest;
use quorate_proto::pb::v1::get_certificate_request::Of;
use quorate_proto::record::Record;

use super::file::File;
use super::known::{Known, Reader, abandons, bad_log};
use super::source::{DecisionSource, LeafWithProof, OutcomeRecord, OutcomeSource, Source};
use super::tell::tell;
use crate::audit::{export_to, latest};
use crate::failure::Failure;
use crate::files::{self, read_charter};
use crate::session::Session;

/// The incident to collect, and the substitutes for records that no coordinator holds.
pub struct Wanted {
    /// The guarded cluster.
    pub cluster: ClusterId,
    /// The incident.
    pub incident: IncidentId,
    /// Records that were copied from their agents' hosts.
    pub records: Vec<PathBuf>,
    /// Agents whose records are permanently lost.
    pub without: Vec<String>,
    /// The operator who signs these off.
    pub signed_off: Option<KeyName>,
}

/// Collects the evidence. This process verifies every leaf in it.
///
/// # Errors
/// The log does not verify, a decision has not ended, or a record is missing.
pub async fn gather(session: &Session, wanted: &Wanted) -> Result<(File, Known), Failure> {
    let known = whole_log(session, wanted).await?;
    check_ended(&known, wanted)?;
    let mut records = Records::open(wanted)?;
    let mut source = Source::default();
    for entry in &known.entries {
        let proof = proof_of(session, entry.index).await?;
        match &entry.leaf {
            Leaf::Decision(decision) => {
                let decision = LeafWithProof { leaf: decision.clone(), proof };
                let given_up =
                    abandons(&decision.leaf).and_then(|number| find(&mut source, number));
                match given_up {
                    Some(given_up) => given_up.abandoned = Some(decision),
                    None => source.decisions.push(DecisionSource {
                        decision,
                        outcomes: Vec::new(),
                        refused: None,
                        abandoned: None,
                    }),
                }
            }
            Leaf::Outcome(outcome) => {
                let record = records.of(session, &outcome.report.statement).await?;
                let outcome = LeafWithProof { leaf: outcome.clone(), proof };
                if let Some(decision) = find(&mut source, outcome.leaf.number) {
                    decision.outcomes.push(OutcomeSource { outcome, record });
                }
            }
            Leaf::Void(void) => {
                let void = LeafWithProof { leaf: void.clone(), proof };
                let ended = void.leaf.decision().and_then(|number| find(&mut source, number));
                match ended {
                    Some(ended) => ended.refused = Some(void),
                    None => source.voids.push(void),
                }
            }
            Leaf::Charter(_)
            | Leaf::Evidence(_)
            | Leaf::Override(_)
            | Leaf::Pause(_)
            | Leaf::Act(_)
            | Leaf::Incarnation(_) => {}
        }
    }
    records.all_used()?;
    if source.decisions.is_empty() && source.voids.is_empty() {
        let why = format!("the log has no entries for the incident {}", wanted.incident);
        return Err(Failure::usage(why).help("quorate incident list"));
    }
    let file = tell(known.history.origin(), &wanted.cluster, &wanted.incident, &source);
    Ok((file, known))
}

fn find(source: &mut Source, number: DecisionNumber) -> Option<&mut DecisionSource> {
    source.decisions.iter_mut().find(|one| one.decision.leaf.number == number)
}

async fn whole_log(session: &Session, wanted: &Wanted) -> Result<Known, Failure> {
    let pinned = session.context.charter.as_deref().map(read_charter).transpose()?;
    let mut reader = Reader::new(wanted.cluster.clone(), wanted.incident.clone());
    export_to(session, &mut |bytes| reader.push(bytes).map_err(|error| bad_log(&error))).await?;
    reader.finish(pinned.map(|charter| charter.id()), latest()?)
}

/// Refuses while a decision holds the slot, because it may still act.
fn check_ended(known: &Known, wanted: &Wanted) -> Result<(), Failure> {
    let cluster = known.history.cluster(&wanted.cluster);
    let Some(slot) = cluster.and_then(|cluster| cluster.slot()) else { return Ok(()) };
    let own = |leaf: &Leaf| matches!(leaf, Leaf::Decision(decision) if decision.number == slot.token.number);
    if !known.entries.iter().any(|entry| own(&entry.leaf)) {
        return Ok(());
    }
    let awaited: Vec<&str> = slot.awaited.iter().map(KeyName::as_str).collect();
    let what = format!(
        "decision {} of {} has not ended, so its evidence is not complete: awaiting {}",
        slot.token,
        wanted.incident,
        awaited.join(" ")
    );
    Err(Failure::known(ErrorCode::SlotBusy, what)
        .with("decision", slot.token.number)
        .with("token", slot.token)
        .help(shell::quorate("status").option("--cluster", &wanted.cluster)))
}

async fn proof_of(session: &Session, index: LeafIndex) -> Result<String, Failure> {
    let of = Some(Of::LeafIndex(index.get()));
    let request = GetCertificateRequest { of, consistency: session.consistency };
    let answer = session.client.get_certificate(request).await?;
    String::from_utf8(answer.certificate)
        .map_err(|_| Failure::unverified(format!("the proof of leaf {index} is not UTF-8")))
}

/// The available records, and the handling of missing ones.
struct Records<'w> {
    wanted: &'w Wanted,
    given: BTreeMap<Digest, (PathBuf, Vec<u8>)>,
    used: Vec<Digest>,
    lost: Vec<String>,
}

impl<'w> Records<'w> {
    fn open(wanted: &'w Wanted) -> Result<Self, Failure> {
        let mut given = BTreeMap::new();
        for path in &wanted.records {
            let bytes = files::read_bytes(path)?;
            given.insert(Digest::of(&bytes), (path.clone(), bytes));
        }
        Ok(Self { wanted, given, used: Vec::new(), lost: Vec::new() })
    }

    /// Fetches the record that a report names.
    async fn of(&mut self, session: &Session, report: &Report) -> Result<OutcomeRecord, Failure> {
        if !report.names_record() {
            return Ok(OutcomeRecord::NoneNamed);
        }
        let mut why = None;
        for digest in &report.evidence {
            let bytes = match self.given.get(digest) {
                Some((_, bytes)) => Ok(bytes.clone()),
                None => session.client.get_record(digest).await,
            };
            match bytes {
                Ok(bytes) if Record::from_bytes(&bytes).is_ok() => {
                    self.used.push(*digest);
                    return String::from_utf8(bytes)
                        .map(OutcomeRecord::Here)
                        .map_err(|_| Failure::unverified("a record is not UTF-8"));
                }
                Ok(_) => {}
                Err(error) => why = Some(error),
            }
        }
        let name = &report.agent;
        let is_it = |typed: &&String| {
            name.as_str() == typed.as_str() || name.as_str().ends_with(&format!("/agent/{typed}"))
        };
        let Some(typed) = self.wanted.without.iter().find(is_it) else {
            return Err(missing(report, why.map(|error| error.to_string())));
        };
        self.lost.push(typed.clone());
        let by = self.wanted.signed_off.as_ref();
        by.map(|by| OutcomeRecord::SignedOff(by.to_string()))
            .ok_or_else(|| Failure::usage("no operator has signed off the missing record"))
    }

    /// Refuses an option that had no effect, because it is probably a mistake.
    fn all_used(&self) -> Result<(), Failure> {
        if let Some((_, (path, _))) =
            self.given.iter().find(|(digest, _)| !self.used.contains(digest))
        {
            let why = "no report of this incident names that record";
            return Err(Failure::usage(format!("--record {}: {why}", path.display())));
        }
        match self.wanted.without.iter().find(|typed| !self.lost.contains(typed)) {
            Some(typed) => Err(Failure::usage(format!(
                "--without-record {typed}: no record of that agent is missing"
            ))),
            None => Ok(()),
        }
    }
}

/// Builds the failure for a missing record, with its path on the agent's host and the next step.
fn missing(report: &Report, why: Option<String>) -> Failure {
    let agent = quorate_proto::names::last(report.agent.as_str());
    let token = format!("{}.{}", report.origin.incarnation, report.number);
    let why = why.map_or_else(String::new, |why| format!(" ({why})"));
    let path = format!("evidence/{}/{}-*.json", report.cluster, report.number);
    let what = format!(
        "no coordinator holds the record of {agent} on decision {token}{why}; on its host it is \
         {path} in the agent's data directory"
    );
    Failure::known(ErrorCode::UnknownRecord, what)
        .with("agent", &report.agent)
        .with("decision", report.number)
        .help(format!(
            "copy it here and add --record FILE; if that host is permanently lost, add \
                 --without-record {agent}"
        ))
}
