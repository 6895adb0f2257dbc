//! The exit codes.

pub(crate) use quorate_ops::guide::exit::{CommandResult, Exit};
