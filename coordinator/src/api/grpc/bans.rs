//! The bans in force.
//!
//! The ledger names every target that may be banned, however old its ban is. That is an upper bound:
//! before rules version 3 it includes a ban that was rolled back, and loses the end after another action
//! on the target. So the target's decisions are read from the log.

use quorate_attest::{
    agent_statement::Effect,
    id::{ClusterId, Word},
    log_time::LogTime,
    remediation::Kind,
    shell,
};
use quorate_core::{Machine, Outage};
use quorate_proto::pb::v1 as pb;
use tonic::Status;

use super::Context;

/// The most decisions that are read for one target, from its newest one back.
const DECISIONS_MAX: usize = 100;

/// A target that the ledger counts as banned.
struct Candidate {
    target: Word,
    outage: Outage,
    /// The number of the newest decision on it.
    newest: u64,
    /// Under rules version 1, a later action on the target drops the undo.
    has_undo: bool,
    /// From version 3, the ledger drops a ban that every executor has rolled back.
    knows_rollbacks: bool,
}

/// The lasting effect of an action.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Change {
    Nothing,
    Unverified,
    Verified,
}

impl Context {
    /// Lists the bans in force in `cluster`.
    pub(super) async fn bans(
        &self,
        cluster: &ClusterId,
        now: LogTime,
    ) -> Result<Vec<pb::ActiveBan>, Status> {
        let mut bans = Vec::new();
        for candidate in self.machine(|machine| candidates(machine, cluster, now))? {
            bans.extend(Box::pin(self.ban_of(cluster, &candidate, now)).await?);
        }
        Ok(bans)
    }

    async fn ban_of(
        &self,
        cluster: &ClusterId,
        candidate: &Candidate,
        now: LogTime,
    ) -> Result<Option<pb::ActiveBan>, Status> {
        let Candidate { target, outage, newest, has_undo, knows_rollbacks } = candidate;
        let (mut reports, mut is_abandoned) = (Vec::<Vec<Effect>>::new(), false);
        let mut has_unread = usize::try_from(*newest).map_or(true, |it| it > DECISIONS_MAX);
        for number in (1..=*newest).rev().take(DECISIONS_MAX) {
            let near = self.catalog.near(cluster.as_str(), number);
            let Some(placed) = self.placed(near, cluster.as_str(), number).await? else {
                has_unread = true;
                continue;
            };
            let (decision, history) = (&placed.decision, &placed.history);
            let kind = decision.proposal.kind;
            let is_about_ban = matches!(kind, Kind::BanPeer | Kind::UnbanPeer);
            if !is_about_ban || decision.proposal.target != *target {
                continue;
            }
            reports.push(history.outcomes.iter().map(|(_, report)| report.effect).collect());
            is_abandoned |= history.abandoned;
            if decision.continues.is_some() {
                continue;
            }
            let change = change_of(&reports, is_abandoned);
            if change == Change::Nothing {
                // The ledger knows an end only for a target's sole ban, which is this one.
                if reports.len() > 1 && outage.until().is_some() {
                    // An executor has not confirmed the rollback, so the ban still uses up `ban-cap`.
                    let doubt = (number, Change::Unverified);
                    return Ok(
                        knows_rollbacks.then(|| show(cluster, target, doubt, outage.until()))
                    );
                }
                (reports, is_abandoned) = (Vec::new(), false);
                continue;
            }
            let end = decision.proposal.ttl().map(|ttl| decision.not_before.saturating_add(ttl));
            let end = end.filter(|_| *has_undo);
            let lasts = kind == Kind::BanPeer && end.is_none_or(|end| now < end);
            return Ok(lasts.then(|| show(cluster, target, (number, change), end)));
        }
        Ok(has_unread.then(|| show(cluster, target, (0, Change::Unverified), outage.until())))
    }
}

fn candidates(machine: &Machine, cluster: &ClusterId, now: LogTime) -> Vec<Candidate> {
    let Some(ledger) = machine.state().ledger() else { return Vec::new() };
    let banned = ledger.outages().of(cluster, now).filter(|(_, kind, _)| *kind == Kind::BanPeer);
    let candidates = banned.filter_map(|(target, _, outage)| {
        // The history forgets a target 30 days after its ban has expired.
        let newest = ledger.history().last_on(cluster, target)?.number.get();
        let has_undo = ledger.charter().is_v2() || outage.until().is_some();
        let knows_rollbacks = ledger.charter().is_v3();
        Some(Candidate { target: target.clone(), outage, newest, has_undo, knows_rollbacks })
    });
    candidates.collect()
}

/// Combines the reports on an action's decisions, the newest first. Those after harm are of the rollback.
fn change_of(reports: &[Vec<Effect>], is_abandoned: bool) -> Change {
    if let Some(harmful) = reports.iter().rposition(|it| it.contains(&Effect::Harmful)) {
        let rollback = reports[..harmful].concat();
        let is_undone = rollback.contains(&Effect::Effective)
            && rollback.iter().all(|it| matches!(it, Effect::Effective | Effect::None));
        return if is_undone && !is_abandoned { Change::Nothing } else { Change::Unverified };
    }
    let all = reports.concat();
    if all.contains(&Effect::Effective) {
        Change::Verified
    } else if is_abandoned || all.iter().any(|it| *it != Effect::None) {
        Change::Unverified
    } else {
        Change::Nothing
    }
}

fn show(
    cluster: &ClusterId,
    target: &Word,
    (decision, change): (u64, Change),
    end: Option<LogTime>,
) -> pb::ActiveBan {
    let verified = change == Change::Verified;
    let summary = match (decision, verified) {
        (0, _) => format!("{target} may be banned by an earlier decision"),
        (_, true) => format!("{target} is banned by decision {decision}"),
        (_, false) => {
            format!("{target} may be banned by decision {decision}, which did not end as effective")
        }
    };
    let unban = shell::quorate("proposal create unban-peer").argument(target);
    let unban = unban.option("--cluster", cluster).option("--reason", "repaired").flag("--approve");
    pb::ActiveBan {
        target: target.to_string(),
        decision,
        verified,
        summary,
        until: end.map(Into::into),
        command: unban.into(),
    }
}

#[cfg(test)]
mod tests {
    use quorate_attest::agent_statement::Effect::{Effective, Harmful, Ineffective};

    use super::*;

    #[test]
    fn a_harmful_ban_is_gone_only_after_an_effective_rollback() {
        let none = Effect::None;
        for (reports, is_abandoned, expected) in [
            (vec![vec![Effective, Ineffective]], false, Change::Verified),
            (vec![vec![Ineffective, none]], false, Change::Unverified),
            (vec![vec![none, none]], false, Change::Nothing),
            (vec![vec![]], false, Change::Nothing),
            (vec![vec![]], true, Change::Unverified),
            (vec![vec![Effective], vec![]], false, Change::Verified),
            (vec![vec![Effective, Harmful]], false, Change::Unverified),
            (vec![vec![Effective, none], vec![Effective, Harmful]], false, Change::Nothing),
            (vec![vec![Effective, Ineffective], vec![Harmful]], false, Change::Unverified),
            (vec![vec![], vec![Harmful]], true, Change::Unverified),
        ] {
            assert_eq!(change_of(&reports, is_abandoned), expected, "{reports:?}");
        }
    }
}
