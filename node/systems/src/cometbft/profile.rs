//! CometBFT's profile.

use quorate_member::profile::Profile;

use super::{evidence, init};

pub(super) const NAME: &str = "cometbft";

pub(crate) fn profile() -> Profile {
    Profile {
        name: NAME.into(),
        position_unit: Some("blocks"),
        is_chain: true,
        adapter: Some((super::build, super::PARAMETERS)),
        playbooks: init::PLAYBOOKS.into(),
        flags: vec![init::HOME, "--unit"].into(),
        template: Some(init::template()),
        evidence: Some(evidence::extract),
        ..Profile::default()
    }
}
