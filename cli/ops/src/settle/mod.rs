//! Settles the differences between a restored log and what agents and operators have verified
//! (*no-forgetting*).
//!
//! [`survey`] asks the agents directly, so it needs no coordinator. A recovery's plan carries the
//! result in its charter. Differences that agents report later are [`open`] until operators sign the
//! [`amendment`].

mod listing;
mod live;
pub mod members;
mod survey;

pub use self::listing::{Listed, Listing, Unknown, describe};
pub use self::live::{COMMAND, amendment, open, read};
pub use self::survey::{AgentSurvey, Inquiry, survey};

/// The option that names an agent whose address the log lacks.
pub const AGENT_OPTION: &str = "--agent ID=HOST:PORT";
/// The start of the advice for a survey without an answer.
pub const NONE_HEARD: &str = "No agent was heard.";
