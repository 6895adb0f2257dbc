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

/// The attestation for a settlement, which stops no member by itself.
pub const ATTEST_ONE_WRITER: &str = "Signers attest that with these changes only one member \
    or cluster can take writes. Count a stopped one too, unless the settled log has it dead, \
    isolated with gate=closed, or on a replaced host. First stop any other, and isolate it so or \
    declare it dead. A member that this declares dead or isolates \
    may have taken writes since the restore. They are lost with its data, so keep that.";

/// Returns what the signers of a plan attest about the agents that were not heard, and about its
/// differences: a member may have become the writer under an earlier restore.
pub fn attest_plan(listing: &Listing) -> impl Iterator<Item = String> {
    let agents: Vec<_> = listing.unknown.iter().map(|it| it.agent.as_str()).collect();
    let unheard = (!agents.is_empty()).then(|| {
        format!(
            "You attest that each member whose agent was not heard ({}) is stopped, or has not \
             been promoted or started alone since the kept log ends.",
            agents.join(", ")
        )
    });
    let settles = !listing.differences.is_empty();
    unheard.into_iter().chain(settles.then(|| ATTEST_ONE_WRITER.to_owned()))
}
