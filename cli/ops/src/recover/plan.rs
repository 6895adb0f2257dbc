//! `recover plan`: chooses the longest certified log, and derives the incarnation that continues it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use quorate_attest::charter::Charter;
use quorate_attest::history::History;
use quorate_attest::id::{Digest, Nonce, Origin, Sentence};
use quorate_attest::key::VerifierKey;
use quorate_attest::leaf::Leaf;
use quorate_attest::merkle::{Frontier, leaf_hash};
use quorate_attest::operator_statement::IncarnationStatement;
use quorate_attest::signed::{Signatures, Signed};

use super::collection::{Collection, Log};
use super::host::refused;
use super::plan_file::{Plan, successor};
use super::report::Report;
use crate::failure::{Failure, chain};
use crate::signing;

/// Builds an unsigned plan from survivors' collections, and any plain exports. The new charter lists
/// exactly the survivors. The same inputs give the same plan, so a repeat conflicts with no signature.
///
/// # Errors
/// A file does not verify or lacks the `pinned` charter, the logs contradict each other, or there is
/// no survivor.
pub fn plan(files: &[PathBuf], reason: &str, pinned: Option<&Charter>) -> Result<Plan, Failure> {
    let reason = signing::reason("--reason", reason)?;
    let logs = files.iter().map(|path| Ok((path.as_path(), Log::read(path)?)));
    let logs = logs.collect::<Result<Vec<_>, Failure>>()?;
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
    check_prefixes(source, &logs)?;

    let survivors = survivors(&collections)?;
    let suspensions: Vec<_> = survivors.iter().map(|(id, (_, nonce))| (*id, *nonce)).collect();
    let reason = IncarnationStatement::reason_naming(&reason, &suspensions).map_err(|why| {
        Failure::usage(format!("--reason and the list of survivors do not fit: {why}"))
            .help("shorten the reason")
    })?;
    let history = &kept.export.history;
    let origin = next_origin(history, &reason)?;
    let keys = survivors.into_values().map(|(key, _)| key).collect();
    let charter = successor(history.charter(), origin.clone(), keys)?;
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
    let mut plan = Plan::new(incarnation, charter, history.charter().clone(), report);
    plan.positions = collections.iter().flat_map(|one| one.positions.clone()).collect();
    Ok(plan)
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

/// Checks that every log is a prefix of the one in `source`.
fn check_prefixes(source: &Path, logs: &[(&Path, Log)]) -> Result<(), Failure> {
    let mut others: Vec<_> = logs.iter().filter(|(path, _)| *path != source).collect();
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

/// Returns the log's state as it will be after `plan`, which need not be signed yet. Its root is
/// provisional, because the operators' signatures are part of the two new leaves.
///
/// # Errors
/// The file `log` does not hold the log that the plan keeps.
pub fn history(plan: &Plan, log: &Path) -> Result<History, Failure> {
    let mut history = Log::read(log)?.export.history;
    let placeholder = |operator: &quorate_attest::charter::OperatorLine| {
        let (name, key_id) = (operator.key.name().to_string(), operator.key.id());
        quorate_attest::note::SignatureLine { name, key_id, payload: vec![0; 64] }
    };
    let (new, old) = (&plan.charter().operator, &plan.previous_charter().operator);
    let former = old.iter().filter(|line| new.iter().all(|it| it.key != line.key));
    let lines: Vec<_> = new.iter().chain(former).map(placeholder).collect();
    let incarnation = Leaf::Incarnation(Signed::new(plan.incarnation().clone(), lines.clone()));
    for leaf in [incarnation, Leaf::Charter(Signed::new(plan.charter().clone(), lines))] {
        let appended = history.append(&leaf, Signatures::Trust);
        appended
            .map_err(|why| Failure::unverified(format!("{}: {}", log.display(), chain(&why))))?;
    }
    Ok(history)
}
