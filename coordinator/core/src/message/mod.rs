//! The state machine's input and output: commands, outcomes, rejections and effects.

pub(crate) mod budget_key;
pub(crate) mod command;
mod display;
pub(crate) mod effect;
pub(crate) mod outcome;
pub(crate) mod rejection;
