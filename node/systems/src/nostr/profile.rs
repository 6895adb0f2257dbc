//! The profiles of nostr relays: any relay with a deny list in a file or with NIP-86, and nostream.

use quorate_member::primitive::ban;
use quorate_member::profile::{Build, Profile};

use super::init::{Interface, PLAYBOOKS};

pub(crate) fn file() -> Profile {
    relay(Interface::File, super::file::build)
}

pub(crate) fn nip86() -> Profile {
    relay(Interface::Nip86, super::nip86::build)
}

pub(crate) fn nostream() -> Profile {
    relay(Interface::Nostream, super::nostream::build)
}

fn relay(interface: Interface, build: Build) -> Profile {
    Profile {
        name: interface.adapter().into(),
        adapter: Some((build, ban::PARAMETERS)),
        playbooks: PLAYBOOKS.into(),
        flags: interface.flags().into(),
        template: Some(interface.template()),
        is_independent: true,
        ..Profile::default()
    }
}
