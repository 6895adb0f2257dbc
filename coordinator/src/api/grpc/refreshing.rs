//! Advice for the seconds after an opening, in which idle agents refresh their observations.
//!
//! An idle agent reports only changes, so its newest observation is old when a proposal is opened.
//! Until the next one arrives, the rules see a silent executor and too few healthy members.

use std::collections::BTreeSet;

use quorate_attest::{id::MemberId, log_time::LogTime};
use quorate_core::{Machine, OpenProposal, Rejection, Seen, seen};
use quorate_proto::pb::v1 as pb;

const SILENT: &str = "executor-silent";
/// The rules that count healthy members.
const FLOORS: [&str; 3] = ["quorum-floor", "min-healthy", "peer-minimum"];

/// Returns the members whose agents were idle at the opening and still have time to report. A member
/// whose newest observation is a failure is left out, because its host may well be lost.
fn awaited(machine: &Machine, open: &OpenProposal, now: LogTime) -> BTreeSet<MemberId> {
    let (state, cluster) = (machine.state(), &open.proposal().cluster);
    let Some(charter) = state.ledger().map(|it| it.charter()) else { return BTreeSet::new() };
    let window = charter.freshness(cluster);
    if now.since(open.opened()) > window {
        return BTreeSet::new();
    }
    let latest = charter
        .agents(cluster)
        .filter_map(|line| Some((&line.member, state.observations().latest(line.key.name())?)));
    let latest = Vec::from_iter(latest);
    let is_failing = |member: &MemberId| {
        let said = latest.iter().filter_map(|(_, it)| Some((it.observed, seen(it, member)?)));
        said.max_by_key(|(time, _)| *time).is_some_and(|(_, newest)| newest != Seen::Up)
    };
    let stale = latest.iter().filter(|(_, observe)| now.since(observe.observed) > window);
    stale.map(|(member, _)| *member).filter(|member| !is_failing(member)).cloned().collect()
}

/// Replaces the advice of each refusal that the awaited observations may end.
pub(super) fn advise_to_wait(
    machine: &Machine,
    (open, now): (&OpenProposal, LogTime),
    waiting: &[Rejection],
    shown: &mut [pb::Refusal],
) {
    let on_facts = waiting.iter().zip(shown).filter_map(|(reason, shown)| {
        let Rejection::Rule(refused) = reason else { return None };
        let rule = refused.rule.as_str();
        (rule == SILENT || FLOORS.contains(&rule)).then_some((refused, shown))
    });
    let mut members = None;
    for (refused, shown) in on_facts {
        let members = members.get_or_insert_with(|| awaited(machine, open, now));
        let is_meant = |member: &&str| {
            refused.rule.as_str() != SILENT
                || refused.facts.iter().any(|(name, value)| name == "who" && value == member)
        };
        let names = Vec::from_iter(members.iter().map(MemberId::as_str).filter(is_meant));
        if !names.is_empty() {
            shown.command.clear();
            shown.metadata.insert(pb::Refusal::REFRESHING.to_owned(), names.join(","));
            shown.message += &format!(
                "; this normally passes within seconds, once the idle agents of {} have refreshed \
                 their facts; if it lasts, check that those agents run",
                names.join(", ")
            );
        }
    }
}
