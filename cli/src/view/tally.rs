//! Views of vote tallies.

use quorate_proto::pb::v1::{Tally, Voter};

use super::{last, progress};
use crate::output::{Paper, Tone};

fn names(voters: &[Voter]) -> String {
    voters.iter().map(|voter| last(&voter.name)).collect::<Vec<_>>().join(" ")
}

/// Draws the approving, rejecting, missing and excluded voters.
pub(crate) fn tally_lines(paper: &mut Paper, tally: &Tally) {
    let mut facts = vec![("votes", progress(tally))];
    if !tally.approved.is_empty() {
        facts.push(("approved", paper.tone(Tone::Good, format!("✔ {}", names(&tally.approved)))));
    }
    if !tally.rejected.is_empty() {
        facts.push(("rejected", paper.tone(Tone::Bad, format!("✖ {}", names(&tally.rejected)))));
    }
    facts.push(("missing", names(&tally.missing)));
    let excluded: Vec<String> = tally
        .excluded
        .iter()
        .map(|voter| format!("{} ({})", last(&voter.name), voter.excluded))
        .collect();
    facts.push(("not counted", excluded.join(", ")));
    paper.facts(&facts);
}
