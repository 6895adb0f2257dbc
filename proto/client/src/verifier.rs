//! Verification of the log, and of certificates against it.
//!
//! The votes that a decision needs depend on the log before it: on amendments, on members that were
//! declared dead, and on keys that signed twice. So every entry is validated, by the same code as
//! in coordinators and agents. Entries count only once a cosigned head confirms them, so a faulty
//! coordinator cannot leave false ones behind.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{SystemTime, UNIX_EPOCH};

use quorate_attest::certificate::{Trusted, verify_leaf};
use quorate_attest::charter::Charter;
use quorate_attest::checkpoint::Checkpoint;
use quorate_attest::head::CosignedHead;
use quorate_attest::history::{History, LeafRefused};
use quorate_attest::id::{ClusterId, KeyName, ProposalId, Word};
use quorate_attest::leaf::{Assembler, Leaf};
use quorate_attest::log_time::LogTime;
use quorate_attest::merkle::Hash;
use quorate_attest::number::{DecisionNumber, FencingToken, LeafIndex};
use quorate_attest::proposal::Proposal as Statement;
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signatures;
use quorate_platform::blocking;
use quorate_proto::client::Client;
use quorate_proto::pb::v1::{self as pb, Consistency, View};

use crate::error::{Error, ErrorKind};
use crate::query::page_size;

/// A decision that enough voters approved and enough coordinators cosigned, under charters that
/// lead back to the pinned one.
///
/// This does not show that the action was carried out, or that it is the cluster's newest.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct VerifiedDecision {
    /// The id of the approved proposal.
    pub proposal_id: ProposalId,
    /// The approved proposal, with its cluster, kind, target and parameters.
    pub statement: Statement,
    /// The fencing token. A later decision of the cluster has a higher one.
    pub token: FencingToken,
    /// The index of the decision in the log.
    pub leaf_index: u64,
    /// The key names of the voters whose approvals it carries.
    pub approved_by: Vec<String>,
    /// The key names of the coordinators that cosigned the certificate.
    pub cosigned_by: Vec<String>,
    /// The certificate, a C2SP tlog-proof file that `quorate log verify` accepts.
    pub certificate: Vec<u8>,
}

/// What is remembered of a decision in the verified log.
#[derive(Debug)]
pub struct LoggedDecision {
    /// The index of its leaf.
    pub index: LeafIndex,
    /// The hash of its leaf.
    pub hash: Hash,
    /// The fencing token.
    pub token: FencingToken,
    /// The kind of remediation.
    pub kind: Kind,
    /// The target.
    pub target: Word,
    /// Whether a later entry cancels or refuses it.
    pub is_void: bool,
}

type Decisions = BTreeMap<(ClusterId, DecisionNumber), LoggedDecision>;

/// The part of the log that is verified and confirmed by a cosigned head.
#[derive(Debug)]
pub struct VerifiedLog {
    pinned: Charter,
    /// The state after the last entry, and all charters so far.
    verified: Option<(History, Trusted)>,
    decisions: Decisions,
}

/// Entries that are being validated, and do not count yet.
#[derive(Debug)]
pub struct Extension {
    head: CosignedHead,
    /// Whether it replaces the verified log rather than continuing it.
    is_from_the_start: bool,
    /// The trusted charter, until the entries have led to it.
    missing_pin: Option<Charter>,
    history: Option<History>,
    assembler: Assembler,
    charters: Vec<(LeafIndex, Charter)>,
    decisions: Decisions,
    voids: BTreeSet<(ClusterId, DecisionNumber)>,
}

impl VerifiedLog {
    /// Returns an empty log that will have to contain `pinned`.
    pub const fn new(pinned: Charter) -> Self {
        Self { pinned, verified: None, decisions: BTreeMap::new() }
    }

    /// Returns the newest verified charter.
    pub(crate) fn charter(&self) -> Option<&Charter> {
        self.verified.as_ref().map(|(history, _)| history.charter())
    }

    /// Returns the number of verified entries.
    pub fn size(&self) -> u64 {
        self.verified.as_ref().map_or(0, |(history, _)| history.size().get())
    }

    /// Returns the decision with this number, if the verified log has it.
    pub fn decision(&self, cluster: &str, number: u64) -> Option<&LoggedDecision> {
        self.decisions.get(&(cluster.parse().ok()?, DecisionNumber::new(number).ok()?))
    }

    /// Returns whether `head` gives the verified log, at its present size, another root.
    pub fn is_forked_by(&self, head: &CosignedHead) -> bool {
        let Checkpoint { origin, size, root, .. } = &head.checkpoint;
        self.verified.as_ref().is_some_and(|(known, _)| {
            known.origin() == origin && known.size() == *size && known.head().root != *root
        })
    }

    /// Begins to extend the log up to `head`, unless that is no newer than what is verified.
    pub fn extension(&self, head: CosignedHead) -> Option<Extension> {
        let Checkpoint { origin, size, .. } = &head.checkpoint;
        let (history, missing_pin) = match self.verified.as_ref().map(|(history, _)| history) {
            None => (None, Some(self.pinned.clone())),
            Some(known) if known.origin() == origin && known.size() < *size => {
                (Some(known.clone()), None)
            }
            Some(known) if known.origin().continues(origin) => return None,
            // A recovery may have dropped entries. The newest charter is the pin now, so that
            // operators who were removed cannot bring back an older one.
            Some(known) => (None, Some(known.charter().clone())),
        };
        Some(Extension {
            head,
            is_from_the_start: history.is_none(),
            missing_pin,
            history,
            assembler: Assembler::default(),
            charters: Vec::new(),
            decisions: Decisions::new(),
            voids: BTreeSet::new(),
        })
    }

    /// Adopts the entries of `extension` if its head confirms them, and otherwise changes nothing.
    pub fn commit(&mut self, extension: Extension, now: LogTime) -> Result<(), Error> {
        let Extension {
            head,
            is_from_the_start,
            missing_pin,
            history,
            charters,
            decisions,
            voids,
            ..
        } = extension;
        if let Some(pin) = missing_pin {
            return Err(unverified(format!(
                "the log does not contain the trusted charter {} of epoch {}; check that the \
                 configuration names the coordinators and the charter of one deployment",
                pin.id(),
                pin.epoch
            )));
        }
        let Some(history) = history.filter(|it| it.head() == head.checkpoint.head()) else {
            return Err(unverified("the log's entries do not match the root of its head"));
        };
        let invalid = |cause: &dyn std::error::Error| {
            Error::caused(ErrorKind::Unverified, "the log's head is invalid", cause)
        };
        let policy = history.charter().head_policy().map_err(|why| invalid(&why))?;
        let latest = now.saturating_add(history.charter().skew).to_cosign_time();
        head.verify(&policy, latest).map_err(|why| invalid(&why))?;

        if is_from_the_start {
            (self.verified, self.decisions) = (None, Decisions::new());
        }
        let mut trusted = self.verified.take().map(|(_, trusted)| trusted);
        for (index, charter) in charters {
            trusted = Some(match trusted {
                Some(earlier) => earlier.then(index, charter),
                None => Trusted::pin(charter),
            });
        }
        self.verified = trusted.map(|trusted| (history, trusted));
        self.decisions.extend(decisions);
        for void in voids {
            self.decisions.entry(void).and_modify(|decision| decision.is_void = true);
        }
        Ok(())
    }

    /// Verifies a certificate whose head this log has reached.
    pub fn verify(&self, certificate: &[u8], now: LogTime) -> Result<VerifiedDecision, Error> {
        let (_, trusted) = self.verified.as_ref().ok_or_else(|| unverified("the log is empty"))?;
        let proved =
            verify_leaf(certificate, trusted, now).map_err(|why| invalid_certificate(&why))?;
        let Leaf::Decision(decision) = proved.leaf else {
            return Err(unverified("the certificate is of a log entry that is no decision"));
        };
        let (cluster, token) = (&decision.cluster, decision.token());
        // The votes were counted when this exact leaf was validated.
        match self.decisions.get(&(cluster.clone(), decision.number)) {
            Some(logged) if logged.is_void => {
                let message = format!(
                    "decision {token} of {cluster} was cancelled or refused; `quorate decision \
                     show {cluster}/{token}` says why"
                );
                return Err(Error::new(ErrorKind::Voided, message));
            }
            Some(logged) if logged.hash == proved.hash => {}
            Some(_) | None => {
                return Err(unverified(format!(
                    "the verified log does not contain this decision {token} of {cluster}"
                )));
            }
        }
        Ok(VerifiedDecision {
            proposal_id: decision.proposal.id(),
            token,
            leaf_index: proved.index.get(),
            approved_by: decision.votes.lines.iter().map(|line| line.name.clone()).collect(),
            cosigned_by: proved.verified.cosigned().keys().map(KeyName::to_string).collect(),
            certificate: certificate.to_vec(),
            statement: decision.proposal,
        })
    }
}

impl Extension {
    /// Returns the indexes of the entries that it still needs.
    pub fn missing(&self) -> std::ops::Range<u64> {
        let validated = self.history.as_ref().map_or(0, |history| history.size().get());
        validated + self.assembler.pending()..self.head.checkpoint.size.get()
    }

    /// Fetches and validates the entries that it still needs.
    pub async fn fetch(mut self, calls: &Client) -> Result<Self, Error> {
        while !self.missing().is_empty() {
            let missing = self.missing();
            let count = usize::try_from(missing.end - missing.start).unwrap_or(usize::MAX);
            let request = pb::ListLeavesRequest {
                page_size: page_size(count),
                from_index: missing.start,
                consistency: Consistency::Stale.into(),
                view: View::Full.into(),
                ..Default::default()
            };
            let leaves = calls.list_leaves(request).await?.leaves;
            if leaves.is_empty() {
                return Err(unverified(format!(
                    "the head has {} entries, but the coordinator's log ends after {}",
                    missing.end, missing.start
                )));
            }
            let validated = blocking::on_a_thread(move || {
                let mut entries = leaves.iter().take(count);
                entries.try_for_each(|leaf| self.push(&leaf.content)).map(|()| self)
            });
            self = validated.await.map_err(|why| {
                Error::caused(ErrorKind::Unverified, "cannot validate the log", &why)
            })??;
        }
        Ok(self)
    }

    /// Validates the next entry.
    pub fn push(&mut self, entry: &[u8]) -> Result<(), Error> {
        let index = self.missing().start;
        self.append(entry).map_err(|why| {
            Error::caused(
                ErrorKind::Unverified,
                format!("entry {index} of the log is invalid"),
                &*why,
            )
        })
    }

    fn append(&mut self, entry: &[u8]) -> Result<(), Box<LeafRefused>> {
        let Some(leaf) = self.assembler.push(entry).map_err(LeafRefused::from)? else {
            return Ok(());
        };
        let recorded = if let Some(history) = &mut self.history {
            history.append_canonical(&leaf, Signatures::Verify)?
        } else {
            let (history, recorded) = History::found(&leaf, Signatures::Verify)?;
            self.history = Some(history);
            recorded
        };
        match leaf.into_leaf() {
            Leaf::Charter(signed) => {
                self.missing_pin.take_if(|pin| *pin == signed.statement);
                self.charters.push((recorded.index, signed.statement));
            }
            // A log from a backup may be older than the pin. Then the pin's operators vouch for it.
            Leaf::Incarnation(signed) => {
                self.missing_pin.take_if(|pin| signed.is_approved_by(pin));
            }
            Leaf::Decision(decision) => {
                let logged = LoggedDecision {
                    index: recorded.index,
                    hash: recorded.hash,
                    token: decision.token(),
                    kind: decision.proposal.kind,
                    target: decision.proposal.target,
                    is_void: false,
                };
                self.decisions.insert((decision.cluster, decision.number), logged);
            }
            Leaf::Void(void) => {
                let ended = void.decision().filter(|_| !void.is_release());
                self.voids.extend(ended.map(|number| (void.cluster, number)));
            }
            Leaf::Outcome(_)
            | Leaf::Evidence(_)
            | Leaf::Override(_)
            | Leaf::Pause(_)
            | Leaf::Act(_) => {}
        }
        Ok(())
    }
}

/// Returns the time by this host's clock.
pub fn now() -> Result<LogTime, Error> {
    let elapsed = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    LogTime::new(u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX))
        .map_err(|why| Error::caused(ErrorKind::Configuration, "this host's clock is wrong", &why))
}

pub(crate) fn unverified(message: impl Into<String>) -> Error {
    Error::new(ErrorKind::Unverified, message)
}

pub(crate) fn invalid_certificate(cause: &dyn std::error::Error) -> Error {
    Error::caused(ErrorKind::Unverified, "the certificate is invalid", cause)
}
