//! The settlement of a log whose coordinators serve.

use std::collections::BTreeMap;

use quorate_attest::charter::{Charter, Settlement};
use quorate_attest::export::Root;
use quorate_attest::id::Origin;
use quorate_attest::memory::{Subject, Topic, UNSETTLED_FACT};
use quorate_attest::signed::Signed;
use quorate_node::log::trust::{Accounts, Replay};
use quorate_proto::pb::v1::{Decision, GetStatusResponse, ListChartersRequest, View};

use super::{Listing, Survey};
use crate::failure::{Failure, chain};
use crate::names::last;
use crate::session::Session;
use crate::{amendment, audit};

/// The next step while a settlement is open.
pub const COMMAND: &str = "quorate recover settle";

fn is_recovered(status: &GetStatusResponse) -> bool {
    status.origin.parse().is_ok_and(|origin: Origin| origin.incarnation.get() > 1)
}

/// Returns the ids of the agents that report a difference from a recovered log.
pub async fn open(session: &Session, status: &GetStatusResponse) -> Result<Vec<String>, Failure> {
    let mut agents = Vec::new();
    for cluster in status.clusters.iter().filter(|_| is_recovered(status)) {
        let facts = session.newest_facts(&cluster.name, "").await?;
        let reports = facts.iter().filter(|fact| fact.key == UNSETTLED_FACT && fact.fresh);
        agents.extend(reports.map(|fact| last(&fact.agent).to_owned()));
    }
    Ok(agents)
}

/// Verifies the certified log, which must end under `charter`, and returns its registers.
///
/// # Errors
/// No coordinator answers, or the log does not verify.
pub async fn read(session: &Session, charter: &Charter) -> Result<Replay, Failure> {
    let mut verifier = quorate_coordinator::storage::replay::Replay::new(Root::OwnCharter);
    let (mut replay, mut read) = (Replay::default(), Ok(()));
    audit::export_to(session, &mut |bytes| {
        let pushed = verifier.push(bytes, |_, leaf| {
            if read.is_ok() {
                read = replay.push(leaf);
            }
        });
        pushed.map_err(|why| Failure::unverified(chain(&why)))
    })
    .await?;
    verifier.finish(audit::latest()?).map_err(|why| Failure::unverified(chain(&why)))?;
    read.map_err(|why| Failure::unverified(chain(&why)))?;
    if replay.history().is_some_and(|history| history.charter() == charter) {
        return Ok(replay);
    }
    Err(Failure::unverified("the certified log does not end under the charter in force")
        .help("repeat this command once `quorate status` shows a head of the newest epoch"))
}

/// Lists the differences, and returns the amendment that settles them unless there are none.
///
/// # Errors
/// `replay` is empty, a register to keep has no difference, or the result is no valid charter.
pub fn amendment(replay: &Replay, survey: &Survey) -> Result<(Listing, Option<Charter>), Failure> {
    let history = replay.history().ok_or_else(|| Failure::unverified("the log is empty"))?;
    Listing::compare(replay, survey, Accounts::default(), &amendment::next(history.charter())?)
}

/// Returns the isolations that settlements have set or lifted: for each, the number of the cluster's
/// newest decision at that time, and whether the gate is closed. A settlement that one of
/// `decisions` overtook had no effect on that cluster.
pub(crate) async fn isolations(
    session: &Session,
    status: &GetStatusResponse,
    decisions: &[Decision],
) -> Result<BTreeMap<Subject, (u64, bool)>, Failure> {
    let mut settlements = BTreeMap::new();
    let mut request = ListChartersRequest {
        consistency: session.consistency,
        view: View::Full.into(),
        ..ListChartersRequest::default()
    };
    let mut has_more = is_recovered(status);
    while has_more {
        let page = session.client.list_charters(request.clone()).await?;
        settlements.extend(page.charters.iter().filter_map(|it| {
            Some((it.leaf_index, Signed::<Charter>::parse(&it.note).ok()?.statement.settlement()?))
        }));
        has_more = !page.next_page_token.is_empty();
        request.page_token = page.next_page_token;
    }
    Ok(isolations_of(settlements, decisions))
}

/// Like [`isolations`], given each settlement under the index of its leaf.
fn isolations_of(
    settlements: BTreeMap<u64, Settlement>,
    decisions: &[Decision],
) -> BTreeMap<Subject, (u64, bool)> {
    let mut all = BTreeMap::new();
    for (index, settlement) in settlements {
        for (subject, entry) in settlement.entries {
            let cluster = subject.cluster().filter(|_| subject.topic() == Topic::Gate);
            let Some((cluster, &decided)) =
                cluster.and_then(|it| settlement.decided.get_key_value(&it))
            else {
                continue;
            };
            let overtakes = |it: &Decision| {
                it.cluster == cluster.as_str() && it.number > decided && it.leaf_index < index
            };
            if !decisions.iter().any(overtakes) {
                all.insert(subject, (decided, entry.value.is_some()));
            }
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use quorate_attest::memory::{Entry, Stamp};

    use super::*;

    #[test]
    fn a_settlement_isolates_only_if_no_decision_overtook_it() {
        let cluster = "kv".parse().unwrap();
        let mut settlement = Settlement::default();
        let closed = Entry::new(Stamp::new(1, 9), Some("closed 4".to_owned()));
        settlement.entries.insert(Subject::of(Topic::Gate, &cluster, "n2"), closed);
        settlement.decided.insert(cluster, 3);
        let isolates = |cluster: &str, number, leaf_index| {
            let decision =
                Decision { cluster: cluster.to_owned(), number, leaf_index, ..Decision::default() };
            !isolations_of([(20, settlement.clone())].into(), &[decision]).is_empty()
        };
        assert!(isolates("kv", 3, 19), "the signers saw this decision");
        assert!(isolates("kv", 4, 21), "it follows the settlement");
        assert!(isolates("other", 4, 19));
        assert!(!isolates("kv", 4, 19));
    }
}
