//! The local host: its clock, the member's process and data directory, and the files that the agent
//! shares with the gate.

pub(crate) mod activity;
pub mod arming;
mod boot;
pub(crate) mod certificate;
pub mod clock;
pub(crate) mod confirmations;
pub(crate) mod disk_identity;
pub(crate) mod disk_lock;
pub(crate) mod durable;
pub(crate) mod held;
pub mod hold;
pub mod identity;
pub(crate) mod join;
pub(crate) mod last_run;
pub mod launch;
pub(crate) mod locks;
pub(crate) mod mark;
pub(crate) mod orphan;
pub(crate) mod other_data;
pub(crate) mod own_disk;
pub(crate) mod patience;
pub(crate) mod pending;
pub(crate) mod procfs;
pub(crate) mod program;
pub(crate) mod reserve;
pub(crate) mod returning;
pub(crate) mod shut_out;
pub mod simulated;
pub(crate) mod stopped;
pub(crate) mod supervisor;
pub(crate) mod volume;

pub use self::boot::Boot;
pub use self::disk_identity::{Contents, GateConfig, Place};
pub use self::held::Starting;
pub use self::locks::is_locked;
pub use self::other_data::OtherData;
pub use self::program::cause_lines;
pub use self::supervisor::{
    Found, ProcessConfig, Running, Supervisor, SupervisorError, process_marker,
};
pub use self::supervisor::{enable_member_parents, run_member_parent};

/// Returns `N`, the default of a setting. Serde takes a default only as the name of a function.
pub(crate) const fn number<const N: u64>() -> u64 {
    N
}
