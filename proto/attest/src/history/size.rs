//! The size limits of a leaf under the charter's version (R1).
//!
//! The parsers accept what the newest version allows. A log of an older version must stay readable
//! for the programs of that version, so its limits are enforced here.

use crate::charter::Version;
use crate::leaf::{CanonicalLeaf, Leaf, LeafError};
use crate::note::NoteError;
use crate::text::TextError;

/// Refuses a leaf that is larger than `version` allows. A charter has limits of its own.
pub(super) fn check(leaf: &CanonicalLeaf, version: Version) -> Result<(), LeafError> {
    let (limits, length) = (version.limits(), leaf.bytes().len());
    let (proposal, notes) = match &**leaf {
        Leaf::Charter(_) => return Ok(()),
        Leaf::Decision(decision) => (Some(&decision.proposal), [Some(&decision.votes), None]),
        Leaf::Void(void) => (Some(&void.proposal), [void.approve.as_ref(), void.reject.as_ref()]),
        Leaf::Outcome(_)
        | Leaf::Evidence(_)
        | Leaf::Override(_)
        | Leaf::Pause(_)
        | Leaf::Act(_)
        | Leaf::Incarnation(_) => (None, [None, None]),
    };
    if length > limits.leaf_bytes {
        return Err(TextError::TooLong { length, max: limits.leaf_bytes }.into());
    }
    let mut counts = notes.into_iter().flatten().map(|note| note.lines.len());
    if let Some(count) = counts.find(|count| *count > limits.votes) {
        return Err(NoteError::TooManyLines { count }.into());
    }
    let Some(proposal) = proposal else { return Ok(()) };
    proposal.check_lists(&limits)?;
    // The text is written again only if the leaf is long enough to hold one that is too long.
    if length > limits.proposal_bytes {
        proposal.check_size(&limits)?;
    }
    Ok(())
}
