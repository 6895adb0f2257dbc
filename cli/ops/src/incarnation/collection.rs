//! The collection file: a format line, one line of JSON about the survivor, then an export of its log.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use quorate_attest::charter::Charter;
use quorate_attest::export::{Root, VerifiedExport};
use quorate_attest::id::{CharterId, MemberId, Origin};
use quorate_attest::leaf::{CanonicalLeaf, Leaf};
use quorate_attest::number::LeafIndex;
use quorate_attest::operator_statement::IncarnationStatement;
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signatures;
use serde::{Deserialize, Serialize};

use crate::audit;
use crate::failure::{Failure, chain};
use crate::session::Context;

const FORMAT_PREFIX: &str = "quorate-collection/";
const FORMAT: &str = "quorate-collection/v2\n";
/// Earlier releases wrote this one, which lacks the optional fields.
const OLDER_FORMAT: &str = "quorate-collection/v1\n";
/// The longest line of JSON.
const SUMMARY_BYTES_MAX: u64 = 16 << 20;

/// A survivor's unsigned summary of its state.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[allow(missing_docs, reason = "the names describe the fields")]
pub struct Collection {
    pub coordinator: u64,
    pub key: String,
    /// The nonce of its host's suspension.
    pub suspension: String,
    pub origin: String,
    /// The number of certified entries, which the export holds.
    pub certified: u64,
    /// The time of their head, in Unix milliseconds.
    pub certified_ms: u64,
    /// The number of entries on its disk, certified or not.
    pub stored: u64,
    /// The size of the largest certified head that it knows, even without its entries.
    pub largest_head: u64,
    /// The first hundred leaves after the certified ones.
    pub uncertified: Vec<LostLeaf>,
    /// Whether the log comes from a backup instead of the coordinator's store.
    #[serde(default)]
    pub restored: bool,
    pub open_proposals: usize,
    /// The agents that were suspended with it.
    pub agents: Vec<String>,
    /// The agents' signed positions, unverified. An agent may have several.
    pub positions: Vec<String>,
    /// The agents' signed readings, unverified. An agent may have several.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub readings: Vec<String>,
    /// Damage that was found and skipped, or that the log is from a backup.
    pub warnings: Vec<String>,
    /// The agents' signed observations that report a change of the roster, unverified.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub roster_reports: Vec<String>,
    /// The leaves after the export, of incarnations that were applied here and never certified:
    /// each incarnation, then its charter.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub applied: Vec<String>,
    /// The origin of a later incarnation that this host has seen, and whose log it lacks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaced_by: Option<String>,
    /// The listener for peer statements of each agent on this host, by the agent's id.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub listeners: BTreeMap<String, SocketAddr>,
}

/// A leaf that a new incarnation does not keep.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LostLeaf {
    /// Its index in the old log.
    pub index: u64,
    /// Its content in one line.
    pub summary: String,
}

impl LostLeaf {
    pub(super) fn of(index: u64, leaf: &Leaf) -> Self {
        let cluster = leaf.cluster().map(|cluster| format!("{cluster}: ")).unwrap_or_default();
        let summary = quorate_coordinator::api::grpc::leaf_summary(leaf);
        Self { index, summary: format!("{cluster}{summary}") }
    }
}

impl Collection {
    /// Writes the two lines before the export.
    pub(super) fn write(&self, out: &mut impl Write) -> std::io::Result<()> {
        writeln!(out, "{FORMAT}{}", serde_json::to_string(self)?)
    }
}

/// A verified log from a collection or a plain export.
#[derive(Debug, Clone)]
pub struct Log {
    /// The survivor's summary; `None` for a plain export.
    pub collection: Option<Collection>,
    /// The state after its last leaf, and its head, which precedes any [applied](Collection::applied)
    /// leaves.
    pub export: VerifiedExport,
    charters: Vec<CharterId>,
    incarnations: Vec<IncarnationStatement>,
    /// The ids of the declarations that it has decided.
    pub(super) declared: Vec<String>,
}

impl Log {
    /// Reads and verifies a file.
    ///
    /// # Errors
    /// It is unreadable, truncated, or breaks a rule of the log.
    pub fn read(path: &Path) -> Result<Self, Failure> {
        Self::read_with(path, |_| ())
    }

    /// Like [`Self::read`]. `on_leaf` sees each leaf, which is valid only if this succeeds.
    pub(super) fn read_with(
        path: &Path,
        mut on_leaf: impl FnMut(&CanonicalLeaf),
    ) -> Result<Self, Failure> {
        let mut file = BufReader::new(audit::open(path)?);
        let mut line = |max| {
            let mut line = Vec::new();
            let read = file.by_ref().take(max).read_until(b'\n', &mut line);
            read.map(|_| line).map_err(|why| Failure::file(path, why))
        };
        let damaged = |why: String| {
            Failure::unverified(format!("{}: {why}", path.display()))
                .help("copy the file from `quorate recover collect` again, unchanged")
        };
        let mut begin = line(64)?;
        let mut collection: Option<Collection> = None;
        if is_format(&begin) {
            let summary = serde_json::from_slice(&line(SUMMARY_BYTES_MAX)?);
            collection = Some(summary.map_err(|why| damaged(format!("its summary: {why}")))?);
            begin.clear();
        } else if begin.starts_with(FORMAT_PREFIX.as_bytes()) {
            return Err(damaged("it was altered, or written by a newer release".to_owned()));
        } else if !begin.starts_with(quorate_attest::export::HEADER.as_bytes()) {
            return Err(damaged("it is neither a collection nor an export of the log".to_owned()));
        }
        let (mut charters, mut incarnations, mut declared) = (Vec::new(), Vec::new(), Vec::new());
        let mut note = |leaf: &CanonicalLeaf| {
            if let Leaf::Charter(signed) = &**leaf {
                charters.push(signed.statement.id());
            } else if let Leaf::Incarnation(signed) = &**leaf {
                incarnations.push(signed.statement.clone());
            } else if let Leaf::Decision(decision) = &**leaf
                && decision.proposal.kind == Kind::DeclareDead
            {
                declared.push(decision.proposal.id().to_string());
            }
            on_leaf(leaf);
        };
        let export = audit::verify_export(file, &begin, path, Root::OwnCharter, |_, it| note(it));
        let mut export = export.map_err(|failure| damaged(failure.message.clone()))?;
        let texts = collection.iter().flat_map(|it| &it.applied);
        let leaves = texts.map(|text| Leaf::parse(text.as_bytes())).collect::<Result<Vec<_>, _>>();
        let leaves = leaves.map_err(|why| damaged(chain(&why)))?;
        // Only the operators' signatures vouch for these leaves.
        if applied(&leaves).len() != leaves.len() {
            return Err(damaged("an uncertified leaf in it is no incarnation".to_owned()));
        }
        for leaf in &leaves {
            let leaf = CanonicalLeaf::of(leaf).map_err(|why| damaged(chain(&why)))?;
            let appended = export.history.append_canonical(&leaf, Signatures::Verify);
            appended.map_err(|why| damaged(chain(&why)))?;
            note(&leaf);
        }
        Ok(Self { collection, export, charters, incarnations, declared })
    }

    /// Returns the last leaf that this log shares with the log of `origin`, if it continues that one.
    pub(super) fn last_kept_of(&self, origin: &Origin) -> Option<LeafIndex> {
        let history = &self.export.history;
        let earlier =
            self.incarnations.iter().find(|it| it.old_origin == *origin).map(|it| it.size);
        let size = earlier.or((history.origin() == origin).then(|| history.size()))?;
        LeafIndex::new(size.get().checked_sub(1)?).ok()
    }

    /// Checks that this is the log of a trusted charter.
    ///
    /// # Errors
    /// The charter is not in the log, and does not name the log's last charter as its predecessor.
    pub fn check_pinned(&self, pinned: &Charter, path: &Path) -> Result<(), Failure> {
        let history = &self.export.history;
        let is_next = pinned.previous == Some(history.charter_id());
        if is_next || self.charters.contains(&pinned.id()) {
            return Ok(());
        }
        Err(Failure::unverified(format!(
            "{}: its log {} does not contain the pinned charter of {}",
            path.display(),
            history.origin(),
            pinned.origin
        ))
        .help(
            "use the files of one deployment. If the log is older than that charter, set `charter` \
             in the configuration to an earlier one that you trust; later amendments are then lost",
        ))
    }
}

/// Returns whether the file begins like a collection.
pub(super) fn is_collection(path: &Path) -> bool {
    let mut begin = [0; FORMAT.len()];
    let read = std::fs::File::open(path).and_then(|mut file| file.read_exact(&mut begin));
    read.is_ok() && is_format(&begin)
}

/// Reads only the summary of a collection, and verifies nothing.
pub(super) fn summary(path: &Path) -> Option<Collection> {
    let mut file = BufReader::new(std::fs::File::open(path).ok().filter(|_| is_collection(path))?);
    file.skip_until(b'\n').ok()?;
    let mut line = Vec::new();
    file.take(SUMMARY_BYTES_MAX).read_until(b'\n', &mut line).ok()?;
    serde_json::from_slice(&line).ok()
}

/// Returns the agents on the hosts of the collections among `files`, each as `ID=HOST:PORT`. One that
/// listens on every address is at the host that `context` has for its coordinator.
pub fn agent_addresses(files: &[PathBuf], context: &Context) -> Vec<String> {
    let mut all = Vec::new();
    for one in files.iter().filter_map(|path| summary(path)) {
        for (id, listen) in one.listeners.iter().filter(|(id, _)| id.parse::<MemberId>().is_ok()) {
            if listen.ip().is_unspecified() {
                let host = context.host_of(one.coordinator);
                all.extend(host.map(|host| format!("{id}={host}:{}", listen.port())));
            } else {
                all.push(format!("{id}={listen}"));
            }
        }
    }
    all
}

fn is_format(line: &[u8]) -> bool {
    [FORMAT, OLDER_FORMAT].iter().any(|format| line == format.as_bytes())
}

/// Opens a collection or an export, positioned at the export.
pub(super) fn open_export(path: &Path) -> std::io::Result<impl Read> {
    let mut file = BufReader::new(std::fs::File::open(path)?);
    if is_collection(path) {
        file.skip_until(b'\n')?;
        file.skip_until(b'\n')?;
    }
    Ok(file)
}

/// Returns the leading pairs of an incarnation and its charter.
pub(super) fn applied(leaves: &[Leaf]) -> &[Leaf] {
    let is_pair = |pair: &&[Leaf]| matches!(pair, [Leaf::Incarnation(_), Leaf::Charter(_)]);
    &leaves[..2 * leaves.chunks(2).take_while(is_pair).count()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_formats_are_read() {
        let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures");
        for (name, listeners) in
            [("recovery/collection", 0), ("recovery-2/listeners.collection", 1)]
        {
            let collection = Log::read(&fixtures.join(name)).unwrap().collection.unwrap();
            assert_eq!(collection.listeners.len(), listeners);
        }
    }
}
