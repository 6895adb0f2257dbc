//! Bitcoin Core's profile.

use quorate_member::primitive::ban;
use quorate_member::profile::Profile;

pub(crate) fn profile() -> Profile {
    Profile {
        name: "setban".into(),
        adapter: Some((super::build, ban::PARAMETERS)),
        ..Profile::default()
    }
}
