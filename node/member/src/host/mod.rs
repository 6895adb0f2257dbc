//! The local host: its clock, its processes, programs and volumes, and the member's data directory.

pub mod activity;
mod boot;
pub mod certificate;
pub mod clock;
pub mod confirmations;
pub mod disk_identity;
pub mod disk_lock;
pub mod durable;
pub mod join;
pub mod last_run;
pub mod launch;
pub(crate) mod locks;
pub mod mark;
pub mod orphan;
pub mod other_data;
pub mod patience;
pub mod pending;
pub mod procfs;
pub mod program;
pub mod reserve;
pub mod simulated;
pub mod start_lock;
pub mod supervisor;
pub mod volume;

pub use self::boot::Boot;
pub use self::disk_identity::{Contents, GateConfig, Place};
pub use self::locks::is_locked;
pub use self::other_data::OtherData;
pub use self::program::cause_lines;
pub use self::start_lock::Starting;
pub use self::supervisor::{
    Found, ProcessConfig, Running, Supervisor, SupervisorError, process_marker,
};
pub use self::supervisor::{enable_member_parents, run_member_parent};

/// Returns `N`, the default of a setting. Serde takes a default only as the name of a function.
pub const fn number<const N: u64>() -> u64 {
    N
}
