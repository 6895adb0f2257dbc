//! The runner's only way to the operator.

use std::pin::Pin;
use std::time::Duration;

use quorate_attest::charter::Charter;
use quorate_attest::id::MemberId;
use quorate_node::voter::vote::Guard;
use quorate_proto::cost::Cost;
use quorate_proto::pb::v1 as pb;

use super::report::{Next, Report, StartView};
use crate::failure::Failure;
use crate::failure::exit::Exit;
use crate::incarnation::{IncarnationPlan, Verified};
use crate::session::{Options, Session};
use crate::signing::{Signer, guard};

/// The future of a method that is called through `dyn`.
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = Result<T, Failure>> + 'a>>;

/// A result, for people and for scripts.
#[allow(missing_docs, reason = "each variant is named after its value")]
pub enum Output<'a> {
    Opened(&'a pb::OpenProposalResponse),
    Voted(&'a pb::SubmitVoteResponse),
    Proposal(&'a pb::Proposal),
    Report(&'a Report),
    Start(&'a StartView),
    Plan(&'a IncarnationPlan),
    Verified(&'a Verified),
}

/// Context that only a person needs.
#[allow(missing_docs, reason = "the names describe the variants and fields")]
pub enum Aside<'a> {
    Preflight(&'a pb::Preflight),
    Cost(&'a Cost),
    /// The facts that an operator reads before an answer, each with its label.
    Screen {
        heading: &'a str,
        facts: &'a [(&'static str, String)],
    },
    Amendment {
        old: &'a Charter,
        new: &'a Charter,
    },
    /// A declaration, after the `steps` that would make it needless.
    Declaration {
        summary: &'a [String],
        steps: &'a [Next],
        survivor: &'a MemberId,
        why: &'a str,
    },
}

/// The prompts and the output of one command.
pub trait Console {
    /// Returns the caller's connection options.
    fn options(&self) -> Options;
    /// Returns the typed arguments, for a command that repeats them.
    fn typed_words(&self) -> Vec<String>;
    /// Returns the members that `--off-until-armed` names.
    fn off_until_armed(&self) -> &[String] {
        &[]
    }
    /// Returns whether this is one step of another command, which reports the result.
    fn is_nested(&self) -> bool;
    /// Returns whether a person is there to answer a prompt.
    fn can_ask(&self) -> bool;
    /// Prompts, and returns the trimmed answer.
    fn ask(&self, question: &str) -> Result<String, Failure>;
    /// Prints progress, a warning or a next step.
    fn say(&self, line: &str);
    /// Prints a line that only a person needs.
    fn explain(&self, line: &str);
    /// Draws context for a person.
    fn show(&self, aside: Aside<'_>);
    /// Prints a result.
    fn print(&self, output: Output<'_>) -> Result<(), Failure>;
    /// Shows each stage of the proposal `id` and of its decision, up to the outcome.
    fn follow<'a>(
        &'a self,
        session: &'a Session,
        id: &'a str,
        limit: Duration,
    ) -> Pending<'a, Exit>;
    /// Shows each stage of a decision, up to the outcome.
    fn follow_decision<'a>(
        &'a self,
        session: &'a Session,
        of: pb::DecisionRef,
        limit: Duration,
    ) -> Pending<'a, Exit>;

    /// Prompts for a yes or a no. Anything but a yes is a no.
    fn agrees(&self, question: &str) -> Result<bool, Failure> {
        Ok(matches!(self.ask(&format!("{question} [y/N] "))?.to_lowercase().as_str(), "y" | "yes"))
    }

    /// Prepares calls to the coordinators.
    fn session(&self) -> Result<Session, Failure> {
        Session::open(&self.options())
    }

    /// Returns the vote guard of `signer`, and prints its warnings.
    fn guard(&self, signer: &Signer) -> Result<Guard, Failure> {
        let (guard, warnings) = guard::of(signer)?;
        for warning in warnings {
            self.explain(&format!("warning: {warning}"));
        }
        Ok(guard)
    }
}

/// Returns the command line of `words` with `more` added, before a `--` if there is one.
pub fn command_with(mut words: Vec<String>, more: impl IntoIterator<Item = String>) -> String {
    let rest = words.split_off(words.iter().position(|word| word == "--").unwrap_or(words.len()));
    let program = std::iter::once("quorate".to_owned());
    quorate_attest::shell::command(program.chain(words).chain(more).chain(rest))
}
