//! The checks before a first or cold start, which hold for every system (*last-copy*, *one-writer*).

use quorate_attest::mutant;
use quorate_attest::preflight::Loss;
use quorate_attest::proposal::Proposal;
use quorate_attest::reading::{ClusterReadings, Reading, ReadingNote, Source};
use quorate_attest::start::{self, StartKind};
use quorate_member::primitive::Precondition;

use crate::adapters::Adapters;
use crate::reading::is_formed;

/// Checks that the system has this kind of start. In another system, the members that come back
/// would go on with their old cluster.
pub(crate) fn is_supported(adapters: &Adapters, kind: StartKind) -> Result<(), String> {
    if adapters.needs(kind) || mutant::is("any-system-starts") {
        return Ok(());
    }
    Err(format!("this agent's system has no {kind} start; follow `quorate status`"))
}

/// Returns the reading in `note` if `member` has been stopped since its disk was read.
pub(super) fn disk_in<'a>(
    note: Option<&'a ReadingNote>,
    member: &str,
) -> Result<&'a Reading, String> {
    let note = note.ok_or_else(|| format!("there is no recent reading of {member}"))?;
    match &note.reading.problem {
        Some(problem) => Err(format!("{member}: {problem}")),
        None if note.source == Source::Disk => Ok(&note.reading),
        None => Err(format!("{member} is not stopped yet")),
    }
}

/// Returns the conditions of the start `proposal`, whose survivor goes on from `kept` and `has_run`
/// before or not.
pub(crate) fn conditions(
    (proposal, kind): (&Proposal, StartKind),
    (kept, has_run): (&Reading, bool),
    all: &ClusterReadings,
) -> Vec<Precondition> {
    let is_down = !is_formed(all);
    let fact = if is_down { "no member serves" } else { "the cluster serves, and needs no start" };
    let is_first = kind == StartKind::First;
    let own = match kept.position {
        None => Err("the position of the survivor is unknown".to_owned()),
        Some(0) if has_run || !is_first => {
            Err("the survivor has lost its data; check that its volume is mounted".to_owned())
        }
        Some(position @ 1..) if is_first => Err(format!("it holds data, at position {position}")),
        Some(position) => Ok(format!("position {position}")),
    };
    let mut conditions =
        vec![Precondition::check("down", is_down, fact), Precondition::of("survivor-data", own)];
    for member in start::returning(proposal) {
        let disk = disk_in(all.renewed(&member), member.as_str());
        let result = disk.and_then(|disk| match disk.ahead_of(kept) {
            ahead if ahead == Loss::NONE || mutant::is("member-ahead-returns") => {
                Ok(format!("{member} holds nothing that the survivor lacks"))
            }
            ahead => Err(format!(
                "{member} is ahead of the survivor by {ahead}; run `quorate system start` again"
            )),
        });
        conditions.push(Precondition::of(&format!("returns-{member}"), result));
    }
    conditions
}
