//! Bitcoin Core's profile.

use crate::member::ban;
use crate::profile::Profile;

pub(crate) fn profile() -> Profile {
    Profile {
        name: "setban".into(),
        adapter: Some((super::build, ban::PARAMETERS)),
        ..Profile::default()
    }
}
