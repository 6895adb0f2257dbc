//! Neo's profile.

use quorate_member::profile::Profile;

use super::init;

pub(crate) fn profile() -> Profile {
    Profile {
        name: "neo".into(),
        position_unit: Some("blocks"),
        is_chain: true,
        adapter: Some((super::build, super::PARAMETERS)),
        playbooks: init::PLAYBOOKS.into(),
        flags: vec!["--neo-config"].into(),
        template: Some(init::template()),
        chain_test: Some(&super::lab::RECIPE),
        ..Profile::default()
    }
}
