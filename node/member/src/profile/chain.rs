//! The flags and the tables of `init` that all chains share.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_attest::id::MemberId;

use super::{FlagError, Flags, HostPort, SystemMember, Validator, by_name, quoted, reserve};

const FULL_NODES: &str = "--full-nodes";
/// The longest name of an enforcer, which becomes part of a rule's name.
const ENFORCER_BYTES_MAX: usize = 58;
/// The agent's default `action.verify_ms`.
const VERIFY_DEFAULT: Duration = Duration::from_secs(120);
/// The greatest `action.verify_ms`.
const VERIFY_MAX: Duration = Duration::from_hours(1);
/// The time that a restart may take before it waits for a block: `start_ms` and `stable_ms`.
const RESTART: Duration = Duration::from_secs(90);

impl Flags {
    /// Returns whether `member` is a full node or a sentry, whose agent enforces bans and does not vote.
    pub fn is_full_node(&self, member: &MemberId) -> bool {
        self.list(FULL_NODES).iter().any(|name| name.trim() == member.as_str())
    }
}

/// Checks `--full-nodes`, which is empty for any system but a chain.
pub(super) fn check_full_nodes(flags: &Flags, members: &[SystemMember]) -> Result<(), FlagError> {
    let mut named = BTreeSet::new();
    for name in flags.list(FULL_NODES).iter().map(|name| name.trim()) {
        let refused = |why: &str| Err(FlagError::new(format!("{FULL_NODES} {name}: {why}")));
        if members.iter().all(|member| member.name.as_str() != name) {
            return refused("--members has no member of that name; list it there too");
        }
        if !named.insert(name) {
            return refused("that member is named twice");
        }
        if name.len() > ENFORCER_BYTES_MAX {
            return refused(&format!("choose a name of at most {ENFORCER_BYTES_MAX} characters"));
        }
        let has_key = |entry: &String| entry.split_once('=').is_some_and(|it| it.0.trim() == name);
        if flags.list("--validator-keys").iter().any(has_key) {
            return refused("--validator-keys makes it a validator; remove it from one of them");
        }
    }
    if !named.is_empty() && named.len() == members.len() {
        return Err(FlagError::new(format!("{FULL_NODES} names every member, so no agent votes"))
            .help("leave out the validators"));
    }
    Ok(())
}

/// Parses a list of `NAME=VALUE` into one optional value for each member. No value is quoted in an
/// error, in case it is a secret key.
pub fn by_member<T>(
    flag: &str,
    flags: &Flags,
    members: &[SystemMember],
    parse: impl Fn(&str) -> Result<T, String>,
) -> Result<Vec<Option<T>>, FlagError> {
    let mut values: Vec<Option<T>> = members.iter().map(|_| None).collect();
    for (at, entry) in flags.list(flag).iter().enumerate() {
        let refused = |why: &str| FlagError::new(format!("{flag}, entry {}: {why}", at + 1));
        let (name, value) = entry.split_once('=').ok_or_else(|| refused("expected NAME=VALUE"))?;
        let mut places = members.iter().zip(&mut values);
        let (_, place) = places
            .find(|(member, _)| member.name.as_str() == name.trim())
            .ok_or_else(|| refused("--members has no member of that name; write NAME=VALUE"))?;
        if place.replace(parse(value.trim()).map_err(|why| refused(&why))?).is_some() {
            return Err(refused("that member is named twice"));
        }
    }
    Ok(values)
}

/// Returns each member with the facts about its node.
pub fn nodes(all: &[SystemMember]) -> impl Iterator<Item = (&SystemMember, &Validator)> {
    all.iter().filter_map(|member| Some((member, member.validator.as_ref()?)))
}

/// Refuses a key that two members have, and a P2P address that is used twice or is in `taken`.
pub fn check_distinct(
    members: &[SystemMember],
    mut taken: BTreeSet<HostPort>,
) -> Result<(), FlagError> {
    let mut keys = BTreeSet::new();
    for (member, Validator { p2p, key, .. }) in nodes(members) {
        reserve(&mut taken, p2p, "--p2p", &member.name)?;
        if let Some(key) = key.as_ref().filter(|key| !keys.insert(*key)) {
            return Err(FlagError::new(format!("the key {key} of {} is used twice", member.name))
                .help("two nodes with one key double-sign; give each validator its own"));
        }
    }
    Ok(())
}

/// Formats `[adapter.nftables.members]`.
pub fn ban_table(all: &[SystemMember]) -> String {
    format!(
        "\n# Bans block these P2P addresses. They need `nft` and CAP_NET_ADMIN.\n\
         [adapter.nftables.members]\n{}",
        by_name(nodes(all).map(|(member, node)| (member, &node.p2p)))
    )
}

/// Formats the keys `nodes`, `tls` and `auth` of a chain's adapter. `more` gives a node's further keys.
pub fn node_keys(
    own: &SystemMember,
    all: &[SystemMember],
    more: impl Fn(&SystemMember, &Validator) -> Option<String>,
) -> String {
    let line = |(member, node): (&SystemMember, &Validator)| {
        let (name, rpc) = (quoted(member.name.as_str()), quoted(&member.client_url()));
        let (p2p, more) = (quoted(&node.p2p.to_string()), more(member, node).unwrap_or_default());
        format!("    {{ member = {name}, rpc = {rpc}, p2p = {p2p}{more} }},\n")
    };
    format!("nodes = [\n{}]\n{}", nodes(all).map(line).collect::<String>(), own.access.lines())
}

/// Formats `[action]`, if the default time for verifying is too short for this chain.
pub fn action_table(own: &SystemMember) -> String {
    let window = own.validator.as_ref().and_then(|node| node.block_window).unwrap_or_default();
    let verify = window.saturating_add(RESTART).min(VERIFY_MAX);
    if verify <= VERIFY_DEFAULT {
        return String::new();
    }
    format!(
        "\n# Long enough to wait for a block of this chain after an action.\n\
         [action]\nverify_ms = {}\n",
        verify.as_millis()
    )
}

/// Formats `[evidence]` for the validators whose keys are known, if there are any.
pub fn evidence_table(format: &str, own: &SystemMember, all: &[SystemMember]) -> String {
    let line = |(member, node): (&SystemMember, &Validator)| {
        let (name, key) = (quoted(member.name.as_str()), quoted(node.key.as_ref()?));
        Some(format!("    {{ member = {name}, key = {key} }},\n"))
    };
    let validators: String = nodes(all).filter_map(line).collect();
    if validators.is_empty() {
        return String::new();
    }
    format!(
        "\n# Verifies evidence that a validator signed conflicting consensus messages.\n\
         [evidence]\nformat = {}\nrpc = {}\nvalidators = [\n{validators}]\n{}",
        quoted(format),
        quoted(&own.client_url()),
        own.access.lines(),
    )
}
