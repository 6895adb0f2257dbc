//! The operators' requests for which a reader that may write is run on the stopped member's disk.
//!
//! A stopped member's files belong to its administrator, who may be copying or repairing them. So a
//! request allows one reading, and a later change of the files needs a new request.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use quorate_attest::id::{KeyName, ProposalId};
use quorate_attest::mutant;
use quorate_attest::proposal::Proposal;
use quorate_attest::reading::{Reading, ReadingNote, ReadingProblem, Source};
use quorate_attest::remediation::Kind;
use quorate_member::primitive::PREFLIGHT_MAX;

use super::INTERVAL;
use crate::adapters::Adapters;
use crate::consent::Rule;
use crate::reading::{MemberMemory, Readings};
use crate::state::held::{self, HeldFile};

/// The time in which a result reaches the agent's own reading.
const REPORT_MAX: Duration = Duration::from_secs(10);

/// Returns whether `proposal` keeps or gives up the data beside `agent`.
fn weighs_data(proposal: &Proposal, agent: &KeyName) -> bool {
    let replaces_data = proposal.kind == Kind::Readmit || proposal.kind.touch().changes_data();
    proposal.kind == Kind::DeclareDead || replaces_data && proposal.executor.contains(agent)
}

/// Returns whether the host's owner refuses the kind of `proposal`. The disk is read before any vote,
/// so no other rule applies.
fn is_refused(adapters: &Adapters, readings: &Readings, proposal: &Proposal) -> bool {
    let view = readings.view.borrow().clone();
    let consent =
        view.history().and_then(|log| adapters.consent().in_force(log.charter(), &readings.name));
    consent.is_some_and(|consent| consent.rule(proposal.kind) == Rule::Refuse)
}

/// Checks that the declaration `proposal` does not go on from an unread disk. Its decision would
/// declare the other members dead before that disk proves damaged.
pub fn check_survivor(
    own: Option<&Reading>,
    is_read_on_request: bool,
    proposal: &Proposal,
) -> Result<(), &'static str> {
    let problem = own.and_then(Reading::known_problem);
    let is_unread = is_read_on_request && problem == Some(ReadingProblem::Pending);
    if is_unread && proposal.kind == Kind::DeclareDead && !mutant::is("unread-survivor-passes") {
        return Err("its disk is not read yet; if this lasts, end any work on its files, and \
                    propose this again");
    }
    Ok(())
}

/// Reads the disk for a dry run of `proposal`, and waits until the agent reports the result.
pub(super) async fn read_for_dry_run(
    adapters: &Adapters,
    readings: &Readings,
    proposal: &Proposal,
) {
    if !weighs_data(proposal, &readings.name)
        || is_refused(adapters, readings, proposal)
        || !tokio::time::timeout(PREFLIGHT_MAX, adapters.open_disk()).await.unwrap_or(false)
    {
        return;
    }
    let (read, mut memory) = (readings.clock.now(), readings.memory.clone());
    let has_result = |note: &ReadingNote| {
        note.observed > read && note.reading.known_problem() != Some(ReadingProblem::Pending)
    };
    let reported = memory.wait_for(|memory: &MemberMemory| memory.note().is_some_and(has_result));
    drop(tokio::time::timeout(REPORT_MAX, reported).await);
}

/// Reads the disk for each proposal that weighs it. Runs for ever, if the system has a reader that may write.
pub(super) async fn read_for_proposals(adapters: &Adapters, readings: &Readings, data_dir: &Path) {
    if adapters.disk_opener().is_none() {
        return;
    }
    let mut served = BTreeSet::new();
    loop {
        tokio::time::sleep(INTERVAL).await;
        if readings.own().is_none_or(|note| note.source == Source::Running) {
            served.clear();
            continue;
        }
        let Some(proposals) = requesting_proposals(adapters, readings).await else { continue };
        // Until a hold takes effect, the service manager may start the member and outdate the reading.
        let is_held = matches!(held::read(data_dir), Ok(HeldFile::Held(_)));
        let requests = BTreeSet::from_iter(proposals.into_iter().map(|id| (id, is_held)));
        if !requests.is_subset(&served) && adapters.open_disk().await {
            served.extend(requests);
        }
    }
}

/// Lists the open proposals that weigh the member's data and are not automation's, and a start under way.
async fn requesting_proposals(adapters: &Adapters, readings: &Readings) -> Option<Vec<ProposalId>> {
    let Readings { name, cluster, quorum, .. } = readings;
    let open = if quorum.is_quiet() { Vec::new() } else { quorum.proposals(cluster).await.ok()? };
    let view = readings.view.borrow().clone();
    let history = view.history()?;
    let requests = open.iter().map(|open| &open.proposal).filter(|proposal| {
        weighs_data(proposal, name)
            && history.charter().agent(&proposal.proposer).is_none()
            && !is_refused(adapters, readings, proposal)
    });
    let start = history.start_under_way(cluster).map(|start| start.proposal);
    Some(requests.map(Proposal::id).chain(start).collect())
}
