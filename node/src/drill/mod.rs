//! Drills: an agent rehearses the vote on a restore, restores the latest backup into a scratch
//! folder, verifies it, checks the preconditions of the real restore, and signs a report.
//!
//! A drill changes nothing in the guarded system or the log, so it takes neither slot nor budget. It
//! stops when a decision takes the slot, and starts again afterwards. Requests and votes travel as
//! facts; see [`quorate_attest::drill`].

pub mod recovery;
mod reports;
mod restore;
mod run;

use std::sync::Arc;
use std::time::Duration;

use quorate_attest::agent_statement::FactKind;
use quorate_attest::drill::Rehearsal;
use quorate_attest::key::NoteSigner;
use quorate_attest::log_time::Span;
use quorate_attest::shell;
use quorate_member::host::clock::Clock;
use quorate_proto::pb::v1::HostCheck;

pub use self::reports::Reports;
pub(crate) use self::restore::rehearse_restore;
pub(crate) use self::run::DrillRunner;
use crate::adapters::Adapters;
use crate::config::Config;
use crate::signal::Surroundings;

/// The time between two looks for other agents' drills.
const LOOK_EVERY: Duration = Duration::from_secs(5);
/// The age at which a request gets no more votes, as when its agent has crashed.
const ASK_AGE_MAX: Span = Span::from_secs(600);

/// Votes in other agents' drills, unless this agent has no verified log to judge by.
pub(crate) async fn vote(around: Surroundings, signer: Arc<NoteSigner>) {
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        let view = around.view.borrow().clone();
        let history =
            view.history().filter(|_| !view.is_upgrade_pending() && view.alarm().is_none());
        let mut votes = Vec::new();
        if let Some(history) = history.filter(|_| !around.quorum.is_quiet()) {
            let (charter, now) = (history.charter(), around.clock.now());
            let others = around.others(charter, FactKind::DrillAsk).await;
            let asked = others.iter().filter_map(Rehearsal::of);
            let current = asked.filter(|it| now.distance(it.started) <= ASK_AGE_MAX);
            votes.extend(current.filter_map(|it| Some(it.approve(charter, &signer)?.1)));
        }
        around.signals.send_modify(|signals| signals.drill_votes = votes);
    }
}

/// Checks that a drill has passed in time, for `quorate doctor`. This call blocks.
pub(crate) fn inspect(config: &Config, adapters: &Adapters) -> Option<HostCheck> {
    adapters.backups()?;
    let overdue = config.signals().ok()?.drill.overdue;
    let on_host = |verb| {
        format!(
            "run `{}` on that host",
            shell::quorate(verb).option("--config", config.file.display())
        )
    };
    let standing = match Reports::new(&config.data_dir).standing(overdue) {
        Ok(standing) => standing,
        Err(why) => {
            let fact = format!("cannot read the drills' reports: {why}");
            return Some(HostCheck::unknown("drill", fact, "correct the folder's permissions"));
        }
    };
    let due = standing.due?.utc();
    Some(if standing.is_overdue(Clock::system().now()) {
        HostCheck::failed("drill", format!("a drill is overdue since {due}"), on_host("drill run"))
    } else if standing.last.is_some_and(|last| !last.passed) {
        HostCheck::warning("drill", "the last drill failed", on_host("drill report"))
    } else {
        HostCheck::passed("drill", format!("the next drill must pass by {due}"))
    })
}
