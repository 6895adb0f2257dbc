//! The parts of a guarded system's configuration. Each system's template is in `quorate_systems`.

pub use quorate_member::profile::{
    Access, Auth, BackupStore, Device, Identity, Include, SETUP_FILE, Start, SystemMember,
    Validator,
};
