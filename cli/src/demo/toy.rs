//! The toy blockchain that the demo guards. It stands for a user's system and is no part of Quorate.
//!
//! Members gossip over UDP. The primary of the current view appends a block once a majority has
//! signed the previous one. There is no view timeout, so a stuck primary stalls the chain, and no
//! membership change except `--single`.

mod adapter;
mod replica;
mod server;

pub(super) use adapter::{AdapterArgs, run as run_adapter};
pub(super) use replica::{Status, read_blocks, read_settings, read_starts};
pub(super) use server::{MemberArgs, put, run as run_member, status};
