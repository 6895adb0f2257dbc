//! Export, verification and replay of the decision log.

mod signatures;

use std::io::Read;
use std::path::Path;

use quorate_attest::certificate::{self, Certificate, CertificateRefused, Trusted};
use quorate_attest::charter::Charter;
use quorate_attest::export::{
    ExportRefused, ExportVerifier, HEADER, Root, VerifiedExport, export_leaf,
};
use quorate_attest::history::{History, LeafRefused};
use quorate_attest::leaf::{CanonicalLeaf, Leaf};
use quorate_attest::log_time::{CosignTime, Span};
use quorate_attest::number::LeafIndex;
use quorate_attest::proof::TlogProof;
use quorate_coordinator::storage::replay::{Replay, ReplayError, Replayed};
use quorate_proto::pb::v1::{GetCheckpointRequest, ListLeavesRequest, View};

use self::signatures::Checkers;
use crate::clock;
use crate::failure::{Failure, chain};
use crate::session::Session;

/// The size of one read.
const CHUNK_BYTES: usize = 64 * 1024;

/// The page size, which keeps responses below 4 MiB.
const PAGE: i32 = 64;

/// Streams the log up to its latest certified head, in bounded memory.
pub async fn export_to(
    session: &Session,
    out: &mut dyn FnMut(&[u8]) -> Result<(), Failure>,
) -> Result<u64, Failure> {
    let request = GetCheckpointRequest { size: 0, consistency: session.consistency };
    let head = session.client.get_checkpoint(request).await?.head.ok_or_else(|| {
        Failure::unverified("no head is certified yet, so there is nothing to export")
    })?;
    out(format!("{HEADER}\n").as_bytes())?;
    let mut next = 0;
    while next < head.size {
        let page = session
            .client
            .list_leaves(ListLeavesRequest {
                page_size: PAGE,
                from_index: next,
                consistency: session.consistency,
                view: View::Full.into(),
                ..ListLeavesRequest::default()
            })
            .await?;
        let before = next;
        for leaf in page.leaves.iter().filter(|leaf| leaf.index < head.size) {
            if leaf.index != next {
                return Err(Failure::unverified(format!(
                    "requested leaf {next}, but the coordinator sent leaf {}",
                    leaf.index
                )));
            }
            let index = LeafIndex::new(leaf.index)
                .map_err(|error| Failure::unverified(error.to_string()))?;
            out(export_leaf(index, &leaf.content).as_bytes())?;
            next += 1;
        }
        if next == before {
            return Err(Failure::unverified(format!("the coordinator has no leaf {next}")));
        }
    }
    out(&head.note)?;
    Ok(head.size)
}

/// Verifies the log that the coordinators serve, up to its latest certified head, in bounded memory.
/// The results of `on_leaf` are valid only if this function succeeds.
pub async fn verify_served(
    session: &Session,
    root: Root,
    mut on_leaf: impl FnMut(LeafIndex, &CanonicalLeaf),
) -> Result<VerifiedExport, Failure> {
    let refused = |error: ExportRefused| bad_entry(Path::new("the served log"), &error);
    let mut verifier = ExportVerifier::new(root);
    export_to(session, &mut |bytes| verifier.push(bytes, &mut on_leaf).map_err(refused)).await?;
    verifier.finish(latest()?).map_err(refused)
}

/// Opens a file to verify; `-` is standard input.
pub fn open(path: &Path) -> Result<Box<dyn Read>, Failure> {
    if path.as_os_str() == "-" {
        return Ok(Box::new(std::io::stdin()));
    }
    let file = std::fs::File::open(path).map_err(|error| Failure::file(path, error))?;
    Ok(Box::new(file))
}

/// Verifies an export in bounded memory. `on_leaf` sees entries before their signatures are
/// checked, so its results are valid only if this function succeeds. `begin` holds the bytes that
/// were already read from `file`.
pub fn verify_export(
    file: impl Read,
    begin: &[u8],
    path: &Path,
    root: Root,
    mut on_leaf: impl FnMut(LeafIndex, &CanonicalLeaf),
) -> Result<VerifiedExport, Failure> {
    follow_export(file, begin, path, root, |index, leaf, _| on_leaf(index, leaf))
}

/// Like [`verify_export`]; `on_leaf` also gets the history that ends with the leaf.
fn follow_export(
    mut file: impl Read,
    begin: &[u8],
    path: &Path,
    root: Root,
    mut on_leaf: impl FnMut(LeafIndex, &CanonicalLeaf, &History),
) -> Result<VerifiedExport, Failure> {
    let mut verifier = ExportVerifier::deferring_signatures(root);
    let mut checkers = Checkers::start();
    let mut judged = verifier.push_with_history(begin, &mut on_leaf);
    let mut chunk = vec![0; CHUNK_BYTES];
    while judged.is_ok() {
        let read = file.read(&mut chunk).map_err(|error| Failure::file(path, error))?;
        if read == 0 {
            break;
        }
        judged = verifier.push_with_history(chunk.get(..read).unwrap_or_default(), &mut on_leaf);
        if !checkers.give(verifier.take_signatures()) {
            break;
        }
    }
    // An entry with an invalid signature precedes the one that was validated last.
    if let Some(refused) = checkers.first_false() {
        return Err(bad_entry(path, &refused));
    }
    let latest = latest()?;
    judged.and_then(|()| verifier.finish(latest)).map_err(|refused| bad_entry(path, &refused))
}

/// Verifies a certificate against a trusted charter. A failure names the step.
pub fn verify_certificate(bytes: &[u8], charter: Charter) -> Result<Certificate, Failure> {
    let named = TlogProof::parse(bytes).map(|proof| proof.head().checkpoint.origin.clone());
    let is_later = named.is_ok_and(|it| it != charter.origin && it.continues(&charter.origin));
    verify_by(bytes, &Trusted::pin(charter)).map_err(|failure| {
        if !is_later {
            return failure;
        }
        failure.help("its head is from after a recovery; add --log FILE from `quorate log export`")
    })
}

/// Verifies a certificate against the charters in the export `log`, one of which must be `pinned`.
/// This spans amendments and incarnations, and leaves out the voters that the log had excluded.
pub fn verify_certificate_in(
    bytes: &[u8],
    pinned: &Charter,
    log: &Path,
) -> Result<Certificate, Failure> {
    let (mut trusted, mut is_pinned) = (None::<Trusted>, false);
    let proof = TlogProof::parse(bytes).ok();
    let own = proof.as_ref().map(TlogProof::index);
    follow_export(open(log)?, &[], log, Root::OwnCharter, |index, leaf, history| {
        if let Leaf::Decision(decision) = &**leaf
            && own == Some(index)
        {
            trusted = Some(Trusted::by_history(history, &decision.cluster));
        }
        if let Leaf::Charter(signed) = &**leaf {
            let charter = signed.statement.clone();
            is_pinned |= charter == *pinned;
            trusted = Some(match trusted.take() {
                Some(earlier) => earlier.then(index, charter),
                None => Trusted::pin(charter),
            });
        }
    })?;
    let lacks = || Failure::unverified(format!("{}: lacks the trusted charter", log.display()));
    verify_by(bytes, &trusted.filter(|_| is_pinned).ok_or_else(lacks)?)
}

fn verify_by(bytes: &[u8], trusted: &Trusted) -> Result<Certificate, Failure> {
    certificate::verify_certificate(bytes, trusted, clock::now()?).map_err(|error| {
        let failure = Failure::unverified(format!("step {}: {}", error.step(), chain(&error)))
            .with("step", error.step());
        if !matches!(error, CertificateRefused::Judged(LeafRefused::TooFewApprovals { .. })) {
            return failure;
        }
        failure.help(
            "a decision after a declaration needs fewer votes, which only --log FILE from \
             `quorate log export` can show",
        )
    })
}

/// Verifies an export and folds its leaves into a fresh ledger, with the code that the coordinators
/// run, in bounded memory.
pub fn replay(
    mut file: impl Read,
    path: &Path,
    root: Root,
    mut on_leaf: impl FnMut(LeafIndex, &CanonicalLeaf),
) -> Result<Replayed, Failure> {
    let mut replay = Replay::new(root);
    let mut chunk = vec![0; CHUNK_BYTES];
    loop {
        let read = file.read(&mut chunk).map_err(|error| Failure::file(path, error))?;
        if read == 0 {
            break;
        }
        let bytes = chunk.get(..read).unwrap_or_default();
        replay.push(bytes, &mut on_leaf).map_err(|error| refused(path, &error))?;
    }
    replay.finish(latest()?).map_err(|error| refused(path, &error))
}

fn refused(path: &Path, error: &ReplayError) -> Failure {
    match error {
        ReplayError::Export(refused) => bad_entry(path, refused),
        ReplayError::Ledger { index, .. } => Failure::unverified(chain(error)).with("entry", index),
    }
}

/// Returns the latest acceptable cosignature time, allowing for coordinators' clocks that are
/// slightly ahead.
pub(crate) fn latest() -> Result<CosignTime, Failure> {
    Ok(clock::now()?.saturating_add(Span::from_secs(10)).to_cosign_time())
}

/// Builds a failure that names the entry, or the file if it is not an export.
fn bad_entry(path: &Path, error: &ExportRefused) -> Failure {
    if matches!(error, ExportRefused::Header { .. }) {
        return Failure::unverified(format!("{}: {error}", path.display()));
    }
    let failure = Failure::unverified(chain(error));
    match error.entry() {
        Some(index) => failure.with("entry", index),
        None => failure,
    }
}
