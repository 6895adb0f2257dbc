//! Verifies the content of a backup, while it is written or read.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::path::Path;

use quorate_attest::charter::Charter;
use quorate_attest::export::Root;
use quorate_attest::id::{CharterId, Digest, Origin};
use quorate_attest::leaf::Leaf;
use quorate_attest::remediation;
use quorate_coordinator::storage::replay::Replay;
use zeroize::Zeroizing;

use super::format::{Item, Kind, Reader, refused};
use super::{OnProgress, Progress, Stage};
use crate::audit;
use crate::failure::{Failure, chain};

/// A description of a verified backup.
#[derive(Debug, Clone)]
pub struct Summary {
    /// Whether the log was verified against a charter that the caller trusts.
    pub is_pinned: bool,
    /// The origin of the log.
    pub origin: Origin,
    /// The epoch of its last charter.
    pub epoch: u64,
    /// The number of leaves.
    pub size: u64,
    /// The time at which the head was cosigned, in milliseconds since 1970.
    pub as_of_ms: u64,
    /// The hash of the state that the leaves determine.
    pub ledger_hash: Digest,
    /// The number of execution records and pieces of evidence.
    pub records: u64,
    /// The number of those that the log names and the backup lacks.
    pub missing_records: u64,
    /// The kinds of a coordinator's files that it holds.
    pub files: Vec<&'static str>,
    /// Whether it holds a private key.
    pub has_private_key: bool,
    /// The checksum in its last line.
    pub checksum: Digest,
}

/// A verified backup, without its log and records.
pub(super) struct VerifiedBackup {
    pub(super) summary: Summary,
    pub(super) files: BTreeMap<Kind, Zeroizing<Vec<u8>>>,
}

/// A record or piece of evidence that the log names. A report lists its record's digest beside that
/// of a measurement and does not say which is which, so there may be several candidates.
pub(super) type LogReference = (Kind, Vec<Digest>);

/// A verifier that takes the sections in order.
pub(super) struct Checker {
    replay: Replay,
    pub(super) leaves: u64,
    pub(super) named: BTreeSet<LogReference>,
    charters: Vec<CharterId>,
    held: BTreeSet<(Kind, Digest)>,
    files: BTreeMap<Kind, Zeroizing<Vec<u8>>>,
}

impl Checker {
    pub(super) fn new() -> Self {
        Self {
            // The pinned charter may be a later one, so it is looked for at the end.
            replay: Replay::new(Root::OwnCharter),
            leaves: 0,
            named: BTreeSet::new(),
            charters: Vec::new(),
            held: BTreeSet::new(),
            files: BTreeMap::new(),
        }
    }

    /// Takes one section. An error is the cause of the refusal.
    pub(super) fn take(&mut self, kind: Kind, bytes: &[u8]) -> Result<(), String> {
        match kind {
            Kind::Log => self.take_log(bytes)?,
            Kind::Record | Kind::Evidence => {
                self.held.insert((kind, Digest::of(bytes)));
            }
            Kind::Config | Kind::Charter | Kind::Certificate | Kind::Authority | Kind::TlsKey => {
                if self.files.insert(kind, Zeroizing::new(bytes.to_vec())).is_some() {
                    return Err(format!("it has two sections `{}`", kind.word()));
                }
            }
        }
        Ok(())
    }

    fn take_log(&mut self, bytes: &[u8]) -> Result<(), String> {
        let Self { replay, leaves, named, charters, .. } = self;
        let pushed = replay.push(bytes, |index, leaf| {
            *leaves = index.get() + 1;
            let leaf: &Leaf = leaf;
            if let Leaf::Charter(signed) = leaf {
                charters.push(signed.statement.id());
            } else if let Leaf::Outcome(outcome) = leaf
                && outcome.report.statement.names_record()
            {
                named.insert((Kind::Record, outcome.report.statement.evidence.clone()));
            } else if let Leaf::Decision(decision) = leaf
                && decision.proposal.kind == remediation::Kind::BanPeer
            {
                let digests = decision.proposal.evidence.iter();
                named.extend(digests.map(|digest| (Kind::Evidence, vec![*digest])));
            }
        });
        pushed.map_err(|error| format!("its log does not verify: {}", chain(&error)))
    }

    /// Verifies the head, the pinned charter and the records.
    pub(super) fn finish(
        mut self,
        path: &Path,
        pinned: &[&Charter],
        checksum: Digest,
    ) -> Result<VerifiedBackup, Failure> {
        let replayed = self.replay.finish(audit::latest()?).map_err(|error| {
            refused(path, format!("its log does not verify: {}", chain(&error)))
        })?;
        let history = &replayed.export.history;
        if let Some(pinned) = pinned.iter().find(|pinned| !self.charters.contains(&pinned.id())) {
            return Err(foreign(path, history.charter(), pinned));
        }
        let records = self.held.len() as u64;
        let is_missing = |(kind, candidates): &&LogReference| {
            !candidates.iter().any(|digest| self.held.contains(&(*kind, *digest)))
        };
        let missing_records = self.named.iter().filter(is_missing).count() as u64;
        for (kind, candidates) in &self.named {
            for digest in candidates {
                self.held.remove(&(*kind, *digest));
            }
        }
        if let Some((kind, digest)) = self.held.first() {
            let why = format!("it was changed: no leaf names its {} {digest}", kind.word());
            return Err(refused(path, why));
        }
        let summary = Summary {
            is_pinned: !pinned.is_empty(),
            origin: history.origin().clone(),
            epoch: history.charter().epoch.get(),
            size: history.size().get(),
            as_of_ms: replayed.export.head.as_of().get().saturating_mul(1_000),
            ledger_hash: replayed.ledger_hash,
            records,
            missing_records,
            files: self.files.keys().map(|kind| kind.word()).collect(),
            has_private_key: self.files.contains_key(&Kind::TlsKey),
            checksum,
        };
        Ok(VerifiedBackup { summary, files: self.files })
    }
}

/// Explains why the log does not hold the pinned charter.
fn foreign(path: &Path, last: &Charter, pinned: &Charter) -> Failure {
    let (origin, epoch) = (&pinned.origin, pinned.epoch);
    if origin.network == last.origin.network && epoch > last.epoch {
        let why = format!(
            "it ends in epoch {} of {}, before the trusted charter (epoch {epoch} of {origin})",
            last.epoch, last.origin
        );
        return refused(path, why).help(
            "use a newer backup, or accept the loss of the later amendments and trust an earlier \
             charter: with --charter, and for a restore also in the coordinator's charter file \
             and with `recover plan --charter`",
        );
    }
    let why = format!(
        "it belongs to another deployment: its log {} lacks the trusted charter (epoch {epoch} of \
         {origin})",
        last.origin
    );
    refused(path, why).help("use a backup of this deployment, or check --charter")
}

/// Verifies a backup offline; `-` is standard input. Its log must hold the charter `pinned`.
///
/// # Errors
/// The file is unreadable, truncated, changed, or of another deployment.
pub fn verify(
    input: Box<dyn Read>,
    path: &Path,
    pinned: Option<&Charter>,
    progress: OnProgress<'_>,
) -> Result<Summary, Failure> {
    Ok(read(input, path, pinned.as_slice(), progress)?.summary)
}

pub(super) fn read(
    input: Box<dyn Read>,
    path: &Path,
    pinned: &[&Charter],
    progress: OnProgress<'_>,
) -> Result<VerifiedBackup, Failure> {
    let mut reader = Reader::open(input, path)?;
    let mut checker = Checker::new();
    loop {
        let item = reader.next()?;
        progress(Progress { stage: Stage::Verify, done: reader.offset, total: reader.size });
        match item {
            Item::Section(kind, bytes) => {
                checker.take(kind, &bytes).map_err(|why| refused(path, why))?;
            }
            Item::End(checksum) => return checker.finish(path, pinned, checksum),
        }
    }
}
