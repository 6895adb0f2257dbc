//! The replaced and removed hosts that may have no gate.

use quorate_attest::charter::{Charter, RETIRED_OFF};
use quorate_attest::id::ClusterId;
use quorate_attest::shell;

use crate::amendment::ungated_former_hosts;

/// Returns a warning and its remedy for each former host of a watched cluster, until operators attest
/// that it is gone. Such a host may have no gate, and could then revive the old cluster (*dead-stays-dead*).
pub fn ungated_hosts(charter: &Charter, cluster: &ClusterId) -> Vec<(String, String)> {
    let open = ungated_former_hosts(charter).filter(|(of, ..)| *of == cluster);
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
