//! The guarded systems, one module each. None imports another, and the rest of Quorate knows them by
//! their [`Profile`]s.

/// Pairs the file names of shipped playbooks with their texts.
macro_rules! shipped {
    ($($file:literal),*) => {
        &[$(($file, include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy/playbooks/", $file)))),*]
    };
}

mod bitcoin;
pub mod cometbft;
pub mod directory;
pub mod etcd;
mod ledger;
pub mod neo;
mod nostr;
mod postgres;
mod qfs;
mod redis;
pub mod system_file;

use std::collections::BTreeMap;
use std::sync::LazyLock;

use quorate_member::host::launch::Launch;
use quorate_member::profile::{Declaration, Profile};

static PROFILES: LazyLock<Vec<Profile>> = LazyLock::new(|| {
    vec![
        bitcoin::profile::profile(),
        cometbft::profile::profile(),
        etcd::profile::profile(),
        system_file::profile(),
        ledger::profile::profile(),
        neo::profile::profile(),
        nostr::profile::nip86(),
        nostr::profile::file(),
        nostr::profile::nostream(),
        qfs::profile::profile(),
        redis::profile(),
        // A start command belongs to the first system that it names, and `postgres` is also a user.
        postgres::profile::profile(),
    ]
});

/// Returns the profiles of all systems.
pub fn profiles() -> impl Iterator<Item = &'static Profile> {
    PROFILES.iter()
}

/// Returns the profile of the system that the named adapter acts on.
pub fn profile(adapter: &str) -> Option<&'static Profile> {
    profiles().find(|profile| profile.name == adapter)
}

/// Returns whether the servers that `adapter` guards replicate nothing, and so have no quorum.
pub fn is_independent(adapter: &str) -> bool {
    profile(adapter).is_some_and(|profile| profile.is_independent)
}

/// Returns whether `launch` starts a system whose members hold data that their gate protects.
pub fn is_gated_system(launch: &Launch) -> bool {
    profiles().filter_map(|it| it.start).any(|check| (check.is_started_by)(launch))
}

/// Returns `launch` with the sign that it has passed the gate, if a guard on its host asks for one.
#[must_use]
pub fn as_gated(launch: Launch) -> Launch {
    postgres::as_gated(launch)
}

/// Returns how the named adapter recovers a dead cluster, if its profile says so.
pub fn declaration(adapter: &str) -> Option<&'static Declaration> {
    profile(adapter)?.declaration.as_ref()
}

/// Returns the declarations of the systems among an agent's `[adapter]` tables.
pub fn declarations(
    tables: &BTreeMap<String, toml::Value>,
) -> impl Iterator<Item = &'static Declaration> {
    tables.keys().filter_map(|name| declaration(name))
}
