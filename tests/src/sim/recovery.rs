//! **progress**: once faults stop, two of three operators recover a dead cluster within the runbook's
//! time, with the defaults that `init` writes, the product's voter and the planner's steps.

use std::rc::Rc;
use std::time::Duration;

use quorate_attest::remediation::Kind;
use quorate_ops::session::Session;
use quorate_proto::pb::v1::{Decision, DecisionState, ListDecisionsRequest};
use quorate_proto::planner::plan;
use turmoil::Sim;

use super::duty::Duty;
use super::genesis::{CLUSTER, MEMBERS, OPERATORS};
use super::stage::{Phase, Stage};
use crate::seed::Seed;

/// The runbook's recovery time, from the end of the faults to a cluster of full size.
pub const WITHIN: Duration = Duration::from_secs(600);
/// The operators who are at hand.
const AT_HAND: [&str; 2] = [OPERATORS[1], OPERATORS[0]];

/// Loses every host but the first during the storm, and returns them when operators ask.
pub struct Losses {
    due: Vec<(Duration, &'static str)>,
    off: Vec<&'static str>,
}

impl Losses {
    /// Draws a moment in the second half of the storm for each host.
    #[must_use]
    pub fn new(begin: Duration, storm: Duration, chance: &mut Seed) -> Self {
        let half = u64::try_from(storm.as_millis() / 2).unwrap_or(u64::MAX).max(1);
        let mut moment = || begin + Duration::from_millis(half + chance.below(half));
        Self { due: MEMBERS[1..].iter().map(|label| (moment(), *label)).collect(), off: Vec::new() }
    }

    /// Crashes the hosts that are due. Restarts each one once it no longer counts as lost.
    pub fn step(&mut self, stage: &Stage, sim: &mut Sim<'_>) {
        for (_, label) in self.due.extract_if(.., |(at, _)| *at <= stage.now()) {
            stage.note("fault", format_args!("host-lost {label}"));
            stage.lost.borrow_mut().insert(label);
            self.off.push(label);
            stage.down.borrow_mut().entry(label.to_owned()).or_insert(stage.now());
            if sim.is_host_running(label) {
                sim.crash(label);
            }
        }
        for label in self.off.extract_if(.., |label| !stage.lost.borrow().contains(*label)) {
            sim.bounce(label);
        }
    }
}

/// Follows the plan, with two operators and no override, until every member runs.
///
/// The signed outcomes say when that is, not the planner: a lost host can return only after an effective
/// declaration, and its member runs only after an effective rejoin.
pub async fn work(stage: Rc<Stage>, chance: Seed) -> turmoil::Result {
    let mut duty = Duty::new(&stage, &AT_HAND, chance);
    while !stage.down.borrow().is_empty() {
        let Some(state) = duty.look().await else { continue };
        // After the state, so that no member is rejoined again while the probes still miss it.
        let Some(decisions) = newest_decisions(&duty.session).await else { continue };
        for decision in decisions.iter().filter(|it| it.state() == DecisionState::Effective) {
            if decision.kind == Kind::DeclareDead.as_str() && !duty.can_start_hosts {
                stage.note("operators", "the survivor runs");
                duty.can_start_hosts = true;
            } else if decision.kind == Kind::Readmit.as_str() {
                stage.down.borrow_mut().remove(decision.target.trim_start_matches("member:"));
            }
        }
        let steps = plan(&state).map_or_else(|| state.free_slot(), |plan| plan.steps);
        duty.follow(&state, &steps).await;
    }
    stage.note("operators", "the cluster has its full size");
    stage.enter(Phase::Over);
    Ok(())
}

async fn newest_decisions(session: &Session) -> Option<Vec<Decision>> {
    let request =
        ListDecisionsRequest { cluster: CLUSTER.to_owned(), page_size: 8, ..Default::default() };
    Some(session.client.list_decisions(request).await.ok()?.decisions)
}
