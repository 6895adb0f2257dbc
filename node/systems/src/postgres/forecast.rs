//! Warnings about settings with which a failover would lose writes, or not bring them back.

use quorate_attest::id::MemberId;
use quorate_member::replication::Status;

use super::synchronous::SynchronousSet;

/// Returns the warnings for the promotion of `next`. `states` has the standbys, and the primary if it answers.
pub(super) fn warnings(
    members: &[MemberId],
    states: &[(&MemberId, &Status)],
    next: &MemberId,
) -> Vec<String> {
    let mut warnings = Vec::new();
    for (member, set) in states
        .iter()
        .filter_map(|(it, state)| Some((it, SynchronousSet::parse(&state.synchronous)?)))
    {
        if let Some(name) = set.stranger(members) {
            warnings.push(format!(
                "synchronous_standby_names on {member} has `{name}`, so a consumer of WAL that is \
                 no member can confirm a commit, which a failover then loses; set it to '{}'",
                set.only(members)
            ));
        }
    }
    let Some((_, promoted)) = states.iter().find(|(member, _)| *member == next) else {
        return warnings;
    };
    let standbys = Vec::from_iter(states.iter().filter(|(_, state)| !state.is_primary()));
    let primary = states.iter().find(|(_, state)| state.is_primary());
    if let Some((primary, _)) = primary.filter(|(_, it)| it.awaited > promoted.awaited) {
        warnings.push(format!(
            "once promoted, {next} would wait for fewer standbys than {primary} does; give it the \
             same synchronous_standby_names and synchronous_commit"
        ));
    }
    if promoted.awaited >= standbys.len() {
        warnings.push(format!(
            "once promoted, {next} would have too few standbys to commit; bring one back, or lower \
             its synchronous_standby_names"
        ));
    }
    // Any standby without a delay may be the one that is promoted.
    let delayed =
        Vec::from_iter(standbys.iter().filter_map(|(it, state)| Some((it, state.delay.as_ref()?))));
    if standbys.len() - delayed.len() <= promoted.awaited {
        warnings.extend(delayed.iter().map(|(member, delay)| {
            format!(
                "a failover would make {member} replay all its WAL at once, despite its \
                 recovery_min_apply_delay of {delay}, and commits would wait for that; add a standby \
                 without a delay"
            )
        }));
    }
    warnings
}
