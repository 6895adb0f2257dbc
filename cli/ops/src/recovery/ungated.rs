//! The replaced hosts that may have no gate.

use quorate_attest::charter::{Charter, RETIRED_OFF};
use quorate_attest::id::ClusterId;
use quorate_attest::shell;

/// Returns a warning and its remedy for each replaced host of a watched cluster, until operators attest
/// that it is gone. Such a host may have no gate, and could then revive the old cluster (*dead-stays-dead*).
#[doc(hidden)]
pub fn ungated_hosts(charter: &Charter, cluster: &ClusterId) -> Vec<(String, String)> {
    let open = charter.retired_keys().filter(|(of, _, value)| {
        *of == cluster && charter.is_watched(cluster) && *value != RETIRED_OFF
    });
    let describe = |(_, key, member)| {
        let attest = format!("{cluster}/retired-{key}={RETIRED_OFF}");
        (
            format!(
                "the former host of {member} ({member}/{key}) MUST NOT BOOT: no gate is known to \
                 hold its member back, so two clusters could take writes"
            ),
            format!(
                "keep that host off the network until you have wiped its data and disabled its \
                 service, and then run `{}`",
                shell::quorate("charter set").argument(attest)
            ),
        )
    };
    open.map(describe).collect()
}
