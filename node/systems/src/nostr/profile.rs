//! The profiles of nostr relays: any relay with NIP-86, and nostream.

use quorate_member::primitive::ban;
use quorate_member::profile::{Build, Profile};

pub(crate) fn nip86() -> Profile {
    relay("nip86", super::nip86::build)
}

pub(crate) fn nostream() -> Profile {
    relay("nostream", super::nostream::build)
}

fn relay(name: &'static str, build: Build) -> Profile {
    Profile {
        name: name.into(),
        adapter: Some((build, ban::PARAMETERS)),
        is_independent: true,
        ..Profile::default()
    }
}
