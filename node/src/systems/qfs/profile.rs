//! QFS's profile.

use super::init;
use crate::profile::Profile;

pub(crate) fn profile() -> Profile {
    Profile {
        name: "qfs".into(),
        position_unit: Some("objects"),
        adapter: Some((super::build, super::PARAMETERS)),
        playbooks: init::PLAYBOOKS.into(),
        flags: vec!["--qfs-bridge"].into(),
        shared_engine: Some(init::configure),
        ..Profile::default()
    }
}
