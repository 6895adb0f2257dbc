//! QFS's profile.

use quorate_member::profile::Profile;

use super::init;

pub(crate) fn profile() -> Profile {
    Profile {
        name: "qfs".into(),
        position_unit: Some("objects"),
        adapter: Some((super::build, super::PARAMETERS)),
        playbooks: init::PLAYBOOKS.into(),
        flags: vec!["--qfs-bridge"].into(),
        shared_engine: Some(init::configure),
        start_advice: Some(
            "The agents do not start QFS. Start the engine and its storage nodes yourself \
             (docs/systems/qfs.md).",
        ),
        ..Profile::default()
    }
}
