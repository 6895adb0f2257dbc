//! Bitcoin Core's profile.

use crate::action::ban;
use crate::profile::Profile;

pub(crate) fn profile() -> Profile {
    Profile {
        name: "setban".into(),
        adapter: Some((super::build, ban::PARAMETERS)),
        ..Profile::default()
    }
}
