//! A log export verifies the same whether it is read whole or in pieces with deferred signature checks.

use quorate_attest::export::{
    ExportRefused, ExportVerifier, HEADER, Root, VerifiedExport, export_leaf,
};
use quorate_attest::log_time::CosignTime;
use quorate_attest::merkle::MemoryHashes;
use quorate_attest::number::LeafIndex;

use crate::verifier::cosigned_by_all;

/// The separator of leaves in an input that is not an export.
const END: &str = "\x0c\n";

/// An export, or bare leaves. These are hashed and cosigned first, so that mutations reach leaf validation.
pub(crate) fn export(bytes: &[u8]) -> bool {
    if bytes.starts_with(HEADER.as_bytes()) {
        return read(bytes);
    }
    let Ok(text) = std::str::from_utf8(bytes) else { return false };
    let mut hashes = MemoryHashes::new();
    let mut file = format!("{HEADER}\n");
    for (index, leaf) in (0..).zip(text.split_terminator(END)) {
        hashes.append(leaf.as_bytes());
        file.push_str(&export_leaf(LeafIndex::new(index).expect("few"), leaf.as_bytes()));
    }
    let head = hashes.head();
    file.push_str(&cosigned_by_all(head.size.get(), &head.root));
    read(file.as_bytes())
}

fn read(bytes: &[u8]) -> bool {
    let mut written = format!("{HEADER}\n");
    let whole = at_once(bytes, &mut written);
    match (&whole, &in_pieces(bytes)) {
        (Ok(one), Ok(other)) => {
            assert_eq!(one.history, other.history, "two readers, two states");
            assert!(bytes.starts_with(written.as_bytes()), "a second encoding of an export");
            true
        }
        (Err(one), Err(other)) => {
            assert_eq!(one.entry(), other.entry(), "{one}, or {other}");
            false
        }
        (one, other) => panic!("one reader says {one:?}, the other {other:?}"),
    }
}

/// Verifies in one piece, and appends the re-encoded entries to `written`.
fn at_once(bytes: &[u8], written: &mut String) -> Result<VerifiedExport, ExportRefused> {
    let mut verifier = ExportVerifier::new(Root::OwnCharter);
    verifier.push(bytes, |index, leaf| written.push_str(&export_leaf(index, &leaf.to_bytes())))?;
    verifier.finish(latest())
}

/// Verifies like `log verify`: a bad signature takes precedence over any later error.
fn in_pieces(bytes: &[u8]) -> Result<VerifiedExport, ExportRefused> {
    let mut verifier = ExportVerifier::deferring_signatures(Root::OwnCharter);
    for piece in bytes.chunks(1_000) {
        let judged = verifier.push(piece, |_, _| {});
        verifier.take_signatures().verify()?;
        judged?;
    }
    verifier.finish(latest())
}

fn latest() -> CosignTime {
    CosignTime::new(1_790_000_040).expect("a time")
}
