//! A client for programs that make or vote on Quorate's proposals, or rely on its decisions.
//!
//! A [`Client`] opens the folder that `quorate apply` writes. It finds the leading
//! coordinator, retries its calls, and resumes its watches at another coordinator after a failure.
//! It needs a Tokio runtime with timers and I/O.
//!
//! ```no_run
//! use quorate_client::{Client, Filter, Period, Verdict};
//!
//! # async fn example() -> Result<(), quorate_client::Error> {
//! let client = Client::open("auditor/operator")?;
//! let bans = Filter::new().kind("ban-peer");
//!
//! let proposal = client.watch_proposals(&bans).await?.next().await?;
//! // Judge `proposal.statement` here. A vote covers exactly that text.
//! client.vote(&proposal, Verdict::Reject).await?;
//!
//! for decision in client.decisions(&bans, Period::ALL, 10).await? {
//!     let verified = client.verify(&decision).await?;
//!     println!("{} is decided", verified.statement.target);
//! }
//! # Ok(())
//! # }
//! ```
//!
//! # What you can trust
//!
//! | value | source |
//! |---|---|
//! | [`VerifiedDecision`] | signatures that lead back to the pinned charter |
//! | [`Proposal::statement`] | a text that matches the id which a vote signs |
//! | [`Decision`], [`Tally`], the other fields of [`Proposal`] | the word of one coordinator |
//!
//! The types of signed statements come from the crate `quorate-attest`.

mod action;
#[doc(hidden)]
pub mod authorities;
mod client;
#[doc(hidden)]
pub mod config;
mod decision;
#[doc(hidden)]
pub mod directory;
mod error;
mod filter;
mod period;
mod proposal;
#[doc(hidden)]
pub mod query;
#[doc(hidden)]
pub mod verifier;

pub use quorate_attest::vote::VoteChoice as Verdict;
pub use quorate_proto::pb::v1::{DecisionState, Param, ProposalState};

pub use self::action::Action;
pub use self::client::{Client, Options};
pub use self::decision::{Decision, DecisionWatch};
pub use self::error::{Error, ErrorKind};
pub use self::filter::Filter;
pub use self::period::Period;
pub use self::proposal::{Proposal, ProposalWatch, Tally};
pub use self::verifier::VerifiedDecision;
