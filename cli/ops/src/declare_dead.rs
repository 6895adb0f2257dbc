//! The next step of `quorate declare-dead`, derived from the deployment's state alone.
//!
//! [`Quorum`] tells whether the coordinators can decide. If so, the planner's agenda
//! has the next acts; otherwise [`crate::incarnation`] comes first.

mod quorum;

pub use self::quorum::Quorum;
