//! This agent's votes: based on its own evidence, and signed once for each question.

mod abstention;
mod ban;
mod judge;
mod offences;

pub use quorate_platform::guard::{GUARD_DIR, Guard, GuardError};

pub use self::abstention::Abstention;
pub(crate) use self::ban::{BanCase, OffenceFile, proven_by_adapter};
pub use self::judge::{Abstains, Ballot, Ground, VoteContext};
