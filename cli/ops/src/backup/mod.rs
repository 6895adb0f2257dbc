//! Backups of Quorate's own state: the certified log, and the records and evidence that it names.
//!
//! A backup is read through the client API, so no coordinator stops. It never holds a store file or
//! a cosigning key: restoring those would let a coordinator sign or vote twice. A restore therefore
//! continues the log under a new incarnation, which the operators sign.

mod check;
mod create;
mod format;
mod restore;

pub use self::check::{Summary, verify};
pub use self::create::{Request, create};
pub use self::format::begins;
pub use self::restore::{Restore, Restored, restore};

/// A stage of a backup, a verification or a restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// Leaves are fetched and verified.
    Leaves,
    /// Records and evidence are fetched.
    Records,
    /// Bytes of the backup are verified.
    Verify,
    /// Bytes of the backup are unpacked.
    Unpack,
}

/// The progress of one stage.
#[derive(Debug, Clone, Copy)]
pub struct Progress {
    /// The stage, which gives the unit.
    pub stage: Stage,
    /// The units done.
    pub done: u64,
    /// The units in all; 0 if unknown.
    pub total: u64,
}

/// A callback that receives progress.
pub type OnProgress<'a> = &'a mut dyn FnMut(Progress);
