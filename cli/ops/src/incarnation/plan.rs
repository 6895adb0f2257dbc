//! `recover plan`: chooses the longest certified log, and derives the incarnation that continues it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_attest::charter::{Charter, Version};
use quorate_attest::history::History;
use quorate_attest::id::{Digest, Nonce, Origin, Sentence};
use quorate_attest::key::VerifierKey;
use quorate_attest::merkle::{Frontier, leaf_hash};
use quorate_attest::operator_statement::IncarnationStatement;
use quorate_attest::signed::{Signatures, Signed};
use quorate_attest::text::Statement;
use quorate_core::Ledger;

use super::collection::{Collection, Log};
use super::host::refused;
use super::plan_file::{DeclarationInputs, IncarnationPlan, successor};
use super::report::Report;
use super::roster::Reports;
use crate::failure::{Failure, chain};
use crate::proposal::last_known::LastKnown;
use crate::signing;

/// Builds an unsigned plan from survivors' collections, and any plain exports. The new charter lists
/// exactly the survivors, and has the newest rules, because older ones may decide nothing.
/// The same inputs give the same plan, so a repeat conflicts with no signature.
///
/// # Errors
/// A file does not verify or lacks the `pinned` charter, the logs contradict each other, or there is
/// no survivor.
pub fn plan(
    files: &[PathBuf],
    reason: &str,
    pinned: Option<&Charter>,
) -> Result<IncarnationPlan, Failure> {
    let reason = signing::reason("--reason", reason)?;
    let (mut logs, mut ledgers) = (Vec::new(), BTreeMap::new());
    for path in files {
        let (log, ledger) = read_with_ledger(path)?;
        logs.push((path.as_path(), log));
        ledgers.insert(path.as_path(), ledger);
    }
    let length = |log: &Log| {
        let history = &log.export.history;
        (history.origin().incarnation, history.size(), log.export.head.as_of())
    };
    let collections: Vec<&Collection> = logs.iter().flat_map(|(_, log)| &log.collection).collect();
    let longest = logs.iter().max_by_key(|(_, log)| length(log));
    let (source, kept) = longest.filter(|_| !collections.is_empty()).ok_or_else(|| {
        Failure::usage("no file is a collection, so the new incarnation would have no coordinator")
            .help("run `quorate recover collect --out FILE` on each surviving coordinator's host")
    })?;
    pinned.map_or(Ok(()), |pinned| kept.check_pinned(pinned, source))?;
    check_prefixes((source, kept), &logs)?;

    let survivors = survivors(&collections)?;
    let suspensions: Vec<_> = survivors.iter().map(|(id, (_, nonce))| (*id, *nonce)).collect();
    let reason = IncarnationStatement::reason_naming(&reason, &suspensions).map_err(|why| {
        Failure::usage(format!("--reason and the list of survivors do not fit: {why}"))
            .help("shorten the reason")
    })?;
    let history = &kept.export.history;
    let origin = next_origin(history, &reason)?;
    let keys = survivors.into_values().map(|(key, _)| key).collect();
    let plain = successor(history.charter(), Version::LATEST, origin.clone(), keys)?;
    let notes: Vec<String> = collections.iter().flat_map(|it| it.roster_reports.clone()).collect();
    let mut charter = plain.clone();
    Reports::verify(&notes, kept).carry(history, &mut charter);
    let incarnation = IncarnationStatement {
        origin,
        epoch: charter.epoch,
        old_origin: history.origin().clone(),
        size: history.size(),
        root: history.root(),
        charter: charter.id(),
        reason,
    };
    let mut report = Report::of(source, kept, &collections);
    if let Some(pinned) = pinned.filter(|pinned| pinned.epoch > history.epoch()) {
        report.warnings.push(format!(
            "the amendment to epoch {} and any later ones are lost; the settlement restores keys and \
             members, so repeat their other changes after the recovery",
            pinned.epoch
        ));
    }
    let mut plan = IncarnationPlan::new(incarnation, charter, history.charter().clone(), report);
    if *plan.charter() != plain {
        plan.roster_reports = notes;
    }
    let seen =
        collections.iter().filter_map(|one| one.replaced_by.as_ref()?.parse::<Origin>().ok());
    let incarnation = seen.map(|it| it.incarnation).fold(history.origin().incarnation, Ord::max);
    let known = LastKnown {
        positions: parsed(collections.iter().flat_map(|one| &one.positions)),
        readings: parsed(collections.iter().flat_map(|one| &one.readings)),
        data: parsed(collections.iter().flat_map(|one| &one.readings)),
    };
    let ledger = ledgers.remove(source);
    plan.kept = ledger.map(|ledger| Arc::new(DeclarationInputs { ledger, known, incarnation }));
    Ok(plan)
}

/// Parses the distinct notes. One that is damaged leaves its member's position unknown.
fn parsed<'a, S: Statement>(notes: impl Iterator<Item = &'a String>) -> Vec<Signed<S>> {
    let distinct: BTreeSet<&String> = notes.collect();
    distinct.into_iter().filter_map(|note| Signed::parse(note.as_bytes()).ok()).collect()
}

/// Reads and verifies a log, and replays its budgets.
fn read_with_ledger(path: &Path) -> Result<(Log, Ledger), Failure> {
    let mut replayed: Option<Result<Ledger, _>> = None;
    let log = Log::read_with(path, |leaf| {
        replayed = Some(match replayed.take() {
            None => Ledger::found(leaf, Signatures::Trust),
            Some(before) => {
                before.and_then(|mut ledger| ledger.append(leaf, Signatures::Trust).map(|_| ledger))
            }
        });
    })?;
    let broken = |why: String| Failure::unverified(format!("{}: {why}", path.display()));
    let ledger = replayed.ok_or_else(|| broken("it has no leaf".to_owned()))?;
    Ok((log, ledger.map_err(|why| broken(chain(&why)))?))
}

/// Returns each survivor's key and suspension by its id.
fn survivors(collections: &[&Collection]) -> Result<BTreeMap<u64, (VerifierKey, Nonce)>, Failure> {
    let mut survivors = BTreeMap::new();
    for Collection { coordinator, key, suspension, .. } in collections {
        let survivor = key.parse().ok().zip(suspension.parse().ok()).ok_or_else(|| {
            Failure::unverified(format!("the collection of coordinator {coordinator} is damaged"))
        })?;
        if *survivors.entry(*coordinator).or_insert_with(|| survivor.clone()) != survivor {
            return Err(refused(format!(
                "coordinator {coordinator} has two different collections"
            ))
            .help("give only its newest one"));
        }
    }
    Ok(survivors)
}

/// Checks that every log is a prefix of the one in `source`, unless an earlier recovery gave up its end.
fn check_prefixes((source, kept): (&Path, &Log), logs: &[(&Path, Log)]) -> Result<(), Failure> {
    let is_given_up = |other: &Log| {
        let history = &other.export.history;
        kept.last_kept_of(history.origin())
            .is_some_and(|last| history.size().get() > last.get() + 1)
    };
    let others = logs.iter().filter(|(path, other)| *path != source && !is_given_up(other));
    let mut others: Vec<_> = others.collect();
    if others.is_empty() {
        return Ok(());
    }
    let mut frontier = Frontier::new();
    Log::read_with(source, |leaf| {
        leaf.entries().for_each(|entry| drop(frontier.append(leaf_hash(entry))));
        others.retain(|(_, other)| {
            let history = &other.export.history;
            history.size() != frontier.size() || history.root() != frontier.root()
        });
    })?;
    let Some((other, _)) = others.first() else { return Ok(()) };
    let (other, source) = (other.display(), source.display());
    Err(Failure::unverified(format!(
        "the certified logs in {other} and {source} contradict each other"
    ))
    .help("keep both files as evidence, and plan with only those of the log that you trust"))
}

/// Derives the next origin. Its salt is unique because `reason` names random suspensions.
fn next_origin(history: &History, reason: &Sentence) -> Result<Origin, Failure> {
    let old = history.origin();
    let incarnation =
        old.incarnation.next().ok_or_else(|| refused("the log has no incarnation left"))?;
    let digest = Digest::of(format!("{old}\n{}\n{reason}\n", history.root()).as_bytes());
    let salt = digest.as_bytes().first_chunk().copied().unwrap_or_default();
    Ok(Origin { network: old.network.clone(), incarnation, salt })
}
