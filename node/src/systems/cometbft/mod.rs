//! CometBFT.

pub(crate) mod evidence;

pub(crate) use self::evidence::CometBft;
