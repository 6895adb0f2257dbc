//! The exit codes.

pub(crate) use quorate_ops::failure::exit::{CommandResult, Exit};
