//! One incident as a whole log shows it: every charter and every related leaf, in order.
//!
//! The log allows a full check of a file: decisions of older epochs, votes of members that have
//! since died, omissions, and who closed the incident with which file.

use std::collections::BTreeSet;
use std::path::Path;

use quorate_attest::certificate::Trusted;
use quorate_attest::charter::Charter;
use quorate_attest::export::{ExportRefused, ExportVerifier, Root};
use quorate_attest::history::History;
use quorate_attest::id::{CharterId, ClusterId, Digest, IncidentId, Origin};
use quorate_attest::leaf::{Decision, Leaf};
use quorate_attest::log_time::CosignTime;
use quorate_attest::merkle::Hash;
use quorate_attest::number::{DecisionNumber, LeafIndex};
use quorate_attest::operator_statement::Subject;
use quorate_attest::proposal::Target;
use quorate_attest::remediation::Kind;
use quorate_attest::terms::Terms;

use crate::failure::{Failure, chain};

/// The part of a verified log that concerns one incident.
#[derive(Debug)]
pub struct Known {
    /// The state derived from its leaves.
    pub history: History,
    /// Its charters, each with its leaf.
    pub charters: Vec<(LeafIndex, Charter)>,
    /// The leaves about the incident, in order.
    pub entries: Vec<Entry>,
    /// Its closes, in order.
    pub closes: Vec<Closed>,
}

/// One leaf about the incident.
#[derive(Debug, Clone)]
pub struct Entry {
    /// Its index.
    pub index: LeafIndex,
    /// Its hash.
    pub hash: Hash,
    /// Its content.
    pub leaf: Leaf,
}

/// A close of the incident.
#[derive(Debug, Clone)]
pub struct Closed {
    /// Its leaf.
    pub index: LeafIndex,
    /// The evidence file it names.
    pub file: Option<Digest>,
    /// The operators who signed it.
    pub by: Vec<String>,
}

/// A streaming reader of the log.
#[derive(Debug)]
pub(crate) struct Reader {
    verifier: ExportVerifier,
    found: IncidentScan,
}

#[derive(Debug)]
struct IncidentScan {
    cluster: ClusterId,
    incident: IncidentId,
    numbers: BTreeSet<DecisionNumber>,
    charters: Vec<(LeafIndex, Charter)>,
    entries: Vec<Entry>,
    closes: Vec<Closed>,
}

impl Known {
    /// Returns the incident's target and closing checks, from its latest playbook decision. Both
    /// are empty if it follows no playbook.
    pub fn checklist(&self) -> (String, Vec<String>) {
        let decisions = self.entries.iter().rev().filter_map(|entry| {
            if let Leaf::Decision(decision) = &entry.leaf { Some(&decision.proposal) } else { None }
        });
        let mut found = decisions.filter_map(|proposal| {
            let terms = Terms::of(proposal).ok().flatten()?;
            Some((proposal.target.to_string(), terms.closing))
        });
        let (target, closing) = found.next().unwrap_or_default();
        (target, closing.iter().map(ToString::to_string).collect())
    }
}

impl Reader {
    pub(crate) fn new(cluster: ClusterId, incident: IncidentId) -> Self {
        let found = IncidentScan {
            cluster,
            incident,
            numbers: BTreeSet::new(),
            charters: Vec::new(),
            entries: Vec::new(),
            closes: Vec::new(),
        };
        // The trusted charter may be later than the first one; `finish` looks for it.
        Self { verifier: ExportVerifier::new(Root::OwnCharter), found }
    }

    /// Reads the next bytes of the export.
    pub(crate) fn push(&mut self, bytes: &[u8]) -> Result<(), ExportRefused> {
        let found = &mut self.found;
        self.verifier.push(bytes, |index, leaf| found.note(index, leaf))
    }

    /// Returns the log if `pinned` is one of its charters. Each charter names the previous one by
    /// digest and is signed by its operators, so trusting one is trusting the chain.
    ///
    /// # Errors
    /// The head does not verify, or the log has a different root of trust.
    pub(crate) fn finish(
        self,
        pinned: Option<CharterId>,
        latest: CosignTime,
    ) -> Result<Known, Failure> {
        let verified = self.verifier.finish(latest).map_err(|error| bad_log(&error))?;
        let IncidentScan { charters, entries, closes, .. } = self.found;
        if let Some(pinned) = pinned
            && !charters.iter().any(|(_, charter)| charter.id() == pinned)
        {
            let why = format!("the log does not contain the trusted charter {pinned}");
            return Err(Failure::unverified(why));
        }
        Ok(Known { history: verified.history, charters, entries, closes })
    }
}

/// Builds a failure that names the entry.
pub(crate) fn bad_log(error: &ExportRefused) -> Failure {
    let failure = Failure::unverified(format!("the log: {}", chain(error)));
    match error.entry() {
        Some(index) => failure.with("entry", index),
        None => failure,
    }
}

impl IncidentScan {
    fn note(&mut self, index: LeafIndex, leaf: &Leaf) {
        match leaf {
            Leaf::Charter(signed) => self.charters.push((index, signed.statement.clone())),
            Leaf::Decision(decision) if self.is_about(decision) => {
                if decision.proposal.incident == self.incident {
                    self.numbers.insert(decision.number);
                }
                self.keep(index, leaf);
            }
            Leaf::Outcome(outcome)
                if outcome.cluster == self.cluster && self.numbers.contains(&outcome.number) =>
            {
                self.keep(index, leaf);
            }
            Leaf::Void(void)
                if void.cluster == self.cluster && void.proposal.incident == self.incident =>
            {
                self.keep(index, leaf);
            }
            Leaf::Act(signed) if signed.statement.cluster == self.cluster => {
                let act = &signed.statement;
                if act.subject() == Some(Subject::Incident(self.incident.clone())) {
                    let by = signed.lines.iter().map(|line| line.name.clone()).collect();
                    let file = act.evidence.first().copied();
                    self.closes.push(Closed { index, file, by });
                }
            }
            Leaf::Decision(_)
            | Leaf::Outcome(_)
            | Leaf::Void(_)
            | Leaf::Act(_)
            | Leaf::Evidence(_)
            | Leaf::Override(_)
            | Leaf::Pause(_)
            | Leaf::Incarnation(_) => {}
        }
    }

    fn is_about(&self, decision: &Decision) -> bool {
        let own = decision.proposal.incident == self.incident;
        let given_up = abandons(decision).is_some_and(|number| self.numbers.contains(&number));
        decision.cluster == self.cluster && (own || given_up)
    }

    fn keep(&mut self, index: LeafIndex, leaf: &Leaf) {
        self.entries.push(Entry { index, hash: leaf.hash(), leaf: leaf.clone() });
    }
}

/// Returns the decision that `decision` abandons, if any.
pub(crate) fn abandons(decision: &Decision) -> Option<DecisionNumber> {
    let Target::Decision(number) = decision.proposal.target() else { return None };
    (decision.proposal.kind == Kind::Abandon).then_some(number)
}

impl Known {
    /// Returns the keys that proofs are verified against.
    pub fn trusted(&self) -> Option<Trusted> {
        let mut charters = self.charters.iter();
        let (_, first) = charters.next()?;
        let pinned = Trusted::pin(first.clone());
        Some(charters.fold(pinned, |all, (leaf, charter)| all.then(*leaf, charter.clone())))
    }

    /// Returns whether the log ever had that origin.
    pub(crate) fn has_origin(&self, origin: &Origin) -> bool {
        self.charters.iter().any(|(_, charter)| charter.origin == *origin)
    }

    /// Returns the close that names a file.
    pub(crate) fn close_of(&self, file: &Digest) -> Option<&Closed> {
        self.closes.iter().find(|closed| closed.file.as_ref() == Some(file))
    }
}

/// Reads an export from a file.
///
/// # Errors
/// It cannot be read, or does not verify.
pub(crate) fn read(
    path: &Path,
    mut reader: Reader,
    pinned: CharterId,
    latest: CosignTime,
) -> Result<Known, Failure> {
    use std::io::Read as _;
    let failed = |error: std::io::Error| Failure::file(path, error);
    let mut file = std::fs::File::open(path).map_err(failed)?;
    let mut chunk = vec![0; 64 * 1024];
    loop {
        let read = file.read(&mut chunk).map_err(failed)?;
        if read == 0 {
            return reader.finish(Some(pinned), latest);
        }
        let bytes = chunk.get(..read).unwrap_or_default();
        reader.push(bytes).map_err(|error| bad_log(&error))?;
    }
}
