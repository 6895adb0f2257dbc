//! The exit codes.

pub(crate) use quorate_ops::runner::exit::{CommandResult, Exit};
