//! Extends a proposal's attestation about a member to that member's former hosts.

use quorate_attest::proposal::{FORMER_PARAM, Param};

use crate::failure::Failure;
use crate::proposal::Draft;

/// Names in `draft` the hosts that `refusal` misses, as far as it attests that their members are off.
/// Returns whether it added any.
pub fn attest_hosts(draft: &mut Draft, refusal: &Failure) -> bool {
    let of = |key| refusal.metadata.get(key).map(String::as_str);
    let hosts = of("facts").filter(|_| of("rule") == Some("former-hosts"));
    let hosts = hosts.and_then(|facts| facts.strip_prefix("hosts=")).unwrap_or_default();
    let attested = |host: &str| -> Option<Param> {
        let (member, _) = host.split_once('/')?;
        let mut ended =
            draft.params.iter().filter(|it| matches!(it.key.as_str(), "dead" | "fenced"));
        let how = ended.find(|it| it.value.as_str() == member)?.extra.as_ref()?.as_str();
        format!("{FORMER_PARAM} {host} {how}").parse().ok().filter(|_| how.starts_with("attest:"))
    };
    let added: Vec<Param> = hosts.split(',').filter_map(attested).collect();
    draft.params.extend_from_slice(&added);
    !added.is_empty()
}
