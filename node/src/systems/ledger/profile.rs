//! The InferaDB Ledger's profile.

use super::init;
use crate::profile::{Declaration, Profile};

pub(crate) fn profile() -> Profile {
    Profile {
        name: "inferadb-ledger".into(),
        position_unit: Some("blocks"),
        adapter: Some((super::build, super::PARAMETERS)),
        playbooks: init::PLAYBOOKS.into(),
        flags: vec!["--scratch-vault"].into(),
        template: Some(Box::new(init::Init)),
        declaration: Some(Declaration {
            method: "reseat".into(),
            preferred_method: Some("exec".into()),
            ..Declaration::default()
        }),
        forensic_key: Some("declare.forensic_dir".into()),
        ..Profile::default()
    }
}
