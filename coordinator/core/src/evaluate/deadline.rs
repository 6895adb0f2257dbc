//! Computes the time of the leader's next `Tick`.

use quorate_attest::log_time::LogTime;

use crate::evaluate;
use crate::message::rejection::Rejection;
use crate::state::State;

/// Returns the next time at which something is due. It is always in the future, so a tick never
/// causes another at the same time.
pub(crate) fn next(state: &State) -> Option<LogTime> {
    let ledger = state.ledger.as_ref()?;
    let now = state.time;
    let expiry = state.open.next_expiry(now);
    let approvals = state.open.approved().filter_map(|open| {
        let context = evaluate::context(state, ledger, &state.observations, open, now);
        let blockers = evaluate::blockers(&context);
        // If one blocker does not end by time, the others' deadlines do not matter.
        let times: Option<Vec<_>> = blockers.iter().map(Rejection::next_allowed).collect();
        times?.into_iter().max()
    });
    let stuck = ledger
        .all_running()
        .filter(|(cluster, running)| !state.stuck.contains(&((*cluster).clone(), running.newest())))
        .filter_map(|(cluster, _)| ledger.stuck_at(cluster));
    expiry.into_iter().chain(approvals).chain(stuck).filter(|time| *time > now).min()
}
