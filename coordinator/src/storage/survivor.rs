//! Finds the longest certified log in a stopped coordinator's data directory.

use std::{
    io::{self, Write},
    ops::ControlFlow,
};

use quorate_attest::{
    charter::Charter,
    export::{HEADER, export_leaf},
    head::CosignedHead,
    history::{History, LeafRefused},
    id::Origin,
    leaf::{Assembler, Leaf},
    log_time::CosignTime,
    number::LeafIndex,
    signed::Signatures,
};
use quorate_core::{Ledger, Machine, State};
use quorate_store::{Disk, OpenError, offline::Stopped};

use crate::{runtime::config::Config, signer};

/// The most uncertified leaves that a survey returns. It counts all of them.
pub(crate) const UNCERTIFIED_MAX: usize = 100;

/// A stopped coordinator's store, locked while this value lives.
pub struct Survivor {
    store: Stopped,
    cached: Vec<CosignedHead>,
}

/// The reason why a survivor's store cannot be opened.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct Unreadable(#[from] OpenError);

impl Unreadable {
    /// Returns whether the coordinator still has the store open.
    pub fn is_in_use(&self) -> bool {
        matches!(self.0, OpenError::Locked { .. })
    }
}

/// The contents of a survivor's store.
#[derive(Debug, Default)]
pub struct StoreSurvey {
    /// The largest head that certifies stored leaves, and the charter in force there.
    pub certified: Option<(CosignedHead, Charter)>,
    /// The first leaves after that head, with their indexes.
    pub uncertified: Vec<(u64, Leaf)>,
    /// The number of valid entries, certified or not.
    pub stored: u64,
    /// The size of the largest head with enough cosignatures, even if its leaves are missing here.
    pub largest_head: u64,
    /// The number of open proposals.
    pub open_proposals: usize,
    /// The agents' newest signed positions.
    pub positions: Vec<Vec<u8>>,
    /// The signed observations in which agents report a join later than their own.
    pub roster_reports: Vec<Vec<u8>>,
    /// Damage that was found and skipped.
    pub warnings: Vec<String>,
}

impl Survivor {
    /// Opens the store that `config` names, which belongs to `origin`.
    ///
    /// # Errors
    /// The leaves are in use, missing or damaged.
    pub fn open(config: &Config, origin: &Origin) -> Result<Self, Unreadable> {
        let store = Stopped::open(&Disk::Directory(config.data_dir.clone()), origin, config.id)?;
        // The cache is optional: heads can also come from agents.
        let cached = signer::cached_heads(&config.data_dir).unwrap_or_default();
        Ok(Self { store, cached })
    }

    /// Validates the leaves, and compares them with the cached heads and the untrusted `heads`.
    pub fn survey(&self, heads: &[CosignedHead]) -> StoreSurvey {
        let heads: Vec<&CosignedHead> = self.cached.iter().chain(heads).collect();
        let mut survey = StoreSurvey::default();
        let (mut assembler, mut history) = (Assembler::default(), None);
        let read =
            self.store.each_entry(|entry| match append(&mut assembler, &mut history, entry) {
                Ok(leaf) => {
                    if let Some((leaf, history)) = leaf.zip(history.as_ref()) {
                        survey.note(leaf, history, &heads);
                    }
                    ControlFlow::Continue(())
                }
                Err(why) => {
                    survey.warnings.push(format!("entry {} is damaged: {why}", survey.stored));
                    ControlFlow::Break(())
                }
            });
        survey.warnings.extend(read.err().map(|fault| fault.to_string()));
        if let Some(history) = &history {
            let valid = heads.iter().filter_map(|head| certify(head, &heads, history.charter()));
            let sizes = valid.map(|head| head.checkpoint.size.get());
            survey.largest_head = sizes.max().unwrap_or(0);
        }
        match self.store.machine().map(Machine::state) {
            Ok(state) => survey.note_state(state),
            Err(why) => survey.warnings.push(format!("the Raft log was not read: {why}")),
        }
        survey
    }

    /// Writes the log up to `head` as an export.
    pub fn export(&self, head: &CosignedHead, out: &mut impl Write) -> io::Result<()> {
        let mut indexes = (0..head.checkpoint.size.get()).filter_map(|at| LeafIndex::new(at).ok());
        let mut written = writeln!(out, "{HEADER}");
        let read = self.store.each_entry(|entry| {
            let Some(index) = indexes.next().filter(|_| written.is_ok()) else {
                return ControlFlow::Break(());
            };
            written = out.write_all(export_leaf(index, entry).as_bytes());
            ControlFlow::Continue(())
        });
        if indexes.next().is_some() {
            read.map_err(io::Error::other)?;
        }
        written.and_then(|()| out.write_all(&head.to_bytes()))
    }
}

impl StoreSurvey {
    /// Records `leaf`, the newest of `history`.
    fn note(&mut self, leaf: Leaf, history: &History, heads: &[&CosignedHead]) {
        self.stored = history.size().get();
        let is_here = |head: &&&CosignedHead| {
            head.checkpoint.size == history.size() && head.checkpoint.root == history.root()
        };
        let mut here = heads.iter().filter(is_here);
        if let Some(head) = here.find_map(|head| certify(head, heads, history.charter())) {
            self.certified = Some((head, history.charter().clone()));
            self.uncertified.clear();
        } else if self.uncertified.len() < UNCERTIFIED_MAX {
            self.uncertified.push((self.stored - 1, leaf));
        }
    }

    fn note_state(&mut self, state: &State) {
        self.open_proposals = state.open().len();
        let agents = state.ledger().into_iter().flat_map(|ledger| &ledger.charter().agent);
        let positions = agents.filter_map(|agent| state.position(agent.key.name()));
        self.positions = positions.map(|position| position.to_bytes()).collect();
        let Some(history) = state.ledger().map(Ledger::history) else { return };
        let reports = state.observations().signed().filter(|signed| {
            signed.statement.roster() > Some(history.joined_at(&signed.statement.agent))
        });
        self.roster_reports = reports.map(|signed| signed.to_bytes()).collect();
    }
}

/// Appends an entry, and returns the leaf that it completes. `recover plan` verifies the signatures.
fn append(
    assembler: &mut Assembler,
    history: &mut Option<History>,
    entry: &[u8],
) -> Result<Option<Leaf>, Box<LeafRefused>> {
    let Some(leaf) = assembler.push(entry).map_err(LeafRefused::from)? else { return Ok(None) };
    match history {
        Some(history) => drop(history.append_canonical(&leaf, Signatures::Trust)?),
        None => *history = Some(History::found(&leaf, Signatures::Trust)?.0),
    }
    Ok(Some(leaf.into_leaf()))
}

/// Joins all signatures on the checkpoint of `head`, and returns the head if they are enough.
fn certify(head: &CosignedHead, all: &[&CosignedHead], charter: &Charter) -> Option<CosignedHead> {
    let policy = charter.head_policy().ok()?;
    let same = all.iter().filter(|other| other.checkpoint == head.checkpoint);
    let lines = same.flat_map(|other| other.lines.iter().cloned());
    let joined = CosignedHead::assemble(head.checkpoint.clone(), lines, &policy);
    joined.verify(&policy, CosignTime::MAX).is_ok().then_some(joined)
}
